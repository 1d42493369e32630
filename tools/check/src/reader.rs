//! Reads the application's output, from its topics and with the command of `--results`.
//!
//! Each input record carries a unique id. The reader searches the output for these ids, and records in the
//! run's history which input record each output belongs to. Output without an id is called *anonymous*.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures::StreamExt;
use minikafka_client::{ConsumerRecord, Record, Start};
use minikafka_history::Checksums;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::context::Context;
use crate::error::Error;
use crate::wait::POLL_INTERVAL;

/// The history stores the lines of `--results` as partition 0 of a topic with this empty name.
pub(crate) const RESULTS_TOPIC: &str = "";
const MIN_RESULTS_INTERVAL: Duration = Duration::from_millis(150);
const MAX_RESULTS_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RESULTS: usize = 4_000_000;
/// The results may contain this many ids that this run has not fed, plus 1% of all results.
const STRAY_IDS: usize = 2;
/// The key of the record that marks the end of an output partition.
const END: &str = "minikafka-check-end";
/// The value of a malformed input record: neither UTF-8 nor JSON, Avro or Protobuf.
pub(crate) const MALFORMED: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff{\"malformed";

pub(crate) struct Reader<'a> {
    context: &'a Context<'a>,
    /// A partition that a fault has added to an output.
    pub(crate) added_partition: RefCell<Option<(String, i32)>>,
    /// How many lines the command of `--pending` last printed.
    pub(crate) pending_lines: Cell<u32>,
    pub(crate) ever_in_results: RefCell<BTreeSet<u32>>,
    /// How many [`END`] markers have been read.
    ended_partitions: Cell<usize>,
    /// The output records and result lines without an id.
    anonymous_records: Cell<u32>,
    anonymous_lines: Cell<u32>,
    /// How many anonymous result lines existed before the application started, such as a table's header. They
    /// are not its output, so they are subtracted. `None` until the results are first read.
    earlier_lines: Cell<Option<u32>>,
    pub(crate) results_error: RefCell<Option<String>>,
    /// Serialises the runs of `--results`, so that a slow earlier run cannot overwrite a later one.
    reading_results: Mutex<()>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(context: &'a Context<'a>) -> Self {
        Self {
            context,
            added_partition: RefCell::default(),
            pending_lines: Cell::default(),
            ever_in_results: RefCell::default(),
            ended_partitions: Cell::default(),
            anonymous_records: Cell::default(),
            anonymous_lines: Cell::default(),
            earlier_lines: Cell::default(),
            results_error: RefCell::default(),
            reading_results: Mutex::default(),
        }
    }

    /// How much output has had no id.
    pub(crate) fn anonymous(&self) -> u32 {
        let lines = self.anonymous_lines.get().saturating_sub(self.earlier_lines.get().unwrap_or(0));
        self.anonymous_records.get().saturating_add(lines)
    }

    /// The partitions that the outputs and dead-letter topics have from the start.
    fn first_partitions(&self) -> impl Iterator<Item = (String, i32)> {
        let options = self.context.options;
        let topics = options.outputs.iter().chain(&options.dead_letters);
        topics.flat_map(|topic| (0..options.partitions).map(move |index| (topic.clone(), index)))
    }

    fn partitions(&self) -> impl Iterator<Item = (String, i32)> {
        self.first_partitions().chain(self.added_partition.borrow().clone())
    }

    /// Reads the output topics as `read_committed`, for as long as the trial lasts.
    pub(crate) async fn read_topics(&self) -> Result<Infallible, Error> {
        let read_added = async {
            while self.added_partition.borrow().is_none() {
                sleep(POLL_INTERVAL).await;
            }
            let added = self.added_partition.borrow().clone();
            self.read(added.into_iter()).await
        };
        tokio::select! {
            result = self.read(self.first_partitions()) => result,
            result = read_added => result,
        }
    }

    async fn read(&self, partitions: impl Iterator<Item = (String, i32)>) -> Result<Infallible, Error> {
        let consumer = self.context.cluster.client.consumer();
        let mut consumer =
            partitions.fold(consumer, |it, (topic, index)| it.assign(&topic, index, Start::Earliest)).start();
        loop {
            match consumer.next().await.ok_or(minikafka_client::Error::Closed)? {
                Ok(record) if record.key.as_deref() == Some(END.as_bytes()) => {
                    self.ended_partitions.update(|count| count + 1);
                }
                Ok(record) => self.add_output(&record).await?,
                Err(error) if error.is_retriable() => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Enters an output record in the history, for each input id that it contains.
    async fn add_output(&self, record: &ConsumerRecord) -> Result<(), Error> {
        let Context { options, launcher, codec, ids, .. } = self.context;
        let is_dead_letter = options.dead_letters.iter().any(|it| **it == *record.topic);
        let key_text = codec.decode_key(launcher, record).await;
        let find = |value: &[u8]| ids.find_in_record(Some(&key_text), Some(value), &record.headers);
        let raw = record.value.clone().unwrap_or_default();
        let value = match codec.decode(launcher, record).await {
            // The application may forward a malformed record or a dead letter unchanged. Those are not in the
            // output's format, so a failure to decode them is no error.
            Err(_) if raw == MALFORMED || (is_dead_letter && !find(&raw).is_empty()) => raw,
            decoded => decoded?,
        };
        let numbers = find(&value);
        if numbers.is_empty() {
            self.anonymous_records.update(|count| count.saturating_add(1));
        }

        let key = record.key.as_deref().unwrap_or_default();
        let checksums =
            Checksums { key: crc32fast::hash(key), key_and_value: crc32fast::hash(&[key, &value].concat()) };
        let records = &mut *self.context.records_mut();
        for number in numbers {
            if is_dead_letter {
                records.history.dead_letter(number);
            } else {
                records.history.output_of(number, &record.topic, record.partition.0, checksums);
            }
            records.mark_output(number);
        }
        Ok(())
    }

    /// Replaces the results in the history with what the command prints now.
    pub(crate) async fn read_results(&self) -> Result<(), Error> {
        let Context { options, launcher, ids, .. } = self.context;
        let Some(script) = &options.results else { return Ok(()) };
        let _reading = self.reading_results.lock().await;

        let mut results = Vec::new();
        let mut anonymous = 0_u32;
        let on_line = |line: &[u8]| {
            let numbers = ids.find([line]);
            let checksum = crc32fast::hash(line.trim_ascii_end());
            if numbers.is_empty() {
                anonymous = anonymous.saturating_add(1);
            }
            let space = MAX_RESULTS - results.len();
            results.extend(numbers.into_iter().map(|number| (number, checksum)).take(space));
        };
        launcher.run_shell("--results", script, on_line).await?;
        if results.len() == MAX_RESULTS {
            return Err(Error::Inconclusive(format!(
                "the command of --results printed {MAX_RESULTS} ids or more"
            )));
        }
        self.anonymous_lines.set(anonymous);
        self.earlier_lines.update(|it| it.or(Some(anonymous)));

        // Ids that this run has not fed yet are left over from another run, and could stand in for records
        // that this run loses. A few are tolerated, because they can occur by chance, or when the application
        // does arithmetic on an id.
        let next = self.context.next_number();
        let unfed = results.iter().filter(|(number, _)| *number >= next).count();
        if unfed > STRAY_IDS + results.len() / 100 {
            return Err(Error::StaleResults);
        }

        let records = &mut *self.context.records_mut();
        records.history.clear(RESULTS_TOPIC);
        for (number, checksum) in results {
            records.history.output_of(
                number,
                RESULTS_TOPIC,
                0,
                Checksums { key: 0, key_and_value: checksum },
            );
            self.ever_in_results.borrow_mut().insert(number);
            records.mark_output(number);
        }
        Ok(())
    }

    /// The records that the command of `--pending` lists now.
    pub(crate) async fn read_pending(&self) -> Result<BTreeSet<u32>, Error> {
        let Context { options, launcher, ids, .. } = self.context;
        let mut pending = BTreeSet::new();
        if let Some(script) = &options.pending {
            self.pending_lines.set(0);
            let on_line = |line: &[u8]| {
                pending.extend(ids.find([line]));
                if !line.trim_ascii().is_empty() {
                    self.pending_lines.update(|count| count.saturating_add(1));
                }
            };
            launcher.run_shell("--pending", script, on_line).await?;
        }
        Ok(pending)
    }

    /// Like [`Reader::read_results`], but saves a failure of the command in `results_error`. The command may
    /// fail for now, because the destination is broken or does not exist yet.
    pub(crate) async fn try_read_results(&self) -> Result<(), Error> {
        match self.read_results().await {
            Err(Error::StaleResults) => return Err(Error::StaleResults),
            result => self.results_error.replace(result.err().map(|it| it.to_string())),
        };
        Ok(())
    }

    /// Reads the results for as long as the trial lasts, less often if the command is slow.
    pub(crate) async fn poll_results(&self) -> Result<Infallible, Error> {
        loop {
            let started = Instant::now();
            self.try_read_results().await?;
            sleep((4 * started.elapsed()).clamp(MIN_RESULTS_INTERVAL, MAX_RESULTS_INTERVAL)).await;
        }
    }

    /// Appends a marker to each output partition. The reader gets the marker after everything that the
    /// application wrote, and only once the application's transactions have ended.
    pub(crate) async fn mark_ends(&self) -> Result<(), Error> {
        let producer = self.context.cluster.client.producer();
        let mut deliveries = Vec::new();
        for (topic, index) in self.partitions() {
            deliveries.push(
                producer
                    .send(Record::to(&*topic).partition(index).key(END))
                    .await
                    .map_err(Error::own_write)?,
            );
        }
        futures::future::try_join_all(deliveries).await.map(drop).map_err(Error::own_write)
    }

    pub(crate) fn has_reached_ends(&self) -> bool {
        self.ended_partitions.get() >= self.partitions().count()
    }
}
