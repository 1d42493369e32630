//! Everything that differs between operating systems.
//!
//! `linux` and `portable` implement the same functions. `portable` serves macOS and other Unix systems, and
//! the tests also run it on Linux. Statistics that a system does not provide are `None` or empty.

mod allocator;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
mod portable;
mod posix;
mod stats;
#[cfg(test)]
mod tests;

#[cfg(target_os = "linux")]
use linux as native;
#[cfg(not(target_os = "linux"))]
use portable as native;

pub(crate) use allocator::live_heap_bytes;
pub use allocator::{raise_malloc_thresholds, start_malloc_trimmer};
pub(crate) use native::{allocate_ahead, creation_time_ns, sync_file_system};
pub use native::{
    cpu_ticks, end_with_parent, evict_from_page_cache, is_tmpfs, listening_process, machine, preallocate,
    process_usage, processes_in_groups, processes_with_variable, thread_cpu,
};
pub use posix::{
    canonical_host_name, current_thread_cpu, host_name, ignores_hangup, open_file_limit, process_exists,
    raise_open_file_limit,
};
pub use stats::{CpuTicks, Machine, ProcessUsage};

/// Whether `SO_REUSEADDR` lets a socket bind `127.0.0.1:9092` while another process listens on
/// `0.0.0.0:9092`.
pub(crate) const BINDS_BESIDE_WILDCARD: bool = !cfg!(target_os = "linux");

/// Whether `SO_REUSEADDR` lets two sockets bind the same address while at most one of them listens.
pub(crate) const SHARES_BOUND_PORTS: bool = cfg!(target_os = "linux");
