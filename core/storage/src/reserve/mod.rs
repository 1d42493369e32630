//! Holds back disk space for the writes without which a full disk could not be freed, such as checkpoints.
//!
//! The reserve is a file of filler bytes. When such an *essential* write fails for lack of space, the file is
//! shortened and the write is retried. Only about as much is released as the write needs, so that other
//! programs cannot take the rest. All other writes are refused until the file has its full size again.
//! `disk.rs` decides which writes are essential.
//!
//! The reserve also detects a full disk. It never asks the file system how much is free, but *probes*: it
//! extends the file and shortens it again. With a minimum reserve of 128 KiB, the rules are:
//!
//! - The disk counts as full when an append finds no space, or less than 64 KiB are free.
//! - It counts as full until the reserve is restored, and the largest failed append would fit with 128 KiB to
//!   spare.
//! - If an append fails with less than 64 KiB free, all appends are refused until that much has been free for
//!   about half a second.

mod disk;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{cmp, io};

use minikafka_model::Mono;

use crate::disk::{Disk, File, OpenMode};
use crate::error::{is_out_of_space, is_resource_exhaustion};
use disk::{Priority, ReservingDisk};

/// The name of a broker's reserve in its log directory.
pub const LOG_RESERVE_FILE: &str = "minikafka-reserve";
/// The name of a controller's reserve in its metadata directory.
pub const METADATA_RESERVE_FILE: &str = "minikafka-metadata-reserve";

/// How often a disk that had space is probed.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How long space must have been free before appends resume. The delay gives a controller on the same disk
/// time to restore its own reserve, before appends take the space.
const RESUME_DELAY: Duration = Duration::from_millis(450);
/// Limits the rate at which the probes of a full disk write.
const PROBE_BYTES_PER_SECOND: u64 = 4 << 20;
/// The largest single write of filler bytes.
const MAX_WRITE_BYTES: u64 = 256 << 10;

/// What keeps records from being appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    /// Disk space or quota.
    Space,
    /// File descriptors.
    Descriptors,
}

/// How to find out whether space is free.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Probe {
    /// Only allocate the space, which is cheap but not conclusive.
    Allocate,
    /// Also write to it.
    Write,
}

/// The reserved space of one directory.
#[derive(Debug)]
pub struct Reserve {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Classifies the directory's files by name.
    priority_of: fn(&Path) -> Priority,
    /// The partition directory that is being created, and may use the reserve for that.
    essential_dir: Mutex<Option<PathBuf>>,
    /// The partition directories that are being compacted, and may use the reserve for that.
    compacting_dirs: Mutex<Vec<PathBuf>>,
    /// The smallest size of the reserve. The other amounts are fractions of it.
    min_bytes: u64,
    state: Mutex<State>,
    /// Whether the reserve is incomplete or appends are not allowed. While this is false, writes need not
    /// lock `state`.
    restricted: AtomicBool,
    lacks_space: AtomicBool,
    lacks_descriptors: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// The reserve file, once it has been opened.
    file: Option<Arc<dyn File>>,
    /// The size in bytes that the file should have.
    target: u64,
    /// The file is shorter than `target`.
    incomplete: bool,
    appends: Appends,
    /// The largest append that has failed in the current shortage.
    failed_bytes: u64,
    /// The earliest time of the next periodic probe for free space.
    next_probe: Mono,
}

/// Whether records may be appended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Appends {
    #[default]
    Allowed,
    /// An append has failed. The disk may still have space for smaller ones.
    Failed,
    /// Appends are refused until space has been free for [`RESUME_DELAY`]. Holds the time at which free space
    /// was first seen, or `None` while there is none.
    Paused(Option<Mono>),
}

impl Reserve {
    /// A reserve of at least `bytes` for a broker's checkpoints and for what a deletion has to create.
    /// Touches no file yet.
    pub fn for_logs(disk: Arc<dyn Disk>, directory: &Path, bytes: u64) -> Arc<Reserve> {
        Reserve::new(disk, directory.join(LOG_RESERVE_FILE), Priority::in_log_directory, bytes)
    }

    /// A reserve of at least `bytes` for all writes of a controller. Touches no file yet.
    pub fn for_metadata(disk: Arc<dyn Disk>, directory: &Path, bytes: u64) -> Arc<Reserve> {
        Reserve::new(disk, directory.join(METADATA_RESERVE_FILE), |_| Priority::Essential, bytes)
    }

