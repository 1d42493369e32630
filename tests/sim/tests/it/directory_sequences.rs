//! Runs every short sequence of restarts on right and wrong directories, with one, two and three replicas.
//!
//! The test has its own model of which directory holds each replica's newest log. After every step it requires:
//!
//! - No acknowledged offset is reused without a release.
//! - No loss is reported without a release, and no crash without a kill.
//! - The partition does not wait while the newest logs are present.
//!
//! A sequence that ends in a wait then gets those logs back.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use minikafka_history::RecordId;
use minikafka_replication::ReleaseScope;
use minikafka_sim::Bug;
use minikafka_sim::schedule::{Backup, CONTROLLER, Failure, Run, Schedule, State, StepResult};

use crate::schedules::THREE_BROKERS;
use crate::wrong_directories::LONG;

/// The directory on which a broker starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Current,
    Empty,
    /// The one that it has left last.
    Former,
    /// A copy of the current one, from before the broker's last start.
    OlderCopy,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    Clean,
    Kill,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Restart(Stop, Kind),
    /// A restart in which the broker is killed twice: before it registers, and before it learns that it has.
    InterruptStart,
    CreateTopic,
    Write,
    Release,
}

/// What the other replicas do while broker 1 restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Others {
    Run,
    /// They stop first, and return on their own directories. With a minimum ISR of 1, broker 1 commits a record alone.
    StopFirst,
    /// They stop first, and return on the same kind of directory as broker 1.
    Follow,
}

#[derive(Debug, Clone)]
pub(crate) struct Case {
    pub(crate) replicas: i32,
    min_isr: i32,
    others: Others,
    /// Whether the topic exists, with a record, before the first step.
    has_topic: bool,
    pub(crate) steps: Vec<Step>,
}

/// A broker's directories, each with a number.
#[derive(Default)]
struct Directories {
    current: usize,
    /// The one with the replica's newest log.
    newest: usize,
    /// Those that it has left, oldest first.
    left: Vec<(usize, Backup)>,
    older_copy: Option<Backup>,
    count: usize,
}

struct Model<'a> {
    run: &'a mut Run,
    case: &'a Case,
    directories: BTreeMap<i32, Directories>,
    has_topic: bool,
    /// The acknowledged records, by offset.
    acknowledged: Vec<RecordId>,
    was_released: bool,
    was_killed: bool,
}

