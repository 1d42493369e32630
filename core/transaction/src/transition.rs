//! The rules by which requests and timeouts change a transaction. An error leaves it unchanged.

use std::collections::BTreeSet;
use std::sync::Arc;

use minikafka_metadata::TRANSACTION_TOPIC;
use minikafka_model::{ErrorCode, TopicPartition, WallMs};

use crate::message::{AddMode, EndCause, Response, TransactionConfig, TransactionContext};
use crate::state::TransactionState::{
    CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit,
};
use crate::state::{NamedPartition, Producer, Transaction};

/// The highest epoch that a client gets. The one above it is left for the markers that fence that client.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// How a transaction ends.
#[derive(Debug, Clone, Copy)]
enum Outcome {
    Commit,
    Abort,
}

/// What a request did.
pub(crate) enum Step {
    /// Nothing changed.
    Read(Response),
    /// The new state must be stored.
    Changed(Response),
    /// The transaction entered a prepare state. Without a response, the request waits for the markers.
    Ended(EndCause, Option<Response>),
    /// The request waits for the markers of the previous transaction.
    Wait,
}

impl Transaction {
    pub(crate) fn new(producer: Producer, timeout_ms: i32, previous: Option<Producer>) -> Transaction {
        Transaction {
            producer,
            state: Empty,
            timeout_ms,
            started: None,
            partitions: BTreeSet::new(),
            updated: WallMs(0),
            previous,
            next_id: None,
            v2: false,
        }
    }

    /// The producer that may send the next request.
    fn owner(&self) -> Producer {
        self.next_id.map_or(self.producer, |id| Producer::new(id.0, 0))
    }

    fn check_owner(&self, producer: Producer) -> Result<(), ErrorCode> {
        if producer == self.owner() && producer.epoch.0 <= LAST_EPOCH {
            Ok(())
        } else if producer.id == self.owner().id || self.previous.is_some_and(|it| it.id == producer.id) {
            Err(ErrorCode::ProducerFenced)
        } else {
            Err(ErrorCode::InvalidProducerIdMapping)
        }
    }

    pub(crate) fn init(
        &mut self,
        config: &TransactionConfig,
        timeout_ms: i32,
        current: Option<Producer>,
    ) -> Result<Step, ErrorCode> {
        let retry = current.is_some() && current == self.previous;
        if !retry && current.is_some_and(|it| self.check_owner(it).is_err()) {
            return Err(ErrorCode::ProducerFenced);
        }
        let producer = match self.state {
            PrepareCommit | PrepareAbort => return Ok(Step::Wait),
            Ongoing => {
                match current {
                    Some(_) => self.prepare_with_new_epoch(config, Outcome::Abort)?,
                    None => self.fence(),
                }
                return Ok(Step::Ended(EndCause::Fenced, None));
            }
            _ if retry => self.producer,
            _ if self.producer.epoch.0 >= LAST_EPOCH => Producer::new(config.new_producer_id()?.0, 0),
            _ => Producer::new(self.producer.id.0, self.producer.epoch.0 + 1),
        };
        *self = Transaction::new(producer, timeout_ms, current);
        Ok(Step::Changed(Response::Producer(producer)))
    }

    pub(crate) fn add(
        &mut self,
        cx: &TransactionContext,
        producer: Producer,
        partitions: &[TopicPartition],
        mode: AddMode,
    ) -> Result<Step, ErrorCode> {
        self.check_owner(producer)?;
        if self.state.is_prepared() {
            return Ok(Step::Wait);
        }
        let mut named = partitions.iter().map(|at| name(cx, *at)).collect::<Result<Vec<_>, _>>()?;
        let code = |it| match mode {
            AddMode::Verify if !self.partitions.contains(it) => ErrorCode::TransactionAbortable,
            _ => ErrorCode::None,
        };
        let response = Response::Codes(named.iter().map(code).collect());
        named.retain(|it| !self.partitions.contains(it));
        if mode == AddMode::Verify || named.is_empty() {
            return Ok(Step::Read(response));
        }
        if list_bytes(self.partitions.iter().chain(&named)) > cx.max_batch_bytes / 2 {
            // Kafka has no better code for a record that does not fit in a batch.
            return Err(ErrorCode::UnknownServerError);
        }
        if self.state != Ongoing {
            self.state = Ongoing;
            self.started = Some(cx.now.wall);
            self.previous = None;
        }
        self.v2 = mode == AddMode::Implicit;
        self.partitions.extend(named);
        Ok(Step::Changed(response))
    }

