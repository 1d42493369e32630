//! Writes that wait for the high watermark or a sync, like Kafka's produce purgatory.

use std::collections::VecDeque;

use minikafka_model::{Mono, Offset, SpareCapacity, Ticket};

use crate::outcome::Written;

#[derive(Debug)]
struct WaitingWrite {
    /// Identifies the request that gets the response.
    ticket: Ticket,
    written: Written,
    deadline: Mono,
    /// How many in-sync replicas the producer requires, or 0.
    required_isr: usize,
    /// Whether the write has acks=1, and so waits only for the leader's sync.
    awaits_sync: bool,
    /// The write was appended before the earlier requests of its connection had their responses. Its timeout
    /// starts only after those, so `deadline` is provisional.
    is_early: bool,
}

/// A leader's waiting writes. Each belongs to an open request, so the runtime bounds their number.
#[derive(Debug, Default)]
pub(crate) struct Purgatory {
    /// Ordered by last offset. Writes join at the back and commit from the front, except for retries.
    writes: VecDeque<WaitingWrite>,
    /// A lower bound on the deadlines of the writes. It is not raised when a write completes, because an
    /// early tick is harmless.
    earliest_deadline: Option<Mono>,
}

impl Purgatory {
    /// Adds a write with acks=all, which waits for the high watermark.
    pub(crate) fn await_commit(
        &mut self,
        ticket: Ticket,
        written: Written,
        deadline: Mono,
        required_isr: usize,
    ) {
        self.insert(WaitingWrite {
            ticket,
            written,
            deadline,
            required_isr,
            awaits_sync: false,
            is_early: false,
        });
    }

    /// Adds a write with acks=1, which waits for the sync that `flush.messages` requires.
    pub(crate) fn await_sync(&mut self, ticket: Ticket, written: Written, deadline: Mono) {
        self.insert(WaitingWrite {
            ticket,
            written,
            deadline,
            required_isr: 0,
            awaits_sync: true,
            is_early: false,
        });
    }

    /// Inserts a write in offset order, after those with the same last offset.
    fn insert(&mut self, write: WaitingWrite) {
        self.earliest_deadline = match self.next_deadline() {
            Some(earliest) => Some(earliest.min(write.deadline)),
            None => Some(write.deadline),
        };

        // A new write belongs at the back. A retry has the offsets of its first copy, which may be earlier.
        let last_offset = write.written.last_offset;
        let later_writes =
            self.writes.iter().rev().take_while(|other| other.written.last_offset > last_offset).count();
        self.writes.insert(self.writes.len() - later_writes, write);
    }

    /// Marks the deadline of a write with acks=all as provisional, if the write still waits.
    pub(crate) fn mark_early(&mut self, ticket: Ticket, last_offset: Offset) {
        if let Some(write) = self.awaiting_commit(ticket, last_offset) {
            write.is_early = true;
        }
    }

    /// Raises the deadline of a write with acks=all, if the write still waits.
    pub(crate) fn postpone(&mut self, ticket: Ticket, last_offset: Offset, deadline: Mono) {
        if let Some(write) = self.awaiting_commit(ticket, last_offset) {
            write.deadline = write.deadline.max(deadline);
        }
    }

    /// Finds the write with acks=all that has this ticket and last offset. A write and its retries share
    /// their offsets, so the binary search can find several.
    fn awaiting_commit(&mut self, ticket: Ticket, last_offset: Offset) -> Option<&mut WaitingWrite> {
        let first = self.writes.partition_point(|write| write.written.last_offset < last_offset);
        let mut at_offset =
            self.writes.range_mut(first..).take_while(|write| write.written.last_offset == last_offset);
        at_offset.find(|write| !write.awaits_sync && write.ticket == ticket)
    }

    /// Drops the writes of a cancelled request without completing them.
    pub(crate) fn remove(&mut self, ticket: Ticket) {
        self.writes.retain(|write| write.ticket != ticket);
    }

