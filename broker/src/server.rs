//! The one place that builds a broker, with its start order and its stop order as two lists.
//!
//! Start: data directory (lock, identity, recovery), ports, front door (Kafka, gRPC, alarms), link to the controllers, HTTP, janitor; clients and peers are let in
//! once the metadata is there, and then the controllers are asked to unfence the broker.
//! Stop: controlled shutdown, front door, fetchers, link, janitor, logs and clean-shutdown marker, HTTP.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use minikafka_metadata::Image;
use minikafka_model::{IncarnationId, Uuid};
use minikafka_node::{
    Clock, DirLock, EventRing, Faults, HttpStartError, HttpThread, PanicScope, ReadyFile, ReadyFileError,
    Shutdown, Surface, block_on_thread, block_on_threads, platform,
};
use minikafka_proto::cluster::Listener;
use minikafka_replication::ShutDown;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::controller_link::{
    BrokerEpochCell, Controllers, Forwarder, LifeEnd, Link, LinkParts, ProducerIds, Registration, Voter,
};
use crate::event::{Event, NodeEvent, reason_of};
use crate::fetcher::{FetcherPool, Identity};
use crate::kafka::{Acceptor, BindError, BoundListener, Dispatch, Doors, FetchSessions, accept_all};
use crate::log_dir::StoreError;
use crate::rpc::{CONNECTIONS, ReplicaDoor, serve_grpc};
use crate::service::Service;
use crate::settings::{BrokerSettings, SettingsError};
use crate::surface::BrokerSurface;
use crate::witness::BrokerWitness;

/// The longest that the alarm clock sleeps without an alarm.
const NO_ALARM: Duration = Duration::from_secs(3600);
/// What a controlled shutdown may take over its own limit before the stop goes on without it.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// Why a broker does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A listener.
    #[error("{0}")]
    Bind(String),
    /// HTTP, or the fault hook.
    #[error(transparent)]
    Http(#[from] HttpStartError),
    /// A configuration that fits no broker.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// The ready file.
    #[error(transparent)]
    ReadyFile(#[from] ReadyFileError),
    /// The operating system gives no more threads, files or sockets.
    #[error("the broker cannot start: {0}")]
    System(#[from] io::Error),
}

impl From<BindError> for StartError {
    fn from(error: BindError) -> StartError {
        StartError::Bind(error.to_string())
    }
}

/// How a broker's life ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BrokerEnd {
    /// It was asked to.
    Stopped,
    /// It cannot go on: the log directory failed, the controllers did not take it, or the metadata cannot be followed.
    Failed(String),
}

/// Where a broker listens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerAddresses {
    /// Each listener by its name.
    pub listeners: BTreeMap<String, SocketAddr>,
    /// HTTP, if it has its own.
    pub http: Option<SocketAddr>,
}

/// A running broker. Several may live in one process.
#[derive(Debug)]
pub struct Broker {
    addresses: BrokerAddresses,
    service: Arc<Service>,
    surface: Arc<BrokerSurface>,
    fetchers: Arc<FetcherPool>,
    epoch: Arc<BrokerEpochCell>,
    link: Link,
    front: JoinHandle<()>,
    doors: watch::Receiver<Doors>,
    janitor: JoinHandle<()>,
    http: Option<HttpThread>,
    _dir_lock: Option<DirLock>,
    /// Ends the front door; ends the janitor and HTTP.
    stop_front: Shutdown,
    stop_rest: Shutdown,
    stopping: Shutdown,
    panics: PanicScope,
}

