//! Writes that wait for the high watermark or a sync, like Kafka's produce purgatory.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::{Mono, Offset, Ticket};

use crate::invariant::invariant;
use crate::outcome::Written;

/// A leader's waiting writes. Each belongs to an open request, so the runtime bounds their number.
#[derive(Debug, Default)]
pub(crate) struct Purgatory {
    /// Each write with its deadline.
    by_ticket: BTreeMap<Ticket, (Written, Mono)>,
    by_last_offset: BTreeSet<(Offset, Ticket)>,
    /// The writes with acks=1, which wait only for the leader's sync.
    awaiting_sync: BTreeSet<(Offset, Ticket)>,
    by_deadline: BTreeSet<(Mono, Ticket)>,
}

impl Purgatory {
    pub(crate) fn await_commit(&mut self, ticket: Ticket, written: Written, deadline: Mono) {
        self.remove(ticket);
        self.by_last_offset.insert((written.last_offset, ticket));
        self.by_deadline.insert((deadline, ticket));
        self.by_ticket.insert(ticket, (written, deadline));
    }

    pub(crate) fn await_sync(&mut self, ticket: Ticket, written: Written, deadline: Mono) {
        self.await_commit(ticket, written, deadline);
        self.awaiting_sync.insert((written.last_offset, ticket));
    }

    pub(crate) fn remove(&mut self, ticket: Ticket) -> Option<Written> {
        let (written, deadline) = self.by_ticket.remove(&ticket)?;
        let indexed = self.by_last_offset.remove(&(written.last_offset, ticket))
            && self.by_deadline.remove(&(deadline, ticket));
        invariant!("I4", indexed, "the write at {} could never complete", written.base_offset);
        self.awaiting_sync.remove(&(written.last_offset, ticket));
        Some(written)
    }

    /// Takes the writes that end below the high watermark, in offset order.
    pub(crate) fn take_below(&mut self, high_watermark: Offset) -> Vec<(Ticket, Written)> {
        self.take_while(|it| {
            it.by_last_offset.first().filter(|(last, _)| *last < high_watermark).map(|it| it.1)
        })
    }

    /// Takes the writes with acks=1 that end below `end`.
    pub(crate) fn take_synced(&mut self, end: Offset) -> Vec<(Ticket, Written)> {
        self.take_while(|it| it.awaiting_sync.first().filter(|(last, _)| *last < end).map(|it| it.1))
    }

    pub(crate) fn take_expired(&mut self, now: Mono) -> Vec<(Ticket, Written)> {
        self.take_while(|it| it.by_deadline.first().filter(|(deadline, _)| *deadline <= now).map(|it| it.1))
    }

    /// Takes all writes, in offset order.
    pub(crate) fn take_all(&mut self) -> Vec<(Ticket, Written)> {
        self.take_while(|it| it.by_last_offset.first().map(|it| it.1))
    }

    fn take_while(&mut self, next: impl Fn(&Purgatory) -> Option<Ticket>) -> Vec<(Ticket, Written)> {
        let mut taken = Vec::new();
        while let Some(ticket) = next(self) {
            taken.push((ticket, self.remove(ticket).expect("the indexes list only waiting writes")));
        }
        taken
    }

    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_ticket.len()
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
        assert_eq!(tickets(purgatory.take_below(Offset(4))), Vec::<u64>::new());
        assert_eq!(tickets(purgatory.take_below(Offset(5))), [2]);
        assert_eq!(tickets(purgatory.take_all()), [1]);
        assert_eq!((purgatory.len(), purgatory.next_deadline()), (0, None));
    }
}
