//! Performs *actions*, such as killing a node or cutting a link, one request at a time. Each action is
//! recorded with its *predictions*: the effects that it is expected to have, which the hub checks later.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use minikafka_lab::{Action, ActionRecord, Prediction, predict, predict_recovery};
use minikafka_watch::partition_key;
use tokio::sync::Mutex;

use super::notes;
use crate::agent::{POLL_TIMEOUT, Reply};
use crate::error::Error;
use crate::hub::{Hub, INTERVAL, State};
use crate::link::Link;

const MAX_ACTIONS: u64 = 20;

/// What the caller does about the leaders after an action. The predictions depend on it.
#[derive(Clone, Copy)]
pub(super) enum Leaders {
    Stay,
    /// The action heals all nodes, and the preferred leaders are restored after it.
    AreRestored,
}

pub(crate) struct Actions {
    hub: Arc<Hub>,
    /// The id of the latest action. It stays locked while an action runs, so actions never overlap.
    last_id: Mutex<u64>,
}

impl Actions {
    pub(super) fn new(hub: Arc<Hub>) -> Arc<Self> {
        Arc::new(Self { hub, last_id: Mutex::new(0) })
    }

    /// Validates actions against a fresh view, and predicts their effects without performing them.
    pub(crate) async fn predict(&self, actions: &[Action]) -> Result<Vec<Prediction>, Error> {
        let targets =
            BTreeSet::from_iter(actions.iter().filter_map(|it| Some((it.node?, it.peer, it.controller))));
        if actions.len() != 1 && (actions.is_empty() || targets.len() < actions.len()) {
            return Err(Error::Invalid(
                "a list of actions must name a different node or link in each".to_owned(),
            ));
        }

        self.hub.refresh(POLL_TIMEOUT).await;
        let state = self.hub.lock();
        let actions = Vec::from_iter(actions.iter().map(|action| action.resolved(&state.view)));
        actions.iter().try_for_each(|action| action.validate(&state.view))?;
        let key = partition_to_predict(&state, &actions[0]);
        let mut predictions = predict(&state.view, &actions, &key, state.producer.as_ref());

        // A prediction assumes that the other nodes stay as they are, which holds until a fault of theirs ends.
        let others = state.view.nodes.values().filter(|node| !actions.iter().any(|it| it.affects(node.id)));
        let ends =
            others.flat_map(|node| node.faults.iter().map(|it| it.ends_at_ms).chain(node.returns_at_ms));
        if let Some(end) = ends.min() {
            predictions.retain(|it| self.hub.now() + it.window_ms[1] <= end);
        }
        Ok(predictions)
    }

    async fn predict_recovery(&self) -> Vec<Prediction> {
        self.hub.refresh(POLL_TIMEOUT).await;
        let state = self.hub.lock();
        predict_recovery(
            &state.view,
            &partition_to_predict(&state, &Action::HEAL_ALL),
            state.producer.as_ref(),
        )
    }

    pub(super) async fn perform(self: &Arc<Self>, action: Action) -> Result<ActionRecord, Error> {
        Ok(self.perform_together(vec![action], Leaders::Stay).await?.remove(0))
    }

    /// Performs all actions at the same moment, or none if one is invalid. They complete even if the caller is
    /// cancelled.
    pub(super) async fn perform_together(
        self: &Arc<Self>,
        actions: Vec<Action>,
        leaders: Leaders,
    ) -> Result<Vec<ActionRecord>, Error> {
        tokio::spawn(Arc::clone(self).run(actions, leaders)).await.expect("the task is never aborted")
    }

