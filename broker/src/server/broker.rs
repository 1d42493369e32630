//! Starts and stops a broker.
//!
//! Start order: log directory, history, ports, network threads, controller link, log maintenance, HTTP. The listeners
//! open once the metadata has caught up, and then the broker asks to be unfenced.
//!
//! Stop order: controlled shutdown, network threads, fetchers, controller link, log maintenance, logs and the
//! clean-shutdown marker, history, HTTP.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, SendError};
use std::thread::JoinHandle;
use std::time::Duration;

use minikafka_model::IncarnationId;
use minikafka_model::config::keys;
use minikafka_node::{
    Clock, DirLock, DirectoryReplaced, Faults, HistoryThread, HttpAccess, HttpHandler, HttpThread, IoMonitor,
    NodeSecurity, OsDisk, PanicScope, ReadyFile, Shutdown, block_on_thread, platform, spawn_named,
};
use minikafka_replication::ShutDown;
use minikafka_report::history::BROKER_FILE;
use tokio::sync::watch;

use super::components::Components;
use super::error::StartError;
use super::network::{NetworkThread, start_network};
use super::planned_stop::await_stragglers;
use super::registration::registration;
use crate::controller_link::{ControllerLink, Forwarder, LifecycleEnd, LinkParts};
use crate::diagnostics::explain::Explainer;
use crate::diagnostics::{Diagnostics, SLOW_APPEND, SurveyThread};
use crate::disk_watchdog::WatchdogThread;
use crate::event::{NodeEvent, reason_of};
use crate::fetcher::ReplicaFetcherManager;
use crate::http::BrokerHttp;
use crate::kafka::ListenerSecurity;
use crate::log_dir::StoreError;
use crate::log_maintenance::LogMaintenance;
use crate::replica_manager::ReplicaManager;
use crate::settings::{BrokerSettings, SettingsError};
use crate::status::{BrokerEpochCell, ListenerState};

/// Extra time beyond the controlled shutdown timeout, after which the broker stops regardless.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// How often a shutdown checks whether it waits for a hung disk.
const HANG_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Why a broker stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BrokerEnd {
    /// A shutdown was requested.
    Stopped,
    /// The log directory failed, registration timed out, or the metadata could not be applied.
    Failed(String),
}

/// The addresses that a broker is bound to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerAddresses {
    /// The Kafka listeners, by name.
    pub listeners: BTreeMap<String, SocketAddr>,
    /// The HTTP address, if the broker runs its own HTTP server.
    pub http: Option<SocketAddr>,
}

/// A running broker. One process may run several.
#[derive(Debug)]
pub struct Broker {
    addresses: BrokerAddresses,
    settings: Arc<BrokerSettings>,
    replicas: Arc<ReplicaManager>,
    diagnostics: Arc<Diagnostics>,
    explainer: Explainer,
    maintenance: LogMaintenance,
    http_handler: Arc<BrokerHttp>,
    fetchers: Arc<ReplicaFetcherManager>,
    /// The broker epoch of the current registration, for the clean-shutdown marker.
    epoch: Arc<BrokerEpochCell>,
    link: ControllerLink,
    network: JoinHandle<()>,
    listener_state: watch::Receiver<ListenerState>,
    maintenance_thread: JoinHandle<()>,
    watchdog: WatchdogThread,
    /// The thread that counts the `*-stray` directories in the log directory.
    stray_survey: SurveyThread,
    /// `None` if the broker runs no HTTP server of its own.
    http: Option<HttpThread>,
    history: HistoryThread,
    /// The log directory, as it was locked.
    disk: OsDisk,
    /// Keeps other processes out of the log directory until the broker is dropped.
    _dir_lock: Option<DirLock>,
    /// Stops the network threads.
    stop_network: Shutdown,
    /// Stops log maintenance and HTTP.
    stop_background: Shutdown,
    /// Requested when the controlled shutdown begins. It stops no thread: HTTP and `explain` only report it.
    stopping: Shutdown,
    /// Records a panic on any thread of this broker.
    panics: PanicScope,
}

