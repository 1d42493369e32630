//! The records of one partition that are in flight in one share group.
//!
//! ```text
//!            start                                                  end
//!   settled  | acquired | settled | available | acquired | settled  |  never delivered
//! ```
//!
//! A fetch acquires available records. An acknowledgement settles or releases them, and so does the expiry of
//! their lock. A record that is released at the delivery limit is settled too.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::{ErrorCode, LeaderEpoch, Mono, Offset};
use minikafka_wire::consumer_offsets::{DeliveryRange, SharePartitionState};
use minikafka_wire::share_fetch::{AcknowledgementBatch, AcquiredRecords};

use super::fetched::LogBatch;
use super::settings::ShareSettings;
use crate::limits::MAX_SHARE_WINDOW;

/// The acknowledge types.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// How much one fetch may acquire.
#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    /// The number of records.
    pub max_records: i64,
    /// Whether `max_records` may end in the middle of a batch. Otherwise it is rounded up.
    pub is_exact: bool,
    /// The preferred size of each acquired range.
    pub batch_size: i64,
    /// Whether the fetch has acquired records of another partition.
    pub has_records: bool,
}

/// The records that a fetch has locked.
#[derive(Debug, Default)]
pub struct Acquisition {
    /// Their offsets and delivery counts, in ascending order.
    pub ranges: Vec<AcquiredRecords>,
    /// The batches that hold them.
    pub batches: Vec<Bytes>,
    /// Their number.
    pub count: i64,
    /// Whether they have failed so often that the fetch must acquire no others.
    pub is_isolated: bool,
}

/// What has happened to records since the broker started.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct ShareCounts {
    /// Locked for a member.
    pub acquired: i64,
    /// Acknowledged, by type: gap, accept, release, reject, renew.
    pub acknowledged: [i64; 5],
    /// Released by the expiry of their lock.
    pub expired: i64,
    /// Archived at the delivery limit.
    pub exhausted: i64,
}

/// Well-formed acknowledgements: ascending runs of offsets, each with one type.
#[derive(Debug)]
pub struct Acknowledgements(Vec<(Range<i64>, i8)>);

impl Acknowledgements {
    /// Validates the batches of one partition. `is_renew` is the request's flag.
    ///
    /// # Errors
    /// INVALID_REQUEST if they are malformed.
    pub fn new(batches: &[AcknowledgementBatch], is_renew: bool) -> Result<Acknowledgements, ErrorCode> {
        let mut runs = Vec::new();
        let mut next = 0;
        let known = GAP..=if is_renew { RENEW } else { REJECT };
        for AcknowledgementBatch { first_offset: first, last_offset: last, acknowledge_types: types } in
            batches
        {
            let is_valid = (next..=*last).contains(first)
                && *last < i64::MAX
                && (types.len() == 1 || types.len() as i64 == last - first + 1)
                && types.iter().all(|kind| known.contains(kind));
            if !is_valid {
                return Err(ErrorCode::InvalidRequest);
            }
            next = *first;
            for run in types.chunk_by(PartialEq::eq) {
                let end = if types.len() == 1 { last + 1 } else { next + run.len() as i64 };
                runs.push((std::mem::replace(&mut next, end)..end, run[0]));
            }
            // No window has that many offsets.
            if runs.len() as i64 > 2 * MAX_SHARE_WINDOW {
                return Err(ErrorCode::InvalidRequest);
            }
        }
        Ok(Acknowledgements(runs))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    Available,
    Acquired { member: Arc<str>, expires: Mono },
    Settled,
}

/// Consecutive offsets in the same state.
#[derive(Debug, Clone)]
struct Span {
    end: i64,
    state: State,
    deliveries: i16,
    /// The size of the range in which they were first delivered.
    first_delivery_size: i64,
}

impl Span {
    fn is_like(&self, other: &Span) -> bool {
        (&self.state, self.deliveries, self.first_delivery_size)
            == (&other.state, other.deliveries, other.first_delivery_size)
    }

    fn settle(&mut self) {
        *self = Span { end: self.end, state: State::Settled, deliveries: 0, first_delivery_size: 0 };
    }

