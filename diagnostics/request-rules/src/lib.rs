//! Rules that inject faults into client requests, and the messages in which `minikafka lab` installs them.

mod client_faults;
mod request_log;
mod rule;

pub use client_faults::{ClientFaults, ClientFaultsReport, LogRequest, PlacedRule, RuleCounts, RuleSet};
pub use request_log::{Commit, LoggedRequest, RecordIds};
pub use rule::{LAB_CLIENT_ID, MAX_RULES, Rule, RuleAction, RuleError, can_fail};