impl Broker {
    /// Starts a broker and returns once its ports are bound. Use [`Broker::wait_ready`] to wait until it
    /// serves requests.
    ///
    /// # Errors
    /// Returns an error if the security settings are invalid, or if the log directory, a port, the ready file
    /// or a thread is unavailable.
    pub fn start(settings: BrokerSettings) -> Result<Broker, StartError> {
        platform::raise_open_file_limit();
        let panics = PanicScope::current_or_new();
        let _entered = panics.enter();
        let clock = Clock::new();
        let settings = Arc::new(settings);

        let security =
            NodeSecurity::load(&settings.config).map_err(|error| SettingsError(error.to_string()))?;
        minikafka_node::warn_if_exposed(&settings.config);
        let secured = ListenerSecurity::load_all(&settings)?;
        // A successor is a broker that has registered with this id from another log directory. The operator
        // may let this broker take the id back: from the successors whose directories `forced_over` lists, or
        // from any successor with a `force-registration` file (`is_forced`).
        let forced_over = minikafka_node::forced_over(&settings.config)?;

        set_initial_faults(&settings)?;
        let io = IoMonitor::with_faults(SLOW_APPEND, Arc::clone(&settings.fault_table));
        let (disk, dir_lock) = crate::log_dir::lock(&settings)?;
        let logs = crate::log_dir::open(&settings, &disk, Arc::clone(&io), clock.mono())?;
        let incarnation = IncarnationId::starting_at(clock.wall(), rand::random());
        logs.store_incarnation(incarnation).map_err(StoreError::from)?;
        let is_forced = minikafka_node::take_forced_registration(&disk, &settings.log_dir)?;

        // The TLS key and trust stores, which dynamic settings can replace.
        let stores = secured.values().filter_map(ListenerSecurity::stores).chain(security.brokers.stores());
        let components = Components::new(
            Arc::clone(&settings),
            security.clone(),
            stores.collect(),
            clock,
            Arc::new(logs),
            io,
        );

        let Diagnostics { events, memories, .. } = &*components.diagnostics;
        let memories = Arc::clone(memories);
        let history = events.history().open(disk.clone(), settings.log_dir.join(BROKER_FILE), Some(memories));

        // The ports are bound here, but the listeners open only once the controller link sets `caught_up`.
        let (forwarder, forwards) = Forwarder::pair(settings.request_timeout);
        let producer_ids = Arc::clone(&components.producer_ids);
        let stop_network = Shutdown::new();
        let stop_background = Shutdown::new();
        let stopping = components.stopping.clone();
        let dispatch = Arc::new(components.kafka_apis(forwarder.clone(), Arc::clone(&producer_ids)));
        let (caught_up, metadata_ready) = watch::channel(false);
        let NetworkThread { thread: network, listeners, listener_state } =
            start_network(&components, secured, dispatch, metadata_ready, &stop_network)?;

        // The link starts after the ports are bound, because the registration advertises them.
        let is_creating_topics = watch::Sender::new(false);
        let link = ControllerLink::start(LinkParts {
            controllers: components.controllers(),
            publisher: Arc::new(components.metadata_publisher()),
            registration: registration(
                &settings,
                components.logs.identity(),
                &listeners,
                is_forced,
                forced_over,
                incarnation,
            ),
            settings: Arc::clone(&components.settings),
            replicas: Arc::clone(&components.replicas),
            diagnostics: Arc::clone(&components.diagnostics),
            epoch: Arc::clone(&components.epoch),
            gate: Arc::clone(&components.gate),
            fetchers: Arc::clone(&components.fetchers),
            clock,
            producer_ids,
            forwarder,
            forwards,
            caught_up,
            is_creating_topics: is_creating_topics.clone(),
            listener_state: listener_state.clone(),
        })?;

        let http_handler =
            Arc::new(components.http_handler(link.unfenced.clone(), is_creating_topics.subscribe()));
        let maintenance = components.log_maintenance();
        let task = maintenance.clone().run(stop_background.clone());
        let maintenance_thread = block_on_thread("log-maintenance", move || task)?;
        let watchdog = components.disk_watchdog(disk.clone()).start()?;
        let stray_survey = components.diagnostics.strays.start_surveys(settings.log_dir.clone())?;

        let explainer = components.explainer();
        let Components { replicas, diagnostics, fetchers, epoch, .. } = components;
        let mut broker = Broker {
            addresses: BrokerAddresses { listeners, http: None },
            explainer,
            settings,
            replicas,
            diagnostics,
            maintenance,
            http_handler,
            fetchers,
            epoch,
            link,
            network,
            listener_state,
            maintenance_thread,
            watchdog,
            stray_survey,
            http: None,
            history,
            disk,
            _dir_lock: dir_lock,
            stop_network,
            stop_background,
            stopping,
            panics,
        };

        // The logs may be open by now, so they are closed before a failure releases the directory's lock.
        if let Err(error) = broker.finish_start(security.http) {
            broker.stop();
            return Err(error);
        }
        Ok(broker)
    }

