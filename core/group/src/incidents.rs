//! Remembers which clients the coordinator has refused, and which groups have lost offsets to retention.
//! `minikafka explain` reports both, and could not find them in a group's state: a refused client is not a
//! member, and an expired offset is gone.
//!
//! The coordinator notes an [`Attempt`] before it runs a request, and passes it to
//! [`Incidents::record_reply`] with the result. The lists are only in memory, and no decision of the
//! coordinator uses them.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use minikafka_coordinator::Outcome;
use minikafka_model::group::Rebalance;
use minikafka_model::group_progress::{GroupRefusal, GroupRefusalKind, OffsetExpiry};
use minikafka_model::{ErrorCode, Mono};
use minikafka_wire::join_group::Protocol;

use crate::group::Group;
use crate::message::{Body, Caller, Response};
use crate::operation::Reply;

/// The most refusals, and the most expiries, that one partition of the offsets topic keeps.
const MAX_ENTRIES: usize = 32;
/// The longest text in an entry. Clients choose the names, so their length and number must be limited.
const MAX_TEXT_BYTES: usize = 300;
/// The most assignor or topic names in an entry.
const MAX_NAMES: usize = 5;
const REFUSALS_KEPT_FOR: Duration = Duration::from_secs(15 * 60);
const EXPIRIES_KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3600);

/// The recent refusals and expiries of one partition of the offsets topic.
#[derive(Debug, Default)]
pub(crate) struct Incidents {
    /// The refusals, each with the time of its last repetition, oldest first.
    refusals: VecDeque<(GroupRefusal, Mono)>,
    /// The expiries, each with its time, oldest first.
    expiries: VecDeque<(OffsetExpiry, Mono)>,
}

/// The kind of a request, as far as it matters for explaining a refusal. It is noted in advance, because the
/// handler consumes the request.
#[derive(Debug)]
pub(crate) enum Attempt {
    /// A classic join, with the names of its assignors.
    Join(String),
    /// The first heartbeat of a KIP-848 member.
    ConsumerJoin,
    /// An offset commit outside any transaction.
    Commit {
        /// Whether the sender is or recently was a member, as far as its request shows.
        is_member: bool,
    },
    /// A heartbeat that is not a join, or a SyncGroup.
    OtherMemberRequest,
}

impl Attempt {
    /// Classifies a request. Returns `None` if its refusals are not recorded. `history` has the group's
    /// latest rebalances, which name the members that have left.
    pub(crate) fn of(body: &Body, history: &VecDeque<Rebalance>) -> Option<Attempt> {
        match body {
            Body::Join(request) => Some(Attempt::Join(assignor_names(request.protocols.iter()))),
            Body::ConsumerHeartbeat(request) if request.member_epoch == 0 => Some(Attempt::ConsumerJoin),
            Body::Commit(request) => {
                // After leaving, librdkafka commits with its last generation in the classic protocol, and
                // with its last member id under KIP-848.
                let was_member = || {
                    history.iter().any(|rebalance| rebalance.member_id.as_ref() == Some(&request.member_id))
                };
                Some(Attempt::Commit {
                    is_member: request.generation_id_or_member_epoch >= 0 || was_member(),
                })
            }
            Body::Heartbeat(_) | Body::Sync(_) | Body::ConsumerHeartbeat(_) => {
                Some(Attempt::OtherMemberRequest)
            }
            _ => None,
        }
    }

    /// Classifies the error that the request got. Returns `None` for an error that needs no explanation, such
    /// as those of a normal rebalance or a change of the coordinator.
    fn refusal_kind(&self, code: ErrorCode) -> Option<GroupRefusalKind> {
        let is_retry_futile = matches!(
            code,
            ErrorCode::InconsistentGroupProtocol
                | ErrorCode::GroupMaxSizeReached
                | ErrorCode::UnsupportedAssignor
                | ErrorCode::InvalidRegularExpression
                | ErrorCode::GroupIdNotFound
                | ErrorCode::InvalidRequest
        );

        match (self, code) {
            (_, ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId) => {
                Some(GroupRefusalKind::InstanceInUse)
            }
            (Attempt::Join(_) | Attempt::ConsumerJoin, _) if is_retry_futile => Some(GroupRefusalKind::Join),
            (Attempt::Commit { is_member: true }, ErrorCode::UnknownMemberId) => {
                Some(GroupRefusalKind::CommitOfFormerMember)
            }
            (Attempt::Commit { is_member: false }, ErrorCode::UnknownMemberId) => {
                Some(GroupRefusalKind::CommitWithoutMember)
            }
            _ => None,
        }
    }
}

/// Cuts a text to at most [`MAX_TEXT_BYTES`].
fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}

