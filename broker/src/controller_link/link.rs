//! The controller link: the thread that runs all communication with the controllers, with one task per job.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;

use minikafka_model::config::keys;
use minikafka_node::{Clock, block_on_thread};
use tokio::sync::{mpsc, watch};
use tokio::task::{LocalSet, spawn_local};

use super::alter_partition;
use super::controllers::Controllers;
use super::forwarder::{ForwardQueue, Forwarder, forward_all};
use super::initial_topics::create_initial_topics;
use super::lifecycle::{LifecycleEnd, LifecycleManager, LifecycleOutputs, Registration};
use super::metadata_loader::{LoadError, MetadataLoader};
use super::producer_ids::{ProducerIds, fetch_blocks};
use super::reachability::report_unreachable;
use crate::diagnostics::Diagnostics;
use crate::fetcher::ReplicaFetcherManager;
use crate::metadata_publisher::MetadataPublisher;
use crate::replica_manager::ReplicaManager;
use crate::response_gate::ResponseGate;
use crate::settings::BrokerSettings;
use crate::status::{BrokerEpochCell, ListenerState};

/// The components that the link distributes to its tasks.
pub(crate) struct LinkParts {
    pub(crate) controllers: Controllers,
    pub(crate) settings: Arc<BrokerSettings>,
    pub(crate) clock: Clock,
    pub(crate) publisher: Arc<MetadataPublisher>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) diagnostics: Arc<Diagnostics>,
    pub(crate) registration: Registration,
    pub(crate) epoch: Arc<BrokerEpochCell>,
    pub(crate) gate: Arc<ResponseGate>,
    pub(crate) producer_ids: Arc<ProducerIds>,
    pub(crate) forwarder: Forwarder,
    pub(crate) forwards: ForwardQueue,
    pub(crate) fetchers: Arc<ReplicaFetcherManager>,
    /// Set once the metadata has caught up, so that the listeners may open.
    pub(crate) caught_up: watch::Sender<bool>,
    /// Set until each topic of `minikafka.create.topics` has been tried.
    pub(crate) is_creating_topics: watch::Sender<bool>,
    /// The broker asks to be unfenced only after the listeners are open.
    pub(crate) listener_state: watch::Receiver<ListenerState>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Command {
    /// Hand over leadership and ISR membership.
    ShutDown,
    /// Stop the thread.
    Stop,
}

/// A handle to the link thread.
#[derive(Debug)]
pub(crate) struct ControllerLink {
    commands: mpsc::Sender<Command>,
    /// Whether the controller has unfenced this broker.
    pub(crate) unfenced: watch::Receiver<bool>,
    /// Set when the lifecycle ends.
    pub(crate) end: watch::Receiver<Option<LifecycleEnd>>,
    /// Set when the metadata cannot be loaded or another process has taken over.
    pub(crate) broken: watch::Receiver<Option<String>>,
    thread: JoinHandle<()>,
}

impl ControllerLink {
    /// Starts the thread, which registers the broker and loads the metadata. Fails if no thread can be
    /// spawned.
    pub(crate) fn start(parts: LinkParts) -> io::Result<ControllerLink> {
        // The queue has space for one `ShutDown` and one `Stop`.
        let (commands, receiver) = mpsc::channel(2);
        let (unfenced_sender, unfenced) = watch::channel(false);
        let (end_sender, end) = watch::channel(None);
        let (broken_sender, broken) = watch::channel(None);

        let thread = block_on_thread("controller-link", move || async move {
            let tasks = LocalSet::new();
            tasks.run_until(run(parts, receiver, unfenced_sender, end_sender, broken_sender)).await;
        })?;
        Ok(ControllerLink { commands, unfenced, end, broken, thread })
    }

    /// Starts a controlled shutdown. The result appears in the `end` field.
    pub(crate) fn shut_down(&self) {
        // Sending fails only if the link is already stopping.
        let _stopping = self.commands.try_send(Command::ShutDown);
    }

