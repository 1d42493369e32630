//! Faults that kill, stop or pause the application's process at a chosen moment.

use std::time::Duration;

use minikafka_request_rules::{LoggedRequest, Rule, RuleAction};
use minikafka_wire::ApiKey;
use tokio::time::{Instant, sleep, sleep_until};

use super::{HEARTBEAT_WAIT, REACTION, RULE_DURATION_MS, hold, selector};
use crate::application::ProcessTree;
use crate::error::Error;
use crate::fault_target::Target;
use crate::feeder::Flow;
use crate::observation::Ending;
use crate::profile::{has_api, is_write};
use crate::schedule::Step;
use crate::supervisor::{LONG_STOP, MAX_FAILED_STARTS, SHORT_STOP};
use crate::trial::Trial;
use crate::wait::wait_within;

/// How input is fed before each SIGTERM, and the delay between that input and the signal. Each entry catches
/// a different way to lose records at shutdown:
///
/// 1. They are in a queue that is full only briefly after a burst.
/// 2. They are in a buffer that fills some time after the burst.
/// 3. A poll returns them after the signal has arrived. The further streams run only while each has had a gap.
const BEFORE_SIGTERM: [(Input, Duration); 5] = [
    (Input::Burst, Duration::from_millis(30)),
    (Input::Burst, Duration::from_millis(350)),
    (Input::Stream, Duration::from_millis(100)),
    (Input::Stream, Duration::from_millis(100)),
    (Input::Stream, Duration::from_millis(100)),
];
/// On a busy machine a write may take longer than this. The gap that it leaves in a stream may outlast the usual
/// poll timeout of 100 ms, so that the last poll returns nothing.
const STREAM_GAP: Duration = Duration::from_millis(80);
const MAX_BURST: u32 = 300;

#[derive(PartialEq)]
enum Input {
    Burst,
    Stream,
}

