//! Converts a group between the classic and the consumer protocol while its members keep their partitions.
//! This lets an application change its protocol in a rolling restart.
//!
//! `group.rs` *upgrades* a classic group when the first KIP-848 member joins, and *downgrades* it when the
//! last has left. In between, it is a consumer group that also serves classic members. A conversion turns the
//! generation into the group epoch, or the reverse, so that the members' requests stay valid.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_metadata::Image;
use minikafka_model::ErrorCode;
use minikafka_model::group::GroupState;
use minikafka_wire::consumer_offsets::{ClassicMemberMetadata, MemberMetadata};
use minikafka_wire::consumer_protocol::{Assignment, PROTOCOL_TYPE, Subscription};
use minikafka_wire::embedded;

use crate::classic::{ClassicGroup, ClassicMember};
use crate::consumer::partitions::from_names;
use crate::consumer::{ConsumerGroup, Member, Progress};
use crate::message::Rejection;
use crate::operation::Operation;
use crate::record::{CLASSIC_GROUP, Key};
use crate::session::holder;

/// Converts a non-empty classic group to a consumer group when a KIP-848 member joins. `instance` is that
/// member's instance id. If the upgrade is refused, the group stays as it is.
pub(crate) fn upgrade(
    op: &mut Operation,
    group: &mut ClassicGroup,
    instance: Option<&str>,
) -> Result<ConsumerGroup, Rejection> {
    let reject = |reason: &str| {
        let text =
            format!("Cannot upgrade classic group {} to consumer group because {reason}.", op.group_id);
        (ErrorCode::GroupIdNotFound, text)
    };

    if !op.config.may_upgrade {
        return Err(reject("online upgrade is disabled. See group.consumer.migration.policy"));
    }
    if group.protocol_type != PROTOCOL_TYPE {
        return Err(reject("the group does not use the consumer embedded protocol"));
    }
    let replaces_member = holder(&group.members, instance).is_some();
    let size_with_joiner = if replaces_member { group.members.len() } else { group.members.len() + 1 };
    if size_with_joiner > op.config.consumer_max_size {
        return Err(reject("the group size exceeds the consumer group maximum size"));
    }

    let mut members = BTreeMap::new();
    for (id, member) in &group.members {
        members.insert(id.clone(), upgrade_member(member, group.generation, op.cx.image).map_err(reject)?);
    }

    // A consumer group frees a partition as soon as one owner gives it up, so none may have two owners.
    let mut assigned = BTreeSet::new();
    if !members.values().flat_map(|member| &member.target).all(|partition| assigned.insert(*partition)) {
        return Err(reject("a partition is assigned to more than one member"));
    }

    // The sum is `None` if a member cannot be encoded.
    let value_bytes: Option<usize> = members.values().map(Member::stored_bytes).sum();
    if !value_bytes.is_some_and(|bytes| fits_one_batch(op, &members, bytes)) {
        return Err(reject("its records would exceed max.message.bytes of the offsets topic"));
    }

    // Members that wait for a response to JoinGroup or SyncGroup must rejoin, and then find the new group.
    for member in group.members.values_mut() {
        member.fail_parked(op, ErrorCode::RebalanceInProgress);
    }
    op.tombstone(Key::Group(CLASSIC_GROUP));
    let mut upgraded = ConsumerGroup::create(op, group.generation, members);

    // The interrupted rebalance still has to produce a new assignment.
    if group.state != GroupState::Stable {
        upgraded.raise_epoch(op);
    }
    Ok(upgraded)
}

/// Whether the records of a conversion fit in one batch, which is replicated entirely or not at all. If only
/// some of them were committed, the next coordinator would lose members.
fn fits_one_batch(op: &Operation, members: &BTreeMap<String, Member>, value_bytes: usize) -> bool {
    const RECORD_OVERHEAD: usize = 42;
    const RECORDS_EACH: usize = 3;

    // The group and each member have three records or tombstones. The group's keys have no member id.
    let key_bytes = |member_id: &str| RECORDS_EACH * (RECORD_OVERHEAD + op.group_id.len() + member_id.len());
    let member_key_bytes: usize = members.keys().map(|id| key_bytes(id)).sum();
    op.check_size(key_bytes("") + member_key_bytes + value_bytes).is_ok()
}

