//! One shard, its log and its clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use minikafka_coordinator::{
    Append, Content, LeaderLog, Output, PartitionLog, Shard, ShardConfig, ShardError,
};
use minikafka_group::{Body, Caller, GroupConfig, Groups, Request, Response};
use minikafka_metadata::{self as metadata, Image, PartitionState, Position};
use minikafka_model::batch::{BatchBuilder, BatchHeader, CompressionType, Records};
use minikafka_model::config::{Given, Source, resolve};
use minikafka_model::group::{GroupStatus, RebalanceCause, WaitKind};
use minikafka_model::{
    BrokerId, ClusterId, ErrorCode, LeaderEpoch, MetadataOffset, Mono, Now, Offset, PartitionIndex, Term,
    TopicId, TopicPartition, Uuid, WallMs,
};

/// The id of the topic `t`, which has six partitions.
pub(crate) const TOPIC: Uuid = Uuid(100);
/// The shard's partition, which the metadata lacks unless a test adds it.
const SHARD: TopicPartition = TopicPartition { topic: TopicId(Uuid(99)), partition: PartitionIndex(0) };

#[derive(Default)]
pub(crate) struct MemoryLog {
    pub(crate) records: BTreeMap<i64, (Bytes, Option<Bytes>)>,
    /// The transactional batches and markers, by their first offset.
    transactional: BTreeMap<i64, Bytes>,
    pub(crate) end: i64,
    pub(crate) epoch: i32,
    /// Keeps the high watermark from following the log end.
    pub(crate) frozen_at: Option<i64>,
    pub(crate) broken: bool,
    pub(crate) awaits_checkpoint: bool,
    pub(crate) appends: usize,
    pub(crate) max_batch_bytes: Option<usize>,
    pub(crate) segment_bytes: Option<usize>,
}

impl MemoryLog {
    pub(crate) fn push(&mut self, key: Bytes, value: Option<Bytes>) {
        self.records.insert(self.end, (key, value));
        self.end += 1;
    }

    /// Removes the records that a later one replaces, if `select` returns true.
    pub(crate) fn compact(&mut self, mut select: impl FnMut() -> bool) {
        let latest: BTreeMap<_, _> =
            self.records.iter().map(|(offset, it)| (it.0.clone(), *offset)).collect();
        self.records.retain(|offset, (key, _)| latest[key] == *offset || !select());
    }
}

impl PartitionLog for MemoryLog {
    fn leader(&self) -> Option<LeaderLog> {
        let high_watermark = Offset(self.frozen_at.unwrap_or(self.end));
        Some(LeaderLog {
            at: SHARD,
            epoch: LeaderEpoch(self.epoch),
            current_leader: (BrokerId(1), LeaderEpoch(self.epoch)),
            high_watermark,
            end: Offset(self.end),
            max_batch_bytes: self.max_batch_bytes.unwrap_or(1 << 20),
            segment_bytes: self.segment_bytes.unwrap_or(1 << 20),
        })
    }

    fn read(&mut self, from: Offset) -> Result<Bytes, ShardError> {
        let Some((offset, (key, value))) = self.records.range(from.0..).next() else {
            return Ok(Bytes::new());
        };
        if let Some(batch) = self.transactional.get(offset) {
            return Ok(batch.clone());
        }
        let mut batch = BatchBuilder::new();
        batch.push(0, Some(key), value.as_deref(), &[]);
        let batch = batch.finish(CompressionType::None, None).unwrap();
        Ok([&offset.to_be_bytes(), &batch[8..]].concat().into())
    }

    fn append(&mut self, append: Append) -> Result<(), ShardError> {
        if self.broken {
            return Err(ShardError::LogChanged);
        }
        if self.awaits_checkpoint {
            return Err(ShardError::AwaitsCheckpoint(Box::new(append)));
        }
        assert_eq!((append.epoch.0, append.offset.0), (self.epoch, self.end));
        self.appends += 1;
        let batch = match append.content {
            Content::Records(batch) => batch,
            Content::Marker(marker, _) => marker.to_batch(WallMs(0)).into_bytes(),
        };
        if BatchHeader::parse(&batch).unwrap().is_transactional() {
            self.transactional.insert(self.end, [&self.end.to_be_bytes(), &batch[8..]].concat().into());
        }
        Records::of(&batch).unwrap().map(Result::unwrap).for_each(|it| self.push(it.key.unwrap(), it.value));
        Ok(())
    }
}

pub(crate) struct Fixture {
    pub(crate) shard: Shard<Groups, usize>,
    pub(crate) log: MemoryLog,
    pub(crate) image: Image,
    /// The group id and the API version of the next requests.
    pub(crate) group: String,
    pub(crate) version: i16,
    /// How far the wall clock has jumped.
    pub(crate) skew_ms: i64,
    clock: Mono,
    responses: Vec<Option<Result<Response, ErrorCode>>>,
}

