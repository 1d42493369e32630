//! Waits for a healthy cluster, restarts nodes one by one, and restores the preferred leaders.

use std::sync::Arc;
use std::time::Duration;

use minikafka_client::ElectionType;
use minikafka_lab::{ActionKind, View};
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use super::actions::{Actions, Leaders};
use crate::agent::POLL_TIMEOUT;
use crate::error::Error;
use crate::hub::Hub;

/// How long the cluster may take to become healthy, after healing or after one restart.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout while a node lacks disk space or file descriptors. It is shorter, because no action of the lab
/// ends such a shortage.
const SHORTAGE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs one recovery at a time. A recovery outlives a cancelled caller, but the user's next action aborts it.
pub(super) struct Recovery {
    hub: Arc<Hub>,
    actions: Arc<Actions>,
    task: Mutex<Option<AbortHandle>>,
}

impl Recovery {
    pub(super) fn new(hub: Arc<Hub>, actions: Arc<Actions>) -> Self {
        Self { hub, actions, task: Mutex::default() }
    }

    pub(super) fn cancel(&self) {
        self.task.lock().take().iter().for_each(AbortHandle::abort);
    }

    /// Spawns a task that restarts `nodes` and restores the leaders. The future only awaits its result.
    /// `predicted` is what the predictions of the last action assume.
    pub(super) fn start(
        &self,
        nodes: Vec<i32>,
        predicted: Leaders,
    ) -> impl Future<Output = Result<(), Error>> + use<> {
        self.cancel();
        let (hub, actions) = (Arc::clone(&self.hub), Arc::clone(&self.actions));
        let task = self.hub.spawn(async move {
            restart(&hub, &actions, &nodes).await?;
            restore_leaders(&hub, predicted).await
        });
        *self.task.lock() = Some(task.abort_handle());
        let cancelled = || Err(Error::Conflict("another action of the lab came in between".to_owned()));
        async move { task.await.ok().flatten().unwrap_or_else(cancelled) }
    }
}

/// Restarts `nodes` in order, each as soon as the cluster is healthy.
async fn restart(hub: &Hub, actions: &Arc<Actions>, nodes: &[i32]) -> Result<(), Error> {
    // Predicting validates the action, so an unknown node fails before any other is restarted.
    for &id in nodes {
        actions.predict(&[ActionKind::Restart.on(id)]).await?;
    }

    for &id in nodes {
        wait_until_healthy(hub).await?;
        let old = hub.lock().view.nodes[&id].pid;
        actions.perform(ActionKind::Restart.on(id)).await?;
        wait_until(hub, |view| (view.nodes[&id].pid == old).then(|| format!("node {id} has not restarted")))
            .await?;
    }
    Ok(())
}

/// Runs preferred leader elections until every partition is led by its first replica.
async fn restore_leaders(hub: &Hub, predicted: Leaders) -> Result<(), Error> {
    let misplaced = |view: &View| {
        let mut rows = view.partitions.iter();
        let (key, _) = rows.find(|(_, it)| it.state.leader != it.state.replicas.first().copied())?;
        Some(format!("{key} is not led by its preferred replica"))
    };
    wait_until_healthy(hub).await?;
    if misplaced(&hub.lock().view).is_none() {
        return Ok(());
    }
    if matches!(predicted, Leaders::Stay) {
        hub.lock().last_action.iter_mut().for_each(|action| action.supersede());
    }

    let deadline = Instant::now() + TIMEOUT;
    loop {
        // One request elects a limited number of leaders, and a replica may leave its ISR in between.
        let elected = hub.admin()?.elect_leaders(ElectionType::Preferred, None).await;
        wait_until_healthy(hub).await?;
        match misplaced(&hub.lock().view) {
            None => return Ok(()),
            Some(problem) if Instant::now() > deadline => {
                return Err(
                    elected.map_or_else(Error::from, |_| Error::Unhealthy(TIMEOUT.as_secs(), problem))
                );
            }
            Some(_) => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn wait_until_healthy(hub: &Hub) -> Result<(), Error> {
    let timeout = |view: &View| {
        if view.nodes.values().any(|node| node.shortage.is_some()) { SHORTAGE_TIMEOUT } else { TIMEOUT }
    };
    poll(hub, timeout, |view| view.health.problem.clone()).await
}

/// Polls the nodes until `problem` returns `None`. After `TIMEOUT`, fails with the last problem.
pub(super) async fn wait_until(hub: &Hub, problem: impl Fn(&View) -> Option<String>) -> Result<(), Error> {
    poll(hub, |_| TIMEOUT, problem).await
}

/// Like [`wait_until`], with a timeout that depends on the latest view.
async fn poll(
    hub: &Hub,
    timeout: impl Fn(&View) -> Duration,
    problem: impl Fn(&View) -> Option<String>,
) -> Result<(), Error> {
    let started = Instant::now();
    loop {
        hub.refresh(POLL_TIMEOUT).await;
        let Some(problem) = problem(&hub.lock().view) else { return Ok(()) };

        let timeout = timeout(&hub.lock().view);
        if started.elapsed() > timeout {
            return Err(Error::Unhealthy(timeout.as_secs(), problem));
        }
        sleep(POLL_INTERVAL).await;
    }
}
