//! Runs the application without faults, to learn how it behaves and which outputs each record should have.
//!
//! This serves both the baseline (the first run of a check) and the reference runs that repeat its input.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::{Purpose, Trial};
use crate::error::Error;
use crate::feeder::Flow;
use crate::observation::Observation;
use crate::profile::commit_times;
use crate::wait::wait_within;

/// The baseline feeds until it reaches this many records or [`BASELINE_TIME`], but at least
/// [`BASELINE_ROUNDS`] rounds. A round has one record for each key.
const BASELINE_RECORDS: u32 = 900;
const BASELINE_TIME: Duration = Duration::from_secs(3);
const BASELINE_ROUNDS: u32 = 4;
/// How long the baseline waits for a commit. Kafka Connect commits once a minute, and clients every five seconds.
const FIRST_COMMIT_IN_GROUP: Duration = Duration::from_secs(65);
const FIRST_COMMIT_WITHOUT_GROUP: Duration = Duration::from_secs(7);

impl Trial<'_> {
    /// Feeds the input after the warm-up, and waits for its output. No record before `earliest` is judged.
    pub(super) async fn without_fault(&self, earliest: u32) -> Result<Observation, Error> {
        let judged = Box::pin(self.feed_and_wait(earliest)).await;

        // An application whose output stops for good could be mistaken for one that filters records, so check
        // that new input still gets output. Skip that for a filter that has delivered no more records than
        // there are keys: it may deduplicate by key, and then rightly delivers nothing more.
        let mut stall = None;
        let delivered = self.delivered();
        let may_pass_each_key_once = self.options.filter && delivered.len() <= self.options.keys() as usize;
        if !may_pass_each_key_once && let Some(last) = delivered.last() {
            self.feeder.resume();
            stall = Box::pin(self.watch_output(last + 1, &(0..0))).await?;
        }
        let judged = if stall.is_some() { earliest..self.context.next_number() } else { judged? };
        Ok(Observation { judged, stall, ..Observation::default() })
    }

    /// Feeds at full speed, and waits until the output is complete. Returns the records to judge.
    async fn feed_and_wait(&self, earliest: u32) -> Result<Range<u32>, Error> {
        let context = self.context;
        let round = self.options.keys();
        self.feeder.flow.set(Flow::Fast);
        let (first, min_end) = match &self.plan.purpose {
            Purpose::Reference(records, _) => (earliest.max(records.start), records.end),
            _ => {
                let first = context.next_number();
                wait_within(BASELINE_TIME, async || context.next_number() >= first + BASELINE_RECORDS).await;
                self.wait_for_output(first).await?;
                (first, first + BASELINE_ROUNDS * round)
            }
        };
        self.wait_while_working("the application works off its input", || context.next_number() >= min_end)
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
        Ok(judged)
    }

    /// Waits for the application's first commits, to learn whether and how often it commits.
    async fn learn_tracking(&self) {
        let clients = self.cluster.clients().await;
        let read: BTreeSet<_> = clients.iter().flat_map(|it| &it.consumes_from).collect();
        let written = clients.iter().flat_map(|it| &it.produces_to);
        let mut topics: BTreeSet<_> = written.filter(|topic| read.contains(topic)).collect();
        topics.extend(self.options.input_topic());

        let commits_of = |topic: &&String| {
            let times = self.cluster.lab.requests(|requests| commit_times(requests, |name| name == *topic));
            times.iter().map(Vec::len).max().unwrap_or(0)
        };
        let commits = || topics.iter().map(commits_of);
        wait_within(FIRST_COMMIT_WITHOUT_GROUP, async || commits().all(|count| count > 0)).await;

        // A producer application has no input topic. A commit of any topic that it writes and reads will do.
        let has_commit = async || match self.options.input_topic() {
            Some(input) => commits_of(&input) > 0,
            None => topics.is_empty() || commits().any(|count| count > 0),
        };
        if !has_commit().await && self.cluster.clients().await.iter().any(|it| !it.groups.is_empty()) {
            let limit = FIRST_COMMIT_IN_GROUP.min(self.options.timeout);
            (self.notify)(&format!(
                "the application has a group, but no commit yet; after {limit:?} (--timeout) it is judged by its output alone"
            ));
            wait_within(limit.saturating_sub(FIRST_COMMIT_WITHOUT_GROUP), &has_commit).await;
        }

        // Wait for a second commit of each topic that has exactly one so far. The interval between the two
        // tells the scenarios how long to wait for a commit.
        let targets = self.observed_profile().targets;
        let busy: Vec<_> = targets.inner_topics().chain(self.options.input_topic()).collect();
        wait_within(self.options.timeout, async || busy.iter().all(|topic| commits_of(topic) != 1)).await;
        self.tracking.set(self.observed_profile().tracking);
    }
}
