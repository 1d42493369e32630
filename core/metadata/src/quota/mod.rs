//! Client quotas (KIP-13, KIP-124, KIP-599): what is configured, which quota applies to a client, and how
//! long a client that exceeds it must wait.

mod bucket;
mod entity;
mod fetch_queue;
mod table;
mod usage;
mod window;

pub use bucket::{Bucket, Buckets};
pub use entity::{CLIENT_ID, EntityName, IP, QuotaEntity, USER};
pub use fetch_queue::Ticket;
pub use table::{ClientQuotas, Quota, QuotaType, QuotaValue};
pub use window::{Window, WindowConfig, Windows};
