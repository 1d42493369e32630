//! One shard with one transactional id, its log and its clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use minikafka_coordinator::{
    Append, Content, LeaderLog, Output, PartitionLog, Shard, ShardConfig, ShardError,
};
use minikafka_metadata::{Image, PartitionState, Position, Record};
use minikafka_model::batch::{BatchBuilder, BatchHeader, CompressionType};
use minikafka_model::{
    BrokerId, ClusterId, ErrorCode, LeaderEpoch, MetadataOffset, Mono, Now, Offset, PartitionIndex,
    ProducerId, Term, TopicId, TopicPartition, Uuid, WallMs,
};
use minikafka_transaction::{
    AddMode, Body, MarkerWrite, Producer, Request, Response, TransactionConfig, TransactionEvent,
    TransactionState, Transactions,
};
use minikafka_wire::embedded;
use minikafka_wire::transaction_state::{TransactionKey, TransactionValue};

/// The topic has two partitions.
pub(crate) const TOPIC: TopicId = TopicId(Uuid(100));
const ID: &str = "id";
/// The shard's partition, which the metadata lacks unless a test adds it.
const SHARD: TopicPartition = TopicPartition { topic: TopicId(Uuid(101)), partition: PartitionIndex(0) };

#[derive(Default)]
pub(crate) struct MemoryLog {
    batches: BTreeMap<i64, Bytes>,
    pub(crate) end: i64,
    epoch: i32,
    /// Keeps the high watermark from following the log end.
    pub(crate) frozen_at: Option<i64>,
}

impl MemoryLog {
    fn push(&mut self, batch: &Bytes) {
        self.batches.insert(self.end, [&self.end.to_be_bytes(), &batch[8..]].concat().into());
        self.end += i64::from(BatchHeader::parse(batch).unwrap().count);
    }
}

impl PartitionLog for MemoryLog {
    fn leader(&self) -> Option<LeaderLog> {
        let end = Offset(self.end);
        let high_watermark = Offset(self.frozen_at.unwrap_or(self.end));
        Some(LeaderLog {
            at: SHARD,
            epoch: LeaderEpoch(self.epoch),
            current_leader: (BrokerId(1), LeaderEpoch(self.epoch)),
            high_watermark,
            end,
            max_batch_bytes: 1 << 20,
            segment_bytes: 1 << 20,
        })
    }

    fn read(&mut self, from: Offset) -> Result<Bytes, ShardError> {
        Ok(self.batches.get(&from.0).cloned().unwrap_or_default())
    }

    fn append(&mut self, append: Append) -> Result<(), ShardError> {
        let Content::Records(batch) = append.content else { panic!("the state log has no markers") };
        self.push(&batch);
        Ok(())
    }
}

pub(crate) fn init(current: Option<Producer>) -> Body {
    Body::Init { timeout_ms: 60_000, current }
}

pub(crate) fn add(producer: Producer, mode: AddMode, indexes: &[i32]) -> Body {
    let partitions = indexes.iter().map(|it| TopicPartition { topic: TOPIC, partition: PartitionIndex(*it) });
    Body::Add { producer, partitions: partitions.collect(), mode, min_coordinator_epoch: -1 }
}

pub(crate) struct Fixture {
    pub(crate) log: MemoryLog,
    shard: Shard<Transactions, usize>,
    image: Image,
    v2: bool,
    clock: Mono,
    markers: Vec<MarkerWrite>,
    responses: Vec<Option<Result<Response, ErrorCode>>>,
}

impl Fixture {
    /// Returns a coordinator, and its first producer. Producer ids count from 1.
    pub(crate) fn new(v2: bool) -> (Fixture, Producer) {
        let ids = AtomicI64::new(1);
        let machine = TransactionConfig {
            max_timeout_ms: 60_000,
            id_expiration: Duration::from_secs(1000),
            max_hold: Duration::from_secs(1),
            marker_timeout: Duration::from_secs(10),
            producer_ids: Arc::new(move || Some(ProducerId(ids.fetch_add(1, Ordering::Relaxed)))),
        };
        let mut f = Fixture {
            log: MemoryLog::default(),
            shard: Shard::new(ShardConfig {
                machine,
                write_timeout: Duration::from_secs(5),
                seed: 1,
                seeded: None,
            }),
            image: Image::empty(ClusterId("test".into())),
            v2,
            clock: Mono(0),
            markers: Vec::new(),
            responses: Vec::new(),
        };
        f.set_leaders(&[Some(1), Some(1)]);
        let producer = f.init(None).unwrap();
        (f, producer)
    }

    /// Replaces the metadata. Without partitions there is no topic.
    pub(crate) fn set_leaders(&mut self, leaders: &[Option<i32>]) {
        let mut records =
            Vec::from_iter(leaders.first().map(|_| Record::Topic { id: TOPIC, name: "t".into() }));
        for (index, leader) in (0..).zip(leaders) {
            let replicas = vec![BrokerId(leader.unwrap_or(1))];
            let state = PartitionState {
                leader: leader.map(BrokerId),
                ..PartitionState::created(replicas.clone(), vec![None], replicas)
            };
            records.push(Record::Partition {
                at: TopicPartition { topic: TOPIC, partition: PartitionIndex(index) },
                state,
            });
        }
        let offset = MetadataOffset(self.image.offset().map_or(1, |it| it.0 + 1));
        self.image = Image::empty(ClusterId("test".into()));
        let position = Position { offset, term: Term(1) };
        records.iter().for_each(|record| self.image.draft(position, record).unwrap());
        self.image.advance(position);
        self.advance(0);
    }