    fn release(&mut self, first: i64, settings: &ShareSettings, counts: &mut ShareCounts) {
        self.state = State::Available;
        if self.deliveries >= settings.delivery_limit {
            counts.exhausted += self.end - first;
            self.settle();
        }
    }

    /// A record that crashes its consumer must not take its neighbours to the delivery limit. So from half of
    /// the limit on, each delivery has fewer records, and the last has one.
    fn delivery_size(&self, settings: &ShareSettings) -> Option<i64> {
        let suspicious_from = ((settings.delivery_limit + 1) / 2).max(2);
        match self.deliveries {
            count if count < suspicious_from => None,
            count if count + 1 >= settings.delivery_limit => Some(1),
            count => Some((self.first_delivery_size >> (count - suspicious_from + 1)).max(1)),
        }
    }
}

#[derive(Debug)]
pub(super) struct Window {
    start: i64,
    end: i64,
    /// By first offset. They cover `start..end`, and the first is not settled.
    spans: BTreeMap<i64, Span>,
    /// Rises with each change that must be stored. Locks are not stored.
    pub(super) sequence: i64,
    /// The leader epoch of the last record that the group has reached.
    pub(super) last_fetched_epoch: Option<LeaderEpoch>,
}

impl Window {
    pub(super) fn restore(state: &SharePartitionState) -> Window {
        let mut window = Window {
            start: state.start_offset,
            end: state.start_offset,
            spans: BTreeMap::new(),
            sequence: state.sequence,
            last_fetched_epoch: Some(LeaderEpoch(state.last_fetched_epoch)).filter(|it| it.0 >= 0),
        };
        for range in &state.ranges {
            window.extend(range.end_offset);
            for (_, span) in window.spans_in(range.first_offset..range.end_offset) {
                span.deliveries = range.delivery_count;
                span.first_delivery_size = range.end_offset - range.first_offset;
                if range.settled {
                    span.settle();
                }
            }
        }
        window.tidy();
        window
    }

    /// Returns the start offset, and the ranges that differ from records that were never delivered.
    pub(super) fn snapshot(&self) -> (i64, Vec<DeliveryRange>) {
        let range = |(first, span): (&i64, &Span)| DeliveryRange {
            first_offset: *first,
            end_offset: span.end,
            settled: span.state == State::Settled,
            // After a failover, an unfinished delivery does not count.
            delivery_count: span.deliveries - i16::from(matches!(span.state, State::Acquired { .. })),
        };
        (self.start, self.spans.iter().map(range).filter(|it| it.settled || it.delivery_count > 0).collect())
    }

    /// The first offset that a fetch may acquire, or `None` while the oldest lock is too far behind.
    pub(super) fn position(&self, settings: &ShareSettings) -> Option<Offset> {
        let released = self.spans.iter().find(|(_, span)| span.state == State::Available);
        released.map(|(first, _)| *first).or(self.has_space(settings).then_some(self.end)).map(Offset)
    }

    pub(super) fn next_expiry(&self) -> Option<Mono> {
        let expiry = |span: &Span| match span.state {
            State::Acquired { expires, .. } => Some(expires),
            State::Available | State::Settled => None,
        };
        self.spans.values().filter_map(expiry).min()
    }

