//! The parts of the server that change the cluster.

mod actions;
mod fetchers;
mod groups;
mod producer;
mod read_back;
mod recovery;
mod request_log;
mod rules;
mod scenarios;
mod topics;

use std::sync::Arc;

use minikafka_lab::{Action, ActionRecord, GroupAction, GroupOutcome, RollingRestart, RuleStatus, View};
use minikafka_request_rules::{LoggedRequest, RecordIds, Rule};

use crate::agent::POLL_TIMEOUT;
use crate::error::Error;
use crate::hub::Hub;
use actions::Actions;
use producer::LabProducer;
use recovery::Recovery;
use rules::Rules;
use scenarios::Runner;
pub(crate) use topics::all_accepted;

/// Breaks and heals a cluster. The HTTP routes and `minikafka check` use it.
pub struct Lab {
    pub(crate) hub: Arc<Hub>,
    pub(crate) actions: Arc<Actions>,
    pub(crate) producer: Arc<LabProducer>,
    pub(crate) scenarios: Arc<Runner>,
    rules: Arc<Rules>,
    recovery: Recovery,
}

impl Lab {
    pub(crate) fn new(hub: Arc<Hub>) -> Arc<Self> {
        let (actions, producer) = (Actions::new(Arc::clone(&hub)), LabProducer::new(Arc::clone(&hub)));
        let rules = Rules::new(Arc::clone(&hub));
        let scenarios =
            Runner::new(Arc::clone(&hub), Arc::clone(&actions), Arc::clone(&producer), Arc::clone(&rules));
        let recovery = Recovery::new(Arc::clone(&hub), Arc::clone(&actions));
        Arc::new(Self { hub, actions, producer, scenarios, rules, recovery })
    }

    /// Performs a user's action. Healing all nodes also ends the request rules and cancels the scenario, which
    /// would break the cluster again.
    pub async fn act(&self, action: Action) -> Result<ActionRecord, Error> {
        self.recovery.cancel();
        if action == Action::HEAL_ALL {
            self.scenarios.cancel();
            self.rules.clear(None).await?;
        }
        self.actions.perform(action).await
    }

    /// Performs actions on several nodes at the same moment.
    pub async fn act_together(&self, actions: Vec<Action>) -> Result<Vec<ActionRecord>, Error> {
        self.recovery.cancel();
        self.actions.perform_together(actions).await
    }

    /// Heals all nodes, and restores the preferred leaders once the cluster is healthy.
    pub async fn heal(&self, wait: bool) -> Result<ActionRecord, Error> {
        let record = self.act(Action::HEAL_ALL).await?;
        let restored = self.recovery.start(Vec::new());
        if !wait {
            return Ok(record);
        }
        restored.await?;
        Ok(self.hub.lock().last_action.clone().filter(|it| it.id == record.id).unwrap_or(record))
    }

    /// Waits until all nodes run, every replica is in sync and the preferred ones lead.
    pub async fn wait_until_healthy(&self) -> Result<(), Error> {
        self.recovery.start(Vec::new()).await
    }

    /// Restarts nodes one by one, each when the cluster is healthy again.
    pub async fn rolling_restart(&self, request: RollingRestart) -> Result<(), Error> {
        let all = || self.hub.lock().links.keys().copied().collect();
        self.recovery.start(if request.nodes.is_empty() { all() } else { request.nodes }).await
    }

    /// Forces a rebalance, expires members or moves a coordinator.
    pub async fn act_on_group(&self, action: GroupAction) -> Result<GroupOutcome, Error> {
        groups::perform(&self.hub, action).await
    }

    /// Makes another in-sync replica the leader of a partition, and returns its id.
    pub async fn move_leader(&self, topic: &str, partition: i32) -> Result<i32, Error> {
        groups::move_leader(&self.hub, topic, partition, None).await
    }

    /// Adds a rule. It is in force on all running brokers when this returns.
    pub async fn add_rule(&self, rule: Rule) -> Result<RuleStatus, Error> {
        self.rules.add(rule).await
    }

    /// Lists the rules with their current hits, including those that have ended.
    pub async fn list_rules(&self) -> Vec<RuleStatus> {
        self.rules.exchange_with_all().await;
        self.known_rules()
    }

    /// Like [`Lab::list_rules`], with the hits as of the last poll.
    pub fn known_rules(&self) -> Vec<RuleStatus> {
        self.rules.list()
    }

    /// Lets all further requests pass. What the rules hold stays held, unless `discard` closes its connections.
    pub async fn disarm_rules(&self, discard: bool) {
        self.rules.disarm(discard).await;
    }

    /// Removes one rule or all, which releases the requests that they hold. Returns the removed rules.
    pub async fn clear_rules(&self, id: Option<u64>) -> Result<Vec<RuleStatus>, Error> {
        self.rules.clear(id).await
    }

    /// Records the cluster and the requests of its clients from now on.
    pub async fn record(&self, ids: RecordIds) {
        self.rules.start_log(ids).await;
    }

    /// Fetches the requests that brokers have logged since their last poll.
    pub async fn collect_requests(&self) {
        self.rules.exchange_with_all().await;
    }

    /// Reads the requests since [`Lab::record`]. Each broker's are in the order in which they ended.
    pub fn requests<T>(&self, read: impl FnOnce(&[LoggedRequest]) -> T) -> T {
        self.rules.read_log(read)
    }

    /// Puts a step of a test on the timeline.
    pub fn note(&self, text: &str) {
        self.rules.note(text);
    }

    /// Polls all nodes, and returns the state of the cluster.
    pub async fn view(&self) -> View {
        self.hub.refresh(POLL_TIMEOUT).await;
        self.hub.lock().view.clone()
    }

    /// The recording so far, as JSON lines.
    pub fn recording(&self) -> String {
        self.hub.publish();
        self.hub.lock().recording.history().iter().flat_map(|record| [&**record, "\n"]).collect()
    }
}
