//! Applies the faults that `minikafka lab` injects to one direction of a replication stream.
//!
//! A message is first transmitted at the link's rate, after those before it, and then delayed. The delays of
//! consecutive messages overlap, as on a long link. If each delay began only after the previous one, eight
//! fetches in flight would take eight times as long.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use bytes::Buf;
use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt};
use minikafka_model::BrokerId;
use minikafka_node::{Blocked, Direction, FaultKind, Faults};
use minikafka_wire::Frame;
use tokio::sync::Mutex;

/// How many messages a link holds before it is full. A message has about 1 MiB at most, unless it is a single
/// batch, so this limits a link to about 64 MiB.
const MAX_MESSAGES: usize = 64;
/// On a rate-limited link, a frame is cut into pieces that each take a quarter of a second to transmit. Short
/// pieces let many streams on one link show progress. But a full link must hold enough of them to stay busy
/// during its delay: [`MAX_MESSAGES`] pieces last 16 s.
const PIECES_PER_SECOND: u64 = 4;

/// Counts the messages that are being transmitted at a limited rate, over the links that share it.
///
/// The counter is the weak count of the `Arc`. Each transmission holds a `Weak`, so it stops counting even if
/// its future is dropped midway. Clones of this type are strong references, and do not count. The value is how
/// many bytes of the current message have been transmitted.
#[derive(Debug, Clone, Default)]
pub(crate) struct Transmissions(Arc<AtomicU64>);

impl Transmissions {
    /// Whether any message is being transmitted.
    pub(crate) fn any(&self) -> bool {
        Arc::weak_count(&self.0) > 0
    }

    /// How much of the current message has been transmitted, or 0 without one.
    pub(crate) fn transmitted_bytes(&self) -> u64 {
        if self.any() { self.0.load(Ordering::Relaxed) } else { 0 }
    }

    /// Counts one more transmission, until the returned guard is dropped.
    fn begin(&self) -> Weak<AtomicU64> {
        self.0.store(0, Ordering::Relaxed);
        Arc::downgrade(&self.0)
    }
}

/// One direction of a stream to `peer`. It delays the messages that a fault affects, in order.
pub(crate) struct FaultyLink<T> {
    faults: Arc<Faults>,
    peer: BrokerId,
    direction: Direction,
    /// Locked by the message that is being transmitted.
    wire: Arc<Mutex<()>>,
    transmissions: Transmissions,
    /// The messages that are held back, oldest first.
    delayed: FuturesOrdered<BoxFuture<'static, Result<T, Blocked>>>,
}

impl<T: Send + 'static> FaultyLink<T> {
    pub(crate) fn new(faults: &Arc<Faults>, peer: BrokerId, direction: Direction) -> FaultyLink<T> {
        FaultyLink {
            faults: Arc::clone(faults),
            peer,
            direction,
            wire: Arc::default(),
            transmissions: Transmissions::default(),
            delayed: FuturesOrdered::new(),
        }
    }

    /// Makes this link count its transmissions in a shared counter.
    pub(crate) fn counted_in(self, transmissions: &Transmissions) -> FaultyLink<T> {
        FaultyLink { transmissions: transmissions.clone(), ..self }
    }

    /// Sends a message over the link. Returns it if it passes at once. Otherwise it comes later from
    /// [`FaultyLink::poll_next`].
    pub(crate) fn pass(&mut self, message: T, size_of: fn(&T) -> usize) -> Option<T> {
        if self.delayed.is_empty() && !self.faults.is_active() {
            return Some(message);
        }

        let FaultyLink { peer, direction, .. } = *self;
        let faults = Arc::clone(&self.faults);
        let wire = Arc::clone(&self.wire);
        let transmissions = self.transmissions.clone();
        let bytes = size_of(&message) as u64;
        self.delayed.push_back(Box::pin(async move {
            let transmitting = (wire.lock().await, transmissions.begin());
            faults.transmit(peer.0, direction, bytes, &transmissions.0).await;
            drop(transmitting);

            faults.pass(FaultKind::Replication, peer.0, direction).await.map(|()| message)
        }));
        None
    }

    /// Whether the link holds [`MAX_MESSAGES`] or more. The caller must then wait before it sends more.
    pub(crate) fn is_full(&self) -> bool {
        self.delayed.len() >= MAX_MESSAGES
    }

    /// Polls for the oldest message that was held back. An empty link registers no waker, so poll again after
    /// each [`FaultyLink::pass`].
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Blocked>> {
        if self.delayed.is_empty() {
            return Poll::Pending;
        }
        match self.delayed.poll_next_unpin(context) {
            Poll::Ready(Some(passed)) => Poll::Ready(passed),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}

impl FaultyLink<Frame> {
    /// Takes the next piece of the frame if the link's rate is limited, or else the whole frame. Without
    /// pieces, a follower would receive nothing until a large response was complete. It would time out,
    /// reconnect and request the same response again, forever.
    pub(crate) fn next_piece(&self, frame: &mut Frame) -> Frame {
        let bytes_per_s = self.faults.link_rate(self.peer.0, self.direction);
        match bytes_per_s.map(|rate| rate.div_ceil(PIECES_PER_SECOND)) {
            Some(size) if size < frame.len() as u64 => {
                let mut piece = Frame::default();
                piece.push(frame.copy_to_bytes(size as usize));
                piece
            }
            _ => std::mem::take(frame),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn delays_overlap_and_keep_the_order() {
        let faults = Arc::new(Faults::new());
        let mut link = FaultyLink::new(&faults, BrokerId(2), Direction::Out);
        assert_eq!(link.pass(0, |_| 1), Some(0));
        let spec = r#"{"kind": "replication", "action": "delay", "delay_ms": 1000, "for_ms": 600000}"#;
        faults.set(serde_json::from_str(spec).expect("a fault")).expect("valid");
        let started = tokio::time::Instant::now();
        assert_eq!([1, 2, 3].map(|message| link.pass(message, |_| 1)), [None; 3]);
        for message in 1..=3 {
            assert_eq!(poll_fn(|context| link.poll_next(context)).await.ok(), Some(message));
        }
        assert_eq!(started.elapsed().as_secs(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_frame_arrives_piece_by_piece_at_the_rate_and_after_the_delay() {
        let faults = Arc::new(Faults::new());
        let spec = r#"{"kind": "replication", "action": "delay", "delay_ms": 5000, "for_ms": 600000}"#;
        let spec = serde_json::from_str(spec).expect("a fault");
        faults.set(minikafka_node::FaultSpec { bytes_per_s: Some(100), ..spec }).expect("valid");
        let mut link = FaultyLink::new(&faults, BrokerId(2), Direction::Out);
        let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(300).collect();
        let mut frame = Frame::default();
        frame.push(bytes.clone().into());

        let started = tokio::time::Instant::now();
        while !frame.is_empty() {
            assert!(link.pass(link.next_piece(&mut frame), Frame::len).is_none());
        }
        for (quarter, expected) in (21..).zip(bytes.chunks(25)) {
            let piece = poll_fn(|context| link.poll_next(context)).await.expect("nothing is dropped");
            assert_eq!(&piece.to_bytes()[..], expected);
            assert_eq!((4.0 * started.elapsed().as_secs_f64()).round(), f64::from(quarter));
        }
        assert!(!link.transmissions.any());
    }
}
