//! Which handler a request goes to, and with which handles.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Instant;

use bytes::Bytes;
use minikafka_metadata::Image;
use minikafka_wire::{ApiKey, Request, RequestFrame, RequestRefusal, encode_api_versions_fallback};

use super::answer::{Answer, Asked, CloseReason};
use super::cluster_view::ClusterView;
use super::connection::{Begin, Client};
use super::fetch_sessions::FetchSessions;
use super::handlers::{
    alter_configs, api_versions, create_partitions, create_topics, delete_records, delete_topics,
    describe_cluster, describe_configs, describe_log_dirs, describe_quorum, describe_topic_partitions,
    elect_leaders, fetch, init_producer_id, list_config_resources, list_offsets, metadata,
    offset_for_leader_epoch, produce, reassignments, unregister_broker, update_features,
};
use crate::controller_link::{Forwarder, ProducerIds};
use crate::event::NodeEvent;
use crate::metrics::Stopwatch;
use crate::service::Service;

/// Everything the handlers need; each is given only what it names.
#[derive(Debug)]
pub(crate) struct Dispatch {
    pub(crate) service: Arc<Service>,
    pub(crate) sessions: Arc<FetchSessions>,
    pub(crate) forwarder: Forwarder,
    pub(crate) producer_ids: Arc<ProducerIds>,
}

impl Begin for Dispatch {
    fn begin(&self, client: &mut Client, frame: Bytes) -> Result<Answer, CloseReason> {
        let frame = match RequestFrame::parse(frame) {
            Ok(frame) => frame,
            Err(RequestRefusal::ApiVersionsFallback { correlation_id, .. }) => {
                return Ok(Answer::Now(encode_api_versions_fallback(correlation_id)));
            }
            Err(RequestRefusal::Malformed(error)) => return Err(error.into()),
            Err(
                refusal @ (RequestRefusal::UnknownApi { .. } | RequestRefusal::UnsupportedVersion { .. }),
            ) => {
                let reason = refusal.to_string();
                self.service
                    .tell(NodeEvent::RequestRefused { client: client.to_string(), reason: reason.clone() });
                return Err(CloseReason::NotServed(reason));
            }
        };
        let asked = Asked { correlation_id: frame.correlation_id, version: frame.version };
        match frame.key {
            ApiKey::Produce => produce::handle(read(frame)?, asked, &client.listener, &self.service),
            ApiKey::Fetch => {
                fetch::handle(read(frame)?, asked, &client.listener, &self.service, &self.sessions)
            }
            key => self.begin_other(key, frame, asked, client),
        }
    }

    fn watch(&self, frame: &Bytes, arrived: Instant) -> Stopwatch<'_> {
        self.service.metrics.requests.watch(frame, arrived)
    }

    fn unsent(&self) -> &AtomicUsize {
        &self.service.unsent
    }
}

/// Decodes the body and lets go of the frame, so that a record batch in it can be completed in place.
fn read<R: Request>(frame: RequestFrame) -> Result<R, CloseReason> {
    let request = frame.decode::<R>()?;
    drop(frame);
    Ok(request)
}

impl Dispatch {
    fn begin_other(
        &self,
        key: ApiKey,
        frame: RequestFrame,
        asked: Asked,
        client: &mut Client,
    ) -> Result<Answer, CloseReason> {
        let image = self.service.image.load_full();
        let listener = Arc::clone(&client.listener);
        let view = ClusterView { image: &image, listener: &listener };
        let (settings, version) = (&self.service.settings, asked.version);
        match key {
            ApiKey::ApiVersions => {
                asked.now(&api_versions::handle(read(frame)?, version, client, self.service.id, &image))
            }
            ApiKey::Metadata => {
                let told = self.service.told.load_full();
                let view = ClusterView { image: &told, listener: &listener };
                asked.now(&metadata::handle(&read(frame)?, version, &view, settings, &self.forwarder))
            }
            ApiKey::ListOffsets => {
                asked.now(&list_offsets::handle(read(frame)?, version, &view, &self.service))
            }
            ApiKey::DeleteRecords => {
                Ok(asked.later(delete_records::handle(read(frame)?, &view, &self.service)))
            }
            ApiKey::OffsetForLeaderEpoch => {
                asked.now(&offset_for_leader_epoch::handle(read(frame)?, &view, &self.service))
            }
            ApiKey::DescribeConfigs => asked.now(&describe_configs::handle(read(frame)?, &image, settings)),
            ApiKey::DescribeCluster => asked.now(&describe_cluster::handle(&read(frame)?, &view)),
            ApiKey::DescribeTopicPartitions => {
                let page_limit = settings.config.size("max.request.partition.size.limit");
                asked.now(&describe_topic_partitions::handle(&read(frame)?, &view, page_limit))
            }
            ApiKey::ListConfigResources => {
                asked.now(&list_config_resources::handle(&read(frame)?, version, &image))
            }
            ApiKey::DescribeLogDirs => asked.now(&describe_log_dirs::handle(read(frame)?, &self.service)),
            ApiKey::InitProducerId => match init_producer_id::refusal(&read(frame)?) {
                Some(refused) => asked.now(&refused),
                None => Ok(asked.later(init_producer_id::handle(Arc::clone(&self.producer_ids)))),
            },
            key => self.begin_command(key, frame, asked, image),
        }
    }

    /// What only the active controller can answer.
    fn begin_command(
        &self,
        key: ApiKey,
        frame: RequestFrame,
        asked: Asked,
        image: Arc<Image>,
    ) -> Result<Answer, CloseReason> {
        let (forwarder, settings) = (self.forwarder.clone(), Arc::clone(&self.service.settings));
        Ok(match key {
            ApiKey::CreateTopics => asked.later(create_topics::handle(read(frame)?, forwarder)),
            ApiKey::DeleteTopics => asked.later(delete_topics::handle(read(frame)?, forwarder)),
            ApiKey::CreatePartitions => asked.later(create_partitions::handle(read(frame)?, forwarder)),
            ApiKey::ElectLeaders => asked.later(elect_leaders::handle(read(frame)?, image, forwarder)),
            ApiKey::AlterPartitionReassignments => asked.later(reassignments::alter(read(frame)?, forwarder)),
            ApiKey::ListPartitionReassignments => asked.later(reassignments::list(read(frame)?, forwarder)),
            ApiKey::IncrementalAlterConfigs => {
                asked.later(alter_configs::incremental(read(frame)?, image, settings, forwarder))
            }
            ApiKey::AlterConfigs => {
                asked.later(alter_configs::replace(read(frame)?, image, settings, forwarder))
            }
            ApiKey::UnregisterBroker => asked.later(unregister_broker::handle(read(frame)?, forwarder)),
            ApiKey::UpdateFeatures => {
                asked.later(update_features::handle(read(frame)?, asked.version, forwarder))
            }
            ApiKey::DescribeQuorum => {
                let names = settings.config.controller_listeners();
                let listener = names.into_iter().next().unwrap_or_default();
                asked.later(describe_quorum::handle(read(frame)?, listener, forwarder))
            }
            // Parsing lets only served APIs through, and these are the served ones.
            other => return Err(CloseReason::NotServed(format!("{other} has no handler"))),
        })
    }
}