impl Broker {
    /// Starts a broker: returns once it has its ports and has begun to register. Whether it serves shows in [`Broker::wait_ready`].
    ///
    /// # Errors
    /// What does not fit, with its name.
    pub fn start(settings: BrokerSettings) -> Result<Broker, StartError> {
        platform::raise_open_file_limit();
        let panics = PanicScope::current_or_new();
        let _entered = panics.enter();
        let clock = Clock::new();
        let settings = Arc::new(settings);
        let (logs, dir_lock) = crate::log_dir::open(&settings, clock.mono())?;
        let identity = logs.identity().clone();
        let events = Arc::new(EventRing::new(EventRing::<Event>::CAPACITY, settings.event_order.clone()));
        let faults = Arc::clone(&settings.fault_table);
        let image = Image::empty(identity.cluster.clone());
        let service =
            Arc::new(Service::new(Arc::clone(&settings), clock, image, events, Arc::clone(&faults), logs));

        let epoch = Arc::new(BrokerEpochCell::default());
        let fetcher_identity = Identity {
            cluster: identity.cluster.clone(),
            directory: identity.directory,
            epoch: Arc::clone(&epoch),
        };
        let fetchers = Arc::new(FetcherPool::new(Arc::clone(&service), fetcher_identity));
        let (forwarder, forwards) = Forwarder::pair(settings.request_timeout);
        let producer_ids = Arc::new(ProducerIds::default());
        let (stop_front, stop_rest, stopping) = (Shutdown::new(), Shutdown::new(), Shutdown::new());
        let sessions = Arc::new(FetchSessions::new(settings.fetch_session_slots));
        let dispatch = Arc::new(Dispatch {
            service: Arc::clone(&service),
            sessions: Arc::clone(&sessions),
            forwarder,
            producer_ids: Arc::clone(&producer_ids),
        });
        let witness = BrokerWitness { service: Arc::clone(&service), fetchers: Arc::clone(&fetchers) };
        let (caught_up, welcome) = watch::channel(false);
        let Front { thread: front, listeners, doors } =
            start_front(&settings, &witness, dispatch, welcome, &stop_front)?;
        let voters = settings.controllers.iter();
        let controllers = Controllers::new(
            voters.map(|it| Voter { id: it.id, address: it.address.clone() }).collect(),
            &identity.cluster,
            settings.id,
            identity.directory,
            faults,
        );
        let registration = Registration {
            incarnation: incarnation(),
            listeners: advertised(&settings, &listeners),
            rack: settings.rack.clone(),
            directory: identity.directory,
            previous_epoch: identity.previous_epoch,
        };
        let link = Link::start(LinkParts {
            controllers,
            service: Arc::clone(&service),
            registration,
            epoch: Arc::clone(&epoch),
            producer_ids,
            forwards,
            fetchers: Arc::clone(&fetchers),
            caught_up,
            doors: doors.clone(),
        })?;
        let surface = Arc::new(BrokerSurface {
            service: Arc::clone(&service),
            fetchers: Arc::clone(&fetchers),
            witness,
            sessions,
            registered: Arc::clone(&epoch),
            unfenced: link.unfenced.clone(),
            stopping: stopping.clone(),
        });
        let http = start_http(&settings, &surface, &service, &stop_rest)?;
        let janitor = start_janitor(&service, &stop_rest)?;
        let addresses = BrokerAddresses { listeners, http: http.as_ref().map(|it| it.address) };
        write_ready_file(&settings, &addresses)?;
        Ok(Broker {
            addresses,
            service,
            surface,
            fetchers,
            epoch,
            link,
            front,
            doors,
            janitor,
            http,
            _dir_lock: dir_lock,
            stop_front,
            stop_rest,
            stopping,
            panics,
        })
    }

    /// Where it listens.
    pub fn addresses(&self) -> &BrokerAddresses {
        &self.addresses
    }

    /// What it shows over HTTP, for a process that serves HTTP for several roles.
    pub fn surface(&self) -> Arc<dyn Surface> {
        Arc::clone(&self.surface) as Arc<dyn Surface>
    }

    /// Its faults of the lab.
    pub fn faults(&self) -> Arc<Faults> {
        Arc::clone(&self.service.faults)
    }

    /// Completes once the controllers have unfenced this broker, or it has ended (then with the reason).
    ///
    /// # Errors
    /// Why it will not become ready.
    pub async fn wait_ready(&self) -> Result<(), String> {
        let mut unfenced = self.link.unfenced.clone();
        tokio::select! {
            biased;
            why = self.failed() => Err(why),
            ready = unfenced.wait_for(|unfenced| *unfenced) => match ready {
                Ok(_) => Ok(()),
                Err(_) => Err("the link to the controllers has ended".to_owned()),
            },
        }
    }

    /// Completes with the reason when the broker cannot go on. After a panic it has already stopped serving.
    pub async fn failed(&self) -> String {
        let mut end = self.link.end.clone();
        let mut broken = self.link.broken.clone();
        let mut doors = self.doors.clone();
        tokio::select! {
            biased;
            panic = self.panics.wait() => panic,
            () = self.service.directory_failed.notified() => {
                "the log directory is offline, and it is the only one".to_owned()
            }
            Ok(why) = broken.wait_for(Option::is_some) => {
                format!("the metadata can no longer be followed: {}", why.as_deref().unwrap_or_default())
            }
            Ok(failed) = doors.wait_for(|doors| matches!(doors, Doors::Failed(_))) => match &*failed {
                Doors::Failed(why) => why.clone(),
                Doors::Closed | Doors::Open => String::new(),
            },
            Ok(end) = end.wait_for(|end| matches!(end, Some(LifeEnd::GiveUp(_)))) => match *end {
                Some(LifeEnd::GiveUp(last)) => format!(
                    "no controller has taken the registration within {:?} (initial.broker.registration.timeout.ms); the last answer was: {}",
                    self.service.settings.registration_timeout,
                    reason_of(last)
                ),
                Some(LifeEnd::ShutDown(_)) | None => String::new(),
            },
        }
    }

