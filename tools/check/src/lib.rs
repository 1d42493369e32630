//! Runs a user's application through aimed failures, and judges its output.
//!
//! The baseline runs twice without a fault. It shows how the application writes and commits, how fast it works, and
//! which outputs it makes of each record. The scenarios aim at that, and are compared with it.
//!
//! Each run is a `Trial` on a cluster of its own. Its `feeder`, `reader` and `supervisor` run beside the scenario's
//! `script`, which breaks something at a moment that it learns from the lab's request rules. After healing, the trial
//! waits for the application to finish, and returns an `Observation`. `verdict` and `diagnosis` are pure functions
//! of that, so their tests run on recorded ones.

// The print macros panic on a closed pipe or a full disk.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod application;
mod context;
mod diagnosis;
mod error;
mod feeder;
mod junit;
mod observation;
mod options;
mod pace;
mod profile;
mod reader;
mod records;
mod report;
mod run;
mod runner;
mod scenario;
mod scenario_cluster;
mod script;
mod supervisor;
mod trial;
mod untested;
mod verdict;

pub use options::{
    ConfigTemplate, DIRECTORY_VARIABLE, Destination, Formats, InvalidOptions, Options, Template,
};
pub use report::{Finding, Report, ScenarioReport, Status, Stuck, Untested};
pub use run::{Progress, run, run_until};
pub use scenario::Scenario;
