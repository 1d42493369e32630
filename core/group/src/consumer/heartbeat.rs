//! ConsumerGroupHeartbeat, and the fencing of offset requests by member epoch.

use minikafka_model::config::GroupKey;
use minikafka_model::group::RebalanceCause;
use minikafka_model::{ErrorCode, Uuid};
use minikafka_wire::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest as Request, ConsumerGroupHeartbeatResponse as Response,
};
use minikafka_wire::consumer_offsets::MemberMetadata;
use minikafka_wire::offset_commit::OffsetCommitRequest;

use super::member::{JOIN, LEAVE, Member, Progress, STATIC_LEAVE};
use super::partitions::{Partitions, by_id, from_ids};
use super::pattern::compile;
use super::state::ConsumerGroup;
use crate::limits::MAX_NAME_BYTES;
use crate::message::{Caller, Rejection};
use crate::operation::Operation;
use crate::session::{holder, identify};

/// The first version of OffsetCommit that carries a member epoch.
const COMMIT_WITH_EPOCH: i16 = 9;

/// Runs the checks that do not depend on the group.
pub(crate) fn validate_heartbeat(
    op: &Operation,
    caller: &Caller,
    request: &Request,
) -> Result<(), Rejection> {
    if let Some(problem) = malformed(caller, request) {
        return Err((ErrorCode::InvalidRequest, problem.to_owned()));
    }
    let mut names = [&request.member_id, &caller.client_id]
        .into_iter()
        .chain(&request.instance_id)
        .chain(&request.rack_id)
        .chain(&request.server_assignor)
        .chain(request.subscribed_topic_names.iter().flatten());
    if names.any(|name| name.len() > MAX_NAME_BYTES) {
        return Err((
            ErrorCode::InvalidRequest,
            format!("Names can't be longer than {MAX_NAME_BYTES} bytes."),
        ));
    }
    if let Some(name) = &request.server_assignor {
        let supported: Vec<_> = op.config.assignors.iter().map(|it| it.name()).collect();
        if !supported.contains(&name.as_str()) {
            let text = format!(
                "ServerAssignor {name} is not supported. Supported assignors: {}.",
                supported.join(", ")
            );
            return Err((ErrorCode::UnsupportedAssignor, text));
        }
    }
    request
        .subscribed_topic_regex
        .iter()
        .filter(|it| !it.is_empty())
        .try_for_each(|regex| compile(regex).map(drop))
}

fn malformed(caller: &Caller, request: &Request) -> Option<&'static str> {
    let blank = |text: &Option<String>| text.as_ref().is_some_and(|it| it.trim().is_empty());
    Some(match request.member_epoch {
        epoch if request.member_id.trim().is_empty() && (caller.version >= 1 || epoch != JOIN) => {
            "MemberId can't be empty."
        }
        _ if blank(&request.instance_id) => "InstanceId can't be empty.",
        _ if blank(&request.rack_id) => "RackId can't be empty.",
        JOIN if request.rebalance_timeout_ms == -1 => "RebalanceTimeoutMs must be provided in first request.",
        JOIN if request.topic_partitions.as_ref().is_none_or(|it| !it.is_empty()) => {
            "TopicPartitions must be empty when (re-)joining."
        }
        JOIN if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() => {
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
        }
        STATIC_LEAVE if request.instance_id.is_none() => "InstanceId can't be null.",
        ..STATIC_LEAVE => "MemberEpoch is invalid.",
        _ => return None,
    })
}

/// Applies the fields that a heartbeat sets.
fn updated(old: MemberMetadata, caller: &Caller, request: Request) -> MemberMetadata {
    MemberMetadata {
        instance_id: request.instance_id.or(old.instance_id),
        rack_id: request.rack_id.or(old.rack_id),
        client_id: caller.client_id.clone(),
        client_host: caller.host(),
        subscribed_topic_names: request.subscribed_topic_names.unwrap_or(old.subscribed_topic_names),
        subscribed_topic_regex: Some(
            request.subscribed_topic_regex.or(old.subscribed_topic_regex).unwrap_or_default(),
        ),
        rebalance_timeout_ms: if request.rebalance_timeout_ms == -1 {
            old.rebalance_timeout_ms
        } else {
            request.rebalance_timeout_ms
        },
        server_assignor: request.server_assignor.or(old.server_assignor),
        classic: None,
    }
}

impl ConsumerGroup {
    pub(crate) fn heartbeat(
        &mut self,
        op: &mut Operation,
        caller: &Caller,
        mut request: Request,
    ) -> Result<Response, Rejection> {
        if request.member_id.is_empty() {
            request.member_id = Uuid(op.rng.u128(..)).to_string();
        }
        let id = request.member_id.clone();
        let instance = request.instance_id.clone();
        let epoch = request.member_epoch;
        let result = match epoch {
            LEAVE | STATIC_LEAVE => self.leave_by_heartbeat(op, &request),
            _ => self.update_member(op, &id, caller, request),
        };
        let response =
            result.map_err(|code| (code, self.error_message(op, code, &id, instance.as_deref(), epoch)))?;
        Ok(Response { member_id: Some(id), ..response })
    }

