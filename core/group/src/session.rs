//! Member sessions and identities, common to classic, consumer and share groups.
//!
//! A member is removed when its session expires, and each heartbeat starts a new one. A *static* member
//! (KIP-345) also has an instance id, which stays the same when it restarts and gets a new member id. The
//! *holder* of an instance id is the member that last joined with it.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::group::{Wait, WaitKind};
use minikafka_model::{ErrorCode, Mono};
use minikafka_wire::leave_group::LeavingMember;

use crate::operation::Operation;

/// The time for which a member stays in its group without a heartbeat. A session is not stored: a new
/// coordinator gives each member the full timeout again.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Session {
    /// When the session was started, which is usually the last heartbeat.
    renewed: Mono,
    pub(crate) expires: Mono,
}

impl Session {
    /// Starts a session now, and makes sure that the group's timer fires by its end.
    pub(crate) fn start(op: &mut Operation, timeout: Duration) -> Session {
        Session { renewed: op.cx.now.mono, expires: op.deadline(timeout) }
    }

    /// How long ago the session was last renewed.
    pub(crate) fn silent_ms(self, now: Mono) -> u64 {
        now.since(self.renewed).as_millis() as u64
    }

    pub(crate) fn timeout_ms(self) -> u64 {
        self.expires.since(self.renewed).as_millis() as u64
    }
}

/// A member that may be static (KIP-345).
pub(crate) trait Instance {
    fn instance_id(&self) -> Option<&str>;
}

/// Returns the id of the member that holds an instance id.
pub(crate) fn holder<M: Instance>(members: &BTreeMap<String, M>, instance: Option<&str>) -> Option<String> {
    let instance = instance?;
    members.iter().find(|(_, member)| member.instance_id() == Some(instance)).map(|(id, _)| id.clone())
}

/// Looks up the sender of a request. Returns FENCED_INSTANCE_ID if another member now has its instance id.
pub(crate) fn identify<'a, M: Instance>(
    members: &'a mut BTreeMap<String, M>,
    id: &str,
    instance: Option<&str>,
) -> Result<&'a mut M, ErrorCode> {
    let claims_other_instance = instance.is_some() && members.get(id).and_then(M::instance_id) != instance;
    if claims_other_instance {
        return match holder(members, instance) {
            Some(_) => Err(ErrorCode::FencedInstanceId),
            None => Err(ErrorCode::UnknownMemberId),
        };
    }
    members.get_mut(id).ok_or(ErrorCode::UnknownMemberId)
}

/// Returns the id of a leaving member. An administrator may name only its instance id.
pub(crate) fn identify_leaver<M: Instance>(
    members: &mut BTreeMap<String, M>,
    leaver: &LeavingMember,
) -> Result<String, ErrorCode> {
    let instance = leaver.group_instance_id.as_deref();
    if leaver.member_id.is_empty() {
        return holder(members, instance).ok_or(ErrorCode::UnknownMemberId);
    }
    identify(members, &leaver.member_id, instance).map(|_| leaver.member_id.clone())
}

/// Builds one entry of a group's status: what the group waits for, from which member, and for how long at
/// most.
pub(crate) fn wait(kind: WaitKind, member: Option<&String>, until: Mono, now: Mono) -> Wait {
    Wait { kind, member_id: member.cloned(), remaining_ms: until.since(now).as_millis() as u64 }
}
