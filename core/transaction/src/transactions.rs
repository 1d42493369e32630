//! The transactional ids of one partition of the transaction topic.
//!
//! This is the state machine that a coordinator shard runs. It rebuilds the ids from the log, creates and
//! expires them, and passes each request and timer to the id's [`Entry`].

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_coordinator::{Outcome, SeededBug, StateMachine};
use minikafka_model::batch::{BatchHeader, Record};
use minikafka_model::{ErrorCode, MetadataOffset, Mono, Offset, Ticket, seeded_bug};

use crate::entry::{Call, Entry, Reply};
use crate::message::{Body, Request, Response, TransactionConfig, TransactionContext, TransactionEvent};
use crate::record::{self, ReplayError};
use crate::schedule::Schedule;
use crate::state::{Producer, Transaction, TransactionState};

/// The transactional ids of one partition of `__transaction_state`.
pub struct Transactions {
    config: TransactionConfig,
    entries: BTreeMap<Arc<str>, Entry>,
    /// What the entries wait for. Its keys derive from an entry's state, so the entry is taken out of the
    /// schedule while it changes.
    schedule: Schedule,
    /// The high watermark that the shard last reported.
    high_watermark: Offset,
    /// The offset of the metadata that the last tick saw.
    metadata: Option<MetadataOffset>,
}

impl Transactions {
    /// Lists the transactional ids with their latest states, which may be uncommitted.
    pub fn list(&self) -> impl Iterator<Item = (&str, &Transaction)> {
        self.entries.iter().map(|(id, entry)| (&**id, &entry.transaction))
    }

    /// Returns the latest state of an id.
    pub fn get(&self, id: &str) -> Option<&Transaction> {
        self.entries.get(id).map(|entry| &entry.transaction)
    }

    fn insert(&mut self, cx: &TransactionContext, id: Arc<str>, transaction: Transaction) {
        let entry = Entry::new(cx, &self.config, Arc::clone(&id), transaction);
        self.schedule.insert(&entry);
        let replaced = self.entries.insert(id, entry);
        debug_assert!(replaced.is_none(), "a transactional id has one entry");
    }

    /// Handles a request for an id that is new or has expired. Only InitProducerId creates it.
    fn handle_unknown(&mut self, cx: &mut TransactionContext, request: Request) -> Reply {
        let Body::Init { timeout_ms, current } = request.body else {
            // The tombstone of an expired id may not be committed yet, and a failover could bring the id
            // back.
            return Ok(Outcome::AfterCommit(Response::Failed(ErrorCode::InvalidProducerIdMapping)));
        };

        let producer = Producer::new(self.config.new_producer_id()?.0, 0);
        let transaction =
            Transaction { updated: cx.now.wall, ..Transaction::new(producer, timeout_ms, current) };
        record::write(cx, &request.transactional_id, Some(&transaction));
        self.insert(cx, request.transactional_id, transaction);
        Ok(Outcome::AfterCommit(Response::Producer(producer)))
    }
}

/// Refuses a request if another coordinator has taken over, or this one cannot commit its records.
fn check_can_serve(cx: &TransactionContext, request: &Request) -> Result<(), ErrorCode> {
    // The partition has a marker from a later coordinator, which may have ended this very transaction.
    if let Body::Add { min_coordinator_epoch, .. } = request.body
        && min_coordinator_epoch > cx.epoch.0
    {
        return Err(ErrorCode::NotCoordinator);
    }

    // Clients retry, so a log that cannot commit would keep growing. The result of a marker only finishes a
    // transaction whose outcome is already committed.
    let is_marker_result = matches!(request.body, Body::MarkerResult(..));
    if cx.stalled && !is_marker_result {
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    Ok(())
}

impl StateMachine for Transactions {
    type Config = TransactionConfig;
    type Loader = BTreeMap<Arc<str>, Transaction>;
    type ReplayError = ReplayError;
    type Request = Request;
    type Response = Response;
    type Event = TransactionEvent;

    /// Replays one record. Each has the entire state of its id, so the last one wins.
    fn replay(loader: &mut Self::Loader, batch: &BatchHeader, record: Record) -> Result<(), ReplayError> {
        if !batch.is_control()
            && let Some(key) = record.key
            && let Some(id) = record::decode_key(&key)?
        {
            match record.value {
                Some(value) => loader.insert(id, record::decode_value(&value)?),
                None => loader.remove(&id),
            };
        }
        Ok(())
    }

    fn activate(
        loader: Self::Loader,
        config: &TransactionConfig,
        _seed: u64,
        cx: &mut TransactionContext,
    ) -> Self {
        let mut machine = Transactions {
            config: config.clone(),
            entries: BTreeMap::new(),
            schedule: Schedule::default(),
            high_watermark: cx.high_watermark,
            metadata: cx.image.offset(),
        };

        for (id, mut transaction) in loader {
            seeded_bug!(cx.seeded, AbortPreparedOnLoad => if transaction.state.is_prepared() { transaction.state = TransactionState::PrepareAbort });
            machine.insert(cx, id, transaction);
        }
        machine
    }

    fn handle(&mut self, ticket: Ticket, request: Request, cx: &mut TransactionContext) -> Reply {
        request.validate(&self.config)?;
        check_can_serve(cx, &request)?;

        let Some(entry) = self.entries.get_mut(&request.transactional_id) else {
            return self.handle_unknown(cx, request);
        };

        let call = Call { ticket, body: request.body, deadline: cx.now.mono.after(self.config.max_hold) };
        self.schedule.remove(entry);
        let reply = entry.handle(cx, &self.config, call);
        self.schedule.insert(entry);
        reply
    }

    fn tick(&mut self, cx: &mut TransactionContext) {
        let now = cx.now.mono;
        let mut due = self.schedule.due(now, cx.high_watermark);
        // New metadata may move or delete a partition that waits for its marker.
        if self.metadata != cx.image.offset() {
            self.metadata = cx.image.offset();
            due.extend(self.schedule.marking().cloned());
        }

        for id in due {
            let Some(entry) = self.entries.get_mut(&id) else { continue };
            self.schedule.remove(entry);
            if entry.is_expired(now) {
                record::write(cx, &id, None);
                self.entries.remove(&id);
            } else {
                entry.tick(cx, &self.config);
                self.schedule.insert(entry);
            }
        }
    }

    fn response_bytes(_: &Response) -> usize {
        0
    }

    fn next_wake(&self) -> Mono {
        self.schedule.next_wake(self.high_watermark)
    }

    fn committed(&mut self, high_watermark: Offset) {
        self.high_watermark = high_watermark;
    }
}
