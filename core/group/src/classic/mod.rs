//! Classic groups. All members rejoin (JoinGroup), one of them computes the assignment, and the coordinator
//! stores and distributes it (SyncGroup). Subscriptions and assignments are opaque bytes.
//!
//! Read `rebalance.rs` first, which draws the states. `join.rs` and `requests.rs` handle the requests that
//! move a group through them.

mod describe;
mod invariants;
mod join;
mod rebalance;
mod requests;
mod state;

pub(crate) use join::{issue_member_id, normalize_join};
pub(crate) use state::{ClassicGroup, ClassicMember, shares_protocol, subscription_topics};
