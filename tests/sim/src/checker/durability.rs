//! Invariants about the committed records of one partition. They hold only within the fault budget.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_history::{History, Report};
use minikafka_model::{BrokerId, LeaderEpoch, Mono, Offset};
use minikafka_replication::{Bounds, Replica};
use minikafka_storage::EpochHistory;

use super::retention::Retention;
use crate::broker::Hosted;
use crate::context::{Checked, ClientEvent};
use crate::records::{self, Record};
use crate::setup::MIN_INSYNC_REPLICAS;

struct Committed {
    in_epoch: Option<LeaderEpoch>,
    /// `None` while only a damaged replica has it below its high watermark.
    record: Option<Record>,
}

/// A replica's log as last seen. It stands in for the log while the broker is down.
struct LogView {
    instance: u64,
    bounds: Bounds,
    size: u64,
    epochs: EpochHistory,
}

#[derive(Default)]
pub(crate) struct Durability {
    pub(crate) history: History,
    pub(super) retention: Retention,
    /// The replicas whose files were damaged.
    pub(crate) damaged: BTreeSet<BrokerId>,
    /// Indexed by offset.
    committed: Vec<Committed>,
    views: BTreeMap<BrokerId, LogView>,
    last_acknowledged: BTreeMap<u16, Option<Offset>>,
    max_log_start: i64,
    /// The highest offset of a DeleteRecords request.
    deleted_below: i64,
    compacted: bool,
    /// Producers whose acknowledged records have all expired at some time. A broker may have forgotten them.
    forgotten: BTreeSet<u16>,
}

impl Durability {
    pub(super) fn new(name: &str, compacted: bool) -> Durability {
        Durability { history: History::new(name), compacted, ..Durability::default() }
    }

    pub(super) fn end(&self) -> Offset {
        Offset(self.committed.len() as i64)
    }