    /// Gives the shard's partition another leader in the metadata. Its replica does not learn of that.
    pub(crate) fn elect_successor(&mut self) {
        let replicas = vec![BrokerId(2)];
        let state = PartitionState {
            leader_epoch: LeaderEpoch(self.log.epoch + 1),
            ..PartitionState::created(replicas.clone(), vec![None], replicas)
        };

        let position = Position { offset: self.image.offset().unwrap().next(), term: Term(1) };
        self.image
            .draft(position, &Record::Topic { id: SHARD.topic, name: "__transaction_state".into() })
            .unwrap();
        self.image.draft(position, &Record::Partition { at: SHARD, state }).unwrap();
        self.image.advance(position);
    }

    /// Loads a producer in the last epoch that a client can have.
    pub(crate) fn exhaust_epochs(&mut self) -> Producer {
        let value = TransactionValue {
            producer_id: 1,
            producer_epoch: 32766,
            timeout_ms: 60_000,
            ..Default::default()
        };
        let key = embedded::encode(&TransactionKey { transactional_id: ID.into() }, 0, false).unwrap();
        let mut batch = BatchBuilder::new();
        batch.push(0, Some(&key), Some(&embedded::encode(&value, 0, false).unwrap()), &[]);
        self.log.push(&batch.finish(CompressionType::None, None).unwrap());
        self.fail_over();
        Producer::new(1, 32766)
    }

    fn now(&self) -> Now {
        Now { mono: self.clock, wall: WallMs(self.clock.0 as i64 / 1000) }
    }

    /// Lets time pass. Later polls happen only when the shard asks for them.
    pub(crate) fn advance(&mut self, seconds: u64) {
        let end = self.clock.after(Duration::from_secs(seconds));
        let mut next = Some(self.clock);
        while let Some(wake) = next.filter(|wake| *wake <= end) {
            self.clock = self.clock.max(wake);
            self.shard.poll(self.now(), &self.image, &mut self.log);
            next = self.shard.next_wake();
        }
        self.clock = end;
        for output in self.shard.outputs() {
            match output {
                Output::Respond(call, result) => assert_eq!(self.responses[call].replace(result), None),
                Output::Event(TransactionEvent::WriteMarker(write)) => self.markers.push(write),
                _ => {}
            }
        }
    }

    pub(crate) fn fail_over(&mut self) {
        self.log.epoch += 1;
        self.markers.clear();
        self.advance(0);
    }

    pub(crate) fn send(&mut self, body: Body) -> usize {
        let call = self.responses.len();
        self.responses.push(None);
        self.shard.submit(self.now(), &self.image, call, Request { transactional_id: ID.into(), body });
        self.advance(0);
        call
    }

    pub(crate) fn is_waiting(&self, call: usize) -> bool {
        self.responses[call].is_none()
    }

    pub(crate) fn result(&self, call: usize) -> Result<Response, ErrorCode> {
        self.responses[call].clone().expect("the request has completed")
    }

    pub(crate) fn call(&mut self, body: Body) -> Result<Response, ErrorCode> {
        let call = self.send(body);
        self.result(call)
    }

    pub(crate) fn init(&mut self, current: Option<Producer>) -> Result<Producer, ErrorCode> {
        self.call(init(current))?.producer()
    }

    pub(crate) fn add(&mut self, producer: Producer, indexes: &[i32]) -> Result<(), ErrorCode> {
        let mode = if self.v2 { AddMode::Implicit } else { AddMode::Explicit };
        self.call(add(producer, mode, indexes))?.codes().map(drop)
    }

    pub(crate) fn end(&mut self, producer: Producer, commit: bool) -> Result<Producer, ErrorCode> {
        self.call(Body::End { producer, commit, v2: self.v2 })?.producer()
    }

    /// Takes the requested markers, of which there must be `N`.
    #[track_caller]
    pub(crate) fn markers<const N: usize>(&mut self) -> [MarkerWrite; N] {
        std::mem::take(&mut self.markers).try_into().unwrap()
    }

    pub(crate) fn report(&mut self, write: &MarkerWrite, code: ErrorCode) {
        self.send(write.clone().result(code).body);
    }

    /// Acknowledges the only requested marker, and returns its producer and outcome.
    #[track_caller]
    pub(crate) fn mark(&mut self) -> (Producer, bool) {
        let [write] = self.markers();
        self.report(&write, ErrorCode::None);
        (Producer { id: write.marker.producer, epoch: write.marker.epoch }, write.marker.commit)
    }

    pub(crate) fn state(&self) -> Option<TransactionState> {
        self.shard.machine().unwrap().get(ID).map(|it| it.state)
    }
}