    /// Starts the HTTP server, and writes the ready file with all bound addresses.
    fn finish_start(&mut self, access: HttpAccess) -> Result<(), StartError> {
        self.http =
            start_http(&self.settings, access, Arc::clone(&self.http_handler), &self.stop_background)?;
        self.addresses.http = self.http.as_ref().map(|http| http.address);
        write_ready_file(&self.disk, &self.settings, &self.addresses)
    }

    /// Returns the bound addresses.
    pub fn addresses(&self) -> &BrokerAddresses {
        &self.addresses
    }

    /// Returns the HTTP handler, for a process that serves several roles from one HTTP server.
    pub fn surface(&self) -> Arc<dyn HttpHandler> {
        Arc::clone(&self.http_handler) as Arc<dyn HttpHandler>
    }

    /// Returns the fault injection table.
    pub fn faults(&self) -> Arc<Faults> {
        Arc::clone(&self.settings.fault_table)
    }

    /// Waits until the controller has unfenced this broker.
    ///
    /// # Errors
    /// Returns the reason if the broker fails first.
    pub async fn wait_ready(&self) -> Result<(), String> {
        let mut unfenced = self.link.unfenced.clone();
        tokio::select! {
            biased;
            why = self.failed() => Err(why),
            ready = unfenced.wait_for(|unfenced| *unfenced) => match ready {
                Ok(_) => Ok(()),
                Err(_) => Err("the controller link has stopped".to_owned()),
            },
        }
    }

    /// Waits for a fatal error and returns it. After a panic the broker has already stopped serving.
    pub async fn failed(&self) -> String {
        let mut end = self.link.end.clone();
        let mut broken = self.link.broken.clone();
        let mut listeners = self.listener_state.clone();

        tokio::select! {
            biased;
            panic = self.panics.wait() => panic,
            error = self.replicas.wait_for_directory_failure() => {
                format!("the log directory is offline and the broker has no other: {error}")
            }
            Ok(why) = broken.wait_for(Option::is_some) => why.clone().unwrap_or_default(),
            Ok(state) = listeners.wait_for(|state| matches!(state, ListenerState::Failed(_))) => {
                let ListenerState::Failed(why) = &*state else {
                    unreachable!("the wait ends only for listeners that have failed");
                };
                why.clone()
            }
            Ok(end) = end.wait_for(|end| matches!(end, Some(LifecycleEnd::GiveUp(_)))) => {
                let Some(LifecycleEnd::GiveUp(last_error)) = *end else {
                    unreachable!("the wait ends only for a registration that was given up");
                };
                format!(
                    "no controller accepted the registration within {:?} \
                     (initial.broker.registration.timeout.ms); last error: {}{}",
                    self.settings.registration_timeout,
                    reason_of(last_error),
                    self.epoch.refused().map(|why| format!(": {why}")).unwrap_or_default()
                )
            }
        }
    }

    /// The log directory, as it was locked.
    pub fn disk(&self) -> &OsDisk {
        &self.disk
    }

    /// Waits until `log.dirs` names another directory than the one that the broker uses. It should then shut down.
    pub async fn directory_replaced(&self) -> DirectoryReplaced {
        self.disk.replaced().await
    }

    /// Hands over leadership and ISR membership, subject to a timeout. The broker keeps serving requests.
    pub async fn controlled_shutdown(&self) {
        self.stopping.request();
        if !self.settings.controlled_shutdown {
            return;
        }

        tracing::info!("Starting controlled shutdown");
        // Slow followers that leaders hold out of an ISR get a chance to rejoin before this broker leaves.
        await_stragglers(&self.explainer).await;
        self.link.shut_down();

        let mut end = self.link.end.clone();
        let mut broken = self.link.broken.clone();
        let max_wait = self.settings.shutdown_timeout + SHUTDOWN_GRACE;
        let ended = tokio::select! {
            ended = tokio::time::timeout(max_wait, end.wait_for(Option::is_some)) => ended,
            Ok(_) = broken.wait_for(Option::is_some) => return,
        };

        // There is no outcome if the wait has timed out, or if the controller link has stopped without one.
        let outcome = ended.ok().and_then(Result::ok).and_then(|end| *end);
        let reason = match outcome {
            Some(LifecycleEnd::ShutDown(ShutDown::Granted)) => {
                "Controlled shutdown request returned successfully"
            }
            Some(LifecycleEnd::ShutDown(ShutDown::NotRegistered)) => "the broker was not registered",
            Some(LifecycleEnd::ShutDown(ShutDown::NoController)) => {
                "no controller responded; stopping without handing over leadership"
            }
            Some(LifecycleEnd::ShutDown(ShutDown::TimedOut)) | Some(LifecycleEnd::GiveUp(_)) | None => {
                "timed out; stopping without handing over leadership"
            }
        };
        self.diagnostics.emit(NodeEvent::Shutdown { reason: reason.to_owned() });
    }