    /// Locks available records of `batches`, which were read at `from`.
    pub(super) fn acquire(
        &mut self,
        (member, now): (&Arc<str>, Mono),
        (from, batches): (Offset, &[LogBatch]),
        limits: FetchLimits,
        settings: &ShareSettings,
    ) -> Acquisition {
        let lock = State::Acquired { member: Arc::clone(member), expires: now.after(settings.lock_duration) };
        let mut acquired = Acquisition::default();
        let mut next = from.0;
        let mut left = limits.max_records;
        for batch in batches {
            self.last_fetched_epoch = self.last_fetched_epoch.max(batch.leader_epoch);
            // Compaction has removed the records between two batches.
            self.archive(next..if batch.is_deliverable { batch.offsets.start } else { batch.offsets.end });
            next = batch.offsets.end;
            if !batch.is_deliverable {
                continue;
            }
            if left <= 0 || (batch.offsets.start >= self.end && !self.has_space(settings)) {
                break;
            }
            if self.has_space(settings) {
                self.extend(next.min(self.start + MAX_SHARE_WINDOW));
            }
            let available =
                self.spans_in(batch.offsets.clone()).filter(|(_, it)| it.state == State::Available);
            let available: Vec<_> = available.map(|(first, span)| (first, span.clone())).collect();
            let before = acquired.count;
            for (first, span) in available {
                let deliveries = span.deliveries.saturating_add(1);
                let reduced = span.delivery_size(settings);
                let may_join = match acquired.ranges.last() {
                    Some(last) if acquired.is_isolated => last.delivery_count == deliveries,
                    last => reduced.is_none() || (last.is_none() && !limits.has_records),
                };
                if may_join
                    && !acquired.is_isolated
                    && let Some(size) = reduced
                {
                    acquired.is_isolated = true;
                    left = if limits.is_exact { left.min(size) } else { size };
                }
                let is_exact = limits.is_exact || acquired.is_isolated;
                let len = (span.end - first).min(if is_exact { left } else { i64::MAX });
                if !may_join || len <= 0 {
                    left = 0;
                    break;
                }
                for (_, span) in self.spans_in(first..first + len) {
                    span.state = lock.clone();
                    span.deliveries = deliveries;
                }
                acquired.add(first..first + len, deliveries, limits.batch_size);
                left -= len;
            }
            if acquired.count > before {
                acquired.batches.push(batch.bytes.clone());
            }
        }
        for range in acquired.ranges.iter().filter(|it| it.delivery_count == 1) {
            let end = range.last_offset + 1;
            for (_, span) in self.spans_in(range.first_offset..end) {
                span.first_delivery_size = end - range.first_offset;
            }
        }
        self.tidy();
        acquired
    }

    /// Applies all of the acknowledgements, or none. As in Kafka, offsets below the start are ignored.
    pub(super) fn acknowledge(
        &mut self,
        (member, now): (&str, Mono),
        Acknowledgements(runs): &Acknowledgements,
        settings: &ShareSettings,
        counts: &mut ShareCounts,
    ) -> Result<(), ErrorCode> {
        let is_held =
            |span: &Span| matches!(&span.state, State::Acquired { member: it, .. } if **it == *member);
        for (run, kind) in runs {
            if run.end > self.end {
                return Err(ErrorCode::InvalidRequest);
            }
            let mut spans = self.spans.range(..run.end).rev().take_while(|(_, span)| span.end > run.start);
            if !spans.all(|(_, span)| is_held(span)) || (*kind == RENEW && !settings.may_renew) {
                return Err(ErrorCode::InvalidRecordState);
            }
        }
        let mut has_changed = false;
        for (run, kind) in runs {
            for (first, span) in self.spans_in(run.clone()) {
                counts.acknowledged[*kind as usize] += span.end - first;
                has_changed |= *kind != RENEW;
                match (*kind, &mut span.state) {
                    (GAP | ACCEPT | REJECT, _) => span.settle(),
                    (RELEASE, _) => span.release(first, settings, counts),
                    (_, State::Acquired { expires, .. }) => *expires = now.after(settings.lock_duration),
                    (_, State::Available | State::Settled) => unreachable!("the member holds the lock"),
                }
            }
        }
        self.sequence += i64::from(has_changed);
        self.tidy();
        Ok(())
    }

    /// Releases the records whose member and expiry `select` accepts. Returns their number.
    pub(super) fn release_where(
        &mut self,
        select: impl Fn(&str, Mono) -> bool,
        settings: &ShareSettings,
        counts: &mut ShareCounts,
    ) -> i64 {
        let mut released = 0;
        for (first, span) in &mut self.spans {
            if matches!(&span.state, State::Acquired { member, expires } if select(member, *expires)) {
                released += span.end - first;
                span.release(*first, settings, counts);
            }
        }
        if released > 0 {
            self.sequence += 1;
            self.tidy();
        }
        released
    }