    /// Hands over leadership and ISR membership, within bounds. The broker still serves what it is asked.
    pub async fn controlled_shutdown(&self) {
        self.stopping.request();
        if !self.service.settings.controlled_shutdown {
            return;
        }
        tracing::info!("Starting controlled shutdown");
        self.link.shut_down();
        let mut end = self.link.end.clone();
        let most = self.service.settings.shutdown_timeout + SHUTDOWN_GRACE;
        let ended = tokio::time::timeout(most, end.wait_for(Option::is_some)).await;
        let reason = match ended.ok().and_then(Result::ok).and_then(|end| *end) {
            Some(LifeEnd::ShutDown(ShutDown::Granted)) => "Controlled shutdown request returned successfully",
            Some(LifeEnd::ShutDown(ShutDown::NotRegistered)) => "the broker was not registered",
            Some(LifeEnd::ShutDown(ShutDown::NoController)) => {
                "no controller answered: stopping without having handed over"
            }
            Some(LifeEnd::ShutDown(ShutDown::TimedOut)) | Some(LifeEnd::GiveUp(_)) | None => {
                "it took too long: stopping without having handed over"
            }
        };
        self.service.tell(NodeEvent::Shutdown { reason: reason.to_owned() });
    }

    /// Stops in order. Blocks until every thread has ended and the logs are closed.
    pub fn stop(self) {
        let Broker { service, fetchers, epoch, link, front, janitor, http, stop_front, stop_rest, .. } = self;
        stop_front.request();
        join("front-door", front);
        fetchers.stop();
        link.stop();
        stop_rest.request();
        join("janitor", janitor);
        // After a panic the state in memory is not trusted: the next start recovers as after a crash.
        if self.panics.message().is_none() {
            match service.logs.close(&*service, epoch.get()) {
                Ok(true) => tracing::info!("Closed all logs"),
                Ok(false) => {
                    tracing::warn!("Not all logs are intact or recovered; the next start checks them");
                }
                Err(error) => tracing::error!("Cannot close the logs cleanly: {error}"),
            }
        }
        if let Some(http) = http {
            http.join();
        }
        tracing::info!("broker {} has shut down completed", service.id);
    }
}

fn join(name: &str, thread: JoinHandle<()>) {
    if thread.join().is_err() {
        tracing::error!("the thread {name} has panicked");
    }
}

fn incarnation() -> IncarnationId {
    let drawn = std::iter::repeat_with(|| Uuid::from_random(rand::random())).flatten().next();
    IncarnationId(drawn.unwrap_or_default())
}

/// What others are told of the listeners.
fn advertised(settings: &BrokerSettings, bound: &BTreeMap<String, SocketAddr>) -> Vec<Listener> {
    let one = |name: &String, at: &SocketAddr| {
        let configured = settings.listeners.iter().find(|it| it.name == *name);
        let (host, port) = match configured.and_then(|it| it.advertised.clone()) {
            Some((host, port)) => (host, if port == 0 { at.port() } else { port }),
            None => {
                let host = configured
                    .map(|it| it.bind.0.clone())
                    .filter(|host| !host.is_empty() && !at.ip().is_unspecified());
                (host.unwrap_or_else(advertised_host), at.port())
            }
        };
        Listener {
            name: name.clone(),
            host,
            port: u32::from(port),
            security_protocol: "PLAINTEXT".to_owned(),
        }
    };
    bound.iter().map(|(name, at)| one(name, at)).collect()
}

/// The host to advertise for a listener on all interfaces: the machine's name, as in Kafka.
fn advertised_host() -> String {
    platform::canonical_host_name().unwrap_or_else(|| {
        let host = platform::host_name();
        tracing::warn!("advertising the host name {host}, which does not resolve; set advertised.listeners");
        host
    })
}

