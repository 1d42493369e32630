//! One run of the application on one cluster: warm-up, the scenario's fault, healing, and the final check.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use minikafka_client::Offset;
use minikafka_history::{Expectation, GroupOffsets, PipelineHistory, PipelineReport};
use minikafka_node::Clock;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::application::{self, Launcher};
use crate::error::Error;
use crate::options::Options;
use crate::process::ProcessTree;
use crate::profile::{Profile, intermediate_topic, is_commit};
use crate::records::Records;
use crate::scenario_cluster::ScenarioCluster;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RESTART_DELAY: Duration = Duration::from_millis(200);
/// An application that exits this often without any output does not start.
const MAX_FAILED_STARTS: u32 = 3;
/// How long the application may take to work off its input before a fault.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The rounds of input after a fault that the application must commit too.
const ROUNDS_AFTER_FAULT: u32 = 3;
/// How long committed records may take to appear, before the application is stopped to flush them.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_GRACE: Duration = Duration::from_secs(1);
/// How long a graceful stop may take while records are missing, and otherwise.
const LONG_STOP: Duration = Duration::from_secs(30);
pub(crate) const SHORT_STOP: Duration = Duration::from_secs(5);

/// The instance that is restarted when it exits. A scenario locks this to take control.
#[derive(Default)]
pub(crate) struct Supervised {
    pub(crate) process: Option<ProcessTree>,
    pub(crate) host: u32,
    /// A paused instance.
    pub(crate) zombie: Option<ProcessTree>,
}

pub(crate) struct Trial<'a> {
    pub(crate) options: &'a Options,
    /// From the baseline. The baseline itself starts with the default.
    pub(crate) profile: &'a Profile,
    pub(crate) cluster: &'a ScenarioCluster,
    pub(crate) launcher: Launcher<'a>,
    pub(crate) records: Records<'a>,
    pub(crate) supervised: Mutex<Supervised>,
    pub(crate) starts: Cell<u32>,
    /// The exits that the check did not cause.
    pub(crate) crashes: Cell<u32>,
    started_ms: Cell<u64>,
    results_error: RefCell<Option<Error>>,
    clock: Clock,
}

/// What a trial found.
pub(crate) struct Judgement {
    pub(crate) history: PipelineHistory,
    pub(crate) report: PipelineReport,
    pub(crate) committed: GroupOffsets,
    pub(crate) profile: Profile,
    /// The number of records that had to be in the output.
    pub(crate) records: u32,
}

pub(crate) fn covers(committed: &GroupOffsets, ends: &GroupOffsets) -> bool {
    ends.iter().all(|(partition, end)| committed.get(partition) >= Some(end))
}

impl<'a> Trial<'a> {
    pub(crate) fn new(profile: &'a Profile, cluster: &'a ScenarioCluster, launcher: Launcher<'a>) -> Self {
        Self {
            options: launcher.options,
            profile,
            cluster,
            records: Records::new(launcher.options, cluster),
            launcher,
            supervised: Mutex::default(),
            starts: Cell::default(),
            crashes: Cell::default(),
            started_ms: Cell::default(),
            results_error: RefCell::default(),
            clock: Clock::new(),
        }
    }

    /// Runs `fault` on the warm application. The baseline has none.
    pub(crate) async fn run(
        &self,
        seed: u64,
        fault: Option<impl Future<Output = Result<(), Error>>>,
    ) -> Result<Judgement, Error> {
        self.cluster.lab.record(self.records.ids).await;
        if let Some(script) = &self.options.setup {
            self.launcher.run_shell("--setup", script, |_| {}).await?;
        }
        // A long-running application has offsets. Without them, `auto.offset.reset` would decide after a crash.
        let start = (0..self.options.partitions)
            .map(|index| ((self.options.input.clone(), index), Offset::ZERO.into()));
        for group in &self.profile.groups {
            self.cluster.admin.alter_group_offsets(group, &start.clone().collect()).await?;
        }
        self.start(&mut *self.supervised.lock().await)?;
        tokio::select! {
            judgement = Box::pin(self.steps(seed, fault)) => judgement,
            Err(error) = Box::pin(self.records.feed(seed)) => Err(error),
            Err(error) = self.records.read_topics() => Err(error),
            Err(error) = Box::pin(self.supervise()) => Err(error),
            never = self.records.poll_results(&self.launcher, &self.results_error) => match never {},
        }
    }

