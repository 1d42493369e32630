//! One stream for each assigned partition, for concurrent processing.
//!
//! This file has the public types, and `workers.rs` has their state. A *worker* is the application's task
//! that reads one partition's stream. `Workers` makes an [`Offer`] for each partition that needs a stream:
//! after the partition is assigned, and again if the application drops its stream early.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt};
use tokio::time::{Sleep, sleep_until};

use super::consumer::GroupConsumer;
use super::handle::Group;
use super::workers::{Offer, StreamId};
use crate::config::ConfigError;
use crate::consumer::ConsumerRecord;
use crate::error::Error;

impl GroupConsumer {
    /// Gives each assigned partition its own stream. To use an [`OffsetStore`](crate::OffsetStore) with these
    /// streams, call `offset_store` before this method.
    ///
    /// # Errors
    /// Returns an error if the consumer has been polled already.
    pub fn into_partitions(self) -> Result<PartitionStreams, Error> {
        if self.was_polled {
            let problem = "call into_partitions() before the stream is first polled";
            return Err(ConfigError::Conflict(problem.to_owned()).into());
        }

        self.group().positions().split_into_partitions();
        Ok(PartitionStreams { consumer: self, backoff: None })
    }
}

/// Yields a [`PartitionStream`] whenever the group assigns a partition, and the errors of the membership.
///
/// Keep polling it: after `max.poll.interval.ms` without a poll, the member leaves. It ends as a
/// [`GroupConsumer`] does, and `next()` is cancel safe.
///
/// ```no_run
/// # async fn example(client: minikafka_client::Client) -> Result<(), minikafka_client::Error> {
/// use futures::StreamExt;
///
/// let mut partitions = client.group_consumer().subscribe(["orders"])?.into_partitions()?;
/// while let Some(partition) = partitions.next().await {
///     match partition {
///         Ok(records) => _ = tokio::spawn(records.for_each(|record| async move { println!("{record:?}") })),
///         Err(error) => eprintln!("{error}"),
///     }
/// }
/// partitions.close().await
/// # }
/// ```
#[derive(Debug)]
pub struct PartitionStreams {
    consumer: GroupConsumer,
    /// The timer for the backoff after which a dropped [`PartitionStream`] is replaced.
    backoff: Option<Pin<Box<Sleep>>>,
}

impl PartitionStreams {
    /// Returns a handle to commit offsets, change the subscription, and reach the positions and metrics.
    pub fn group(&self) -> Group {
        self.consumer.group()
    }

    /// Ends all streams, waits up to 20 s for their current records, commits the finished ones and leaves the
    /// group. It takes at most 30 s.
    ///
    /// # Errors
    /// As [`GroupConsumer::close`].
    pub async fn close(self) -> Result<(), Error> {
        self.consumer.close().await
    }

    /// Like [`close`](Self::close), with another time limit. The workers get two thirds of it.
    ///
    /// # Errors
    /// As [`GroupConsumer::close`].
    pub async fn close_within(self, limit: Duration) -> Result<(), Error> {
        self.consumer.close_within(limit).await
    }
}

impl Stream for PartitionStreams {
    type Item = Result<PartitionStream, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // Records go to the partitions' own streams, so the group consumer yields only errors. Polling it
        // also counts as a poll for `max.poll.interval.ms`.
        if let Poll::Ready(item) = self.consumer.poll_next_unpin(context) {
            return Poll::Ready(
                item.map(|item| Err(item.expect_err("records go to their partition's stream"))),
            );
        }

        let group = self.group();
        loop {
            match group.state().workers.next_offer(context) {
                Offer::Now(id) => return Poll::Ready(Some(Ok(PartitionStream { group, id }))),
                Offer::At(due) => {
                    let backoff = self.backoff.insert(Box::pin(sleep_until(due)));
                    ready!(backoff.poll_unpin(context));
                }
                Offer::None => return Poll::Pending,
            }
        }
    }
}

/// The records and errors of one partition. It ends when the partition is revoked or lost.
///
/// A record is finished when the stream is polled again, or with an [`OffsetStore`](crate::OffsetStore) when
/// it is stored. Only finished records are committed, and a revocation waits for the current one. A stream
/// that is not polled holds two fetch responses at most, and does not delay the other partitions.
///
/// Adapters that read ahead, such as `chunks` and `buffered`, need an `OffsetStore`.
///
/// If the stream is dropped before its end, as when its worker fails, [`PartitionStreams`] yields a new
/// stream after `retry.backoff.max.ms`. The new stream begins with the unfinished record.
#[derive(Debug)]
pub struct PartitionStream {
    group: Group,
    id: StreamId,
}

impl PartitionStream {
    /// The topic.
    pub fn topic(&self) -> &str {
        let (topic, _) = &self.id.key;
        topic
    }

    /// The partition.
    pub fn partition(&self) -> i32 {
        let (_, partition) = &self.id.key;
        partition.0
    }
}

impl Stream for PartitionStream {
    type Item = Result<ConsumerRecord, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let may_deliver = self.group.poll_turn(context).is_ready();
        let item = self.group.state().workers.poll(&self.id, may_deliver, context);

        // Count the record against the session's quota. If workers have blocked the runtime for long, the
        // quota limits how many records they get, which leaves time for heartbeats.
        if let Poll::Ready(Some(Ok(_))) = item {
            self.group.state().session.take_record();
        }
        item
    }
}

impl Drop for PartitionStream {
    fn drop(&mut self) {
        let state = self.group.state();
        state.workers.release(&self.id, state.gate.stores_offsets(), self.group.config().retry_backoff_max);
    }
}
