//! One run of the application on one cluster: warm-up, the scenario's fault, healing, and the drain.

mod drain;
mod position;
mod warm_up;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use minikafka_history::{GroupOffsets, Reference};
use minikafka_lab_engine::Error as LabError;
use tokio::time::{Instant, sleep};

use crate::context::{Context, POLL_INTERVAL, wait_while_advancing, wait_within};
use crate::error::Error;
use crate::feeder::{Feeder, Flow};
use crate::observation::{Layout, Observation, Remark};
use crate::options::Options;
use crate::pace::Pace;
use crate::profile::{Profile, Tracking};
use crate::reader::Reader;
use crate::scenario::Scenario;
use crate::scenario_cluster::ScenarioCluster;
use crate::supervisor::Supervisor;

/// The baseline feeds so many records, or for so long, but at least so many rounds.
const BASELINE_RECORDS: u32 = 900;
const BASELINE_TIME: Duration = Duration::from_secs(3);
const BASELINE_ROUNDS: u32 = 4;
/// How long the baseline waits for a commit. Kafka Connect commits once a minute, and clients every five seconds.
const FIRST_COMMIT_IN_GROUP: Duration = Duration::from_secs(65);
const FIRST_COMMIT_WITHOUT_GROUP: Duration = Duration::from_secs(7);
/// How long the application may rest, beyond its batch time, before it counts as done with its input.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Clone)]
pub(crate) enum Purpose {
    /// Shows how the application writes and commits, and how fast.
    Baseline,
    /// Shows again what it makes of these records without a fault.
    Reference(Range<u32>, Layout),
    Scenario(Scenario),
}

impl Purpose {
    pub(crate) fn scenario(&self) -> Option<Scenario> {
        if let Self::Scenario(scenario) = self { Some(*scenario) } else { None }
    }

    pub(crate) fn layout(&self) -> Layout {
        if let Self::Reference(_, layout) = self { *layout } else { Layout::default() }
    }
}

/// What a trial is for, and what earlier ones have shown.
pub(crate) struct Plan<'a> {
    pub(crate) purpose: Purpose,
    pub(crate) profile: &'a Profile,
    pub(crate) reference: &'a Reference,
}

pub(crate) struct Trial<'a> {
    pub(crate) context: &'a Context<'a>,
    pub(crate) options: &'a Options,
    pub(crate) cluster: &'a ScenarioCluster,
    pub(crate) profile: &'a Profile,
    pub(crate) feeder: Feeder<'a>,
    pub(crate) reader: Reader<'a>,
    pub(crate) supervisor: Supervisor<'a>,
    pub(crate) remark: Cell<Option<Remark>>,
    /// From the start of the first instance to the end of the warm-up.
    pub(crate) start_time: Cell<Duration>,
    plan: &'a Plan<'a>,
    tracking: Cell<Tracking>,
    /// The highest offsets that each group has had. A commit that is retried late can move them back.
    committed: RefCell<BTreeMap<String, GroupOffsets>>,
    /// Tells the user what a long wait is for.
    notify: &'a dyn Fn(&str),
}

impl<'a> Trial<'a> {
    pub(crate) fn new(context: &'a Context<'a>, plan: &'a Plan<'a>, notify: &'a dyn Fn(&str)) -> Self {
        Self {
            context,
            options: context.options,
            cluster: context.cluster,
            profile: plan.profile,
            feeder: Feeder::new(context, plan.purpose.layout()),
            reader: Reader::new(context),
            supervisor: Supervisor::new(context),
            remark: Cell::default(),
            start_time: Cell::default(),
            plan,
            tracking: Cell::new(plan.profile.tracking),
            committed: RefCell::default(),
            notify,
        }
    }

    /// Runs `fault`, if there is one, on the warm application.
    pub(crate) async fn run(
        &self,
        seed: u64,
        fault: Option<impl Future<Output = Result<(), Error>>>,
    ) -> Result<Observation, Error> {
        self.cluster.lab.record(self.context.ids).await;
        self.context.launcher.prepare()?;
        if let Some(script) = &self.options.setup {
            self.context.launcher.run_shell("--setup", script, |_| {}).await?;
        }
        self.reader.try_read_results().await?;
        self.store_first_offsets().await?;
        self.supervisor.start(&mut *self.supervisor.lock().await)?;
        let steps = async {
            let earliest = self.warm_up().await?;
            let observation = match fault {
                Some(fault) => Box::pin(self.with_fault(seed, fault)).await?,
                None => Box::pin(self.without_fault(earliest)).await?,
            };
            Box::pin(self.finish(observation)).await
        };
        tokio::select! {
            observation = Box::pin(steps) => observation,
            Err(error) = Box::pin(self.feeder.run(seed, || self.pace())) => Err(error),
            Err(error) = Box::pin(self.reader.read_topics()) => Err(error),
            Err(error) = Box::pin(self.reader.poll_results()) => Err(error),
            Err(error) = Box::pin(self.supervisor.run()) => Err(error),
            never = Box::pin(self.follow_position()) => match never {},
        }
    }

    /// A scenario keeps the pace of the baseline, because its fault distorts its own.
    fn pace(&self) -> Pace {
        let known = self.profile.pace;
        let measured = self.context.records().meter.pace;
        match self.plan.purpose {
            Purpose::Baseline => measured,
            Purpose::Reference(..) => Pace { peak: known.peak.max(measured.peak), ..known },
            Purpose::Scenario(_) => known,
        }
    }

    /// The profile of this run so far.
    fn observed_profile(&self) -> Profile {
        self.cluster.lab.requests(|it| Profile::of(it, self.options))
    }

