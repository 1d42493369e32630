//! Compares what the producer says about each record with what the brokers have done.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_model::{ErrorCode, Uuid};
use minikafka_wire::produce::ProduceRequest;
use tokio::time::Instant;

use super::{Features, METADATA_MAX_AGE, REQUIRED_MIN_ISR, TOPICS};
use crate::simulation::world::World;
use crate::{EnqueueError, Persisted, SendFailure, Stored};

/// Without faults, a write takes a few round trips of at most 6 ms. A bad send waits for a second.
const CALM_LATENCY: Duration = Duration::from_millis(700);
/// Without network faults, a lookup and a write take no longer.
const SLACK: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Valid,
    MissingPartition,
    DeniedTopic,
    NoKey,
}

pub(super) struct Send {
    pub(super) id: u64,
    pub(super) kind: Kind,
    pub(super) size: usize,
    pub(super) started: Instant,
}

#[derive(Default)]
pub(crate) struct Contract {
    pub(super) features: Features,
    /// The partition and offset of each copy of a record, also in topics that were deleted since.
    copies: BTreeMap<u64, Vec<(usize, i64)>>,
    /// The records of which the producer has said that they are not stored.
    not_stored: BTreeSet<u64>,
    /// An upper bound on the bytes in the buffer. A batch that timed out in flight stays there, so it counts for ever.
    buffered_bytes: usize,
    /// Since when each topic id has been too weak. It is `None` for one that was never strong enough.
    weak_since: BTreeMap<Uuid, Option<Instant>>,
    /// The topic ids that were strong enough at some time.
    were_strong: BTreeSet<Uuid>,
    was_any_weak: bool,
}

impl Contract {
    /// The size of the ISR that the brokers demand for a request, besides the topic's minimum.
    pub(crate) fn required_isr(&self, request: &ProduceRequest) -> usize {
        if self.features.is_kafka { 0 } else { request.required_isr as usize }
    }

    pub(super) fn enter_send(&mut self, send: &Send) {
        self.buffered_bytes += send.size;
    }
}

impl World {
    pub(super) fn enter_change(&mut self, name: &str) {
        let topic = &self.topics[name];
        let contract = &mut self.contract;
        if topic.replication.effective_min_isr() >= REQUIRED_MIN_ISR {
            contract.weak_since.remove(&topic.id);
            contract.were_strong.insert(topic.id);
        } else {
            let since = contract.were_strong.contains(&topic.id).then(Instant::now);
            contract.weak_since.entry(topic.id).or_insert(since);
            contract.was_any_weak = true;
        }
    }

    /// Checks the records that a partition has got since it ended at `old_end`.
    pub(crate) fn enter_appended(&mut self, name: &str, index: usize, old_end: i64) {
        if !TOPICS.contains(&name) {
            return;
        }
        let features = self.contract.features;
        if features.is_idempotent {
            self.check_appended(name, index, old_end);
        }

        // The producer cannot know of a lowered minimum before its next lookup, which a fault may delay.
        let topic = &self.topics[name];
        let has_noticed =
            |since: Instant| !features.breaks_network && since.elapsed() > METADATA_MAX_AGE + SLACK;
        let is_known_weak =
            self.contract.weak_since.get(&topic.id).is_some_and(|since| since.is_none_or(has_noticed));

        let appended = topic.partitions[index].ids[old_end as usize..].to_vec();
        for (offset, id) in (old_end..).zip(appended) {
            self.contract.copies.entry(id).or_default().push((index, offset));
            if self.contract.not_stored.contains(&id) {
                self.fail(format!("record {id} is stored after Persisted::No"));
            } else if features.requires_min_isr && is_known_weak {
                self.fail(format!("record {id} is stored in {name}, which is too weak"));
            }
        }
    }

    /// Checks a write that succeeds with this many copies.
    pub(crate) fn enter_acknowledged(&mut self, copies: usize) {
        let features = self.contract.features;
        if features.requires_min_isr && !features.is_kafka && copies < REQUIRED_MIN_ISR {
            self.fail(format!("a write is acknowledged with {copies} copy"));
        }
    }

