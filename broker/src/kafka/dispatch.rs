//! Routes each request to its handler.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Instant;

use bytes::Bytes;
use minikafka_group::Caller;
use minikafka_metadata::Image;
use minikafka_wire::{ApiKey, Request, RequestFrame, RequestRefusal, encode_api_versions_fallback};

use super::cluster_view::ClusterView;
use super::connection::{Client, RequestHandler};
use super::handlers::{
    alter_configs, api_versions, create_partitions, create_topics, delete_records, delete_topics,
    describe_cluster, describe_configs, describe_log_dirs, describe_producers, describe_quorum,
    describe_topic_partitions, diagnostics, elect_leaders, fetch, find_coordinator, group_admin,
    group_membership, group_offsets, init_producer_id, list_config_resources, list_offsets, metadata,
    offset_for_leader_epoch, produce, reassignments, transaction, transaction_admin, txn_offset_commit,
    unregister_broker, update_features,
};
use super::item_limit::limited;
use super::reply::{CloseReason, Reply, Responder};
use crate::controller_link::{Forwarder, ProducerIds};
use crate::coordinator::{GroupCoordinator, TransactionCoordinator};
use crate::diagnostics::Diagnostics;
use crate::event::NodeEvent;
use crate::explain::Explainer;
use crate::metadata_cache::MetadataCache;
use crate::metrics::Stopwatch;
use crate::partition::Logs;
use crate::replica_manager::ReplicaManager;
use crate::settings::BrokerSettings;

/// Holds the handlers' dependencies and passes each handler the ones that it uses.
#[derive(Debug)]
pub(crate) struct KafkaApis {
    pub(crate) settings: Arc<BrokerSettings>,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) logs: Arc<Logs>,
    pub(crate) diagnostics: Arc<Diagnostics>,
    pub(crate) explainer: Explainer,
    pub(crate) produce: Arc<produce::ProduceHandler>,
    pub(crate) fetch: Arc<fetch::FetchHandler>,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) forwarder: Forwarder,
    pub(crate) producer_ids: Arc<ProducerIds>,
}

impl RequestHandler for KafkaApis {
    fn begin(&self, client: &mut Client, frame: Bytes) -> Result<Reply, CloseReason> {
        let frame = match RequestFrame::parse(frame) {
            Ok(frame) => frame,
            Err(RequestRefusal::ApiVersionsFallback { correlation_id, .. }) => {
                return Ok(Reply::Now(encode_api_versions_fallback(correlation_id)));
            }
            Err(RequestRefusal::Malformed(error)) => return Err(error.into()),
            Err(
                refusal @ (RequestRefusal::UnknownApi { .. } | RequestRefusal::UnsupportedVersion { .. }),
            ) => {
                let reason = refusal.to_string();
                self.diagnostics
                    .emit(NodeEvent::RequestRefused { client: client.to_string(), reason: reason.clone() });
                return Err(CloseReason::NotServed(reason));
            }
        };
        let responder = Responder { correlation_id: frame.correlation_id, version: frame.version };
        match frame.key {
            ApiKey::Produce => produce::handle(read(frame)?, responder, &client.listener, &self.produce),
            ApiKey::Fetch => fetch::handle(read(frame)?, responder, &client.listener, &self.fetch),
            key => self.begin_other(key, frame, responder, client),
        }
    }

    fn watch(&self, frame: &Bytes, arrived: Instant) -> Stopwatch<'_> {
        self.diagnostics.metrics.requests.watch(frame, arrived)
    }

    fn unsent(&self) -> &AtomicUsize {
        &self.fetch.unsent
    }
}

/// Decodes the body and drops the frame, so that a record batch in it can be modified in place.
fn read<R: Request>(frame: RequestFrame) -> Result<R, CloseReason> {
    let request = frame.decode::<R>()?;
    drop(frame);
    Ok(request)
}

