//! What the parts of one trial share.

use std::cell::{Ref, RefCell, RefMut};
use std::time::Duration;

use minikafka_node::Clock;
use minikafka_request_rules::RecordIds;
use tokio::time::{Instant, sleep, timeout};

use crate::application::{Codec, Launcher};
use crate::error::Error;
use crate::options::Options;
use crate::records::Records;
use crate::scenario_cluster::ScenarioCluster;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Context<'a> {
    pub(crate) options: &'a Options,
    pub(crate) cluster: &'a ScenarioCluster,
    pub(crate) launcher: Launcher<'a>,
    pub(crate) codec: &'a Codec,
    pub(crate) ids: RecordIds,
    records: RefCell<Records>,
    clock: Clock,
}

impl<'a> Context<'a> {
    pub(crate) fn new(
        cluster: &'a ScenarioCluster,
        launcher: Launcher<'a>,
        codec: &'a Codec,
        ids: RecordIds,
    ) -> Self {
        let options = launcher.options;
        let records = RefCell::new(Records::new(options.filter));
        Self { options, cluster, launcher, codec, ids, records, clock: Clock::new() }
    }

    pub(crate) fn records(&self) -> Ref<'_, Records> {
        self.records.borrow()
    }

    pub(crate) fn records_mut(&self) -> RefMut<'_, Records> {
        self.records.borrow_mut()
    }

    pub(crate) fn next_number(&self) -> u32 {
        self.records().history.next_number()
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.wall().0.unsigned_abs()
    }

    /// Puts a step on the timeline and into the application's output.
    pub(crate) fn note(&self, text: &str) {
        self.cluster.lab.note(text);
        self.launcher.log.note(text);
    }

    pub(crate) fn missed(&self, what: &str) -> Error {
        Error::Inconclusive(format!("this did not happen within {:?}: {what}", self.options.timeout))
    }
}

/// Returns whether the condition came true in time.
pub(crate) async fn wait_within(limit: Duration, mut condition: impl AsyncFnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    while !timeout(limit, condition()).await.unwrap_or(false) {
        if Instant::now() > deadline {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}

/// Waits until `unfinished` returns `None`. Gives up when it has returned the same progress for `limit`.
pub(crate) async fn wait_while_advancing<T: PartialEq>(
    limit: Duration,
    mut unfinished: impl FnMut() -> Option<T>,
) -> bool {
    let mut last = None;
    let mut advanced_at = Instant::now();
    while let progress @ Some(_) = unfinished() {
        if progress != last {
            last = progress;
            advanced_at = Instant::now();
        } else if advanced_at.elapsed() > limit {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}
