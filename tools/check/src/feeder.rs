//! Supplies the application's input: it writes numbered records to the input topic, or with `--feed` hands
//! them to a producer application.
//!
//! Records are fed in *rounds* of one record for each key. The feeder adapts to the application's speed by
//! limiting how many records may wait for output at once. That limit is the *window*.
//!
//! A record's content depends only on its number, so all runs of a check have the same input.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use minikafka_client::{Offset, Producer, Record};
use minikafka_request_rules::{LAB_CLIENT_ID, RecordIds};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep, timeout};

use crate::application::{FeedOutcome, feed};
use crate::context::Context;
use crate::error::Error;
use crate::observation::Layout;
use crate::pace::Pace;

/// The pause between two rounds of [`Flow::Steady`].
const STEADY_INTERVAL_MS: std::ops::Range<u64> = 100..250;
const FAST_INTERVAL: Duration = Duration::from_millis(5);
/// How long an aborted transaction stays open, so that a `read_uncommitted` consumer can read it first.
const OPEN_TRANSACTION: Duration = Duration::from_millis(500);

/// How fast the feeder supplies input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    Paused,
    /// A few rounds in a second, if the application keeps up.
    Steady,
    /// As many rounds as the application keeps up with.
    Fast,
}

/// A record that has been numbered and encoded, but not fed yet.
pub(crate) struct Input {
    pub(crate) number: u32,
    key: Bytes,
    value: Option<Bytes>,
    /// Whether this is a tombstone or a malformed record. It is never marked as acknowledged, so no output is
    /// expected for it.
    is_bad: bool,
}

impl Input {
    /// Makes this a bad record with the given value, or a tombstone for `None`.
    pub(crate) fn spoil(&mut self, value: Option<Bytes>) {
        self.value = value;
        self.is_bad = true;
    }
}

pub(crate) struct Feeder<'a> {
    context: &'a Context<'a>,
    producer: Producer,
    pub(crate) flow: Cell<Flow>,
    pub(crate) layout: Cell<Layout>,
    /// When the brokers first saw the application read the input.
    pub(crate) reading_since: Cell<Option<Instant>>,
    /// How many feeds of `--feed` had an unknown outcome.
    pub(crate) unknown: Cell<u32>,
    /// What happened to the last feed that was not acknowledged.
    pub(crate) last_refusal: RefCell<Option<String>>,
    /// The longest that the brokers have taken to acknowledge input since this was last reset.
    pub(crate) slowest_write: Cell<Duration>,
    /// Locked while a round is being fed.
    feeding: Mutex<()>,
    /// Cancels the feeds of `--feed` that still wait for a response.
    abandoned: Notify,
}

impl<'a> Feeder<'a> {
    pub(crate) fn new(context: &'a Context<'a>, layout: Layout) -> Self {
        Self {
            context,
            producer: context.cluster.client.producer(),
            flow: Cell::new(Flow::Steady),
            layout: Cell::new(layout),
            reading_since: Cell::default(),
            unknown: Cell::default(),
            last_refusal: RefCell::default(),
            slowest_write: Cell::default(),
            feeding: Mutex::default(),
            abandoned: Notify::new(),
        }
    }

    pub(crate) fn resume(&self) {
        self.flow.set(Flow::Steady);
    }

    /// Stops feeding, and waits until the round in progress has been fed.
    pub(crate) async fn pause(&self) {
        self.flow.set(Flow::Paused);
        drop(self.feeding.lock().await);
    }

    /// Like [`Feeder::pause`], but abandons the feeds that get no response within `limit`. A fault may keep
    /// the producer from responding.
    pub(crate) async fn pause_within(&self, limit: Duration) {
        while timeout(limit, self.pause()).await.is_err() {
            self.abandoned.notify_waiters();
        }
    }

