//! The history of transactions on one topic, as `read_committed` consumers must see it.
//!
//! A test reports what its producers send, how each transaction ends, and what its consumers read. When all
//! transactions have ended, it adds a *final read* of each partition. [`TransactionHistory::check`] verifies
//! that a committed transaction is completely visible, that an aborted one is invisible, and that one with an
//! unknown outcome is one or the other.

use std::collections::BTreeMap;
use std::fmt;

use minikafka_model::{BrokerId, Offset};
use serde::Serialize;
use strum::VariantArray;

use crate::report::Findings;

/// Identifies a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionId {
    /// Stands for the transactional id.
    pub producer: u16,
    /// Increases with each transaction of that transactional id, also across producer instances.
    pub number: u32,
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "transaction {} of producer {}", self.number, self.producer)
    }
}

/// Identifies a record of a transaction. A test uses [`to_bytes`](Self::to_bytes) as the record's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionalRecord {
    /// The transaction that sent the record.
    pub transaction: TransactionId,
    /// Counts the transaction's records from 0, across partitions.
    pub index: u16,
}

impl TransactionalRecord {
    /// Encodes the id in big-endian order: 2 bytes of producer, 4 of transaction number and 2 of index.
    pub fn to_bytes(self) -> [u8; 8] {
        let TransactionId { producer, number } = self.transaction;
        (u64::from(producer) << 48 | u64::from(number) << 16 | u64::from(self.index)).to_be_bytes()
    }

    /// Decodes the first eight bytes. A shorter value gives a record that nobody sent.
    pub fn from_bytes(value: &[u8]) -> Self {
        let bits = value.first_chunk().map_or(u64::MAX, |bytes| u64::from_be_bytes(*bytes));
        let transaction = TransactionId { producer: (bits >> 48) as u16, number: (bits >> 16) as u32 };
        Self { transaction, index: bits as u16 }
    }
}

impl fmt::Display for TransactionalRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "record {} of {}", self.index, self.transaction)
    }
}

/// A violation of the guarantees of transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, VariantArray)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TransactionAnomaly {
    /// A record or offset was visible although its transaction was still open, or never committed.
    AbortedRead,
    /// Only some of a transaction's records and offsets took effect.
    PartialTransaction,
    /// A commit was acknowledged, but nothing of the transaction is visible, or a consumer skipped it.
    LostCommit,
    /// The last stable offset stays below the high watermark after every transaction has ended or timed out.
    HangingTransaction,
    /// A visible record is duplicated, is out of order, or was never sent to its partition.
    MisplacedRecord,
}

impl TransactionAnomaly {
    /// Every kind, in the order of a report.
    pub const ALL: &[Self] = Self::VARIANTS;
}

impl fmt::Display for TransactionAnomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::AbortedRead => "aborted read",
            Self::PartialTransaction => "partial transaction",
            Self::LostCommit => "lost commit",
            Self::HangingTransaction => "hanging transaction",
            Self::MisplacedRecord => "misplaced record",
        })
    }
}

/// The result of checking a [`TransactionHistory`].
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TransactionReport {
    /// Transactions whose commit was acknowledged.
    pub committed: u64,
    /// Transactions that were aborted, fenced or abandoned.
    pub aborted: u64,
    /// Transactions whose commit got no definite response.
    pub unknown: u64,
    /// The anomalies that occurred.
    pub anomalies: BTreeMap<TransactionAnomaly, Findings>,
}

impl TransactionReport {
    /// Describes one anomaly, or returns `None` if there is none.
    pub fn first(&self) -> Option<String> {
        let (kind, findings) = self.anomalies.first_key_value()?;
        Some(format!("{kind}: {}", findings.examples.first()?))
    }

    fn add(&mut self, kind: TransactionAnomaly, description: impl fmt::Display) {
        self.anomalies.entry(kind).or_default().add(1, description);
    }
}

/// How a transaction has ended, as far as its producer knows.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// No commit was requested.
    #[default]
    Open,
    /// A commit was requested, and has no definite response.
    Unknown,
    Committed,
    Aborted,
}

/// One record that a transaction has sent.
#[derive(Debug, Clone)]
struct Write {
    partition: i32,
    /// Set if compaction may remove the record once its producer has written this key again.
    key: Option<u32>,
    /// The offset at which the record was first read.
    read_at: Option<Offset>,
    /// Whether the record was passed to [`TransactionHistory::consumed`].
    consumed: bool,
    in_final_read: bool,
}

