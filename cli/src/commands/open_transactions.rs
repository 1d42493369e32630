//! Tells the user of `minikafka consume` when an open transaction has ended a `read_committed` read early.

use std::collections::BTreeMap;
use std::ops::Range;

use minikafka_client::{Admin, IsolationLevel, OffsetSpec};
use minikafka_command::errln;
use minikafka_model::Offset;
use tokio::task::JoinHandle;

/// The offsets of each partition that open transactions hold back: those from the last stable offset to the
/// high watermark.
type HeldBack = BTreeMap<i32, Range<Offset>>;

/// The transactions that were open when a read began.
pub(super) struct OpenTransactions {
    topic: String,
    /// Runs beside the read, so that a partition without a leader does not delay the others.
    lookup: JoinHandle<HeldBack>,
}

impl OpenTransactions {
    pub(super) fn find(admin: Admin, topic: &str, partitions: &[i32]) -> Self {
        let wanted = partitions.iter().map(|it| (topic.to_owned(), *it, OffsetSpec::Latest)).collect();
        Self { topic: topic.to_owned(), lookup: tokio::spawn(held_back(admin, wanted)) }
    }

    /// Warns of each partition in which the read has ended among the offsets that were held back.
    pub(super) async fn report(self, reached: impl Fn(i32) -> Option<Offset>) {
        let topic = &self.topic;
        for (partition, held_back) in self.lookup.await.unwrap_or_default() {
            if let Some(offset) = reached(partition).filter(|offset| held_back.contains(offset)) {
                errln!(
                    "warning: an open transaction ended the read of {topic}-{partition} at offset {offset}, before \
                     the log's end at {}; read on from there once it has ended",
                    held_back.end
                );
            }
        }
    }
}

/// Leaves out a partition whose offsets cannot be listed. A read to the end fails on that partition too.
async fn held_back(admin: Admin, wanted: Vec<(String, i32, OffsetSpec)>) -> HeldBack {
    let (admin, wanted) = (&admin, &wanted);
    let ends = |isolation| async move {
        let found = admin.with_isolation(isolation).list_offsets(wanted).await.into_iter();
        BTreeMap::from_iter(found.filter_map(|((_, partition), end)| Some((partition, end.ok()?.offset?))))
    };

    // In this order, records that are written between the two requests do not look held back.
    let high_watermarks = ends(IsolationLevel::ReadUncommitted).await;
    let stable = ends(IsolationLevel::ReadCommitted).await;
    let range = |(partition, end)| Some((partition, *stable.get(&partition)?..end));
    high_watermarks.into_iter().filter_map(range).collect()
}
