//! A real file behind the storage trait: positional I/O, explicit syncs and no caching.

use std::fs;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};

use bytes::Bytes;
use minikafka_storage::File;
use rustix::buffer::spare_capacity;
use rustix::io::Errno;

/// The maximum number of buffers per write (`IOV_MAX` on Linux).
const MAX_PARTS: usize = 1024;
/// The unit of `st_blocks`, whatever the block size of the file system.
pub(crate) const STAT_BLOCK_BYTES: u64 = 512;

#[derive(Debug)]
pub(crate) struct OsFile(pub(crate) fs::File);

impl File for OsFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        self.0.read_at(buffer, at)
    }

    fn read_bytes_at(&self, at: u64, len: usize) -> io::Result<Bytes> {
        let mut buffer: Vec<u8> = Vec::with_capacity(len);
        // The capacity may exceed `len`, but only `len` bytes must be returned.
        while buffer.len() < len {
            let from = at + buffer.len() as u64;
            match rustix::io::pread(&self.0, spare_capacity(&mut buffer), from) {
                Ok(0) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        buffer.truncate(len);
        Ok(Bytes::from(buffer))
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, at)
    }

    fn write_vectored_at(&self, mut parts: &mut [IoSlice<'_>], mut at: u64) -> io::Result<()> {
        // Skip leading empty buffers, which would look like a zero-length write.
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            let count = parts.len().min(MAX_PARTS);
            match rustix::io::pwritev(&self.0, &parts[..count], at) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    at += written as u64;
                    IoSlice::advance_slices(&mut parts, written);
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        crate::platform::preallocate(&self.0, len)
    }

    fn allocate_ahead(&self, range: Range<u64>) {
        crate::platform::allocate_ahead(&self.0, range);
    }

    fn release_ahead(&self) {
        let Ok(metadata) = self.0.metadata() else { return };
        if metadata.blocks() * STAT_BLOCK_BYTES > metadata.len().next_multiple_of(metadata.blksize().max(1)) {
            // Truncating to the current size frees the blocks beyond it. A failure only wastes them. The
            // modification time is restored, because retention goes by it where records have no timestamp.
            let _ = self.set_len(metadata.len()).and_then(|()| self.0.set_modified(metadata.modified()?));
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_allocated_ahead_are_released() {
        let file = OsFile(tempfile::tempfile().expect("a file"));
        file.write_at(b"records", 0).expect("written");
        file.allocate_ahead(7..4 << 20);
        file.release_ahead();
        assert_eq!(&file.read_bytes_at(0, 100).expect("read")[..], b"records");
        assert!(file.0.metadata().expect("metadata").blocks() * 512 < 1 << 20);
    }

    #[test]
    fn more_parts_than_one_call_takes() {
        let file = OsFile(tempfile::tempfile().expect("a file"));
        let bytes: Vec<u8> = (0..3000_u32).map(|n| n as u8).collect();
        let mut parts: Vec<IoSlice<'_>> = bytes.chunks(1).map(IoSlice::new).collect();
        file.write_vectored_at(&mut parts, 7).expect("written");
        assert_eq!(&file.read_bytes_at(7, 3000).expect("read")[..], &bytes[..]);
    }
}
