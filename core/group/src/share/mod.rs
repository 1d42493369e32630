//! Share groups (KIP-932): the members share partitions, and acknowledge each record.
//!
//! Two brokers take part. A partition's leader ([`ShareLeader`]) locks records for members. The group's
//! coordinator keeps the members, and stores each partition's *delivery state* in `__consumer_offsets`: the
//! start offset, and the delivery counts above it. Kafka has a separate share coordinator and topic for that.
//!
//! A record is *settled* when it will not be delivered again, which Kafka calls acknowledged or archived. The
//! *window* is the offsets in flight, from the first that is not settled. Read `record_state.rs` and
//! `window.rs` first.
//!
//! # One record
//!
//! 1. A member joins at the coordinator (`group.rs`), and gets its partitions (`assignor.rs`).
//! 2. Its ShareFetch opens a session at the leader, with [`ShareLeader::enter`] (`session_lifecycle.rs`).
//! 3. [`ShareLeader::read_position`] (`leader.rs`) says where to read. The first time, `partition.rs` must
//!    load the delivery state, with a [`StateCall`] to the coordinator.
//! 4. The runtime reads the log (`fetched.rs`). When it is the member's turn (`turns.rs`),
//!    [`ShareLeader::acquire_records`] locks the record in `window.rs`, within the limits of
//!    `acquisition.rs`.
//! 5. The member accepts it (`acknowledgements.rs`). [`ShareLeader::acknowledge_records`] settles it at once,
//!    and `partition.rs` sends the new state to the coordinator.
//! 6. The coordinator checks that the sender is not fenced (`offsets.rs`), and writes the state
//!    (`stored.rs`).
//! 7. Once that is committed, [`ShareLeader::complete`] confirms the acknowledgement with
//!    [`ShareOutput::Complete`].
//!
//! Locks are not stored. After a failover, the new leader delivers every record that the stored state does
//! not have as settled.

mod acknowledgements;
mod acquisition;
mod assignor;
mod fetched;
mod group;
mod leader;
mod offsets;
mod partition;
mod record_state;
mod session;
mod session_lifecycle;
mod settings;
mod spans;
mod stored;
mod turns;
mod window;

pub use acknowledgements::Acknowledgements;
pub use acquisition::{Acquisition, FetchLimits};
pub use fetched::LogBatch;
pub(crate) use group::{ShareGroup, ShareMember, validate_heartbeat};
pub use leader::ShareLeader;
pub use offsets::{STATE_TOO_LARGE, ShareOffset, StateRequest};
pub use partition::{ShareOutput, StateCall};
pub use session::{CLOSE_SESSION, OPEN_SESSION, SessionKey, SessionPartition};
pub use settings::{ShareSettings, StartAt};
pub(crate) use stored::StateRecords;
pub use window::ShareCounts;