    pub(crate) fn end(
        &mut self,
        config: &TransactionConfig,
        producer: Producer,
        commit: bool,
        v2: bool,
    ) -> Result<Step, ErrorCode> {
        let retry = v2 && self.previous == Some(producer) && self.state != Empty;
        if !retry {
            self.check_owner(producer)?;
        }
        let outcome = if commit { Outcome::Commit } else { Outcome::Abort };
        match self.state {
            Ongoing if v2 => self.prepare_with_new_epoch(config, outcome)?,
            Ongoing => self.prepare(outcome),
            // A retry must not wait for the markers, because it could then end the next transaction.
            state if (retry || !v2) && state.commits() == Some(commit) => {
                return Ok(Step::Read(Response::Producer(self.owner())));
            }
            _ if retry || !v2 || commit => return Err(ErrorCode::InvalidTxnState),
            PrepareCommit | PrepareAbort => return Ok(Step::Wait),
            // The producer cannot know whether a failed write has added a partition, or still will.
            Empty | CompleteCommit | CompleteAbort => self.prepare_with_new_epoch(config, Outcome::Abort)?,
        }
        let cause = if commit { EndCause::Committed } else { EndCause::Aborted };
        Ok(Step::Ended(cause, Some(Response::Producer(self.owner()))))
    }

    /// Aborts the transaction. Its producer can get the new epoch from InitProducerId or a KIP-890 abort.
    pub(crate) fn time_out(&mut self, config: &TransactionConfig) {
        if self.prepare_with_new_epoch(config, Outcome::Abort).is_err() {
            self.fence();
        }
    }

    pub(crate) fn complete(&mut self) {
        assert!(
            self.state.is_prepared(),
            "a transaction in state {:?} has no outcome to complete",
            self.state
        );
        self.state = if self.state == PrepareCommit { CompleteCommit } else { CompleteAbort };
        self.producer = self.owner();
        self.next_id = None;
    }

    fn fence(&mut self) {
        self.previous = None;
        self.prepare(Outcome::Abort);
        self.raise_epoch();
    }

    /// Ends the transaction with an epoch that its producer may learn.
    fn prepare_with_new_epoch(
        &mut self,
        config: &TransactionConfig,
        outcome: Outcome,
    ) -> Result<(), ErrorCode> {
        if self.producer.epoch.0 >= LAST_EPOCH {
            self.next_id = Some(config.new_producer_id()?);
        }
        self.previous = Some(self.producer);
        self.prepare(outcome);
        self.raise_epoch();
        Ok(())
    }

    fn prepare(&mut self, outcome: Outcome) {
        assert!(!self.state.is_prepared(), "the outcome of a transaction in state {:?} is final", self.state);
        self.state = match outcome {
            Outcome::Commit => PrepareCommit,
            Outcome::Abort => PrepareAbort,
        };
        self.v2 = false;
    }

    /// Makes the markers of a prepared transaction fence the epoch that wrote it.
    fn raise_epoch(&mut self) {
        self.v2 = true;
        self.producer.epoch.0 = self.producer.epoch.0.saturating_add(1);
    }
}

/// A transaction takes only partitions that the coordinator's metadata has, so one that is missing later has
/// been deleted.
fn name(cx: &TransactionContext, at: TopicPartition) -> Result<NamedPartition, ErrorCode> {
    match cx.image.partition(at).and(cx.image.topic_name(at.topic)) {
        None => Err(ErrorCode::UnknownTopicOrPartition),
        Some(name) if **name == *TRANSACTION_TOPIC => Err(ErrorCode::InvalidTopicException),
        Some(name) => Ok((Arc::clone(name), at.partition)),
    }
}

/// An upper bound on the encoded size of a list of partitions.
fn list_bytes<'a>(partitions: impl Iterator<Item = &'a NamedPartition>) -> usize {
    let mut last = None;
    partitions.map(|(name, _)| if last.replace(name) == Some(name) { 4 } else { name.len() + 12 }).sum()
}