    async fn steps(
        &self,
        seed: u64,
        fault: Option<impl Future<Output = Result<(), Error>>>,
    ) -> Result<Judgement, Error> {
        let (records, keys) = (&self.records, self.options.keys());
        self.warm_up().await?;
        let first = records.next_number();
        self.wait_for_output(first + (seed % 3) as u32 * keys).await?;
        records.longest_stall.take();
        let is_baseline = fault.is_none();
        if let Some(fault) = fault {
            fault.await?;
            self.note("healing the cluster");
            records.feeding.set(true);
            self.retry(async || self.cluster.lab.heal(true).await).await?;
        }
        let end = records.next_number() + ROUNDS_AFTER_FAULT * keys;
        let commits = || self.cluster.lab.requests(|it| Profile::of(it, self.options).commits);
        self.wait_within(self.options.timeout, async || {
            // The next round starts only when all before it are acknowledged.
            records.next_number() > end
                && covers(&self.committed(false).await.unwrap_or_default(), &records.ends_before(end))
                // The time between two commits tells the other scenarios how long to wait for one.
                && (!is_baseline || commits() >= 2)
        })
        .await;
        let mut profile = self.cluster.lab.requests(|it| Profile::of(it, self.options));
        for group in &profile.groups {
            profile.is_member |= !self.cluster.admin.describe_group(group).await?.members.is_empty();
        }
        let (history, committed) = self.finish(first..end).await?;
        let observed = (first..end).map(|number| history.copies(number)).filter(|copies| *copies > 0).min();
        profile.copies = if is_baseline { observed.unwrap_or(1) } else { self.profile.copies };
        profile.destinations = match is_baseline {
            true => history.common_destinations(first..end),
            false => self.profile.destinations.clone(),
        };
        let expectation = Expectation {
            records: first..end,
            committed: &committed,
            copies: profile.copies,
            destinations: &profile.destinations,
            keys_stay_together: self.options.ordered,
        };
        Ok(Judgement {
            report: history.check(&expectation),
            history,
            committed,
            profile,
            records: end - first,
        })
    }

    /// Waits until records of every key come through. Until then, the application may be skipping the input.
    async fn warm_up(&self) -> Result<(), Error> {
        let fails = || self.crashes.get() >= MAX_FAILED_STARTS && !self.records.has_any_output();
        // A slow start must not use up the time that the other keys need.
        self.wait_within(self.options.timeout, async || self.records.has_any_output() || fails()).await;
        if self.records.has_any_output() {
            self.wait_within(self.options.timeout, async || self.records.has_output_from(0)).await;
        }
        if self.records.has_output_from(0) {
            return Ok(());
        }
        let (input, limit) = (&self.options.input, self.options.timeout);
        let problem = if fails() {
            format!(
                "the application exited {MAX_FAILED_STARTS} times before it had processed a record; its input is {} (--template)",
                self.options.template.value
            )
        } else if self.records.has_any_output() {
            format!(
                "some input keys had no output within {limit:?}; shape the input with --template and --key, or raise --timeout"
            )
        } else if self.records.anonymous.get() > 0 {
            "the output contains no input id; it must appear as text in the key, the value or a header"
                .to_owned()
        } else if let Some(error) = self.results_error.take() {
            error.to_string()
        } else if !self.profile.groups.is_empty() {
            format!("no output within {limit:?} of the start, before any fault")
        } else if self.cluster.token_endpoint().is_some_and(|it| it.last_expiry().is_none()) {
            format!(
                "no output within {limit:?}, and the application got no token; with --oauth it must use the settings in KAFKA_CLIENT_PROPERTIES or KAFKA_LIBRDKAFKA_PROPERTIES"
            )
        } else {
            format!(
                "no output within {limit:?}; the application must connect to KAFKA_BOOTSTRAP_SERVERS, read topic {input} and write the records' ids"
            )
        };
        Err(Error::Inconclusive(problem))
    }

    async fn wait_for_output(&self, first: u32) -> Result<(), Error> {
        self.wait_for("new output appears before the fault", async || self.records.has_output_from(first))
            .await
    }

    /// Stops the application gracefully, and reads all that it wrote and committed.
    async fn finish(&self, judged: std::ops::Range<u32>) -> Result<(PipelineHistory, GroupOffsets), Error> {
        let records = &self.records;
        let missing = async || {
            let history = records.final_history(&self.launcher).await.unwrap_or_default();
            let numbers = judged.clone().filter(|it| !history.is_delivered(*it, &self.profile.destinations));
            numbers.collect::<Vec<_>>()
        };
        let is_complete = async || missing().await.is_empty();
        self.wait_within(SETTLE_TIMEOUT, async || records.has_output_from(judged.end) || is_complete().await)
            .await;
        self.wait_within(RETRY_GRACE, &is_complete).await;
        let is_on_its_way =
            |number| self.cluster.lab.requests(|it| intermediate_topic(it, self.options, number).is_some());
        self.wait_within(self.options.timeout, async || !missing().await.into_iter().any(is_on_its_way))
            .await;
        records.pause().await;
        records.measure_stall();
        let stall = records.longest_stall.get();
        let mut supervised = self.supervised.lock().await;
        if let Some(process) = supervised.process.take() {
            self.note("stopping the application with SIGTERM");
            let grace = if is_complete().await { SHORT_STOP } else { LONG_STOP };
            if !application::stop(process, grace).await {
                self.note(&format!("killed the application after {grace:?}"));
            }
        }
        self.cluster.abort_transactions(false).await?;
        self.cluster.lab.collect_requests().await;
        // The offsets come first: whatever was written before a commit is then below the markers.
        let committed = self.committed(true).await?;
        records.mark_ends().await?;
        self.wait_for("the check reads the output to its end", async || {
            // The last requests of the application may have opened another transaction.
            records.has_reached_ends()
                || self.cluster.abort_transactions(false).await.is_ok_and(|()| records.has_reached_ends())
        })
        .await?;
        records.longest_stall.set(stall);
        Ok((records.final_history(&self.launcher).await?, committed))
    }

