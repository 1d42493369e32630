//! The consumer: a stream of records from manually assigned partitions.

mod decode;
mod fetcher;
mod handler;
mod positions;
mod progress;
mod response;
mod validate;

#[cfg(test)]
mod tests;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::Stream;
use minikafka_model::batch::TimestampType;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};

pub use decode::ConsumerRecord;
pub(crate) use decode::decode_all;
pub use positions::{Positions, Start};

use crate::error::Error;
use crate::shared::Shared;
use decode::{Fetched, Step};
use fetcher::Fetcher;
use handler::FetchEvent;

/// The maximum number of buffered responses in total. Each partition also has its own limit.
const MAX_WAITING: usize = 1024;

/// Configures a [`Consumer`].
///
/// ```no_run
/// # async fn example(client: minikafka_client::Client) -> Result<(), minikafka_client::Error> {
/// use futures::StreamExt;
/// use minikafka_client::Start;
///
/// let mut consumer = client.consumer().assign("orders", 0, Start::Earliest).start();
/// while let Some(record) = consumer.next().await {
///     let record = record?;
///     println!("{} {:?}", record.offset, record.value);
/// }
/// # Ok(())
/// # }
/// ```
#[must_use]
pub struct ConsumerBuilder {
    shared: Arc<Shared>,
    positions: Positions,
}

impl ConsumerBuilder {
    pub(crate) fn new(shared: Arc<Shared>) -> ConsumerBuilder {
        ConsumerBuilder { shared, positions: Positions::default() }
    }

    /// Assigns a partition, to be read from `start`.
    pub fn assign(self, topic: &str, partition: i32, start: Start) -> ConsumerBuilder {
        self.positions.assign(topic, partition, start);
        self
    }

    /// Starts fetching. Must be called inside a tokio runtime.
    pub fn start(self) -> Consumer {
        let (sender, receiver) = mpsc::channel(MAX_WAITING);
        let stop = CancellationToken::new();
        let fetcher = Fetcher::new(self.shared, self.positions.clone(), sender);
        tokio::spawn(fetcher.run(stop.clone()));
        Consumer { positions: self.positions, waiting: receiver, current: None, _stop: stop.drop_guard() }
    }
}

/// A stream of records, in offset order within each partition. Partitions are interleaved by fetch response.
///
/// An error does not end the stream. The consumer resumes at the truncation point after
/// [`Error::LogTruncation`], and at the next batch after [`Error::Corrupt`]. A partition whose position is
/// reported out of range waits for [`Positions::seek`].
pub struct Consumer {
    positions: Positions,
    waiting: mpsc::Receiver<FetchEvent>,
    current: Option<Box<Fetched>>,
    _stop: DropGuard,
}

impl Consumer {
    /// Returns a handle to seek, pause and query positions while the stream is being read.
    pub fn positions(&self) -> Positions {
        self.positions.clone()
    }

    /// Whether the producer or the broker set the timestamp of the record that the last poll returned.
    pub fn timestamp_type(&self) -> Option<TimestampType> {
        self.current.as_ref()?.timestamp_type()
    }

    /// Returns the next record of the current response.
    fn decode(&mut self) -> Option<Result<ConsumerRecord, Error>> {
        loop {
            let fetched = self.current.as_mut()?;
            let mut table = self.positions.table();
            let Some(position) = table.current(&fetched.place, fetched.generation) else {
                // A seek has invalidated this response.
                self.current = None;
                return None;
            };
            let step = fetched.step();
            match step {
                Ok(Step::Record(record, behind)) => {
                    position.next = Some(behind);
                    position.last_epoch = record.leader_epoch;
                    position.progress.returned(record.offset, record.leader_epoch);
                    return Some(Ok(record));
                }
                Ok(Step::Passed(reach)) => {
                    (position.next, position.last_epoch) = (Some(reach.next), reach.epoch);
                }
                // Later batches can still be read.
                Err(error) => return Some(Err(error)),
                Ok(Step::End) => {
                    position.buffered = position.buffered.saturating_sub(1);
                    drop(table);
                    self.current = None;
                    self.positions.shared.wake.notify_one();
                    self.positions.shared.progress.notify_waiters();
                    return None;
                }
            }
        }
    }
}

impl Stream for Consumer {
    type Item = Result<ConsumerRecord, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(item) = self.decode() {
                return Poll::Ready(Some(item));
            }
            match self.waiting.poll_recv(context) {
                Poll::Ready(Some(FetchEvent::Records(fetched))) => self.current = Some(fetched),
                Poll::Ready(Some(FetchEvent::Error(error))) => return Poll::Ready(Some(Err(error))),
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consumer").field("assigned", &self.positions.assigned()).finish_non_exhaustive()
    }
}