    /// Takes the oldest write if it ends below the high watermark, with the ISR that its producer requires.
    pub(crate) fn pop_below(&mut self, high_watermark: Offset) -> Option<(Ticket, Written, usize)> {
        let write = self.writes.pop_front_if(|write| write.written.last_offset < high_watermark)?;
        Some((write.ticket, write.written, write.required_isr))
    }

    /// Takes the writes with acks=1 that end below `synced_end`.
    pub(crate) fn take_synced(&mut self, synced_end: Offset) -> Vec<(Ticket, Written)> {
        self.take_if(|write| write.awaits_sync && write.written.last_offset < synced_end)
    }

    /// Takes the writes whose provisional deadline has passed. Call it before [`Purgatory::take_expired`],
    /// which would take them too.
    pub(crate) fn take_expired_early(&mut self, now: Mono) -> Vec<(Ticket, Written)> {
        self.take_if(|write| write.is_early && write.deadline <= now)
    }

    /// Takes the writes whose deadline has passed, and finds the earliest deadline of the rest.
    pub(crate) fn take_expired(&mut self, now: Mono) -> Vec<(Ticket, Written)> {
        let expired = self.take_if(|write| write.deadline <= now);
        self.earliest_deadline = self.writes.iter().map(|write| write.deadline).min();
        expired
    }

    /// Takes all writes, in offset order.
    pub(crate) fn take_all(&mut self) -> Vec<(Ticket, Written)> {
        self.take_if(|_| true)
    }

    /// Removes the writes that `is_due` selects, and returns them in offset order.
    fn take_if(&mut self, is_due: impl Fn(&WaitingWrite) -> bool) -> Vec<(Ticket, Written)> {
        let due = self.writes.iter().filter(|write| is_due(write));
        let taken = due.map(|write| (write.ticket, write.written)).collect();
        self.writes.retain(|write| !is_due(write));
        taken
    }

    /// The earliest time at which a write may expire, or `None` if no write waits.
    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        if self.writes.is_empty() { None } else { self.earliest_deadline }
    }

    /// The last offset of the newest write that waits for the high watermark.
    pub(crate) fn last_awaiting_commit(&self) -> Option<Offset> {
        self.writes.iter().rfind(|write| !write.awaits_sync).map(|write| write.written.last_offset)
    }

    pub(crate) fn len(&self) -> usize {
        self.writes.len()
    }
}

impl SpareCapacity for Purgatory {
    fn release_spare_capacity(&mut self) {
        self.writes.release_spare_capacity();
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
            purgatory.await_commit(Ticket(ticket), written, Mono(deadline), 0);
        }
        assert_eq!(purgatory.next_deadline(), Some(Mono(50)));
        let tickets = |taken: Vec<(Ticket, Written)>| taken.iter().map(|(t, _)| t.0).collect::<Vec<_>>();
        assert_eq!(tickets(purgatory.take_expired(Mono(50))), [3]);
        assert_eq!(purgatory.next_deadline(), Some(Mono(100)));
        assert_eq!(purgatory.pop_below(Offset(4)), None);
        assert_eq!(purgatory.pop_below(Offset(5)).map(|(ticket, ..)| ticket), Some(Ticket(2)));
        assert_eq!(purgatory.pop_below(Offset(5)), None);
        assert_eq!(tickets(purgatory.take_all()), [1]);
        assert_eq!((purgatory.len(), purgatory.next_deadline()), (0, None));
    }

    #[test]
    fn the_space_of_a_burst_is_released() {
        let mut purgatory = Purgatory::default();
        let written = Written {
            base_offset: Offset(0),
            last_offset: Offset(0),
            log_append_time: None,
            log_start_offset: Offset(0),
            duplicate: false,
        };
        (0..10_000).for_each(|ticket| purgatory.await_commit(Ticket(ticket), written, Mono(1), 0));
        assert_eq!(std::iter::from_fn(|| purgatory.pop_below(Offset(1))).count(), 10_000);

        purgatory.release_spare_capacity();
        assert!(purgatory.writes.capacity() <= 128);
    }
}
