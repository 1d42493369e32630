//! Runs the real group coordinator on a log in memory. When it moves, it loads that log again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use minikafka_coordinator::{
    Append, Content, LeaderLog, Output, PartitionLog, Shard, ShardConfig, ShardError,
};
use minikafka_group::{Body, Caller, GroupConfig, Groups, Request, Response};
use minikafka_metadata::{Image, PartitionState, Position, Record, RegisterBroker};
use minikafka_model::batch::BatchHeader;
use minikafka_model::config::{Given, Source, resolve};
use minikafka_model::{
    BrokerEpoch, BrokerId, ClusterId, ErrorCode, IncarnationId, LeaderEpoch, MetadataOffset, Mono, Now,
    Offset, PartitionIndex, Term, TopicId, TopicPartition, Uuid, WallMs,
};
use minikafka_wire::describe_groups::DescribedGroup;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::transactions::TransactionCoordinator;
use super::world::World;

pub(super) const GROUP: &str = "g";
/// Under both protocols.
pub(super) const SESSION_MS: &str = "10000";

/// The group's partition of `__consumer_offsets`.
pub(super) const OFFSETS: TopicPartition =
    TopicPartition { topic: TopicId(Uuid(99)), partition: PartitionIndex(0) };

type Reply = Result<Response, ErrorCode>;

#[derive(Default)]
pub(super) struct MemoryLog {
    batches: BTreeMap<Offset, Bytes>,
    end: i64,
    pub(super) epoch: i32,
}

impl PartitionLog for MemoryLog {
    fn leader(&self) -> Option<LeaderLog> {
        Some(LeaderLog {
            at: TopicPartition { topic: TopicId(Uuid::ZERO), partition: PartitionIndex(0) },
            epoch: LeaderEpoch(self.epoch),
            current_leader: (BrokerId(1), LeaderEpoch(self.epoch)),
            high_watermark: Offset(self.end),
            end: Offset(self.end),
            max_batch_bytes: 1 << 20,
            segment_bytes: 1 << 20,
        })
    }

    fn read(&mut self, from: Offset) -> Result<Bytes, ShardError> {
        Ok(self.batches.range(from..).flat_map(|(_, batch)| batch.iter().copied()).collect())
    }

    fn append(&mut self, append: Append) -> Result<(), ShardError> {
        let batch = match append.content {
            Content::Records(batch) => batch,
            Content::Marker(marker, _) => marker.to_batch(WallMs(0)).bytes().clone(),
        };
        let batch = Bytes::from([&self.end.to_be_bytes(), &batch[8..]].concat());
        self.batches.insert(Offset(self.end), batch.clone());
        self.end = BatchHeader::parse(&batch)?.next_offset().0;
        Ok(())
    }
}

pub(super) struct Coordinator {
    pub(super) broker: i32,
    shard: Shard<Groups, oneshot::Sender<Reply>>,
    log: MemoryLog,
    pub(super) image: Image,
    /// The same broker coordinates all transactions.
    pub(super) transactions: TransactionCoordinator,
}

impl Coordinator {
    pub(super) fn new() -> Coordinator {
        let given = [
            ("group.initial.rebalance.delay.ms", "300"),
            ("group.consumer.heartbeat.interval.ms", "2000"),
            ("group.consumer.min.heartbeat.interval.ms", "2000"),
            ("group.share.heartbeat.interval.ms", "2000"),
            ("group.share.min.heartbeat.interval.ms", "2000"),
            ("group.consumer.session.timeout.ms", SESSION_MS),
            ("group.consumer.min.session.timeout.ms", SESSION_MS),
        ]
        .map(|(key, value)| Given {
            key: key.into(),
            value: value.into(),
            source: Source::CommandLine,
        });
        let config = ShardConfig {
            machine: Arc::new(GroupConfig::new(BrokerId(1), Arc::new(resolve(given).resolved))),
            write_timeout: Duration::from_secs(5),
            seed: fastrand::u64(..),
            seeded: None,
        };
        let mut coordinator = Coordinator {
            broker: 1,
            shard: Shard::new(config),
            log: MemoryLog::default(),
            image: Image::empty(ClusterId("simulation".into())),
            transactions: TransactionCoordinator::new(),
        };
        // A marker is sent only to a partition with a leader. The image has this one for all.
        coordinator.apply(Record::RegisterBroker(RegisterBroker {
            broker: BrokerId(1),
            epoch: BrokerEpoch(1),
            incarnation: IncarnationId(Uuid(1)),
            listeners: Vec::new(),
            rack: None,
            log_dirs: Vec::new(),
            fenced: false,
            in_controlled_shutdown: false,
        }));
        coordinator.create_topic("__consumer_offsets", OFFSETS.topic.0);
        coordinator.add_partition(OFFSETS.topic.0, 0);
        coordinator
    }