    pub(super) fn enter_result(&mut self, send: &Send, result: &Result<Stored, SendFailure>) {
        let judged = match result {
            Ok(stored) => self.contract.judge_success(send, stored),
            Err(failure) => self.contract.judge_failure(send, failure),
        };
        if let Err(violation) = judged.and_then(|()| self.contract.judge_delay(send)) {
            let message = result.as_ref().map_or_else(ToString::to_string, ToString::to_string);
            self.fail(format!("record {} ({:?}): {violation}: {message}", send.id, send.kind));
        }

        let may_be_in_flight = matches!(result, Err(SendFailure::Delivery(error))
            if matches!(error.gave_up(), crate::GaveUp::Deadline { .. }));
        if !may_be_in_flight {
            self.contract.buffered_bytes -= send.size;
        }
    }
}

type Judgement = Result<(), &'static str>;

fn ensure(holds: bool, violation: &'static str) -> Judgement {
    if holds { Ok(()) } else { Err(violation) }
}

impl Contract {
    fn is_calm(&self) -> bool {
        !self.features.changes_topics && !self.features.breaks_network
    }

    fn judge_success(&self, send: &Send, stored: &Stored) -> Judgement {
        if self.features.acks == "0" {
            return Ok(());
        }
        let place = (stored.partition.0 as usize, stored.offset.ok_or("it has no offset")?.0);
        let is_there = self.copies.get(&send.id).is_some_and(|copies| copies.contains(&place));
        ensure(is_there, "it is not where its acknowledgement says")
    }

    fn judge_failure(&mut self, send: &Send, failure: &SendFailure) -> Judgement {
        let text = failure.to_string();
        let (persisted, is_retriable, code) = match failure {
            SendFailure::Enqueue(error) => (Persisted::No, error.is_retriable(), error.kafka_code()),
            SendFailure::Delivery(error) => (error.persisted(), error.is_retriable(), error.kafka_code()),
        };
        if persisted == Persisted::No {
            self.not_stored.insert(send.id);
            ensure(!self.copies.contains_key(&send.id), "it is stored despite Persisted::No")?;
        }
        ensure(
            !(text.contains("nothing is stored") && text.contains("may be stored")),
            "the error contradicts itself",
        )?;

        let is_full = matches!(failure, SendFailure::Enqueue(EnqueueError::BufferFull { .. }));
        ensure(!is_full || self.buffered_bytes > self.features.buffer_memory, "the buffer is not full")?;

        let is_too_weak = text.contains("require.min.insync.replicas=");
        ensure(!is_too_weak || self.was_any_weak, "no topic was too weak")?;

        let is_at_fault = match failure {
            SendFailure::Enqueue(error) => error.is_record_at_fault(),
            SendFailure::Delivery(error) => error.is_record_at_fault(),
        };
        ensure(!is_at_fault || matches!(send.kind, Kind::NoKey), "a sound record is blamed")?;

        let shares_batch_with_invalid = code == Some(ErrorCode::InvalidRecord);
        match send.kind {
            Kind::Valid => {
                ensure(is_retriable || is_too_weak, "a valid record is not worth a retry")?;
                let could_not_wait = matches!(failure, SendFailure::Enqueue(EnqueueError::Metadata { .. }))
                    && self.features.max_block_ms < 100;
                // With acks=0, an invalid record makes the broker close the connection.
                let is_excused =
                    is_full || could_not_wait || shares_batch_with_invalid || self.features.acks == "0";
                ensure(is_excused || !self.is_calm(), "it fails without a fault")
            }
            Kind::NoKey => {
                ensure(!(shares_batch_with_invalid && is_retriable), "an invalid record is retriable")?;
                ensure(!shares_batch_with_invalid || is_at_fault, "an invalid record is not blamed")
            }
            Kind::MissingPartition | Kind::DeniedTopic => Ok(()),
        }
    }

    fn judge_delay(&self, send: &Send) -> Judgement {
        let has_space = self.features.buffer_memory > 1 << 20;
        let must_be_quick =
            send.kind == Kind::Valid && self.is_calm() && has_space && self.features.acks != "0";
        ensure(!must_be_quick || send.started.elapsed() < CALM_LATENCY, "a bad send has delayed it")
    }
}
