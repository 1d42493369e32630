//! Deliberate one-line bugs behind a cargo feature. A test in `sim` must detect each one, which shows that
//! the safety check it disables is covered. Without the feature they compile to nothing.

use strum::VariantArray;

#[cfg(all(feature = "seeded-bugs", not(debug_assertions)))]
compile_error!("the feature `seeded-bugs` plants faults and is refused in release builds");

/// A bug that a test can enable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, VariantArray)]
pub enum SeededBug {
    /// The high watermark is taken over the committed ISR instead of the maximal one.
    HighWatermarkOverCommittedIsr,
    /// The high watermark moves while the ISR is below the minimum (KAFKA-15583).
    HighWatermarkBelowMinIsr,
    /// A leader commits by the settings of a new image before it takes its role in that image.
    ConfigBeforeRole,
    /// A leader takes an ISR below the controller's minimum from the response to its proposal.
    SmallIsrBeforeItsMinimum,
    /// A follower joins the ISR although it lacks what lies below the start of the leader's epoch
    /// (KAFKA-7128).
    JoinWithoutEpochStart,
    /// A follower joins without a check of its broker epoch (KIP-903).
    JoinWithoutBrokerEpoch,
    /// A new follower truncates to its own high watermark (KIP-101).
    TruncateToHighWatermark,
    /// A response from an earlier fetch generation is applied.
    StaleAnswerApplied,
    /// The leader does not compare leader epochs of fetches.
    FetchNotFenced,
    /// The leader counts a diverging follower's log end as an acknowledgement (KAFKA-13141).
    DivergingCounts,
    /// Waiting writes are acknowledged when leadership is lost.
    AckOnLeadershipLoss,
    /// Writes are acknowledged as soon as the leader has them.
    AckOnAppend,
    /// A leader keeps its followers' progress over a change of leader epoch.
    ProgressKept,
    /// A new leader does not record the start of its epoch (KAFKA-7415).
    EpochNotAssigned,
    /// Consumers read up to the log end.
    ReadAboveHighWatermark,
    /// Producer sequences are not checked.
    SequenceNotChecked,
    /// After a failed append a follower neither restores its log end nor adopts the leader's log start.
    FailedAppendIgnoresOffsets,
    /// Partitions that have just been copied go first in each response, ahead of a batch that did not fit.
    OversizedBatchWaits,
    /// A leader fails its waiting writes although it also leads the next epoch.
    EpochBumpResetsLeader,
    /// A leader keeps its waiting writes although it has missed epochs, in which another broker may have led.
    LeadershipContinuesOverGap,
    /// A replica outside the ISR counts as caught up when it has what the leader had before it existed.
    NewReplicaCreditedWithPast,
    /// A broker carries on although another process has registered in its place.
    SuccessorIgnored,
    /// With several fetches in flight, the leader counts the records that it has sent as acknowledged.
    SentCountsAsAcknowledged,
    /// A leader with an older copy yields only to a longer log.
    OlderCopyComparedByLength,
    /// A log that a repair has set aside counts only if it is longer than the leader's.
    SetAsideLogComparedByLength,
    /// A follower whose records were all deleted never counts as more complete than its leader.
    EmptiedFollowerIgnored,
    /// A leader whose records were all deleted yields to any follower.
    EmptiedLeaderYields,
    /// A leader serves consumers while it waits for a more complete follower.
    ReadWhileAwaitingFollowers,
    /// A leader responds to ListOffsets while it waits for a more complete follower.
    OffsetsWhileAwaitingFollowers,
    /// A coordinator denies its role while it waits for a more complete follower.
    NotCoordinatorWhileAwaitingFollowers,
    /// An older copy serves consumers as a follower.
    OlderCopyServesAsFollower,
    /// A leader that accepts a loss still waits for every follower to report.
    AbsentBrokerAwaitedForever,
    /// A leader that accepts a loss gives up at once on a broker that has just returned.
    ReturnedBrokerGetsNoTime,
    /// An older copy is trusted because it is the last member of the ISR.
    OlderCopyTrustedInIsr,
    /// An older copy is continued with compacted records.
    OlderCopyContinuedOverGap,
    /// A follower outside the ISR tells a consumer that a position beyond its log is out of range.
    LaggingFollowerResetsConsumer,
    /// A broker that was frozen for a whole session responds to clients before its next heartbeat.
    RespondsAfterFreeze,
    /// A straggler leaves an ISR that is at its minimum.
    StragglerShrinksBelowMinIsr,
    /// A straggler stays out for its whole hold, although writes need it.
    NeededStragglerStaysHeld,
    /// A straggler stays out although another member of the ISR is about to stop.
    PlannedStopIgnored,
    /// A leader in a former directory takes writes after a few seconds, although a follower has not reported.
    FormerDirectoryStopsWaiting,
    /// A leader with an old log commits its tail before comparing the log with those of its followers.
    OldTailCommitted,
    /// A leader that was paused, or has waited for its disk, counts that time as its followers' lag.
    OwnStallCountsAsLag,
    /// A read-only leader chooses a successor (`succession.rs`) however many replicas are displaced.
    NewLogsTakeOver,
    /// A read-only leader chooses a successor as soon as one replica has its directory back.
    FirstReturnedDirectoryTakesOver,
    /// A displaced leader trusts its followers to have every record, although the minimum ISR is 1.
    SingleCopyIgnored,
    /// A copy that one leader has begun is continued with the compacted records of another.
    CopyContinuedFromAnotherLeader,
}

impl SeededBug {
    /// All seeded bugs.
    pub const ALL: &[Self] = Self::VARIANTS;
}

/// A bug in the handling of transactions that a test can enable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransactionBug {
    /// `read_committed` consumers read up to the high watermark.
    ReadAboveLastStableOffset,
    /// A verified write is appended although its transaction has ended since (KAFKA-14561).
    GuardNotChecked,
}