    fn apply(&mut self, record: Record) {
        let offset = MetadataOffset(self.image.offset().map_or(1, |it| it.0 + 1));
        self.image.apply(Position { offset, term: Term(1) }, &[record]).expect("valid metadata");
    }

    pub(super) fn create_topic(&mut self, name: &str, id: Uuid) {
        self.apply(Record::Topic { id: TopicId(id), name: name.into() });
    }

    pub(super) fn delete_topic(&mut self, id: Uuid) {
        self.apply(Record::RemoveTopic { id: TopicId(id) });
    }

    pub(super) fn describe(&self) -> DescribedGroup {
        let group =
            self.shard.machine().and_then(|groups| groups.describe_classic(GROUP).map_err(|(code, _)| code));
        group.unwrap_or_else(|code| DescribedGroup { error_code: code.code(), ..Default::default() })
    }

    pub(super) fn add_partition(&mut self, topic: Uuid, index: usize) {
        let state = PartitionState::created(vec![BrokerId(1)], vec![None], vec![BrokerId(1)]);
        let at = TopicPartition { topic: TopicId(topic), partition: PartitionIndex(index as i32) };
        self.apply(Record::Partition { at, state });
    }

    /// The next poll loads the log again, which starts all sessions again.
    pub(super) fn move_to(&mut self, broker: i32) {
        self.broker = broker;
        self.log.epoch += 1;
        self.shard.resign();
        self.transactions.resign();
    }
}

impl World {
    pub(super) fn now(&self) -> Now {
        let elapsed = self.started.elapsed();
        Now { mono: Mono(0).after(elapsed), wall: WallMs(elapsed.as_millis() as i64) }
    }

    pub(super) fn poll_coordinator(&mut self) {
        if self.down_until > Instant::now() {
            return;
        }
        let now = self.now();
        let Coordinator { shard, log, image, .. } = &mut self.coordinator;
        shard.poll(now, image, log);
        for output in shard.outputs() {
            if let Output::Respond(reply, result) = output {
                // Its connection may be gone.
                let _ = reply.send(result);
            }
        }
    }

    /// The reply is ready at once, except for a JoinGroup or SyncGroup.
    pub(super) fn submit(
        &mut self,
        broker: i32,
        client: &str,
        version: i16,
        body: Body,
    ) -> oneshot::Receiver<Reply> {
        let (reply, receiver) = oneshot::channel();
        if broker != self.coordinator.broker || self.down_until > Instant::now() {
            reply.send(Err(ErrorCode::NotCoordinator)).expect("the receiver is here");
            return receiver;
        }

        let caller = Caller { client_id: client.to_owned(), version, ..Caller::broker() };
        let request = Request { group_id: GROUP.to_owned(), caller, body };
        self.poll_coordinator();
        let now = self.now();
        self.coordinator.shard.submit(now, &self.coordinator.image, reply, request);
        self.poll_coordinator();
        receiver
    }

    /// Submits a broker's own request, whose reply is ready at once.
    pub(super) fn call_coordinator<T>(&mut self, body: Body) -> Result<T, ErrorCode>
    where
        T: TryFrom<Response, Error = ErrorCode>,
    {
        let mut reply = self.submit(self.coordinator.broker, "", 0, body);
        reply.try_recv().expect("it is committed")?.try_into()
    }
}
