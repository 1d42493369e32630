//! Writes numbered records to every partition of a topic at a limited rate.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::FutureExt;
use minikafka_client::{Client, Delivery, Record, Stored};
use minikafka_history::RecordId;

use super::context::TopicContext;
use crate::recorder::{Recorder, timestamp};

/// Records are sent in bursts, one per *tick*. These are the bounds of the pause between two ticks, which
/// grows when the machine is busy.
const MIN_TICK: Duration = Duration::from_millis(50);
const MAX_TICK: Duration = Duration::from_millis(400);
/// Limits on the records that queue up for an unavailable partition, in time and in number.
const MAX_BACKLOG_SECONDS: f64 = 10.0;
const MAX_BACKLOG_RECORDS: usize = 50_000;
const MAX_RECORDS_PER_TICK: f64 = 2_000.0;

/// The writes of one producer to one partition.
#[derive(Default)]
struct Stream {
    next_sequence: u32,
    pending: VecDeque<(RecordId, Delivery)>,
}

/// Writes `rate` records per second to each partition, until `draining` is set and no write is pending.
pub(super) async fn run(topic: TopicContext, client: Client, producer_id: u16, rate: f64) {
    let producer = client.producer();
    let name: Arc<str> = topic.spec.name.as_str().into();
    let max_pending = ((rate * MAX_BACKLOG_SECONDS) as usize).clamp(1, MAX_BACKLOG_RECORDS);
    let mut streams: Vec<Stream> = topic.slots.clone().map(|_| Stream::default()).collect();
    let mut credit = 0.0;
    let mut last_tick = Instant::now();
    let mut tick = MIN_TICK;

    loop {
        let wake_at = Instant::now() + tick;
        tokio::time::sleep(tick).await;
        // A timer that fires late means that the machine is busy. Lengthen the tick in that case, so that
        // fewer and larger batches leave more CPU time to the nodes. While timers are on time, the tick
        // halves again.
        tick = (tick / 2 + wake_at.elapsed() * 4).clamp(MIN_TICK, MAX_TICK);

        // `credit` is how many records the rate allows by now. Its integer part is sent in this tick, and its
        // fraction carries over: a credit of 2.4 sends two records and keeps 0.4.
        let elapsed = std::mem::replace(&mut last_tick, Instant::now()).elapsed();
        credit = (credit % 1.0 + elapsed.as_secs_f64() * rate).min(MAX_RECORDS_PER_TICK);
        let draining = topic.draining.load(Ordering::Relaxed);
        let due = if draining { 0 } else { credit as usize };

        let timestamp = timestamp(topic.spec.record_age);
        for (slot, stream) in topic.slots.clone().zip(&mut streams) {
            stream.record_deliveries(slot, &mut topic.recorder.lock());
            for _ in 0..due.min(max_pending - stream.pending.len()) {
                let id = RecordId { producer: producer_id, sequence: stream.next_sequence };
                stream.next_sequence += 1;
                let record = {
                    let partition = &mut topic.recorder.lock().partitions[slot];
                    partition.history.sent(id);
                    Record::to(name.clone())
                        .partition(partition.index)
                        .value(partition.codec.encode(id).to_vec())
                };
                match producer.send(record.timestamp(timestamp)).await {
                    Ok(delivery) => stream.pending.push_back((id, delivery)),
                    Err(error) => return topic.fatal_error(error),
                }
            }
            let oldest = stream.pending.front().map(|(id, _)| id.sequence);
            topic.recorder.lock().partitions[slot].oldest_pending.insert(producer_id, oldest);
        }

        if draining && streams.iter().all(|stream| stream.pending.is_empty()) {
            return;
        }
    }
}

impl Stream {
    /// Records the deliveries that have completed.
    fn record_deliveries(&mut self, slot: usize, Recorder { partitions, verdict, .. }: &mut Recorder) {
        let partition = &mut partitions[slot];
        while let Some((id, delivery)) = self.pending.front_mut()
            && let Some(result) = delivery.now_or_never()
        {
            // Once the topic is being deleted, its results do not count.
            if partition.deleted {
                self.pending.pop_front();
                continue;
            }
            match result {
                Ok(Stored { offset: Some(offset), timestamp, .. }) => {
                    partition.record_acknowledgement(offset, *id, timestamp.0);
                    verdict.acknowledged += 1;
                }
                Ok(Stored { topic, .. }) => {
                    verdict
                        .fatal_client_errors
                        .add(1, format_args!("{topic}: {id} was acknowledged without an offset"));
                }
                Err(error) => verdict.fatal_client_errors.add(1, error),
            }
            self.pending.pop_front();
        }
    }
}
