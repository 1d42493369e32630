//! ConsumerGroupHeartbeat (KIP-848), with which a member joins, stays in and leaves a consumer group.
//!
//! | Member epoch | The sender |
//! |---|---|
//! | 0 (`JOIN`) | Joins, or rejoins after it was fenced. It owns no partitions |
//! | Above 0 | Stays, and may report a new subscription or the partitions that it owns |
//! | -1 (`LEAVE`) | Leaves |
//! | -2 (`STATIC_LEAVE`) | Is static and restarts. Its partitions are kept until its session expires |
//!
//! Both sides leave out what has not changed: most fields of the request, and the response's assignment.
//! Unlike Kafka, the coordinator repeats an assignment until the member acknowledges it. After a timeout,
//! librdkafka sends the same request again, so nothing shows that it has missed a response.

use minikafka_model::config::GroupKey;
use minikafka_model::group::RebalanceCause;
use minikafka_model::{ErrorCode, Uuid};
use minikafka_wire::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest as Request, ConsumerGroupHeartbeatResponse as Response,
};
use minikafka_wire::consumer_offsets::MemberMetadata;

use super::member::{JOIN, LEAVE, Member, Progress, STATIC_LEAVE};
use super::partitions::{Partitions, by_id, from_ids};
use super::pattern::compile;
use super::state::ConsumerGroup;
use crate::limits::MAX_NAME_BYTES;
use crate::message::{Caller, Rejection};
use crate::operation::Operation;
use crate::session::{holder, identify};

/// The first version in which a joining client chooses its own member id (KIP-1082).
const CLIENT_CHOOSES_ID: i16 = 1;

/// The value of `rebalance_timeout_ms` in a request that does not change the timeout.
const TIMEOUT_UNCHANGED: i32 = -1;

/// Runs the checks that do not depend on the group.
pub(crate) fn validate_heartbeat(
    op: &Operation,
    caller: &Caller,
    request: &Request,
) -> Result<(), Rejection> {
    if let Some(problem) = invalid_field_message(caller, request) {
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
        let supported: Vec<_> = op.config.assignors.iter().map(|assignor| assignor.name()).collect();
        if !supported.contains(&name.as_str()) {
            let text = format!(
                "ServerAssignor {name} is not supported. Supported assignors: {}.",
                supported.join(", ")
            );
            return Err((ErrorCode::UnsupportedAssignor, text));
        }
    }

    // An empty expression ends the subscription by pattern.
    if let Some(regex) = &request.subscribed_topic_regex
        && !regex.is_empty()
    {
        compile(regex)?;
    }
    Ok(())
}

/// Kafka's message for the first field that is missing or invalid, if there is one.
fn invalid_field_message(caller: &Caller, request: &Request) -> Option<&'static str> {
    let blank = |field: &Option<String>| field.as_ref().is_some_and(|text| text.trim().is_empty());
    let must_have_id = caller.version >= CLIENT_CHOOSES_ID || request.member_epoch != JOIN;

    if must_have_id && request.member_id.trim().is_empty() {
        return Some("MemberId can't be empty.");
    }
    if blank(&request.instance_id) {
        return Some("InstanceId can't be empty.");
    }
    if blank(&request.rack_id) {
        return Some("RackId can't be empty.");
    }

    Some(match request.member_epoch {
        JOIN if request.rebalance_timeout_ms == TIMEOUT_UNCHANGED => {
            "RebalanceTimeoutMs must be provided in first request."
        }
        JOIN if request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            "TopicPartitions must be empty when (re-)joining."
        }
        JOIN if !has_subscription(request) => {
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
        }
        STATIC_LEAVE if request.instance_id.is_none() => "InstanceId can't be null.",
        ..STATIC_LEAVE => "MemberEpoch is invalid.",
        _ => return None,
    })
}

fn has_subscription(request: &Request) -> bool {
    request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some()
}

/// Whether the request has all the fields that a heartbeat may omit. A client sends them when it joins and
/// after most errors, when it may have missed an assignment.
fn is_full_request(request: &Request) -> bool {
    request.rebalance_timeout_ms != TIMEOUT_UNCHANGED
        && request.topic_partitions.is_some()
        && has_subscription(request)
}

/// Returns a member's metadata with the fields that a heartbeat sets. This also turns a classic member into a
/// KIP-848 member.
fn updated_metadata(old: MemberMetadata, caller: &Caller, request: Request) -> MemberMetadata {
    MemberMetadata {
        instance_id: request.instance_id.or(old.instance_id),
        rack_id: request.rack_id.or(old.rack_id),
        client_id: caller.client_id.clone(),
        client_host: caller.host(),
        subscribed_topic_names: request.subscribed_topic_names.unwrap_or(old.subscribed_topic_names),
        subscribed_topic_regex: Some(
            request.subscribed_topic_regex.or(old.subscribed_topic_regex).unwrap_or_default(),
        ),
        rebalance_timeout_ms: if request.rebalance_timeout_ms == TIMEOUT_UNCHANGED {
            old.rebalance_timeout_ms
        } else {
            request.rebalance_timeout_ms
        },
        server_assignor: request.server_assignor.or(old.server_assignor),
        classic: None,
    }
}

