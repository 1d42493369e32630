//! Lets the application say when a record is processed.

use super::handle::Group;
use crate::consumer::ConsumerRecord;
use crate::error::Error;

/// Marks records as processed, with `enable.auto.offset.store=false`. It can be cloned for other tasks.
///
/// Stored offsets are committed periodically, before a revocation and on close, or only by [`Group::commit`]
/// with `enable.auto.commit=false`. A seek backwards lowers the stored offset, and a seek forwards keeps it.
///
/// ```no_run
/// # async fn example(builder: minikafka_client::ClientBuilder) -> Result<(), minikafka_client::Error> {
/// use futures::StreamExt;
///
/// let client = builder.set("group.id", "billing")?.set("enable.auto.offset.store", "false")?.build()?;
/// let mut consumer = client.group_consumer().subscribe(["orders"])?;
/// let offsets = consumer.offset_store()?;
/// while let Some(record) = consumer.next().await {
///     let record = record?;
///     println!("{:?}", record.value);
///     if let Err(stale) = offsets.store(&record) {
///         eprintln!("{stale}");
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct OffsetStore(pub(super) Group);

impl OffsetStore {
    /// Marks a record as processed, **and all before it in its partition**. It sends no request, and never
    /// lowers the stored offset.
    ///
    /// # Errors
    /// Returns [`Error::StaleRecord`] if the partition was revoked or rewound after the record was read. The
    /// application can continue after that error.
    pub fn store(&self, record: &ConsumerRecord) -> Result<(), Error> {
        self.0.store(record).map(drop)
    }
}
