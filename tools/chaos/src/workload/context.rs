//! What the clients of one topic share.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;

use crate::recorder::Recorder;
use crate::topics::TopicSpec;

/// A topic's description, and where its producers and consumers record what they observe.
#[derive(Clone)]
pub(super) struct TopicContext {
    pub(super) spec: TopicSpec,
    pub(super) recorder: Arc<Mutex<Recorder>>,
    /// The partitions that these clients use. A partition that is added later gets clients of its own.
    pub(super) indexes: Range<i32>,
    /// The indexes of those partitions in `Recorder::partitions`.
    pub(super) slots: Range<usize>,
    /// Set when producers should send no more records.
    pub(super) draining: Arc<AtomicBool>,
    pub(super) unclean_elections: bool,
}

impl TopicContext {
    /// Records a client error, unless the deletion of the topic explains it.
    pub(super) fn fatal_error(&self, error: impl Display) {
        let mut recorder = self.recorder.lock();
        if !recorder.partitions[self.slots.start].deleted {
            recorder.verdict.fatal_client_errors.add(1, error);
        }
    }
}
