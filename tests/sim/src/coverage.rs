//! Counts what happened, because a run proves nothing about situations that it never reached.

use std::collections::BTreeMap;

macro_rules! kinds {
    ($(#[$doc:meta])* $name:ident { $($variant:ident,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
                pub enum $name { $($variant,)* }

        impl $name {
            /// Every kind.
            pub const ALL: &[$name] = &[$($name::$variant,)*];
        }
    };
}

kinds! {
    /// A fault or an administrative operation that the simulator injects.
    Fault {
        Kill,
        KillDuringIo,
        Stop,
        Pause,
        CutLinks,
        LossyNetwork,
        SlowNetwork,
        FullDisk,
        NoDescriptors,
        BrokerPowerLoss,
        BrokerDamage,
        BrokerWipe,
        ControllerPowerLoss,
        ControllerDamage,
        ControllerWipe,
        LastReplicaDamage,
        LastReplicaPowerLoss,
        ClusterRestart,
        BrokersBeforeControllers,
        LeaderRestartWithWritesInFlight,
        FollowerRestartWhileCutOff,
        LeaderLossWithLaggingFollowers,
        RetentionRaisedWhileCutOff,
        ConfigChange,
        TopicDeletion,
        Reassignment,
        RecordDeletion,
        PartitionAdded,
        ExtremeConfig,
        MoveAwayAndBack,
        AllDisksFull,
        DisksFullUntilFreed,
        ClusterPowerLoss,
        FaultDuringRepair,
        OverlappingDamage,
        BrokerReplaced,
        BrokersCutFromActiveController,
        VoterChange,
        VoterChangeDuringElection,
        BrokerRestored,
        BrokerEmptied,
        LastLeaderRestored,
        LastLeaderEmptied,
        ControllersRestored,
        CopiedInTwoPasses,
        PowerLossUnderCompactedTransactions,
        SecondCluster,
        FormerDirectory,
        LastLeadersFormerDirectory,
        WrongDirectoriesAfterFullStop,
        WrongDirectoriesInRollingRestart,
        DiskHang,
        StaleReplicas,
        MinIsrChange,
        MinIsrLoweredBehindLeader,
        MinIsrRaisedBehindLeader,
    }
}

kinds! {
    /// Something that the cluster or its clients were seen to do.
    Event {
        WriteAcknowledged,
        WriteRejected,
        WriteTimedOut,
        FiveWritesInFlight,
        RetryDeduplicated,
        RecordConsumed,
        Election,
        ElectionFromElr,
        UncleanElection,
        IsrChanged,
        IsrShrinkProposed,
        LogTruncated,
        FollowerBehindLogStart,
        SegmentDeleted,
        LogCompacted,
        CompactionFailed,
        GapConsumed,
        StrayLogSetAside,
        TopicDeleted,
        TopicRecreated,
        ConfigChanged,
        ReassignmentCompleted,
        CleanShutdown,
        CrashDuringIo,
        StorageUnavailable,
        DamageFound,
        RepairBlocked,
        RepairStarted,
        RepairCompleted,
        RepairAbandoned,
        TornTailKept,
        DataLossAccepted,
        QuorumElection,
        ControllerStalled,
        ControllerOpenedSnapshot,
        BrokerLoadedSnapshot,
        VoterReplaced,
        VoterAdded,
        VoterRemoved,
        ActiveVoterRemoved,
        SoleVoterRefusedToStart,
        CoordinatorLoaded,
        CoordinatorRolledBack,
        OffsetCommitted,
        OffsetFetched,
        OwnershipConfirmed,
        TransactionCommitted,
        TransactionAborted,
        TransactionFenced,
        TransactionTimedOut,
        LateWriteRejected,
        TransactionalRecordConsumed,
        TransactionalOffsetFetched,
        ShareRecordSettled,
        ShareLockLost,
        OversizedBatchSent,
        NewReplicaCopying,
        SuccessPredicted,
        DelayPredicted,
        FailurePredicted,
        ReplacedBrokerExited,
        StandbyFedBroker,
        HiddenFilesSpared,
        HiddenFilesReplaced,
        SegmentLeftOver,
        FollowersAwaited,
        MetadataLossFound,
        BrokerLeftSecondCluster,
        MetadataLossAccepted,
        WriteAppendedEarly,
        ResponseHeld,
        StragglerRemoved,
        StragglerReplaced,
        FormerDirectoryMarked,
        OutdatedDirectoryMarked,
        LogsDisplaced,
        LossReported,
        DirectoriesAwaited,
        PartitionReleased,
        LossExcused,
        SessionsRenewed,
        SlowQuorumFencedBroker,
        StalledControllerLeft,
        RetentionInMidSync,
        TruncationInMidSync,
        PowerLossInMidSync,
        UpdateQueued,
        ChangesAppliedAtOnce,
        WriteHeldForCheckpoint,
        EarlyWriteResumed,
    }
}

/// How often each fault and event occurred.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Coverage {
    /// The faults that were injected.
    pub faults: BTreeMap<Fault, u64>,
    /// The events that were observed.
    pub events: BTreeMap<Event, u64>,
}

impl Coverage {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Coverage) {
        other.faults.iter().for_each(|(kind, count)| *self.faults.entry(*kind).or_default() += count);
        other.events.iter().for_each(|(kind, count)| *self.events.entry(*kind).or_default() += count);
    }

    pub(crate) fn counts(&self) -> Counts {
        let of = |event| self.events.get(&event).copied().unwrap_or(0);
        Counts {
            acknowledged: of(Event::WriteAcknowledged),
            read: of(Event::RecordConsumed),
            elections: of(Event::Election),
            truncations: of(Event::LogTruncated),
            isr_changes: of(Event::IsrChanged),
            refusals: of(Event::WriteRejected),
            timeouts: of(Event::WriteTimedOut),
            quorum_elections: of(Event::QuorumElection),
            faults: self.faults.values().sum(),
            power_losses: [Fault::BrokerPowerLoss, Fault::LastReplicaPowerLoss, Fault::ClusterPowerLoss]
                .iter()
                .filter_map(|it| self.faults.get(it))
                .sum(),
        }
    }
}

/// A summary of [`Coverage`].
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Counts {
    /// Acknowledged writes (acks=all).
    pub acknowledged: u64,
    /// Records read by consumers.
    pub read: u64,
    /// Partition leader elections.
    pub elections: u64,
    /// Log truncations.
    pub truncations: u64,
    /// Committed ISR changes.
    pub isr_changes: u64,
    /// Writes rejected with NOT_ENOUGH_REPLICAS.
    pub refusals: u64,
    /// Writes that timed out.
    pub timeouts: u64,
    /// Controller elections.
    pub quorum_elections: u64,
    /// Injected faults.
    pub faults: u64,
    /// Power losses of brokers.
    pub power_losses: u64,
}
