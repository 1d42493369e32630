//! The classic rebalance protocol, eager or cooperative (KIP-429), with static membership (KIP-345).
//!
//! It runs on the membership task. In a rebalance all members send JoinGroup, one of them computes the
//! assignment as the leader, and SyncGroup distributes it. The two kinds differ in when partitions are
//! revoked:
//!
//! ```text
//! eager        revoke all ─► join, sync ─► assign ─► heartbeats
//! cooperative  join, sync ─► revoke those that move ─► join, sync ─► assign ─► heartbeats
//! ```

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::ErrorCode;
use minikafka_wire::consumer_protocol::{Assignment, LATEST_VERSION, PROTOCOL_TYPE, Subscription};
use minikafka_wire::describe_groups::DescribeGroupsRequest;
use minikafka_wire::embedded;
use minikafka_wire::heartbeat::HeartbeatRequest;
use minikafka_wire::join_group::{self, JoinGroupRequest, JoinGroupResponse};
use minikafka_wire::leave_group::{LeaveGroupRequest, LeavingMember};
use minikafka_wire::sync_group::{MemberAssignment, SyncGroupRequest};
use tokio::time::{Instant, sleep, timeout};

use super::assignor::{Assignor, PartitionCounts, Subscriber};
use super::handle::non_empty;
use super::membership::{Member, Protocol};
use super::subscription::Topics;
use crate::admin::millis;
use crate::connection::Connection;
use crate::coordinator::{
    Identity, NO_GENERATION, Partitions, decode_assignment, from_protocol, to_protocol,
};
use crate::error::Error;
use crate::metadata::{ClusterView, METADATA_PROPAGATION};

/// The first JoinGroup version with static membership.
const FIRST_WITH_INSTANCE_ID: i16 = 5;

/// The state of the classic protocol that outlasts a rebalance.
pub(super) struct Classic {
    /// `partition.assignment.strategy`, in order of preference.
    assignors: Vec<Assignor>,
    /// This member's id in the last completed rebalance. The coordinator persists a member id only when a
    /// rebalance completes.
    persisted_member_id: Option<String>,
}

/// The result of a rebalance.
struct Generation {
    id: i32,
    partitions: Partitions,
    /// The number of partitions of each topic on which the assignment is based. It is empty unless this
    /// member is the group's leader.
    counts: PartitionCounts,
}

impl Protocol for Classic {
    async fn participate(&mut self, member: &Member) -> Result<Infallible, Error> {
        // The group may choose any of the assignors, so a single eager one makes this member eager.
        let is_cooperative = self.assignors.iter().all(|assignor| *assignor == Assignor::CooperativeSticky);
        let mut subscription = member.topics.subscribe();
        let mut owned = Partitions::new();
        self.forget_unpersisted_member_id(member);

        loop {
            debug_assert!(is_cooperative || owned.is_empty(), "an eager member joins without partitions");

            let topics = subscription.borrow_and_update().clone();
            member.group.identity().rejoining = true;
            let rebalance = |connection| self.rebalance(member, connection, &topics, &owned);
            let generation = match member.attempt(rebalance).await {
                Ok(Some(generation)) => generation,
                // The attempt has failed, and backed off.
                Ok(None) => {
                    self.forget_unpersisted_member_id(member);
                    continue;
                }
                Err(error) if requires_rejoin(&error) => continue,
                Err(error) => return Err(error),
            };
            member.group.identity().rejoining = false;
            self.persisted_member_id = member.group.member_id();

            let has_revocations = !owned.is_subset(&generation.partitions);
            owned = generation.partitions;
            if has_revocations {
                self.retain(member, &owned).await?;
            }
            member.assign(owned.clone(), generation.id);

            // After a revocation, rejoin at once: the second rebalance gives the revoked partitions to their
            // new owners. Otherwise stay in this generation until the coordinator asks for a rebalance, the
            // subscription changes, or the leader sees a topic's partition count change.
            if !has_revocations {
                select! {
                    result = heartbeat_until_rebalance(member) => result?,
                    _ = subscription.changed() => {}
                    () = counts_changed(member, &generation.counts), if !generation.counts.is_empty() => {}
                }
            }

            if !is_cooperative {
                owned.clear();
                self.retain(member, &owned).await?;
            }
        }
    }

    async fn keep_alive(&mut self, member: &Member) -> Result<Infallible, Error> {
        loop {
            heartbeat_until_rebalance(member).await?;
        }
    }