/// The front door's thread, where it listens, and whether it does yet.
struct Front {
    thread: JoinHandle<()>,
    listeners: BTreeMap<String, SocketAddr>,
    doors: watch::Receiver<Doors>,
}

/// The runtime of Kafka and gRPC: one thread on small machines.
fn start_front(
    settings: &Arc<BrokerSettings>,
    witness: &BrokerWitness,
    dispatch: Arc<Dispatch>,
    welcome: watch::Receiver<bool>,
    stop: &Shutdown,
) -> Result<Front, StartError> {
    let mut bound = Vec::new();
    for listener in &settings.listeners {
        bound.push(BoundListener::bind(listener)?);
    }
    let listeners = bound.iter().map(|it| (it.name.clone(), it.address)).collect();
    let (sender, doors) = watch::channel(Doors::Closed);
    let (witness, settings, stop) = (witness.clone(), Arc::clone(settings), stop.clone());
    let thread = block_on_threads("front-door", settings.front_threads, move || async move {
        let service = Arc::clone(&witness.service);
        tokio::spawn(Arc::clone(&witness.fetchers).retry_unassigned());
        tokio::spawn(open_doors(bound, dispatch, witness, settings, welcome, sender, stop.clone()));
        ring_alarms(&service, &stop).await;
    })?;
    Ok(Front { thread, listeners, doors })
}

/// Lets clients and peers in once they are welcome.
async fn open_doors(
    bound: Vec<BoundListener>,
    dispatch: Arc<Dispatch>,
    witness: BrokerWitness,
    settings: Arc<BrokerSettings>,
    mut welcome: watch::Receiver<bool>,
    doors: watch::Sender<Doors>,
    stop: Shutdown,
) {
    if welcome.wait_for(|welcome| *welcome).await.is_err() {
        // The link ended before the metadata was there.
        return;
    }
    let service = Arc::clone(&witness.service);
    let (grpc, connections) = tokio::sync::mpsc::channel(CONNECTIONS);
    tokio::spawn(serve_grpc(ReplicaDoor::new(Arc::clone(&service)), witness, connections, stop.clone()));
    for listener in bound {
        let inter_broker = listener.name == settings.inter_broker_listener;
        let acceptor = Arc::new(Acceptor::new(Arc::clone(&dispatch), inter_broker.then(|| grpc.clone())));
        let (name, address) = (listener.name.clone(), listener.address);
        match listener.open() {
            Ok(listener) => drop(tokio::spawn(accept_all(listener, acceptor, stop.clone()))),
            Err(error) => {
                doors.send_replace(Doors::Failed(error.to_string()));
                return;
            }
        }
        tracing::info!("Awaiting socket connections on {address} ({name}).");
    }
    doors.send_replace(Doors::Open);
}

/// Wakes the replicas whose time has come, until the stop.
async fn ring_alarms(service: &Service, stop: &Shutdown) {
    loop {
        let alarm = service.ring().map(|at| service.clock.instant(at));
        tokio::select! {
            () = sleep_until(alarm.unwrap_or_else(|| Instant::now() + NO_ALARM)) => {}
            () = service.wakeups.earlier() => {}
            () = stop.wait() => return,
        }
    }
}

fn start_http(
    settings: &BrokerSettings,
    surface: &Arc<BrokerSurface>,
    service: &Arc<Service>,
    stop: &Shutdown,
) -> Result<Option<HttpThread>, StartError> {
    let Some(address) = &settings.http else { return Ok(None) };
    let faults = settings.faults.then(|| Arc::clone(&service.faults));
    let surface = Arc::clone(surface) as Arc<dyn Surface>;
    Ok(Some(HttpThread::start(address, surface, faults, stop.clone())?))
}

/// Checkpoints, retention, deletion: what may take its time.
fn start_janitor(service: &Arc<Service>, stop: &Shutdown) -> io::Result<JoinHandle<()>> {
    let (service, stop) = (Arc::clone(service), stop.clone());
    block_on_thread("log-maintenance", move || crate::log_maintenance::run(service, stop))
}

fn write_ready_file(settings: &BrokerSettings, addresses: &BrokerAddresses) -> Result<(), StartError> {
    let Some(path) = &settings.ready_file else { return Ok(()) };
    let listeners = addresses.listeners.iter().map(|(name, at)| (name.clone(), at.to_string())).collect();
    let file = ReadyFile {
        role: "broker".to_owned(),
        id: settings.id.0,
        pid: std::process::id(),
        listeners,
        http: addresses.http.map(|at| at.to_string()),
    };
    Ok(file.write(path)?)
}