impl Model<'_> {
    fn replicas(&self) -> Vec<i32> {
        (1..=self.case.replicas).collect()
    }

    fn play(&mut self) -> StepResult {
        if self.case.has_topic {
            self.take(Step::CreateTopic)?;
        }
        // This restart gives each broker an older copy, which lacks the record.
        self.restart(&self.replicas(), Stop::Clean, |_, _| Ok(()))?;
        if self.case.has_topic {
            self.take(Step::Write)?;
        }

        self.case.steps.iter().try_for_each(|step| self.take(*step))?;
        if !self.has_topic {
            self.take(Step::CreateTopic)?;
        }
        if self.run.state().awaits_directories() {
            self.run.expect_for(LONG, "the wait has no limit", |it| it.awaits_directories())?;
            self.restart(&self.replicas(), Stop::Clean, Model::mount_newest)?;
        }
        self.take(Step::Write)
    }

    fn take(&mut self, step: Step) -> StepResult {
        let stopped = if self.case.others == Others::Run { vec![1] } else { self.replicas() };
        match step {
            Step::Restart(stop, kind) => self.restart(&stopped, stop, |model, broker| {
                let changes = broker == 1 || model.case.others == Others::Follow;
                if changes { model.mount(broker, kind) } else { Ok(()) }
            }),
            Step::InterruptStart => self.restart(&stopped, Stop::Clean, |model, broker| {
                if broker == 1 { model.interrupt_start() } else { Ok(()) }
            }),
            Step::CreateTopic => {
                self.run.create_topic(&self.replicas())?;
                self.has_topic = true;
                self.directories.values_mut().for_each(|it| it.newest = it.current);
                self.check()
            }
            Step::Write => self.write(),
            Step::Release => {
                if !self.run.state().awaits_directories() {
                    return Ok(());
                }
                assert!(self.run.release(ReleaseScope::Any));
                self.was_released = true;
                self.acknowledged.clear();
                let replicas = self.replicas();
                self.run.until("the release takes effect", |it| is_served(it, &replicas))?;
                self.acknowledged = self.records();
                self.check()
            }
        }
    }

    /// Does nothing unless a leader takes writes.
    fn write(&mut self) -> StepResult {
        let state = self.run.state();
        if self.has_topic && state.leader().is_some_and(|leader| state.takes_writes(leader)) {
            self.run.write(1)?;
            self.acknowledged = self.records();
        }
        Ok(())
    }

    fn records(&self) -> Vec<RecordId> {
        let state = self.run.state();
        state.leader().and_then(|leader| state.records(leader)).unwrap_or_default()
    }

    /// Stops these brokers, broker 1 last, and calls `prepare` for each before it starts again.
    fn restart(
        &mut self,
        brokers: &[i32],
        stop: Stop,
        prepare: impl Fn(&mut Self, i32) -> StepResult,
    ) -> StepResult {
        let is_served_before = self.has_topic && is_served(&self.run.state(), &self.replicas());
        for &broker in brokers.iter().rev() {
            let commits_alone = self.case.others == Others::StopFirst && self.case.min_isr == 1;
            if broker == 1 && commits_alone && is_served_before {
                self.run.until("broker 1 is alone", |it| is_served(it, &[1]))?;
                self.write()?;
            }
            self.was_killed |= stop == Stop::Kill;
            if stop == Stop::Clean { self.run.stop(broker) } else { self.run.crash(broker) }?;
        }

        for &broker in brokers {
            prepare(self, broker)?;
            let copy = self.run.back_up(broker);
            self.directories.entry(broker).or_default().older_copy = Some(copy);
        }
        self.run.be_careless();
        self.run.heal()?;
        self.check()
    }

    fn interrupt_start(&mut self) -> StepResult {
        self.was_killed = true;
        self.run.cut(1, CONTROLLER);
        self.run.start(1)?;
        self.run.crash(1)?;
        self.run.reconnect();

        let old_epoch = self.run.state().broker_epoch(1);
        self.run.cut(CONTROLLER, 1);
        self.run.start(1)?;
        self.run.until("the registration is committed", |it| it.broker_epoch(1) > old_epoch)?;
        self.run.crash(1)
    }

    fn mount(&mut self, broker: i32, kind: Kind) -> StepResult {
        let directories = self.directories.entry(broker).or_default();
        directories.count += 1;
        let (number, disk) = match kind {
            Kind::Current => return Ok(()),
            Kind::Empty => (directories.count, None),
            Kind::OlderCopy => (directories.count, directories.older_copy.take()),
            Kind::Former => {
                directories.left.pop().map(|(number, disk)| (number, Some(disk))).expect("it has one")
            }
        };
        self.swap(broker, number, disk)
    }

    fn mount_newest(&mut self, broker: i32) -> StepResult {
        let directories = self.directories.entry(broker).or_default();
        let Some(index) = directories.left.iter().position(|(number, _)| *number == directories.newest)
        else {
            return Ok(());
        };
        let (number, disk) = directories.left.remove(index);
        self.swap(broker, number, Some(disk))
    }

    fn swap(&mut self, broker: i32, number: usize, disk: Option<Backup>) -> StepResult {
        let previous = self.run.swap_disk(broker, disk)?;
        let directories = self.directories.entry(broker).or_default();
        directories.left.push((directories.current, previous));
        directories.current = number;
        Ok(())
    }

    /// Runs until the partition is served or waits, and checks the three rules.
    fn check(&mut self) -> StepResult {
        self.run.until("all brokers are active", |it| (1..=3).all(|broker| it.is_active(broker)))?;
        if !self.has_topic {
            return Ok(());
        }

        let replicas = self.replicas();
        if self.directories.values().all(|it| it.current == it.newest) {
            self.run.until("the newest logs end the wait", |it| is_served(it, &replicas))?;
        } else {
            // A leader also waits briefly for followers that have only just started.
            let is_settled = |it: &State| is_served(it, &replicas) || it.awaits_directories();
            self.run.until("it is served or waits", is_settled)?;
            self.run.expect_for(Duration::from_secs(1), "time passes", |_| true)?;
            self.run.until("it is served or waits", is_settled)?;
        }

        if is_served(&self.run.state(), &replicas) {
            let has_all = self.records().starts_with(&self.acknowledged);
            self.run.expect("no acknowledged offset is reused", |_| has_all)?;
            self.directories.values_mut().for_each(|it| it.newest = it.current);
        }
        self.run.expect("no loss is reported", |it| self.was_released || !it.reports_loss())?;
        self.run
            .expect("no crash is reported", |it| self.was_killed || self.was_released || !it.reports_crash())
    }
}

