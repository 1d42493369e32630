//! Bugs that can be planted with the feature `seeded-bugs`, to show that the simulator catches them.

use strum::VariantArray;

/// A bug that can be planted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, VariantArray)]
pub enum SeededBug {
    /// Damage in the synced part of the log is truncated like a torn tail, and the voter keeps its vote.
    DamageCutAsTornTail,
    /// No space is reserved, so a full disk stalls the controller.
    NoReserve,
    /// Messages from a controller of another founding (a second cluster with the same id) reach Raft.
    FoundingsNotCompared,
    /// A controller fences the brokers whose heartbeats it has missed during its own pause.
    OwnPauseCountsAsSilence,
    /// Each pause of a controller gives a dead broker a whole new session.
    EveryPauseRenewsSessions,
    /// A controller whose disk hangs keeps telling brokers that their metadata is current.
    StalledControllerKeepsBrokers,
}

impl SeededBug {
    /// Every bug.
    pub const ALL: &[Self] = Self::VARIANTS;
}
