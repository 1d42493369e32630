//! Feeds the input, reads the output, and keeps the history of both.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use futures::StreamExt;
use minikafka_client::{ConsumerRecord, Delivery, Record, Start};
use minikafka_history::{GroupOffsets, PipelineHistory};
use minikafka_request_rules::{LAB_CLIENT_ID, RecordIds};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};

use crate::application::Launcher;
use crate::error::Error;
use crate::options::Options;
use crate::scenario_cluster::ScenarioCluster;

/// The most rounds of input that may be ahead of the output. A round has one record for each key.
const WINDOW_ROUNDS: u32 = 8;
/// Beyond the window, one round is still fed this often: the application may be waiting to fill a batch.
const TRICKLE_INTERVAL: Duration = Duration::from_secs(1);
const ROUND_INTERVAL_MS: std::ops::Range<u64> = 100..250;
const RESULTS_INTERVAL: Duration = Duration::from_millis(400);
/// How long an aborted transaction stays open, so that a `read_uncommitted` consumer can read it first.
const OPEN_TRANSACTION: Duration = Duration::from_millis(500);
/// The key of the record that marks the end of an output partition.
const END: &str = "minikafka-check-end";

pub(crate) struct Records<'a> {
    options: &'a Options,
    cluster: &'a ScenarioCluster,
    pub(crate) ids: RecordIds,
    /// Has the output topics. [`Records::final_history`] adds the results of `--results`.
    history: RefCell<PipelineHistory>,
    /// The records that have appeared in any output so far.
    seen: RefCell<BTreeSet<u32>>,
    /// For each partition of the input, the offset after the last acknowledged record.
    ends: RefCell<GroupOffsets>,
    pub(crate) feeding: Cell<bool>,
    /// Locked while a round is being written.
    writing: tokio::sync::Mutex<()>,
    /// Since when the application has had input without producing anything new.
    waiting_since: Cell<Option<Instant>>,
    pub(crate) longest_stall: Cell<Duration>,
    ended_partitions: Cell<usize>,
    /// The output records without an id.
    pub(crate) anonymous: Cell<u64>,
}

impl<'a> Records<'a> {
    pub(crate) fn new(options: &'a Options, cluster: &'a ScenarioCluster) -> Self {
        Self {
            options,
            cluster,
            // Not from the seed: a file or database may still hold the ids of an earlier run.
            ids: RecordIds::new(rand::random()),
            history: RefCell::default(),
            seen: RefCell::default(),
            ends: RefCell::default(),
            feeding: Cell::new(true),
            writing: tokio::sync::Mutex::default(),
            waiting_since: Cell::default(),
            longest_stall: Cell::default(),
            ended_partitions: Cell::default(),
            anonymous: Cell::default(),
        }
    }

    pub(crate) fn next_number(&self) -> u32 {
        self.history.borrow().next_number()
    }

    /// The offsets at which the next input goes.
    pub(crate) fn ends(&self) -> GroupOffsets {
        self.ends.borrow().clone()
    }

    /// Whether every key has a record in the output whose number is at least `first`.
    pub(crate) fn has_output_from(&self, first: u32) -> bool {
        let keys: BTreeSet<u32> =
            self.seen.borrow().range(first..).map(|it| it % self.options.keys()).collect();
        keys.len() == self.options.keys() as usize
    }

    pub(crate) fn has_any_output(&self) -> bool {
        !self.seen.borrow().is_empty()
    }

    pub(crate) fn has_all_output(&self, mut numbers: std::ops::Range<u32>) -> bool {
        numbers.all(|number| self.seen.borrow().contains(&number))
    }

    /// Stops feeding, and returns when every record so far is acknowledged.
    pub(crate) async fn pause(&self) {
        self.feeding.set(false);
        drop(self.writing.lock().await);
    }

    /// Numbers the records of one round.
    fn round(&self, aborted: bool) -> Result<Vec<(u32, Record)>, Error> {
        let Options { input, partitions, template, .. } = self.options;
        if self.next_number() + self.options.keys() > RecordIds::COUNT {
            return Err(Error::input("the ids are used up"));
        }
        let record = |key: u32| {
            let number = self.history.borrow_mut().sent(key, aborted);
            let fill =
                |text: &str| text.replace("{id}", &self.ids.id(number)).replace("{key}", &key.to_string());
            let record = Record::to(&**input).partition(key.cast_signed() % partitions);
            let record = record.key(fill(&template.key)).value(fill(&template.value));
            (
                number,
                template
                    .headers
                    .iter()
                    .fold(record, |it, (name, value)| it.header(name.clone(), fill(value))),
            )
        };
        Ok((0..self.options.keys()).map(record).collect())
    }

    /// Writes rounds for as long as the trial lasts, at the pace of the application.
    pub(crate) async fn feed(&self, seed: u64) -> Result<Infallible, Error> {
        let (producer, mut rng, mut fed_at) =
            (self.cluster.client.producer(), StdRng::seed_from_u64(seed), Instant::now());
        loop {
            sleep(Duration::from_millis(rng.random_range(ROUND_INTERVAL_MS))).await;
            let _writing = self.writing.lock().await;
            let ahead = self.next_number() - self.seen.borrow().last().map_or(0, |last| last + 1);
            let is_due = ahead < WINDOW_ROUNDS * self.options.keys() || fed_at.elapsed() > TRICKLE_INTERVAL;
            if !self.feeding.get() || !is_due {
                continue;
            }
            let mut deliveries: Vec<(u32, Delivery)> = Vec::new();
            for (number, record) in self.round(false)? {
                deliveries.push((number, producer.send(record).await.map_err(Error::input)?));
            }
            for (number, delivery) in deliveries {
                let stored = delivery.await.map_err(Error::input)?;
                let offset = stored.offset.ok_or_else(|| Error::input("a record has no offset"))?;
                self.history.borrow_mut().acknowledged(number, stored.partition.0, offset);
                self.ends.borrow_mut().insert(stored.partition.0, offset.next());
            }
            fed_at = Instant::now();
            if !self.has_all_output(self.next_number() - 1..self.next_number()) {
                self.waiting_since.set(self.waiting_since.get().or(Some(fed_at)));
            }
        }
    }