fn is_served(state: &State, replicas: &[i32]) -> bool {
    state.isr() == replicas
        && state.replicas_know_metadata()
        && state.leader().is_some_and(|leader| state.takes_writes(leader))
}

impl Case {
    /// Whether the step can follow this case's steps, and could make a difference.
    fn allows(&self, step: Step) -> bool {
        let has_topic = self.has_topic || self.steps.contains(&Step::CreateTopic);
        let has_moved =
            self.steps.iter().any(|it| matches!(it, Step::Restart(_, kind) if *kind != Kind::Current));
        match step {
            Step::CreateTopic => !has_topic,
            Step::Write => has_topic && self.steps.last() != Some(&step),
            Step::Release => has_topic && has_moved && self.steps.last() != Some(&step),
            Step::Restart(_, Kind::Former) => has_moved,
            Step::Restart(..) | Step::InterruptStart => true,
        }
    }

    fn run(&self, seed: u64, bug: Option<Bug>) -> Result<(), Failure> {
        let case = self.clone();
        let schedule = Schedule::new(THREE_BROKERS, move |run| {
            let directories = BTreeMap::new();
            let (has_topic, was_released, was_killed) = (false, false, false);
            Model {
                run,
                case: &case,
                directories,
                has_topic,
                acknowledged: Vec::new(),
                was_released,
                was_killed,
            }
            .play()
        });
        let min_isr = if self.min_isr == 1 { "1" } else { "2" };
        let schedule = schedule.without_topic().with_config("min.insync.replicas", min_isr);
        match bug {
            Some(bug) => schedule.with_bug(bug).run(seed),
            None => schedule.run(seed),
        }
    }
}

/// All cases with up to `length` steps, the shortest first. A sole replica gets one step more.
pub(crate) fn cases(length: usize) -> Vec<Case> {
    let kinds = [Kind::Current, Kind::Empty, Kind::Former, Kind::OlderCopy];
    let mut steps = vec![Step::InterruptStart, Step::CreateTopic, Step::Write, Step::Release];
    steps.extend(
        kinds.into_iter().flat_map(|kind| [Stop::Clean, Stop::Kill].map(|stop| Step::Restart(stop, kind))),
    );

    let mut shapes = vec![(1, 1, Others::Run)];
    for (replicas, min_isr) in [(2, 1), (2, 2), (3, 1), (3, 2)] {
        shapes.extend(
            [Others::Run, Others::StopFirst, Others::Follow].map(|others| (replicas, min_isr, others)),
        );
    }
    let mut cases = Vec::from_iter(shapes.into_iter().flat_map(|(replicas, min_isr, others)| {
        [true, false].map(|has_topic| Case { replicas, min_isr, others, has_topic, steps: Vec::new() })
    }));

    let mut next = 0;
    while let Some(case) = cases.get(next).cloned() {
        next += 1;
        if case.steps.len() < length + usize::from(case.replicas == 1) {
            let allowed = steps.iter().filter(|step| case.allows(**step));
            cases.extend(
                allowed.map(|step| Case { steps: [&case.steps[..], &[*step]].concat(), ..case.clone() }),
            );
        }
    }
    cases
}

/// Runs the cases on all cores, each with its index as the seed, and returns those that fail.
pub(crate) fn failures(cases: &[Case], bug: Option<Bug>) -> Vec<(&Case, Failure)> {
    let next = AtomicUsize::new(0);
    let work = || {
        let indexes = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let own = indexes.map_while(|index| Some((index, cases.get(index)?)));
        Vec::from_iter(own.filter_map(|(index, case)| Some((case, case.run(index as u64, bug).err()?))))
    };
    thread::scope(|scope| {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let threads = Vec::from_iter((0..cores).map(|_| scope.spawn(work)));
        threads.into_iter().flat_map(|thread| thread.join().expect("a run catches its panic")).collect()
    })
}

/// `MINIKAFKA_TEST_STEPS` sets the length of the sequences.
#[test]
fn every_short_sequence_follows_the_rule() {
    let usual = if crate::seeds::runs_all_seeds() { 2 } else { 1 };
    let length = std::env::var("MINIKAFKA_TEST_STEPS").map_or(usual, |text| text.parse().expect("a number"));
    let cases = cases(length);
    let mut failures = failures(&cases, None);
    failures.sort_by_key(|(case, _)| case.steps.len());
    println!("{} of {} sequences fail", failures.len(), cases.len());
    for (case, failure) in failures.iter().take(10) {
        println!("{case:?}: {}", failure.summary);
    }
    if let Some((case, failure)) = failures.first() {
        panic!("{case:?}\n{failure}");
    }
}