    /// Stops the broker. Blocks until every thread has exited and the logs are closed. If a disk operation
    /// hangs, it returns earlier, and the shutdown continues in the background.
    pub fn stop(self) {
        let hangs = Arc::clone(&self.replicas.hangs);

        // The broker is sent to the thread instead of moved into its closure, so that it comes back if the
        // thread cannot be started. Nothing is sent on `running`: the thread's end disconnects it.
        let (sender, receiver) = mpsc::channel();
        let (running, stopped) = mpsc::channel::<()>();
        drop(spawn_named("shutdown", move || {
            let _running = running;
            receiver.recv().map(Broker::stop_in_order)
        }));
        if let Err(SendError(broker)) = sender.send(self) {
            // The system has no thread to spare, so the broker stops on this one.
            return broker.stop_in_order();
        }

        while stopped.recv_timeout(HANG_CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if let Some(operation) = &hangs.load().oldest {
                return tracing::error!("Cannot close the logs: {operation}. The next start recovers them");
            }
        }
    }

    /// Stops the threads that use the logs, then closes the logs, and waits for the HTTP server last.
    fn stop_in_order(self) {
        let Broker {
            fetchers,
            epoch,
            link,
            network,
            maintenance_thread,
            http,
            stop_network,
            stop_background,
            ..
        } = self;

        stop_network.request();
        join("network", network);
        fetchers.stop();
        link.stop();

        stop_background.request();
        join("log-maintenance", maintenance_thread);
        self.watchdog.stop();

        // After a panic the state in memory is not trusted: the next start recovers as after a crash.
        if self.panics.message().is_none() {
            self.maintenance.close_logs(epoch.get());
            if !self.http_handler.logs.has_failed() {
                self.history.stop();
            }
        }

        self.stray_survey.stop();
        if let Some(http) = http {
            http.join();
        }
        tracing::info!("[BrokerServer id={}] shut down completed", self.settings.id);
    }
}

fn join(name: &str, thread: JoinHandle<()>) {
    if thread.join().is_err() {
        tracing::error!("the thread {name} has panicked");
    }
}

/// Starts the broker's own HTTP server, if an address is configured for it.
fn start_http(
    settings: &BrokerSettings,
    access: HttpAccess,
    handler: Arc<BrokerHttp>,
    stop: &Shutdown,
) -> Result<Option<HttpThread>, StartError> {
    let Some(address) = &settings.http else { return Ok(None) };
    // The routes that inject faults are served only if the settings enable them.
    let faults = settings.faults.then(|| Arc::clone(&settings.fault_table));
    Ok(Some(HttpThread::start(address, access, handler, faults, stop.clone())?))
}

/// Injects the faults of `minikafka.lab.faults.initial`.
fn set_initial_faults(settings: &BrokerSettings) -> Result<(), SettingsError> {
    let key = keys::MINIKAFKA_LAB_FAULTS_INITIAL;
    let Some(json) = settings.config.get(key) else { return Ok(()) };
    let invalid = |why: String| SettingsError(format!("{}: {why}", key.name()));
    if !settings.faults {
        return Err(invalid(format!("needs {}=true", keys::MINIKAFKA_LAB_FAULTS_ENABLE.name())));
    }

    let faults: Vec<_> = serde_json::from_str(json).map_err(|error| invalid(error.to_string()))?;
    faults.into_iter().try_for_each(|fault| settings.fault_table.set(fault).map(drop).map_err(invalid))
}

/// Writes the process id and the bound addresses to the ready file, if one is configured.
fn write_ready_file(
    disk: &OsDisk,
    settings: &BrokerSettings,
    addresses: &BrokerAddresses,
) -> Result<(), StartError> {
    let Some(path) = &settings.ready_file else { return Ok(()) };
    let listeners = addresses.listeners.iter().map(|(name, at)| (name.clone(), at.to_string())).collect();
    let file = ReadyFile {
        role: "broker".to_owned(),
        id: settings.id.0,
        pid: std::process::id(),
        listeners,
        http: addresses.http.map(|at| at.to_string()),
    };
    Ok(file.write(disk, path)?)
}
