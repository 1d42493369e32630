//! The last phase of a run with faults: waits for the application to finish its input on the healed cluster.
//!
//! A slow application gets as long as it needs, provided that it makes progress. One that makes none for
//! [`Trial::stall_limit`] is *stuck*. It is then restarted, so that the report can say whether that helps.
//!
//! Records are identified by their numbers, and the *judged* ones are those that the verdict covers. The
//! *reference* holds the outputs that each record had in runs without faults.

use std::ops::Range;
use std::time::Duration;

use minikafka_history::{GroupOffsets, Outputs};
use tokio::time::{Instant, sleep, timeout};

use super::promises::TRACED_RECORDS;
use super::{Purpose, Trial};
use crate::error::Error;
use crate::feeder::Flow;
use crate::observation::{Ending, Stall, Symptom};
use crate::profile::{Tracking, evictions};
use crate::scenario::Scenario;
use crate::supervisor::{LONG_STOP, MAX_FAILED_STARTS};
use crate::wait::{POLL_INTERVAL, wait_while_advancing, wait_within};

/// The rounds of input after a fault that the application must finish too.
const ROUNDS_AFTER_FAULT: u32 = 2;
/// How long the output of a run without faults must stay the same, beyond the batch time.
const QUIET: Duration = Duration::from_secs(1);
/// How many records are fed at full speed to an application that still writes but no longer commits, to see
/// whether it eventually stops.
const READ_AHEAD_RECORDS: u32 = 6000;

