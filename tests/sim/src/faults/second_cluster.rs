//! All controllers start without their disks, and found a second cluster beside the running brokers. The operator
//! then mounts the disks one at a time, so that each returns under a leader of the wrong history.

use minikafka_model::Term;

use super::{Action, Injector};
use crate::context::Checked;
use crate::message::Node;
use crate::setup::ms;

impl Injector {
    pub(crate) fn start_controllers_without_disks(&mut self) -> Checked<bool> {
        self.settle()?;
        if !self.all_may_become_unreliable() {
            return Ok(false);
        }
        let controllers: Vec<_> = self.cluster.controller_ids.iter().copied().map(Node::Controller).collect();
        let real_term = self.active_term();
        self.cx.log(format_args!("--- the controllers lose their mounts"));
        for node in &controllers {
            self.cluster.kill(*node);
            let machine = self.cluster.machine(*node);
            machine.unmounted = Some(std::mem::take(&mut machine.disk));
        }

        // A returning controller would follow only a term that is at least its own.
        while self.active_term() <= real_term {
            controllers.iter().for_each(|node| self.cluster.kill(*node));
            self.start_stopped()?;
            self.await_founding()?;
        }
        self.wait(self.cx.millis(0..2000))?;

        for node in self.cx.shuffled(controllers) {
            self.cx.log(format_args!("--- {node:?} gets its disk back"));
            self.cluster.kill(node);
            let machine = self.cluster.machine(node);
            machine.disk = machine.unmounted.take().expect("it was unmounted above");
            self.start_stopped()?;
            self.wait(self.cx.millis(500..2000))?;
        }
        self.start_stopped()?;
        self.recover()?;
        Ok(true)
    }

    /// The term of an active controller of either cluster.
    fn active_term(&self) -> Option<Term> {
        let mut running = self.cluster.controller_ids.iter().filter_map(|id| self.cluster.controller(*id));
        running.find(|it| it.engine.is_active()).map(|it| it.engine.raft().term())
    }

    fn await_founding(&mut self) -> Checked {
        let deadline = self.cx.now().after(self.cx.setup.healing);
        loop {
            let has_founding =
                |id| self.cluster.controller(id).is_some_and(|it| it.engine.founding().is_some());
            if self.active_term().is_some() && self.cluster.controller_ids.iter().copied().all(has_founding) {
                return Ok(());
            }
            ensure!(self.cx.now() < deadline, "the empty controllers found no cluster");
            self.wait(ms(20))?;
            self.start_stopped()?;
        }
    }

    /// Brokers exit while they find only the second cluster.
    fn start_stopped(&mut self) -> Checked {
        let stopped: Vec<_> =
            self.processes().into_iter().filter(|node| !self.cluster.is_running(*node)).collect();
        stopped.into_iter().try_for_each(|node| self.perform(Action::Start(node)))
    }
}
