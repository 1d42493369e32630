//! Tuning of glibc's allocator. With other C libraries these functions do nothing.
//!
//! Only `main` may change the allocator, because an embedded cluster shares it with its host.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod glibc;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod trimmer;

/// Keeps large buffers in the process instead of returning them to the kernel after each use. Otherwise every
/// fetch maps and faults in its 1 MiB buffers again, which costs a third of the throughput. Call it first in
/// `main`.
pub fn raise_malloc_thresholds() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::keep_freed_memory(glibc::mallopt);
}

/// Starts a thread that returns freed memory to the kernel. After [`raise_malloc_thresholds`], malloc would
/// otherwise keep that memory forever. Call it once in the `main` of a node, before other threads start.
pub fn start_malloc_trimmer() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    trimmer::start();
}

/// The bytes that this process has allocated and not freed.
pub(crate) fn live_heap_bytes() -> Option<u64> {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    return Some(glibc::Usage::now().live);
    #[cfg(not(all(target_os = "linux", target_env = "gnu")))]
    None
}
