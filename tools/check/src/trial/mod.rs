//! A *trial* is one run of the application on a cluster of its own. It has these phases:
//!
//! 1. `warm_up` starts feeding input, and waits for the first output.
//! 2. Each fault of the schedule is injected, and the cluster is healed after it. `drain` and `halt` then
//!    wait for the application to catch up, or find it stuck. A run without faults uses `baseline` instead.
//! 3. `finish` stops the application, and collects the [`Observation`] from which the verdict is made. After
//!    SIGTERM, the application has 30 s to stop, or 5 s if no output is missing.
//!
//! The feeder, the output reader, the supervisor and the offset pollers run concurrently with all phases.
//!
//! An application is *stuck* if it makes no progress for `--timeout`. The limit is raised, if necessary, to
//! the sum of its session or transaction timeout, its commit interval, and twice the time for a batch or the
//! waiting input. A restart adds twice the time of the first start. The output counts as *ended* if nothing
//! is delivered for that limit and for at least `--drain`, also in a run without faults.

mod baseline;
mod drain;
mod finish;
mod halt;
mod position;
mod promises;
mod warm_up;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use minikafka_history::Reference;
use minikafka_lab_engine::Error as LabError;
use tokio::time::{Instant, sleep};

use crate::context::Context;
use crate::error::Error;
use crate::feeder::{Feeder, Flow};
use crate::observation::{BegunStep, Layout, Observation, Remark};
use crate::options::Options;
use crate::pace::Pace;
use crate::profile::{Profile, Tracking};
use crate::reader::Reader;
use crate::scenario::Scenario;
use crate::scenario_cluster::ScenarioCluster;
use crate::schedule::{Schedule, Step};
use crate::supervisor::Supervisor;
use crate::wait::{POLL_INTERVAL, wait_while_advancing, wait_within};
use position::TopicOffsets;
use promises::FaultStart;

/// How long the application may produce no output, beyond its batch time, before it counts as idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// The most records that a busy application gets just before a fault.
const MAX_WORK_AT_FAULT: u32 = 60;

#[derive(Debug, Clone)]
pub(crate) enum Purpose {
    /// The first run, without faults. It measures how the application writes and commits, and how fast.
    Baseline,
    /// Feeds these records again without faults, to confirm which outputs each of them should have.
    Reference(Range<u32>, Layout),
    /// Runs the application through these faults.
    Faults(Schedule),
}

impl Purpose {
    pub(crate) fn steps(&self) -> &[Step] {
        if let Self::Faults(schedule) = self { &schedule.steps } else { &[] }
    }

    pub(crate) fn first_fault(&self) -> Option<Scenario> {
        self.steps().first().map(|step| step.fault)
    }

    pub(crate) fn layout(&self) -> Layout {
        if let Self::Reference(_, layout) = self { *layout } else { Layout::default() }
    }
}

/// A trial's purpose, with the profile and the expected outputs that the runs without faults have shown.
pub(crate) struct Plan<'a> {
    pub(crate) purpose: Purpose,
    pub(crate) profile: &'a Profile,
    pub(crate) reference: &'a Reference,
}