    /// Writes one round in a transaction, and aborts it.
    pub(crate) async fn feed_aborted(&self) -> Result<(), Error> {
        let _writing = self.writing.lock().await;
        let client = self.cluster.client_builder()?.set("transactional.id", LAB_CLIENT_ID)?.build()?;
        let mut producer = client.transactional_producer().await.map_err(Error::input)?;
        producer.begin().map_err(Error::input)?;
        for (_, record) in self.round(true)? {
            producer.send(record).await.map_err(Error::input)?;
        }
        producer.flush().await.map_err(Error::input)?;
        sleep(OPEN_TRANSACTION).await;
        producer.abort().await.map_err(Error::input)
    }

    fn partitions(&self) -> impl Iterator<Item = (&String, i32)> {
        let topics = self.options.outputs.iter().chain(&self.options.dead_letters);
        topics.flat_map(|topic| (0..self.options.partitions).map(move |index| (topic, index)))
    }

    /// Reads the output topics as `read_committed`, for as long as the trial lasts.
    pub(crate) async fn read_topics(&self) -> Result<Infallible, Error> {
        let consumer = self.cluster.client.consumer();
        let mut consumer = self
            .partitions()
            .fold(consumer, |it, (topic, index)| it.assign(topic, index, Start::Earliest))
            .start();
        loop {
            match consumer.next().await.ok_or(minikafka_client::Error::Closed)? {
                Ok(record) => self.add_output(&record),
                Err(error) if error.is_retriable() => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn add_output(&self, record: &ConsumerRecord) {
        if record.key.as_deref() == Some(END.as_bytes()) {
            return self.ended_partitions.set(self.ended_partitions.get() + 1);
        }
        let numbers =
            self.ids.find_in_record(record.key.as_deref(), record.value.as_deref(), &record.headers);
        self.anonymous.set(self.anonymous.get() + u64::from(numbers.is_empty()));
        for number in numbers {
            if self.options.dead_letters.iter().any(|it| **it == *record.topic) {
                self.history.borrow_mut().dead_letter(number);
            } else {
                self.history.borrow_mut().output(number, &record.topic, record.partition.0);
            }
            self.see(number);
        }
    }

    fn see(&self, number: u32) {
        if number < self.next_number() && self.seen.borrow_mut().insert(number) {
            self.measure_stall();
            let is_behind = self.seen.borrow().last() != Some(&(self.next_number() - 1));
            self.waiting_since.set(is_behind.then(Instant::now));
        }
    }

    /// Counts the current wait for output as a stall.
    pub(crate) fn measure_stall(&self) {
        let stall = self.waiting_since.get().map_or(Duration::ZERO, |since| since.elapsed());
        self.longest_stall.set(self.longest_stall.get().max(stall));
    }

    /// Runs the command of `--results` again and again, only to see the application's progress.
    pub(crate) async fn poll_results(
        &self,
        launcher: &Launcher<'_>,
        last_error: &RefCell<Option<Error>>,
    ) -> Infallible {
        loop {
            sleep(RESULTS_INTERVAL).await;
            if let Some(script) = &self.options.results {
                let on_line =
                    |line: &[u8]| self.ids.find([line]).into_iter().for_each(|number| self.see(number));
                let error = launcher.run_shell("--results", script, on_line).await.err();
                last_error.replace(error);
            }
        }
    }

    /// Appends a marker to each output partition. The reader gets it after everything that the application
    /// wrote, and only when its transactions have ended.
    pub(crate) async fn mark_ends(&self) -> Result<(), Error> {
        let (producer, mut deliveries) = (self.cluster.client.producer(), Vec::new());
        for (topic, index) in self.partitions() {
            deliveries.push(
                producer.send(Record::to(&**topic).partition(index).key(END)).await.map_err(Error::input)?,
            );
        }
        futures::future::try_join_all(deliveries).await.map(drop).map_err(Error::input)
    }

    pub(crate) fn has_reached_ends(&self) -> bool {
        self.ended_partitions.get() >= self.partitions().count()
    }

    /// The offsets after the acknowledged records below `end`.
    pub(crate) fn ends_before(&self, end: u32) -> GroupOffsets {
        let history = self.history.borrow();
        (0..end)
            .filter_map(|number| history.position(number))
            .map(|(partition, offset)| (partition, offset.next()))
            .collect::<BTreeMap<_, _>>()
    }

    pub(crate) async fn final_history(&self, launcher: &Launcher<'_>) -> Result<PipelineHistory, Error> {
        let mut history = self.history.borrow().clone();
        if let Some(script) = &self.options.results {
            let on_line =
                |line: &[u8]| self.ids.find([line]).into_iter().for_each(|it| history.output(it, "", 0));
            launcher.run_shell("--results", script, on_line).await?;
        }
        Ok(history)
    }
}
