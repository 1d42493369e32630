//! Reads and locks records for a ShareFetch request, and waits if there are none.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::OptionFuture;
use minikafka_group::share::{FetchLimits, LogBatch, SessionPartition};
use minikafka_model::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use minikafka_replication::{AvailableBytes, ConsumerFetch, Isolation, NotServed, ReadLimit};
use minikafka_wire::share_fetch::{LeaderIdAndEpoch, PartitionResponse, ShareFetchRequest};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use super::fetch::MAX_WAIT;
use super::share_request::{Responses, ShareRequest};
use crate::kafka::offload::Offload;
use crate::kafka::response_budget::Reservation;
use crate::replica_manager::{Inspection, LogOffsets, PartitionWatcher, ReadRequest, ReadResult};

/// The read size before the size of a partition's records is known, and the smallest one after that.
const FIRST_READ_BYTES: usize = 1 << 20;
const MIN_READ_BYTES: usize = 16 << 10;
/// The `ShareAcquireMode` in which `MaxRecords` is a strict limit (KIP-1206).
const RECORD_LIMIT: i8 = 1;
/// How long a fetch leaves records to another one, which may be waiting for more bytes or for its connection.
const MAX_YIELD: Duration = Duration::from_millis(20);

/// Batches that have been read and not locked yet.
struct Read {
    leader_epoch: LeaderEpoch,
    from: Offset,
    batches: Vec<LogBatch>,
    bytes: usize,
    /// Whether the read stopped before the end of the log.
    has_more: bool,
    readable_end: Offset,
}

/// For each partition of a fetch that waits for `min_bytes`: the offset to read from, and the bytes after it.
type Counts = BTreeMap<TopicPartition, (Offset, AvailableBytes)>;

/// One pass over the partitions.
struct Round<'a> {
    share: &'a ShareRequest,
    limits: FetchLimits,
    /// What the request's `max_bytes` still allows.
    bytes_left: usize,
    /// The bytes that end the wait, which are no more than the response may have.
    min_bytes: usize,
    reservation: Reservation<'a>,
    /// Set if the budget has cut the last read short.
    is_shortened: bool,
    /// The high watermark to wait at, for each partition that was read.
    wait_at: Vec<(TopicPartition, Offset)>,
    /// Set if a position has moved although nothing was acquired.
    repeat: bool,
    /// Whether to acquire records although it is another member's turn.
    overtake: bool,
    /// Set if records were left to another member.
    has_yielded: bool,
    index_load: IndexLoad,
}

/// Whether a round may load the indexes of an old segment, which would block a network thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IndexLoad {
    Forbidden,
    /// The round has stopped at this partition, and must go on with it on the blocking pool.
    Needed(TopicPartition),
    Allowed,
}

/// A waiting fetch's claim to its turn.
struct Queued<'a>(&'a ShareRequest);

