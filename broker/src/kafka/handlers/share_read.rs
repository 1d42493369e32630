//! Reads and locks records for a ShareFetch request, and waits if there are none.
//!
//! A fetch makes *rounds* over its partitions, until one yields a response or the deadline has passed. For
//! each partition, a round takes three steps:
//!
//! 1. It gets the group's *position*, the first offset that is available to a member.
//! 2. It reads the log from there, without holding the lock of the groups' state (`shares.update`).
//! 3. It *acquires* records, which locks them for this member. Another member may have been faster.
//!
//! Records are shared fairly among the members. If another member is waiting for the same partition and was
//! served less recently, a fetch *yields*: it leaves the records to that member. If they are still there
//! after [`MAX_YIELD`], the fetch *overtakes* that member and acquires them.
//!
//! Unlike Fetch, ShareFetch does not remember idle partitions between requests, so every idle partition adds
//! to the cost of each request.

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

use super::fetch::max_wait;
use super::share_request::{Responses, ShareRequest};
use crate::kafka::offload::Offload;
use crate::kafka::response_budget::Reservation;
use crate::replica_manager::{Inspection, LogOffsets, PartitionWatcher, ReadRequest, ReadResult};

/// The read size while the size of a partition's records is not known yet.
const FIRST_READ_BYTES: usize = 1 << 20;
/// The smallest read size once it is known.
const MIN_READ_BYTES: usize = 16 << 10;
/// The `ShareAcquireMode` in which `MaxRecords` is a strict limit (KIP-1206).
const RECORD_LIMIT: i8 = 1;
/// How long a fetch leaves records to another member's fetch, which may be waiting for more bytes or for its
/// connection.
const MAX_YIELD: Duration = Duration::from_millis(20);

/// Batches that have been read and not locked yet.
struct Read {
    /// The epoch in which this broker became the partition's leader, as of the time of the read.
    leader_epoch: LeaderEpoch,
    /// The position at which the read began.
    from: Offset,
    batches: Vec<LogBatch>,
    bytes: usize,
    /// Whether the read stopped before the end of the log.
    has_more: bool,
    /// The high watermark, or the last stable offset for a `read_committed` group.
    readable_end: Offset,
}

/// For each partition of a fetch that waits for `min_bytes`: the offset to read from, and the bytes after it.
type AvailableByPartition = BTreeMap<TopicPartition, (Offset, AvailableBytes)>;

/// One pass over the partitions.
struct Round<'a> {
    share: &'a ShareRequest,
    /// How many records the fetch may still acquire, and whether it has any.
    limits: FetchLimits,
    /// What the request's `max_bytes` still allows.
    bytes_left: usize,
    /// The request's `min_bytes`, capped at the size that the response may have.
    min_bytes: usize,
    /// Counts the records against the broker's budget for unsent responses.
    reservation: Reservation<'a>,
    /// Set if the budget has cut the last read short.
    is_shortened: bool,
    /// The high watermark to wait at, for each partition that was read.
    wake_offsets: Vec<(TopicPartition, Offset)>,
    /// Set if the next round should start at once: a position has moved, or the quota has run out.
    retry_at_once: bool,
    /// Whether to acquire records although it is another member's turn.
    overtake: bool,
    /// Set if records were left to another member.
    has_yielded: bool,
    index_load: IndexLoad,
}

/// Whether a round may load the indexes of an old segment, which would block a network thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IndexLoad {
    /// Each round starts like this.
    Forbidden,
    /// The round has stopped at this partition, and must resume there on the blocking pool.
    Needed(TopicPartition),
    /// The round runs on the blocking pool.
    Allowed,
}

/// Marks a member as waiting for records until it is dropped. Meanwhile, the fetches of members that were
/// served more recently yield to it.
struct WaitingMember<'a>(&'a ShareRequest);

impl<'a> WaitingMember<'a> {
    fn new(share: &'a ShareRequest) -> WaitingMember<'a> {
        share.shares.update(|leader, _| leader.enqueue(&share.key));
        WaitingMember(share)
    }
}

impl Drop for WaitingMember<'_> {
    fn drop(&mut self) {
        self.0.shares.update(|leader, _| leader.dequeue(&self.0.key));
    }
}