    /// The groups whose offsets count: those of the baseline, and any that the latest instance has used.
    pub(crate) fn groups(&self) -> BTreeSet<String> {
        self.cluster.lab.requests(|requests| {
            let known = requests
                .iter()
                .filter_map(|it| it.group.as_ref())
                .filter(|it| self.profile.groups.contains(*it));
            let commits = || requests.iter().filter(|it| is_commit(it, self.options));
            let current =
                commits().filter(|it| it.time_ms >= self.started_ms.get()).filter_map(|it| it.group.as_ref());
            let groups: BTreeSet<String> = known.chain(current).cloned().collect();
            if groups.is_empty() {
                commits().filter_map(|it| it.group.clone()).next_back().into_iter().collect()
            } else {
                groups
            }
        })
    }

    /// The lowest committed offset of each input partition over the application's groups.
    pub(crate) async fn committed(&self, stable: bool) -> Result<GroupOffsets, Error> {
        let (admin, mut lowest) = (&self.cluster.admin, GroupOffsets::new());
        for group in &self.groups() {
            let offsets = if stable {
                admin.stable_group_offsets(group).await?
            } else {
                admin.group_offsets(group).await?
            };
            for index in 0..self.options.partitions {
                let offset =
                    offsets.get(&(self.options.input.clone(), index)).map_or(Offset::ZERO, |it| it.offset);
                lowest.entry(index).and_modify(|lowest| *lowest = offset.min(*lowest)).or_insert(offset);
            }
        }
        Ok(lowest)
    }

    pub(crate) fn start(&self, supervised: &mut Supervised) -> Result<(), Error> {
        self.note("starting the application");
        self.started_ms.set(self.now_ms());
        supervised.process = Some(self.launcher.start(supervised.host)?);
        self.starts.set(self.starts.get() + 1);
        Ok(())
    }

    /// Starts a new instance when no other is running, without waiting for the timeouts of the old ones.
    pub(crate) async fn restart(&self, supervised: &mut Supervised) -> Result<(), Error> {
        // Requests of the old instance may still be on their way.
        sleep(RESTART_DELAY).await;
        self.cluster.expire_members().await?;
        self.cluster.abort_transactions(supervised.zombie.is_some()).await?;
        self.start(supervised)
    }

    async fn supervise(&self) -> Result<Infallible, Error> {
        loop {
            sleep(POLL_INTERVAL).await;
            let supervised = &mut *self.supervised.lock().await;
            if let Some(status) = supervised.process.as_mut().and_then(ProcessTree::status) {
                supervised.process = None;
                self.crashes.set(self.crashes.get() + 1);
                self.note(&format!("the application ended with {status}"));
                if self.crashes.get() < MAX_FAILED_STARTS || self.records.has_any_output() {
                    self.restart(supervised).await?;
                }
            }
        }
    }

    /// Stops feeding, and gives the application time to finish what it has. The next request is then about the
    /// next records.
    pub(crate) async fn idle(&self) {
        self.records.pause().await;
        let last_round = self.records.next_number() - self.options.keys();
        self.wait_within(IDLE_TIMEOUT, async || self.records.has_output_from(last_round)).await;
    }

    /// Returns whether the condition came true in time.
    pub(crate) async fn wait_within(
        &self,
        limit: Duration,
        mut condition: impl AsyncFnMut() -> bool,
    ) -> bool {
        let deadline = Instant::now() + limit;
        while !timeout(limit, condition()).await.unwrap_or(false) {
            if Instant::now() > deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }

    pub(crate) async fn wait_for(
        &self,
        what: &str,
        condition: impl AsyncFnMut() -> bool,
    ) -> Result<(), Error> {
        let limit = self.options.timeout;
        let missed = || Error::Inconclusive(format!("this did not happen within {limit:?}: {what}"));
        self.wait_within(limit, condition).await.then_some(()).ok_or_else(missed)
    }

    /// Repeats an operation of the lab while a node fails to respond, as happens on an overloaded machine.
    pub(crate) async fn retry<T>(
        &self,
        operation: impl AsyncFn() -> Result<T, minikafka_lab_engine::Error>,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + self.options.timeout;
        loop {
            match operation().await {
                Err(minikafka_lab_engine::Error::Node(..) | minikafka_lab_engine::Error::NoBroker)
                    if Instant::now() < deadline =>
                {
                    sleep(POLL_INTERVAL).await;
                }
                result => return Ok(result?),
            }
        }
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.wall().0.unsigned_abs()
    }

    pub(crate) fn note(&self, text: &str) {
        self.cluster.lab.note(text);
        self.launcher.log.note(text);
    }
}