impl Trial<'_> {
    /// Kills the application while a write is unfinished, if possible after it has committed past that write.
    /// A correct application makes no such commit, and is killed all the same.
    pub(super) async fn kill_before_write(&self, step: &Step) -> Result<(), Error> {
        let duration = step.duration.unwrap_or_else(|| self.profile.commit_wait());
        match &step.target {
            Some(Target::Topic(topic)) => Box::pin(self.hold_until_ahead(topic, duration)).await?,
            // The application writes to a database, which the brokers cannot hold back. Instead, they store
            // its commit but delay the response. If it commits first, it is then stopped before its write.
            Some(group) => {
                let source = self.source_of(group);
                let before = self.ends_of(source);
                wait_within(self.profile.commit_wait(), async || self.behind(source, &before).is_empty())
                    .await;
                let delay =
                    Rule { delay_ms: Some(RULE_DURATION_MS), ..self.rule_at(group, RuleAction::Delay) };
                self.inject("a commit", vec![delay]).await?;
                wait_within(duration, async || self.has_passed(source, &before)).await;
            }
            // There is no commit to delay, so kill the application as soon as it advances under full load.
            None => {
                let before = self.context.records().ends();
                self.feeder.flow.set(Flow::Fast);
                wait_within(duration, async || self.has_passed(&self.options.input, &before)).await;
            }
        }
        self.feeder.resume();
        self.kill().await;
        Ok(())
    }

    /// Holds the writes to `topic` until the application commits records that lack output, for at most
    /// `duration`.
    async fn hold_until_ahead(&self, topic: &str, duration: Duration) -> Result<(), Error> {
        self.inject_on_writes(topic, hold(ApiKey::Produce)).await?;
        let started = Instant::now();
        self.wait_until_ahead(started + duration).await;

        // An application with an outbox (its own store of unsent records) commits before writing by design,
        // so the wait above ends at once. The task that sends the outbox may give up on the held write later,
        // which the check cannot observe. So a long hold is kept for its full duration.
        let commit_wait = self.profile.commit_wait();
        if duration > commit_wait && started.elapsed() < commit_wait {
            sleep_until(started + duration).await;
        }
        Ok(())
    }

    /// Kills the application once it has written output, while its commit is held.
    pub(super) async fn kill_before_commit(&self, target: &Target) -> Result<(), Error> {
        let since = self.context.now_ms();
        let first = self.context.next_number();
        self.hold_commit(target).await?;
        let has_written = || {
            self.has_request(since, |it| is_write(it, self.options))
                || self.context.records().has_output_from(first)
        };
        wait_within(2 * REACTION, async || has_written()).await;
        self.kill().await;
        Ok(())
    }

    /// Stops the working application with SIGTERM and restarts it, once for each of [`BEFORE_SIGTERM`].
    pub(super) async fn sigterm(&self) -> Result<(), Error> {
        for (input, delay) in BEFORE_SIGTERM {
            if input == Input::Stream {
                // The feeder speeds up only after its current pause, which may be longer than `delay`.
                let before = self.context.next_number();
                self.feeder.slowest_write.take();
                self.feeder.flow.set(Flow::Fast);
                wait_within(REACTION, async || self.context.next_number() > before).await;
            } else if self.options.feed.is_some() {
                self.feeder.flow.set(Flow::Fast);
            } else {
                // Add one record for each key, so that a buffer that flushes at a round number of records,
                // such as 100, is left partly filled.
                let records = self.profile.pace.records_in(2 * REACTION).min(MAX_BURST);
                self.feeder.burst(records + self.options.keys()).await?;
            }
            sleep(delay).await;

            // Keep feeding during the shutdown. A stopped producer refuses each record at once, so feeding it
            // at full speed would use up the limited supply of record ids.
            self.feeder.flow.set(if self.options.feed.is_some() { Flow::Steady } else { Flow::Fast });
            let mut supervised = self.supervisor.lock().await;
            let has_stopped = self.supervisor.stop(&mut supervised, LONG_STOP).await;
            self.feeder.resume();
            self.supervisor.restart(&mut supervised).await?;
            drop(supervised);
            if !has_stopped {
                return Ok(());
            }
            let was_last = input == Input::Stream && self.feeder.slowest_write.get() < STREAM_GAP;
            self.wait_for_output(self.context.next_number()).await?;
            self.idle().await;
            if was_last {
                break;
            }
        }
        Ok(())
    }

    pub(super) async fn sigterm_during_write(&self, topic: &str) -> Result<(), Error> {
        self.inject_on_writes(topic, hold(ApiKey::Produce)).await?;
        self.terminate().await;
        Ok(())
    }

    /// Pauses the application in the middle of a batch, lets a second instance take over, and resumes the
    /// first.
    pub(super) async fn zombie(&self, target: &Target) -> Result<(), Error> {
        let lab = &self.cluster.lab;
        let of_group = |api| Rule { group: selector(target.name()), ..hold(api) };
        let mut rules = self.hold_batch(target);
        rules.extend([ApiKey::AddOffsetsToTxn, ApiKey::TxnOffsetCommit].map(of_group));
        self.inject("a batch", rules).await?;

        // The paused instance would never respond to a feed.
        self.feeder.pause_within(REACTION).await;
        {
            let supervised = &mut *self.supervisor.lock().await;
            supervised.zombie = self.supervisor.end(supervised, Ending::Paused).inspect(ProcessTree::pause);
            // The requests that are already held stay held, to be released when the first instance resumes.
            let discard = false;
            lab.disarm_rules(discard).await;
            // The second instance runs on the other simulated host, with its own port and temporary
            // directory.
            self.context.launcher.host.set(1);
            self.context.launcher.prepare()?;
            self.supervisor.restart(supervised).await?;
        }
        self.feeder.resume();

        let source = self.source_of(target);
        let ends_at_takeover = self.ends_of(source);
        let crashes = self.supervisor.crashes.get();
        let is_crash_looping = || self.supervisor.crashes.get() >= crashes + MAX_FAILED_STARTS;
        let has_committed = || self.behind(source, &ends_at_takeover).is_empty();
        let waited = self
            .wait_for("a second instance takes over", async || is_crash_looping() || has_committed())
            .await;
        // Holding the lock keeps the supervisor from restarting either instance. A restart removes all group
        // members, because it is unknown which member belongs to which instance.
        let supervised = &mut *self.supervisor.lock().await;
        if !has_committed() {
            // The second instance may be waiting for a lock that the paused one holds, so kill the latter.
            supervised.zombie = None;
            waited?;
            return Err(Error::NotApplicable("a second instance exits while the first one exists"));
        }

        self.feeder.pause().await;
        self.context.note("resuming the first instance with SIGCONT");
        let since = self.context.now_ms();
        lab.clear_rules(None).await?;
        supervised.zombie.iter().for_each(ProcessTree::resume);
        let has_noticed = |it: &LoggedRequest| it.error.is_some() || has_api(it, ApiKey::JoinGroup);
        wait_within(HEARTBEAT_WAIT, async || self.has_request(since, has_noticed)).await;
        sleep(2 * REACTION).await;

        let instances = [supervised.zombie.take(), self.supervisor.end(supervised, Ending::Terminated)];
        futures::future::join_all(instances.into_iter().flatten().map(|it| it.stop(2 * SHORT_STOP))).await;
        self.supervisor.restart(supervised).await
    }
}