    async fn without_fault(&self, earliest: u32) -> Result<Observation, Error> {
        let context = self.context;
        let round = self.options.keys();
        self.feeder.flow.set(Flow::Fast);
        let (first, least) = match &self.plan.purpose {
            Purpose::Reference(records, _) => (earliest.max(records.start), records.end),
            _ => {
                let first = context.next_number();
                wait_within(BASELINE_TIME, async || context.next_number() >= first + BASELINE_RECORDS).await;
                self.wait_for_output(first).await?;
                (first, first + BASELINE_ROUNDS * round)
            }
        };
        self.wait_while_working("the application works off its input", || context.next_number() >= least)
            .await?;
        self.feeder.pause().await;
        let judged = first..context.next_number();
        let ends = context.records().ends();
        self.feeder.resume();
        if matches!(self.plan.purpose, Purpose::Baseline) {
            self.learn_tracking().await;
        }
        if self.wait_until_processed(&ends, judged.end, self.options.timeout).await {
            self.wait_for_missing(&judged).await;
            self.wait_until_quiet(&judged).await;
        }
        Ok(Observation { judged, ..Observation::default() })
    }

    async fn learn_tracking(&self) {
        if self.options.feed.is_none() {
            let has_commit = async || self.observed_profile().commits > 0;
            let uses_group = async || self.cluster.clients().await.iter().any(|it| !it.groups.is_empty());
            if !wait_within(FIRST_COMMIT_WITHOUT_GROUP, &has_commit).await && uses_group().await {
                let limit = FIRST_COMMIT_IN_GROUP.min(self.options.timeout);
                (self.notify)(&format!(
                    "the application has a group, but no commit yet; after {limit:?} (--timeout) it is judged by its output alone"
                ));
                wait_within(limit.saturating_sub(FIRST_COMMIT_WITHOUT_GROUP), &has_commit).await;
            }
            // The time between two commits tells the other scenarios how long to wait for one.
            wait_within(self.options.timeout, async || self.observed_profile().commits != 1).await;
        }
        self.tracking.set(self.observed_profile().tracking);
    }

    async fn with_fault(
        &self,
        seed: u64,
        fault: impl Future<Output = Result<(), Error>>,
    ) -> Result<Observation, Error> {
        let first = self.context.next_number().max(self.plan.reference.first_confirmed().unwrap_or(0));
        self.wait_for_output(first + (seed % 2) as u32 * self.options.keys()).await?;
        self.idle().await;
        self.wait_for_stragglers(first).await;
        self.context.records_mut().meter.pace.batch_time = Duration::ZERO;
        self.context.launcher.log.mark_fault();
        // The rest of a fault also misses an application that its first part has stopped for good.
        let missed = match fault.await {
            Err(Error::Inconclusive(reason)) => Some(reason),
            other => other.map(|()| None)?,
        };
        self.heal().await?;
        let (judged, stall) = self.drain(first).await?;
        Ok(Observation { judged, stall, missed, remark: self.remark.get(), ..Observation::default() })
    }

    /// A slow worker may still have a record of the warm-up. It is not judged, so the fault must not hit it.
    async fn wait_for_stragglers(&self, first: u32) {
        let unfinished = || {
            let history = &self.context.records().history;
            Some(history.acknowledged_in(0..first).filter(|(_, it)| it.total() == 0).count())
                .filter(|it| *it > 0)
        };
        wait_while_advancing(IDLE_TIMEOUT + self.pace().batch_time, unfinished).await;
    }

    pub(crate) async fn heal(&self) -> Result<(), Error> {
        self.context.note("healing the cluster");
        self.retry(async || self.cluster.lab.heal(true).await).await.map(drop)
    }

    /// Stops feeding, and gives the application time to finish what it has. The next request is then about the
    /// next records.
    pub(crate) async fn idle(&self) {
        self.feeder.pause().await;
        let waiting = || Some(self.context.records().waiting()).filter(|it| *it > 0);
        wait_while_advancing(IDLE_TIMEOUT + self.pace().batch_time, waiting).await;
    }

    /// Waits until this record or a later one has output.
    pub(crate) async fn wait_for_output(&self, first: u32) -> Result<(), Error> {
        self.wait_while_working("new output appears", || self.context.records().has_output_from(first)).await
    }

    /// Like [`Trial::wait_for`], but each new output starts the timeout again.
    async fn wait_while_working(&self, what: &str, condition: impl Fn() -> bool) -> Result<(), Error> {
        let unfinished = || (!condition()).then(|| self.context.records().seen_before(u32::MAX));
        wait_while_advancing(self.options.timeout, unfinished)
            .await
            .then_some(())
            .ok_or_else(|| self.context.missed(what))
    }

    pub(crate) async fn wait_for(
        &self,
        what: &str,
        condition: impl AsyncFnMut() -> bool,
    ) -> Result<(), Error> {
        wait_within(self.options.timeout, condition)
            .await
            .then_some(())
            .ok_or_else(|| self.context.missed(what))
    }

    /// Repeats an operation of the lab while a node fails to respond, as happens on an overloaded machine.
    pub(crate) async fn retry<T>(
        &self,
        operation: impl AsyncFn() -> Result<T, LabError>,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + self.options.timeout;
        loop {
            match operation().await {
                Err(LabError::Node(..) | LabError::NoBroker) if Instant::now() < deadline => {
                    sleep(POLL_INTERVAL).await;
                }
                result => return Ok(result?),
            }
        }
    }
}