    /// Validates the actions, sends them to the nodes, and records those that were performed.
    async fn run(
        self: Arc<Self>,
        actions: Vec<Action>,
        leaders: Leaders,
    ) -> Result<Vec<ActionRecord>, Error> {
        let hub = &self.hub;
        let mut last_id = self.last_id.lock().await;
        let predictions = match leaders {
            Leaders::AreRestored => self.predict_recovery().await,
            Leaders::Stay => self.predict(&actions).await?,
        };

        let actions: Vec<Action> = actions.iter().map(|it| it.resolved(&hub.lock().view)).collect();
        notes::store(hub, notes::describe(&actions)).await;
        let time_ms = hub.now();
        let links = hub.lock().links.clone();
        let replies = join_all(actions.iter().map(|action| send_to_affected(&links, action))).await;

        // The predictions assume all actions, and go in the record of the last.
        let is_performed = |replies: &Vec<(i32, Reply<()>)>| replies.iter().any(|(_, it)| it.result.is_ok());
        let mut predictions = if replies.iter().all(is_performed) { predictions } else { Vec::new() };

        // An action is recorded if at least one node has performed it.
        let mut records = Vec::new();
        let mut last_error = None;
        for (&action, replies) in actions.iter().zip(replies) {
            let mut state = hub.lock();
            if is_performed(&replies) {
                *last_id += 1;
                let is_last = records.len() + 1 == actions.len();
                let predictions = if is_last { std::mem::take(&mut predictions) } else { Vec::new() };
                let record = ActionRecord { id: *last_id, time_ms, action, predictions };
                replace_last_action(&mut state, &record);
                records.push(record);
            }
            for (id, reply) in replies {
                let node = state.observed.nodes.entry(id).or_default();
                reply.describe(node, hub.now());
                node.process = reply.process;
                if let Err(reason) = reply.result {
                    last_error = Some(Error::Node(id, reason));
                }
            }
        }

        if let Some(error) = &last_error {
            notes::store(hub, format!("that has failed: {error}")).await;
        }
        hub.refresh(INTERVAL).await;
        match last_error {
            Some(error) => Err(error),
            None if records.is_empty() => Err(Error::NoBroker),
            None => Ok(records),
        }
    }
}

/// Sends an action to all nodes that it affects at once, and returns the id and the reply of each.
async fn send_to_affected(links: &BTreeMap<i32, Link>, action: &Action) -> Vec<(i32, Reply<()>)> {
    let affected = Vec::from_iter(links.iter().filter(|(id, _)| action.affects(**id)));
    join_all(affected.into_iter().map(|(id, link)| async move { (*id, link.act(action).await) })).await
}

/// Makes `record` the last action, and drops the previous one's pending predictions. The recording keeps only
/// the last `MAX_ACTIONS`.
fn replace_last_action(state: &mut State, record: &ActionRecord) {
    if let Some(mut previous) = state.last_action.replace(record.clone()) {
        previous.supersede();
        state.recording.set("actions", &previous.id, &previous);
    }
    state.recording.set("actions", &record.id.saturating_sub(MAX_ACTIONS), &());
}

/// Returns the key of the partition to predict for: the producer's partition if the producer runs. Otherwise
/// the watched and the busy partitions are ranked by these criteria, most important first:
///
/// 1. The action affects one of its replicas.
/// 2. The action's peer, or without a peer its node, is the leader.
/// 3. Clients write to it.
fn partition_to_predict(state: &State, action: &Action) -> String {
    if let Some(producer) = &state.producer {
        return producer.key();
    }

    let watched = state.watched().into_iter().map(|it| partition_key(&it.topic, it.partition));
    let busy = state.observed.nodes.values().flat_map(|node| node.records_per_s.keys());
    let busy: BTreeSet<&String> = busy.filter(|key| !key.starts_with("__")).collect();
    // Tuples compare field by field, which gives the order of the list above. The first best partition wins.
    let rank = |key: &String| {
        let Some(row) = state.view.partitions.get(key) else { return (false, false, false) };
        let is_involved = row.state.replicas.iter().any(|id| action.affects(*id));
        let is_led_by_target = row.state.leader == action.peer.or(action.node);
        (is_involved, is_led_by_target, busy.contains(key))
    };
    watched
        .chain(busy.iter().map(|key| key.to_string()))
        .min_by_key(|key| Reverse(rank(key)))
        .unwrap_or_default()
}
