//! Makes consumers that share a quota take turns.
//!
//! A refused fetch is not charged. Without a queue, a consumer with small fetches would use each part of the
//! quota as it becomes free, and a larger fetch would never fit. So later fetches may overtake a refused one
//! only while they leave enough of the quota window for it.
//!
//! Costs are in seconds of the quota: at 1 MB/s, a fetch of 8 MB costs 8 s.

use std::sync::{Arc, Weak};
use std::time::Duration;

use minikafka_model::Mono;

/// Identifies a connection in the queue. Dropping the ticket gives up the connection's place.
#[derive(Debug, Default)]
pub struct Ticket(Arc<()>);

/// The connections whose last fetch was refused, the longest waiting first.
#[derive(Debug)]
pub(super) struct FetchQueue {
    /// The length of the quota window (`window.rs`).
    span: Duration,
    places: Vec<Place>,
}

/// A connection that waits for its refused fetch.
#[derive(Debug)]
struct Place {
    /// Identifies the connection. It has no strong reference once the connection is closed.
    ticket: Weak<()>,
    /// The cost of the refused fetch, in seconds of the quota.
    cost: f64,
    /// The cost of the fetches that came later and were served first.
    overtaken_by: f64,
    /// When the throttle time ends, and the connection is expected to fetch again.
    due: Mono,
}

impl FetchQueue {
    pub(super) fn new(span: Duration) -> FetchQueue {
        FetchQueue { span, places: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Removes the connections that are closed, or whose next fetch is overdue by a whole window.
    pub(super) fn expire(&mut self, now: Mono) {
        self.places.retain(|place| {
            let is_connected = place.ticket.strong_count() > 0;
            is_connected && now.since(place.due) < self.span
        });
    }

    /// The total cost of the waiting fetches for which a fetch of `cost` must leave space.
    ///
    /// In a window of 11 s, a waiting fetch that costs 8 s may be overtaken by fetches that cost 3 s in
    /// total. Any further fetch must leave the 8 s free.
    pub(super) fn reserved(&self, cost: f64, ticket: Option<&Ticket>, now: Mono) -> f64 {
        // A waiting fetch that is due after more than one window needs no space: by then the new fetch no
        // longer counts.
        let is_due_within_window = |place: &Place| place.due.since(now) <= self.span;
        let would_be_crowded_out =
            |place: &Place| place.overtaken_by + cost + place.cost > self.span.as_secs_f64();

        let ahead = &self.places[..self.position(ticket)];
        ahead
            .iter()
            .filter(|place| is_due_within_window(place) && would_be_crowded_out(place))
            .map(|place| place.cost)
            .sum()
    }

    /// Records a refused fetch. A connection that is already waiting keeps its place.
    pub(super) fn join(&mut self, cost: f64, ticket: &Ticket, due: Mono) {
        let position = self.position(Some(ticket));
        match self.places.get_mut(position) {
            Some(place) => {
                place.cost = cost;
                place.due = due;
            }
            None => {
                self.places.push(Place { ticket: Arc::downgrade(&ticket.0), cost, overtaken_by: 0.0, due });
            }
        }
    }

    /// Records a fetch that was served. It has overtaken every connection ahead of it, and leaves the queue.
    pub(super) fn serve(&mut self, cost: f64, ticket: Option<&Ticket>) {
        let position = self.position(ticket);
        for place in &mut self.places[..position] {
            place.overtaken_by += cost;
        }
        if position < self.places.len() {
            self.places.remove(position);
        }
    }

    /// The number of connections ahead of this one. A connection that is not waiting is behind all of them.
    fn position(&self, ticket: Option<&Ticket>) -> usize {
        let own = ticket.map(|ticket| Arc::as_ptr(&ticket.0));
        self.places.iter().take_while(|place| Some(place.ticket.as_ptr()) != own).count()
    }
}