#[derive(Debug, Default, Clone)]
struct Transaction {
    outcome: Outcome,
    writes: Vec<Write>,
    /// Whether the transaction also commits a group offset.
    sent_offset: bool,
    /// Whether a consumer saw one of its records or its group offset after the commit was requested. Seeing
    /// them earlier is reported at once, and does not set this.
    visible: bool,
}

/// What transactional producers did and `read_committed` consumers saw. The test must keep the topic from
/// deleting records, except that compaction may remove those that were sent with a key.
#[derive(Debug, Default, Clone)]
pub struct TransactionHistory {
    transactions: BTreeMap<TransactionId, Transaction>,
    /// What the messages call a partition, if not `partition N`.
    names: BTreeMap<i32, String>,
    /// The partitions whose final read reached the high watermark.
    complete: Vec<i32>,
    /// The last offset of each partition that was passed to `consumed`.
    consumed: BTreeMap<i32, Offset>,
    /// The final group offset of each producer, which is the number of one of its transactions.
    final_offsets: BTreeMap<u16, Option<u32>>,
    /// The anomalies that were detected while observations were recorded. `check` finds the others.
    found_so_far: TransactionReport,
}

impl TransactionHistory {
    /// Gives a partition a name for the messages, such as that of its topic if the history has several.
    pub fn name_partition(&mut self, partition: i32, name: String) {
        self.names.insert(partition, name);
    }

    fn name(&self, partition: i32) -> String {
        self.names.get(&partition).cloned().unwrap_or_else(|| format!("partition {partition}"))
    }

    /// Records that a transaction is about to send a record, and returns the record's id.
    pub fn sent(&mut self, transaction: TransactionId, partition: i32) -> TransactionalRecord {
        let writes = &mut self.entry(transaction).writes;
        let index = u16::try_from(writes.len()).expect("a test transaction has at most 65,536 records");
        writes.push(Write { partition, key: None, read_at: None, consumed: false, in_final_read: false });
        TransactionalRecord { transaction, index }
    }

    /// Like [`sent`](Self::sent), for a compacted partition. Each producer has keys of its own.
    pub fn sent_with_key(
        &mut self,
        transaction: TransactionId,
        partition: i32,
        key: u32,
    ) -> TransactionalRecord {
        let record = self.sent(transaction, partition);
        self.entry(transaction).writes[usize::from(record.index)].key = Some(key);
        record
    }

    /// Records that a transaction commits its own number as a group offset that only its producer uses.
    pub fn sent_offset(&mut self, transaction: TransactionId) {
        self.entry(transaction).sent_offset = true;
    }

    /// Records that a commit is about to be requested. Until then, the transaction must be invisible.
    pub fn commit_requested(&mut self, transaction: TransactionId) {
        self.entry(transaction).outcome = Outcome::Unknown;
    }

    /// Records that a commit was acknowledged.
    pub fn committed(&mut self, transaction: TransactionId) {
        self.entry(transaction).outcome = Outcome::Committed;
    }

    /// Records that a transaction definitely did not commit. A commit that timed out is not an abort.
    pub fn aborted(&mut self, transaction: TransactionId) {
        self.entry(transaction).outcome = Outcome::Aborted;
    }

    /// Records that a `read_committed` consumer received a record. Records may be read any number of times.
    pub fn read(&mut self, partition: i32, offset: Offset, record: TransactionalRecord) {
        let name = self.name(partition);
        let place = format_args!("{name}, offset {offset}");
        let Some(write) = self.write(partition, record) else {
            let text = format_args!("{place} holds {record}, which nobody sent there");
            return self.found_so_far.add(TransactionAnomaly::MisplacedRecord, text);
        };
        match *write.read_at.get_or_insert(offset) {
            first if first == offset => self.observe(record.transaction, place),
            first => {
                let text = format_args!("{place} repeats {record} from offset {first}");
                self.found_so_far.add(TransactionAnomaly::MisplacedRecord, text);
            }
        }
    }