    fn new(disk: Arc<dyn Disk>, path: PathBuf, priority_of: fn(&Path) -> Priority, min: u64) -> Arc<Self> {
        Arc::new(Reserve {
            disk,
            path,
            priority_of,
            essential_dir: Mutex::default(),
            compacting_dirs: Mutex::default(),
            min_bytes: min,
            state: Mutex::new(State { target: min, incomplete: true, ..State::default() }),
            restricted: AtomicBool::new(false),
            lacks_space: AtomicBool::new(false),
            lacks_descriptors: AtomicBool::new(false),
        })
    }

    /// The disk through which all files of the directory must be written.
    pub fn disk(self: &Arc<Self>) -> Arc<dyn Disk> {
        Arc::new(ReservingDisk(Arc::clone(self)))
    }

    /// Lets the directory `dir` and its `partition.metadata` use the reserve while `create` runs. Calls must
    /// not overlap.
    pub fn create_partition<T>(&self, dir: &Path, create: impl FnOnce() -> T) -> T {
        let set = |dir| *self.essential_dir.lock().unwrap_or_else(PoisonError::into_inner) = dir;
        set(Some(dir.to_owned()));
        let created = create();
        set(None);
        created
    }

    /// Lets the compacted copies and the transaction indexes in `dir` use the reserve while `compact` runs.
    /// Part of the reserve is kept for checkpoints.
    pub fn lend<T>(&self, dir: &Path, compact: impl FnOnce() -> T) -> T {
        let dirs = || self.compacting_dirs.lock().unwrap_or_else(PoisonError::into_inner);
        dirs().push(dir.to_owned());
        let compacted = compact();
        dirs().retain(|other| other != dir);
        compacted
    }

    /// Whether the file may use the reserve because of a running [`Reserve::lend`].
    fn is_lent_to(&self, file: &Path) -> bool {
        let dirs = self.compacting_dirs.lock().unwrap_or_else(PoisonError::into_inner);
        dirs.iter().any(|dir| file.parent() == Some(dir)) && disk::is_needed_for_compaction(file)
    }

    fn priority(&self, path: &Path) -> Priority {
        let essential = self.essential_dir.lock().unwrap_or_else(PoisonError::into_inner);
        match essential.as_deref() {
            Some(dir) if path == dir || path.with_extension("") == dir.join(crate::PARTITION_METADATA) => {
                Priority::Essential
            }
            _ => (self.priority_of)(path),
        }
    }

    /// What is lacking, as of the last failed append or [`Reserve::check`]. Never waits.
    pub fn shortage(&self) -> Option<Shortage> {
        if self.lacks_space.load(Ordering::Acquire) {
            return Some(Shortage::Space);
        }
        self.lacks_descriptors.load(Ordering::Acquire).then_some(Shortage::Descriptors)
    }

    /// Sets the reserve's size to its minimum plus `bytes`, rounded down to a multiple of the minimum. With a
    /// minimum of 128 KiB, 300 KiB extra give 384 KiB.
    pub fn set_extra_bytes(&self, bytes: u64) {
        let target = self.min_bytes + bytes.checked_div(self.min_bytes).unwrap_or(0) * self.min_bytes;
        self.with_state(|state| {
            state.incomplete |= state.target != target;
            state.target = target;
        });
    }

    /// By how many bytes the reserve's size exceeds its minimum.
    pub fn extra_bytes(&self) -> u64 {
        self.with_state(|state| state.target - self.min_bytes)
    }

    /// Raises the reserve's size to that of its file, if the file is longer. This lasts until the next
    /// [`Reserve::set_extra_bytes`].
    pub fn keep_held_bytes(&self) {
        self.with_state(|state| {
            let held = self.with_file(state, |_, size| Ok(size)).unwrap_or(0);
            state.target = state.target.max(held);
        });
    }

    /// Whether the file had its full size when it was last changed.
    pub fn is_complete(&self) -> bool {
        !self.with_state(|state| state.incomplete)
    }

    /// Brings the file to its full size, as far as there is space. Returns whether there was enough.
    pub fn restore(&self) -> bool {
        self.with_state(|state| self.refill(state))
    }

    /// Whether this many bytes are free. Always true on a disk that cannot allocate without writing.
    pub fn is_free(&self, bytes: u64) -> bool {
        self.with_state(|state| self.probe(state, bytes, Probe::Allocate))
    }