impl<'a> Queued<'a> {
    fn new(share: &'a ShareRequest) -> Queued<'a> {
        share.shares.update(|leader, _| leader.enqueue(&share.key));
        Queued(share)
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.0.shares.update(|leader, _| leader.dequeue(&self.0.key));
    }
}

/// Returns the partitions that have acquired records or an error, at most `max_wait_ms` after `arrived`.
pub(super) async fn read(
    share: &ShareRequest,
    partitions: &[TopicPartition],
    request: &ShareFetchRequest,
    arrived: Instant,
    offload: &Offload,
) -> Responses {
    if partitions.is_empty() || request.max_records <= 0 {
        return Responses::new();
    }
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(MAX_WAIT);
    let deadline = arrived + wait;
    // A fetch gets its first batch whatever its size, unless it allows no bytes at all.
    if request.max_bytes <= 0 {
        sleep_until(deadline).await;
        return Responses::new();
    }
    start_loads(share, partitions);
    let mut watcher = share.fetch.replicas.watch_partitions();
    let mut counts = Counts::new();
    let mut queued = None;
    let mut yield_until = None;
    loop {
        // Members that share a quota would add up their throttle times, until no acknowledgement is in time.
        if share.charge(0) > 0 {
            return Responses::new();
        }
        let (sender, moved) = oneshot::channel();
        let is_open = share.shares.update(|leader, _| leader.park(&share.key, sender));
        let (mut round, is_last) = (Round::new(share, request), !is_open || Instant::now() >= deadline);
        round.overtake = is_last || yield_until.is_some_and(|until| Instant::now() >= until);
        let min_bytes = round.min_bytes;
        let acquire = || {
            let is_ready = is_last
                || min_bytes <= 1
                || round.has_bytes(partitions, min_bytes, &mut counts, &mut watcher);
            let responses = if is_ready { round.acquire_all(partitions) } else { Responses::new() };
            // A fetch that waits holds nothing of the budget.
            round.reservation.keep(0);
            responses
        };
        let mut responses = offload.run_reads(acquire).await;
        if let IndexLoad::Needed(first) = round.index_load {
            responses.extend(offload.run_large_reads(|| round.resume_at(first, partitions)).await);
        }
        if is_last || !responses.is_empty() {
            return responses;
        }
        queued.get_or_insert_with(|| Queued::new(share));
        yield_until = round
            .has_yielded
            .then(|| yield_until.unwrap_or_else(|| deadline.min(Instant::now() + MAX_YIELD)));
        let is_parked =
            !round.repeat && round.wait_at.iter().all(|(at, position)| watcher.park(*at, *position));
        tokio::select! {
            Some(()) = OptionFuture::from((!is_parked).then(tokio::task::yield_now)) => {}
            () = watcher.changed() => {}
            // Another fetch of this session has replaced this one.
            moved = moved => if moved.is_err() {
                return Responses::new();
            },
            () = sleep_until(yield_until.unwrap_or(deadline)) => {}
        }
    }
}

/// The first load decides where `latest` is. It must not wait until busier partitions or a quota let a fetch
/// reach the partition, or the records written meanwhile would be skipped. A read reports the errors.
fn start_loads(share: &ShareRequest, partitions: &[TopicPartition]) {
    let ShareRequest { key, settings, shares, .. } = share;
    for at in shares.update(|leader, _| leader.unloaded(key, partitions)) {
        if let Ok(since) = share.check(at).and_then(|()| shares.leader_since(at)) {
            _ = shares.update(|leader, now| {
                leader.read_position(now, SessionPartition { key, at }, since, settings)
            });
        }
    }
}

impl<'a> Round<'a> {
    fn new(share: &'a ShareRequest, request: &ShareFetchRequest) -> Round<'a> {
        let budget = &share.fetch.budget;
        let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0).min(share.fetch.max_bytes);
        let min_bytes = usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes);
        Round {
            share,
            limits: FetchLimits {
                max_records: request.max_records.into(),
                is_exact: request.share_acquire_mode == RECORD_LIMIT,
                batch_size: if request.batch_size > 0 { request.batch_size.into() } else { i64::MAX },
                has_records: false,
            },
            bytes_left: max_bytes,
            min_bytes: min_bytes.min(budget.share(min_bytes)),
            reservation: budget.reservation(min_bytes),
            is_shortened: false,
            wait_at: Vec::new(),
            repeat: false,
            overtake: false,
            has_yielded: false,
            index_load: IndexLoad::Forbidden,
        }
    }

    /// Whether the fetch need not wait for more bytes.
    fn has_bytes(
        &mut self,
        partitions: &[TopicPartition],
        min_bytes: usize,
        counts: &mut Counts,
        watcher: &mut PartitionWatcher,
    ) -> bool {
        let bytes = partitions.iter().try_fold(0, |sum, at| {
            Some(sum + self.count_bytes(*at, counts, watcher)?).filter(|sum| *sum < min_bytes)
        });
        bytes.is_none()
    }

