//! Applications that read the input in one group, in the ways that the manual shows.

use std::time::Duration;

use futures::{Stream, StreamExt};
use minikafka_model::ErrorCode;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::checker::Unfinished;
use super::groups::{GROUP, SESSION_MS};
use super::log::id_of;
use super::world::{INPUT, Sim, client};
use super::{chance, millis, pick};
use crate::{ConsumerRecord, Error, GroupConsumer, OffsetStore};

#[derive(Debug, Clone, Copy)]
pub(super) enum Stop {
    Crash,
    Close,
}

#[derive(Debug, Clone, Copy)]
struct Features {
    /// A client-side assignor, or a server-side one of KIP-848.
    assignor: (&'static str, &'static str),
    is_static: bool,
    /// How many records are processed at once. More than one needs an offset store.
    concurrency: usize,
    has_store: bool,
    has_partition_streams: bool,
    reset: &'static str,
    /// The share of the records that take several commit intervals.
    slow_percent: u32,
}

const CLASSIC: &str = "partition.assignment.strategy";
const REMOTE: &str = "group.remote.assignor";

/// Starts the members, and returns the handles that stop each. It then starts again.
pub(super) fn start(sim: &Sim) -> Vec<mpsc::Sender<Stop>> {
    let has_store = chance(50);
    let features = Features {
        assignor: pick(&[
            (CLASSIC, "range"),
            (CLASSIC, "roundrobin"),
            (CLASSIC, "cooperative-sticky"),
            (REMOTE, "uniform"),
            (REMOTE, "range"),
        ]),
        is_static: chance(30),
        concurrency: if has_store { pick(&[1, 16]) } else { 1 },
        has_store,
        has_partition_streams: chance(40),
        reset: pick(&["earliest", "latest"]),
        slow_percent: pick(&[0, 0, 3, 20]),
    };
    let mut world = sim.lock();
    world.log(format_args!("{features:?}"));
    world.checker.reads_all = features.reset == "earliest";

    let start_member = |number| {
        let (stop, stops) = mpsc::channel(1);
        tokio::spawn(supervise(sim.clone(), features, number, stops));
        stop
    };
    (0..fastrand::u32(1..=3)).map(start_member).collect()
}

async fn supervise(sim: Sim, features: Features, number: u32, mut stops: mpsc::Receiver<Stop>) {
    for incarnation in 0.. {
        let process = Process { sim: sim.clone(), features, name: format!("m{number}.{incarnation}") };
        let consumer = process.subscribe(number);
        let group = consumer.group();
        sim.lock().checker.members.insert(process.name.clone(), group.clone());

        let stop = process.clone().consume(consumer, &mut stops).await;
        sim.lock().log(format_args!("{} ends: {stop:?}", process.name));
        sleep(millis(3000)).await;
        sim.lock().checker.members.remove(&process.name);
    }
}

#[derive(Clone)]
struct Process {
    sim: Sim,
    features: Features,
    /// Also its client id.
    name: String,
}

impl Process {
    fn subscribe(&self, number: u32) -> GroupConsumer {
        let Features { assignor: (assignor_key, assignor), is_static, has_store, reset, .. } = self.features;
        let mut settings = vec![
            ("group.id", GROUP.to_owned()),
            ("group.protocol", if assignor_key == REMOTE { "consumer" } else { "classic" }.to_owned()),
            (assignor_key, assignor.to_owned()),
            ("auto.offset.reset", reset.to_owned()),
            ("enable.auto.offset.store", (!has_store).to_string()),
            ("session.timeout.ms", SESSION_MS.to_owned()),
            ("auto.commit.interval.ms", "1000".to_owned()),
            ("metadata.max.age.ms", "30000".to_owned()),
        ];
        if is_static {
            settings.push(("group.instance.id", format!("instance-{number}")));
        }
        client(&self.name, &settings).group_consumer().subscribe([INPUT]).expect("valid settings")
    }

    /// Returns why it has stopped, or `None` if its stream has ended.
    async fn consume(self, mut consumer: GroupConsumer, stops: &mut mpsc::Receiver<Stop>) -> Option<Stop> {
        let store = self.features.has_store.then(|| consumer.offset_store().expect("it is enabled"));
        if !self.features.has_partition_streams {
            let stop = select! {
                () = self.work(&mut consumer, store.clone()) => None,
                stop = stops.recv() => stop,
            };
            // Without a store, `close` would count the record as processed whose work was just cancelled.
            if self.goes_on_after(stop) && store.is_some() {
                let _ = consumer.close().await;
            }
            return stop;
        }

        let mut partitions = consumer.into_partitions().expect("it was not polled");
        let mut workers = JoinSet::new();
        let stop = loop {
            select! {
                next = partitions.next() => match next {
                    Some(Ok(records)) => {
                        let (process, store) = (self.clone(), store.clone());
                        workers.spawn(async move { process.work(records, store).await });
                    }
                    Some(Err(error)) => self.report(&error),
                    None => break None,
                },
                stop = stops.recv() => break stop,
            }
        };
        if self.goes_on_after(stop) {
            let _ = partitions.close().await;
        }
        stop
    }

    /// After a crash, nothing more of this process reaches a broker.
    fn goes_on_after(&self, stop: Option<Stop>) -> bool {
        let mut world = self.sim.lock();
        world.checker.unfinished.retain(|_, record| record.member != self.name);
        if matches!(stop, Some(Stop::Crash)) {
            world.crashed.insert(self.name.clone());
            world.links.iter().filter(|link| link.client == self.name).for_each(|link| link.cut.cancel());
            return false;
        }
        true
    }

    async fn work(
        &self,
        records: impl Stream<Item = Result<ConsumerRecord, Error>>,
        store: Option<OffsetStore>,
    ) {
        let finished = records.map(|item| self.process(item)).buffered(self.features.concurrency);
        let mut finished = std::pin::pin!(finished);
        while let Some(processed) = finished.next().await {
            let Some((number, record)) = processed else { continue };
            self.sim.lock().checker.unfinished.remove(&number);
            if let Some(store) = &store {
                // A stale record is delivered again.
                let _ = store.store(&record);
            }
        }
    }

    async fn process(&self, item: Result<ConsumerRecord, Error>) -> Option<(u64, ConsumerRecord)> {
        let record = item.inspect_err(|error| self.report(error)).ok()?;
        let (number, is_slow) = {
            let mut world = self.sim.lock();
            let number = world.next_id();
            let unfinished = Unfinished {
                member: self.name.clone(),
                partition: record.partition.0 as usize,
                offset: record.offset.0,
                since: Instant::now(),
            };
            world.checker.unfinished.insert(number, unfinished);
            (number, !world.is_healed && chance(self.features.slow_percent))
        };

        sleep(if is_slow { Duration::from_secs(2) + millis(4000) } else { millis(30) }).await;
        self.sim.lock().checker.finished.insert(id_of(record.value.as_ref()));
        Some((number, record))
    }

    fn report(&self, error: &Error) {
        let mut world = self.sim.lock();
        world.log(format_args!("{}: {error}", self.name));

        // A restart may find its instance id still held by its predecessor, which had no chance to leave.
        let has_predecessor = !self.name.ends_with(".0");
        let is_excused = has_predecessor && error.kafka_code() == Some(ErrorCode::UnreleasedInstanceId);
        if error.ends_membership() && !is_excused {
            world.fail(format!("the membership of {} ends: {error}", self.name));
        }
    }
}
