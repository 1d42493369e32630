//! The applications, which use the client in the ways that the manual shows.
//!
//! A run has up to three instances of one application that reads the input (`members.rs`, `pipelines.rs` or
//! `share_members.rs`), and perhaps a writer (`writers.rs`).

mod members;
mod pipelines;
mod share_members;
mod writers;

use std::time::Duration;

use minikafka_model::ErrorCode;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::groups::{GROUP, SESSION_MS};
use super::world::{INPUT, Sim, client};
use super::{chance, millis, pick};
use crate::{Client, Error, GroupConsumer};

const CLASSIC: &str = "partition.assignment.strategy";
const REMOTE: &str = "group.remote.assignor";

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) enum Application {
    #[default]
    Group,
    /// It copies the input in transactions of this `max.transaction.version`.
    Pipeline {
        version: u32,
    },
    ShareGroup,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Stop {
    Crash,
    Close,
}

#[derive(Debug, Clone, Copy)]
struct Features {
    application: Application,
    /// A client-side assignor, or a server-side one of KIP-848.
    assignor: (&'static str, &'static str),
    is_static: bool,
    /// How many records are processed at once. In a group, more than one needs an offset store.
    concurrency: usize,
    has_store: bool,
    has_partition_streams: bool,
    reset: &'static str,
    /// The share of the records that take several commit intervals.
    slow_percent: u32,
}

impl Features {
    fn draw() -> Features {
        let application = match fastrand::u32(..10) {
            0 => Application::ShareGroup,
            1 => Application::Pipeline { version: 1 },
            2 | 3 => Application::Pipeline { version: 2 },
            _ => Application::Group,
        };
        let is_group = application == Application::Group;
        let has_store = is_group && chance(50);
        Features {
            application,
            assignor: pick(&[
                (CLASSIC, "range"),
                (CLASSIC, "roundrobin"),
                (CLASSIC, "cooperative-sticky"),
                (REMOTE, "uniform"),
                (REMOTE, "range"),
            ]),
            is_static: chance(30),
            concurrency: if has_store || !is_group { pick(&[1, 16]) } else { 1 },
            has_store,
            has_partition_streams: is_group && chance(40),
            reset: if is_group { pick(&["earliest", "latest"]) } else { "earliest" },
            slow_percent: pick(&[0, 0, 3, 20]),
        }
    }
}

/// Starts the applications, and returns the handles that stop each instance. It then starts again.
pub(super) fn start(sim: &Sim) -> Vec<mpsc::Sender<Stop>> {
    let features = Features::draw();
    let instances = fastrand::u64(1..=3);
    {
        let mut world = sim.lock();
        world.log(format_args!("{instances} of {features:?}"));
        world.checker.application = features.application;
        world.checker.instances = instances;
        world.checker.reads_all = features.reset == "earliest";
    }
    if chance(50) {
        writers::start(sim);
    }

    let start_instance = |number| {
        let (stop, stops) = mpsc::channel(1);
        tokio::spawn(supervise(sim.clone(), features, number, stops));
        stop
    };
    (0..instances).map(start_instance).collect()
}

async fn supervise(sim: Sim, features: Features, number: u64, mut stops: mpsc::Receiver<Stop>) {
    for incarnation in 0..=u64::MAX {
        let process =
            Process { sim: sim.clone(), features, number, name: format!("m{number}.{incarnation}") };
        // Each returns why it has stopped, or `None` if it has exited by itself.
        let stop = match features.application {
            Application::Group => process.consume(&mut stops).await,
            Application::Pipeline { version } => process.transform(version, &mut stops).await,
            Application::ShareGroup => process.share(&mut stops).await,
        };

        sim.lock().log(format_args!("{} ends: {stop:?}", process.name));
        sleep(millis(3000)).await;
        sim.lock().checker.members.remove(&process.name);
    }
}

/// One incarnation of an instance.
#[derive(Clone)]
struct Process {
    sim: Sim,
    features: Features,
    /// The number of the instance.
    number: u64,
    /// Also its client id.
    name: String,
}

impl Process {
    fn client(&self, more: &[(&'static str, String)]) -> Client {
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
            settings.push(("group.instance.id", format!("instance-{}", self.number)));
        }
        settings.extend_from_slice(more);
        client(&self.name, &settings)
    }

    fn subscribe(&self, client: &Client) -> GroupConsumer {
        let consumer = client.group_consumer().subscribe([INPUT]).expect("valid settings");
        self.sim.lock().checker.members.insert(self.name.clone(), consumer.group());
        consumer
    }

    /// Takes as long as the work on one record.
    async fn work(&self) {
        let is_slow = !self.sim.lock().is_healed && chance(self.features.slow_percent);
        sleep(if is_slow { Duration::from_secs(2) + millis(4000) } else { millis(30) }).await;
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

    fn log(&self, line: impl std::fmt::Display) {
        self.sim.lock().log(format_args!("{}: {line}", self.name));
    }

    fn report(&self, error: &Error) {
        self.log(error);

        // A restart may find its instance id still held by its predecessor, which had no chance to leave.
        let has_predecessor = !self.name.ends_with(".0");
        let is_excused = has_predecessor && error.kafka_code() == Some(ErrorCode::UnreleasedInstanceId);
        if error.ends_membership() && !is_excused {
            self.sim.lock().fail(format!("the membership of {} ends: {error}", self.name));
        }
    }
}