impl Trial<'_> {
    /// Lets the application finish after the last fault. Returns the records to judge, from `first` on, and
    /// the stall if it got stuck.
    pub(super) async fn drain(&self, first: u32) -> Result<(Range<u32>, Option<Stall>), Error> {
        let healed = self.context.next_number();
        let is_producer = self.profile.tracking == Tracking::Acknowledgements;
        let (judged, mut stall) = if is_producer {
            Box::pin(self.drain_producer(first)).await?
        } else {
            Box::pin(self.drain_consumer(first)).await?
        };

        // Committing the input is not enough: the output must have resumed too, also after a restart.
        match &mut stall {
            None => stall = Box::pin(self.watch_output(healed, &judged)).await?,
            Some(stall) if stall.cured_by_restart => {
                stall.cured_by_restart = self.find_halt(healed, &judged).await.is_none();
            }
            Some(_) => {}
        }
        self.wait_for_missing(&judged).await;
        if is_producer {
            Box::pin(self.restart_for_missing(&judged)).await?;
        }
        Ok((judged, stall))
    }

    /// Waits between two faults until every partition of every stage has advanced. The first fault may have
    /// stalled only some partitions, and a kill during the second would hide that.
    pub(super) async fn wait_for_recovery(&self) -> Result<(), Error> {
        let healed = self.context.next_number();
        self.feeder.burst(1).await?;
        let end = self.context.next_number();
        let ends = self.context.records().ends();
        self.feeder.resume();
        self.wait_for_output(healed).await?;

        let input = &self.options.input;
        let limit = self.stall_limit(self.lag(input, &ends));
        let stopped_in = |topic| self.context.missed(&format!("every partition of {topic} advances"));
        if !self.wait_until_processed(&ends, end, limit).await {
            return Err(stopped_in(input));
        }
        for topic in self.profile.targets.inner_topics() {
            if self.find_stall_in(topic, &(healed..end), limit).await.is_some() {
                return Err(stopped_in(topic));
            }
        }
        Ok(())
    }

    /// How long the application may make no progress while `waiting` records wait, before it counts as stuck.
    ///
    /// This is `--timeout`, or the longest pause that the application's own timeouts and speed explain. After
    /// a restart, twice the first start-up time is added, because a restart can be much slower on a busy
    /// machine.
    pub(super) fn stall_limit(&self, waiting: u32) -> Duration {
        let limit = self.options.timeout.max(self.profile.longest_pause(waiting));
        let was_restarted = self.supervisor.instances.borrow().len() > 1;
        if was_restarted { limit + 2 * self.start_time.get() } else { limit }
    }

    /// Feeds a few more rounds, and waits until they are committed. If the application is stuck, it tries a
    /// restart.
    async fn drain_consumer(&self, first: u32) -> Result<(Range<u32>, Option<Stall>), Error> {
        let input = &self.options.input;
        let healed = self.context.next_number();
        self.feeder.burst(ROUNDS_AFTER_FAULT * self.options.keys()).await?;
        let judged = first..self.context.next_number();
        let ends = self.context.records().ends();
        self.feeder.resume();

        let limit = self.stall_limit(self.lag(input, &ends));
        let crashes = self.supervisor.crashes.get();
        let has_bad_input = self.plan.purpose.first_fault().is_some_and(Scenario::has_bad_input);
        let crash_loop = async {
            while self.supervisor.crashes.get() < crashes + MAX_FAILED_STARTS {
                sleep(POLL_INTERVAL).await;
            }
        };
        let is_stuck = tokio::select! {
            is_stuck = self.is_stuck(&ends, healed..judged.end, limit) => is_stuck,
            () = crash_loop, if has_bad_input => true,
        };
        if !is_stuck {
            return Ok((judged, None));
        }

        let has_only_dead_letters = self.makes_only_dead_letters(healed);
        let mut stall = Stall {
            symptom: if has_only_dead_letters { Symptom::OnlyDeadLetters } else { Symptom::InputWaits },
            waiting: self.lag(input, &ends),
            partitions: self.behind(input, &ends).into_keys().collect(),
            ..self.stall(limit, crashes)
        };

        // An application in a crash loop has been restarted often enough.
        if stall.crashes < MAX_FAILED_STARTS {
            self.restart_stuck(limit).await?;
            stall.cured_by_restart =
                self.wait_until_processed(&ends, judged.end, limit + self.start_time.get()).await;
        }
        Ok((judged, Some(stall)))
    }

    /// Waits until the application acknowledges records again. If it does not, it tries a restart.
    async fn drain_producer(&self, first: u32) -> Result<(Range<u32>, Option<Stall>), Error> {
        let limit = self.stall_limit(0);
        let crashes = self.supervisor.crashes.get();
        let healed = self.context.next_number();
        let mut stall = None;
        if !self.acknowledges_within(limit).await {
            let stuck = Stall { waiting: self.context.next_number() - healed, ..self.stall(limit, crashes) };
            self.restart_stuck(limit).await?;
            stall = Some(Stall { cured_by_restart: self.acknowledges_within(limit).await, ..stuck });
        }
        self.feeder.pause().await;
        let judged = first..self.context.next_number();
        self.feeder.resume();
        Ok((judged, stall))
    }

    /// Restarts a producer whose acknowledged records are missing after `--drain`, and waits once more. The
    /// producer may keep unsent records in its own storage (an outbox), and send them when it starts.
    async fn restart_for_missing(&self, judged: &Range<u32>) -> Result<(), Error> {
        let pending = self.reader.read_pending().await.unwrap_or_default();
        if self.missing(judged).iter().all(|number| pending.contains(number)) {
            return Ok(());
        }
        self.supervisor.stop(&mut *self.supervisor.lock().await, LONG_STOP).await;
        self.supervisor.resume().await?;
        self.acknowledges_within(self.stall_limit(0)).await;
        self.wait_for_missing(judged).await;
        Ok(())
    }

    /// Whether a producer application acknowledges a new record within `limit`. The limit starts only after
    /// the feeds that have been hanging since the fault have ended.
    async fn acknowledges_within(&self, limit: Duration) -> bool {
        self.feeder.pause().await;
        let first = self.context.next_number();
        let offer = async {
            while self.context.records().history.acknowledged_in(first..u32::MAX).next().is_none() {
                sleep(2 * POLL_INTERVAL).await;
                self.feeder.burst(1).await?;
            }
            Ok::<_, Error>(())
        };
        let acknowledges = matches!(timeout(limit, Box::pin(offer)).await, Ok(Ok(())));
        self.feeder.resume();
        acknowledges
    }

    /// Waits until the application's position has reached `ends`. Returns false once neither the position nor
    /// the output of the records below `end` has advanced for `limit`.
    pub(super) async fn wait_until_processed(&self, ends: &GroupOffsets, end: u32, limit: Duration) -> bool {
        let unfinished = || {
            let behind = self.behind(&self.options.input, ends);
            // An application without commits may reread its input from the beginning after a restart. Its
            // position then stands still, so the repeated outputs count as progress.
            let replayed = (self.tracking.get() == Tracking::Output).then(|| self.replayed(end));
            (!behind.is_empty()).then(|| (behind, self.context.records().seen_before(end), replayed))
        };
        wait_while_advancing(limit, unfinished).await
    }

    /// Counts the outputs of the records below `end`, up to a few replays of each, so that a loop does not
    /// count as progress for ever.
    pub(super) fn replayed(&self, end: u32) -> u32 {
        let max_counted =
            |number| 2 * MAX_FAILED_STARTS * self.plan.reference.expected(number).map_or(1, |it| it.total());
        self.context
            .records()
            .history
            .acknowledged_in(0..end)
            .map(|(number, outputs)| outputs.total().min(max_counted(number)))
            .sum()
    }

    /// Waits for the application to reach the offsets `ends`, and returns whether it is stuck before them.
    ///
    /// A position that stands still is not enough, because the application may go on writing and only fail to
    /// commit. It is stuck if one of these holds too:
    ///
    /// - A lagging partition has had no new output for `limit`.
    /// - It is repeatedly evicted from its group for exceeding `max.poll.interval.ms`.
    /// - It turns all new records into dead letters.
    async fn is_stuck(&self, ends: &GroupOffsets, after_fault: Range<u32>, limit: Duration) -> bool {
        if self.wait_until_processed(ends, after_fault.end, limit).await {
            return false;
        }

        let stopped_at = self.behind(&self.options.input, ends);
        let has_advanced = || self.behind(&self.options.input, ends) != stopped_at;
        let is_silent_since =
            |time| stopped_at.keys().any(|index| self.context.records().is_silent(*index, time));
        let is_provably_stuck = || {
            is_silent_since(Instant::now() - limit)
                || self.cluster.lab.requests(evictions) >= 2
                || self.makes_only_dead_letters(after_fault.start)
        };
        let is_decided = || is_provably_stuck() || has_advanced();

        // Some applications stop only once they have read a certain number of records beyond their last
        // commit. Feed at full speed to reach that number.
        let deadline = Instant::now() + limit;
        let enough = self.context.next_number() + READ_AHEAD_RECORDS;
        self.feeder.flow.set(Flow::Fast);
        wait_within(limit, async || is_decided() || self.context.next_number() >= enough).await;
        self.feeder.resume();
        wait_within(deadline - Instant::now(), async || is_decided()).await;

        // If a partition has had no output since the deadline, wait up to `limit` more to see whether it
        // stays silent.
        wait_within(limit, async || is_decided() || !is_silent_since(deadline)).await;
        if has_advanced() {
            Box::pin(self.is_stuck(ends, after_fault, limit)).await
        } else {
            is_provably_stuck()
        }
    }

    /// Returns a stall that has lasted for `duration` until now. The caller fills in its symptom and records.
    pub(super) fn stall(&self, duration: Duration, earlier_crashes: u32) -> Stall {
        let expiry = self.cluster.token_endpoint().and_then(|it| it.last_expiry());
        Stall {
            duration,
            until_ms: self.context.now_ms(),
            crashes: self.supervisor.crashes.get() - earlier_crashes,
            has_expired_token: expiry.is_some_and(|it| it.elapsed() >= duration),
            ..Stall::default()
        }
    }

    pub(super) async fn restart_stuck(&self, waited: Duration) -> Result<(), Error> {
        (self.notify)(&format!("nothing has advanced for {} s; trying a restart", waited.as_secs()));
        let supervised = &mut *self.supervisor.lock().await;
        self.supervisor.end(supervised, Ending::Killed);
        self.supervisor.restart(supervised).await
    }

    /// The records that the application is done with, and that lack output.
    pub(crate) fn missing(&self, numbers: &Range<u32>) -> Vec<u32> {
        let position = self.position();
        let mut missing = self.incomplete(numbers);
        missing.retain(|number| self.context.records().history.is_committed(*number, &position));
        missing
    }

    /// The records that lack some of their output.
    pub(crate) fn incomplete(&self, numbers: &Range<u32>) -> Vec<u32> {
        let history = &self.context.records().history;
        let records = history.acknowledged_in(numbers.clone());
        let incomplete = records.filter(|(number, outputs)| match self.plan.reference.expected(*number) {
            Some(expected) => !outputs.fulfil(expected),
            None => outputs.total() == 0 && !self.options.filter,
        });
        incomplete.map(|(number, _)| number).collect()
    }

    /// Whether this run has faults, and the reference does not cover all judged records yet. The check then
    /// cannot tell which outputs are missing, and must assume that some may be.
    pub(super) fn lacks_reference(&self, judged: &Range<u32>) -> bool {
        self.plan.purpose.first_fault().is_some() && self.plan.reference.expected(judged.end - 1).is_none()
    }

    /// Whether these records have any output, and each has all the outputs that it has without a fault.
    pub(crate) fn has_usual_output(&self, numbers: Range<u32>) -> bool {
        let records = self.context.records();
        let is_usual = |(number, outputs): (u32, &Outputs)| {
            self.plan.reference.expected(number).is_none_or(|it| outputs.shortfalls(it).next().is_none())
        };
        records.outputs_of(numbers.clone()) > 0 && records.history.acknowledged_in(numbers).all(is_usual)
    }

    /// Waits until no output is missing, or no more has arrived for `--drain`. Then waits up to `--timeout`
    /// for missing records that are still in a retry topic.
    pub(super) async fn wait_for_missing(&self, judged: &Range<u32>) {
        let lacks_reference = self.lacks_reference(judged);
        let unfinished = || {
            let missing = self.missing(judged).len();
            (missing > 0 || lacks_reference)
                .then(|| (missing, self.context.records().seen_before(judged.end)))
        };
        wait_while_advancing(self.options.drain, unfinished).await;
        let awaits_retry = |number| self.awaits_retry(number);
        let have_arrived = async || !self.missing(judged).into_iter().take(TRACED_RECORDS).any(awaits_retry);
        wait_within(self.options.timeout, have_arrived).await;
    }

    /// Waits until the output of the judged records has stopped growing. In a run without faults, that is the
    /// only way to learn how many outputs a record has. The baseline waits all of `--drain` for late outputs,
    /// so that later runs know how many to expect.
    pub(super) async fn wait_until_quiet(&self, judged: &Range<u32>) {
        let mut quiet = QUIET + self.pace().batch_time;
        if matches!(self.plan.purpose, Purpose::Baseline) && self.missing(judged).is_empty() {
            quiet = quiet.max(self.options.drain);
            (self.notify)(&format!(
                "the output is there; waiting {} s (--drain) for any that comes late",
                quiet.as_secs()
            ));
        }
        let outputs = || Some(self.context.records().outputs_of(judged.clone()));
        let _ = timeout(quiet + self.options.timeout, wait_while_advancing(quiet, outputs)).await;
    }
}