    /// The committed records that DeleteRecords has left.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        self.committed.iter().skip(self.deleted_below as usize).filter_map(|it| it.record)
    }

    /// The end of what was committed before a leader epoch began.
    pub(super) fn end_before(&self, epoch: LeaderEpoch) -> Offset {
        Offset(self.committed.partition_point(|it| it.in_epoch < Some(epoch)) as i64)
    }

    /// Whether a replica has the committed records below `end`. Offset and epoch identify a prefix; its
    /// contents are compared once the replica's own high watermark passes them.
    pub(super) fn holds(&self, broker: BrokerId, end: Offset) -> bool {
        let Some(last) = self.committed[..end.0 as usize].last() else { return true };
        self.views.get(&broker).is_some_and(|view| {
            let matches =
                |it: Record| it.offset < view.bounds.log_start || view.epochs.epoch_at(it.offset) == it.epoch;
            view.bounds.log_end >= end && last.record.is_none_or(matches)
        })
    }

    pub(super) fn forget_if_empty(&mut self, broker: BrokerId, hosted: &Hosted) {
        if hosted.replica.borrow().log().is_some_and(|log| log.is_empty()) {
            self.views.remove(&broker);
        }
    }

    /// Checks what has changed in a replica since the last call.
    pub(super) fn inspect(&mut self, now: Mono, broker: BrokerId, hosted: &Hosted) -> Checked {
        let replica = hosted.replica.borrow();
        let (Some(log), Some(mut bounds)) = (replica.log(), replica.bounds()) else { return Ok(()) };
        if replica.is_older_copy() {
            // It may cover records that were replaced since. The consumer shows whether any gets out.
            bounds.high_watermark = Offset::ZERO;
        }
        let before = self.views.get(&broker).filter(|it| it.instance == hosted.instance);
        let (shrunk, before) = (before.is_some_and(|it| log.size() < it.size), before.map(|it| it.bounds));
        if before == Some(bounds) && !shrunk {
            return Ok(());
        }
        self.views.insert(
            broker,
            LogView { instance: hosted.instance, bounds, size: log.size(), epochs: log.epochs().clone() },
        );
        let (from, to) = (before.map_or(Offset::ZERO, |it| it.high_watermark), bounds.high_watermark);
        ensure!(from <= to, "the high watermark went back from {from} to {to}");
        let from = if shrunk && self.compacted { Offset::ZERO } else { from };
        if from < to {
            self.compare_committed(broker, &replica, from.max(bounds.log_start), to)?;
        }
        if bounds.log_start.0 > self.max_log_start && replica.writable_log().is_some() {
            self.log_start_rose(now, bounds.log_start);
        }
        self.check_conflicts()
    }

    /// Takes the records that a replica has committed, without counting its log as a copy.
    pub(super) fn adopt_commits(&mut self, broker: BrokerId, replica: &Replica) -> Checked {
        match replica.bounds().filter(|it| it.high_watermark > self.end()) {
            Some(it) => {
                self.compare_committed(broker, replica, self.end().max(it.log_start), it.high_watermark)
            }
            None => Ok(()),
        }
    }

    fn compare_committed(
        &mut self,
        broker: BrokerId,
        replica: &Replica,
        from: Offset,
        to: Offset,
    ) -> Checked {
        let Some(log) = replica.log() else { return Ok(()) };
        let in_epoch = replica.leader().map(|(_, epoch)| epoch);
        self.committed.resize_with(self.end().max(to).0 as usize, || Committed { in_epoch, record: None });
        let records = match records::read(log, from, to) {
            Ok(records) => records,
            Err(error) if self.damaged.contains(&broker) || error.is_resource_exhaustion() => return Ok(()),
            Err(error) => return Err(format!("committed records cannot be read: {error}")),
        };
        for record in &records {
            self.history.read(record.offset, record.id);
            self.check_committed(*record)?;
        }
        self.fill_gaps(&records, from, to).map(drop)
    }

    /// Adds what compaction removed from `from..to`. Each missing record must be superseded by a committed
    /// one, or be a tombstone that has taken its key along.
    pub(super) fn fill_gaps(&self, records: &[Record], from: Offset, to: Offset) -> Checked<Vec<Record>> {
        let (mut present, mut all) = (records.iter().peekable(), Vec::new());
        for offset in from.0..to.0 {
            if let Some(record) = present.next_if(|it| it.offset.0 == offset) {
                all.push(*record);
                continue;
            }
            ensure!(self.compacted && offset < self.end().0, "the log has a gap at offset {offset}");
            let Some(missing) = self.committed[offset as usize].record else { continue };
            if records::is_tombstone(missing.id) {
                let key = records::key(missing.id);
                let revived =
                    records.iter().find(|it| it.offset < missing.offset && records::key(it.id) == key);
                ensure!(revived.is_none(), "a deleted key is back: {revived:?}");
            } else {
                ensure!(self.is_superseded(missing), "the latest value is gone: {missing:?}");
            }
            all.push(missing);
        }
        ensure!(present.next().is_none(), "the records in {from}..{to} are out of order");
        Ok(all)
    }

    fn is_superseded(&self, record: Record) -> bool {
        let same_key = |it: Record| records::key(it.id) == records::key(record.id);
        self.committed[record.offset.0 as usize + 1..].iter().any(|it| it.record.is_none_or(same_key))
    }

    fn check_committed(&mut self, record: Record) -> Checked {
        let slot = self.committed.get_mut(record.offset.0 as usize);
        let known = slot.map(|it| *it.record.get_or_insert(record));
        ensure!(known == Some(record), "{record:?} is visible where {known:?} is committed");
        Ok(())
    }

    pub(super) fn records_deleted(&mut self, below: Offset) {
        self.deleted_below = self.deleted_below.max(below.0);
        self.history.expire_before(below);
    }

    fn log_start_rose(&mut self, now: Mono, start: Offset) {
        if let Some(cutoff) = self.retention.cutoff(now) {
            // A compacted segment expires by the records that it still has.
            let may_go = |it: Record| {
                it.timestamp < cutoff
                    || it.offset.0 < self.deleted_below
                    || (self.compacted && self.is_superseded(it))
            };
            let expired = self.committed.iter().take_while(|it| it.record.is_none_or(may_go));
            self.history.expire_before(Offset(expired.count() as i64));
        }
        self.history.log_start(start);
        self.max_log_start = start.0;
        for (producer, _) in self.last_acknowledged.iter().filter(|(_, last)| **last < Some(start)) {
            self.forgotten.insert(*producer);
            self.history.allow_duplicates(*producer);
        }
    }

    /// Every one of `members` has all committed records, except a broker that is known to have lost data.
    pub(super) fn check_members(
        &self,
        set: &str,
        members: &[BrokerId],
        impaired: Option<BrokerId>,
    ) -> Checked {
        for member in members.iter().filter(|id| Some(**id) != impaired) {
            ensure!(
                self.holds(*member, self.end()),
                "{set} member {member} lacks committed records below {}",
                self.end()
            );
        }
        Ok(())
    }

    pub(super) fn check_copies(&self, impaired: Option<BrokerId>) -> Checked {
        let copies =
            self.views.keys().filter(|id| Some(**id) == impaired || self.holds(**id, self.end())).count();
        ensure!(
            copies >= MIN_INSYNC_REPLICAS,
            "offsets below {} were committed on {copies} replicas",
            self.end()
        );
        Ok(())
    }

    pub(super) fn client_event(&mut self, client: u16, event: ClientEvent) -> Checked {
        match event {
            ClientEvent::Sent { id, idempotent } => {
                self.history.sent(id);
                self.last_acknowledged.entry(client).or_default();
                if !idempotent {
                    self.history.allow_duplicates(client);
                }
            }
            ClientEvent::Acknowledged(offset, id) => {
                self.history.acknowledged(offset, id);
                self.last_acknowledged.insert(client, Some(offset));
                ensure!(
                    offset < self.end(),
                    "{id} was acknowledged at offset {offset}, which is not committed"
                );
            }
            ClientEvent::Rejected(id) => self.history.rejected(id),
            ClientEvent::OutOfSequence(id, _) => {
                ensure!(self.forgotten.contains(&client), "{id} failed with a fatal sequence error");
            }
            ClientEvent::Consumed(record) => {
                self.check_committed(record)?;
                self.history.consumed(client.into(), record.offset, record.id);
            }
            ClientEvent::Skipped { from, to } => {
                self.fill_gaps(&[], from, to)?;
                self.history.seek(client.into());
            }
            ClientEvent::Seek => self.history.seek(client.into()),
        }
        self.check_conflicts()
    }

    fn check_conflicts(&self) -> Checked {
        if self.history.has_conflict() { self.check_history() } else { Ok(()) }
    }

    pub(super) fn check_history(&self) -> Checked {
        let mut report = Report::default();
        self.history.check(&mut report);
        report.first().map_or(Ok(()), Err)
    }
}
