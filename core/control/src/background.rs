//! Periodic controller tasks: fencing expired brokers, unclean elections and preferred leader elections.

use minikafka_metadata::{MAX_LEVEL, MINIKAFKA_VERSION};
use minikafka_model::{BrokerId, Mono, TopicPartition};

use crate::control::{Control, Decision, is_new};
use crate::draft::{DecisionContext, Draft, Exclusion};
use crate::election::{ElectionKind, PartitionUpdate};
use crate::node_levels::NodeLevels;
use crate::reason::Reason;
use crate::response::{Background, Response};

/// The maximum number of preferred elections per decision. The rest follow immediately.
const MAX_ELECTIONS: usize = 1000;

impl Control {
    /// Runs one task that is due, if any. Call it until it returns `None`, then sleep until
    /// [`Control::next_wake`]. Each decision fences at most one broker.
    ///
    /// # Panics
    /// If the decision violates a metadata invariant, so that it is never written.
    pub fn tick(&mut self, at: &DecisionContext) -> Option<Decision> {
        let first = self.begin_cluster(at).or_else(|| self.auto_finalize(at));
        first.or_else(|| self.sweep(at)).or_else(|| self.unclean_elections(at)).or_else(|| self.rebalance(at))
    }

    /// When [`Control::tick`] is next due. `None` while this controller is inactive.
    pub fn next_wake(&self) -> Option<Mono> {
        let active = self.active.as_ref()?;
        if is_new(&active.image) {
            return Some(Mono::default());
        }
        let rebalance = self.config.auto_rebalance.then_some(active.next_rebalance);
        [Some(active.next_sweep), Some(active.next_unclean), rebalance].into_iter().flatten().min()
    }

    /// Writes the initial feature levels and credentials of a new cluster.
    fn begin_cluster(&mut self, at: &DecisionContext) -> Option<Decision> {
        let active = self.active.as_mut().filter(|active| is_new(&active.image))?;
        let mut draft = active.draft(&self.config, at);
        draft.set_features_of_new_cluster(&self.voters);
        self.config.rules.initial_records().iter().for_each(|record| draft.put(record.clone()));
        Some(active.settle(at, draft, Response::Background(Background::NewCluster)))
    }

    fn auto_finalize(&mut self, at: &DecisionContext) -> Option<Decision> {
        if !self.config.auto_finalize {
            return None;
        }
        let active = self.active.as_mut().filter(|active| active.image.level() < MAX_LEVEL)?;
        let nodes = NodeLevels { voters: &self.voters, sessions: &active.sessions };
        nodes.require(&active.image, MAX_LEVEL).ok()?;
        let mut draft = active.draft(&self.config, at);
        draft.update_feature(MINIKAFKA_VERSION, MAX_LEVEL);
        Some(active.settle(at, draft, Response::Background(Background::Finalized)))
    }

    fn sweep(&mut self, at: &DecisionContext) -> Option<Decision> {
        let now = at.now.mono;
        let period = self.sweep_period();
        let active = self.active.as_mut().filter(|active| active.next_sweep <= now)?;
        while let Some((broker, session)) = active.sessions.expired(now, self.config.session_timeout) {
            active.sessions.end(broker);
            let known =
                active.image.broker(broker).filter(|known| known.epoch == session.epoch && !known.fenced);
            let Some(known) = known.cloned() else { continue };
            let silent = u64::try_from(now.since(session.contact).as_millis()).unwrap_or(u64::MAX);
            let mut draft = active.draft(&self.config, at);
            let reason = if session.crashed { Reason::ConnectionRefused } else { Reason::SessionTimedOut };
            draft.fence(&known, reason, Some(silent));
            // Leave the check due, so that the next expired broker is fenced immediately.
            return Some(active.settle(at, draft, Response::Background(Background::Fenced(broker))));
        }
        active.next_sweep = now.after(period);
        None
    }

    fn unclean_elections(&mut self, at: &DecisionContext) -> Option<Decision> {
        let now = at.now.mono;
        let active = self.active.as_mut().filter(|active| active.next_unclean <= now)?;
        active.next_unclean = now.after(self.config.unclean_interval);
        let mut draft = active.draft(&self.config, at);
        for (partition, _) in draft.partitions_where(|state| state.leader.is_none()) {
            if draft.unclean_allowed(partition.topic) {
                let kind = ElectionKind::Unclean;
                let exclusion = Exclusion::default();
                draft.edit(partition, PartitionUpdate::default(), kind, exclusion, Reason::UncleanEnabled);
            }
        }
        let something = !draft.records.is_empty();
        let decision = active.settle(at, draft, Response::Background(Background::UncleanElections));
        something.then_some(decision)
    }

    fn rebalance(&mut self, at: &DecisionContext) -> Option<Decision> {
        if !self.config.auto_rebalance {
            return None;
        }
        let now = at.now.mono;
        let active = self.active.as_mut().filter(|active| active.next_rebalance <= now)?;
        let mut draft = active.draft(&self.config, at);
        // A broker that has not sent this controller a heartbeat yet may be full.
        draft
            .avoided_leaders
            .extend(active.image.brokers().keys().filter(|id| active.sessions.space(**id).is_none()));
        for partition in draft.away_from_preferred() {
            if draft.records.len() == MAX_ELECTIONS {
                break;
            }
            let exclusion = Exclusion::default();
            let change =
                draft.plan(partition, PartitionUpdate::default(), ElectionKind::Preferred, exclusion);
            // Skip elections that would not choose the preferred leader.
            if let Some(change) = change.filter(|c| c.after.leader == c.after.preferred_leader()) {
                draft.commit(partition, &change, Reason::PreferredLeader);
            }
        }
        if draft.records.len() < MAX_ELECTIONS {
            active.next_rebalance = now.after(self.config.rebalance_interval);
        }
        let something = !draft.records.is_empty();
        let decision = active.settle(at, draft, Response::Background(Background::PreferredElections));
        something.then_some(decision)
    }
}

impl Draft<'_> {
    fn away_from_preferred(&self) -> Vec<TopicPartition> {
        let preferred_is_there = |id: Option<BrokerId>| id.is_some_and(|id| self.image.is_active(id));
        self.image
            .partitions()
            .filter(|(_, state)| state.leader != state.preferred_leader())
            .filter(|(_, state)| preferred_is_there(state.preferred_leader()))
            .map(|(at, _)| at)
            .collect()
    }
}