    /// Like [`read`](Self::read), for the one consumer that reads from the start and must miss nothing.
    pub fn consumed(&mut self, partition: i32, offset: Offset, record: TransactionalRecord) {
        self.read(partition, offset, record);
        self.consumed.insert(partition, offset);
        if let Some(write) = self.write(partition, record) {
            write.consumed = true;
        }
    }

    /// Records that an offset fetch returned the offset of [`sent_offset`](Self::sent_offset).
    pub fn read_offset(&mut self, transaction: TransactionId) {
        self.observe(transaction, format_args!("the group's offset"));
    }

    /// Adds a `read_committed` read of a whole partition, after every transaction has ended or timed out.
    pub fn final_read(
        &mut self,
        partition: i32,
        last_stable_offset: Offset,
        high_watermark: Offset,
        records: impl IntoIterator<Item = (Offset, TransactionalRecord)>,
    ) {
        let name = self.name(partition);
        let mut latest = BTreeMap::new();
        for (offset, record) in records {
            self.read(partition, offset, record);
            let Some(write) = self.write(partition, record) else { continue };
            write.in_final_read = true;

            // The consumer has skipped a record if it never received it, but has received a later one.
            let was_skipped = !write.consumed && self.consumed.get(&partition) > Some(&offset);
            if was_skipped {
                let text = format_args!("{name}, offset {offset}: the consumer skipped {record}");
                self.found_so_far.add(TransactionAnomaly::LostCommit, text);
            }

            // The records of one producer must appear in the order in which it sent them.
            if let Some(before) = latest.insert(record.transaction.producer, record)
                && before > record
            {
                let text = format_args!("{name}, offset {offset}: {record} follows {before}");
                self.found_so_far.add(TransactionAnomaly::MisplacedRecord, text);
            }
        }

        if last_stable_offset < high_watermark {
            let text = format_args!(
                "{name}: the last stable offset stays at {last_stable_offset}, below the high \
                 watermark {high_watermark}"
            );
            self.found_so_far.add(TransactionAnomaly::HangingTransaction, text);
        } else {
            self.complete.push(partition);
        }
    }

    /// Adds the committed records in one replica of a compacted partition, after every transaction has ended.
    /// They must include the last committed record of each key.
    pub fn final_compacted_log(
        &mut self,
        partition: i32,
        replica: BrokerId,
        records: impl IntoIterator<Item = (Offset, TransactionalRecord)>,
    ) {
        let name = self.name(partition);
        let mut latest = BTreeMap::new();
        for (offset, record) in records {
            self.read(partition, offset, record);
            if let Some(key) = self.write(partition, record).and_then(|write| write.key) {
                latest.insert((record.transaction.producer, key), record);
            }
        }

        for ((producer, key), record) in self.last_committed_by_key(partition) {
            if latest.get(&(producer, key)) < Some(&record) {
                let text = format_args!("{name}: broker {replica} lacks {record}, the last of key {key}");
                self.found_so_far.add(TransactionAnomaly::LostCommit, text);
            }
        }
    }

    /// The records that compaction must keep, by producer and key.
    fn last_committed_by_key(&self, partition: i32) -> BTreeMap<(u16, u32), TransactionalRecord> {
        let committed =
            self.transactions.iter().filter(|(_, it)| it.outcome == Outcome::Committed || it.visible);
        let mut last = BTreeMap::new();
        for (id, transaction) in committed {
            for (index, write) in (0..).zip(&transaction.writes) {
                if write.partition == partition
                    && let Some(key) = write.key
                {
                    last.insert((id.producer, key), TransactionalRecord { transaction: *id, index });
                }
            }
        }
        last
    }

    /// Adds a producer's group offset, after every transaction has ended or timed out.
    pub fn final_offset(&mut self, producer: u16, number: Option<u32>) {
        if let Some(number) = number {
            self.read_offset(TransactionId { producer, number });
        }
        self.final_offsets.insert(producer, number);
    }

    /// Records that the group's offsets are still pending after every transaction has ended or timed out.
    pub fn offsets_unstable(&mut self) {
        self.found_so_far.add(TransactionAnomaly::HangingTransaction, "the group's offsets stay unstable");
    }

    /// Returns whether an anomaly was already found. Only [`check`](Self::check) finds all of them.
    pub fn has_conflict(&self) -> bool {
        !self.found_so_far.anomalies.is_empty()
    }

