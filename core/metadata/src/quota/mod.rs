//! Client quotas (KIP-13, KIP-124, KIP-599): what is configured, which quota applies to a client, and how
//! long a client that exceeds it must wait.

mod bucket;
mod buckets;
mod entity;
mod table;

pub use bucket::Bucket;
pub use buckets::Buckets;
pub use entity::{CLIENT_ID, EntityName, IP, QuotaEntity, USER};
pub use table::{ClientQuotas, Quota, QuotaType, QuotaValue};
