//! Consumer groups whose members come and go while they read and commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use minikafka_client::{
    Client, CommittedOffset, Error, ErrorCode, Group, GroupConsumer, Rebalance, RebalanceKind, TopicPartition,
};
use minikafka_history::{GroupHistory, GroupOffsets};
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::recorder::{GroupRecord, Recorder};
use crate::topics::ARCHIVE;

/// Each group with the setting that selects its protocol.
pub(super) const GROUPS: [(&str, (&str, &str)); 3] = [
    ("eager", ("partition.assignment.strategy", "range")),
    ("cooperative", ("partition.assignment.strategy", "cooperative-sticky")),
    ("consumer", ("group.protocol", "consumer")),
];
pub(super) const MEMBERS: usize = 2;
pub(super) const SETTINGS: [(&str, &str); 6] = [
    ("auto.offset.reset", "earliest"),
    ("enable.auto.commit", "false"),
    // Fewer and larger fetches leave the CPU to the nodes.
    ("fetch.min.bytes", "65536"),
    ("heartbeat.interval.ms", "300"),
    ("max.poll.interval.ms", "10000"),
    ("session.timeout.ms", "2000"),
];

const COMMIT_INTERVAL: Duration = Duration::from_millis(400);
/// The range of the random time for which a member stays in its group.
const LIFETIME_MS: std::ops::Range<u64> = 2_000..15_000;

/// Runs the members of one group, and adds what they observe to the group's history.
#[derive(Clone)]
pub(super) struct GroupContext {
    recorder: Arc<Mutex<Recorder>>,
    /// The index of the group in the recorder.
    slot: usize,
}

impl GroupContext {
    /// Adds an empty history for the group to the recorder.
    pub(super) fn register(recorder: Arc<Mutex<Recorder>>, name: &'static str) -> Self {
        let slot = recorder.lock().groups.len();
        recorder.lock().groups.push(GroupRecord {
            name,
            history: GroupHistory::new(name),
            fetched: GroupOffsets::new(),
        });
        Self { recorder, slot }
    }

    /// Runs one member after another, each for a random time.
    pub(super) async fn run(self, client: Client) {
        loop {
            let context = self.clone();
            let builder = client
                .group_consumer()
                .on_rebalance(move |event, group| context.clone().on_rebalance(event, group));
            let mut consumer = match builder.subscribe([ARCHIVE]) {
                Ok(consumer) => consumer,
                Err(error) => return self.record_error(&error),
            };
            let group = consumer.group();
            let commit = async {
                loop {
                    sleep(COMMIT_INTERVAL).await;
                    // Fetch the committed offsets first. A new commit would overwrite them, and hide a loss
                    // of the previous one.
                    self.fetch_committed(&group).await;
                    self.commit(&group).await;
                }
            };
            tokio::select! {
                () = self.read(&mut consumer) => return,
                () = commit => {}
                () = sleep(Duration::from_millis(rand::random_range(LIFETIME_MS))) => {}
            }
            consumer.close().await.unwrap_or_else(|error| self.record_error(&error));
        }
    }

    async fn read(&self, consumer: &mut GroupConsumer) {
        while let Some(item) = consumer.next().await {
            match item {
                Ok(record) => {
                    self.recorder.lock().groups[self.slot]
                        .history
                        .consumed(record.partition.0, record.offset);
                }
                Err(error) => self.record_error(&error),
            }
        }
    }

    /// Records a member's new assignment, or commits before its partitions are revoked.
    async fn on_rebalance(self, event: Rebalance, group: Group) {
        match (event.kind, group.member_id()) {
            (RebalanceKind::Assigned, Some(member)) => {
                let Recorder { groups, verdict, .. } = &mut *self.recorder.lock();
                verdict.group_assignments += 1;
                for (_, partition) in group.positions().assigned() {
                    groups[self.slot].history.owns(&member, event.generation, partition);
                }
            }
            (RebalanceKind::Revoked, _) => self.commit(&group).await,
            _ => {}
        }
    }

    /// Commits the member's positions, and records the offsets that were acknowledged.
    async fn commit(&self, group: &Group) {
        match group.commit().await {
            Ok(offsets) => {
                let Recorder { groups, verdict, .. } = &mut *self.recorder.lock();
                verdict.group_commits += u64::from(!offsets.is_empty());
                for (partition, offset) in by_partition(offsets) {
                    groups[self.slot].history.committed(partition, offset);
                }
            }
            Err(error) => match error.kafka_code() {
                // These errors are expected when a commit races with a rebalance.
                Some(
                    ErrorCode::UnknownMemberId
                    | ErrorCode::IllegalGeneration
                    | ErrorCode::RebalanceInProgress,
                ) => {}
                _ => self.record_error(&error),
            },
        }
    }

    /// Fetches the group's committed offsets, which the history compares with the commits that were
    /// acknowledged before.
    async fn fetch_committed(&self, group: &Group) {
        let before = self.recorder.lock().groups[self.slot].history.acknowledged();
        match group.committed().await {
            Ok(offsets) => {
                let record = &mut self.recorder.lock().groups[self.slot];
                record.fetched = by_partition(offsets);
                record.history.fetched(&before, &record.fetched);
            }
            Err(error) => self.record_error(&error),
        }
    }

    /// Records an error as a finding, unless it is retriable.
    fn record_error(&self, error: &Error) {
        if !error.is_retriable() {
            self.recorder.lock().verdict.fatal_client_errors.add(1, error);
        }
    }
}

fn by_partition(offsets: BTreeMap<TopicPartition, CommittedOffset>) -> GroupOffsets {
    offsets.into_iter().map(|((_, partition), committed)| (partition, committed.offset)).collect()
}
