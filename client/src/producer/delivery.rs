//! The future for a record's delivery result. The records of a batch share one result.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use minikafka_model::{Offset, PartitionIndex, WallMs};

use super::failure::{Attempt, History, InvalidRecords, ProduceError};

/// Where a record was stored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stored {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The offset. It is `None` with acks=0, or if the response to a retry was `DUPLICATE_SEQUENCE_NUMBER`.
    pub offset: Option<Offset>,
    /// The producer's timestamp, or the broker's if the topic uses `LogAppendTime`.
    pub timestamp: WallMs,
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)?;
        if let Some(offset) = self.offset {
            write!(f, " at offset {offset}")?;
        }
        Ok(())
    }
}

/// The final result of a batch.
#[derive(Debug, Clone)]
pub(crate) enum BatchResult {
    /// The batch was stored.
    Stored {
        /// The offset of the first record, if the leader reported it.
        base: Option<Offset>,
        /// The broker's timestamp, with `LogAppendTime`.
        append_time: Option<WallMs>,
    },
    /// The batch was not delivered.
    Failed(ProduceError),
    /// The batch was too large, and was split in two. Each record gets the result of its half.
    Split {
        /// Index of the first record of the second half.
        at: u32,
        /// The halves.
        halves: [Arc<Outcome>; 2],
    },
}

/// The attempts and final result of a batch, shared by the producer's tasks and each record's [`Delivery`].
#[derive(Debug)]
pub(crate) struct Outcome {
    topic: Arc<str>,
    partition: PartitionIndex,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The final result. It is set once and never changes.
    verdict: Option<BatchResult>,
    /// The failed attempts.
    history: History,
    /// Whether the latest attempt was sent.
    sent: bool,
    /// Whether the batch was abandoned and must not be sent.
    given_up: bool,
    /// One slot for each delivery that has waited for the result. A dropped delivery leaves `None`.
    wakers: Vec<Option<Waker>>,
}

