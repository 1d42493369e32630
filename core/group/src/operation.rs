//! An *operation* is the handling of one request or timer of one group. `groups.rs` creates an [`Operation`]
//! for each, through which the handlers write records, set the group's timer and report rebalances.
//!
//! A group has one timer for all its deadlines, and a request only ever moves it to an earlier time. When it
//! fires, the group is *ticked*: it tests each deadline with [`Operation::expired`], which sets the timer for
//! the earliest that remains. So a heartbeat extends a session without cancelling anything.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use minikafka_coordinator::{Context, Outcome};
use minikafka_model::config::GroupKey;
use minikafka_model::group::{GroupType, Rebalance, RebalanceCause};
use minikafka_model::{ErrorCode, Mono};
use minikafka_wire::codec::Codec;
use minikafka_wire::{WireError, embedded};

use crate::commit_history::Commits;
use crate::config::GroupConfig;
use crate::limits::REBALANCE_HISTORY;
use crate::message::{GroupEvent, Response};
use crate::record::Key;

/// How much is kept of the reason that a client gives for joining or leaving (KIP-800).
const MAX_REASON_CHARS: usize = 255;

pub(crate) type GroupContext<'a> = Context<'a, Response, GroupEvent>;
/// A response and when to send it, or an error, which is sent at once.
pub(crate) type Reply = Result<Outcome<Response>, ErrorCode>;

/// What a handler needs, besides the group itself, to handle one request or timer.
pub(crate) struct Operation<'a, 'b> {
    /// The context of this `__consumer_offsets` partition's coordinator, the *shard*. It has the time and the
    /// metadata, and collects records, responses and events.
    pub(crate) cx: &'a mut GroupContext<'b>,
    pub(crate) group_id: &'a Arc<str>,
    pub(crate) config: &'a GroupConfig,
    pub(crate) rng: &'a mut fastrand::Rng,
    /// The group's latest rebalances, oldest first.
    pub(crate) history: &'a mut VecDeque<Rebalance>,
    /// How the group's offsets have moved lately.
    pub(crate) commits: &'a mut Commits,
    /// Changes whenever a topic is created, deleted or given more partitions, and when the ACLs change.
    pub(crate) topics_version: u64,
    /// When the group is next ticked. A group has a single timer, which may fire early.
    pub(crate) wake: Option<Mono>,
}

impl Operation<'_, '_> {
    /// Returns the time after `delay`, and makes sure that the group is ticked by then.
    pub(crate) fn deadline(&mut self, delay: Duration) -> Mono {
        let deadline = self.cx.now.mono.after(delay);
        self.wake_by(deadline);
        deadline
    }

    /// Whether `deadline` has passed. If not, makes sure that the group is ticked by then.
    pub(crate) fn expired(&mut self, deadline: Mono) -> bool {
        let expired = deadline <= self.cx.now.mono;
        if !expired {
            self.wake_by(deadline);
        }
        expired
    }

    /// Makes sure that the group is ticked no later than `deadline`.
    pub(crate) fn wake_by(&mut self, deadline: Mono) {
        self.wake = Some(self.wake.map_or(deadline, |wake| wake.min(deadline)));
    }

    /// Returns a timeout or interval from the group's config, or else the broker's default.
    pub(crate) fn setting(&self, key: &GroupKey) -> Duration {
        self.config.duration(key, self.group_id, self.cx.image)
    }

    /// Writes a record of a consumer or share group. All of these have version 0, which is flexible.
    pub(crate) fn write(&mut self, key: Key<'_>, value: &impl Codec) {
        self.write_encoded(key, embedded::encode(value, 0, true).map(Some));
    }

    pub(crate) fn tombstone(&mut self, key: Key<'_>) {
        self.write_encoded(key, Ok(None));
    }

    /// Writes a record, or a tombstone for `Ok(None)`.
    ///
    /// If the key or the value could not be encoded, the state in memory is ahead of the log. The shard then
    /// drops that state and reloads the log, so callers need not undo anything.
    pub(crate) fn write_encoded(&mut self, key: Key<'_>, value: Result<Option<Bytes>, WireError>) {
        match (key.encode(self.group_id), value) {
            (Ok(key), Ok(value)) => self.cx.write(key, value),
            (Err(error), _) | (_, Err(error)) => self.cx.abort(error),
        }
    }

    /// Checks that `bytes` of records fit in a batch. The error is UNKNOWN_SERVER_ERROR, because Kafka has no
    /// better code for this.
    pub(crate) fn check_size(&self, bytes: usize) -> Result<(), ErrorCode> {
        if self.batch_size(bytes) <= self.cx.max_batch_bytes {
            Ok(())
        } else {
            Err(ErrorCode::UnknownServerError)
        }
    }

    /// Whether the log accepts a record with this value, in a batch that may exceed `max.message.bytes`.
    pub(crate) fn fits_segment(&self, value: &impl Codec) -> bool {
        embedded::encode(value, 0, true)
            .is_ok_and(|bytes| self.batch_size(bytes.len()) <= self.cx.segment_bytes)
    }

    /// Estimates the size of a batch, by adding the group id of one key and an allowance for the headers.
    fn batch_size(&self, record_bytes: usize) -> usize {
        const HEADERS: usize = 256;
        record_bytes + self.group_id.len() + HEADERS
    }

    /// Generates a classic member id: `prefix`, a dash and a random UUID.
    pub(crate) fn new_member_id(&mut self, prefix: &str) -> String {
        let hex = format!("{:032x}", self.rng.u128(..));
        // The fixed `4` and `a` are the version and the variant of a random UUID.
        format!("{prefix}-{}-{}-4{}-a{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..])
    }

    /// Records why the group rebalances, in its history and as an event. It does not start the rebalance.
    ///
    /// `epoch` is the generation or group epoch that ends, and `reason` is the client's own explanation.
    pub(crate) fn record_rebalance(
        &mut self,
        epoch: i32,
        cause: RebalanceCause,
        member: Option<&str>,
        reason: Option<&str>,
    ) {
        let reason = reason.filter(|text| !text.is_empty());
        let rebalance = Rebalance {
            at: self.cx.now.wall,
            epoch,
            cause,
            member_id: member.map(str::to_owned),
            client_reason: reason.map(|text| text.chars().take(MAX_REASON_CHARS).collect()),
            took_ms: None,
        };

        if self.history.len() == REBALANCE_HISTORY {
            self.history.pop_front();
        }
        self.history.push_back(rebalance.clone());
        self.cx.emit(GroupEvent::Rebalancing(self.group_id.to_string(), rebalance));
    }

    /// Reports a new assignment, for the log and the metrics.
    pub(crate) fn record_assignment(&mut self, group_type: GroupType, epoch: i32, members: usize) {
        self.cx.emit(GroupEvent::Assigned { group: self.group_id.to_string(), group_type, epoch, members });
    }
}
