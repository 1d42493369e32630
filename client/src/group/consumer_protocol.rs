//! The consumer rebalance protocol (KIP-848), on the membership task.
//!
//! The coordinator computes the assignment, and sends it as the member's *target*. The member reconciles what
//! it owns with that: it first revokes, then adds, and acknowledges each step with an immediate heartbeat.
//! The coordinator gives a partition to its next owner only after a heartbeat no longer lists it.
//!
//! Every heartbeat carries the member's complete state, so a lost request or response needs no special
//! handling.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::{ErrorCode, TopicId, Uuid};
use minikafka_wire::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use tokio::time::{Instant, sleep};

use super::handle::non_empty;
use super::membership::{Member, Protocol};
use crate::admin::millis;
use crate::connection::Connection;
use crate::coordinator::{Identity, Partitions, by_topic, flatten};
use crate::error::Error;
use crate::metadata::ClusterView;

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// A static member leaves with this epoch and keeps its partitions until its session expires.
const STATIC_LEAVE_EPOCH: i32 = -2;

/// Maps a topic id and a partition index to the topic's name.
type NamedPartitions = BTreeMap<(Uuid, i32), String>;

#[derive(Default)]
pub(super) struct ConsumerProtocol {
    /// The latest assignment from the coordinator.
    target: BTreeSet<(Uuid, i32)>,
    /// The partitions that heartbeats report as owned. One stays here until its revocation is complete.
    owned: NamedPartitions,
    /// The member epoch, from the last response.
    epoch: i32,
    /// The heartbeat interval, which the coordinator chooses.
    interval: Duration,
}

impl Protocol for ConsumerProtocol {
    async fn participate(&mut self, member: &Member) -> Result<Infallible, Error> {
        *self = ConsumerProtocol::default();
        let cache = &member.coordinator.shared.metadata_cache;
        let mut subscription = member.topics.subscribe();
        let mut metadata = cache.subscribe();
        // The epoch of the last assignment that the rebalancer got.
        let mut announced_epoch = None;

        self.join(member).await?;
        loop {
            metadata.mark_unchanged();

            let mut next = self.owned.clone();
            next.retain(|key, _| self.target.contains(key));
            let must_revoke = next.len() < self.owned.len();
            if must_revoke {
                self.retain(member, next).await?;
                // A revocation cancels any assignment that the rebalancer has not started yet. Clearing the
                // epoch makes the next iteration pass the assignment to the rebalancer again.
                announced_epoch = None;
                self.heartbeat(member).await?;
                continue;
            }

            self.add_known_targets(&mut next, &cache.view());
            let has_grown = next != self.owned;
            let lacks_names = next.len() < self.target.len();
            if has_grown || announced_epoch != Some(self.epoch) {
                let topics = next.iter().map(|(&(id, _), name)| (name.clone(), TopicId(id)));
                member.group.state().positions.set_assigned_topics(topics.collect());
                member.assign(by_name(&next), self.epoch);
                self.owned = next;
                announced_epoch = Some(self.epoch);
            }
            if lacks_names {
                cache.refresh();
            }

            // A new assignment is acknowledged immediately.
            if !has_grown {
                select! {
                    () = member.group.state().session.heartbeat_due(self.interval) => {}
                    _ = subscription.changed() => {}
                    _ = metadata.changed(), if lacks_names => {}
                }
            }
            self.heartbeat(member).await?;
        }
    }

    async fn keep_alive(&mut self, member: &Member) -> Result<Infallible, Error> {
        // A cancelled heartbeat may have advanced the epoch at the coordinator. A commit needs that epoch, so
        // the first heartbeat does not wait for the interval.
        sleep(member.coordinator.backoff(0)).await;
        loop {
            self.heartbeat(member).await?;
            member.group.state().session.heartbeat_due(self.interval).await;
        }
    }

    /// How long the application may block the async runtime without endangering the session: one heartbeat
    /// interval, or a second if that is longer. The broker does not report its session timeout, but that
    /// timeout spans several intervals.
    fn tolerated_block(&self, _: &Member) -> Duration {
        self.interval.max(Duration::from_secs(1))
    }

    async fn leave(member: &Member, identity: &Identity, connection: Arc<Connection>) -> Result<(), Error> {
        let epoch = if identity.instance_id.is_some() { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH };
        let response =
            connection.call(&request(member, identity, epoch), member.coordinator.request_timeout()).await?;
        member.coordinator.check(response.error_code, response.error_message)
    }
}

