//! JoinGroup, SyncGroup, Heartbeat, LeaveGroup, ConsumerGroupHeartbeat and ShareGroupHeartbeat.
//!
//! Each handler submits its request to the group coordinator immediately, and returns a future of the
//! response.

use std::mem::take;

use futures::FutureExt;
use minikafka_group::{Body, Caller};
use minikafka_model::ErrorCode;
use minikafka_wire::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use minikafka_wire::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use minikafka_wire::join_group::{JoinGroupRequest, JoinGroupResponse};
use minikafka_wire::leave_group::{LeaveGroupRequest, LeaveGroupResponse, LeavingMember, MemberResult};
use minikafka_wire::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use minikafka_wire::sync_group::{SyncGroupRequest, SyncGroupResponse};

use crate::coordinator::GroupCoordinator;

/// The first version of LeaveGroup with several members.
const BATCHED_LEAVE: i16 = 3;

pub(crate) fn join(
    mut request: JoinGroupRequest,
    caller: Caller,
    groups: &GroupCoordinator,
) -> impl Future<Output = JoinGroupResponse> + use<> {
    let member_id = request.member_id.clone();
    groups.submit(take(&mut request.group_id), caller, Body::Join(request)).map(|result| {
        result.unwrap_or_else(|code| {
            let omits_member_id = matches!(
                code,
                ErrorCode::NotCoordinator
                    | ErrorCode::CoordinatorLoadInProgress
                    | ErrorCode::GroupMaxSizeReached
            );
            let member_id = if omits_member_id { String::new() } else { member_id };
            JoinGroupResponse { error_code: code.code(), member_id, ..Default::default() }
        })
    })
}

pub(crate) fn sync(
    mut request: SyncGroupRequest,
    caller: Caller,
    groups: &GroupCoordinator,
) -> impl Future<Output = SyncGroupResponse> + use<> {
    groups.submit(take(&mut request.group_id), caller, Body::Sync(request)).map(|result| {
        result.unwrap_or_else(|code| {
            // Clients do not expect COORDINATOR_LOAD_IN_PROGRESS here, and the rebalance is lost anyway.
            let code = if code == ErrorCode::CoordinatorLoadInProgress {
                ErrorCode::RebalanceInProgress
            } else {
                code
            };
            SyncGroupResponse { error_code: code.code(), ..Default::default() }
        })
    })
}

pub(crate) fn heartbeat(
    mut request: HeartbeatRequest,
    caller: Caller,
    groups: &GroupCoordinator,
) -> impl Future<Output = HeartbeatResponse> + use<> {
    groups.submit(take(&mut request.group_id), caller, Body::Heartbeat(request)).map(|result| match result {
        // Members keep consuming while the coordinator loads.
        Ok(()) | Err(ErrorCode::CoordinatorLoadInProgress) => HeartbeatResponse::default(),
        Err(code) => HeartbeatResponse { error_code: code.code(), ..Default::default() },
    })
}

/// Removes members from a group. Before version 3, a request has a single member, whose error becomes the
/// top-level error of the response.
pub(crate) fn leave(
    request: LeaveGroupRequest,
    caller: Caller,
    groups: &GroupCoordinator,
) -> impl Future<Output = LeaveGroupResponse> + use<> {
    let batched = caller.version >= BATCHED_LEAVE;
    let leavers = if batched {
        request.members
    } else {
        vec![LeavingMember { member_id: request.member_id, ..Default::default() }]
    };
    groups.submit::<Vec<ErrorCode>>(request.group_id, caller, Body::Leave(leavers.clone())).map(
        move |result| {
            let member = |(leaver, code): (LeavingMember, ErrorCode)| MemberResult {
                member_id: leaver.member_id,
                group_instance_id: leaver.group_instance_id,
                error_code: code.code(),
            };
            let (code, members) = match result {
                Ok(codes) if batched => {
                    (ErrorCode::None, leavers.into_iter().zip(codes).map(member).collect())
                }
                Ok(codes) => (codes[0], Vec::new()),
                Err(code) => (code, Vec::new()),
            };
            LeaveGroupResponse { error_code: code.code(), members, ..Default::default() }
        },
    )
}

pub(crate) fn consumer_heartbeat(
    mut request: ConsumerGroupHeartbeatRequest,
    caller: Caller,
    groups: &GroupCoordinator,
) -> impl Future<Output = ConsumerGroupHeartbeatResponse> + use<> {
    // The coordinator refuses an empty group id with only an error code, so the message is added here. From
    // version 1 on, the client must supply its member id, and that error comes first.
    let is_unnamed = request.group_id.trim().is_empty();
    let lacks_member_id = caller.version >= 1 && request.member_id.trim().is_empty();
    let reason = if lacks_member_id { "MemberId can't be empty." } else { "GroupId can't be empty." };

    groups.submit(take(&mut request.group_id), caller, Body::ConsumerHeartbeat(request)).map(move |result| {
        result.unwrap_or_else(|code| ConsumerGroupHeartbeatResponse {
            error_code: code.code(),
            error_message: (is_unnamed && code == ErrorCode::InvalidRequest).then(|| reason.to_owned()),
            ..Default::default()
        })
    })
}

pub(crate) fn share_heartbeat(
    mut request: ShareGroupHeartbeatRequest,
    caller: Caller,
    groups: &GroupCoordinator,
) -> impl Future<Output = ShareGroupHeartbeatResponse> + use<> {
    let is_unnamed = request.group_id.trim().is_empty();
    groups.submit(take(&mut request.group_id), caller, Body::ShareHeartbeat(request)).map(move |result| {
        result.unwrap_or_else(|code| ShareGroupHeartbeatResponse {
            error_code: code.code(),
            error_message: is_unnamed.then(|| "GroupId can't be empty.".to_owned()),
            ..Default::default()
        })
    })
}
