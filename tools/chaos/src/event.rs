//! Progress reports of a run.

use std::fmt;
use std::path::Path;

use serde::Serialize;

use crate::options::FaultKind;
use crate::verdict::Verdict;

/// One line of progress, as text or as JSON.
#[derive(Debug, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Event<'a> {
    /// A configuration key has no effect, or a fault was skipped because the nodes do not support it.
    Warning {
        /// The text of the warning.
        message: &'a str,
    },
    /// The topics exist and the faults begin.
    Ready {
        /// The seed of the schedule.
        seed: u64,
        /// The value of `bootstrap.servers` for additional clients.
        bootstrap: &'a str,
        /// The directory with the nodes' data and logs.
        directory: &'a Path,
    },
    /// A fault was injected.
    Fault {
        /// The number of the fault in this run, from 1.
        number: u64,
        /// The time since the run began.
        elapsed_ms: u64,
        /// Acknowledged writes so far.
        acknowledged: u64,
        kind: FaultKind,
        /// The fault as scheduled.
        fault: String,
        /// The target that was resolved at run time, such as a file or the current leader.
        detail: Option<String>,
    },
    /// A stop signal arrived. No further round begins.
    Stopping,
    /// The faults have ended and the cluster is healthy.
    Recovered {
        /// Whether the run now waits for a stop signal.
        holding: bool,
    },
    /// The last event.
    Verdict(&'a Verdict),
}

impl fmt::Display for Event<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Warning { message } => write!(f, "note: {message}"),
            Self::Ready { seed, bootstrap, directory } => {
                write!(f, "seed {seed}, bootstrap servers {bootstrap}, logs in {}", directory.display())
            }
            Self::Fault { number, elapsed_ms, acknowledged, fault, detail, .. } => {
                write!(
                    f,
                    "{:6.1} s {acknowledged:>9} writes  #{number:<4} {fault}",
                    *elapsed_ms as f64 / 1e3
                )?;
                if let Some(detail) = detail {
                    write!(f, " ({detail})")?;
                }
                Ok(())
            }
            Self::Stopping => f.write_str("finishing the run (Ctrl-C again skips the final check)"),
            Self::Recovered { holding: true } => {
                f.write_str("the cluster has recovered; Ctrl-C checks the logs")
            }
            Self::Recovered { holding: false } => f.write_str("the cluster has recovered; checking the logs"),
            Self::Verdict(verdict) => verdict.fmt(f),
        }
    }
}
