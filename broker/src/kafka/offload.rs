//! Moves a connection off its network thread while it serves an expensive request.
//!
//! A network thread serves many connections, so an expensive request would delay all of them. For as long as
//! an [`Offloaded`] guard exists, the connection's whole task is polled on the blocking pool instead. Moving
//! the whole task keeps its requests in order, and lets the same handler code run in both places. Ordinary
//! requests never pay for a change of threads.
//!
//! Semaphores limit how much expensive work runs at once. A *worker* is one of their permits, not a thread.
//!
//! After a large or slow read, a connection stays on the blocking pool for a while, because a consumer that
//! is catching up sends more such fetches. These alternatives and additions perform worse:
//!
//! - Making large reads on the network thread saves little CPU time, and a read that waits for the disk
//!   delays the writes of that thread's other connections.
//! - Changing threads for each poll costs more CPU time per byte.
//! - Lowering the priority of the reading thread, or yielding after each partition, makes writes no faster.
//! - `POSIX_FADV_WILLNEED` for the next range makes uncached reads slower.
//! - `POSIX_FADV_SEQUENTIAL` makes reads no faster, and the slowest writes slower.
//! - Starting the kernel's read-ahead for the next range with `RWF_NOWAIT` speeds up uncached reads by 5 %,
//!   but the slowest writes take a fifth longer.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt;
use minikafka_log_manager::{IoPurpose, LONG_STALL};
use minikafka_metadata::Image;
use minikafka_wire::ApiKey;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

use crate::diagnostics::DiskMonitor;
use crate::watched_semaphore::WatchedSemaphore;

/// How long a connection works before the other tasks of its thread get a turn.
pub(super) const TIME_SLICE: Duration = Duration::from_millis(5);
/// The largest request that is handled on a network thread.
const MAX_INLINE_BYTES: usize = 64 << 10;
/// The largest Produce request that is handled on a network thread. Its records need no decoding, so the
/// limit can exceed the clients' default `max.request.size`.
const MAX_INLINE_PRODUCE_BYTES: usize = 2 << 20;
/// A request above this size takes so long that it must not share a queue with smaller requests.
const LARGE_REQUEST_BYTES: usize = 2 << 20;
/// The most partitions in a cluster whose Metadata responses are built on a network thread.
const MAX_INLINE_METADATA_PARTITIONS: usize = 5000;
/// How many sets of workers each kind of work has. A set is used only while all earlier ones are stuck.
const WORKER_SETS: usize = 16;
/// If no read gets a worker for this long, all workers are assumed to wait for files that are slow or hang.
const MAX_READ_QUEUE_STALL: Duration = Duration::from_millis(100);
/// A read that takes this long is large or has waited for the disk. More such reads are likely to follow.
const LONG_READ: Duration = Duration::from_millis(1);
/// How long a connection stays on the blocking pool after a long read.
const STAY_ON_POOL_FOR: Duration = Duration::from_millis(200);

/// The kinds of expensive work. Each has its own queue, so that a flood of one does not delay the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// A request of moderate size, or one whose cost grows with the cluster.
    Request,
    /// A request above [`LARGE_REQUEST_BYTES`].
    LargeRequest,
    /// Decompressing or compressing one batch.
    Codec,
}

impl Work {
    /// Classifies a request by its API key and size. `None` means that it is cheap.
    pub(super) fn of(frame: &[u8], image: impl FnOnce() -> Arc<Image>) -> Option<Work> {
        let key = ApiKey::from_code(i16::from_be_bytes(*frame.first_chunk()?))?;
        let is_cheap = match key {
            ApiKey::Produce => frame.len() <= MAX_INLINE_PRODUCE_BYTES,
            _ if frame.len() > MAX_INLINE_BYTES => false,
            ApiKey::Metadata => is_small_cluster(&image()),
            _ => is_routine(key),
        };

        if is_cheap {
            None
        } else if frame.len() > LARGE_REQUEST_BYTES {
            Some(Work::LargeRequest)
        } else {
            Some(Work::Request)
        }
    }
}

/// Whether a Metadata response is cheap even if it lists every topic. The count stops at the limit.
fn is_small_cluster(image: &Image) -> bool {
    let mut partitions = 0;
    image.topics().values().all(|topic| {
        partitions += topic.partitions.len();
        partitions <= MAX_INLINE_METADATA_PARTITIONS
    })
}

