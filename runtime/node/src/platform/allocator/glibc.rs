//! The calls into glibc's malloc. Releases link against glibc 2.17, so nothing newer is used.
//!
//! glibc spreads threads over arenas, and each arena has its own lock and keeps its own freed memory.

use std::hint::black_box;
use std::sync::mpsc;
use std::thread;

use libc::{M_ARENA_MAX, M_MMAP_THRESHOLD, M_TOP_PAD, M_TRIM_THRESHOLD, c_int};

use crate::platform::linux::anonymous_bytes;

/// The number of arenas per core that glibc allows by default.
const ARENAS_PER_CORE: u16 = 8;
/// The upper limit on the default number of arenas. It bounds how many threads [`shrink_arenas`] starts.
const MAX_ARENAS: u16 = 64;
/// Freeing at least 64 KiB makes glibc check whether the arena can shrink.
const SHRINKING_BLOCK_BYTES: usize = 64 << 10;
/// The stack of each thread of [`shrink_arenas`].
const SHRINKING_STACK_BYTES: usize = 64 << 10;
/// Only blocks of at least this size get a mapping of their own.
const MMAP_THRESHOLD_BYTES: c_int = 32 << 20;
/// How much free space an arena keeps at its end before it shrinks.
const TRIM_THRESHOLD_BYTES: c_int = 256 << 20;
/// How much more than it needs an arena requests when it grows.
const TOP_PAD_BYTES: c_int = 1 << 20;

/// The memory of this process, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Usage {
    /// What malloc has handed out.
    pub(super) live: u64,
    /// Anonymous resident memory, or 0 without `/proc`.
    pub(super) resident: u64,
}

impl Usage {
    /// Measures the memory. This walks the free blocks of each arena under its lock, so it is too slow for
    /// the path of a request.
    #[allow(unsafe_code)]
    pub(super) fn now() -> Usage {
        // SAFETY: mallinfo takes no arguments and returns its counters by value.
        let counters = unsafe { libc::mallinfo() };
        let live = counters.uordblks.wrapping_add(counters.hblkhd).cast_unsigned();
        let resident = anonymous_bytes().unwrap_or(0);
        Usage { live: widen(live, resident), resident }
    }
}

/// Restores the high bits of mallinfo's count of live bytes, which wraps at 4 GiB.
///
/// It adds the largest multiple of 4 GiB with which the count does not exceed the resident memory plus 1 GiB.
/// That is right as long as less than 3 GiB are resident but free, and at most 1 GiB is allocated but not
/// resident.
fn widen(live: u32, resident: u64) -> u64 {
    let live = u64::from(live);
    let wraps = (resident + (1 << 30)).saturating_sub(live) >> 32;
    live + (wraps << 32)
}

/// Makes malloc keep freed memory for reuse. `set` is [`mallopt`], except in tests. Returns whether all
/// settings were accepted.
///
/// glibc up to 2.34 rejects an mmap threshold above 32 MiB. Setting either of the other parameters freezes
/// that threshold, so they must not be set after a rejection.
pub(super) fn keep_freed_memory(mut set: impl FnMut(c_int, c_int) -> bool) -> bool {
    set(M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES)
        && set(M_TRIM_THRESHOLD, TRIM_THRESHOLD_BYTES)
        && set(M_TOP_PAD, TOP_PAD_BYTES)
}

/// Sets the maximum number of arenas, and returns it. [`trim`] needs that number, and glibc's default limit
/// cannot be read.
pub(super) fn limit_arenas() -> u16 {
    let cores = thread::available_parallelism().map_or(1, |it| u16::try_from(it.get()).unwrap_or(u16::MAX));
    let given = std::env::var("MALLOC_ARENA_MAX").ok().and_then(|it| it.parse().ok()).filter(|it| *it > 0);
    let arenas = given.unwrap_or(cores.saturating_mul(ARENAS_PER_CORE).min(MAX_ARENAS));
    mallopt(M_ARENA_MAX, arenas.into());
    arenas
}

/// Returns all free pages to the kernel. It locks one arena at a time.
#[allow(unsafe_code)]
pub(super) fn trim(arenas: u16) {
    mallopt(M_TRIM_THRESHOLD, 0);
    mallopt(M_TOP_PAD, 0);
    shrink_arenas(arenas);
    keep_freed_memory(mallopt);

    // SAFETY: malloc_trim takes no pointers and touches only free memory.
    unsafe { libc::malloc_trim(0) };
}

