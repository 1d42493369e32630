//! Kills, stops and pauses of the application.

use std::time::Duration;

use minikafka_request_rules::{LoggedRequest, Rule, RuleAction};
use minikafka_wire::ApiKey;
use tokio::time::sleep;

use super::{HEARTBEAT_WAIT, REACTION, RULE_DURATION_MS, hold};
use crate::application::ProcessTree;
use crate::context::wait_within;
use crate::error::Error;
use crate::feeder::Flow;
use crate::observation::Ending;
use crate::profile::{is, is_write};
use crate::supervisor::{LONG_STOP, MAX_FAILED_STARTS, SHORT_STOP};
use crate::trial::Trial;

/// How long a write stays held after SIGTERM.
const HELD_AFTER_SIGTERM: Duration = Duration::from_secs(3);
/// The times from a burst of input to SIGTERM: one for a queue that empties fast, one for a buffer that fills late.
const SIGTERM_DELAYS: [Duration; 2] = [Duration::from_millis(30), Duration::from_millis(350)];
const MAX_BURST: u32 = 300;

impl Trial<'_> {
    pub(super) async fn kill_before_write(&self) -> Result<(), Error> {
        let before = self.context.records().ends();
        let writes = self.on_writes(&hold(ApiKey::Produce));
        if !writes.is_empty() {
            self.hit("a write", writes).await?;
        } else if self.profile.has_commits() {
            // A write to a database cannot be held, but the response to the commit before it can.
            wait_within(self.profile.commit_wait(), async || self.behind(&before).is_empty()).await;
            let delay = Rule::new(self.profile.commit_api(), RuleAction::Delay);
            self.hit("a commit", vec![Rule { delay_ms: Some(RULE_DURATION_MS), ..delay }]).await?;
        } else {
            self.feeder.flow.set(Flow::Fast);
        }
        // A correct application does not commit now, and is killed all the same.
        wait_within(self.profile.commit_wait(), async || self.has_passed(&before)).await;
        self.feeder.resume();
        self.kill().await
    }

    pub(super) async fn kill_before_commit(&self) -> Result<(), Error> {
        let (since, first) = (self.context.now_ms(), self.context.next_number());
        self.hit("a commit", vec![hold(self.profile.commit_api())]).await?;
        let has_written = || {
            self.has_request(since, |it| is_write(it, self.options))
                || self.context.records().has_output_from(first)
        };
        wait_within(2 * REACTION, async || has_written()).await;
        self.kill().await
    }

    pub(super) async fn sigterm(&self) -> Result<(), Error> {
        for delay in SIGTERM_DELAYS {
            if self.options.feed.is_some() {
                self.feeder.flow.set(Flow::Fast);
            } else {
                // The extra round leaves a rest in a buffer of a round size.
                let records = self.profile.pace.records_in(2 * REACTION).min(MAX_BURST);
                self.feeder.burst(records + self.options.keys()).await?;
            }
            sleep(delay).await;
            self.feeder.resume();
            let mut supervised = self.supervisor.lock().await;
            let has_stopped = self.supervisor.stop(&mut supervised, LONG_STOP).await;
            self.supervisor.restart(&mut supervised).await?;
            drop(supervised);
            if !has_stopped {
                return Ok(());
            }
            self.wait_for_output(self.context.next_number()).await?;
            self.idle().await;
        }
        if self.profile.written.is_empty() { Ok(()) } else { self.sigterm_during_write().await }
    }

    async fn sigterm_during_write(&self) -> Result<(), Error> {
        self.hit("a write", self.on_writes(&hold(ApiKey::Produce))).await?;
        let supervised = &mut *self.supervisor.lock().await;
        if let Some(mut process) = self.supervisor.end(supervised, Ending::Terminated) {
            process.terminate();
            if !process.ends_within(HELD_AFTER_SIGTERM).await {
                self.cluster.lab.clear_rules(None).await?;
                process.ends_within(LONG_STOP).await;
            }
        }
        self.restart_without_held_requests(supervised).await
    }

    pub(super) async fn zombie(&self) -> Result<(), Error> {
        let (lab, mut rules) = (&self.cluster.lab, self.on_writes(&hold(ApiKey::Produce)));
        // An application that writes is paused with a write in flight, and not in a periodic commit.
        rules.extend((rules.is_empty() && self.profile.plain_commits).then(|| hold(ApiKey::OffsetCommit)));
        rules.extend([ApiKey::AddOffsetsToTxn, ApiKey::TxnOffsetCommit].map(hold));
        self.hit("a batch", rules).await?;
        {
            let supervised = &mut *self.supervisor.lock().await;
            supervised.zombie = self.supervisor.end(supervised, Ending::Paused).inspect(ProcessTree::pause);
            lab.disarm_rules(false).await;
            self.context.launcher.host.set(1);
            self.context.launcher.prepare()?;
            self.supervisor.restart(supervised).await?;
        }
        let taken_over = self.context.records().ends();
        let crashes = self.supervisor.crashes.get();
        let fails = || self.supervisor.crashes.get() >= crashes + MAX_FAILED_STARTS;
        let has_committed = || self.behind(&taken_over).is_empty();
        let waited = self.wait_for("a second instance takes over", async || fails() || has_committed()).await;
        // Neither is restarted now, because it is unknown which members belong to which.
        let supervised = &mut *self.supervisor.lock().await;
        if !has_committed() {
            // The second may be waiting for a lock of the first.
            supervised.zombie = None;
            return waited
                .and(Err(Error::NotApplicable("a second instance exits while the first one exists")));
        }
        self.feeder.pause().await;
        self.context.note("resuming the first instance with SIGCONT");
        let since = self.context.now_ms();
        lab.clear_rules(None).await?;
        supervised.zombie.iter().for_each(ProcessTree::resume);
        let has_noticed = |it: &LoggedRequest| it.error.is_some() || is(it, ApiKey::JoinGroup);
        wait_within(HEARTBEAT_WAIT, async || self.has_request(since, has_noticed)).await;
        sleep(2 * REACTION).await;
        let instances = [supervised.zombie.take(), self.supervisor.end(supervised, Ending::Terminated)];
        futures::future::join_all(instances.into_iter().flatten().map(|it| it.stop(2 * SHORT_STOP))).await;
        self.supervisor.restart(supervised).await
    }
}