    /// `None` ends the wait: the partition has an error, or more than one read returns.
    fn count_bytes(
        &mut self,
        at: TopicPartition,
        counts: &mut Counts,
        watcher: &mut PartitionWatcher,
    ) -> Option<usize> {
        let Some((request, _)) = self.request(at).ok()? else { return Some(0) };
        let ConsumerFetch { position, limit, .. } = request.params;
        let (from, available) = counts.entry(at).or_insert((position, AvailableBytes::Uncounted));
        if std::mem::replace(from, position) != position {
            *available = AvailableBytes::Uncounted;
        }
        match (self.share.fetch.replicas.inspect(&request, available, watcher), available.bytes()) {
            (Inspection::Idle(_), _) => Some(0),
            (Inspection::Readable { .. }, Some(bytes)) => (bytes < limit.max_bytes).then_some(bytes),
            (Inspection::Readable { .. }, None) | (Inspection::Read(_), _) => {
                let Some(Read { bytes, has_more, readable_end: end, .. }) = self.read(at).ok()? else {
                    // An old segment is followed by more.
                    return if self.index_load == IndexLoad::Needed(at) { None } else { Some(0) };
                };
                *available = AvailableBytes::Counted { bytes, end };
                (!has_more).then_some(bytes)
            }
        }
    }

    fn acquire_all(&mut self, partitions: &[TopicPartition]) -> Responses {
        let mut responses = Responses::new();
        if let IndexLoad::Needed(_) = self.index_load {
            self.index_load = IndexLoad::Forbidden;
        }

        for at in partitions {
            if self.limits.max_records <= 0 || (self.limits.has_records && self.bytes_left == 0) {
                break;
            }
            let response = match self.read(*at) {
                Ok(read) => read.and_then(|read| self.acquire(*at, &read)),
                Err(code) => Some(PartitionResponse { error_code: code.code(), ..Default::default() }),
            };
            responses.extend(response.map(|response| (*at, response)));
            if self.index_load == IndexLoad::Needed(*at) {
                break;
            }

            if self.is_shortened && self.limits.has_records && self.limits.max_records > 0 {
                self.share.fetch.diagnostics.metrics.shortened_fetches.one();
                break;
            }
        }
        responses
    }

    /// Goes on after [`IndexLoad::Needed`], in the same order, so that no partition is passed over.
    fn resume_at(&mut self, first: TopicPartition, partitions: &[TopicPartition]) -> Responses {
        self.index_load = IndexLoad::Allowed;
        let done = partitions.iter().take_while(|at| **at != first).count();
        let responses = self.acquire_all(&partitions[done..]);
        self.reservation.keep(0);
        responses
    }

    /// The next read of a partition, and the leadership in which it is valid.
    fn request(&self, at: TopicPartition) -> Result<Option<(ReadRequest, LeaderEpoch)>, ErrorCode> {
        let ShareRequest { key, settings, shares, .. } = self.share;
        self.share.check(at)?;
        let leader_epoch = shares.leader_since(at)?;
        let position = shares.update(|leader, now| {
            leader.read_position(now, SessionPartition { key, at }, leader_epoch, settings)
        })?;
        let Some((from, record_bytes)) = position else { return Ok(None) };
        let records = self.limits.max_records as usize;
        let expected =
            record_bytes.map_or(FIRST_READ_BYTES, |size| (size + 1 + size / 8).saturating_mul(records));
        let limit = ReadLimit {
            max_bytes: expected.max(MIN_READ_BYTES).min(self.bytes_left),
            at_least_one: !self.limits.has_records,
        };
        let request = ReadRequest {
            at,
            is_alone: false,
            isolation: if settings.read_committed {
                Isolation::ReadCommitted
            } else {
                Isolation::ReadUncommitted
            },
            params: ConsumerFetch {
                leader_epoch: None,
                position: from,
                last_epoch: None,
                follower_may_serve: false,
                limit,
            },
        };
        Ok(Some((request, leader_epoch)))
    }

