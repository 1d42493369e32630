//! Detects disk operations that do not return, and decides which replicas they keep from working.
//!
//! The broker's disk watchdog passes the operations in progress to [`find_hangs`]. A replica is *hung* if it
//! needs an operation that has timed out. The broker lists its hung replicas in its heartbeats, and the
//! controller *replaces* them: it elects another leader, or removes them from the ISR. [`is_replaced`] tells
//! the broker when that has happened.
//!
//! This file only classifies the operations. The broker acts on the result:
//!
//! - While a replica's file is slow, or hangs and the replica is not replaced yet, a fetch leaves that
//!   partition out and returns the others. A slow follower gets a fetcher thread of its own.
//! - Work that is *stuck* ([`SlowIo::is_stuck`]) gives up its place in a pool of threads.
//! - Once a replica is replaced, it stops fetching, and the connection whose request hangs is closed. If the
//!   replica is elected again while it still hangs, requests fail with `KAFKA_STORAGE_ERROR`.
//! - While the creation, deletion or repair of a log hangs, or a checkpoint write for one of these, the
//!   broker cannot apply metadata. So each replica whose leader changes meanwhile counts as hung too.
//! - The watchdog *probes* the disk by writing a new file. If that hangs too, the whole disk hangs, and all
//!   of the broker's replicas count as hung.
//! - Retention, compaction and the scrub (the background search for damage) each stop while an operation of
//!   their own hangs.
//!
//! `tests/performance/slow_file.py --seconds 5` measures how one slow file delays the writes to another
//! topic.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_metadata::PartitionState;
use minikafka_model::{BrokerId, Mono, TopicPartition, seeded_bug};

use crate::config::SeededBug;

/// Once a disk operation has taken this long, the broker keeps other partitions from waiting behind it.
pub const LONG_STALL: Duration = Duration::from_millis(500);
/// The sync or removal of a complete segment gets this many times the timeout.
const BULK_FACTOR: u32 = 6;
/// An operation that takes this long makes its disk count as unreliable.
const SLOW_OPERATION: Duration = Duration::from_secs(1);
/// How long a disk counts as unreliable after a slow operation.
const UNRELIABLE_PERIOD: Duration = Duration::from_secs(60);
/// A longer gap between two checks means that the process was paused.
const MIN_PROCESS_PAUSE: Duration = Duration::from_secs(2);

/// What a disk operation is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IoPurpose {
    /// A client or a follower may wait for it.
    Serving,
    /// A sync or removal in the background, which takes seconds on a healthy disk too.
    Bulk,
    /// A read of the scrub or the cleaner, for which nobody waits.
    Scan,
    /// The write of a new file, which tells a hung disk from a hung file.
    Probe,
}

/// A disk operation in progress.
#[derive(Debug, Clone, Copy)]
pub struct SlowIo {
    pub purpose: IoPurpose,
    /// The replica whose file it uses.
    pub partition: Option<TopicPartition>,
    pub elapsed: Duration,
}

impl SlowIo {
    /// Whether the operation has lasted for `timeout`, or a multiple of it if it is [`IoPurpose::Bulk`].
    pub fn has_timed_out(&self, timeout: Duration) -> bool {
        let factor = if self.purpose == IoPurpose::Bulk { BULK_FACTOR } else { 1 };
        self.elapsed / factor >= timeout
    }

    /// Whether other work should go on beside this operation instead of waiting for it. `quick_probe_age` is
    /// the time since the end of the last probe that took less than [`LONG_STALL`].
    ///
    /// A stall alone is not enough. On a disk that is slow as a whole, more operations at once would make each
    /// of them slower, until they all time out. But if a probe returns quickly during the stall, only some
    /// files are slow, and the disk can serve the others.
    pub fn is_stuck(&self, timeout: Duration, quick_probe_age: Option<Duration>) -> bool {
        let at_probe =
            quick_probe_age.map(|age| SlowIo { elapsed: self.elapsed.saturating_sub(age), ..*self });
        self.has_timed_out(timeout) || at_probe.is_some_and(|then| then.has_timed_out(LONG_STALL))
    }
}

