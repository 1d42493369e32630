//! Counts the `*-stray` directories in the log directory. They hold log data that the broker has set aside
//! instead of deleting it, and they take up disk space until an operator removes them.
//!
//! A thread *surveys* the log directory periodically, so that their removal is noticed too. It changes no
//! file. Scrapes and `explain` read its last result, and never wait for the disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use minikafka_node::spawn_named;
use minikafka_report::StrayDirectories;
use parking_lot::Mutex;

const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// Marks a stray directory. A partition's directory never matches, because its name ends in the partition
/// index.
const SUFFIX: &str = "-stray";

/// The state that the survey thread shares with the rest of the broker.
#[derive(Debug, Default)]
pub(crate) struct Strays {
    /// The result of the last survey that succeeded.
    latest: Mutex<Option<StrayDirectories>>,
    /// Wakes the survey thread. Dropping the sender makes the thread exit.
    wake: Mutex<Option<mpsc::SyncSender<()>>>,
}

#[derive(Debug)]
pub(crate) struct SurveyThread {
    strays: Arc<Strays>,
    thread: JoinHandle<()>,
}

impl Strays {
    pub(crate) fn latest(&self) -> Option<StrayDirectories> {
        self.latest.lock().clone()
    }

    /// Starts a survey at once. Call it when the broker may have created a stray directory.
    pub(crate) fn survey_now(&self) {
        if let Some(wake) = &*self.wake.lock() {
            let _already_woken = wake.try_send(());
        }
    }

    /// Starts the thread that surveys `log_dir` at once, and then after each [`SURVEY_INTERVAL`].
    pub(crate) fn start_surveys(self: &Arc<Self>, log_dir: PathBuf) -> io::Result<SurveyThread> {
        let (wake, woken) = mpsc::sync_channel(1);
        *self.wake.lock() = Some(wake);
        let strays = Arc::clone(self);
        let thread = spawn_named("stray-survey", move || {
            let mut survey = Survey::default();
            loop {
                match survey.run(&log_dir) {
                    Ok(found) => *strays.latest.lock() = Some(found),
                    Err(error) => tracing::debug!("Cannot look for strays in {}: {error}", log_dir.display()),
                }
                if woken.recv_timeout(SURVEY_INTERVAL) == Err(RecvTimeoutError::Disconnected) {
                    return;
                }
            }
        })?;
        Ok(SurveyThread { strays: Arc::clone(self), thread })
    }
}

impl SurveyThread {
    pub(crate) fn stop(self) {
        self.strays.wake.lock().take();
        // A panic of the thread is ignored here, because the broker's panic scope has recorded it.
        drop(self.thread.join());
    }
}

/// The size of a directory. It stays valid while the directory's modification time is unchanged.
#[derive(Debug, Clone, Copy)]
struct Measurement {
    modified: SystemTime,
    bytes: u64,
}

/// Caches the size of each stray between surveys, because a stray may have thousands of files and stay for
/// months.
#[derive(Debug, Default)]
struct Survey {
    known: BTreeMap<PathBuf, Measurement>,
}

impl Survey {
    /// Lists the strays, and measures those that are new or have changed.
    fn run(&mut self, log_dir: &Path) -> io::Result<StrayDirectories> {
        let mut found = BTreeMap::new();
        for entry in fs::read_dir(log_dir)? {
            let entry = entry?;
            let is_stray = entry.file_name().to_string_lossy().ends_with(SUFFIX);
            // An entry whose metadata cannot be read has just been removed.
            if is_stray && let Some(metadata) = entry.metadata().ok().filter(fs::Metadata::is_dir) {
                let path = entry.path();
                let modified = metadata.modified()?;
                let unchanged = self.known.get(&path).copied().filter(|known| known.modified == modified);
                found.insert(path.clone(), unchanged.unwrap_or_else(|| measure(&path, modified)));
            }
        }
        self.known = found;

        let largest = self.known.iter().max_by_key(|(_, measured)| measured.bytes);
        Ok(StrayDirectories {
            count: self.known.len(),
            bytes: self.known.values().map(|measured| measured.bytes).sum(),
            largest: largest.map(|(path, _)| path.display().to_string()).unwrap_or_default(),
        })
    }
}

/// Adds up the sizes of a directory's files. A directory that cannot be read counts as empty, and gets an
/// outdated modification time so that the next survey tries again.
fn measure(directory: &Path, modified: SystemTime) -> Measurement {
    let total = || fs::read_dir(directory)?.map(|file| Ok(file?.metadata()?.len())).sum::<io::Result<u64>>();
    match total() {
        Ok(bytes) => Measurement { modified, bytes },
        Err(_) => Measurement { modified: SystemTime::UNIX_EPOCH, bytes: 0 },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_survey_follows_what_the_operator_removes() {
        let log_dir = tempfile::tempdir().unwrap();
        let path = |name: &str| log_dir.path().join(name);
        for (name, bytes) in
            [("a-0.01-stray", 100), ("b-0.02-stray", 10), ("a-stray-0", 1), ("c-0.03-delete", 1)]
        {
            fs::create_dir(path(name)).unwrap();
            fs::write(path(name).join("0.log"), vec![0; bytes]).unwrap();
        }
        fs::write(path("file-stray"), "x").unwrap();
        let mut survey = Survey::default();
        let mut run = || survey.run(log_dir.path()).unwrap();
        let expected = |count, bytes, largest| StrayDirectories {
            count,
            bytes,
            largest: path(largest).display().to_string(),
        };

        assert_eq!(run(), expected(2, 110, "a-0.01-stray"));

        fs::remove_file(path("a-0.01-stray/0.log")).unwrap();
        // The file system's clock may not have moved since the last survey.
        fs::File::open(path("a-0.01-stray"))
            .unwrap()
            .set_modified(SystemTime::now() + SURVEY_INTERVAL)
            .unwrap();
        assert_eq!(run(), expected(2, 10, "b-0.02-stray"));

        fs::remove_dir_all(path("a-0.01-stray")).unwrap();
        fs::remove_dir_all(path("b-0.02-stray")).unwrap();
        assert_eq!(run(), StrayDirectories::default());
    }
}