    /// Stops the thread and waits for it.
    pub(crate) fn stop(self) {
        let _ended_already = self.commands.try_send(Command::Stop);
        if self.thread.join().is_err() {
            tracing::error!("the controller link thread panicked");
        }
    }
}

/// Spawns the link's tasks, and then handles commands until the link is stopped.
async fn run(
    parts: LinkParts,
    mut commands: mpsc::Receiver<Command>,
    unfenced: watch::Sender<bool>,
    end: watch::Sender<Option<LifecycleEnd>>,
    broken: watch::Sender<Option<String>>,
) {
    let LinkParts {
        controllers,
        settings,
        clock,
        publisher,
        replicas,
        diagnostics,
        registration,
        epoch,
        gate,
        producer_ids,
        forwarder,
        forwards,
        fetchers,
        caught_up,
        is_creating_topics,
        mut listener_state,
    } = parts;

    if let Some(list) = settings.config.get(keys::MINIKAFKA_CREATE_TOPICS) {
        is_creating_topics.send_replace(true);
        let metadata = Arc::clone(&publisher.metadata);
        spawn_local(create_initial_topics(
            list.to_owned(),
            Arc::clone(&settings),
            forwarder,
            metadata,
            unfenced.subscribe(),
            is_creating_topics,
        ));
    }

    // Register and send heartbeats.
    let controllers = Arc::new(controllers);
    let lifecycle = LifecycleManager::new(
        registration,
        Arc::clone(&controllers),
        &settings,
        clock,
        Arc::clone(&diagnostics),
        Arc::clone(&replicas),
        LifecycleOutputs { epoch: Arc::clone(&epoch), gate, unfenced, end, broken },
    );
    spawn_local({
        let lifecycle = Rc::clone(&lifecycle);
        async move { lifecycle.run().await }
    });

    // Ask to be unfenced once the listeners are open.
    spawn_local({
        let lifecycle = Rc::clone(&lifecycle);
        async move {
            if listener_state.wait_for(|state| *state == ListenerState::Open).await.is_ok() {
                lifecycle.ready();
            }
        }
    });

    // Watch for controllers that belong to a second cluster, and for an unreachable active controller.
    spawn_local({
        let lifecycle = Rc::clone(&lifecycle);
        let controllers = Arc::clone(&controllers);
        async move { lifecycle.fail(controllers.second_cluster.taken_over().await) }
    });
    spawn_local(report_unreachable(
        Arc::clone(&controllers),
        Arc::clone(&publisher.metadata),
        settings.session_timeout,
        lifecycle.is_waiting.subscribe(),
    ));

    // Do the work that the broker's other threads queue.
    spawn_local(forward_all(forwards, Arc::clone(&controllers), Arc::clone(&diagnostics)));
    spawn_local(fetch_blocks(producer_ids, Arc::clone(&controllers), Arc::clone(&epoch)));
    spawn_local(alter_partition::send_all(clock, replicas, Arc::clone(&controllers), epoch));
    spawn_local(fetchers.apply_updates());

    // Load the metadata. The loader returns only with an error that is fatal to the broker.
    let faults = Arc::clone(&settings.fault_table);
    let loader = MetadataLoader::new(
        clock,
        publisher,
        diagnostics,
        faults,
        controllers,
        Rc::clone(&lifecycle),
        caught_up,
    );
    spawn_local(loader.confirmations());
    let loader = spawn_local({
        let lifecycle = Rc::clone(&lifecycle);
        async move {
            let reason = match loader.follow().await {
                LoadError::Replaced(replaced) => replaced.to_string(),
                error => format!("cannot load the cluster metadata: {error}"),
            };
            lifecycle.fail(reason);
        }
    });

    while let Some(command) = commands.recv().await {
        match command {
            Command::ShutDown => lifecycle.shut_down(),
            Command::Stop => break,
        }
    }
    loader.abort();
}
