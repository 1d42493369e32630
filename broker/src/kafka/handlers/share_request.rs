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

/// The leader id and epoch in a response if the partition has no leader.
const NO_LEADER: (i32, i32) = (-1, -1);

/// The response for each partition. `partition_index` is set only when the responses are grouped by topic.
pub(super) type Responses = BTreeMap<TopicPartition, PartitionResponse>;
/// For each partition with acknowledgements: the receiver of their result, or why they were refused at once.
pub(super) type Pending = Vec<(TopicPartition, Result<oneshot::Receiver<ErrorCode>, ErrorCode>)>;

/// The fields by which a request names its share session. They are not validated yet.
#[derive(Clone, Copy)]
pub(super) struct SessionFields<'a> {
    pub(super) group: Option<&'a str>,
    pub(super) member: Option<&'a str>,
    pub(super) epoch: i32,
}

/// A request that has opened its share session, or has passed the session's epoch check.
pub(super) struct ShareRequest {
    pub(super) key: SessionKey,
    /// The group's settings when the request arrived.
    pub(super) settings: ShareSettings,
    /// The sessions and record locks of the partitions that this broker leads.
    pub(super) shares: Arc<SharePartitionManager>,
    /// The replicas, metadata and response budget, which ordinary fetches use too.
    pub(super) fetch: Arc<FetchHandler>,
    access: Option<Access>,
    throttler: Option<Arc<Throttler>>,
    listener: Arc<str>,
}

impl ShareRequest {
    /// Opens the member's session, or checks and advances its epoch.
    pub(super) fn enter(
        session: SessionFields<'_>,
        client: &mut Client,
        access: Option<&Access>,
        shares: &Arc<SharePartitionManager>,
        fetch: &Arc<FetchHandler>,
    ) -> Result<ShareRequest, ErrorCode> {
        // The client keeps this handle, and dropping it closes the connection's sessions.
        let connection = client.share_connection.get_or_insert_with(|| Arc::new(shares.connect()));
        let key = SessionKey::new(session.group, session.member, connection.id)?;
        shares.update(|leader, now| leader.enter(now, &key, session.epoch))?;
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
        self.throttler.as_ref().map_or(0, |throttler| throttler.charge(QuotaType::Fetch, bytes as f64))
    }

    /// The current throttle time of `consumer_byte_rate`, which other clients may share and use up.
    pub(super) fn throttle_time_ms(&self) -> i32 {
        self.charge(0)
    }

    /// Checks that a partition exists and that the client may read it, with the latest ACLs.
    pub(super) fn check(&self, at: TopicPartition) -> Result<(), ErrorCode> {
        let image = self.fetch.metadata.image();
        let topic = TopicKey::Id(at.topic.0);
        if let Some(access) = &self.access {
            access.in_image(&image).topic_by_key(Operation::Read, &topic)?;
        }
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
            // A partition may appear only once, because each repetition would visit all its records in
            // flight.
            if !seen.insert(at) {
                return Err(ErrorCode::InvalidRequest);
            }
            self.check(at)?;
            let acknowledgements = Acknowledgements::new(batches, is_renew)?;

            let (sender, receiver) = oneshot::channel();
            let leader_epoch = self.shares.leader_since(at);
            let target = SessionPartition { key: &self.key, at };
            self.shares.update(|leader, now| {
                leader.acknowledge_records(
                    now,
                    target,
                    leader_epoch,
                    &self.settings,
                    &acknowledgements,
                    sender,
                );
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

    /// Adds the results of the acknowledgements to `responses`, and names the leaders of partitions that have
    /// moved. Returns the addresses of those leaders.
    pub(super) fn finish(
        &self,
        acknowledged: Vec<(TopicPartition, ErrorCode)>,
        responses: &mut Responses,
    ) -> Vec<NodeEndpoint> {
        for (at, code) in acknowledged {
            // A repeated partition has several results, and a success must not overwrite its error.
            let response = responses.entry(at).or_default();
            if code != ErrorCode::None {
                response.acknowledge_error_code = code.code();
                response.acknowledge_error_message = message(code);
            }
        }

        self.add_leader_hints(responses)
    }

    /// Names the leader of each partition that has moved, and returns those leaders' addresses.
    fn add_leader_hints(&self, responses: &mut Responses) -> Vec<NodeEndpoint> {
        let image = self.fetch.metadata.image();
        let view = ClusterView { image: &image, listener: &self.listener };

        let mut leaders = BTreeSet::new();
        for (at, response) in responses {
            let codes = [response.error_code, response.acknowledge_error_code];
            let has_moved = codes.contains(&ErrorCode::NotLeaderOrFollower.code());
            // With records, `current_leader` already names the epoch in which they were locked.
            if has_moved && response.acquired_records.is_empty() {
                let leader = view.leader(*at);
                let (leader_id, leader_epoch) = leader.map_or(NO_LEADER, |(id, epoch)| (id.0, epoch.0));
                response.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
                leaders.extend(leader.map(|(id, _)| id));
            }
        }

        let endpoint = |id| {
            let (broker, listener) = view.endpoint(id)?;
            Some(NodeEndpoint {
                node_id: broker.id.0,
                host: listener.host.clone(),
                port: i32::from(listener.port),
                rack: broker.rack.clone(),
            })
        };
        leaders.into_iter().filter_map(endpoint).collect()
    }
}

/// Explains the error of an acknowledgement to the client.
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
