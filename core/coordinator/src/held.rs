//! The responses that wait for the high watermark.
//!
//! A coordinator changes its state before the records of that change are replicated. If it responded at once:
//!
//! 1. Coordinator 1 appends an offset commit, and acknowledges it.
//! 2. Broker 1 dies before a follower has the record.
//! 3. Coordinator 2 loads a log without it, and the group's offset moves back.
//!
//! The shard therefore *holds* such a response here, until its records are committed or it times out.

use std::collections::VecDeque;

use minikafka_model::{Mono, Offset, SpareCapacity};

/// Once the held responses take this many bytes, each further large response fails at once.
const MAX_HELD_BYTES: usize = 16 << 20;

/// A response that waits for its records to be committed.
pub(crate) struct Held<R, W> {
    /// The log end after the response's operation. The high watermark must reach it.
    pub(crate) offset: Offset,
    /// When the request times out if the high watermark has not reached `offset`.
    pub(crate) deadline: Mono,
    /// What `StateMachine::response_bytes` returned, which is zero for most kinds of response.
    pub(crate) bytes: usize,
    /// The receiver of the response.
    pub(crate) waiter: W,
    pub(crate) response: R,
}

/// The queue of a shard's held responses.
pub(crate) struct HeldResponses<R, W> {
    /// The responses in arrival order, which is also the order of their offsets and of their deadlines.
    queue: VecDeque<Held<R, W>>,
    /// The sum of the queue's `bytes`.
    bytes: usize,
}

impl<R, W> HeldResponses<R, W> {
    pub(crate) fn new() -> Self {
        HeldResponses { queue: VecDeque::new(), bytes: 0 }
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Whether a response of this size may be held. The response that crosses the limit is still accepted, so
    /// that no response is too large by itself.
    pub(crate) fn has_space_for(&self, bytes: usize) -> bool {
        bytes == 0 || self.bytes < MAX_HELD_BYTES
    }

    pub(crate) fn push(&mut self, held: Held<R, W>) {
        let in_order = self.queue.back().is_none_or(|last| last.offset <= held.offset);
        assert!(in_order, "responses are released in the order of their offsets");

        self.bytes += held.bytes;
        self.queue.push_back(held);
    }

    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        self.queue.front().map(|held| held.deadline)
    }

    /// Takes the oldest response if its records are committed.
    pub(crate) fn pop_committed(&mut self, high_watermark: Offset) -> Option<Held<R, W>> {
        self.pop_if(|held| held.offset <= high_watermark)
    }

    /// Takes the oldest response if it has timed out.
    pub(crate) fn pop_expired(&mut self, now: Mono) -> Option<Held<R, W>> {
        self.pop_if(|held| held.deadline <= now)
    }

    /// Drops all responses, and returns their receivers.
    pub(crate) fn drain_waiters(&mut self) -> impl Iterator<Item = W> {
        self.bytes = 0;
        self.queue.drain(..).map(|held| held.waiter)
    }

    pub(crate) fn release_spare_capacity(&mut self) {
        self.queue.release_spare_capacity();
    }

    fn pop_if(&mut self, is_due: impl FnOnce(&mut Held<R, W>) -> bool) -> Option<Held<R, W>> {
        let held = self.queue.pop_front_if(is_due)?;
        self.bytes -= held.bytes;
        debug_assert!(!self.queue.is_empty() || self.bytes == 0, "only held responses count as held bytes");
        Some(held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "in the order of their offsets")]
    fn a_response_out_of_order_is_noticed() {
        let mut responses = HeldResponses::new();
        for offset in [Offset(2), Offset(1)] {
            responses.push(Held { offset, deadline: Mono(0), bytes: 0, waiter: (), response: () });
        }
    }
}
