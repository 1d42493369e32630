//! Detects when the application is *ahead* of its output: it has committed or acknowledged a record whose
//! output does not exist yet.
//!
//! That is the moment at which a kill is likeliest to lose records. It is not a finding by itself, because
//! the application may have stored the record where the check cannot see it (an outbox), or may resume from
//! offsets that it keeps outside Kafka.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_history::GroupOffsets;
use tokio::time::{Instant, sleep, timeout};

use super::Trial;
use crate::wait::POLL_INTERVAL;

/// How long a record must stay without output to count, because the check reads the output a little late.
const READ_DELAY: Duration = Duration::from_millis(400);
/// The limit on the commands of `--pending` and `--results`, which a broken destination may block too.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);
/// How many missing records are looked for in other topics.
pub(super) const TRACED_RECORDS: usize = 50;

/// Where the application was when a fault began.
#[derive(Default)]
pub(super) struct FaultStart {
    first_record: u32,
    inner_ends: BTreeMap<String, GroupOffsets>,
}

impl Trial<'_> {
    pub(super) async fn mark_fault_start(&self, first_record: u32) {
        let _ = self.read_ends().await;
        let inner_topics = self.profile.targets.inner_topics();
        let inner_ends = inner_topics.map(|topic| (topic.clone(), self.ends_of(topic))).collect();
        self.fault_start.replace(FaultStart { first_record, inner_ends });
    }

    /// The records since the start of the fault that the application is done with, and that lack output.
    pub(crate) fn missing_since_fault(&self) -> Vec<u32> {
        self.missing(&(self.fault_start.borrow().first_record..u32::MAX))
    }

    /// Whether an inner topic, which the application both writes and consumes, has grown since the fault
    /// began, and none of its new records is committed yet. The missing records are then safely stored in
    /// that topic.
    fn is_held_in_inner_topic(&self) -> bool {
        let start = self.fault_start.borrow();
        start
            .inner_ends
            .iter()
            .any(|(topic, ends)| self.ends_of(topic) != *ends && !self.has_passed(topic, ends))
    }

    /// Whether a record waits in a retry topic.
    pub(super) fn awaits_retry(&self, number: u32) -> bool {
        let routes = self.routes();
        self.cluster
            .lab
            .requests(|requests| routes.intermediate_topic(requests, self.options, number).is_some())
    }

    /// Whether the application is done with a record that has no output, and that waits in no outbox, inner
    /// topic or retry topic.
    async fn is_ahead(&self) -> bool {
        let earlier = self.missing_since_fault();
        if earlier.is_empty() || self.is_held_in_inner_topic() {
            return false;
        }

        // Read the outbox (`--pending`) before the results. A record that moves from the outbox to the
        // results in between is then seen in at least one of them.
        let pending = timeout(COMMAND_TIMEOUT, self.reader.read_pending()).await;
        let pending = pending.ok().and_then(Result::ok).unwrap_or_default();
        sleep(READ_DELAY).await;
        let _ = timeout(COMMAND_TIMEOUT, self.reader.read_results()).await;

        let mut missing = self.missing_since_fault();
        missing.retain(|number| earlier.binary_search(number).is_ok() && !pending.contains(number));
        !self.is_held_in_inner_topic()
            && missing.into_iter().take(TRACED_RECORDS).any(|it| !self.awaits_retry(it))
    }

    /// Waits until the application has committed or acknowledged records that lack output, and records that for the
    /// report. Returns false if the deadline passes first. It checks at least once.
    pub(crate) async fn wait_until_ahead(&self, deadline: Instant) -> bool {
        while !Box::pin(self.is_ahead()).await {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        if !self.was_ahead.replace(true) {
            self.context.note("the application has committed or acknowledged records that lack output");
        }
        true
    }
}
