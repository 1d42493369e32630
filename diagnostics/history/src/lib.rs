//! Checks a history of writes and reads for lost, duplicated and reordered records.
//!
//! A test keeps one [`History`] per partition. It records what producers sent, what was acknowledged, what
//! was read and, at the end, what each replica holds. [`History::check`] adds the findings to a [`Report`].
//! A write with an unknown outcome, such as a timeout, may be in the log or not. A history takes about eight
//! bytes per record, and a report keeps only a few examples of each anomaly.
//! A [`GroupHistory`] does the same for the assignments and commits of a consumer group, a [`ShareHistory`]
//! for the deliveries of a share group, a [`TransactionHistory`] for transactions, and a [`PipelineHistory`]
//! for the output of an application, which is compared with a [`Reference`] from runs without faults.
//!
//! ```
//! use minikafka_history::{Anomaly, History, RecordId, Report};
//! use minikafka_model::{BrokerId, Offset};
//!
//! let mut history = History::new("orders-0");
//! let record = RecordId { producer: 1, sequence: 0 };
//! history.sent(record);
//! history.acknowledged(Offset(0), record);
//! history.final_log(BrokerId(1), Offset(0), []);
//!
//! let mut report = Report::default();
//! history.check(&mut report);
//! assert_eq!(report.count(Anomaly::Lost), 1);
//! ```

mod group;
mod history;
mod observations;
mod outputs;
mod pipeline;
mod reference;
mod report;
mod share;
#[cfg(test)]
mod tests;
mod transaction;

pub use group::{GroupHistory, GroupOffsets};
pub use history::History;
pub use observations::RecordId;
pub use outputs::{Checksums, Outputs};
pub use pipeline::{Comparison, Expectation, PipelineHistory, PipelineReport};
pub use reference::{Disagreement, Reference};
pub use report::{Anomaly, Findings, Report};
pub use share::ShareHistory;
pub use transaction::{
    TransactionAnomaly, TransactionHistory, TransactionId, TransactionReport, TransactionalRecord,
};
