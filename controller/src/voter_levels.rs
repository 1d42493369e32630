//! The levels of `minikafka.version` that the other voters named in their handshakes.
//!
//! They bypass the Raft thread's queue, which drops its input when it is full.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use minikafka_model::ControllerId;
use parking_lot::Mutex;

/// The level from each voter's latest stream.
#[derive(Debug, Default)]
pub(crate) struct VoterLevels(Mutex<BTreeMap<ControllerId, Weak<u16>>>);

impl VoterLevels {
    /// Records a handshake. It counts until the result is dropped or the voter connects again.
    #[must_use]
    pub(crate) fn report(&self, voter: ControllerId, max_level: u16) -> Arc<u16> {
        let report = Arc::new(max_level);
        self.0.lock().insert(voter, Arc::downgrade(&report));
        report
    }

    /// Every voter that has ever connected, with `None` if its stream has ended.
    pub(crate) fn current(&self) -> Vec<(ControllerId, Option<u16>)> {
        self.0.lock().iter().map(|(voter, report)| (*voter, report.upgrade().map(|level| *level))).collect()
    }
}