/// Converts a classic member. Its last assignment from the classic leader becomes both its target and its
/// current assignment.
///
/// The error is the reason for refusing the upgrade, in Kafka's words.
fn upgrade_member(member: &ClassicMember, epoch: i32, image: &Image) -> Result<Member, &'static str> {
    const MALFORMED: &str = "the embedded consumer protocol is malformed";
    const CUSTOM_ASSIGNOR: &str = "an unsupported custom assignor is in use. Please refer to the documentation \
        or switch to a default assignor before re-attempting the upgrade";

    let assignment = if member.assignment.is_empty() {
        Assignment::default()
    } else {
        embedded::decode(&member.assignment, false).or(Err(MALFORMED))?
    };
    // The server-side assignors could not produce the data that such a client expects.
    if assignment.user_data.is_some_and(|data| !data.is_empty()) {
        return Err(CUSTOM_ASSIGNOR);
    }

    let protocol = member.protocols.first().ok_or(MALFORMED)?;
    let mut subscription: Subscription = embedded::decode(&protocol.metadata, false).or(Err(MALFORMED))?;
    subscription.topics.sort();
    let metadata = MemberMetadata {
        instance_id: member.instance_id.clone(),
        rack_id: subscription.rack_id,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: subscription.topics,
        subscribed_topic_regex: Some(String::new()),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: None,
        classic: Some(ClassicMemberMetadata {
            session_timeout_ms: member.session_timeout_ms,
            supported_protocols: member.protocols.clone(),
        }),
    };

    let target = from_names(&assignment.assigned_partitions, image);
    Ok(Member { metadata, progress: Progress::stable(epoch, &target), target, ..Member::default() })
}

/// Converts a consumer group in which only classic members remain, if the policy and the limits allow it.
pub(crate) fn downgrade(op: &mut Operation, group: &mut ConsumerGroup) -> Option<ClassicGroup> {
    let fits = (1..=op.config.classic_max_size).contains(&group.members.len());
    if !op.config.may_downgrade || !fits || !group.members.values().all(Member::is_classic) {
        return None;
    }

    // This runs after every operation. A group whose record is too large is tried only once per epoch.
    if group.downgrade_epoch == Some(group.epoch) {
        return None;
    }
    group.downgrade_epoch = Some(group.epoch);

    let convert = |(id, member): (&String, _)| Some((id.clone(), downgrade_member(member, op.cx.image)?));
    // The converted group must rebalance. It is stored without a leader, which makes `activate` start that
    // rebalance, on this coordinator or on the next one after a failover.
    let mut classic = ClassicGroup {
        state: GroupState::Stable,
        state_since: op.cx.now.wall.0,
        generation: group.assignment_epoch,
        protocol_type: PROTOCOL_TYPE.to_owned(),
        members: group.members.iter().map(convert).collect::<Option<_>>()?,
        ..ClassicGroup::default()
    };
    classic.protocol = classic.elect_protocol();
    let record = classic.encode(op).ok()?;
    if !fits_one_batch(op, &group.members, record.len()) {
        return None;
    }

    group.erase(op);
    op.write_encoded(Key::Group(CLASSIC_GROUP), Ok(Some(record)));
    classic.activate(op);
    Some(classic)
}

/// Converts a member back. Returns `None` if it is not a classic member, or its assignment cannot be encoded.
fn downgrade_member(member: &Member, image: &Image) -> Option<ClassicMember> {
    let metadata = member.metadata.clone();
    let classic = metadata.classic?;
    Some(ClassicMember {
        instance_id: metadata.instance_id,
        client_id: metadata.client_id,
        client_host: metadata.client_host,
        session_timeout_ms: classic.session_timeout_ms,
        rebalance_timeout_ms: metadata.rebalance_timeout_ms,
        protocols: classic.supported_protocols,
        // Partitions that await revocation are still in use, and another upgrade must know that.
        assignment: member.classic_assignment(member.progress.held(), image)?,
        ..ClassicMember::default()
    })
}
