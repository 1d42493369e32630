//! The transactional ids of one partition of the transaction topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use minikafka_coordinator::{Outcome, SeededBug, StateMachine};
use minikafka_metadata::TRANSACTION_TOPIC;
use minikafka_model::batch::{BatchHeader, Record};
use minikafka_model::group::coordinator_partition;
use minikafka_model::{ErrorCode, MetadataOffset, Mono, Offset, Ticket, seeded_bug};

use crate::entry::{Call, Entry, Reply};
use crate::message::{Body, Request, Response, TransactionConfig, TransactionContext, TransactionEvent};
use crate::record::{self, ReplayError};
use crate::state::{Producer, Transaction, TransactionState};

/// The timers that one tick handles before other work may run.
const TIMER_STEP: usize = 256;

/// The transactional ids of one partition of `__transaction_state`.
pub struct Transactions {
    config: TransactionConfig,
    entries: BTreeMap<Arc<str>, Entry>,
    schedule: Schedule,
    high_watermark: Offset,
    metadata: Option<MetadataOffset>,
}

/// Indexes the entries by what they wait for.
#[derive(Default)]
struct Schedule {
    timers: BTreeSet<(Mono, Arc<str>)>,
    commits: BTreeSet<(Offset, Arc<str>)>,
    /// The entries that a leader change may concern.
    marking: BTreeSet<Arc<str>>,
}

impl Schedule {
    fn insert(&mut self, entry: &Entry) {
        let id = || Arc::clone(&entry.id);
        self.timers.extend(entry.wake().map(|wake| (wake, id())));
        self.commits.extend(entry.awaited().map(|offset| (offset, id())));
        self.marking.extend(entry.is_marking().then(id));
    }

    fn remove(&mut self, entry: &Entry) {
        if let Some(wake) = entry.wake() {
            self.timers.remove(&(wake, Arc::clone(&entry.id)));
        }
        if let Some(offset) = entry.awaited() {
            self.commits.remove(&(offset, Arc::clone(&entry.id)));
        }
        self.marking.remove(&entry.id);
    }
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
        self.entries.insert(id, entry);
    }

    fn handle_unknown(&mut self, cx: &mut TransactionContext, request: Request) -> Reply {
        let Body::Init { timeout_ms, current } = request.body else {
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

/// Whether the metadata has a later leadership for this id's partition. The next coordinator may lack the
/// topics in such metadata, and would take them for deleted.
fn is_replaced(cx: &TransactionContext, id: &str) -> bool {
    let partitions = cx.image.topic_by_name(TRANSACTION_TOPIC).map(|topic| &topic.partitions);
    let state = partitions.and_then(|all| all.get(&coordinator_partition(id, all.len())));
    state.is_some_and(|state| cx.is_replaced_in(state))
}

impl StateMachine for Transactions {
    type Config = TransactionConfig;
    type Loader = BTreeMap<Arc<str>, Transaction>;
    type ReplayError = ReplayError;
    type Request = Request;
    type Response = Response;
    type Event = TransactionEvent;

    fn replay(loader: &mut Self::Loader, batch: &BatchHeader, record: Record) -> Result<(), ReplayError> {
        if let Some(key) = record.key.filter(|_| !batch.is_control())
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
        _: u64,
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
        match request.body {
            _ if is_replaced(cx, &request.transactional_id) => return Err(ErrorCode::NotCoordinator),
            Body::Add { min_coordinator_epoch, .. } if min_coordinator_epoch > cx.epoch.0 => {
                return Err(ErrorCode::NotCoordinator);
            }
            Body::MarkerResult(..) => {}
            _ if cx.stalled => return Err(ErrorCode::CoordinatorNotAvailable),
            _ => {}
        }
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
        let Schedule { timers, commits, marking } = &self.schedule;
        let timers = timers.iter().take_while(|it| it.0 <= now).take(TIMER_STEP).map(|it| &it.1);
        let commits = commits.iter().take_while(|it| it.0 <= cx.high_watermark).map(|it| &it.1);
        let mut due: Vec<_> = timers.chain(commits).cloned().collect();
        if self.metadata != cx.image.offset() {
            self.metadata = cx.image.offset();
            due.extend(marking.iter().cloned());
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
        match self.schedule.commits.first() {
            Some((offset, _)) if *offset <= self.high_watermark => Mono(0),
            _ => self.schedule.timers.first().map_or(Mono(u64::MAX), |(wake, _)| *wake),
        }
    }

    fn committed(&mut self, high_watermark: Offset) {
        self.high_watermark = high_watermark;
    }
}