    /// Checks the history. A record counts as missing only if its partition had a complete final read.
    pub fn check(&self) -> TransactionReport {
        let mut report = self.found_so_far.clone();
        for (id, transaction) in &self.transactions {
            match transaction.outcome {
                Outcome::Committed => report.committed += 1,
                Outcome::Unknown => report.unknown += 1,
                Outcome::Open | Outcome::Aborted => report.aborted += 1,
            }
            if let Some((kind, text)) = self.check_atomicity(*id, transaction) {
                report.add(kind, format_args!("{id} {text}"));
            }
        }
        report
    }

    /// Checks that a transaction took effect entirely or not at all, as its outcome demands. Returns the
    /// violation with its description.
    fn check_atomicity(
        &self,
        id: TransactionId,
        transaction: &Transaction,
    ) -> Option<(TransactionAnomaly, String)> {
        if matches!(transaction.outcome, Outcome::Open | Outcome::Aborted) {
            let text = "was visible before it was aborted";
            return transaction.visible.then(|| (TransactionAnomaly::AbortedRead, text.to_owned()));
        }

        // A transaction commits its own number as its producer's group offset. A lower final offset, or none,
        // shows that this commit is missing. A higher one proves nothing, because a later transaction has
        // overwritten it.
        let final_offset = if transaction.sent_offset { self.final_offsets.get(&id.producer) } else { None };
        let lacks_offset = final_offset.is_some_and(|offset| *offset < Some(id.number));
        let has_offset = final_offset == Some(&Some(id.number));

        let writes = &transaction.writes;
        let missing = match writes.iter().find(|w| !w.in_final_read && self.complete.contains(&w.partition)) {
            Some(write) => format!("a record in {}", self.name(write.partition)),
            None if lacks_offset => "its group offset".to_owned(),
            None => return None,
        };

        let took_effect = writes.iter().any(|write| write.in_final_read) || has_offset;
        if took_effect {
            Some((TransactionAnomaly::PartialTransaction, format!("took effect without {missing}")))
        } else if transaction.outcome == Outcome::Committed {
            Some((TransactionAnomaly::LostCommit, "was acknowledged, but is not visible".to_owned()))
        } else {
            let text = "was visible, but did not commit";
            transaction.visible.then(|| (TransactionAnomaly::AbortedRead, text.to_owned()))
        }
    }

    /// Notes that a consumer saw an effect of a transaction at `place`. That is an aborted read if the
    /// transaction is still open or was aborted.
    fn observe(&mut self, id: TransactionId, place: fmt::Arguments<'_>) {
        let transaction = self.entry(id);
        let reason = match transaction.outcome {
            Outcome::Open => "had not requested a commit",
            Outcome::Aborted => "was aborted",
            Outcome::Unknown | Outcome::Committed => {
                transaction.visible = true;
                return;
            }
        };
        self.found_so_far
            .add(TransactionAnomaly::AbortedRead, format_args!("{place} shows {id}, which {reason}"));
    }

    fn entry(&mut self, id: TransactionId) -> &mut Transaction {
        self.transactions.entry(id).or_default()
    }

    /// Finds the write of `record`, or returns `None` if nobody sent it to `partition`.
    fn write(&mut self, partition: i32, record: TransactionalRecord) -> Option<&mut Write> {
        let writes = &mut self.transactions.get_mut(&record.transaction)?.writes;
        writes.get_mut(usize::from(record.index)).filter(|write| write.partition == partition)
    }
}

#[cfg(test)]
mod tests {
    use super::TransactionAnomaly::{
        AbortedRead, HangingTransaction, LostCommit, MisplacedRecord, PartialTransaction,
    };
    use super::*;

    const ID: TransactionId = TransactionId { producer: 3, number: 7 };
    const ALL: [&[u16]; 2] = [&[0, 1], &[2]];
    const NONE: [&[u16]; 2] = [&[], &[]];

    fn record(index: u16) -> TransactionalRecord {
        TransactionalRecord::from_bytes(&TransactionalRecord { transaction: ID, index }.to_bytes())
    }