    /// A third of the session timeout. The other two thirds are reserved for the heartbeat interval and for
    /// scheduling delays (see `session.rs`).
    fn tolerated_block(&self, member: &Member) -> Duration {
        member.group.config().session_timeout / 3
    }

    async fn leave(member: &Member, identity: &Identity, connection: Arc<Connection>) -> Result<(), Error> {
        // A static member keeps its partitions until its session expires.
        if identity.instance_id.is_some() {
            return Ok(());
        }

        // The member is named twice: version 3 has replaced `member_id` by `members`.
        let request = LeaveGroupRequest {
            group_id: member.coordinator.key.clone(),
            member_id: identity.member_id.clone(),
            members: vec![LeavingMember { member_id: identity.member_id.clone(), ..Default::default() }],
        };
        let response = connection.call(&request, member.coordinator.request_timeout()).await?;
        member.coordinator.check(response.error_code, None)
    }
}

impl Classic {
    pub(super) fn new(assignors: Vec<Assignor>) -> Classic {
        Classic { assignors, persisted_member_id: None }
    }

    /// Clears a static member's id if no rebalance has completed with that id, so that it joins as a new
    /// member.
    ///
    /// If the coordinator moves before the rebalance completes, the next coordinator loads the instance with
    /// its previous member id. It would answer a JoinGroup with the new id with FENCED_INSTANCE_ID, which is
    /// fatal.
    fn forget_unpersisted_member_id(&self, member: &Member) {
        let mut identity = member.group.identity();
        let is_persisted = self.persisted_member_id.as_ref() == Some(&identity.member_id);
        if identity.instance_id.is_some() && !is_persisted {
            identity.member_id.clear();
            identity.generation = None;
        }
    }

    /// Revokes everything except `partitions`, and sends heartbeats while it waits for the application.
    async fn retain(&mut self, member: &Member, partitions: &Partitions) -> Result<(), Error> {
        select! {
            _ = member.retain(partitions.clone()) => Ok(()),
            Err(error) = self.keep_alive(member) => Err(error),
        }
    }

    /// Makes one attempt at JoinGroup and SyncGroup, and returns this member's part of the new generation.
    async fn rebalance(
        &self,
        member: &Member,
        connection: Arc<Connection>,
        topics: &Topics,
        owned: &Partitions,
    ) -> Result<Generation, Error> {
        let config = member.group.config();
        // The coordinator may wait for the other members until the rebalance timeout.
        let wait = config.max_poll_interval + config.request_timeout;
        let request =
            self.join_request(member, topics, owned).map_err(|error| malformed(&connection, error))?;
        let min_version = if request.group_instance_id.is_some() { FIRST_WITH_INSTANCE_ID } else { 0 };
        let version = connection.version_in::<JoinGroupRequest>(min_version, i16::MAX)?;

        let session = &member.group.state().session;
        // No session expires while the coordinator holds a JoinGroup or SyncGroup.
        let suspension = session.suspend();
        let join_response = connection.exchange(version, &request, wait).await?;
        // A new member gets its id with MEMBER_ID_REQUIRED, and joins again with it (KIP-394).
        if [ErrorCode::None.code(), ErrorCode::MemberIdRequired.code()].contains(&join_response.error_code) {
            member.group.identity().member_id.clone_from(&join_response.member_id);
        }
        member.coordinator.check(join_response.error_code, None)?;
        member.group.identity().generation = Some(join_response.generation_id);

        let (assignments, counts) = if join_response.leader == join_response.member_id {
            compute_assignments(member, &connection, &join_response).await?
        } else {
            Default::default()
        };

        let request = SyncGroupRequest {
            group_id: request.group_id,
            generation_id: join_response.generation_id,
            member_id: join_response.member_id,
            group_instance_id: request.group_instance_id,
            protocol_type: Some(request.protocol_type),
            protocol_name: join_response.protocol_name,
            assignments,
        };
        let sync_response = connection.call(&request, wait).await?;
        member.coordinator.check(sync_response.error_code, None)?;
        drop(suspension);
        session.renew(Instant::now(), config.session_timeout);

        let partitions =
            decode_assignment(&sync_response.assignment).map_err(|error| malformed(&connection, error))?;
        // A static member that restarts receives its old assignment without a rebalance. It must rejoin if
        // that has topics to which it no longer subscribes, or if it is the leader and some partitions have
        // no owner.
        let has_other_topics = partitions.iter().any(|(topic, _)| !topics.contains(topic));
        if has_other_topics
            || (join_response.skip_assignment
                && has_unassigned_partitions(member, &connection, &counts).await?)
        {
            sleep(member.coordinator.backoff(0)).await;
            // Fail as if the coordinator had returned this error, which makes the caller rejoin.
            member.coordinator.check(ErrorCode::RebalanceInProgress.code(), None)?;
        }
        Ok(Generation { id: join_response.generation_id, partitions, counts })
    }

