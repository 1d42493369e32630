//! A transactional producer with one request in flight. It commits, aborts, gives up on writes, abandons
//! transactions, and is fenced by other instances.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use minikafka_history::{TransactionId, TransactionalRecord};
use minikafka_metadata::{Image, TRANSACTION_TOPIC};
use minikafka_model::batch::ProducerStamp;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{BrokerId, ErrorCode, Mono, Sequence, TopicPartition};
use minikafka_replication::StreamId;
use minikafka_transaction::{AddMode, Body, Producer, Request};

use crate::admin::{PAYMENTS, partition};
use crate::context::{Context, Input, Timer};
use crate::message::{Message, Node, TransactionRequest, TransactionResult, TransactionalWrite};
use crate::setup::ms;

const TIMEOUT_MS: i32 = 2000;
/// The number of keys after [`TransactionalProducer::overwrite_keys`].
const KEYS: u64 = 6;

#[derive(Clone, Copy)]
enum Step {
    Init,
    /// Continues under a new transactional id, and leaves the old one as it is.
    Rename,
    Add(TopicPartition),
    Write(TopicPartition, TransactionalRecord),
    End {
        commit: bool,
    },
}

pub(crate) struct TransactionalProducer {
    /// Set at the end of the run, when it must commit once more.
    pub(crate) finishing: bool,
    pub(crate) finished: bool,
    overwrites_keys: bool,
    /// Whether it uses transaction version 2 (KIP-890).
    v2: bool,
    transactional_id: Arc<str>,
    producer: Producer,
    transaction: TransactionId,
    sequences: BTreeMap<TopicPartition, i32>,
    /// Refreshed after an error only, so that deposed leaders get requests.
    leaders: BTreeMap<TopicPartition, BrokerId>,
    steps: VecDeque<Step>,
    /// The request for the first step, and when it expires.
    call: Option<(StreamId, Mono)>,
}

impl TransactionalProducer {
    pub(crate) fn new(id: u16, v2: bool) -> TransactionalProducer {
        TransactionalProducer {
            finishing: false,
            finished: false,
            overwrites_keys: false,
            v2,
            transactional_id: Arc::default(),
            producer: Producer::new(-1, -1),
            transaction: TransactionId { producer: id, number: 0 },
            sequences: BTreeMap::new(),
            leaders: BTreeMap::new(),
            steps: [Step::Rename, Step::Init].into(),
            call: None,
        }
    }

    /// Goes on after it has finished, with a few keys in place of unique ones.
    pub(crate) fn overwrite_keys(&mut self) {
        (self.finishing, self.finished, self.overwrites_keys) = (false, false, true);
    }

    pub(crate) fn step(&mut self, cx: &Context, image: &Image, input: &Input) {
        match input {
            Input::Timer(_) if !self.finished => {
                if self.call.take_if(|(_, expires)| *expires < cx.now()).is_some() {
                    self.leaders.clear();
                }
                if self.steps.is_empty() {
                    self.begin(cx, image);
                }
                if self.call.is_none() {
                    self.send_next(cx, image);
                }
                cx.after(cx.millis(1..50), Timer::Tick);
            }
            Input::Message(_, message) => {
                if let Some((call, result)) = message.transaction_result()
                    && self.call.take_if(|(stream, _)| *stream == call).is_some()
                {
                    self.receive(cx, result);
                }
            }
            _ => {}
        }
    }

    fn begin(&mut self, cx: &Context, image: &Image) {
        self.transaction.number += 1;
        let (transaction, mut history) = (self.transaction, cx.transactions.borrow_mut());
        let partitions = (0..cx.range(1..4)).filter_map(|_| partition(image, PAYMENTS, cx.pick(&[0, 1])));
        let mut writes: Vec<_> =
            partitions.map(|at| (at, history.sent(transaction, at.partition.0))).collect();
        if let Some(at) = partition(image, OFFSETS_TOPIC, 0).filter(|_| cx.chance(50)) {
            history.sent_offset(transaction);
            writes.push((at, TransactionalRecord { transaction, index: 0 }));
        }
        for (at, record) in writes {
            self.steps.extend((!self.v2).then_some(Step::Add(at)));
            self.steps.push_back(Step::Write(at, record));
        }
        match cx.range(0..100) {
            ..3 if !self.finishing => self.steps.extend([Step::Rename, Step::Init]),
            roll => self.steps.push_back(Step::End { commit: self.finishing || roll >= 25 }),
        }
    }

