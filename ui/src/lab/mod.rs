//! The parts of the server that change the cluster.

mod actions;
mod fetchers;
mod producer;
mod read_back;
mod scenarios;
mod topics;

use std::sync::Arc;

use minikafka_lab::{Action, ActionRecord};

use crate::error::Error;
use crate::hub::Hub;
use actions::Actions;
use producer::LabProducer;
use scenarios::Runner;

pub(crate) struct Lab {
    pub(crate) hub: Arc<Hub>,
    pub(crate) actions: Arc<Actions>,
    pub(crate) producer: Arc<LabProducer>,
    pub(crate) scenarios: Arc<Runner>,
}

impl Lab {
    pub(crate) fn new(hub: Arc<Hub>) -> Arc<Self> {
        let (actions, producer) = (Actions::new(Arc::clone(&hub)), LabProducer::new(Arc::clone(&hub)));
        let scenarios = Runner::new(Arc::clone(&hub), Arc::clone(&actions), Arc::clone(&producer));
        Arc::new(Self { hub, actions, producer, scenarios })
    }

    /// Performs a user's action. Healing cancels the scenario, which would break the cluster again.
    pub(crate) async fn act(&self, action: Action) -> Result<ActionRecord, Error> {
        if action == Action::HEAL_ALL {
            self.scenarios.cancel();
        }
        self.actions.perform(action).await
    }
}