    /// Whether an essential write of this many bytes needs at most half of the reserve file, or fits in the
    /// free space.
    pub fn can_afford(&self, bytes: u64) -> bool {
        let held = self.with_state(|state| self.with_file(state, |_, size| Ok(size)));
        bytes <= held.unwrap_or(0) / 2 || self.is_free(bytes)
    }

    /// Restores the reserve, and finds out whether a shortage has begun or ended. Call it a few times a
    /// second.
    pub fn check(&self, now: Mono) {
        if self.lacks_descriptors.load(Ordering::Acquire) {
            let opened = self.disk.open(&self.path, OpenMode::Read);
            self.lacks_descriptors
                .store(opened.is_err_and(|error| is_resource_exhaustion(&error)), Ordering::Release);
        }
        self.with_state(|state| {
            let lacks_space = if self.lacks_space.load(Ordering::Acquire) {
                !self.has_recovered(state, now)
            } else if state.incomplete || now >= state.next_probe {
                state.next_probe = now.after(PROBE_INTERVAL);
                let has_space = self.refill(state) && self.probe(state, self.headroom(), Probe::Allocate);
                !has_space
            } else {
                false
            };
            self.lacks_space.store(lacks_space, Ordering::Release);
        });
    }

    /// A disk with less free space than this is full.
    fn headroom(&self) -> u64 {
        self.min_bytes / 2
    }

    /// The file grows and shrinks by at least this much.
    fn step(&self) -> u64 {
        (self.min_bytes / 32).max(1)
    }

    /// Probes a full disk, lets paused appends resume, and returns whether the shortage is over. It ends only
    /// when the append that failed would fit with space to spare. Otherwise leadership would return to a
    /// broker that fails again at once.
    fn has_recovered(&self, state: &mut State, now: Mono) -> bool {
        let writable = self.refill(state) && self.probe(state, self.headroom(), Probe::Write);
        state.appends = match state.appends {
            Appends::Failed | Appends::Paused(_) if !writable => Appends::Paused(None),
            Appends::Paused(None) => Appends::Paused(Some(now)),
            Appends::Paused(Some(since)) if now.since(since) < RESUME_DELAY => state.appends,
            _ => Appends::Allowed,
        };
        if !writable || state.appends != Appends::Allowed || now < state.next_probe {
            return false;
        }

        // This probe writes `needed` bytes, so a larger one delays the next for longer.
        let needed = state.failed_bytes + 2 * self.headroom();
        state.next_probe = now.after(Duration::from_millis(needed * 1000 / PROBE_BYTES_PER_SECOND));
        let recovered = self.probe(state, needed, Probe::Write);
        if recovered {
            state.failed_bytes = 0;
        }
        recovered
    }

    /// Runs an essential operation that needs about `bytes` of space. While it fails for lack of space, the
    /// reserve is shortened and the operation is retried.
    fn run_essential<T>(&self, bytes: u64, operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        self.retry_releasing(0, bytes, operation)
    }

    /// Like [`Reserve::run_essential`] for a write of a compaction under [`Reserve::lend`]. It leaves a
    /// quarter of the minimum size for checkpoints.
    fn run_for_compaction<T>(&self, bytes: u64, operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        self.retry_releasing(self.min_bytes / 4, bytes, operation)
    }

    /// Retries an operation that lacks space, and releases twice as much each time, until the file is down to
    /// `floor` bytes.
    fn retry_releasing<T>(
        &self,
        floor: u64,
        bytes: u64,
        mut operation: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        // Release at least one step, even for an operation such as a rename, which passes 0 bytes.
        let mut amount = bytes.max(1).next_multiple_of(self.step());
        loop {
            match operation() {
                Err(error) if is_out_of_space(&error) && self.release(amount, floor) => {
                    amount = amount.saturating_mul(2);
                }
                outcome => return outcome,
            }
        }
    }

    /// Shortens the file by `bytes`, but not below `floor`. Returns whether that freed anything.
    fn release(&self, bytes: u64, floor: u64) -> bool {
        self.with_state(|state| {
            state.incomplete = true;
            let shorten = |file: &dyn File, size: u64| {
                file.set_len(size.saturating_sub(bytes).max(floor.min(size))).map(|()| size > floor)
            };
            self.with_file(state, shorten).unwrap_or(false)
        })
    }

