//! Runs the application's partitioner and checks its result.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use minikafka_model::PartitionIndex;

use crate::metadata::TopicView;
use crate::record::Record;

type Choose = dyn Fn(&Record, &TopicView) -> Option<i32> + Send + Sync;

/// The application's partitioner. `AssertUnwindSafe` keeps `ClientBuilder` unwind safe.
#[derive(Clone)]
pub(crate) struct CustomPartitioner(Arc<AssertUnwindSafe<Box<Choose>>>);

impl CustomPartitioner {
    pub(crate) fn new(
        choose: impl Fn(&Record, &TopicView) -> Option<i32> + Send + Sync + 'static,
    ) -> CustomPartitioner {
        let choose: Box<Choose> = Box::new(choose);
        CustomPartitioner(Arc::new(AssertUnwindSafe(choose)))
    }

    /// Runs the partitioner, and returns the partition that it has chosen, if any. Returns an error if the
    /// partitioner panics, or chooses a partition that does not exist.
    pub(crate) fn choose(
        &self,
        record: &Record,
        topic: &TopicView,
    ) -> Result<Option<PartitionIndex>, String> {
        let AssertUnwindSafe(choose) = &*self.0;
        // Unwinding through `send` would leak the buffer memory that it has reserved.
        let chosen =
            catch_unwind(AssertUnwindSafe(|| choose(record, topic))).map_err(|_| "panicked".to_owned())?;
        match chosen.map(PartitionIndex) {
            Some(partition) if !topic.partitions.contains_key(&partition) => {
                let last = topic.partitions.len().saturating_sub(1);
                Err(format!("returned {partition}; it must return a partition from 0 to {last}, or None"))
            }
            chosen => Ok(chosen),
        }
    }
}

impl std::fmt::Debug for CustomPartitioner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CustomPartitioner")
    }
}
