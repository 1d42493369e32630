//! The state of a classic group, and the one record of `__consumer_offsets` that stores all of it.
//!
//! The record is written when the group becomes Stable or Empty, and when a static member gets a new id.
//! Sessions, deadlines and *parked* requests, whose responses wait for other members, exist only in memory.
//!
//! As in JoinGroup, the *protocol type* is the kind of client, such as `consumer` or `connect`. For
//! consumers, a *protocol* is an assignor such as `range`, and its *metadata* is the member's subscription.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::group::GroupState;
use minikafka_model::{ErrorCode, Mono, Ticket};
use minikafka_wire::consumer_offsets::{GroupMember, GroupMetadata};
use minikafka_wire::consumer_protocol::PROTOCOL_TYPE;
use minikafka_wire::embedded;
use minikafka_wire::join_group::Protocol;

use crate::config::millis;
use crate::operation::Operation;
use crate::record::{CLASSIC_GROUP, Key};
use crate::session::{Instance, Session};

/// The value version that Kafka 4.4 writes.
const RECORD_VERSION: i16 = 3;

/// A member of a classic group: what it sent in its last JoinGroup, and where it is in a rebalance.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClassicMember {
    /// The `group.instance.id` of a static member (KIP-345).
    pub(crate) instance_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    /// How long the member may be silent.
    pub(crate) session_timeout_ms: i32,
    /// How long the member may take to rejoin: a consumer's `max.poll.interval.ms`.
    pub(crate) rebalance_timeout_ms: i32,
    /// The protocols that the member supports, in order of preference.
    pub(crate) protocols: Vec<Protocol>,
    /// The member's part of the last stored assignment. It stays in place during a rebalance.
    pub(crate) assignment: Bytes,
    pub(crate) session: Session,
    /// The parked JoinGroup request.
    pub(crate) joining: Option<Ticket>,
    /// The parked SyncGroup request.
    pub(crate) syncing: Option<Ticket>,
    /// Whether the member has yet to send SyncGroup in this generation.
    pub(crate) must_sync: bool,
    /// Whether the member has yet to complete its first join.
    pub(crate) is_new: bool,
}

impl Instance for ClassicMember {
    fn instance_id(&self) -> Option<&str> {
        self.instance_id.as_deref()
    }
}

impl ClassicMember {
    /// The member's metadata for a protocol. It is empty if the member does not offer that protocol.
    pub(crate) fn metadata(&self, protocol: Option<&str>) -> Bytes {
        let found = self.protocols.iter().find(|offer| Some(offer.name.as_str()) == protocol);
        found.map(|offer| offer.metadata.clone()).unwrap_or_default()
    }

    /// Whether the member waits for the response to a JoinGroup or a SyncGroup.
    pub(super) fn is_parked(&self) -> bool {
        self.joining.is_some() || self.syncing.is_some()
    }

    /// Restarts the session timeout. A new member keeps the fixed deadline for its first join instead.
    pub(super) fn renew(&mut self, op: &mut Operation) {
        if !self.is_new {
            self.session = Session::start(op, millis(self.session_timeout_ms));
        }
    }

    /// Responds to the member's parked request, if it has one, with an error.
    pub(crate) fn fail_parked(&mut self, op: &mut Operation, code: ErrorCode) {
        for ticket in self.joining.take().into_iter().chain(self.syncing.take()) {
            op.cx.complete(ticket, Err(code));
        }
    }
}

/// The wait for more members after the first member has joined an Empty group (KIP-134).
#[derive(Debug, Clone, Copy)]
pub(crate) struct InitialDelay {
    /// The delay is not extended beyond this.
    pub(super) limit: Mono,
    /// Whether a member has joined since the delay was last extended.
    pub(super) grew: bool,
}

/// A group whose members use JoinGroup and SyncGroup, or that only stores offsets.
#[derive(Debug, Default)]
pub(crate) struct ClassicGroup {
    /// Empty, PreparingRebalance, CompletingRebalance or Stable.
    pub(crate) state: GroupState,
    /// The wall-clock time of the last state change, in ms. The offsets of an Empty group age from then on.
    pub(crate) state_since: i64,
    /// The generation id. It rises at the end of each join phase, which fences the members that missed it.
    pub(crate) generation: i32,
    /// The kind of client, such as `consumer`. It is empty for a group that only stores offsets.
    pub(crate) protocol_type: String,
    /// The protocol that was elected for this generation.
    pub(crate) protocol: Option<String>,
    /// The id of the member that computes the assignment.
    pub(crate) leader: Option<String>,
    /// By member id.
    pub(crate) members: BTreeMap<String, ClassicMember>,
    /// Ids that were issued with MEMBER_ID_REQUIRED (KIP-394), and when they expire.
    pub(crate) pending: BTreeMap<String, Mono>,
    /// The end of the join phase while the group prepares a rebalance, and of the sync phase otherwise.
    pub(crate) deadline: Option<Mono>,
    /// The wait for more members of a new group. While it lasts, the join phase goes on even if every member
    /// has joined.
    pub(crate) initial_delay: Option<InitialDelay>,
}

/// Decodes the topics of a consumer's subscription. They come first in every version, and the rest is
/// ignored.
pub(crate) fn subscription_topics(metadata: &Bytes) -> Option<BTreeSet<String>> {
    embedded::decode::<Vec<String>>(metadata, false).ok().map(BTreeSet::from_iter)
}

/// Whether one of the `offered` protocols is in every list of `others`.
pub(crate) fn shares_protocol<'a>(
    offered: &[Protocol],
    others: impl Iterator<Item = &'a Vec<Protocol>>,
) -> bool {
    !common_protocols(offered, others).is_empty()
}

