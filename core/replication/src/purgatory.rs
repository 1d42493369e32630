//! Writes that wait for the high watermark or a sync, like Kafka's produce purgatory.

use std::collections::VecDeque;

use minikafka_model::{Mono, Offset, Ticket};

use crate::outcome::Written;

#[derive(Debug)]
struct WaitingWrite {
    ticket: Ticket,
    written: Written,
    deadline: Mono,
    /// A write with acks=1 waits only for the leader's sync.
    awaits_sync: bool,
    /// Its timeout has not started, so its deadline is provisional.
    is_early: bool,
}

/// A leader's waiting writes. Each belongs to an open request, so the runtime bounds their number.
#[derive(Debug, Default)]
pub(crate) struct Purgatory {
    /// Ordered by last offset. Writes join at the back and commit from the front, except for retries.
    writes: VecDeque<WaitingWrite>,
    /// No write expires before this. It is not raised when a write completes, because an early tick is harmless.
    earliest_deadline: Option<Mono>,
}

impl Purgatory {
    pub(crate) fn await_commit(&mut self, ticket: Ticket, written: Written, deadline: Mono) {
        self.insert(WaitingWrite { ticket, written, deadline, awaits_sync: false, is_early: false });
    }

    pub(crate) fn await_sync(&mut self, ticket: Ticket, written: Written, deadline: Mono) {
        self.insert(WaitingWrite { ticket, written, deadline, awaits_sync: true, is_early: false });
    }

    fn insert(&mut self, write: WaitingWrite) {
        self.earliest_deadline =
            Some(self.next_deadline().map_or(write.deadline, |at| at.min(write.deadline)));
        let later =
            self.writes.iter().rev().take_while(|it| it.written.last_offset > write.written.last_offset);
        self.writes.insert(self.writes.len() - later.count(), write);
    }

    pub(crate) fn mark_early(&mut self, ticket: Ticket, last_offset: Offset) {
        if let Some(write) = self.awaiting_commit(ticket, last_offset) {
            write.is_early = true;
        }
    }

    pub(crate) fn postpone(&mut self, ticket: Ticket, last_offset: Offset, deadline: Mono) {
        if let Some(write) = self.awaiting_commit(ticket, last_offset) {
            write.deadline = write.deadline.max(deadline);
        }
    }

    fn awaiting_commit(&mut self, ticket: Ticket, last_offset: Offset) -> Option<&mut WaitingWrite> {
        let first = self.writes.partition_point(|it| it.written.last_offset < last_offset);
        let candidates =
            self.writes.range_mut(first..).take_while(|it| it.written.last_offset == last_offset);
        candidates.filter(|it| !it.awaits_sync).find(|it| it.ticket == ticket)
    }

    pub(crate) fn remove(&mut self, ticket: Ticket) {
        self.writes.retain(|it| it.ticket != ticket);
    }

    /// Takes the writes that end below the high watermark, in offset order.
    pub(crate) fn take_below(&mut self, high_watermark: Offset) -> impl Iterator<Item = (Ticket, Written)> {
        let count = self.writes.partition_point(|it| it.written.last_offset < high_watermark);
        self.writes.drain(..count).map(|it| (it.ticket, it.written))
    }

    /// Takes the writes with acks=1 that end below `end`.
    pub(crate) fn take_synced(&mut self, end: Offset) -> Vec<(Ticket, Written)> {
        self.take_if(|it| it.awaits_sync && it.written.last_offset < end)
    }

    pub(crate) fn take_expired_early(&mut self, now: Mono) -> Vec<(Ticket, Written)> {
        self.take_if(|it| it.is_early && it.deadline <= now)
    }

    pub(crate) fn take_expired(&mut self, now: Mono) -> Vec<(Ticket, Written)> {
        let expired = self.take_if(|it| it.deadline <= now);
        self.earliest_deadline = self.writes.iter().map(|it| it.deadline).min();
        expired
    }

    /// Takes all writes, in offset order.
    pub(crate) fn take_all(&mut self) -> Vec<(Ticket, Written)> {
        self.take_if(|_| true)
    }

    fn take_if(&mut self, is_due: impl Fn(&WaitingWrite) -> bool) -> Vec<(Ticket, Written)> {
        let taken = self.writes.iter().filter(|it| is_due(it)).map(|it| (it.ticket, it.written)).collect();
        self.writes.retain(|it| !is_due(it));
        taken
    }

    /// The earliest time at which a write may expire.
    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        self.earliest_deadline.filter(|_| !self.writes.is_empty())
    }

    /// The last offset of the newest write that waits for the high watermark.
    pub(crate) fn last_awaiting_commit(&self) -> Option<Offset> {
        self.writes.iter().rfind(|it| !it.awaits_sync).map(|it| it.written.last_offset)
    }

    pub(crate) fn len(&self) -> usize {
        self.writes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_complete_by_offset_and_expire_by_deadline() {
        let mut purgatory = Purgatory::default();
        for (ticket, offset, deadline) in [(1, 9, 100), (2, 4, 300), (3, 4, 50)] {
            let written = Written {
                base_offset: Offset(offset),
                last_offset: Offset(offset),
                log_append_time: None,
                log_start_offset: Offset(0),
                duplicate: false,
            };
            purgatory.await_commit(Ticket(ticket), written, Mono(deadline));
        }
        assert_eq!(purgatory.next_deadline(), Some(Mono(50)));
        let tickets = |taken: Vec<(Ticket, Written)>| taken.iter().map(|(t, _)| t.0).collect::<Vec<_>>();
        assert_eq!(tickets(purgatory.take_expired(Mono(50))), [3]);
        assert_eq!(purgatory.next_deadline(), Some(Mono(100)));
        assert_eq!(tickets(purgatory.take_below(Offset(4)).collect()), Vec::<u64>::new());
        assert_eq!(tickets(purgatory.take_below(Offset(5)).collect()), [2]);
        assert_eq!(tickets(purgatory.take_all()), [1]);
        assert_eq!((purgatory.len(), purgatory.next_deadline()), (0, None));
    }
}
