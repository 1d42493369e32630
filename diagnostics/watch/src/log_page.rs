//! The responses of the `offsets` and `log` queries. The UI server uses them to show a leader's log up to its
//! end, including the records that a consumer cannot fetch yet.

use minikafka_model::batch::BatchHeader;
use serde::{Deserialize, Serialize};

/// The log start offset and the log end offset of a partition on its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRange {
    pub partition: i32,
    pub start: i64,
    pub end: i64,
}

/// The context that a leader sends along with a page of batches: how far they are replicated, and the state
/// of their transactions.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LogPage {
    /// The offset of the first batch that the page omits. `None` at the log end.
    pub next: Option<i64>,
    pub high_watermark: i64,
    /// Each replica with the end of its log, as far as the leader knows. The leader is first.
    pub replicas: Vec<(i32, Option<i64>)>,
    /// The producer id and the first offset of each open transaction.
    pub open: Vec<(i64, i64)>,
    /// The producer id and the first and last offset of each aborted transaction. `None` if the leader cannot
    /// list them because its log is damaged.
    pub aborted: Option<Vec<(i64, i64, i64)>>,
}

/// What became of a transaction. It is `Unknown` if the leader could not list the aborted transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TransactionOutcome {
    Open,
    Committed,
    Aborted,
    Unknown,
}

impl LogPage {
    /// What became of the transaction of a data batch, if it belongs to one.
    pub fn outcome(&self, batch: &BatchHeader) -> Option<TransactionOutcome> {
        if !batch.is_transactional() || batch.is_control() {
            return None;
        }
        let producer = batch.producer_id?.0;
        let offset = batch.base_offset.0;
        let Some(aborted) = &self.aborted else { return Some(TransactionOutcome::Unknown) };

        // The leader lists the open transactions first and the aborted ones afterwards. A transaction that
        // aborts in between is in both lists, so the aborted list is checked first.
        Some(if aborted.iter().any(|&(id, first, last)| id == producer && (first..=last).contains(&offset)) {
            TransactionOutcome::Aborted
        } else if self.open.iter().any(|&(id, first)| id == producer && first <= offset) {
            TransactionOutcome::Open
        } else {
            TransactionOutcome::Committed
        })
    }
}