/// Returns a response for each partition with acquired records or an error, at most `max_wait_ms` after
/// `arrived`.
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
    let deadline = arrived + max_wait(request.max_wait_ms);
    // A fetch gets its first batch whatever its size, unless it allows no bytes at all.
    if request.max_bytes <= 0 {
        sleep_until(deadline).await;
        return Responses::new();
    }

    start_loads(share, partitions);
    let mut watcher = share.fetch.replicas.watch_partitions();
    let mut counts = AvailableByPartition::new();
    let mut queued = None;
    // While this fetch yields: the time at which it stops yielding and overtakes.
    let mut yield_until = None;

    loop {
        // A fetch that is over its quota acquires nothing. Otherwise each member that shares the quota would
        // add to the throttle time, until their connections were muted for so long that the locks expired
        // before the acknowledgements were handled.
        if share.throttle_time_ms() > 0 {
            return Responses::new();
        }

        // Registered before the round, so that a position that moves during it is not missed.
        let (sender, position_moved) = oneshot::channel();
        let is_session_open = share.shares.update(|leader, _| leader.park(&share.key, sender));

        let mut round = Round::new(share, request);
        let is_last_round = !is_session_open || Instant::now() >= deadline;
        round.overtake = is_last_round || yield_until.is_some_and(|until| Instant::now() >= until);
        let acquire = || {
            let is_ready = is_last_round || round.has_min_bytes(partitions, &mut counts, &mut watcher);
            let responses = if is_ready { round.acquire_all(partitions) } else { Responses::new() };
            // Release the bytes that were reserved but not used, so that a waiting fetch holds no budget.
            round.reservation.keep(0);
            responses
        };

        let mut responses = offload.run_reads(acquire).await;
        if let IndexLoad::Needed(first) = round.index_load {
            responses.extend(offload.run_large_reads(|| round.resume_at(first, partitions)).await);
        }
        if is_last_round || !responses.is_empty() {
            return responses;
        }

        queued.get_or_insert_with(|| WaitingMember::new(share));
        if !round.has_yielded {
            yield_until = None;
        } else if yield_until.is_none() {
            yield_until = Some(deadline.min(Instant::now() + MAX_YIELD));
        }

        // `park` returns false if the partition has changed since it was read. The fetch then does not wait
        // for a change, and only lets other tasks run before its next round.
        let may_wait = !round.retry_at_once
            && round.wake_offsets.iter().all(|(at, position)| watcher.park(*at, *position));
        let immediate_retry = if may_wait { None } else { Some(tokio::task::yield_now()) };
        tokio::select! {
            Some(()) = OptionFuture::from(immediate_retry) => {}
            () = watcher.changed() => {}
            moved = position_moved => if moved.is_err() {
                // Another fetch of this session has replaced this one.
                return Responses::new();
            },
            () = sleep_until(yield_until.unwrap_or(deadline)) => {}
        }
    }
}

/// Starts loading the group's state from its coordinator, for each partition that has none here yet.
///
/// A group that starts at `latest` gets its start offset when a partition's state is first loaded. Busier
/// partitions or a quota can keep a fetch from reaching a partition for a long time. If the load waited for
/// that, the records written meanwhile would be skipped.
///
/// Errors are ignored here, because reading the partition reports them.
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