    /// Feeds for as long as the trial lasts.
    pub(crate) async fn run(&self, seed: u64, pace: impl Fn() -> Pace) -> Result<Infallible, Error> {
        let round = self.context.options.keys();
        let mut rng = StdRng::seed_from_u64(seed);
        self.wait_for_producer().await?;

        // The rounds that were fed beyond the window since the application last finished a record.
        let mut extra_rounds = 0;
        let mut fed_at = Instant::now();
        loop {
            let interval = match self.flow.get() {
                Flow::Fast => FAST_INTERVAL,
                _ => Duration::from_millis(rng.random_range(STEADY_INTERVAL_MS)),
            };
            sleep(interval).await;
            let _feeding = self.feeding.lock().await;
            if self.flow.get() == Flow::Paused {
                continue;
            }

            let finished_at = self.context.records().meter.last_finished();
            let active_at = finished_at.or(self.reading_since.get());
            let window = if finished_at.is_some() { pace().window(round) } else { self.first_window(pace()) };
            if finished_at > Some(fed_at) {
                extra_rounds = 0;
            }

            // Records that the application has skipped count as waiting until a later record of their
            // partition has output. They could fill the window for ever, so extra rounds are fed into a full
            // window, at growing intervals.
            if self.context.records().waiting() >= window {
                let is_extra_round_due = active_at
                    .is_some_and(|at| at.max(fed_at).elapsed() >= pace().trickle_interval(extra_rounds));
                if !is_extra_round_due {
                    continue;
                }
                extra_rounds += 1;
            }

            self.feed_round().await?;
            fed_at = Instant::now();
        }
    }

    /// Returns the window to use before the first output, and saves it as the measured batch size.
    ///
    /// An application that reads without producing output may be waiting for a full batch, so the window
    /// grows with time. It is at least 1, so that the first round is fed.
    fn first_window(&self, known: Pace) -> u32 {
        let silence = self.reading_since.get().map_or(Duration::ZERO, |since| since.elapsed());
        let batch_size = known.batch_size.max(Pace::suspected_batch_size(silence));
        self.context.records_mut().meter.pace.batch_size = batch_size;
        batch_size.max(1)
    }

    /// With `--feed`, offers the first record again and again until the application acknowledges it. Offering
    /// new records instead would use up the limited supply of ids during a slow start.
    async fn wait_for_producer(&self) -> Result<(), Error> {
        let Some(target) = &self.context.options.feed else { return Ok(()) };
        let round = self.prepare(1).await?;
        while !self.hand_over(target, &round[0]).await? {
            sleep(Duration::from_millis(STEADY_INTERVAL_MS.end)).await;
        }
        self.reading_since.set(Some(Instant::now()));
        Ok(())
    }

    async fn feed_round(&self) -> Result<(), Error> {
        if self.layout.get().aborted_round == Some(self.context.next_number()) {
            return Box::pin(self.feed_aborted()).await;
        }
        self.feed(self.prepare(1).await?).await
    }

    /// Feeds at least `records` records at once, and leaves the flow paused.
    pub(crate) async fn burst(&self, records: u32) -> Result<(), Error> {
        self.pause().await;
        self.feed(self.prepare(records).await?).await
    }

    /// Numbers and encodes `records` records, rounded up to complete rounds. The caller must feed them before
    /// any others, so that the records arrive in the order of their numbers.
    pub(crate) async fn prepare(&self, records: u32) -> Result<Vec<Input>, Error> {
        let context = self.context;
        let keys = context.options.keys();
        let first = context.next_number();
        let end = first + records.next_multiple_of(keys);
        if end > RecordIds::COUNT {
            return Err(Error::input("the ids are used up"));
        }
        let mut inputs = Vec::new();
        for number in first..end {
            let value = self.fill(&context.options.template.value, number);
            let value = Some(context.codec.encode(&context.launcher, value).await?);
            let key = self.fill(&context.options.template.key, number);
            let key = context.options.formats.input_key.encode(key.into()).map_err(Error::input)?;
            inputs.push(Input { number, key, value, is_bad: false });
        }
        let is_aborted = self.layout.get().aborted_round == Some(first);
        for number in first..end {
            context.records_mut().history.sent(number % keys, is_aborted);
        }
        Ok(inputs)
    }

    fn fill(&self, text: &str, number: u32) -> String {
        self.context.options.fill(text, self.context.ids, number)
    }

    fn headers(&self, number: u32) -> Vec<(String, String)> {
        let headers = self.context.options.template.headers.iter();
        headers.map(|(name, value)| (name.clone(), self.fill(value, number))).collect()
    }

