//! The records of one partition that are in flight in one share group.
//!
//! ```text
//!            start                                                  end
//!   settled  | acquired | settled | available | acquired | settled  |  never delivered
//! ```
//!
//! A *settled* record is never delivered again. A fetch acquires available records, and an acknowledgement
//! settles or releases them. The expiry of their lock releases them too. A record that is released at the
//! delivery limit is settled. Consecutive offsets in the same state are kept as one *span*.
//!
//! `record_state` decides what becomes of a record, and `acquisition` how many a fetch takes. This file
//! applies both to the offsets, and notes which changes must be stored. `partition.rs` owns the window, and
//! stores it. W3 in a panic message names an invariant in `docs/internals/invariants.md`.

use std::ops::Range;

use minikafka_model::{ErrorCode, LeaderEpoch, Mono, Offset};
use minikafka_wire::consumer_offsets::{DeliveryRange, SharePartitionState};

use super::acknowledgements::{AcknowledgeType, Acknowledgements, Run};
use super::acquisition::{Acquisition, Budget, FetchLimits, Grant, Offer};
use super::fetched::LogBatch;
use super::record_state::{Deliveries, Event, Lock, RecordState};
use super::settings::ShareSettings;
use super::spans::{Span, Spans};
use crate::limits::MAX_SHARE_WINDOW;

/// What has happened to records since the broker started.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct ShareCounts {
    /// Locked for a member.
    pub acquired: i64,
    /// Acknowledged, indexed by the acknowledge type of the protocol: gap, accept, release, reject, renew.
    pub acknowledged: [i64; 5],
    /// Released by the expiry of their lock.
    pub expired: i64,
    /// Archived at the delivery limit.
    pub exhausted: i64,
}

/// The state of each offset in flight, from the first that is not settled.
#[derive(Debug)]
pub(super) struct Window {
    spans: Spans,
    /// A counter that rises with each change that must be stored. Locks are not stored.
    pub(super) sequence: i64,
    /// The leader epoch of the last record that the group has reached.
    pub(super) last_fetched_epoch: Option<LeaderEpoch>,
}

impl Window {
    /// Builds the window of a stored state. It has no locks, and the offsets between the stored ranges count
    /// as never delivered.
    pub(super) fn restore(state: &SharePartitionState) -> Window {
        let mut spans = Spans::empty_at(Offset(state.start_offset));
        for range in &state.ranges {
            let first = Offset(range.first_offset);
            let end = Offset(range.end_offset);
            spans.extend_to(end);
            for span in spans.split(first..end) {
                if range.settled {
                    span.state = RecordState::Settled;
                } else if let RecordState::Available(deliveries) = &mut span.state {
                    // The size of the first delivery is not stored, so use the size of the range instead.
                    *deliveries = Deliveries { count: range.delivery_count, first_size: end.since(first) };
                }
            }
        }
        spans.tidy();

        let last_fetched_epoch = Some(LeaderEpoch(state.last_fetched_epoch)).filter(|epoch| epoch.0 >= 0);
        Window { spans, sequence: state.sequence, last_fetched_epoch }
    }

    /// Returns the start offset, and the ranges that differ from records that were never delivered.
    pub(super) fn snapshot(&self) -> (Offset, Vec<DeliveryRange>) {
        let ranges = self.spans.iter().map(|span| DeliveryRange {
            first_offset: span.offsets().start.0,
            end_offset: span.offsets().end.0,
            settled: span.state == RecordState::Settled,
            delivery_count: span.state.stored_count(),
        });
        (self.spans.start(), ranges.filter(|range| range.settled || range.delivery_count > 0).collect())
    }

    /// The first offset that a fetch may acquire, or `None` if the window is full and has nothing available.
    pub(super) fn position(&self, settings: &ShareSettings) -> Option<Offset> {
        match self.spans.iter().find(|span| span.state.is_available()) {
            Some(span) => Some(span.offsets().start),
            None => self.has_space(settings).then_some(self.spans.end()),
        }
    }

    /// When the first lock expires, or `None` if there are no locks.
    pub(super) fn next_expiry(&self) -> Option<Mono> {
        self.spans.iter().filter_map(|span| span.state.lock()).map(|lock| lock.expires).min()
    }