impl Fixture {
    pub(crate) fn new(settings: &[(&str, &str)]) -> Fixture {
        let mut all = BTreeMap::from([
            ("group.initial.rebalance.delay.ms", "0"),
            ("group.consumer.assignment.interval.ms", "0"),
        ]);
        all.extend(settings.iter().copied());
        let given = all.into_iter().map(|(key, value)| Given {
            key: key.into(),
            value: value.into(),
            source: Source::CommandLine,
        });
        let machine = Arc::new(GroupConfig::new(BrokerId(1), Arc::new(resolve(given).resolved)));
        let mut fixture = Fixture {
            shard: Shard::new(ShardConfig {
                machine,
                write_timeout: Duration::from_secs(5),
                seed: 1,
                seeded: None,
            }),
            log: MemoryLog::default(),
            image: Image::empty(ClusterId("test".into())),
            group: "g".into(),
            version: 9,
            skew_ms: 0,
            clock: Mono(0),
            responses: Vec::new(),
        };
        fixture.create_topic("t", TOPIC, 6);
        fixture.advance(0);
        fixture
    }

    pub(crate) fn apply(&mut self, record: metadata::Record) {
        let offset = MetadataOffset(self.image.offset().map_or(1, |it| it.0 + 1));
        self.image.apply(Position { offset, term: Term(1) }, &[record]).unwrap();
    }

    pub(crate) fn create_topic(&mut self, name: &str, id: Uuid, partitions: i32) {
        self.apply(metadata::Record::Topic { id: TopicId(id), name: name.into() });
        (0..partitions).for_each(|index| self.add_partition(id, index));
    }

    pub(crate) fn add_partition(&mut self, id: Uuid, index: i32) {
        let state = PartitionState {
            leader: None,
            ..PartitionState::created(vec![BrokerId(1)], vec![None], vec![BrokerId(1)])
        };
        self.apply(metadata::Record::Partition {
            at: TopicPartition { topic: TopicId(id), partition: PartitionIndex(index) },
            state,
        });
    }

    /// Adds the shard's partition to the metadata. Its replica does not learn of that.
    pub(crate) fn elect(&mut self, leader: Option<BrokerId>, leader_epoch: LeaderEpoch) {
        let replicas = vec![leader.unwrap_or(BrokerId(1))];
        let state = PartitionState {
            leader,
            leader_epoch,
            ..PartitionState::created(replicas.clone(), vec![None], replicas)
        };

        let position = Position { offset: self.image.offset().unwrap().next(), term: Term(1) };
        let topic = metadata::Record::Topic { id: SHARD.topic, name: "__consumer_offsets".into() };
        self.image.draft(position, &topic).unwrap();
        self.image.draft(position, &metadata::Record::Partition { at: SHARD, state }).unwrap();
        self.image.advance(position);
    }

    fn now(&self) -> Now {
        Now { mono: self.clock, wall: WallMs(1000 + self.clock.0 as i64 / 1000 + self.skew_ms) }
    }

    pub(crate) fn poll(&mut self) {
        self.shard.poll(self.now(), &self.image, &mut self.log);
        for output in self.shard.outputs() {
            if let Output::Respond(call, result) = output {
                assert_eq!(self.responses[call].replace(result), None);
            }
        }
    }

    /// Lets time pass. Later polls happen only when the shard asks for them.
    pub(crate) fn advance(&mut self, seconds: u64) {
        let end = self.clock.after(Duration::from_secs(seconds));
        self.poll();
        while let Some(wake) = self.shard.next_wake().filter(|wake| *wake <= end) {
            self.clock = self.clock.max(wake);
            self.poll();
        }
        self.clock = end;
    }

    pub(crate) fn fail_over(&mut self) {
        self.log.epoch += 1;
        self.advance(0);
    }

    pub(crate) fn send(&mut self, body: Body) -> usize {
        let caller = Caller {
            client_id: "client".into(),
            address: [127, 0, 0, 1].into(),
            version: self.version,
            requester: None,
        };
        let call = self.responses.len();
        self.responses.push(None);
        let is_checked = matches!(body, Body::TransactionalCommit(..) | Body::Marker { .. });
        let request = Request { group_id: self.group.clone(), caller, body };
        if is_checked {
            self.shard.submit_and_append(self.now(), &self.image, &mut self.log, call, request);
        } else {
            self.shard.submit(self.now(), &self.image, call, request);
        }
        call
    }

    pub(crate) fn is_waiting(&mut self, call: usize) -> bool {
        self.advance(0);
        self.responses[call].is_none()
    }

    #[track_caller]
    pub(crate) fn result(&mut self, call: usize) -> Result<Response, ErrorCode> {
        self.advance(0);
        self.responses[call].clone().expect("the request has completed")
    }

    #[track_caller]
    pub(crate) fn call<T: TryFrom<Response, Error = ErrorCode>>(
        &mut self,
        body: Body,
    ) -> Result<T, ErrorCode> {
        let call = self.send(body);
        self.result(call)?.try_into()
    }

    pub(crate) fn groups(&self) -> &Groups {
        self.shard.machine().unwrap()
    }

    pub(crate) fn status(&self) -> GroupStatus {
        self.groups().status(&self.group, self.clock).expect("the group exists")
    }

    pub(crate) fn last_cause(&self) -> RebalanceCause {
        self.status().rebalances.last().unwrap().cause
    }

    pub(crate) fn waits(&self) -> Vec<(WaitKind, String, u64)> {
        self.status()
            .waits
            .into_iter()
            .map(|it| (it.kind, it.member_id.unwrap_or_default(), it.remaining_ms))
            .collect()
    }
}