    /// One transaction with records 0 and 1 in partition 0, record 2 in partition 1, and an offset.
    fn history(outcome: Outcome) -> TransactionHistory {
        let mut history = TransactionHistory::default();
        assert_eq!([0, 0, 1].map(|partition| history.sent(ID, partition)), [0, 1, 2].map(record));
        history.sent_offset(ID);
        match outcome {
            Outcome::Open => {}
            Outcome::Unknown => history.commit_requested(ID),
            Outcome::Committed => history.committed(ID),
            Outcome::Aborted => history.aborted(ID),
        }
        history
    }

    fn finish(mut history: TransactionHistory, logs: [&[u16]; 2], offset: bool) -> Vec<TransactionAnomaly> {
        for (partition, log) in (0..).zip(logs) {
            let records = (0..).map(Offset).zip(log.iter().copied().map(record));
            history.final_read(partition, Offset(9), Offset(9), records);
        }
        history.final_offset(ID.producer, offset.then_some(ID.number));
        history.check().anomalies.into_keys().collect()
    }

    #[test]
    fn a_transaction_is_visible_only_if_it_may_have_committed() {
        for outcome in [Outcome::Open, Outcome::Aborted] {
            assert_eq!(finish(history(outcome), NONE, false), []);
            assert_eq!(finish(history(outcome), ALL, false), [AbortedRead]);
            assert_eq!(finish(history(outcome), NONE, true), [AbortedRead]);
        }
        let mut early = history(Outcome::Open);
        early.read(0, Offset(0), record(0));
        early.committed(ID);
        assert_eq!(finish(early, ALL, true), [AbortedRead]);
        let mut undone = history(Outcome::Unknown);
        undone.read(0, Offset(0), record(0));
        assert_eq!(finish(undone.clone(), NONE, false), [AbortedRead]);
        undone.aborted(ID);
        assert_eq!(finish(undone, NONE, false), [AbortedRead]);
    }

    #[test]
    fn a_commit_is_atomic_and_durable() {
        for outcome in [Outcome::Unknown, Outcome::Committed] {
            assert_eq!(finish(history(outcome), ALL, true), []);
            assert_eq!(finish(history(outcome), [&[0, 1], &[]], true), [PartialTransaction]);
            assert_eq!(finish(history(outcome), ALL, false), [PartialTransaction]);
            assert_eq!(finish(history(outcome), NONE, true), [PartialTransaction]);
        }
        assert_eq!(finish(history(Outcome::Unknown), NONE, false), []);
        assert_eq!(finish(history(Outcome::Committed), NONE, false), [LostCommit]);
    }

    #[test]
    fn records_appear_once_in_order_in_their_partition() {
        for log in [&[0, 1, 1][..], &[1, 0], &[0, 1, 2], &[0, 1, 9]] {
            assert_eq!(finish(history(Outcome::Committed), [log, &[2]], true), [MisplacedRecord], "{log:?}");
        }
    }

    #[test]
    fn a_consumer_may_lag_but_not_skip() {
        for (index, expected) in [(0, &[][..]), (1, &[LostCommit])] {
            let mut history = history(Outcome::Committed);
            history.consumed(0, Offset(index.into()), record(index));
            assert_eq!(finish(history, ALL, true), expected);
        }
    }

    #[test]
    fn records_behind_a_hanging_transaction_are_not_reported_as_lost() {
        let mut history = history(Outcome::Committed);
        history.final_read(0, Offset(0), Offset(3), []);
        assert_eq!(Vec::from_iter(history.check().anomalies.into_keys()), [HangingTransaction]);
    }

    #[test]
    fn a_compacted_log_keeps_the_last_committed_record_of_each_key() {
        let anomalies = |kept: &[usize]| {
            let mut history = TransactionHistory::default();
            let ids = [1, 2, 3].map(|number| TransactionId { producer: 0, number });
            let records = ids.map(|id| history.sent_with_key(id, 0, 7));
            ids[..2].iter().for_each(|id| history.committed(*id));
            history.aborted(ids[2]);
            history.final_compacted_log(
                0,
                BrokerId(1),
                kept.iter().map(|n| (Offset(*n as i64), records[*n])),
            );
            history.check().anomalies.into_keys().collect::<Vec<_>>()
        };
        assert_eq!((anomalies(&[0, 1]), anomalies(&[1])), (vec![], vec![]));
        assert_eq!(anomalies(&[0]), [LostCommit]);
        assert_eq!(anomalies(&[2]), [AbortedRead]);
    }
}
