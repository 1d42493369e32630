//! Makes consumers that share a quota take turns.
//!
//! A refused fetch is not charged. Without a queue, a consumer with small fetches would use each part of the
//! quota as it becomes free, and a larger fetch would never fit. So later fetches may overtake a refused one only
//! while they leave enough of one window for it. Costs are in seconds of the quota.

use std::sync::{Arc, Weak};
use std::time::Duration;

use minikafka_model::Mono;

/// Identifies a connection in the queue. Dropping it gives up the place.
#[derive(Debug, Default)]
pub struct Ticket(Arc<()>);

/// The connections whose last fetch was refused, the longest waiting first.
#[derive(Debug)]
pub(super) struct FetchQueue {
    /// The length of the window.
    span: Duration,
    places: Vec<Place>,
}

#[derive(Debug)]
struct Place {
    ticket: Weak<()>,
    cost: f64,
    /// The cost of the fetches that came later and were served first.
    overtaken_by: f64,
    /// The end of the throttle time.
    due: Mono,
}

impl FetchQueue {
    pub(super) fn new(span: Duration) -> FetchQueue {
        FetchQueue { span, places: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Removes the connections that are closed or have stopped fetching.
    pub(super) fn expire(&mut self, now: Mono) {
        self.places.retain(|it| it.ticket.strong_count() > 0 && now.since(it.due) < self.span);
    }

    /// The cost of the earlier fetches that one of `cost` must leave space for. Those that are due only
    /// after it has left the window need none.
    pub(super) fn reserved(&self, cost: f64, ticket: Option<&Ticket>, now: Mono) -> f64 {
        let ahead = self.places[..self.position(ticket)].iter().filter(|it| it.due.since(now) <= self.span);
        ahead.filter(|it| it.overtaken_by + cost + it.cost > self.span.as_secs_f64()).map(|it| it.cost).sum()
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

    /// Records a fetch that was served.
    pub(super) fn serve(&mut self, cost: f64, ticket: Option<&Ticket>) {
        let position = self.position(ticket);
        self.places[..position].iter_mut().for_each(|it| it.overtaken_by += cost);
        if position < self.places.len() {
            self.places.remove(position);
        }
    }

    /// The number of connections ahead of this one.
    fn position(&self, ticket: Option<&Ticket>) -> usize {
        let own = ticket.map(|it| Arc::as_ptr(&it.0));
        self.places.iter().take_while(|it| Some(it.ticket.as_ptr()) != own).count()
    }
}
