//! Makes the controllers slow until the cluster is healed: their links, their disks, and their processes.

use std::time::Duration;

use super::{Action, Injector};
use crate::message::Node;

/// What slows the controllers down. The default is nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Slowness {
    /// How long a message between two controllers takes, in each direction.
    pub delay: Duration,
    /// How long each sync takes. A controller does nothing else meanwhile.
    pub sync: Duration,
    /// The length of each pause. It hits one controller, drawn at random.
    pub pause: Duration,
    /// The time before the first pause, and between two.
    pub between_pauses: Duration,
}

impl Injector {
    pub(crate) fn slow_down_quorum(&mut self, slowness: Slowness) {
        self.cx.log(format_args!("--- {slowness:?}"));
        self.end_slowness();
        self.cluster.network.quorum_delay = slowness.delay;
        self.cx.controller_sync_time.set(slowness.sync);
        if !slowness.pause.is_zero() {
            self.after(slowness.between_pauses, Action::PauseController(slowness));
        }
    }

    pub(super) fn pause_controller(&mut self, slowness: Slowness) {
        let node = Node::Controller(self.cx.pick(&self.cluster.controller_ids));
        if self.cluster.is_running(node) {
            self.cluster.pause(node);
            self.after(slowness.pause, Action::Resume(node));
        }
        self.after(slowness.pause + slowness.between_pauses, Action::PauseController(slowness));
    }

    pub(super) fn end_slowness(&mut self) {
        self.cluster.network.quorum_delay = Duration::ZERO;
        self.cx.controller_sync_time.set(Duration::ZERO);
        self.pending.retain(|_, action| !matches!(action, Action::PauseController(_)));
    }
}
