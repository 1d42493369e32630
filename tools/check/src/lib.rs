//! Implements `minikafka check`, which runs a user's application through faults and judges its output.
//!
//! The baseline runs twice without a fault. It shows the application's `targets` (its topics, groups and
//! transactional ids), how fast it works, and which outputs it makes of each record. Every later run follows
//! a `schedule` of faults at those targets, and is compared with the baseline. `aim` chooses the fixed
//! schedules of the scenarios, and `explore` draws random ones.
//!
//! Each run is a `Trial` on a cluster of its own. Its `feeder`, `reader` and `supervisor` run beside the
//! `script` of each fault. Scripts use the *lab* (`minikafka_lab_engine`), which breaks and heals the
//! cluster, and whose request rules show when a fault has hit. After healing, the trial waits for the
//! application to finish, and returns an `Observation`. `verdict` and `diagnosis` are pure functions of the
//! observation, so their tests run on recorded observations.

// The print macros panic on a closed pipe or a full disk.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod acceptance;
mod accepted;
mod aim;
mod application;
mod context;
mod coverage;
mod diagnosis;
mod error;
mod explore;
mod fault_target;
mod feeder;
mod jobs;
mod judge;
mod junit;
mod mistakes;
mod observation;
mod options;
mod pace;
mod placement;
mod profile;
mod reader;
mod records;
mod report;
mod report_text;
mod routes;
mod run;
mod runner;
mod scenario;
mod scenario_cluster;
mod schedule;
mod script;
mod supervisor;
mod targets;
#[cfg(test)]
mod test_requests;
mod trial;
mod untested;
mod verdict;
mod wait;

pub use acceptance::{Acceptance, InvalidAcceptance};
pub use options::{
    ConfigTemplate, DIRECTORY_VARIABLE, Destination, Formats, InvalidOptions, Invocation, Options, Template,
};
pub use report::{AcceptedFinding, Finding, Report, ScenarioReport, Status, Stuck, TargetReport, Untested};
pub use run::{Progress, run, run_until};
pub use scenario::Scenario;
pub use schedule::{InvalidSchedule, Schedule};
