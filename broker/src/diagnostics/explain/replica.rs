//! This broker's report on one of its replicas, with a leader's view of the followers.

use std::time::Duration;

use minikafka_model::batch::BatchHeader;
use minikafka_model::{Mono, Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition};
use minikafka_node::{IoKind, spawn_named};
use minikafka_replication::{Progress, ReplicaStatus, RoleName, fetches_to_log_end};
use minikafka_report::{Fetching, FollowerDiagnostics, IsrChange, PartitionQuery, ReplicaDiagnostics, Role};
use minikafka_storage::{LogReader, ProducerVerdict};

use super::{Explainer, ms};
use crate::partition::Partition;

/// How long a query waits for the disk while it counts how many fetches a follower is behind.
const COUNT_TIMEOUT: Duration = Duration::from_millis(150);

impl Explainer {
    /// Describes the local replica of the queried partition.
    pub(super) fn replica(
        &self,
        hosted: &Partition,
        query: &PartitionQuery,
        now: Mono,
    ) -> ReplicaDiagnostics {
        let config = hosted.settings().replica.clone();
        let (status, _) = hosted.status(&self.metadata.load());

        // The log is left out if a slow disk holds up the replica's lock. It is not read if the disk is
        // stalled or slow.
        let log = hosted.try_lock().and_then(|it| {
            it.replica.log().map(|log| (log.reader(), producer_error(log.producers(), query)))
        });
        let (reader, producer_refused) = log.unzip();
        let is_disk_quick = || !hosted.is_stalled() && hosted.slow_time(IoKind::Read).is_none();
        let reader = if reader.is_some() && is_disk_quick() { reader } else { None };

        // A write that failed for lack of space is reported only while the problem lasts.
        let is_still_full = || !status.takes_writes || self.logs.shortage().is_some();
        let failed_write =
            if status.no_room.is_some() && is_still_full() { status.no_room.clone() } else { None };
        let isr_change = status
            .isr_change
            .as_ref()
            .map(|(wanted, since)| IsrChange { wanted: wanted.clone(), waits_ms: ms(now.since(*since)) });

        // A replica with a read-only log keeps its role, but is reported as offline.
        let is_online = status.offline_reason.is_none();
        let role = match status.role {
            RoleName::Leader if is_online => Role::Leader,
            RoleName::Follower if is_online => Role::Follower,
            RoleName::Leader | RoleName::Follower | RoleName::Offline => Role::Offline,
        };

        ReplicaDiagnostics {
            role,
            leader_epoch: status.leader_epoch,
            log_end: status.bounds.map(|bounds| bounds.log_end),
            high_watermark: status.bounds.map(|bounds| bounds.high_watermark),
            offline_because: status.offline_reason.clone().or(failed_write),
            needed: status.min_isr.unwrap_or(0),
            configured: config.min_insync_replicas,
            isr_change,
            followers: self.followers(hosted, &status, reader.as_ref(), now),
            isr_check_in_ms: status.next_isr_check.map(|at| ms(at.since(now))),
            lag_limit_ms: ms(config.lag_time_max),
            producer_refused: producer_refused.flatten(),
            fetching: match status.role {
                RoleName::Leader => self.slow_disk(hosted),
                RoleName::Follower => self.fetching(hosted.at, now),
                RoleName::Offline => None,
            },
            isr: status.isr,
        }
    }

    /// For a leader whose disk is slow, reports the longest write time in `append_ms`. The other fields stay
    /// empty.
    fn slow_disk(&self, hosted: &Partition) -> Option<Fetching> {
        let measured =
            [IoKind::Write, IoKind::Resize, IoKind::Sync].map(|kind| hosted.slow_time(kind).map(ms));
        let append_ms =
            measured.into_iter().flatten().chain(self.diagnostics.disk.injected_delay_ms()).max()?;
        Some(Fetching { append_ms, ..Fetching::default() })
    }

    /// Describes a leader's followers. Without `log`, `fetches_behind` is 0 for each.
    pub(super) fn followers(
        &self,
        hosted: &Partition,
        status: &ReplicaStatus,
        log: Option<&LogReader>,
        now: Mono,
    ) -> Vec<FollowerDiagnostics> {
        let follower = |(id, progress): &(_, Progress)| {
            let (stream, pace) = self.diagnostics.followers.snapshot(*id, now).unzip();
            let position = progress.acknowledged.or(status.bounds.map(|it| it.high_watermark));
            let fetches = log.and_then(|log| count_fetches(log, position?, pace?.max_bytes));

            let is_outside_isr = !status.isr.contains(id);
            FollowerDiagnostics {
                id: *id,
                log_end: progress.acknowledged,
                caught_up_ms_ago: progress.caught_up.map(|at| ms(now.since(at))),
                stream,
                pace: pace.unwrap_or_default(),
                reported_ms_ago: progress.asked.map(|at| ms(now.since(at))),
                fetches_behind: fetches.unwrap_or(0),
                joining: status.joining.contains(id),
                straggler_ms: status.straggler_waits.get(id).copied().map(ms),
                was_held: status.stragglers.contains(id),
                held_for_ms: status.held.get(id).map(|until| ms(until.since(now))),
                trend: is_outside_isr.then(|| hosted.history.lock().lag_trend(*id)).flatten(),
                throttle: is_outside_isr.then(|| self.throttle(hosted.at, *id)).flatten(),
            }
        };
        status.followers.iter().map(follower).collect()
    }

    fn fetching(&self, at: TopicPartition, now: Mono) -> Option<Fetching> {
        self.fetchers.fetching(at).map(|traffic| traffic.snapshot(now))
    }
}

/// Counts the fetches of `max_bytes` that it takes to get from `from` to the log end, or returns `None` after
/// [`COUNT_TIMEOUT`]. The log is read on another thread, because the calling thread may also serve the health
/// endpoints.
fn count_fetches(log: &LogReader, from: Offset, max_bytes: u64) -> Option<u64> {
    if from >= log.end_offset() {
        return Some(0);
    }
    let (sender, count) = std::sync::mpsc::channel();
    let log = log.clone();
    spawn_named("explain", move || sender.send(fetches_to_log_end(&log, from, max_bytes))).ok()?;
    count.recv_timeout(COUNT_TIMEOUT).ok()?
}

/// Returns the error that the producer's next batch would get from the idempotence checks.
fn producer_error(
    producers: &minikafka_storage::ProducerStates,
    query: &PartitionQuery,
) -> Option<(i16, String)> {
    let producer = query.producer;
    let header = BatchHeader {
        producer_id: Some(ProducerId(producer.producer_id?)),
        producer_epoch: ProducerEpoch(producer.producer_epoch.unwrap_or(0)),
        base_sequence: Sequence(producer.sequence.unwrap_or(0)),
        count: 1,
        last_offset_delta: 0,
        base_offset: Offset(0),
        size: 0,
        leader_epoch: None,
        crc: 0,
        attributes: 0,
        base_timestamp: -1,
        max_timestamp: -1,
    };
    match producers.validate(&header) {
        ProducerVerdict::Accept | ProducerVerdict::Duplicate(_) => None,
        ProducerVerdict::Refuse(refusal) => Some((refusal.code().code(), format!("{refusal}."))),
    }
}