    /// The input partition of a record. Each partition has two keys. An added partition takes over the second
    /// key of partition 0.
    fn partition(&self, number: u32) -> i32 {
        let partitions = self.context.options.partitions;
        let key = (number % self.context.options.keys()).cast_signed();
        let has_grown = self.layout.get().partition_added_at.is_some_and(|first| number >= first);
        if has_grown && key == partitions { partitions } else { key % partitions }
    }

    fn record(&self, input: &Input) -> Record {
        let options = self.context.options;
        let record = Record::to(&*options.input).partition(self.partition(input.number));
        let record = record.key(input.key.clone());
        let record = input.value.iter().cloned().fold(record, Record::value);
        self.headers(input.number).into_iter().fold(record, |it, (name, value)| it.header(name, value))
    }

    /// Hands prepared records to the producer of `--feed`, or else writes them to the input topic.
    pub(crate) async fn feed(&self, inputs: Vec<Input>) -> Result<(), Error> {
        self.context.records_mut().fed_ms.extend(inputs.first().map(|it| (it.number, self.context.now_ms())));
        match &self.context.options.feed {
            Some(target) => Box::pin(self.feed_producer(target, &inputs)).await,
            None => Box::pin(self.write(&inputs)).await,
        }
    }

    async fn write(&self, inputs: &[Input]) -> Result<(), Error> {
        let started = Instant::now();
        let mut deliveries = Vec::new();
        for input in inputs {
            deliveries.push(self.producer.send(self.record(input)).await.map_err(Error::own_write)?);
        }
        for (input, delivery) in inputs.iter().zip(deliveries) {
            let stored = delivery.await.map_err(Error::own_write)?;
            let offset = stored.offset.ok_or_else(|| Error::input("a record has no offset"))?;
            if !input.is_bad {
                self.context.records_mut().acknowledged(input.number, stored.partition.0, offset);
            }
        }
        self.slowest_write.update(|it| it.max(started.elapsed()));
        Ok(())
    }

    /// Hands the records to the application, one round at a time. These records are in no topic, so each
    /// record's number is used as its offset.
    async fn feed_producer(&self, target: &str, inputs: &[Input]) -> Result<(), Error> {
        let feed_one = async |input: &Input| {
            if self.hand_over(target, input).await? {
                let number = input.number;
                self.context.records_mut().acknowledged(
                    number,
                    self.partition(number),
                    Offset(number.into()),
                );
            }
            Ok::<_, Error>(())
        };
        for round in inputs.chunks(self.context.options.keys() as usize) {
            try_join_all(round.iter().map(&feed_one)).await?;
        }
        Ok(())
    }

    /// Hands one record to `target`, the URL or command of `--feed`. Returns whether the producer has
    /// acknowledged it.
    async fn hand_over(&self, target: &str, input: &Input) -> Result<bool, Error> {
        let target = self.fill(target, input.number);
        let value = input.value.clone().unwrap_or_default();
        let headers = self.headers(input.number);
        let outcome = tokio::select! {
            outcome = feed(&self.context.launcher, &target, value, &headers) => outcome?,
            () = self.abandoned.notified() => FeedOutcome::Unknown("got no response during the fault".to_owned()),
        };
        let problem = match outcome {
            FeedOutcome::Acknowledged => return Ok(true),
            FeedOutcome::Refused(problem) => problem,
            FeedOutcome::Unknown(problem) => {
                self.unknown.update(|count| count + 1);
                problem
            }
        };
        self.last_refusal.replace(Some(problem));
        Ok(false)
    }

    /// Writes one round in a transaction, and aborts it. The flow must be paused.
    pub(crate) async fn feed_aborted(&self) -> Result<(), Error> {
        self.layout.update(|it| Layout { aborted_round: Some(self.context.next_number()), ..it });
        let client =
            self.context.cluster.client_builder()?.set("transactional.id", LAB_CLIENT_ID)?.build()?;
        let mut producer = client.transactional_producer().await.map_err(Error::own_write)?;
        producer.begin().map_err(Error::input)?;
        for input in self.prepare(1).await? {
            producer.send(self.record(&input)).await.map_err(Error::own_write)?;
        }
        producer.flush().await.map_err(Error::own_write)?;
        sleep(OPEN_TRANSACTION).await;
        producer.abort().await.map_err(Error::own_write)
    }
}