    fn join_request(
        &self,
        member: &Member,
        topics: &Topics,
        owned: &Partitions,
    ) -> Result<JoinGroupRequest, minikafka_wire::WireError> {
        let config = member.group.config();
        let identity = member.group.identity().clone();

        let subscription = Subscription {
            topics: topics.iter().cloned().collect(),
            user_data: None,
            owned_partitions: to_protocol(owned),
            generation_id: identity.generation.unwrap_or(NO_GENERATION),
            rack_id: non_empty(&config.client_rack),
        };
        let metadata = embedded::encode(&subscription, LATEST_VERSION, false)?;
        let protocol = |assignor: &Assignor| join_group::Protocol {
            name: assignor.name().to_owned(),
            metadata: metadata.clone(),
        };

        Ok(JoinGroupRequest {
            group_id: config.group_id.clone(),
            session_timeout_ms: millis(config.session_timeout),
            rebalance_timeout_ms: millis(config.max_poll_interval),
            member_id: identity.member_id,
            group_instance_id: identity.instance_id,
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols: self.assignors.iter().map(protocol).collect(),
            reason: None,
        })
    }
}

/// As the group's leader, computes the assignments of all members. Also returns the partition counts that
/// they are based on, which the leader must watch.
async fn compute_assignments(
    member: &Member,
    connection: &Connection,
    join_response: &JoinGroupResponse,
) -> Result<(Vec<MemberAssignment>, PartitionCounts), Error> {
    let name = join_response.protocol_name.as_deref().unwrap_or_default();
    let assignor =
        Assignor::named(name).ok_or_else(|| malformed(connection, format!("unknown assignor {name}")))?;

    // Static members come first, by instance id, so that a restart does not move partitions.
    let mut members = join_response.members.clone();
    members.sort_by_cached_key(|peer| {
        (peer.group_instance_id.is_none(), peer.group_instance_id.clone(), peer.member_id.clone())
    });
    let subscribers: Vec<_> = members.iter().map(|peer| decode_subscriber(&peer.metadata)).collect();

    let topics = subscribers.iter().flat_map(|subscriber| &subscriber.topics).cloned().collect();
    let counts = partition_counts(member, topics).await?;

    // A static leader that has restarted is told to leave the assignment as it is (KIP-814).
    let mut assignments = Vec::new();
    if !join_response.skip_assignment {
        for (peer, partitions) in members.into_iter().zip(assignor.assign(&subscribers, &counts)) {
            let assignment = Assignment { assigned_partitions: to_protocol(&partitions), user_data: None };
            // Later versions add nothing, and every client reads version 0.
            let assignment =
                embedded::encode(&assignment, 0, false).map_err(|error| malformed(connection, error))?;
            assignments.push(MemberAssignment { member_id: peer.member_id, assignment });
        }
    }
    Ok((assignments, counts))
}

/// Whether a topic has partitions that are assigned to no member. A static leader that has restarted is told
/// to keep the existing assignment (KIP-814), which misses any partitions that were added and not noticed
/// before the restart.
async fn has_unassigned_partitions(
    member: &Member,
    connection: &Connection,
    counts: &PartitionCounts,
) -> Result<bool, Error> {
    let coordinator = &member.coordinator;
    let request = DescribeGroupsRequest { groups: vec![coordinator.key.clone()], ..Default::default() };
    let group = coordinator.single(connection.call(&request, coordinator.request_timeout()).await?.groups)?;

    // If DescribeGroups returns an error for the group, it lists no members. All partitions then count as
    // unassigned, which causes a rebalance.
    let assignments = group.members.iter().filter_map(|peer| decode_assignment(&peer.member_assignment).ok());
    let assigned: Partitions = assignments.flatten().collect();
    let mut all =
        counts.iter().flat_map(|(topic, count)| (0..*count).map(move |index| (topic.clone(), index as i32)));
    Ok(all.any(|partition| !assigned.contains(&partition)))
}

