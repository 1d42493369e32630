//! Performs actions, one at a time, and records them with their predictions.

use std::sync::Arc;

use futures::future::join_all;
use minikafka_lab::{Action, ActionRecord, Prediction, predict};
use minikafka_watch::partition_key;
use tokio::sync::Mutex;

use crate::agent::POLL_TIMEOUT;
use crate::error::Error;
use crate::hub::{Hub, INTERVAL, State};

const MAX_ACTIONS: u64 = 20;

pub(crate) struct Actions {
    hub: Arc<Hub>,
    /// Locked for the duration of an action.
    last_id: Mutex<u64>,
}

impl Actions {
    pub(super) fn new(hub: Arc<Hub>) -> Arc<Self> {
        Arc::new(Self { hub, last_id: Mutex::new(0) })
    }

    pub(crate) async fn predict(&self, action: &Action) -> Result<Vec<Prediction>, Error> {
        self.hub.refresh(POLL_TIMEOUT).await;
        let state = self.hub.lock();
        action.validate(&state.view)?;
        Ok(predict(&state.view, action, &subject(&state, action), state.producer.as_ref()))
    }

    /// The action completes even if the caller is cancelled.
    pub(super) async fn perform(self: &Arc<Self>, action: Action) -> Result<ActionRecord, Error> {
        tokio::spawn(Arc::clone(self).run(action)).await.expect("the task is never aborted")
    }

    async fn run(self: Arc<Self>, action: Action) -> Result<ActionRecord, Error> {
        let (hub, mut last_id) = (&self.hub, self.last_id.lock().await);
        let predictions = self.predict(&action).await?;
        let record = ActionRecord { id: *last_id + 1, time_ms: hub.now(), action, predictions };
        let mut links = hub.lock().links.clone();
        links.retain(|id, _| action.affects(*id));
        let replies = join_all(links.values().map(|link| link.act(&action))).await;
        let mut errors = Vec::new();
        for (&id, reply) in links.keys().zip(replies) {
            hub.lock().observed.nodes.entry(id).or_default().process = reply.process;
            errors.extend(reply.result.err().map(|reason| Error::Node(id, reason)));
        }
        if errors.len() < links.len() {
            *last_id = record.id;
            let mut state = hub.lock();
            if let Some(mut previous) = state.last_action.replace(record.clone()) {
                previous.supersede();
                state.recording.set("actions", &previous.id, &previous);
            }
            state.recording.set("actions", &record.id.saturating_sub(MAX_ACTIONS), &());
        }
        hub.refresh(INTERVAL).await;
        errors.pop().map_or(Ok(record), Err)
    }
}

/// The partition to predict: the producer's, or else a watched one, preferably one that the action involves.
fn subject(state: &State, action: &Action) -> String {
    let watched = state.watched().into_iter().map(|it| partition_key(&it.topic, it.partition));
    let rank = |key: &String| {
        let Some(row) = state.view.partitions.get(key) else { return (true, true) };
        (
            !row.state.replicas.iter().any(|id| action.affects(*id)),
            row.state.leader != action.peer.or(action.node),
        )
    };
    state.producer.as_ref().map(|it| it.key()).or_else(|| watched.min_by_key(rank)).unwrap_or_default()
}
