//! Queries file system capacity.

use std::io;
use std::path::Path;

/// The capacity of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VolumeSpace {
    /// The total size in bytes.
    pub total: u64,
    /// The bytes available to an unprivileged process.
    pub usable: u64,
}

impl VolumeSpace {
    /// Returns the capacity of the volume that contains `directory`, or the limit of a simulated full disk.
    ///
    /// # Errors
    /// An I/O operation fails.
    pub fn of(directory: &Path) -> io::Result<VolumeSpace> {
        crate::disk_faults::limited_space(directory).map_or_else(|| Self::of_file_system(directory), Ok)
    }

    pub(crate) fn of_file_system(directory: &Path) -> io::Result<VolumeSpace> {
        let metadata = rustix::fs::statvfs(directory)?;
        let bytes = |blocks: u64| blocks.saturating_mul(metadata.f_frsize);
        Ok(VolumeSpace { total: bytes(metadata.f_blocks), usable: bytes(metadata.f_bavail) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_is_reported_for_existing_directories_only() {
        let space = VolumeSpace::of(&std::env::temp_dir()).expect("it exists");
        assert!(space.total > 0 && space.usable <= space.total, "{space:?}");
        assert!(VolumeSpace::of(Path::new("/no/such/directory")).is_err());
    }
}