/// Frees a block in every arena.
///
/// `malloc_trim` skips the free space at the end of each arena but the first. That is up to 64 MiB per arena,
/// and most of what a burst leaves. Only `free` returns that space, and only a thread of that arena can
/// allocate there. A new thread gets an unused arena while there is one, and then each arena in turn. So
/// twice as many threads as arenas reach them all, if none exits before the last has started.
fn shrink_arenas(arenas: u16) {
    // Each thread waits for a read lock before it exits, so the write lock keeps them all alive until the
    // loop has ended.
    let exit = parking_lot::RwLock::new(());
    thread::scope(|scope| {
        let _no_exit = exit.write();
        for _ in 0..2 * u32::from(arenas) {
            let (freed, has_freed) = mpsc::channel();
            let exit = &exit;
            let visit = move || {
                drop(black_box(Vec::<u8>::with_capacity(SHRINKING_BLOCK_BYTES)));
                let _ = freed.send(());
                drop(exit.read());
            };
            if thread::Builder::new().stack_size(SHRINKING_STACK_BYTES).spawn_scoped(scope, visit).is_err() {
                // The process is out of threads, and its other work needs them more.
                return;
            }
            // A new thread skips an arena that is locked, so start the threads one at a time.
            let _ = has_freed.recv();
        }
    });
}

/// Sets a parameter of malloc, and returns whether it was accepted.
#[allow(unsafe_code)]
pub(super) fn mallopt(parameter: c_int, value: c_int) -> bool {
    // SAFETY: mallopt takes no pointers and only sets parameters of the allocator.
    unsafe { libc::mallopt(parameter, value) == 1 }
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::sync::Barrier;

    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn old_and_new_glibc_accept_the_settings_and_a_rejection_changes_nothing() {
        assert!(keep_freed_memory(mallopt));
        assert!(keep_freed_memory(|parameter, value| parameter != M_MMAP_THRESHOLD || value <= 32 << 20));
        keep_freed_memory(|parameter, _| {
            assert_eq!(parameter, M_MMAP_THRESHOLD);
            false
        });
    }

    #[test]
    fn live_bytes_do_not_wrap() {
        for (live, resident) in [(5, 0), (5, 2000), (900, 10), (4090, 4200), (4100, 4000), (9000, 11_000)] {
            assert_eq!(widen((live * MIB) as u32, resident * MIB), live * MIB);
        }
    }

    /// The test runs itself again in a child process, so that no other test uses the allocator.
    #[test]
    fn a_trim_reaches_the_arenas_of_idle_and_of_exited_threads() {
        const ALONE: &str = "MINIKAFKA_TEST_ALLOCATOR";
        const THREADS: usize = 6;
        if std::env::var_os(ALONE).is_none() {
            let output = Command::new(std::env::current_exe().expect("the test binary"))
                .arg("a_trim_reaches_the_arenas")
                .env(ALONE, "1")
                .output()
                .expect("it starts");
            let text = String::from_utf8_lossy(&output.stdout);
            return assert!(text.contains("1 passed"), "{text}");
        }
        keep_freed_memory(mallopt);
        let arenas = limit_arenas();
        let before = Usage::now();

        let step = &Barrier::new(THREADS + 1);
        let exit = parking_lot::RwLock::new(());
        let burst = || {
            let buffer = black_box(vec![1_u8; 20 << 20]);
            step.wait();
            step.wait();
            drop(buffer);
            step.wait();
        };
        let (peak, kept, trimmed) = thread::scope(|scope| {
            let _no_exit = exit.write();
            let exiting: Vec<_> = (0..THREADS / 2).map(|_| scope.spawn(burst)).collect();
            for _ in 0..THREADS / 2 {
                scope.spawn(|| {
                    burst();
                    drop(exit.read());
                });
            }

            step.wait();
            let peak = Usage::now();
            step.wait();
            step.wait();
            exiting.into_iter().for_each(|thread| thread.join().expect("no panic"));
            let kept = Usage::now();

            trim(arenas);
            (peak, kept, Usage::now())
        });

        assert!(peak.live > 120 * MIB && kept.live < before.live + MIB, "{peak:?}, {kept:?}");
        assert!(kept.resident > 100 * MIB, "{kept:?}");
        assert!(trimmed.resident < before.resident + 15 * MIB, "{before:?}, {trimmed:?}");
    }
}
