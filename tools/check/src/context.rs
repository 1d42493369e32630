//! The shared state of one trial, which is one run of the application on its own cluster.

use std::cell::{Ref, RefCell, RefMut};

use minikafka_node::Clock;
use minikafka_request_rules::RecordIds;

use crate::application::{Codec, Launcher};
use crate::error::Error;
use crate::options::Options;
use crate::records::Records;
use crate::scenario_cluster::ScenarioCluster;

/// The state that the feeder, the reader, the supervisor and the scripts of one run share.
pub(crate) struct Context<'a> {
    pub(crate) options: &'a Options,
    pub(crate) cluster: &'a ScenarioCluster,
    pub(crate) launcher: Launcher<'a>,
    pub(crate) codec: &'a Codec,
    /// Converts between the number of a record and the id in its content.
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

    /// The number that the next input record will get.
    pub(crate) fn next_number(&self) -> u32 {
        self.records().history.next_number()
    }

    /// The current Unix time in milliseconds.
    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.wall().0.unsigned_abs()
    }

    /// Adds a note to the timeline of the lab's recording, and to the application's log.
    pub(crate) fn note(&self, text: &str) {
        self.cluster.lab.note(text);
        self.launcher.log.note(text);
    }

    /// The error for an event, described by `what`, that did not happen within `--timeout`.
    pub(crate) fn missed(&self, what: &str) -> Error {
        Error::Inconclusive(format!("this did not happen within {:?}: {what}", self.options.timeout))
    }
}
