//! Statistics about processes and the machine.

use std::time::Duration;

/// The resources that a process uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProcessUsage {
    /// User and system time since it started.
    pub cpu: Duration,
    /// Resident memory.
    pub resident_bytes: u64,
}

/// Time of all processors since boot, in clock ticks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CpuTicks {
    /// All time, including idle and stolen time.
    pub total: u64,
    /// Time spent idle or waiting for I/O.
    pub idle: u64,
    /// Time that the hypervisor gave to other guests.
    pub stolen: u64,
}

/// A description of the machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Machine {
    /// The processor's model name.
    pub processor: Option<String>,
    /// Physical memory.
    pub memory_bytes: Option<u64>,
    /// The kernel's release.
    pub kernel: Option<String>,
}
