//! Share groups (KIP-932): the members share partitions, and acknowledge each record.
//!
//! Two brokers take part. The group's coordinator keeps the members (`group`) and stores each partition's
//! delivery state (`offsets`, `stored`). The partition's leader locks records for members (`window`), keeps
//! their sessions (`leader`), and sends each change to the coordinator before it confirms it (`partition`).

mod acknowledgements;
mod acquisition;
mod assignor;
mod deprecated;
mod fetched;
mod group;
mod leader;
mod offsets;
mod partition;
mod record_state;
mod settings;
mod spans;
mod stored;
mod window;

pub use acknowledgements::Acknowledgements;
pub use acquisition::{Acquisition, FetchLimits};
pub use fetched::LogBatch;
pub(crate) use group::{ShareGroup, ShareMember, validate_heartbeat};
pub use leader::{CLOSE_SESSION, OPEN_SESSION, SessionKey, SessionPartition, ShareLeader};
pub use offsets::{STATE_TOO_LARGE, ShareOffset, StateRequest};
pub use partition::{ShareOutput, StateCall};
pub use settings::{ShareSettings, StartAt};
pub(crate) use stored::StateRecords;
pub use window::ShareCounts;