    /// Forgets the offsets whose records an unclean election has replaced. `epochs` has the first offset of
    /// each epoch of the log. The group has seen no record of a later epoch than its last, so the logs
    /// diverge where those begin (KIP-320).
    pub(super) fn truncate_to_divergence(&mut self, epochs: &[(LeaderEpoch, Offset)]) {
        let later = self.last_fetched_epoch.and_then(|last| epochs.iter().find(|(epoch, _)| *epoch > last));
        if let Some((_, divergence)) = later {
            self.fit(Offset(0)..*divergence);
        }
        if let Some((epoch, _)) = epochs.iter().rfind(|(_, first)| first.0 < self.end) {
            // A group that has just started or was reset has yet to store an epoch.
            self.sequence += i64::from(self.last_fetched_epoch.replace(*epoch).is_none());
        }
    }

    /// Forgets the offsets that the log does not have: retention has deleted those below it, and new records
    /// will take those above it.
    pub(super) fn fit(&mut self, log: Range<Offset>) {
        let fitted = |offset: i64| offset.max(log.start.0).min(log.end.0);
        let start = fitted(self.start);
        let end = fitted(self.end);
        if (start, end) != (self.start, self.end) {
            self.spans = self.spans_in(start..end).map(|(first, span)| (first, span.clone())).collect();
            self.start = start;
            self.end = end;
            self.sequence = self.sequence + 1;
            self.tidy();
        }
    }

    fn has_space(&self, settings: &ShareSettings) -> bool {
        self.end - self.start < settings.max_locks
    }

    fn extend(&mut self, end: i64) {
        if end > self.end {
            self.spans.insert(
                self.end,
                Span { end, state: State::Available, deliveries: 0, first_delivery_size: 0 },
            );
            self.end = end;
        }
    }

    /// Settles offsets without a record to deliver. A member that holds some keeps them.
    fn archive(&mut self, offsets: Range<i64>) {
        if offsets.is_empty() || offsets.start > self.end {
            return;
        }
        self.extend(offsets.end);
        let available = self.spans_in(offsets).filter(|(_, span)| span.state == State::Available);
        let archived = available.map(|(_, span)| span.settle()).count();
        self.sequence += i64::from(archived > 0);
        self.advance_start();
    }

    /// Splits the spans at both ends of `offsets`, and returns those in between.
    fn spans_in(&mut self, offsets: Range<i64>) -> impl Iterator<Item = (i64, &mut Span)> {
        for at in [offsets.start, offsets.end] {
            if let Some((_, span)) = self.spans.range_mut(..at).next_back().filter(|(_, it)| it.end > at) {
                let tail = span.clone();
                span.end = at;
                self.spans.insert(at, tail);
            }
        }
        self.spans.range_mut(offsets.start..offsets.end.max(offsets.start)).map(|(first, it)| (*first, it))
    }

    fn advance_start(&mut self) {
        while let Some(first) = self.spans.first_entry().filter(|it| it.get().state == State::Settled) {
            self.start = first.remove().end;
        }
    }

    /// Advances the start, and joins equal neighbours.
    fn tidy(&mut self) {
        self.advance_start();
        let mut joined: Vec<(i64, Span)> = Vec::with_capacity(self.spans.len());
        for (first, span) in std::mem::take(&mut self.spans) {
            match joined.last_mut() {
                Some((_, last)) if last.is_like(&span) => {
                    last.end = span.end;
                }
                _ => joined.push((first, span)),
            }
        }
        self.spans = BTreeMap::from_iter(joined);
    }
}

impl Acquisition {
    fn add(&mut self, offsets: Range<i64>, delivery_count: i16, batch_size: i64) {
        self.count += offsets.end - offsets.start;
        let continues = |last: &&mut AcquiredRecords| {
            (last.last_offset + 1, last.delivery_count) == (offsets.start, delivery_count)
                && offsets.start - last.first_offset < batch_size
        };
        match self.ranges.last_mut().filter(continues) {
            Some(last) => last.last_offset = offsets.end - 1,
            None => self.ranges.push(AcquiredRecords {
                first_offset: offsets.start,
                last_offset: offsets.end - 1,
                delivery_count,
            }),
        }
    }
}