/// Decodes a member's subscription. A malformed one counts as empty, so that its member gets no partitions
/// and does not stop the others.
fn decode_subscriber(metadata: &Bytes) -> Subscriber {
    let subscription = embedded::decode::<Subscription>(metadata, false).unwrap_or_default();
    Subscriber {
        topics: subscription.topics.into_iter().collect(),
        owned: from_protocol(subscription.owned_partitions),
        generation: subscription.generation_id,
    }
}

/// Returns the number of partitions of each topic, which is 0 for a missing one. It requests them from a
/// broker, since the metadata cache lacks the topics of other members.
async fn partition_counts(member: &Member, topics: Topics) -> Result<PartitionCounts, Error> {
    let names = topics.iter().cloned().collect();
    let response = member.coordinator.shared.metadata_cache.metadata(Some(names), false).await?;
    let view = ClusterView::from_wire(&response);

    let count = |name: &str| view.topic(name).map_or(0, |topic| topic.partitions.len());
    Ok(topics.iter().map(|name| (name.clone(), count(name))).collect())
}

/// Waits until a topic of the group has been created or deleted, or has gained partitions.
async fn counts_changed(member: &Member, counts: &PartitionCounts) {
    let config = member.group.config();
    // A missing topic may be about to be created, so it is checked more often.
    let lacks_topic = counts.values().any(|count| *count == 0);
    let interval =
        if lacks_topic { METADATA_PROPAGATION } else { config.metadata_max_age.max(config.retry_backoff) };

    // Other requests, such as a fetch, update the cache long before the interval ends if a topic is
    // recreated. The cache may also lag, so a difference there only prompts a request for the counts.
    let mut cache = member.coordinator.shared.metadata_cache.subscribe();
    let differs = |view: &ClusterView| {
        counts
            .iter()
            .any(|(name, count)| view.topic(name).is_some_and(|topic| topic.partitions.len() != *count))
    };

    loop {
        let _ = timeout(interval, cache.wait_for(|state| differs(&state.view))).await.map(drop);
        let current = partition_counts(member, counts.keys().cloned().collect()).await;
        if current.is_ok_and(|current| current != *counts) {
            return;
        }
        if differs(&member.coordinator.shared.metadata_cache.view()) {
            member.coordinator.shared.metadata_cache.refresh();
            sleep(METADATA_PROPAGATION).await;
        }
    }
}

/// Sends heartbeats. Returns `Ok` when the coordinator calls for a rebalance, and an error when the
/// membership has ended.
async fn heartbeat_until_rebalance(member: &Member) -> Result<(), Error> {
    let config = member.group.config();
    let identity = member.group.identity().clone();
    let session = &member.group.state().session;
    let request = &HeartbeatRequest {
        group_id: config.group_id.clone(),
        generation_id: identity.generation.unwrap_or(NO_GENERATION),
        member_id: identity.member_id,
        group_instance_id: identity.instance_id,
    };

    let send = |connection: Arc<Connection>| async move {
        let sent = Instant::now();
        let response = connection.call(request, config.request_timeout).await?;
        let result = member.coordinator.check(response.error_code, None);
        // A heartbeat that is answered with REBALANCE_IN_PROGRESS has renewed the session too.
        if result.as_ref().err().is_none_or(requires_rejoin) {
            session.renew(sent, config.session_timeout);
        }
        result
    };

    // Cap the interval at half of the session timeout, because processing a record may block the runtime and
    // delay the heartbeat by another third of that timeout.
    let interval = config.heartbeat_interval.min(config.session_timeout / 2);
    loop {
        session.heartbeat_due(interval).await;
        match member.attempt(send).await {
            Ok(_) => {}
            Err(error) if requires_rejoin(&error) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

/// Whether the coordinator only wants another JoinGroup. The member's partitions are not lost.
fn requires_rejoin(error: &Error) -> bool {
    matches!(error.kafka_code(), Some(ErrorCode::RebalanceInProgress | ErrorCode::MemberIdRequired))
}

fn malformed(connection: &Connection, reason: impl std::fmt::Display) -> Error {
    Error::Protocol { address: connection.address().clone(), reason: format!("consumer protocol: {reason}") }
}