/// One run of the application. The modules of `trial` and `script` add its methods.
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
    /// The committed offsets and the ends that were last read, by topic.
    consumed: RefCell<BTreeMap<String, TopicOffsets>>,
    /// The Unix time at which the warm-up ended.
    warm_up_end_ms: Cell<u64>,
    fault_start: RefCell<FaultStart>,
    /// For [`Observation::was_ahead`].
    was_ahead: Cell<bool>,
    /// For [`Observation::rebalances_ahead_ms`].
    pub(crate) rebalances_ahead_ms: RefCell<Vec<Range<u64>>>,
    /// For [`Observation::has_repartitioned`].
    pub(crate) has_repartitioned: Cell<bool>,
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
            consumed: RefCell::default(),
            warm_up_end_ms: Cell::default(),
            fault_start: RefCell::default(),
            was_ahead: Cell::default(),
            rebalances_ahead_ms: RefCell::default(),
            has_repartitioned: Cell::default(),
            notify,
        }
    }

    /// Runs all phases of the trial. `perform` injects the fault of one step of the schedule.
    pub(crate) async fn run(
        &self,
        seed: u64,
        perform: impl AsyncFn(&Step) -> Result<(), Error>,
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
            self.warm_up_end_ms.set(self.context.now_ms());
            let observation = match self.plan.purpose {
                Purpose::Faults(_) => Box::pin(self.with_faults(seed, perform)).await?,
                _ => Box::pin(self.without_fault(earliest)).await?,
            };
            Box::pin(self.finish(observation)).await
        };

        // The other branches run beside the steps, and end only with an error.
        tokio::select! {
            observation = Box::pin(steps) => observation,
            Err(error) = Box::pin(self.feeder.run(seed, || self.pace())) => Err(error),
            Err(error) = Box::pin(self.reader.read_topics()) => Err(error),
            Err(error) = Box::pin(self.reader.poll_results()) => Err(error),
            Err(error) = Box::pin(self.supervisor.run()) => Err(error),
            never = Box::pin(self.follow_position()) => match never {},
            never = Box::pin(self.follow_ends()) => match never {},
        }
    }

    /// The pace at which to feed. A run with faults uses the baseline's pace, because the faults would
    /// distort a new measurement.
    fn pace(&self) -> Pace {
        let known = self.profile.pace;
        let measured = self.context.records().meter.pace;
        match self.plan.purpose {
            Purpose::Baseline => measured,
            Purpose::Reference(..) => Pace { peak: known.peak.max(measured.peak), ..known },
            Purpose::Faults(_) => known,
        }
    }

    /// The profile of this run so far.
    fn observed_profile(&self) -> Profile {
        self.cluster.lab.requests(|it| Profile::of(it, self.options, self.warm_up_end_ms.get()))
    }

    /// Performs the steps of the schedule, healing the cluster after each, and lets the application finish.
    async fn with_faults(
        &self,
        seed: u64,
        perform: impl AsyncFn(&Step) -> Result<(), Error>,
    ) -> Result<Observation, Error> {
        Box::pin(self.prepare_application_topics()).await?;
        let first = self.context.next_number().max(self.plan.reference.first_confirmed().unwrap_or(0));
        // An odd seed moves the fault one round later.
        self.wait_for_output(first + (seed % 2) as u32 * self.options.keys()).await?;
        self.idle().await;
        self.wait_for_warm_up_output(first).await;
        self.context.records_mut().meter.pace.batch_time = Duration::ZERO;
        self.context.launcher.log.mark_fault();

        let mut steps = Vec::new();
        let mut missed = None;
        for step in self.plan.purpose.steps() {
            let attempt = async {
                if !steps.is_empty() {
                    self.wait_for_recovery().await?;
                }
                let first_record = self.context.next_number();
                self.prepare_for_fault(step).await?;
                let began_ms = self.context.now_ms();
                let performed = perform(step).await;
                steps.push(BegunStep {
                    fault: step.fault,
                    interruption: step.interruption,
                    began_ms,
                    first_record,
                    has_hit: performed.is_ok(),
                });
                performed
            };
            match Box::pin(attempt).await {
                // The fault did not hit. The run is still judged, because the reason may be that an earlier
                // fault has left the application stuck.
                Err(Error::Inconclusive(reason)) => missed = Some(reason),
                // A later step that does not apply must not discard the results of the earlier ones.
                Err(Error::NotApplicable(reason)) if steps.len() > 1 => {
                    missed = Some(reason.to_owned());
                }
                other => other?,
            }
            self.heal().await?;
            self.supervisor.resume().await?;
            if missed.is_some() {
                break;
            }
        }

        let (judged, stall) = self.drain(first).await?;
        let keeps_refusing = stall.is_none() && self.keeps_refusing().await;
        Ok(Observation {
            keeps_refusing,
            judged,
            stall,
            missed,
            steps,
            remark: self.remark.get(),
            was_ahead: self.was_ahead.get(),
            rebalances_ahead_ms: self.rebalances_ahead_ms.take(),
            has_repartitioned: self.has_repartitioned.get(),
            ..Observation::default()
        })
    }

    /// Prepares the topics that the application has created itself. The check's own topics were prepared in
    /// the same way before the application started.
    ///
    /// If a fault is aimed at a topic, it moves their replicas to the brokers that the fault expects. It then
    /// waits for a commit in every partition of the topics that the application both writes and consumes.
    /// Without one, `auto.offset.reset` would decide where to resume after a kill.
    async fn prepare_application_topics(&self) -> Result<(), Error> {
        let targets = &self.profile.targets;
        let created_by_application: Vec<_> =
            targets.written.keys().filter(|it| !self.options.creates(it)).cloned().collect();
        if created_by_application.is_empty() {
            return Ok(());
        }
        if self.plan.purpose.steps().iter().any(|step| step.topic().is_some()) {
            self.cluster.place(&created_by_application, self.options.timeout).await?;
        }
        // `max(1)` keeps a topic whose end offsets have not been read yet from passing as complete.
        let has_offsets = |topic: &String| self.position_in(topic).len() >= self.ends_of(topic).len().max(1);
        wait_within(self.profile.commit_wait(), async || targets.inner_topics().all(has_offsets)).await;
        Ok(())
    }

    /// Pauses the feeder, and notes where the fault starts. If the step has a delay (`after`), input flows
    /// for that long and ends with a burst, so that the fault meets a busy application. Otherwise it waits
    /// until the application is idle.
    async fn prepare_for_fault(&self, step: &Step) -> Result<(), Error> {
        let first = self.context.next_number();
        if let Some(after) = step.after {
            self.feeder.resume();
            sleep(after).await;
            self.feeder.burst(self.pace().window(self.options.keys()).min(MAX_WORK_AT_FAULT)).await?;
        } else if self.feeder.flow.get() != Flow::Paused {
            self.idle().await;
        }
        self.mark_fault_start(first).await;
        Ok(())
    }

    /// Waits for the output of the warm-up records, which are those before `first`. A slow worker may still
    /// hold one. They are not judged, so a loss would go unnoticed if the fault hit one of them.
    async fn wait_for_warm_up_output(&self, first: u32) {
        let unfinished = || {
            let history = &self.context.records().history;
            let mut count = history.acknowledged_in(0..first).filter(|(_, it)| it.total() == 0).count();
            // A topic between two stages may be named with `--output` too. A record then has its first output
            // long before the last stage is done with it, so wait for all of its outputs.
            if self.profile.targets.inner_topics().next().is_some() {
                count += self.incomplete(&(0..u32::MAX)).len();
            }
            (count > 0).then_some(count)
        };
        wait_while_advancing(IDLE_TIMEOUT + self.pace().batch_time, unfinished).await;
    }

    async fn heal(&self) -> Result<(), Error> {
        self.context.note("healing the cluster");
        let wait_until_healthy = true;
        self.retry(async || self.cluster.lab.heal(wait_until_healthy).await).await.map(drop)
    }

    /// Stops feeding, and gives the application time to finish its input. Its next write or commit then
    /// belongs to the records that are fed afterwards.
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
        let has_happened = wait_while_advancing(self.options.timeout, unfinished).await;
        if has_happened { Ok(()) } else { Err(self.context.missed(what)) }
    }

    /// Waits up to `--timeout` for a condition. `what` describes it in the error.
    pub(crate) async fn wait_for(
        &self,
        what: &str,
        condition: impl AsyncFnMut() -> bool,
    ) -> Result<(), Error> {
        let has_happened = wait_within(self.options.timeout, condition).await;
        if has_happened { Ok(()) } else { Err(self.context.missed(what)) }
    }

    /// Like [`Trial::wait_for`], but a timeout counts as a failure of the cluster, not of the application.
    pub(crate) async fn wait_for_cluster(
        &self,
        what: &str,
        condition: impl AsyncFnMut() -> bool,
    ) -> Result<(), Error> {
        self.wait_for(what, condition).await.map_err(|missed| Error::ClusterOperation(missed.to_string()))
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
