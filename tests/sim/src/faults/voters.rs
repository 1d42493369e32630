//! An operator who adds and removes voters at the worst moments, and relies on the quorum to refuse.

use minikafka_raft::VoterChange;

use super::Injector;
use crate::context::Checked;
use crate::message::Node;
use crate::setup::ms;

impl Injector {
    /// Requests two changes at once. The leader may be cut off just before, or a controller killed just after.
    pub(super) fn change_voters(&mut self) -> Checked<bool> {
        let leader = self.cluster.active_controller().filter(|_| !self.has_impaired_controller);
        let Some(leader) = leader else { return Ok(false) };
        if self.cx.chance(20) {
            self.isolate(leader, |node| matches!(node, Node::Controller(_)), self.duration());
        }
        self.request_voter_change()?;
        self.request_voter_change()?;
        if self.cx.chance(30) {
            self.wait(self.cx.millis(0..8))?;
            let any = Node::Controller(self.cx.pick(&self.cluster.controller_ids));
            self.restart(self.cx.pick(&[leader, any]), self.duration())?;
        }
        Ok(true)
    }

    /// Kills the leader, and keeps requesting changes until its successor is active.
    pub(super) fn change_voters_during_election(&mut self) -> Checked<bool> {
        let leader = self.cluster.active_controller().filter(|_| !self.has_impaired_controller);
        let Some(leader) = leader else { return Ok(false) };
        if !self.restart(leader, self.cx.millis(0..400))? {
            return Ok(false);
        }
        let end = self.cx.now().after(ms(500));
        while self.cx.now() < end && self.cluster.active_controller().is_none() {
            self.wait(ms(2))?;
            self.request_voter_change()?;
        }
        Ok(true)
    }

    fn request_voter_change(&mut self) -> Checked {
        let id = self.cx.pick(&self.cluster.controller_ids);
        let change = match self.cluster.checker.quorum.voter_set.directory(id) {
            Some(directory) => VoterChange::Remove { id, directory: Some(directory) },
            None => VoterChange::Add { id, directory: None },
        };
        self.cluster.change_voters(&change)
    }
}
