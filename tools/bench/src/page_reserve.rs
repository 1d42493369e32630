//! Keeps the cost of writing to new page-cache pages constant while a benchmark's log grows.
//!
//! A virtual machine with free page reporting returns unused memory to its host within seconds. The next
//! access to such a page is several times slower than a normal write to the page cache. A log's speed then
//! depends on which pages it happens to get: a small run would fit into the pages that the previous cluster
//! has just freed, and a large one would not. Writing and deleting a file beforehand does not help, because
//! its pages return to the host too.
//!
//! The reserve therefore keeps the memory in use until the log needs it. It reads a sparse file into the page
//! cache, and truncates that file step by step, just ahead of the log.
//!
//! Such a machine may also evict pages that have not been used for a while, although memory is free. So the
//! whole reserve is read again before each run, and so is any log that the run expects in the page cache.

use std::fs::File;
use std::os::unix::fs::FileExt;

use minikafka_command::{Failure, Outcome};

/// How far the released memory runs ahead of the log.
const HEADROOM: u64 = 96 << 20;
/// Memory is released in multiples of this size.
const RELEASE_STEP: u64 = HEADROOM / 6;
const READ_BYTES: usize = 256 << 10;

/// A sparse file that holds memory in the page cache. Truncating the file frees that memory.
pub(crate) struct PageReserve {
    file: File,
    capacity: u64,
}

impl PageReserve {
    /// Creates an empty reserve for a log of up to `capacity` bytes.
    pub(crate) fn new(capacity: u64) -> Outcome<PageReserve> {
        // The file is not in `--data-dir`, which may be on tmpfs. There, reading a sparse file takes no
        // memory.
        Ok(PageReserve {
            file: tempfile::tempfile_in(std::env::temp_dir()).map_err(Failure::error)?,
            capacity,
        })
    }

    /// Takes back the memory that was released or evicted.
    pub(crate) fn refill(&self) -> Outcome {
        self.file.set_len(self.capacity).map_err(Failure::error)?;
        load_into_page_cache(&self.file)
    }

    /// Frees memory for a log that has grown by `written` bytes since the last refill.
    pub(crate) fn release(&self, written: u64) -> Outcome {
        let released = (written + HEADROOM).next_multiple_of(RELEASE_STEP);
        self.file.set_len(self.capacity.saturating_sub(released)).map_err(Failure::error)
    }
}

/// Reads a complete file and discards the bytes, so that its pages are in the page cache.
pub(crate) fn load_into_page_cache(file: &File) -> Outcome {
    let length = file.metadata().map_err(Failure::error)?.len();
    let mut buffer = vec![0; READ_BYTES];
    for offset in (0..length).step_by(READ_BYTES) {
        file.read_at(&mut buffer, offset).map_err(Failure::error)?;
    }
    Ok(())
}