impl KafkaApis {
    fn begin_other(
        &self,
        key: ApiKey,
        frame: RequestFrame,
        responder: Responder,
        client: &mut Client,
    ) -> Result<Reply, CloseReason> {
        if let Some(query) = diagnostics::query(&frame) {
            return Ok(responder.later(diagnostics::handle(query, self.explainer.clone())));
        }
        let image = self.metadata.image();
        let listener = Arc::clone(&client.listener);
        let view = ClusterView { image: &image, listener: &listener };
        let (settings, version) = (&self.settings, responder.version);
        let transactions = &*self.transactions;
        match key {
            ApiKey::ApiVersions => {
                responder.now(&api_versions::handle(read(frame)?, version, client, settings.id, &image))
            }
            ApiKey::Metadata => {
                let client_image = self.metadata.client_image();
                let view = ClusterView { image: &client_image, listener: &listener };
                responder.now(&metadata::handle(
                    &read(frame)?,
                    version,
                    &view,
                    settings,
                    &self.groups,
                    transactions,
                    &self.forwarder,
                ))
            }
            ApiKey::FindCoordinator => {
                let view = ClusterView { image: &self.metadata.client_image(), listener: &listener };
                responder.now(&find_coordinator::handle(
                    limited(read(frame)?)?,
                    version,
                    &view,
                    &self.groups,
                    transactions,
                    &self.forwarder,
                ))
            }
            ApiKey::ListOffsets => {
                responder.now(&list_offsets::handle(read(frame)?, version, &view, &self.replicas))
            }
            ApiKey::DeleteRecords => {
                Ok(responder.later(delete_records::handle(read(frame)?, &view, &self.replicas)))
            }
            ApiKey::OffsetForLeaderEpoch => responder.now(&offset_for_leader_epoch::handle(
                read(frame)?,
                &view,
                &self.replicas.partitions,
            )),
            ApiKey::DescribeConfigs => {
                responder.now(&describe_configs::handle(read(frame)?, &image, settings))
            }
            ApiKey::DescribeCluster => responder.now(&describe_cluster::handle(&read(frame)?, &view)),
            ApiKey::DescribeTopicPartitions => {
                let page_limit = settings.config.size("max.request.partition.size.limit");
                responder.now(&describe_topic_partitions::handle(&read(frame)?, &view, page_limit))
            }
            ApiKey::ListConfigResources => {
                responder.now(&list_config_resources::handle(&read(frame)?, version, &image))
            }
            ApiKey::DescribeLogDirs => responder.now(&describe_log_dirs::handle(
                read(frame)?,
                &settings.log_dir,
                &self.logs,
                &self.replicas.partitions,
            )),
            ApiKey::InitProducerId => responder.when_ready(init_producer_id::handle(
                read(frame)?,
                version,
                &self.producer_ids,
                transactions,
            )),
            ApiKey::AddPartitionsToTxn => responder.when_ready(transaction::add_partitions(
                limited(read(frame)?)?,
                version,
                &view,
                transactions,
            )),
            ApiKey::AddOffsetsToTxn => {
                self.groups.ensure_topic(&image, &self.forwarder);
                responder.when_ready(transaction::add_offsets(
                    read(frame)?,
                    version,
                    &self.groups,
                    transactions,
                ))
            }
            ApiKey::EndTxn => responder.when_ready(transaction::end(read(frame)?, version, transactions)),
            ApiKey::WriteTxnMarkers => responder.when_ready(transaction_admin::write_markers(
                limited(read(frame)?)?,
                &view,
                transactions,
            )),
            ApiKey::DescribeProducers => responder.now(&describe_producers::handle(
                limited(read(frame)?)?,
                &view,
                &self.replicas.partitions,
            )),
            ApiKey::DescribeTransactions => {
                responder.now(&transaction_admin::describe(limited(read(frame)?)?, transactions))
            }
            ApiKey::ListTransactions => responder.now(&transaction_admin::list(
                read(frame)?,
                self.produce.clock.now().wall,
                transactions,
            )),
            _ => self.begin_group(frame, responder, client, image),
        }
    }