impl ConsumerProtocol {
    /// Sends the first heartbeat.
    ///
    /// A static member is refused while the coordinator has a member with its instance id. After an outage or
    /// a lost response, that may be this very member, so it leaves under its own member id and tries again.
    /// If another process has the instance id, the coordinator refuses the leave too.
    async fn join(&mut self, member: &Member) -> Result<(), Error> {
        loop {
            let refusal = match self.heartbeat(member).await {
                Err(error) if error.kafka_code() == Some(ErrorCode::UnreleasedInstanceId) => error,
                result => return result,
            };

            let identity = member.group.identity().clone();
            match member.attempt(|connection| Self::leave(member, &identity, connection)).await {
                Ok(_) => sleep(member.coordinator.backoff(0)).await,
                // The session of the instance's owner has just expired.
                Err(error) if error.kafka_code() == Some(ErrorCode::UnknownMemberId) => {
                    return self.heartbeat(member).await;
                }
                Err(_) => return Err(refusal),
            }
        }
    }

    /// Adds the target's partitions whose topic id is in the metadata. The rest wait for a metadata refresh.
    fn add_known_targets(&self, partitions: &mut NamedPartitions, view: &ClusterView) {
        let names: BTreeMap<Uuid, &String> =
            view.topics.values().filter_map(|topic| Some((topic.id?.0, &topic.name))).collect();
        for &(topic_id, index) in &self.target {
            if let Some(&name) = names.get(&topic_id) {
                partitions.insert((topic_id, index), name.clone());
            }
        }
    }

    /// Revokes everything except `partitions`. Heartbeats go on meanwhile, and still list all that is owned.
    async fn retain(&mut self, member: &Member, partitions: NamedPartitions) -> Result<(), Error> {
        select! {
            _ = member.retain(by_name(&partitions)) => self.owned = partitions,
            Err(error) = self.keep_alive(member) => return Err(error),
        }
        Ok(())
    }

    /// Sends a heartbeat, with retries, and records the response.
    async fn heartbeat(&mut self, member: &Member) -> Result<(), Error> {
        let state = &*self;
        let send = |connection: Arc<Connection>| async move {
            let mut response =
                connection.call(&state.full_request(member), member.coordinator.request_timeout()).await?;
            member.coordinator.check(response.error_code, response.error_message.take()).map(|()| response)
        };
        let (sent_at, response) = loop {
            let sent_at = Instant::now();
            if let Some(response) = member.attempt(send).await? {
                break (sent_at, response);
            }
        };

        self.epoch = response.member_epoch;
        self.interval = Duration::from_millis(response.heartbeat_interval_ms.max(1).unsigned_abs().into());
        // The broker does not report its session timeout, so estimate it. The client's `session.timeout.ms`
        // has the same default. If three heartbeat intervals are longer than that, the broker's timeout must
        // be longer too.
        let session_timeout = member.group.config().session_timeout.max(self.interval * 3);
        member.group.state().session.renew(sent_at, session_timeout);

        // Without an assignment, the target is unchanged.
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.target = flatten(topics.map(|topic| (topic.topic_id, topic.partitions))).collect();
        }

        let mut identity = member.group.identity();
        identity.generation = Some(self.epoch);
        if let Some(id) = response.member_id {
            identity.member_id = id;
        }
        Ok(())
    }

    /// A heartbeat with the complete state. A member without an id generates one here (KIP-1082).
    fn full_request(&self, member: &Member) -> ConsumerGroupHeartbeatRequest {
        let config = member.group.config();
        let mut identity = member.group.identity();
        if identity.member_id.is_empty() {
            identity.member_id = Uuid(random_id()).to_string();
        }

        let owned = by_topic(self.owned.keys().copied())
            .map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions });
        ConsumerGroupHeartbeatRequest {
            rack_id: non_empty(&config.client_rack),
            rebalance_timeout_ms: millis(config.max_poll_interval),
            subscribed_topic_names: Some(member.topics.borrow().iter().cloned().collect()),
            server_assignor: non_empty(&config.group_remote_assignor),
            topic_partitions: Some(owned.collect()),
            ..request(member, &identity, identity.generation.unwrap_or(JOIN_EPOCH))
        }
    }
}

/// Returns 128 random bits for a member id. It uses `RandomState`, which the operating system seeds, because
/// `fastrand` is seeded by the clock and may repeat on another host.
pub(crate) fn random_id() -> u128 {
    if cfg!(test) {
        return fastrand::u128(..);
    }
    let half = || u128::from(RandomState::new().hash_one(0));
    half() << 64 | half()
}

/// A heartbeat that only identifies the member, which is enough to leave.
fn request(member: &Member, identity: &Identity, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: member.coordinator.key.clone(),
        member_id: identity.member_id.clone(),
        member_epoch,
        instance_id: identity.instance_id.clone(),
        ..Default::default()
    }
}

fn by_name(partitions: &NamedPartitions) -> Partitions {
    partitions.iter().map(|((_, index), name)| (name.clone(), *index)).collect()
}