impl ConsumerGroup {
    /// Handles a request that has passed [`validate_heartbeat`], so only a join of version 0 lacks an id.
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
            // Any other error means that the member's record could not be stored.
            _ => format!(
                "The subscription exceeds max.message.bytes of the offsets topic ({}).",
                op.cx.max_batch_bytes
            ),
        }
    }

    /// Handles a leave. `LEAVE` removes the member. `STATIC_LEAVE` keeps the member's assignment for its
    /// return, and causes no rebalance.
    fn leave_by_heartbeat(&mut self, op: &mut Operation, request: &Request) -> Result<Response, ErrorCode> {
        let member = identify(&mut self.members, &request.member_id, request.instance_id.as_deref())?;
        if request.member_epoch == STATIC_LEAVE {
            // The partitions that the member was revoking become free. It keeps the others. They are marked
            // as assigned at epoch `JOIN`, which is the epoch that the member has when it returns.
            let kept = Progress::stable(JOIN, &member.progress.assigned.keys().copied().collect());
            self.set_progress(op, &request.member_id, Progress { epoch: STATIC_LEAVE, ..kept });
        } else {
            self.remove(op, &request.member_id, RebalanceCause::Left, None);
            self.finish_removals(op);
        }
        Ok(Response { member_epoch: request.member_epoch, ..Response::default() })
    }

    /// Handles the heartbeat of a member that joins or stays: stores what it has changed, computes a new
    /// target assignment if one is due, and moves the member one step towards its target.
    fn update_member(
        &mut self,
        op: &mut Operation,
        id: &str,
        caller: &Caller,
        request: Request,
    ) -> Result<Response, ErrorCode> {
        let owned = request.topic_partitions.as_deref().map(from_ids);
        let replaced = self.admit(&request, owned.as_ref())?;
        let old = self.members.get(replaced.as_deref().unwrap_or(id));
        let is_behind = old.is_some_and(|member| member.progress.epoch != request.member_epoch);
        let may_lack_assignment = is_behind || is_full_request(&request);

        let old_metadata = old.map(|member| member.metadata.clone()).unwrap_or_default();
        let metadata = updated_metadata(old_metadata, caller, request);
        let resubscribed = self.upsert(op, id, replaced.as_deref(), metadata)?;
        if let Some(requester) = &caller.requester {
            self.authorize_pattern(id, requester);
        }

        self.update_target(op);
        let assignment_changed = self.reconcile(op, id, owned.as_ref(), resubscribed);

        let member = identify(&mut self.members, id, None)?;
        member.renew(op);
        if assignment_changed {
            member.has_acknowledged = false;
        } else if let Some(owned) = &owned {
            member.has_acknowledged = owned.iter().eq(member.progress.assigned.keys());
        }
        let assignment = if !member.has_acknowledged || may_lack_assignment {
            Some(Assignment { topic_partitions: by_id(member.progress.assigned.keys()) })
        } else {
            None
        };
        Ok(Response {
            member_epoch: member.progress.epoch,
            heartbeat_interval_ms: op.setting(&GroupKey::HEARTBEAT_INTERVAL).as_millis() as i32,
            assignment,
            ..Response::default()
        })
    }

    /// Checks the sender's identity and epoch. Returns the static member that it replaces, if any.
    fn admit(&mut self, request: &Request, owned: Option<&Partitions>) -> Result<Option<String>, ErrorCode> {
        let epoch = request.member_epoch;
        let instance = request.instance_id.as_deref();
        if epoch == JOIN {
            let replaced = holder(&self.members, instance);
            // The holder of the instance id must have left. A classic member does not announce that it
            // leaves, so it can always be replaced.
            let is_present = |member: &Member| member.progress.epoch != STATIC_LEAVE && !member.is_classic();
            if replaced.as_ref().is_some_and(|id| is_present(&self.members[id])) {
                return Err(ErrorCode::UnreleasedInstanceId);
            }
            return Ok(replaced);
        }

        // A member repeats its previous epoch if the response with the new one was lost. That is safe as long
        // as it owns nothing that may have gone to another member.
        let progress = &identify(&mut self.members, &request.member_id, instance)?.progress;
        let is_assigned = |partition| progress.assigned.contains_key(partition);
        let lost_response =
            epoch == progress.previous_epoch && owned.is_some_and(|owned| owned.iter().all(is_assigned));
        if epoch == progress.epoch || lost_response { Ok(None) } else { Err(ErrorCode::FencedMemberEpoch) }
    }
}