/// Whether producers and consumers use this API all the time. Produce and Metadata are classified separately.
/// The other APIs are for administration, where even a small request may list every group or partition.
fn is_routine(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::Fetch
            | ApiKey::ListOffsets
            | ApiKey::OffsetForLeaderEpoch
            | ApiKey::ApiVersions
            | ApiKey::SaslHandshake
            | ApiKey::SaslAuthenticate
            | ApiKey::FindCoordinator
            | ApiKey::JoinGroup
            | ApiKey::SyncGroup
            | ApiKey::Heartbeat
            | ApiKey::LeaveGroup
            | ApiKey::ConsumerGroupHeartbeat
            | ApiKey::ShareGroupHeartbeat
            | ApiKey::ShareFetch
            | ApiKey::ShareAcknowledge
            | ApiKey::OffsetCommit
            | ApiKey::OffsetFetch
            | ApiKey::InitProducerId
            | ApiKey::AddPartitionsToTxn
            | ApiKey::AddOffsetsToTxn
            | ApiKey::TxnOffsetCommit
            | ApiKey::EndTxn
    )
}

/// Limits how much work of each kind runs at once, which also bounds its memory.
#[derive(Debug)]
pub(crate) struct Workers {
    /// Indexed by [`Work`].
    sets: [[WatchedSemaphore; WORKER_SETS]; 3],
    /// The workers for large reads, and for those that may wait for the disk.
    reads: Semaphore,
    /// When a read last got a worker.
    last_read_started: Mutex<Instant>,
    disk: Arc<DiskMonitor>,
}

impl Workers {
    /// One worker for each core and kind, and at least four, so that one client cannot occupy them all.
    pub(crate) fn new(disk: Arc<DiskMonitor>) -> Workers {
        let count = std::thread::available_parallelism().map_or(1, usize::from).max(4);
        Workers {
            sets: std::array::from_fn(|_| std::array::from_fn(|_| WatchedSemaphore::new(count))),
            reads: Semaphore::new(count),
            last_read_started: Mutex::new(Instant::now()),
            disk,
        }
    }

    /// Waits for a worker. Some requests use a file or wait for a replica while they have one, such as
    /// DeleteRecords and a search by timestamp, so a hung file can take a complete set.
    async fn acquire(&self, work: Work) -> SemaphorePermit<'_> {
        // Expensive work may take long by itself, so it counts as stuck only while a disk operation stalls.
        let is_stuck = |age| {
            age >= LONG_STALL
                && self.disk.io.check().iter().any(|operation| operation.elapsed() >= LONG_STALL)
                && self.disk.stuck_work.is_stuck(IoPurpose::Serving, age)
        };

        let [earlier @ .., last] = &self.sets[work as usize];
        for set in earlier {
            if let Some(permit) = set.unless_stuck(set.permits.acquire(), is_stuck).await {
                return permit.expect("the semaphore is never closed");
            }
        }
        last.permits.acquire().await.expect("the semaphore is never closed")
    }

    /// Waits for a read worker, for as long as other reads keep getting one.
    ///
    /// Returns `None` if none is free and no read has got one for [`MAX_READ_QUEUE_STALL`]. The caller then
    /// reads without a worker, so that a few hung files do not stop the reads of all others.
    async fn acquire_for_read(&self) -> Option<SemaphorePermit<'_>> {
        let mut acquire = pin!(self.reads.acquire());
        loop {
            let deadline = *self.last_read_started.lock() + MAX_READ_QUEUE_STALL;
            let is_queue_stalled = Instant::now() >= deadline;
            let permit = if is_queue_stalled {
                Some(acquire.as_mut().now_or_never()?)
            } else {
                timeout_at(deadline, &mut acquire).await.ok()
            };

            // After a timeout, check again: a read further ahead may have started, which moves the deadline.
            if let Some(permit) = permit {
                *self.last_read_started.lock() = Instant::now();
                return permit.ok();
            }
        }
    }
}

