//! What ShareFetch and ShareAcknowledge have in common: the session, authorization and acknowledgements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use minikafka_group::share::{
    Acknowledgements, CLOSE_SESSION, STATE_TOO_LARGE, SessionKey, SessionPartition, ShareSettings,
};
use minikafka_metadata::quota::QuotaType;
use minikafka_model::acl::Operation;
use minikafka_model::{ErrorCode, TopicPartition};
use minikafka_wire::share_fetch::{AcknowledgementBatch, LeaderIdAndEpoch, NodeEndpoint, PartitionResponse};
use tokio::sync::oneshot;

use super::fetch::FetchHandler;
use crate::coordinator::SharePartitionManager;
use crate::kafka::authorization::Access;
use crate::kafka::client::Client;
use crate::kafka::cluster_view::{ClusterView, TopicKey};
use crate::kafka::quota::Throttler;

pub(super) type Responses = BTreeMap<TopicPartition, PartitionResponse>;
pub(super) type Pending = Vec<(TopicPartition, Result<oneshot::Receiver<ErrorCode>, ErrorCode>)>;

/// A request that has entered its session.
pub(super) struct ShareRequest {
    pub(super) key: SessionKey,
    pub(super) settings: ShareSettings,
    pub(super) shares: Arc<SharePartitionManager>,
    pub(super) fetch: Arc<FetchHandler>,
    access: Option<Access>,
    throttler: Option<Arc<Throttler>>,
    listener: Arc<str>,
}

impl ShareRequest {
    pub(super) fn enter(
        (group, member): (Option<&str>, Option<&str>),
        epoch: i32,
        client: &mut Client,
        access: Option<&Access>,
        (shares, fetch): (&Arc<SharePartitionManager>, &Arc<FetchHandler>),
    ) -> Result<ShareRequest, ErrorCode> {
        let connection = client.share_connection.get_or_insert_with(|| Arc::new(shares.connect()));
        let key = SessionKey::new(group, member, connection.id)?;
        shares.update(|leader, now| leader.enter(now, &key, epoch))?;
        client.activity.uses_group(key.group());
        Ok(ShareRequest {
            settings: shares.settings(key.group()),
            key,
            shares: Arc::clone(shares),
            fetch: Arc::clone(fetch),
            access: access.cloned(),
            throttler: client.throttler.clone(),
            listener: Arc::clone(&client.listener),
        })
    }

    /// Charges records to `consumer_byte_rate`, and returns the `throttle_time_ms`.
    pub(super) fn charge(&self, bytes: usize) -> i32 {
        self.throttler.as_ref().map_or(0, |it| it.charge(QuotaType::Fetch, bytes as f64))
    }

    /// Checks that a partition exists and that the client may read it, with the latest ACLs.
    pub(super) fn check(&self, at: TopicPartition) -> Result<(), ErrorCode> {
        let (image, topic) = (self.fetch.metadata.image(), TopicKey::Id(at.topic.0));
        self.access
            .iter()
            .try_for_each(|access| access.in_image(&image).topic_by_key(Operation::Read, &topic))?;
        ClusterView { image: &image, listener: &self.listener }.partition(&topic, at.partition.0).map(drop)
    }

    /// Applies the acknowledgements, and then closes the session if this is its last request.
    pub(super) fn acknowledge<'a>(
        &self,
        partitions: impl Iterator<Item = (TopicPartition, &'a [AcknowledgementBatch])>,
        is_renew: bool,
        epoch: i32,
    ) -> Pending {
        let mut seen = BTreeSet::new();
        let mut start = |at, batches| {
            // Each repetition would visit all records in flight.
            if !seen.insert(at) {
                return Err(ErrorCode::InvalidRequest);
            }
            self.check(at)?;
            let (acknowledgements, (sender, receiver)) =
                (Acknowledgements::new(batches, is_renew)?, oneshot::channel());
            let leader_epoch = self.shares.leader_since(at);
            let target = SessionPartition { key: &self.key, at };
            self.shares.update(|it, now| {
                it.acknowledge_records(now, target, leader_epoch, &self.settings, &acknowledgements, sender);
            });
            Ok(receiver)
        };
        let partitions = partitions.filter(|(_, batches)| !batches.is_empty());
        let pending = partitions.map(|(at, batches)| (at, start(at, batches))).collect();
        if epoch == CLOSE_SESSION {
            self.shares.update(|leader, now| leader.close(now, &self.key));
        }
        pending
    }

    /// Adds the results of the acknowledgements, and names the leaders of partitions that have moved.
    pub(super) fn finish(
        &self,
        acknowledged: Vec<(TopicPartition, ErrorCode)>,
        responses: &mut Responses,
    ) -> Vec<NodeEndpoint> {
        for (at, code) in acknowledged {
            // The error for a repeated partition must not be overwritten.
            let response = responses.entry(at).or_default();
            if code != ErrorCode::None {
                (response.acknowledge_error_code, response.acknowledge_error_message) =
                    (code.code(), message(code));
            }
        }
        let image = self.fetch.metadata.image();
        let (view, mut leaders) = (ClusterView { image: &image, listener: &self.listener }, BTreeSet::new());
        for (at, response) in responses {
            let codes = [response.error_code, response.acknowledge_error_code];
            if codes.contains(&ErrorCode::NotLeaderOrFollower.code()) && response.acquired_records.is_empty()
            {
                let leader = view.leader(*at);
                let (leader_id, leader_epoch) = leader.map_or((-1, -1), |(id, epoch)| (id.0, epoch.0));
                response.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
                leaders.extend(leader.map(|(id, _)| id));
            }
        }
        let endpoint = |id| {
            let (broker, at) = view.endpoint(id)?;
            let (host, port) = (at.host.clone(), i32::from(at.port));
            Some(NodeEndpoint { node_id: broker.id.0, host, port, rack: broker.rack.clone() })
        };
        leaders.into_iter().filter_map(endpoint).collect()
    }
}

fn message(code: ErrorCode) -> Option<String> {
    let text = match code {
        ErrorCode::InvalidRecordState => {
            "The member does not hold all of these records, or may not renew them. A lock ends after \
             share.record.lock.duration.ms, with its share session, and when the partition's leader changes."
        }
        ErrorCode::CoordinatorNotAvailable => {
            "The group's coordinator did not store the acknowledgements within \
             share.coordinator.write.timeout.ms. They may still take effect."
        }
        ErrorCode::InvalidRequest => {
            "The acknowledgements are malformed, or name records that were not delivered."
        }
        STATE_TOO_LARGE => {
            "The group's state in this partition is too large for __consumer_offsets; see the broker's log. \
             The acknowledgements may still take effect."
        }
        _ => return None,
    };
    Some(text.to_owned())
}
