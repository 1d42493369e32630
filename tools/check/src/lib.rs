//! Runs a user's application through aimed failures, and judges its output.
//!
//! [`run()`] gives each scenario a cluster of its own, with the lab in this process. A `Trial` feeds records
//! with unique ids, supervises the application and reads its output. The scenario's script breaks something at
//! a moment that it learns from the lab's request rules. After healing, the trial waits for the application's
//! commits, stops it, and checks the history. `diagnosis` then finds the mistake in the brokers' request logs.
//!
//! The baseline runs first and without a fault. It shows how the application writes and commits, and the other
//! scenarios aim at that.

// The print macros panic on a closed pipe or a full disk.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod application;
mod diagnosis;
mod error;
mod junit;
mod options;
mod process;
mod profile;
mod records;
mod report;
mod run;
mod scenario;
mod scenario_cluster;
mod script;
mod trial;

pub use options::{DIRECTORY_VARIABLE, InvalidOptions, Options, Template};
pub use report::{Finding, Report, ScenarioReport, Status};
pub use run::run;
pub use scenario::Scenario;