/// One connection's access to the workers. Only the connection's own task may use it: another task would wait
/// forever for the connection to change threads.
#[derive(Debug, Clone)]
pub(crate) struct Offload(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    workers: Arc<Workers>,
    /// How many [`Offloaded`] exist.
    guards: AtomicUsize,
    /// Whether the current poll is on the blocking pool.
    is_on_pool: AtomicBool,
    /// When the last long read ended. The connection stays on the pool for [`STAY_ON_POOL_FOR`] after it.
    last_long_read: Mutex<Option<Instant>>,
}

/// Keeps the connection off its network thread until it is dropped.
#[derive(Debug)]
pub(crate) struct Offloaded(Offload);

impl Drop for Offloaded {
    fn drop(&mut self) {
        let Offloaded(Offload(shared)) = self;
        shared.guards.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Offload {
    pub(super) fn new(workers: Arc<Workers>) -> Offload {
        Offload(Arc::new(Shared {
            workers,
            guards: AtomicUsize::new(0),
            is_on_pool: AtomicBool::new(false),
            last_long_read: Mutex::default(),
        }))
    }

    /// Returns whether the connection's next poll belongs on the blocking pool.
    pub(super) fn begin_poll(&self) -> bool {
        let mut last_long_read = self.0.last_long_read.lock();
        last_long_read.take_if(|at| at.elapsed() >= STAY_ON_POOL_FOR);

        let needs_pool = last_long_read.is_some() || self.0.guards.load(Ordering::Relaxed) > 0;
        self.0.is_on_pool.store(needs_pool, Ordering::Relaxed);
        needs_pool
    }

    /// Waits for a worker, and moves the connection's task to the blocking pool. Drop the permit before
    /// waiting for anything else.
    pub(super) async fn start(&self, work: Work) -> (Offloaded, SemaphorePermit<'_>) {
        let permit = self.0.workers.acquire(work).await;
        (self.leave_network_thread().await, permit)
    }

    /// Runs large or cold reads on the blocking pool. The connection stays there to send them, and for the
    /// next request of a consumer that is catching up.
    pub(super) async fn run_large_reads<T>(&self, reads: impl FnOnce() -> T) -> T {
        let _offloaded = self.leave_network_thread().await;
        let _permit = self.0.workers.acquire_for_read().await;
        let result = reads();
        self.stay_on_pool();
        result
    }

    /// Runs reads whose size is not known in advance, on the current thread. If they take long, the
    /// connection moves to the blocking pool for its next reads.
    pub(super) async fn run_reads<T>(&self, reads: impl FnOnce() -> T) -> T {
        let is_on_pool = self.0.is_on_pool.load(Ordering::Relaxed);
        let _permit = if is_on_pool { self.0.workers.acquire_for_read().await } else { None };

        let started = Instant::now();
        let result = reads();
        if started.elapsed() >= LONG_READ {
            self.stay_on_pool();
        }
        result
    }

    fn stay_on_pool(&self) {
        *self.0.last_long_read.lock() = Some(Instant::now());
    }

    /// Returns once the connection's task is polled on the blocking pool.
    async fn leave_network_thread(&self) -> Offloaded {
        self.0.guards.fetch_add(1, Ordering::Relaxed);
        let offloaded = Offloaded(self.clone());

        // One yield may not be enough: the thread changes only between two polls of the connection, and a
        // single poll of the connection may poll this future several times.
        while !self.0.is_on_pool.load(Ordering::Relaxed) {
            tokio::task::yield_now().await;
        }
        offloaded
    }
}

#[cfg(test)]
mod tests {
    use minikafka_node::{Clock, IoMonitor};

    use super::*;
    use crate::diagnostics::SLOW_APPEND;

    impl Default for Workers {
        fn default() -> Workers {
            let io = IoMonitor::new(SLOW_APPEND);
            Workers::new(Arc::new(DiskMonitor::new(Clock::new(), Arc::default(), io, Duration::MAX)))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn reads_that_hang_delay_the_others_only_once() {
        let workers = Workers::default();
        let started = Instant::now();
        let mut hung = Vec::new();
        while let Some(permit) = workers.acquire_for_read().await {
            hung.push(permit);
        }
        assert!(workers.acquire_for_read().await.is_none());
        assert_eq!(started.elapsed(), MAX_READ_QUEUE_STALL);
        hung.pop();
        assert!(workers.acquire_for_read().await.is_some());
    }
}
