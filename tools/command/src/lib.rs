//! Code that all commands share: failures and exit codes, connection flags, input and output, and the loops
//! over records.

// The print macros panic on a closed pipe or a full disk.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod advertised;
mod bootstrap_servers;
mod bulk;
mod cause;
mod client_builder;
mod client_file;
mod connect;
mod deliveries;
mod diagnostics;
mod failure;
mod flags;
mod input;
mod member;
mod observe;
mod output;
pub mod partition_rows;
mod permission;
pub mod reassignment;
pub mod records;
mod runtime;
mod target;

pub use bulk::call_each;
pub use cause::explained;
pub use client_file::ClientKind;
pub use connect::{connect, connect_as, describe_permitted};
pub use deliveries::Deliveries;
pub use diagnostics::{Brokers, QueryConnection, query_brokers};
pub use failure::{Declined, Failure, Kind, Outcome, Report};
pub use flags::{ClusterFlags, Connection, Output, bare_address, byte_rate, duration, key_and_value};
pub use input::{LineError, Lines, read_commented, read_text};
pub use member::{Interrupts, LEAVE_GRACE, run_member};
pub use minikafka_model::text::{printable, printable_lines};
pub use observe::{Observation, Progress, parse_query, uses_only_the_protocol};
pub use output::{Written, print_line, written};
pub use permission::Permission;
pub use runtime::{run, run_with_worker};
pub use target::{BOOTSTRAP, DATA_DIR, Source, Target};