impl Outcome {
    /// Creates the state of a batch that has not been sent.
    pub(crate) fn new(topic: Arc<str>, partition: PartitionIndex) -> Outcome {
        Outcome { topic, partition, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts an attempt, which counts as not sent until [`Outcome::mark_sent`].
    pub(crate) fn begin_attempt(&self) {
        self.state().sent = false;
    }

    /// Marks the attempt as sent. Returns `false` if the batch was abandoned and must not be sent.
    pub(crate) fn mark_sent(&self) -> bool {
        let mut state = self.state();
        state.sent = !state.given_up;
        state.sent
    }

    /// Abandons the batch. Returns whether the latest attempt was sent; if not, it never will be.
    ///
    /// This and [`Outcome::mark_sent`] take the same lock, so a batch reported as not stored cannot be
    /// sent afterwards by a worker that was still connecting.
    pub(crate) fn give_up(&self) -> bool {
        let mut state = self.state();
        state.given_up = true;
        state.sent
    }

    /// Records a failed attempt.
    pub(crate) fn add_attempt(&self, attempt: Attempt) {
        self.state().history.add(attempt);
    }

    /// Records which of the records the leader has found invalid.
    pub(crate) fn set_invalid_records(&self, records: InvalidRecords) {
        self.state().history.invalid_records = records;
    }

    /// Takes over the attempts of the batch from which this one was split.
    pub(crate) fn set_history(&self, history: History) {
        self.state().history = history;
    }

    /// The attempts so far.
    pub(crate) fn history(&self) -> History {
        self.state().history.clone()
    }

    /// Sets the result and wakes the deliveries. Returns `false`, and does nothing, if one was already set.
    pub(crate) fn complete(&self, result: BatchResult) -> bool {
        let mut state = self.state();
        if state.verdict.is_some() {
            return false;
        }
        state.verdict = Some(result);

        let wakers = std::mem::take(&mut state.wakers);
        drop(state);
        wakers.into_iter().flatten().for_each(Waker::wake);
        true
    }

    /// Whether the result is set.
    pub(crate) fn is_settled(&self) -> bool {
        self.state().verdict.is_some()
    }
}

/// Resolves once the record is delivered or has failed, within `delivery.timeout.ms`.
///
/// The future is `'static`. Dropping it discards the result but does not cancel the write.
#[derive(Debug)]
#[must_use = "a delivery that is not awaited hides whether the record was stored"]
pub struct Delivery {
    outcome: Arc<Outcome>,
    /// The record's position in its batch.
    index: u32,
    /// This future's position in `State::wakers`, once it has had to wait.
    slot: Option<usize>,
    /// The timestamp that the producer gave the record.
    timestamp: WallMs,
}

impl Delivery {
    pub(crate) fn new(outcome: Arc<Outcome>, index: u32, timestamp: WallMs) -> Delivery {
        Delivery { outcome, index, slot: None, timestamp }
    }

    /// The partition that was chosen.
    pub fn partition(&self) -> PartitionIndex {
        self.outcome.partition
    }

    /// Derives this record's offset and timestamp from those of its batch.
    fn stored(&self, base: Option<Offset>, append_time: Option<WallMs>) -> Stored {
        Stored {
            topic: self.outcome.topic.clone(),
            partition: self.outcome.partition,
            offset: base.map(|base| base.plus(i64::from(self.index))),
            timestamp: append_time.unwrap_or(self.timestamp),
        }
    }
}

impl Future for Delivery {
    type Output = Result<Stored, ProduceError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        loop {
            let this = &mut *self;
            let mut state = this.outcome.state();
            match &state.verdict {
                None => {
                    let waker = Some(context.waker().clone());
                    match this.slot {
                        Some(slot) => state.wakers[slot] = waker,
                        None => {
                            this.slot = Some(state.wakers.len());
                            state.wakers.push(waker);
                        }
                    }
                    return Poll::Pending;
                }
                Some(BatchResult::Stored { base, append_time }) => {
                    let base = *base;
                    let append_time = *append_time;
                    drop(state);
                    return Poll::Ready(Ok(this.stored(base, append_time)));
                }
                Some(BatchResult::Failed(error)) => return Poll::Ready(Err(error.of_record(this.index))),
                Some(BatchResult::Split { at, halves }) => {
                    // Follow the record into its half, which may have been split again.
                    let half = if this.index < *at {
                        halves[0].clone()
                    } else {
                        this.index -= *at;
                        halves[1].clone()
                    };
                    drop(state);
                    this.outcome = half;
                    this.slot = None;
                }
            }
        }
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if let Some(slot) = self.slot {
            // The slot is emptied, not removed, because other deliveries hold positions in the list. The slot
            // no longer exists if the batch has completed.
            if let Some(waker) = self.outcome.state().wakers.get_mut(slot) {
                *waker = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unknown() -> Arc<Outcome> {
        Arc::new(Outcome::new("t".into(), PartitionIndex(0)))
    }

    fn delivery(outcome: &Arc<Outcome>, index: u32) -> Delivery {
        Delivery::new(outcome.clone(), index, WallMs(5))
    }

    #[tokio::test]
    async fn every_record_of_a_batch_gets_its_offset() {
        let outcome = unknown();
        let deliveries: Vec<Delivery> = (0..3).map(|index| delivery(&outcome, index)).collect();
        let waiting = tokio::spawn(futures::future::join_all(deliveries));
        tokio::task::yield_now().await;
        assert!(outcome.complete(BatchResult::Stored { base: Some(Offset(40)), append_time: None }));
        let offsets: Vec<Option<Offset>> =
            waiting.await.expect("joined").into_iter().map(|stored| stored.expect("stored").offset).collect();
        assert_eq!(offsets, [Some(Offset(40)), Some(Offset(41)), Some(Offset(42))]);
    }

    #[tokio::test]
    async fn a_split_batch_leads_to_its_halves() {
        let whole = unknown();
        let halves = [unknown(), unknown()];
        let (early, late) = (delivery(&whole, 1), delivery(&whole, 2));
        whole.complete(BatchResult::Split { at: 2, halves: halves.clone() });
        halves[0].complete(BatchResult::Stored { base: Some(Offset(0)), append_time: Some(WallMs(9)) });
        halves[1].complete(BatchResult::Stored { base: Some(Offset(7)), append_time: None });
        let early = early.await.expect("stored");
        assert_eq!((early.offset, early.timestamp), (Some(Offset(1)), WallMs(9)));
        assert_eq!(early.to_string(), "t-0 at offset 1");
        assert_eq!(late.await.expect("stored").offset, Some(Offset(7)));
    }

    #[test]
    fn only_the_first_result_counts() {
        let outcome = unknown();
        assert!(outcome.complete(BatchResult::Stored { base: None, append_time: None }));
        assert!(!outcome.complete(BatchResult::Stored { base: Some(Offset(1)), append_time: None }));
    }
}