/// Lists a few distinct names of protocols, in alphabetical order.
fn assignor_names<'a>(protocols: impl Iterator<Item = &'a Protocol>) -> String {
    let names = BTreeSet::from_iter(protocols.map(|protocol| shortened(&protocol.name)));
    Vec::from_iter(names.into_iter().take(MAX_NAMES)).join(", ")
}

/// The error code of an immediate reply, which may be NONE, and its message if it has one.
fn error_of(reply: &Reply) -> Option<(ErrorCode, Option<&str>)> {
    match reply {
        Err(code) => Some((*code, None)),
        Ok(Outcome::Now(Response::Join(response))) => {
            Some((ErrorCode::from_code(response.error_code)?, None))
        }
        Ok(Outcome::Now(Response::ConsumerHeartbeat(response))) => {
            Some((ErrorCode::from_code(response.error_code)?, response.error_message.as_deref()))
        }
        Ok(_) => None,
    }
}

/// Explains INCONSISTENT_GROUP_PROTOCOL, because a JoinGroup response has no error message.
fn describe_protocol_mismatch(offered: &str, group: &Group) -> String {
    match group {
        Group::Classic(group) => {
            let used = assignor_names(group.members.values().flat_map(|member| &member.protocols));
            format!("It offers the assignors [{offered}], and the members have [{used}].")
        }
        Group::Share(_) => "The id belongs to a share group.".to_owned(),
        Group::Absent | Group::Consumer(_) => format!("It offers the assignors [{offered}]."),
    }
}

/// Appends an entry, and drops the oldest of a full list.
fn push_bounded<T>(list: &mut VecDeque<T>, entry: T) {
    if list.len() == MAX_ENTRIES {
        list.pop_front();
    }
    list.push_back(entry);
}

impl Incidents {
    /// Records the reply to a request if it is a refusal that points to a problem in the client, such as a
    /// wrong setting or a commit after it was removed from the group.
    pub(crate) fn record_reply(
        &mut self,
        now: Mono,
        (id, group): (&str, &Group),
        caller: &Caller,
        attempt: &Attempt,
        reply: &Reply,
    ) {
        let Some((code, message)) = error_of(reply) else { return };
        let Some(kind) = attempt.refusal_kind(code) else { return };

        let detail = match attempt {
            Attempt::Join(offered) if code == ErrorCode::InconsistentGroupProtocol => {
                describe_protocol_mismatch(offered, group)
            }
            _ => message.unwrap_or_default().to_owned(),
        };
        let refusal = GroupRefusal {
            group: shortened(id).to_owned(),
            client_id: shortened(&caller.client_id).to_owned(),
            host: caller.address.to_canonical().to_string(),
            kind,
            error: code.name().to_owned(),
            detail: shortened(&detail).to_owned(),
            count: 1,
            ms_ago: 0,
        };
        self.record_refusal(now, refusal);
    }

    /// Adds a refusal. A repetition replaces the earlier entry and takes over its count, so that one client's
    /// retries cannot push all other entries out.
    fn record_refusal(&mut self, now: Mono, mut refusal: GroupRefusal) {
        let is_repeated = |(known, at): &(GroupRefusal, Mono)| {
            now.since(*at) < REFUSALS_KEPT_FOR
                && known.kind == refusal.kind
                && known.error == refusal.error
                && known.group == refusal.group
                && known.client_id == refusal.client_id
                && known.host == refusal.host
        };

        if let Some(index) = self.refusals.iter().position(is_repeated)
            && let Some((known, _)) = self.refusals.remove(index)
        {
            refusal.count += known.count;
        }
        push_bounded(&mut self.refusals, (refusal, now));
    }

    /// Records an expiry. `offsets` is how many expired, and `topics` are those in which none are left.
    pub(crate) fn record_expiry(&mut self, now: Mono, group: &str, topics: Vec<String>, offsets: usize) {
        let topics = topics.into_iter().take(MAX_NAMES).collect();
        let expiry = OffsetExpiry { group: shortened(group).to_owned(), topics, offsets, ms_ago: 0 };
        push_bounded(&mut self.expiries, (expiry, now));
    }

    /// The recent refusals, each with its age.
    pub(crate) fn refusals(&self, now: Mono) -> impl Iterator<Item = GroupRefusal> {
        let recent = self.refusals.iter().filter(move |(_, at)| now.since(*at) < REFUSALS_KEPT_FOR);
        recent.map(move |(refusal, at)| GroupRefusal {
            ms_ago: now.since(*at).as_millis() as u64,
            ..refusal.clone()
        })
    }

    /// The recent expiries, each with its age.
    pub(crate) fn expiries(&self, now: Mono) -> impl Iterator<Item = OffsetExpiry> {
        let recent = self.expiries.iter().filter(move |(_, at)| now.since(*at) < EXPIRIES_KEPT_FOR);
        recent.map(move |(expiry, at)| OffsetExpiry {
            ms_ago: now.since(*at).as_millis() as u64,
            ..expiry.clone()
        })
    }
}