    /// Locks available records of `batches`, which were read at offset `from`.
    ///
    /// It also settles the offsets that have nothing to deliver, such as transaction markers. No member would
    /// ever acknowledge them, so they would keep the start of the window from advancing.
    pub(super) fn acquire(
        &mut self,
        lock: &Lock,
        from: Offset,
        batches: &[LogBatch],
        limits: FetchLimits,
        settings: &ShareSettings,
    ) -> Acquisition {
        let mut acquired = Acquisition::default();
        let mut budget = Budget::new(limits);
        let mut next = from;
        for batch in batches {
            self.last_fetched_epoch = self.last_fetched_epoch.max(batch.leader_epoch);

            // Compaction has removed the records between two batches. Markers and aborted records are skipped
            // too.
            let skipped_end = if batch.is_deliverable { batch.offsets.start } else { batch.offsets.end };
            self.archive(next..skipped_end);
            next = batch.offsets.end;
            if !batch.is_deliverable {
                continue;
            }

            if budget.is_spent() || !self.extend_over(batch, settings) {
                break;
            }
            let before = acquired.count;
            let offers = self.offers(batch, settings);
            budget = self.lock_offers(offers, lock, budget, limits, &mut acquired);
            if acquired.count > before {
                acquired.batches.push(batch.bytes.clone());
            }
        }

        acquired.is_isolated = budget.is_isolated();
        self.note_first_deliveries(&acquired);
        self.spans.tidy();
        acquired
    }

    /// Locks as many of the offered records as the budget grants, and returns what is left of it.
    fn lock_offers(
        &mut self,
        offers: Vec<(Offset, Offer)>,
        lock: &Lock,
        mut budget: Budget,
        limits: FetchLimits,
        acquired: &mut Acquisition,
    ) -> Budget {
        for (first, offer) in offers {
            let Grant::Take { records, rest } = budget.grant(offer, limits.is_exact) else {
                return budget.spent();
            };
            debug_assert!((1..=offer.records).contains(&records), "a fetch takes only offered records");
            budget = rest;

            let offsets = first..first.plus(records);
            for span in self.spans.split(offsets.clone()) {
                span.apply(Event::Acquire(lock));
            }
            acquired.add(offsets, offer.delivery_count, limits.batch_size);
        }
        budget
    }

    /// Extends the window over `batch`, unless the window is full. An entire batch is added even if that
    /// exceeds `max_locks`, but the window never grows beyond [`MAX_SHARE_WINDOW`]. Returns whether the batch
    /// may have records to acquire, which is false if the window is full and ends before it.
    fn extend_over(&mut self, batch: &LogBatch, settings: &ShareSettings) -> bool {
        if !self.has_space(settings) {
            return batch.offsets.start < self.spans.end();
        }
        self.spans.extend_to(batch.offsets.end.min(self.spans.start().plus(MAX_SHARE_WINDOW)));
        true
    }

    /// Whether the window is smaller than `max_locks`. The limit counts every offset of the window, locked or
    /// not, so one slow record can fill it.
    fn has_space(&self, settings: &ShareSettings) -> bool {
        self.spans.end().since(self.spans.start()) < settings.max_locks
    }

    /// Lists the available spans of `batch`, each as its first offset and an [`Offer`] for the fetch to
    /// accept or refuse.
    fn offers(&mut self, batch: &LogBatch, settings: &ShareSettings) -> Vec<(Offset, Offer)> {
        let mut offers = Vec::new();
        for span in self.spans.split(batch.offsets.clone()) {
            if let RecordState::Available(deliveries) = span.state {
                let offer = Offer {
                    records: span.records(),
                    delivery_count: deliveries.next().count,
                    reduced_size: deliveries.reduced_size(settings.delivery_limit),
                };
                offers.push((span.offsets().start, offer));
            }
        }
        offers
    }

    /// Records the size of the range in which each record was first delivered. If a record keeps failing, its
    /// later deliveries get a fraction of that size.
    ///
    /// A range may continue over several batches, so its size is known only at the end of the fetch.
    fn note_first_deliveries(&mut self, acquired: &Acquisition) {
        for range in acquired.ranges.iter().filter(|range| range.delivery_count == 1) {
            let first = Offset(range.first_offset);
            let end = Offset(range.last_offset).next();
            for span in self.spans.split(first..end) {
                let RecordState::Acquired(deliveries, _) = &mut span.state else {
                    panic!("W3: {span:?} is delivered without a lock");
                };
                deliveries.first_size = end.since(first);
            }
        }
    }

    /// Settles offsets without a record to deliver. Offsets that a member has locked stay with that member.
    fn archive(&mut self, offsets: Range<Offset>) {
        // If the offsets begin beyond the end of the window, extending it over them would also add the
        // records in between, regardless of `max_locks`.
        if offsets.is_empty() || offsets.start > self.spans.end() {
            return;
        }

        self.spans.extend_to(offsets.end);
        let mut must_store = false;
        for span in self.spans.split(offsets).filter(|span| span.state.is_available()) {
            span.apply(Event::Archive);
            must_store = true;
        }
        if must_store {
            self.sequence += 1;
        }

        // This makes space for the next batch of the same fetch.
        self.spans.advance_start();
    }