    /// Kafka's message for a refused heartbeat with these ids and this epoch.
    fn error_message(
        &self,
        op: &Operation,
        code: ErrorCode,
        id: &str,
        instance: Option<&str>,
        epoch: i32,
    ) -> String {
        let owner = holder(&self.members, instance).unwrap_or_default();
        match (code, instance) {
            (ErrorCode::UnknownMemberId, Some(instance)) => format!("Instance id {instance} is unknown."),
            (ErrorCode::UnknownMemberId, None) => {
                format!("Member {id} is not a member of group {}.", op.group_id)
            }
            (ErrorCode::FencedMemberEpoch, _) => {
                let known = self.members.get(id).map_or(JOIN, |member| member.progress.epoch);
                let comparison = if epoch > known { "greater" } else { "smaller" };
                format!(
                    "The consumer group member has a {comparison} member epoch ({epoch}) than the one known by \
                     the group coordinator ({known}). The member must abandon all its partitions and rejoin."
                )
            }
            (ErrorCode::FencedInstanceId, Some(instance)) => {
                format!("Static member {id} with instance id {instance} was fenced by member {owner}.")
            }
            (ErrorCode::UnreleasedInstanceId, Some(instance)) => format!(
                "Static member {id} with instance id {instance} cannot join the group because the instance id \
                 is owned by {owner} member."
            ),
            (ErrorCode::GroupMaxSizeReached, _) => format!(
                "The consumer group has reached its maximum capacity of {} members.",
                op.config.consumer_max_size
            ),
            _ => format!(
                "The subscription exceeds max.message.bytes of the offsets topic ({}).",
                op.cx.max_batch_bytes
            ),
        }
    }

    fn leave_by_heartbeat(&mut self, op: &mut Operation, request: &Request) -> Result<Response, ErrorCode> {
        let member = identify(&mut self.members, &request.member_id, request.instance_id.as_deref())?;
        if request.member_epoch == STATIC_LEAVE {
            let kept = Progress::stable(JOIN, &member.progress.assigned.keys().copied().collect());
            self.set_progress(op, &request.member_id, Progress { epoch: STATIC_LEAVE, ..kept });
        } else {
            self.remove(op, &request.member_id, RebalanceCause::Left, None);
            self.finish_removals(op);
        }
        Ok(Response { member_epoch: request.member_epoch, ..Response::default() })
    }

    fn update_member(
        &mut self,
        op: &mut Operation,
        id: &str,
        caller: &Caller,
        request: Request,
    ) -> Result<Response, ErrorCode> {
        let owned = request.topic_partitions.as_deref().map(from_ids);
        let replaced = self.admit(&request, owned.as_ref())?;
        // A client sends all fields after an error, when it may have missed an assignment.
        let full = request.rebalance_timeout_ms != -1
            && owned.is_some()
            && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some());
        let old = self.members.get(replaced.as_deref().unwrap_or(id));
        let behind = old.is_some_and(|it| it.progress.epoch != request.member_epoch);
        let metadata = updated(old.map(|it| it.metadata.clone()).unwrap_or_default(), caller, request);
        let resubscribed = self.upsert(op, id, replaced.as_deref(), metadata)?;
        if let Some(requester) = &caller.requester {
            self.authorize_pattern(id, requester);
        }
        self.update_target(op);
        let changed = self.reconcile(op, id, owned.as_ref(), resubscribed);
        let member = identify(&mut self.members, id, None)?;
        member.renew(op);
        let assignment = || Assignment { topic_partitions: by_id(member.progress.assigned.keys()) };
        Ok(Response {
            member_epoch: member.progress.epoch,
            heartbeat_interval_ms: op.setting(&GroupKey::HEARTBEAT_INTERVAL).as_millis() as i32,
            assignment: (full || behind || changed).then(assignment),
            ..Response::default()
        })
    }

    /// Checks the sender's identity and epoch. Returns the static member that it replaces, if any.
    fn admit(&mut self, request: &Request, owned: Option<&Partitions>) -> Result<Option<String>, ErrorCode> {
        let epoch = request.member_epoch;
        let instance = request.instance_id.as_deref();
        if epoch == JOIN {
            let replaced = holder(&self.members, instance);
            // Classic static members do not announce that they leave.
            let present = |member: &Member| member.progress.epoch != STATIC_LEAVE && !member.is_classic();
            if replaced.as_ref().is_some_and(|id| present(&self.members[id])) {
                return Err(ErrorCode::UnreleasedInstanceId);
            }
            return Ok(replaced);
        }
        let progress = &identify(&mut self.members, &request.member_id, instance)?.progress;
        let lost_response = epoch == progress.previous_epoch
            && owned.is_some_and(|owned| owned.iter().all(|it| progress.assigned.contains_key(it)));
        if epoch == progress.epoch || lost_response { Ok(None) } else { Err(ErrorCode::FencedMemberEpoch) }
    }

    /// An older epoch may commit the partitions that the member has held ever since that epoch (KIP-1251).
    pub(crate) fn check_commit(
        &self,
        caller: &Caller,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let member = self.members.get(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if !member.is_classic() && caller.version < COMMIT_WITH_EPOCH {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let epoch = request.generation_id_or_member_epoch;
        let progress = &member.progress;
        let held = |it| {
            progress.assigned.get(&it).or(progress.revoking.get(&it)).is_some_and(|since| *since <= epoch)
        };
        let mut partitions = request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it.partition_index)));
        if epoch < progress.epoch && partitions.all(held) {
            return Ok(());
        }
        self.check_epoch(&request.member_id, epoch)
    }

    pub(crate) fn check_epoch(&self, id: &str, epoch: i32) -> Result<(), ErrorCode> {
        match self.members.get(id) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.progress.epoch == epoch => Ok(()),
            Some(member) if member.is_classic() => Err(ErrorCode::IllegalGeneration),
            Some(_) => Err(ErrorCode::StaleMemberEpoch),
        }
    }
}
