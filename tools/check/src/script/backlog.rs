//! The `backlog` fault: kills the application just after a commit, while its internal queues are full.
//!
//! The brokers can hold back a write to Kafka, but not one to a file or database. To catch an application
//! that commits before such a write, this script feeds a large backlog and pauses the application (SIGSTOP)
//! after each commit. If a committed record lacks output during a pause, the application is killed there,
//! which has the same effect as a kill right after the commit. If that never happens, it is killed anyway.

use std::ops::Range;
use std::time::Duration;

use minikafka_history::GroupOffsets;
use minikafka_wire::ApiKey;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{REACTION, hold, on_topic};
use crate::application::ProcessTree;
use crate::error::Error;
use crate::observation::Remark;
use crate::trial::Trial;
use crate::wait::{POLL_INTERVAL, wait_within};

/// How long the application should need for a backlog, which has at least [`MIN_ROUNDS`] rounds and at most
/// [`MAX_RECORDS`] records.
const BACKLOG_WORK_TIME: Duration = Duration::from_secs(8);
const MIN_ROUNDS: u32 = 4;
const MAX_RECORDS: u32 = 3000;
/// If `max.poll.interval.ms` is at most this, the backlog is made large enough to outlast it too.
const LONGEST_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// An application whose commits are further apart than this is assumed to commit on a timer.
const TIMED_COMMITS: Duration = Duration::from_millis(500);
/// For each attempt, how long before the next timed commit the application gets its backlog. The shorter the
/// lead, the likelier it is that records are still queued when the timer fires.
const LEADS_MS: [u64; 3] = [400, 200, 80];
/// By how much the backlog grows after the application has finished one before a commit.
const GROWTH: u32 = 4;
/// For how long the application is paused at its commits, before it is killed anyway.
const PROBING_TIME: Duration = Duration::from_secs(4);
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Trial<'_> {
    /// Builds a backlog in `topic`, and kills the application at a commit within it. If the application
    /// finishes the backlog first, it tries again with a larger one.
    pub(super) async fn backlog(&self, topic: &str) -> Result<(), Error> {
        let poll_interval = self.profile.max_poll_interval.filter(|it| *it <= LONGEST_POLL_INTERVAL);
        let work = BACKLOG_WORK_TIME.max(poll_interval.unwrap_or_default().mul_f64(2.5));
        let mut estimated_records = self.profile.pace.records_in(work).max(MIN_ROUNDS * self.options.keys());
        for lead in LEADS_MS.map(Duration::from_millis) {
            let records = self.options.backlog.unwrap_or(estimated_records.min(MAX_RECORDS));
            let (first, before) = if topic == self.options.input {
                self.build_backlog(records, lead).await?
            } else {
                Box::pin(self.build_inner_backlog(topic, records, lead)).await?
            };
            let records = records.min(self.context.next_number() - first);
            let started = Instant::now();
            let was_finished = !self.pause_in_backlog(topic, first, before).await?;
            // A run has only one remark. Keep an earlier `NeedsBroker`, because it becomes a warning.
            if !matches!(self.remark.get(), Some(Remark::NeedsBroker { .. })) {
                self.remark.set(Some(Remark::Backlog { records, was_finished }));
            }
            if !was_finished || started.elapsed() > work {
                break;
            }
            estimated_records *= GROWTH;
        }
        self.kill().await;
        Ok(())
    }

    /// Pauses or resumes the running instance, if there is one.
    async fn control(&self, action: fn(&ProcessTree)) {
        self.supervisor.lock().await.process.iter().for_each(action);
    }

    /// Feeds a backlog while the application is paused. If its commits follow a timer, it is resumed `lead`
    /// before the next one. Returns the record number and the offsets at which the backlog begins.
    async fn build_backlog(&self, records: u32, lead: Duration) -> Result<(u32, GroupOffsets), Error> {
        let interval = self.profile.commit_interval;
        let marker = self.feeder.prepare(1).await?;
        let first = self.context.next_number();
        let backlog = self.feeder.prepare(records).await?;
        let ends = self.context.records().ends();
        // The commit of this one round shows when the application's commit timer fires.
        self.feeder.feed(marker).await?;
        let mut release_at = Instant::now();
        if interval > TIMED_COMMITS
            && self.wait_for_commit(&self.options.input, &ends, self.profile.commit_wait()).await
        {
            release_at = Instant::now() + interval - lead;
            sleep_until(release_at - REACTION).await;
        }

        let before = self.context.records().ends();
        self.context.note(&format!("feeding a backlog of {records} records"));
        self.control(ProcessTree::pause).await;
        self.feeder.feed(backlog).await?;
        sleep_until(release_at).await;
        self.control(ProcessTree::resume).await;
        Ok((first, before))
    }

    /// Like [`Trial::build_backlog`], for an inner topic, which the application both writes and consumes. The
    /// brokers hold the fetches from that topic while the application's earlier stage fills it.
    async fn build_inner_backlog(
        &self,
        topic: &str,
        records: u32,
        lead: Duration,
    ) -> Result<(u32, GroupOffsets), Error> {
        let interval = self.profile.commit_interval;
        let ends = self.ends_of(topic);
        self.feeder.burst(1).await?;
        let has_timer =
            interval > TIMED_COMMITS && self.wait_for_commit(topic, &ends, self.profile.commit_wait()).await;
        let mut release_at = Instant::now() + interval.saturating_sub(lead);

        let first = self.context.next_number();
        let before = self.cluster.end_offsets(topic).await?;
        self.context.note(&format!("building a backlog of up to {records} records in {topic}"));
        self.add_rule(on_topic(topic, hold(ApiKey::Fetch))).await?;
        let fill = async {
            while self.context.next_number() < first + records {
                self.feeder.burst(1).await?;
            }
            wait_within(BACKLOG_WORK_TIME, async || {
                self.lag(topic, &self.ends_of(topic)) + self.options.keys() >= records
            })
            .await;
            Ok::<_, Error>(())
        };
        // The earlier stage may be slow, or may wait for the held one. After the timeout, go on with the
        // backlog that has built up so far.
        timeout(BACKLOG_WORK_TIME, Box::pin(fill)).await.unwrap_or(Ok(()))?;

        if has_timer {
            while release_at < Instant::now() {
                release_at += interval;
            }
            sleep_until(release_at).await;
        }
        self.cluster.lab.clear_rules(None).await?;
        Ok((first, before))
    }

    /// Whether more committed records lack output than are still queued in the application's inner topics.
    fn lacks_output(&self, backlog: &Range<u32>) -> bool {
        let queued: u32 =
            self.profile.targets.inner_topics().map(|topic| self.lag(topic, &self.ends_of(topic))).sum();
        self.missing(backlog).len() > queued as usize
    }

    /// Pauses the application after each commit beyond `position`, to look for committed records without
    /// output. Returns true when it is time to kill it, and false if it has finished the backlog first.
    async fn pause_in_backlog(
        &self,
        topic: &str,
        first: u32,
        mut position: GroupOffsets,
    ) -> Result<bool, Error> {
        let backlog = first..self.context.next_number();
        let records = backlog.end - first;
        let limit = self.profile.commit_wait() + self.profile.pace.time_for(records);
        let deadline = Instant::now() + PROBING_TIME;

        while self.wait_for_commit(topic, &position, limit).await {
            self.control(ProcessTree::pause).await;
            // Let the requests that the application sent before the pause reach the brokers.
            sleep(POLL_INTERVAL).await;
            let _ = self.read_offsets().await;

            // The paused application may hold a lock that the command of `--results` needs, hence the
            // timeout.
            let has_results =
                timeout(2 * REACTION, self.reader.read_results()).await.is_ok_and(|it| it.is_ok());
            let lacks_output =
                has_results && !wait_within(REACTION / 2, async || !self.lacks_output(&backlog)).await;
            let waiting = self.context.records().waiting().max(self.incomplete(&backlog).len() as u32);
            // With less than a third of the backlog left, the next commit may come only after its end.
            let must_kill_now = waiting < records / 3 || Instant::now() > deadline;
            if lacks_output || (waiting > 0 && must_kill_now) {
                return Ok(true);
            }

            self.control(ProcessTree::resume).await;
            if waiting == 0 {
                return Ok(false);
            }
            position = self.position_in(topic);
        }
        Ok(true)
    }

    /// Returns whether the application commits past the offsets `beyond` within `limit`.
    async fn wait_for_commit(&self, topic: &str, beyond: &GroupOffsets, limit: Duration) -> bool {
        let commit = async {
            while !self.has_passed(topic, beyond) {
                sleep(COMMIT_POLL_INTERVAL).await;
                let _ = self.read_offsets().await;
            }
        };
        timeout(limit, Box::pin(commit)).await.is_ok()
    }
}