    fn send_next(&mut self, cx: &Context, image: &Image) {
        let Some(coordinator) = partition(image, TRANSACTION_TOPIC, 0) else { return };
        let (producer, v2, transactional_id) = (self.producer, self.v2, Arc::clone(&self.transactional_id));
        let to_coordinator = |body| {
            (
                coordinator,
                TransactionRequest::Coordinator(Request {
                    transactional_id: Arc::clone(&transactional_id),
                    body,
                }),
            )
        };
        let init = || to_coordinator(Body::Init { timeout_ms: TIMEOUT_MS, current: None });
        let request = match self.steps[0] {
            Step::Rename => {
                self.transactional_id = cx.next_id().to_string().into();
                return self.receive(cx, Ok(None));
            }
            Step::Init => init(),
            Step::Add(at) => to_coordinator(Body::Add {
                producer,
                partitions: vec![at],
                mode: AddMode::Explicit,
                min_coordinator_epoch: -1,
            }),
            Step::Write(at, record) => {
                let sequence = Sequence(*self.sequences.entry(at).or_default());
                let stamp = ProducerStamp { id: producer.id, epoch: producer.epoch, sequence };
                let transactional_id = Arc::clone(&transactional_id);
                let key = self.overwrites_keys.then(|| cx.range(0..KEYS) as u8);
                let write = TransactionalWrite { transactional_id, at, stamp, record, key, v2 };
                (at, TransactionRequest::Write(write))
            }
            Step::End { commit } => {
                if commit {
                    cx.transactions.borrow_mut().commit_requested(self.transaction);
                }
                to_coordinator(Body::End { producer, commit, v2 })
            }
        };
        self.call = self.send(cx, image, request);
        match (self.steps[0], cx.range(0..100)) {
            _ if self.finishing => {}
            // Another instance starts, which makes this one a zombie.
            (_, 0) => drop(self.send(cx, image, init())),
            (Step::Write(..), ..10) => self.abort_with_write_in_flight(cx),
            _ => {}
        }
    }

    fn abort_with_write_in_flight(&mut self, cx: &Context) {
        (self.call, self.steps) = (None, [Step::End { commit: false }].into());
        // Without a new epoch, the write could become part of the next transaction.
        if !self.v2 {
            self.steps.extend(cx.chance(50).then_some(Step::Rename).into_iter().chain([Step::Init]));
        }
    }

    fn send(
        &mut self,
        cx: &Context,
        image: &Image,
        (at, request): (TopicPartition, TransactionRequest),
    ) -> Option<(StreamId, Mono)> {
        let leader = *self.leaders.entry(at).or_insert(image.partition(at)?.leader?);
        let (stream, expires) = (StreamId(cx.next_id()), cx.now().after(ms(700)));
        cx.send(
            Node::Broker(leader),
            Message::TransactionRequest { stream, expires, request: Box::new(request) },
        );
        Some((stream, expires))
    }

    fn receive(&mut self, cx: &Context, result: TransactionResult) {
        let next = match result {
            Ok(next) => next,
            Err(
                ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerEpoch
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::InvalidTxnState
                | ErrorCode::TransactionAbortable,
            ) => {
                self.steps = [Step::Init].into();
                return;
            }
            Err(_) => return self.leaders.clear(),
        };
        if let Some(next) = next.filter(|next| *next != self.producer) {
            self.producer = next;
            self.sequences.clear();
        }
        match self.steps.pop_front() {
            Some(Step::Write(at, _)) => *self.sequences.entry(at).or_default() += 1,
            Some(Step::End { commit: true }) => {
                cx.transactions.borrow_mut().committed(self.transaction);
                self.finished = self.finishing;
            }
            _ => {}
        }
    }
}
