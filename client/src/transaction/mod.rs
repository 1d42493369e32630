//! The transactional producer. It wraps a plain producer and supplies its producer id and epoch.

mod error;
mod producer;

pub use error::{AbortCause, TransactionError};
pub use producer::{SentRecord, TransactionalProducer};
