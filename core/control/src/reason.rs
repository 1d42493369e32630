//! Why the controller decides what it decides.

minikafka_model::reasons! {
    /// Why a partition, a broker or a reassignment was changed.
    Reason {
        NewIncarnation = "a new incarnation",
        SameIncarnation = "the same incarnation again",
        AskedForIt = "it asked for it",
        ShutsDown = "it shuts down",
        SessionTimedOut = "its session timed out",
        BrokerFenced = "its broker was fenced",
        BrokerUnfenced = "a broker was unfenced",
        ControlledShutdown = "controlled shutdown",
        LogDirFailed = "its log directory failed",
        LogDirReplaced = "its broker has another log directory",
        UncleanShutdown = "it was not shut down cleanly",
        Reregistered = "a new incarnation registered",
        Unregistered = "unregistered",
        LeaderProposed = "the leader proposed it",
        ElectionAskedFor = "an election was asked for",
        UncleanEnabled = "unclean elections are enabled",
        PreferredLeader = "back to the preferred leader",
        Reassignment = "reassignment",
        ReassignmentCancelled = "its reassignment was cancelled",
        Begun = "begun",
        Completed = "completed",
        Cancelled = "cancelled",
        ElrOn = "eligible leader replicas were switched on",
        ElrOff = "eligible leader replicas were switched off",
        ReplicaResigned = "its replica is damaged or offline",
    }
}
