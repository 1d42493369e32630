//! [`Fetch`] holds a Fetch request while it is served. Its methods turn the request into a read of each
//! partition, and check the sender's permissions, rack and replica id.

use std::sync::Arc;

use minikafka_metadata::Image;
use minikafka_model::acl::Operation;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicPartition};
use minikafka_node::Clock;
use minikafka_replication::{ConsumerFetch, Isolation, NotServed, ReadLimit};
use minikafka_wire::fetch::FetchRequest;

use crate::diagnostics::Diagnostics;
use crate::kafka::authorization::Access;
use crate::kafka::cluster_view::{ClusterView, TopicKey};
use crate::kafka::fetch_sessions::{Context, FetchSessions, RequestedPartition};
use crate::kafka::quota::Throttler;
use crate::kafka::read_order::ReadOrderOfConnection;
use crate::kafka::reply::Responder;
use crate::kafka::response_budget::ResponseBudget;
use crate::metadata_cache::MetadataCache;
use crate::replica_manager::{ReadRequest, ReadResult, ReplicaManager};

/// First version that allows fetching from a follower (KIP-392).
const FOLLOWERS_SERVE: i16 = 11;
/// The values of `isolation_level`.
pub(crate) const READ_UNCOMMITTED: i8 = 0;
pub(crate) const READ_COMMITTED: i8 = 1;

/// The components that Fetch requests use.
#[derive(Debug)]
pub(crate) struct FetchHandler {
    pub(crate) clock: Clock,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) sessions: Arc<FetchSessions>,
    pub(crate) diagnostics: Arc<Diagnostics>,
    /// Bounds the memory of all responses that clients have not read yet.
    pub(crate) budget: ResponseBudget,
    /// `fetch.max.bytes`.
    pub(crate) max_bytes: usize,
    /// Whether `replica.selector.class` redirects consumers to their rack.
    pub(crate) rack_aware: bool,
}

/// A Fetch request, with everything needed to serve it after a wait.
pub(super) struct Fetch {
    pub(super) responder: Responder,
    pub(super) listener: Arc<str>,
    pub(super) handler: Arc<FetchHandler>,
    pub(super) request: FetchRequest,
    /// Its session, and the partitions to read. An incremental `request` lists only some of them.
    pub(super) context: Context,
    /// The client's permissions. `None` without an authorizer.
    pub(super) access: Option<Access>,
    /// Set if the client has a `consumer_byte_rate`.
    pub(super) throttler: Option<Arc<Throttler>>,
    /// Set if the request has a replica id. Only the leader serves it, and only to one of its followers.
    pub(super) follower: Option<BrokerId>,
    /// Whether the fetch has waited for records. If so, the replicas have already accepted it once.
    pub(super) has_waited: bool,
    /// The order in which partitions are read when the response budget may not have space for all of them.
    pub(super) read_order: ReadOrderOfConnection,
}

impl Fetch {
    pub(super) fn min_bytes(&self) -> usize {
        usize::try_from(self.request.min_bytes).unwrap_or(0)
    }

    /// How many available bytes end the wait: `min_bytes`, capped at what the response budget lets this
    /// response hold. Waiting for more would gain nothing.
    pub(super) fn awaited_bytes(&self) -> usize {
        self.min_bytes().min(self.handler.budget.share(self.min_bytes()))
    }

    /// Returns the isolation level. A fetch with a replica id always reads uncommitted.
    pub(super) fn isolation(&self) -> Isolation {
        match (self.request.isolation_level, self.follower) {
            (READ_COMMITTED, None) => Isolation::ReadCommitted,
            _ => Isolation::ReadUncommitted,
        }
    }

    /// Builds the read of one partition. Its size is capped by `partition_max_bytes` and by `limit`, the
    /// space that is left in the response.
    pub(super) fn read_request(
        &self,
        at: TopicPartition,
        wanted: &RequestedPartition,
        limit: ReadLimit,
    ) -> ReadRequest {
        let params = &wanted.params;
        let max_bytes = usize::try_from(params.partition_max_bytes).unwrap_or(0).min(limit.max_bytes);

        ReadRequest {
            at,
            isolation: self.isolation(),
            is_alone: self.context.wanted().len() == 1,
            params: ConsumerFetch {
                leader_epoch: known_epoch(params.current_leader_epoch),
                position: Offset(params.fetch_offset),
                last_epoch: known_epoch(params.last_fetched_epoch),
                follower_may_serve: self.follower.is_none() && self.responder.version >= FOLLOWERS_SERVE,
                limit: ReadLimit { max_bytes, ..limit },
            },
        }
    }