    /// Routes the requests that the group coordinator serves.
    fn begin_group(
        &self,
        mut frame: RequestFrame,
        responder: Responder,
        client: &Client,
        image: Arc<Image>,
    ) -> Result<Reply, CloseReason> {
        let (groups, version) = (&*self.groups, responder.version);
        let client_id = frame.client_id.take().unwrap_or_default();
        let caller = Caller { client_id, address: client.address.ip(), version };
        match frame.key {
            ApiKey::JoinGroup => responder.when_ready(group_membership::join(read(frame)?, caller, groups)),
            ApiKey::SyncGroup => responder.when_ready(group_membership::sync(read(frame)?, caller, groups)),
            ApiKey::Heartbeat => {
                responder.when_ready(group_membership::heartbeat(read(frame)?, caller, groups))
            }
            ApiKey::LeaveGroup => {
                responder.when_ready(group_membership::leave(limited(read(frame)?)?, caller, groups))
            }
            ApiKey::ConsumerGroupHeartbeat => {
                responder.when_ready(group_membership::consumer_heartbeat(read(frame)?, caller, groups))
            }
            ApiKey::OffsetCommit => {
                let view = ClusterView { image: &image, listener: &client.listener };
                Ok(responder.later(group_offsets::commit(read(frame)?, caller, &view, groups)))
            }
            ApiKey::TxnOffsetCommit => {
                let view = ClusterView { image: &image, listener: &client.listener };
                Ok(txn_offset_commit::handle(
                    read(frame)?,
                    caller,
                    responder,
                    &view,
                    &self.groups,
                    &self.transactions,
                ))
            }
            ApiKey::OffsetFetch => {
                responder.when_ready(group_offsets::fetch(limited(read(frame)?)?, &caller, groups))
            }
            ApiKey::OffsetDelete => responder.when_ready(group_offsets::delete(read(frame)?, caller, groups)),
            ApiKey::ListGroups => responder.now(&group_admin::list(&read(frame)?, groups)),
            ApiKey::DescribeGroups => {
                responder.now(&group_admin::describe_classic(limited(read(frame)?)?, version, groups))
            }
            ApiKey::ConsumerGroupDescribe => {
                responder.now(&group_admin::describe_consumer(limited(read(frame)?)?, groups))
            }
            ApiKey::DeleteGroups => {
                responder.when_ready(group_admin::delete(limited(read(frame)?)?, &caller, groups))
            }
            key => self.begin_command(key, frame, responder, image),
        }
    }

    /// Routes the requests that are forwarded to the active controller.
    fn begin_command(
        &self,
        key: ApiKey,
        frame: RequestFrame,
        responder: Responder,
        image: Arc<Image>,
    ) -> Result<Reply, CloseReason> {
        let (forwarder, settings) = (self.forwarder.clone(), Arc::clone(&self.settings));
        Ok(match key {
            ApiKey::CreateTopics => responder.later(create_topics::handle(read(frame)?, forwarder)),
            ApiKey::DeleteTopics => responder.later(delete_topics::handle(read(frame)?, forwarder)),
            ApiKey::CreatePartitions => responder.later(create_partitions::handle(read(frame)?, forwarder)),
            ApiKey::ElectLeaders => responder.later(elect_leaders::handle(read(frame)?, image, forwarder)),
            ApiKey::AlterPartitionReassignments => {
                responder.later(reassignments::alter(read(frame)?, forwarder))
            }
            ApiKey::ListPartitionReassignments => {
                responder.later(reassignments::list(read(frame)?, forwarder))
            }
            ApiKey::IncrementalAlterConfigs => {
                responder.later(alter_configs::incremental(read(frame)?, image, settings, forwarder))
            }
            ApiKey::AlterConfigs => {
                responder.later(alter_configs::replace(read(frame)?, image, settings, forwarder))
            }
            ApiKey::UnregisterBroker => responder.later(unregister_broker::handle(read(frame)?, forwarder)),
            ApiKey::UpdateFeatures => {
                responder.later(update_features::handle(read(frame)?, responder.version, forwarder))
            }
            ApiKey::DescribeQuorum => {
                let names = settings.config.controller_listeners();
                let listener = names.into_iter().next().unwrap_or_default();
                responder.later(describe_quorum::handle(read(frame)?, listener, forwarder))
            }
            // Not reached, because parsing rejects every API without a handler.
            other => return Err(CloseReason::NotServed(format!("{other} has no handler"))),
        })
    }
}