/// Remembers whether a disk has recently been slow. A broker with such a disk does not report its successful
/// probe writes to the controller, and so is not elected in place of a hung leader. One quick write does not
/// prove that a disk is healthy:
///
/// 1. On all disks, a few operations take many seconds. Follower 2 waits for one, and falls behind.
/// 2. Leader 1 acknowledges more writes with `acks=1`, and then hangs itself.
/// 3. Broker 2 completes one lucky probe and is elected, without those records. Soon it hangs too.
#[derive(Debug, Default)]
pub struct DiskHistory {
    /// When [`DiskHistory::record`] was last called.
    last_check: Option<Mono>,
    /// When an operation in progress was last found to be slow.
    last_slow: Option<Mono>,
    bug: Option<SeededBug>,
}

impl DiskHistory {
    /// Enables a seeded bug. It has no effect without the `seeded-bugs` feature.
    pub fn seed_bug(&mut self, bug: SeededBug) {
        self.bug = Some(bug);
    }

    /// Whether the process was paused since the last [`DiskHistory::record`]. That is not the disk's fault,
    /// so the runtime must start to time the operations in progress again.
    pub fn was_paused(&self, now: Mono) -> bool {
        self.last_check.is_some_and(|last| now.since(last) >= MIN_PROCESS_PAUSE)
    }

    /// Notes the operations in progress. Call it several times a second.
    pub fn record(&mut self, now: Mono, operations: &[SlowIo]) {
        self.last_check = Some(now);
        if operations.iter().any(|operation| operation.has_timed_out(SLOW_OPERATION)) {
            self.last_slow = Some(now);
        }
    }

    /// Whether the last minute has passed without a slow operation.
    pub fn is_reliable(&self, now: Mono) -> bool {
        seeded_bug!(self.bug, SlowOperationsForgotten => return true);
        self.last_slow.is_none_or(|slow| now.since(slow) >= UNRELIABLE_PERIOD)
    }
}

/// The result of [`find_hangs`]. It refers to operations by their index in that function's input.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FoundHangs {
    /// The oldest operation that has timed out, apart from probes.
    pub oldest: Option<usize>,
    /// Whether the probe write of a new file hangs too, so that the entire disk counts as hung.
    pub is_whole_disk: bool,
    /// The replicas that cannot work, each with the operation that it waits for.
    pub replicas: BTreeMap<TopicPartition, usize>,
}

/// Finds the hangs among `operations`, which are ordered from the oldest. `affected` lists the replicas that
/// cannot work although no file of their own hangs. Its argument says whether the whole disk hangs.
pub fn find_hangs(
    operations: &[SlowIo],
    timeout: Duration,
    affected: impl FnOnce(bool) -> Vec<TopicPartition>,
) -> FoundHangs {
    let timed_out = operations.iter().enumerate().filter(|(_, operation)| operation.has_timed_out(timeout));
    let (probes, hung): (Vec<_>, Vec<_>) =
        timed_out.partition(|(_, operation)| operation.purpose == IoPurpose::Probe);
    // A probe alone does not count as a hang, because nothing waits for it.
    let Some(&(oldest, _)) = hung.first() else { return FoundHangs::default() };
    let is_whole_disk = !probes.is_empty();

    let mut replicas: BTreeMap<_, _> = affected(is_whole_disk).into_iter().map(|at| (at, oldest)).collect();
    // Iterate from the newest, so that a replica ends up with the oldest operation on its own files.
    for (index, operation) in hung.into_iter().rev() {
        if operation.purpose != IoPurpose::Scan
            && let Some(at) = operation.partition
        {
            replicas.insert(at, index);
        }
    }
    FoundHangs { oldest: Some(oldest), is_whole_disk, replicas }
}