    /// Counts one read in the topic's metrics for each partition that exists and is authorized. `is_resolved`
    /// yields that flag for each partition, in order. Call this once per request, not at every wake-up.
    pub(super) fn count_reads(&self, mut is_resolved: impl Iterator<Item = bool>) {
        let view = ClusterView { image: &self.handler.metadata.load(), listener: &self.listener };
        let hosted = |wanted: &RequestedPartition| {
            self.handler.replicas.get(view.partition(&wanted.topic, wanted.params.partition).ok()?)
        };

        for of_topic in self.context.wanted().chunk_by(|a, b| a.topic == b.topic) {
            let count = is_resolved.by_ref().take(of_topic.len()).filter(|resolved| *resolved).count();
            // The metric is by topic, so one lookup serves all of these partitions.
            if let Some(hosted) = of_topic.iter().find_map(hosted) {
                hosted.traffic.reads.add(count as u64);
            }
        }
    }

    /// Returns `request` with the current leader epoch if it should be retried: `result` is
    /// FENCED_LEADER_EPOCH, but this broker has been the leader without a gap since the epoch that the client
    /// sent.
    ///
    /// The epoch can grow under the same leader while a fetch waits. No record was replaced then, so a fetch
    /// that the replica had accepted need not fail.
    pub(super) fn retry_in_current_epoch(
        &self,
        mut request: ReadRequest,
        result: &ReadResult,
    ) -> Option<ReadRequest> {
        let ReadResult::Refused(NotServed::FencedEpoch { ours }) = *result else { return None };
        let requested = request.params.leader_epoch.replace(ours)?;
        if self.handler.replicas.has_led_since(request.at, requested) { Some(request) } else { None }
    }

    /// Returns the follower in the consumer's rack to which the consumer should be redirected, if any.
    pub(super) fn preferred_replica(
        &self,
        view: &ClusterView<'_>,
        request: &ReadRequest,
    ) -> Option<BrokerId> {
        let rack = &self.request.rack_id;
        if !self.handler.rack_aware || rack.is_empty() || self.follower.is_some() {
            return None;
        }

        let in_rack = |id| view.endpoint(id).is_some_and(|(broker, _)| broker.rack.as_ref() == Some(rack));
        let hosted = self.handler.replicas.get(request.at)?;
        // A redirect is not worth waiting for a slow disk.
        let locked = hosted.try_lock()?;
        locked.replica.preferred_read_replica(request.params.position, in_rack)
    }

    /// Refuses a replica id that is not a follower of the partition. Call it after the replica has checked
    /// the leader epoch.
    pub(super) fn check_follower(&self, image: &Image, request: &ReadRequest) -> Result<(), NotServed> {
        if self.follower.is_none_or(|id| follows(image, request.at, id)) {
            return Ok(());
        }
        // The leader epoch matches, so one of the two brokers has a stale replica assignment.
        Err(request.params.leader_epoch.map_or(NotServed::NotLeader, |ours| NotServed::UnknownEpoch { ours }))
    }
}

/// Parses a leader epoch of the request. A client that does not know it sends -1.
fn known_epoch(epoch: i32) -> Option<LeaderEpoch> {
    if epoch >= 0 { Some(LeaderEpoch(epoch)) } else { None }
}

/// Checks that the sender may fetch from a topic. A consumer needs `Read` on the topic. A follower needs
/// `ClusterAction`, but a denial is reported as TOPIC_AUTHORIZATION_FAILED too.
pub(super) fn authorize(
    access: Option<&Access>,
    follower: Option<BrokerId>,
    topic: &TopicKey,
) -> Result<(), ErrorCode> {
    match (access, follower) {
        (None, _) => Ok(()),
        (Some(access), None) => access.topic_by_key(Operation::Read, topic),
        (Some(access), Some(_)) => {
            access.cluster(Operation::ClusterAction).or(Err(ErrorCode::TopicAuthorizationFailed))
        }
    }
}

/// Whether the broker is a follower of the partition.
fn follows(image: &Image, at: TopicPartition, broker: BrokerId) -> bool {
    image.partition(at).is_some_and(|state| state.leader != Some(broker) && state.replicas.contains(&broker))
}