/// Estimates how many bytes to read for `records` records, from the size that the partition's records have
/// had so far, plus an eighth as a margin. Reading the full `max_bytes` would mostly load records beyond
/// `max_records`, which cannot be returned.
fn read_size(records: usize, record_bytes: Option<usize>) -> usize {
    let expected =
        record_bytes.map_or(FIRST_READ_BYTES, |size| (size + 1 + size / 8).saturating_mul(records));
    expected.max(MIN_READ_BYTES)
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
            wake_offsets: Vec::new(),
            retry_at_once: false,
            overtake: false,
            has_yielded: false,
            index_load: IndexLoad::Forbidden,
        }
    }

    /// Whether enough bytes are available to end the wait. This counts bytes and acquires no records, because
    /// their locks could expire while the fetch waits for more.
    fn has_min_bytes(
        &mut self,
        partitions: &[TopicPartition],
        counts: &mut AvailableByPartition,
        watcher: &mut PartitionWatcher,
    ) -> bool {
        // If a single record is enough, skip the counting. The attempt to acquire shows whether one exists.
        if self.min_bytes <= 1 {
            return true;
        }

        let mut total = 0;
        for at in partitions {
            let Some(bytes) = self.count_bytes(*at, counts, watcher) else { return true };
            total += bytes;
            if total >= self.min_bytes {
                return true;
            }
        }
        false
    }

    /// The bytes after the group's position in a partition. `None` ends the wait: the partition has an error,
    /// or more than fits into one read.
    fn count_bytes(
        &mut self,
        at: TopicPartition,
        counts: &mut AvailableByPartition,
        watcher: &mut PartitionWatcher,
    ) -> Option<usize> {
        let Some((request, _)) = self.next_read_request(at).ok()? else { return Some(0) };
        let ConsumerFetch { position, limit, .. } = request.params;

        // Continue the count of the last round, unless the position has moved.
        let (from, available) = counts.entry(at).or_insert((position, AvailableBytes::Uncounted));
        if *from != position {
            *from = position;
            *available = AvailableBytes::Uncounted;
        }

        let found = self.share.fetch.replicas.inspect(&request, available, watcher);
        match (found, available.bytes()) {
            (Inspection::Idle(_), _) => Some(0),
            (Inspection::Readable { .. }, Some(bytes)) if bytes < limit.max_bytes => Some(bytes),
            (Inspection::Readable { .. }, Some(_)) => None,
            // The size is not known without reading the records.
            (Inspection::Readable { .. }, None) | (Inspection::Read(_), _) => {
                let Some(Read { bytes, has_more, readable_end: end, .. }) = self.read(at).ok()? else {
                    // A segment whose indexes are not loaded is old, so more records follow it.
                    return if self.index_load == IndexLoad::Needed(at) { None } else { Some(0) };
                };
                *available = AvailableBytes::Counted { bytes, end };
                if has_more { None } else { Some(bytes) }
            }
        }
    }

    /// Reads and acquires in each partition, until the fetch is full, the budget is used up, or indexes must
    /// be loaded. Returns the partitions with records or an error.
    fn acquire_all(&mut self, partitions: &[TopicPartition]) -> Responses {
        let mut responses = Responses::new();
        // Counting the bytes may have found a partition whose indexes must be loaded. Forget that for now,
        // because the partitions before it must still come first.
        if let IndexLoad::Needed(_) = self.index_load {
            self.index_load = IndexLoad::Forbidden;
        }

        for at in partitions {
            let is_full = self.limits.max_records <= 0 || (self.limits.has_records && self.bytes_left == 0);
            if is_full {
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

            // The fetch wants more records, but the response budget has no space for them.
            if self.is_shortened && self.limits.has_records && self.limits.max_records > 0 {
                self.share.fetch.diagnostics.metrics.shortened_fetches.one();
                break;
            }
        }
        responses
    }

    /// Resumes the round at `first` after [`IndexLoad::Needed`], so that no partition is skipped.
    fn resume_at(&mut self, first: TopicPartition, partitions: &[TopicPartition]) -> Responses {
        self.index_load = IndexLoad::Allowed;
        let done = partitions.iter().take_while(|at| **at != first).count();
        let responses = self.acquire_all(&partitions[done..]);
        self.reservation.keep(0);
        responses
    }

    /// Returns the next read of a partition, and the epoch since which this broker has led it. Returns `None`
    /// while the group's state is being loaded, or too many of its records are in flight.
    fn next_read_request(&self, at: TopicPartition) -> Result<Option<(ReadRequest, LeaderEpoch)>, ErrorCode> {
        let ShareRequest { key, settings, shares, .. } = self.share;
        self.share.check(at)?;
        let leader_epoch = shares.leader_since(at)?;
        let position = shares.update(|leader, now| {
            leader.read_position(now, SessionPartition { key, at }, leader_epoch, settings)
        })?;
        let Some((from, record_bytes)) = position else { return Ok(None) };

        let limit = ReadLimit {
            max_bytes: read_size(self.limits.max_records as usize, record_bytes).min(self.bytes_left),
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

    /// Reads at the group's position, within the budget. Returns `None` if there is nothing to acquire now.
    fn read(&mut self, at: TopicPartition) -> Result<Option<Read>, ErrorCode> {
        let ShareRequest { key, shares, fetch, .. } = self.share;
        self.is_shortened = false;
        let Some((mut request, leader_epoch)) = self.next_read_request(at)? else { return Ok(None) };
        if self.index_load == IndexLoad::Forbidden && fetch.replicas.must_load_indexes(&request) {
            self.index_load = IndexLoad::Needed(at);
            return Ok(None);
        }

        let allowed = request.params.limit.max_bytes;
        let granted = self.reservation.reserve(allowed);
        request.params.limit.max_bytes = granted;

        let result = fetch.replicas.read(&request);
        let has_more = result.has_more();
        self.is_shortened = granted < allowed && has_more;
        if let Some(hosted) = fetch.replicas.get(at) {
            hosted.traffic.reads.one();
            if !matches!(result, ReadResult::Records { .. }) {
                hosted.traffic.failed_reads.one();
            }
        }

        // If the replica has been a follower meanwhile, its log may no longer match what was read.
        let check_leadership = || match shares.leader_since(at) {
            Ok(since) if since == leader_epoch => Ok(()),
            _ => Err(ErrorCode::NotLeaderOrFollower),
        };
        match result {
            ReadResult::Records { records, aborted, bounds, last_stable, .. } => {
                check_leadership()?;
                let from = request.params.position;
                self.wake_offsets.push((at, from.max(bounds.high_watermark)));

                let aborted: Vec<_> = aborted
                    .iter()
                    .map(|transaction| {
                        (transaction.producer, transaction.first_offset, transaction.last_offset)
                    })
                    .collect();
                let bytes = records.iter().map(Bytes::len).sum();
                let readable_end = LogOffsets::new(bounds, last_stable).readable_end(request.isolation);
                let batches = LogBatch::split(records, &aborted);
                if batches.is_empty() {
                    return Ok(None);
                }
                Ok(Some(Read { leader_epoch, from, batches, bytes, has_more, readable_end }))
            }
            // A member cannot reset the group's position, so the broker moves it back within the log's range
            // and reads again.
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
                self.retry_at_once = true;
                Ok(None)
            }
            ReadResult::Corrupt => Err(ErrorCode::CorruptMessage),
            ReadResult::Refused(NotServed::Offline) => Err(ErrorCode::KafkaStorageError),
            ReadResult::Refused(_) | ReadResult::NotHosted | ReadResult::Diverging { .. } => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
        }
    }

    /// Locks records of a read for this member, and charges them to its limits and its quota. Returns `None`
    /// if it gets none.
    fn acquire(&mut self, at: TopicPartition, read: &Read) -> Option<PartitionResponse> {
        let ShareRequest { key, shares, fetch, .. } = self.share;
        // Another member may have used up the quota during the read.
        if !self.limits.has_records && self.share.throttle_time_ms() > 0 {
            self.retry_at_once = true;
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
            // The batches were markers or aborted, or another member was faster.
            self.retry_at_once = true;
            return None;
        }

        let bytes: usize = acquired.batches.iter().map(Bytes::len).sum();
        let unused_bytes = read.bytes.saturating_sub(bytes);
        if unused_bytes > bytes / 4 {
            // Slices would keep the whole read in memory, which the budget does not count.
            acquired.batches.iter_mut().for_each(|batch| *batch = Bytes::copy_from_slice(batch));
        }

        self.reservation.keep(bytes);
        self.share.charge(bytes);
        if let Some(hosted) = fetch.replicas.get(at) {
            hosted.traffic.bytes_out.add(bytes as u64);
        }

        // Records whose delivery has failed often are sent in a response of their own, so that other records
        // do not fail along with them.
        self.limits.max_records =
            if acquired.is_isolated { 0 } else { self.limits.max_records - acquired.count };
        self.limits.has_records = true;
        self.bytes_left = self.bytes_left.saturating_sub(bytes);

        Some(PartitionResponse {
            // The locks are valid only while this leadership lasts, so the response names its epoch. Kafka
            // sets this field only in errors.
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