/// The names of the `offered` protocols that are in every list of `others`.
fn common_protocols<'a, 'b>(
    offered: &'a [Protocol],
    others: impl Iterator<Item = &'b Vec<Protocol>>,
) -> Vec<&'a String> {
    let mut names: Vec<_> = offered.iter().map(|protocol| &protocol.name).collect();
    for protocols in others {
        names.retain(|name| protocols.iter().any(|protocol| protocol.name == **name));
    }
    names
}

impl ClassicGroup {
    /// Rebuilds a stored group. The record has only the elected protocol, so each member supports only that
    /// protocol until it rejoins.
    pub(crate) fn from_record(record: GroupMetadata) -> ClassicGroup {
        let elected = record.protocol.clone().unwrap_or_default();
        let load_member = |stored: GroupMember| {
            // Version 0 of the record has no rebalance timeout.
            let rebalance_timeout_ms =
                if stored.rebalance_timeout < 0 { stored.session_timeout } else { stored.rebalance_timeout };
            let member = ClassicMember {
                instance_id: stored.group_instance_id,
                client_id: stored.client_id,
                client_host: stored.client_host,
                session_timeout_ms: stored.session_timeout,
                rebalance_timeout_ms,
                protocols: vec![Protocol { name: elected.clone(), metadata: stored.subscription }],
                assignment: stored.assignment,
                ..ClassicMember::default()
            };
            (stored.member_id, member)
        };

        ClassicGroup {
            state: if record.members.is_empty() { GroupState::Empty } else { GroupState::Stable },
            state_since: record.current_state_timestamp,
            generation: record.generation,
            protocol_type: record.protocol_type,
            protocol: record.protocol,
            leader: record.leader,
            members: record.members.into_iter().map(load_member).collect(),
            ..ClassicGroup::default()
        }
    }

    fn to_record(&self) -> GroupMetadata {
        let member_record = |(id, member): (&String, &ClassicMember)| GroupMember {
            member_id: id.clone(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.metadata(self.protocol.as_deref()),
            assignment: member.assignment.clone(),
        };

        GroupMetadata {
            protocol_type: self.protocol_type.clone(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.state_since,
            members: self.members.iter().map(member_record).collect(),
        }
    }

    /// Encodes the group's record, unless it is too large to store.
    pub(crate) fn encode(&self, op: &Operation) -> Result<Bytes, ErrorCode> {
        let value = embedded::encode(&self.to_record(), RECORD_VERSION, false)
            .map_err(|_| ErrorCode::UnknownServerError)?;
        op.check_size(value.len())?;
        Ok(value)
    }

    /// Writes the group's record. Returns an error and writes nothing if the record is too large.
    pub(crate) fn store(&self, op: &mut Operation) -> Result<(), ErrorCode> {
        let value = self.encode(op)?;
        op.write_encoded(Key::Group(CLASSIC_GROUP), Ok(Some(value)));
        Ok(())
    }

    /// Makes a group without members Empty, and stores it. Such a record is always small enough.
    pub(crate) fn store_empty(&mut self, op: &mut Operation) {
        debug_assert!(self.members.is_empty(), "only a group without members becomes Empty");
        self.enter(op, GroupState::Empty);
        let value = embedded::encode(&self.to_record(), RECORD_VERSION, false);
        op.write_encoded(Key::Group(CLASSIC_GROUP), value.map(Some));
    }

    /// Changes the state, and notes the time. A new group goes from Empty to Empty, only to set that time.
    pub(super) fn enter(&mut self, op: &Operation, state: GroupState) {
        use GroupState::{CompletingRebalance, Empty, PreparingRebalance, Stable};
        debug_assert!(
            matches!(
                (self.state, state),
                (Empty | CompletingRebalance | Stable, PreparingRebalance)
                    | (PreparingRebalance, CompletingRebalance)
                    | (CompletingRebalance, Stable)
                    | (Empty | PreparingRebalance, Empty)
            ),
            "a classic group never goes from {} to {state}",
            self.state
        );

        self.state = state;
        self.state_since = op.cx.now.wall.0;
    }

    pub(super) fn is_leader(&self, id: &str) -> bool {
        self.leader.as_deref() == Some(id)
    }

    /// How long each phase of a rebalance may take: as long as the slowest member has asked for.
    pub(super) fn rebalance_timeout(&self) -> Duration {
        millis(self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0))
    }

    /// Elects the protocol of a generation. Each member votes for its most preferred protocol among those
    /// that all members support. A tie goes to the name that sorts last. Returns `None` without members, or
    /// without a common protocol.
    pub(crate) fn elect_protocol(&self) -> Option<String> {
        let offers = || self.members.values().map(|member| &member.protocols);
        let candidates = common_protocols(offers().next()?, offers());

        let mut votes = BTreeMap::<&String, usize>::new();
        for offered in offers() {
            if let Some(choice) = offered.iter().find(|protocol| candidates.contains(&&protocol.name)) {
                *votes.entry(&choice.name).or_default() += 1;
            }
        }
        votes.into_iter().max_by_key(|(_, count)| *count).map(|(name, _)| name.clone())
    }

    /// Returns the topics that the members subscribe to. That is unknown (`None`) if they are not consumers,
    /// or if one has no readable subscription for the elected protocol.
    pub(crate) fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        if !self.members.is_empty() && self.protocol_type != PROTOCOL_TYPE {
            return None;
        }

        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(subscription_topics(&member.metadata(self.protocol.as_deref()))?);
        }
        Some(topics)
    }
}
