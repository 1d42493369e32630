//! Decides what a failed disk operation means. The error's [`Reach`] says how much is affected:
//!
//! | Reach | Example | Reaction |
//! |---|---|---|
//! | One call | No space or file descriptor is left | Warn, and free space. The caller retries |
//! | One replica | A batch has a bad checksum | Mark the replica as damaged, which starts its repair |
//! | The directory | An I/O error | Stop the broker |

use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::time::Duration;

use minikafka_model::Offset;
use minikafka_replication::Severity;
use minikafka_storage::{Damage, LogError, OpenMode, Reach};

use super::{LogManager, lock};
use crate::event::LogEvent;
use crate::runtime::Runtime;

/// Lack of space or descriptors is reported at most this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

impl<H: Clone> LogManager<H> {
    /// Handles the error of a read, or of other work done outside the replica's lock.
    pub fn replica_error(&self, rt: &impl Runtime<Handle = H>, handle: &H, error: &LogError) {
        let severity = match error {
            LogError::Unreadable(damage) => self.severity_of(rt, handle, damage),
            // The directory was removed under the running broker. The disk and the other logs are fine.
            LogError::Io { source, .. } if source.kind() == ErrorKind::NotFound => Severity::ReadOnly,
            _ if error.reach() == Reach::Replica => Severity::ReadOnly,
            _ => return self.directory_error(rt, error),
        };
        rt.update(handle, |replica, out| {
            let reason = match (error, severity, replica.log()) {
                // The reason tells the operator how many records follow the damage. For a lost tail that
                // number is final, so it is added here. A log with one unreadable batch goes on growing, so
                // the repair counts its records again at each step.
                (LogError::Unreadable(damage), Severity::TailLost(end), Some(log)) => {
                    format!("{error}; {}", log.records_after_damage(damage.offset, end))
                }
                _ => error.to_string(),
            };
            replica.mark_damaged(reason, severity, out);
        });
    }

    /// Decides whether the damage is a single unreadable batch or a lost tail. If the file ends before the
    /// batch, and the log's last record cannot be read either, the active segment was emptied or cut under
    /// the running broker.
    fn severity_of(&self, rt: &impl Runtime<Handle = H>, handle: &H, damage: &Damage) -> Severity {
        let size = self.store.disk.open(&damage.path, OpenMode::Read).and_then(|file| file.size());
        let is_file_cut = size.is_ok_and(|size| size <= damage.position);
        if is_file_cut
            && let Some(reader) = rt.update(handle, |replica, _| replica.log().map(|log| log.reader()))
        {
            let last_offset = Offset(reader.end_offset().0 - 1);
            if matches!(reader.verify(last_offset, 1), Err(LogError::Unreadable(_))) {
                return Severity::TailLost(reader.end_offset());
            }
        }
        Severity::Unreadable(damage.offset)
    }

    /// Handles a lack of space or descriptors, or a failed disk. Any other error is ignored.
    pub(super) fn directory_error(&self, rt: &impl Runtime, error: &LogError) {
        if error.is_resource_exhaustion() {
            self.expedite_garbage(rt);
            self.warn(rt, error.to_string());
        } else if error.reach() == Reach::Directory {
            self.fail(rt, &error.to_string());
        }
    }

    /// Marks the disk as failed. The first call has the runtime stop the broker.
    pub(super) fn fail(&self, rt: &impl Runtime, reason: &str) {
        let had_failed = self.failed.swap(true, Ordering::AcqRel);
        if !had_failed {
            rt.directory_failed(reason);
        }
    }

    /// Reports that storage is unavailable, unless that was reported a moment ago.
    pub(super) fn warn(&self, rt: &impl Runtime, reason: String) {
        let now = rt.now().mono;
        let mut last = lock(&self.last_warning);
        if last.is_none_or(|last| now.since(last) >= WARNING_INTERVAL) {
            *last = Some(now);
            rt.emit(LogEvent::StorageUnavailable { reason });
        }
    }
}