/// Whether the partition goes on without its hung replica on broker `me`. Only then may the broker fail the
/// requests that wait for that replica. If it failed them earlier, the clients would lose or repeat records,
/// and would have no other leader to turn to.
///
/// `leader` is the leader according to the hung replica, and `state` is the current metadata. A hung leader
/// is replaced as soon as another broker leads, and a hung follower once it has left the ISR.
pub fn is_replaced(me: BrokerId, leader: Option<BrokerId>, state: &PartitionState) -> bool {
    let another_leads = state.leader.is_some_and(|id| id != me);
    another_leads && (leader == Some(me) || !state.isr.contains(&me))
}

#[cfg(test)]
mod tests {
    use minikafka_model::{PartitionIndex, TopicId, Uuid};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(9);

    fn at(index: i32) -> TopicPartition {
        TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(index) }
    }

    /// The hung replicas of a broker with two. Each operation is on a file of the first.
    fn hung(operations: &[(IoPurpose, u64)]) -> Vec<i32> {
        let slow = |&(purpose, seconds)| SlowIo {
            purpose,
            partition: Some(at(0)),
            elapsed: Duration::from_secs(seconds),
        };
        let affected = |is_whole_disk| if is_whole_disk { vec![at(0), at(1)] } else { Vec::new() };
        let found = find_hangs(&operations.iter().map(slow).collect::<Vec<_>>(), TIMEOUT, affected);
        found.replicas.keys().map(|at| at.partition.0).collect()
    }

    #[test]
    fn an_operation_stops_its_replica_only_if_somebody_waits_for_it() {
        let none: [i32; 0] = [];
        assert_eq!(hung(&[(IoPurpose::Serving, 8)]), none);
        assert_eq!(hung(&[(IoPurpose::Serving, 9)]), [0]);
        assert_eq!(hung(&[(IoPurpose::Bulk, 53)]), none);
        assert_eq!(hung(&[(IoPurpose::Bulk, 54)]), [0]);
        assert_eq!(hung(&[(IoPurpose::Scan, 600)]), none);
        assert_eq!(hung(&[(IoPurpose::Probe, 600)]), none);
        assert_eq!(hung(&[(IoPurpose::Scan, 10), (IoPurpose::Probe, 9)]), [0, 1]);
    }

    #[test]
    fn an_operation_is_stuck_after_its_timeout_or_a_quick_probe_during_its_stall() {
        let is_stuck = |purpose, elapsed_ms, probe_age_ms: Option<u64>| {
            let operation = SlowIo { purpose, partition: None, elapsed: Duration::from_millis(elapsed_ms) };
            operation.is_stuck(TIMEOUT, probe_age_ms.map(Duration::from_millis))
        };
        assert!(!is_stuck(IoPurpose::Serving, 8999, None));
        assert!(is_stuck(IoPurpose::Serving, 9000, None));
        assert!(!is_stuck(IoPurpose::Serving, 8000, Some(7501)));
        assert!(is_stuck(IoPurpose::Serving, 600, Some(100)));
        assert!(!is_stuck(IoPurpose::Bulk, 2999, Some(0)));
        assert!(is_stuck(IoPurpose::Bulk, 3000, Some(0)));
    }

    #[test]
    fn a_replica_is_replaced_only_when_another_leads() {
        let [me, other] = [BrokerId(1), BrokerId(2)];
        let state =
            |isr: &[BrokerId]| PartitionState::created(vec![me, other], vec![None, None], isr.to_vec());
        assert!(!is_replaced(me, Some(me), &state(&[me, other])));
        assert!(!is_replaced(me, Some(me), &state(&[])));
        assert!(!is_replaced(me, Some(other), &state(&[other, me])));
        assert!(is_replaced(me, Some(me), &state(&[other, me])));
        assert!(is_replaced(me, Some(other), &state(&[other])));
    }
}