    fn read(&mut self, at: TopicPartition) -> Result<Option<Read>, ErrorCode> {
        let ShareRequest { key, shares, fetch, .. } = self.share;
        self.is_shortened = false;
        let Some((mut request, leader_epoch)) = self.request(at)? else { return Ok(None) };
        if self.index_load == IndexLoad::Forbidden && fetch.replicas.must_load_indexes(&request) {
            self.index_load = IndexLoad::Needed(at);
            return Ok(None);
        }

        let allowed = request.params.limit.max_bytes;
        let granted = self.reservation.reserve(allowed);
        request.params.limit.max_bytes = granted;

        let from = request.params.position;
        // If the replica has been a follower meanwhile, its log may have other records.
        let check_leadership = || match shares.leader_since(at) {
            Ok(since) if since == leader_epoch => Ok(()),
            _ => Err(ErrorCode::NotLeaderOrFollower),
        };
        let result = fetch.replicas.read(&request);
        let has_more = result.has_more();
        self.is_shortened = granted < allowed && has_more;
        if let Some(hosted) = fetch.replicas.get(at) {
            hosted.traffic.reads.one();
            hosted.traffic.failed_reads.add((!matches!(result, ReadResult::Records { .. })).into());
        }
        match result {
            ReadResult::Records { records, aborted, bounds, last_stable, .. } => {
                check_leadership()?;
                self.wait_at.push((at, from.max(bounds.high_watermark)));
                let aborted: Vec<_> =
                    aborted.iter().map(|it| (it.producer, it.first_offset, it.last_offset)).collect();
                let bytes = records.iter().map(Bytes::len).sum();
                let readable_end = LogOffsets::new(bounds, last_stable).readable_end(request.isolation);
                let batches = LogBatch::split(records, &aborted);
                Ok((!batches.is_empty()).then_some(Read {
                    leader_epoch,
                    from,
                    batches,
                    bytes,
                    has_more,
                    readable_end,
                }))
            }
            ReadResult::OutOfRange => {
                let hosted = fetch.replicas.get(at).ok_or(ErrorCode::NotLeaderOrFollower)?;
                let bounds = hosted.lock().replica.bounds().ok_or(ErrorCode::KafkaStorageError)?;
                check_leadership()?;
                shares.update(|leader, now| {
                    leader.fit_to_log(
                        now,
                        SessionPartition { key, at },
                        leader_epoch,
                        bounds.log_start..bounds.log_end,
                    );
                });
                self.repeat = true;
                Ok(None)
            }
            ReadResult::Corrupt => Err(ErrorCode::CorruptMessage),
            ReadResult::Refused(NotServed::Offline) => Err(ErrorCode::KafkaStorageError),
            ReadResult::Refused(_) | ReadResult::NotHosted | ReadResult::Diverging { .. } => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
        }
    }

    fn acquire(&mut self, at: TopicPartition, read: &Read) -> Option<PartitionResponse> {
        let ShareRequest { key, shares, fetch, .. } = self.share;
        // Another member may have used up the quota during the read.
        if !self.limits.has_records && self.share.charge(0) > 0 {
            self.repeat = true;
            return None;
        }
        let target = SessionPartition { key, at };
        if !shares.update(|leader, _| leader.take_turn(target, self.overtake)) {
            self.has_yielded = true;
            return None;
        }
        let mut acquired = shares.update(|leader, now| {
            leader.acquire_records(now, target, read.leader_epoch, read.from, &read.batches, self.limits)
        });
        if acquired.count == 0 {
            self.repeat = true;
            return None;
        }
        let bytes: usize = acquired.batches.iter().map(Bytes::len).sum();
        if read.bytes.saturating_sub(bytes) > bytes / 4 {
            // Slices would keep the whole read in memory, which the budget does not count.
            acquired.batches.iter_mut().for_each(|batch| *batch = Bytes::copy_from_slice(batch));
        }
        self.reservation.keep(bytes);
        self.share.charge(bytes);
        fetch.replicas.get(at).inspect(|hosted| hosted.traffic.bytes_out.add(bytes as u64));
        self.limits.max_records =
            if acquired.is_isolated { 0 } else { self.limits.max_records - acquired.count };
        (self.bytes_left, self.limits.has_records) = (self.bytes_left.saturating_sub(bytes), true);
        Some(PartitionResponse {
            // Locks hold while this epoch stays. Kafka names the leader only in errors.
            current_leader: LeaderIdAndEpoch {
                leader_id: shares.broker().0,
                leader_epoch: read.leader_epoch.0,
            },
            records: acquired.batches.into(),
            acquired_records: acquired.ranges,
            ..Default::default()
        })
    }
}