    /// Applies all of the acknowledgements, or none. As in Kafka, offsets below the start are ignored.
    pub(super) fn acknowledge(
        &mut self,
        now: Mono,
        member: &str,
        acknowledgements: &Acknowledgements,
        settings: &ShareSettings,
        counts: &mut ShareCounts,
    ) -> Result<(), ErrorCode> {
        for run in acknowledgements.runs() {
            self.check_run(run, member, settings)?;
        }

        // The checks above stay valid while the runs are applied: runs do not overlap, so none of them ends a
        // lock that a later one needs.
        let mut must_store = false;
        for run in acknowledgements.runs() {
            for span in self.spans.split(run.offsets.clone()) {
                counts.acknowledged[run.kind as usize] += span.records();
                must_store |= run.kind != AcknowledgeType::Renew;
                match run.kind {
                    AcknowledgeType::Gap | AcknowledgeType::Accept | AcknowledgeType::Reject => {
                        span.apply(Event::Settle);
                    }
                    AcknowledgeType::Release => release(span, settings, counts),
                    AcknowledgeType::Renew => {
                        span.apply(Event::Renew { expires: now.after(settings.lock_duration) });
                    }
                }
            }
        }

        if must_store {
            self.sequence += 1;
        }
        self.spans.tidy();
        Ok(())
    }

    /// Checks that `member` may acknowledge a run. Only the holder of a lock may do so. Otherwise:
    ///
    /// 1. The lock of member `a` expires, and `b` acquires the record.
    /// 2. A late release from `a` makes it available.
    /// 3. Member `c` acquires it, while `b` relies on its own lock.
    fn check_run(&self, run: &Run, member: &str, settings: &ShareSettings) -> Result<(), ErrorCode> {
        if run.offsets.end > self.spans.end() {
            return Err(ErrorCode::InvalidRequest);
        }

        let is_held = |span: &Span| span.state.lock().is_some_and(|lock| *lock.member == *member);
        let holds_all = self.spans.overlapping(run.offsets.clone()).all(is_held);
        let is_enabled = run.kind != AcknowledgeType::Renew || settings.may_renew;
        if holds_all && is_enabled { Ok(()) } else { Err(ErrorCode::InvalidRecordState) }
    }

    /// Releases the records whose lock `select` accepts. Returns their number.
    pub(super) fn release_where(
        &mut self,
        select: impl Fn(&Lock) -> bool,
        settings: &ShareSettings,
        counts: &mut ShareCounts,
    ) -> i64 {
        let mut released = 0;
        for span in self.spans.iter_mut() {
            if span.state.lock().is_some_and(&select) {
                released += span.records();
                release(span, settings, counts);
            }
        }

        if released > 0 {
            self.sequence += 1;
            self.spans.tidy();
        }
        released
    }

    /// Forgets the offsets whose records an unclean election has replaced. `epochs` has the first offset of
    /// each leader epoch of the log.
    ///
    /// The group has seen no record from after `last_fetched_epoch`, so the logs diverge where the first
    /// later epoch begins (KIP-320). For example, the window ends at offset 100 in epoch 3, and epoch 4 of
    /// the log begins at 80. The offsets from 80 on are then forgotten.
    ///
    /// This runs when the state is loaded, which only a fetch causes. Until the next fetch, the group's
    /// reported lag may therefore be too low.
    pub(super) fn truncate_to_divergence(&mut self, epochs: &[(LeaderEpoch, Offset)]) {
        let first_unseen_epoch =
            self.last_fetched_epoch.and_then(|last| epochs.iter().find(|(epoch, _)| *epoch > last));
        if let Some((_, divergence)) = first_unseen_epoch {
            self.fit(Offset(0)..*divergence);
        }

        // Remember the epoch that this log has at the end of the window, so that the next leader can make the
        // same check against its own log.
        if let Some((epoch, _)) = epochs.iter().rfind(|(_, first)| *first < self.spans.end()) {
            // A group that has just started or was reset has no stored epoch yet, so this change must be
            // stored.
            if self.last_fetched_epoch.is_none() {
                self.sequence += 1;
            }
            self.last_fetched_epoch = Some(*epoch);
        }
    }

    /// Forgets the offsets outside `log`, the range that the log now has. Retention has deleted the records
    /// below it. Those above it were truncated, and new records will get their offsets.
    pub(super) fn fit(&mut self, log: Range<Offset>) {
        if self.spans.restrict_to(log) {
            self.sequence += 1;
            self.spans.tidy();
        }
    }
}

/// Makes locked records available again, or settles them if they have reached the delivery limit.
fn release(span: &mut Span, settings: &ShareSettings, counts: &mut ShareCounts) {
    span.apply(Event::Release { delivery_limit: settings.delivery_limit });
    if span.state == RecordState::Settled {
        counts.exhausted += span.records();
    }
}