    /// Checks whether a write that is not essential may take space. It may not while the reserve is
    /// incomplete, and an append also may not while appends are paused.
    fn check_may_write(&self, priority: Priority) -> io::Result<()> {
        let admitted = !self.restricted.load(Ordering::Acquire)
            || self.with_state(|state| {
                let complete = !state.incomplete || self.refill(state);
                if priority != Priority::Records {
                    return complete;
                }

                // After a failed append, a probe decides whether smaller ones may go on.
                if state.appends == Appends::Failed {
                    let writable = complete && self.probe(state, self.headroom(), Probe::Write);
                    state.appends = if writable { Appends::Allowed } else { Appends::Paused(None) };
                }
                complete && state.appends == Appends::Allowed
            });
        if admitted { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    /// Records that an append of `bytes` has failed, or that a file which appends need could not be opened.
    fn append_failed(&self, error: &io::Error, bytes: u64) {
        if is_out_of_space(error) {
            self.with_state(|state| {
                if state.appends == Appends::Allowed {
                    state.appends = Appends::Failed;
                }
                state.failed_bytes = state.failed_bytes.max(bytes);
                self.lacks_space.store(true, Ordering::Release);
            });
        } else if is_resource_exhaustion(error) {
            self.lacks_descriptors.store(true, Ordering::Release);
        }
    }

    /// Grows or shrinks the file to its target size. Returns false if there was not enough space.
    fn refill(&self, state: &mut State) -> bool {
        let target = state.target;
        let filled = self.with_file(state, |file, size| match size.cmp(&target) {
            cmp::Ordering::Less => self.grow(file, size, target).and_then(|()| file.sync()),
            cmp::Ordering::Equal => Ok(()),
            cmp::Ordering::Greater => file.set_len(target),
        });
        // Other failures are ignored here. The writes that matter will report them.
        state.incomplete = filled.is_err_and(|error| is_out_of_space(&error));
        !state.incomplete
    }

    /// Finds out whether `bytes` are free, by taking them and giving them back. Only a write is conclusive,
    /// because allocation is a hint.
    fn probe(&self, state: &mut State, bytes: u64, probe: Probe) -> bool {
        let taken = self.with_file(state, |file, size| {
            let mut taken = file.allocate(size + bytes);
            if probe == Probe::Write {
                taken = taken.and_then(|()| self.grow(file, size, size + bytes));
            }
            file.set_len(size).and(taken)
        });
        !taken.is_err_and(|error| is_out_of_space(&error))
    }

    /// Extends the file as far as possible, with bytes that a file system cannot compress.
    fn grow(&self, file: &dyn File, mut size: u64, target: u64) -> io::Result<()> {
        let mut limit = MAX_WRITE_BYTES;
        let mut filler = Vec::new();
        while size < target {
            let bytes = limit.min(target - size);
            filler.resize(bytes as usize, 0);
            fastrand::Rng::with_seed(size).fill(&mut filler);
            let Err(error) = file.write_at(&filler, size) else {
                size += bytes;
                continue;
            };

            // Remove the partial write. On a full disk, retry with half the size, down to one step.
            file.set_len(size)?;
            if bytes <= self.step() || !is_out_of_space(&error) {
                return Err(error);
            }
            limit = (bytes / 2).next_multiple_of(self.step());
        }
        Ok(())
    }

    /// Runs `work` with the file and its size. A reserve of no bytes has no file.
    fn with_file<T>(
        &self,
        state: &mut State,
        work: impl FnOnce(&dyn File, u64) -> io::Result<T>,
    ) -> io::Result<T> {
        let file = match state.file.take() {
            Some(file) => file,
            None if self.min_bytes == 0 => return Err(io::ErrorKind::NotFound.into()),
            None => match self.disk.open(&self.path, OpenMode::ReadWrite) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    self.disk.open(&self.path, OpenMode::Create)?
                }
                opened => opened?,
            },
        };
        let outcome = file.size().and_then(|size| work(&*file, size));
        // Keep the file open, unless it failed for another reason than a lack of resources. It is then opened
        // again on the next call.
        if outcome.as_ref().err().is_none_or(is_resource_exhaustion) {
            state.file = Some(file);
        }
        outcome
    }

    /// Runs `change` with the state locked, and then updates `restricted` from the state.
    fn with_state<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let result = change(&mut state);
        self.restricted.store(state.incomplete || state.appends != Appends::Allowed, Ordering::Release);
        result
    }
}
