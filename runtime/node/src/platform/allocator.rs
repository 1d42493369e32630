//! Tuning of glibc's allocator.

/// Keeps large buffers in the process instead of returning them to the kernel after each use. Otherwise every
/// fetch maps and faults in its 1 MiB buffers again, which costs a third of the throughput. Call it first in
/// `main`. It does nothing with other C libraries.
pub fn raise_malloc_thresholds() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::configure(glibc::mallopt);
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod glibc {
    use libc::{M_MMAP_THRESHOLD, M_TOP_PAD, M_TRIM_THRESHOLD, c_int};

    /// glibc up to 2.34 rejects a threshold above 32 MiB. Setting either of the other parameters freezes the
    /// threshold, so they must not be set after a rejection.
    pub(super) fn configure(mut set: impl FnMut(c_int, c_int) -> bool) -> bool {
        set(M_MMAP_THRESHOLD, 32 << 20) && set(M_TRIM_THRESHOLD, 256 << 20) && set(M_TOP_PAD, 1 << 20)
    }

    #[allow(unsafe_code)]
    pub(super) fn mallopt(parameter: c_int, value: c_int) -> bool {
        // SAFETY: mallopt takes no pointers and only sets parameters of the allocator.
        unsafe { libc::mallopt(parameter, value) == 1 }
    }

    #[test]
    fn old_and_new_glibc_accept_the_settings_and_a_rejection_changes_nothing() {
        assert!(configure(mallopt));
        assert!(configure(|parameter, value| parameter != M_MMAP_THRESHOLD || value <= 32 << 20));
        configure(|parameter, _| {
            assert_eq!(parameter, M_MMAP_THRESHOLD);
            false
        });
    }
}
