//! An *agent* polls one node and performs the lab's actions on it. Polls and injected faults go to the node's
//! HTTP server. Signals and restarts go through its *supervisor*, the parent of its process.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use minikafka_cluster::{Cluster, Http, HttpError, Node, Signal};
use minikafka_lab::view::Fault;
use minikafka_lab::{Action, ActionKind, ObservedNode, Process};
use minikafka_model::config::keys::MINIKAFKA_LAB_FAULTS_INITIAL;
use minikafka_report::LabAction;
use minikafka_request_rules::{ClientFaults, ClientFaultsReport};
use minikafka_watch::{Report, WatchRequest};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::injected_faults::{FaultRequest, LastingFaults};

/// How long a node may take to respond to a poll.
pub const POLL_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long an action waits for a node to store it.
pub(crate) const NOTE_TIMEOUT: Duration = Duration::from_millis(500);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The parent of a node's process.
pub trait Supervisor: Send + Sync {
    /// Returns the id of the running process, or else the exit status of the latest one, if there was one.
    fn status(&self) -> Result<u32, Option<ExitStatus>>;
    /// Signals the process if it is running.
    fn signal(&self, signal: Signal);
    /// Starts a new process after the previous one has exited. `overrides` are settings for that process alone.
    fn start(&self, overrides: &[(&str, String)]) -> io::Result<()>;
}

/// A node of a local cluster.
pub(crate) struct Child {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) node: Node,
}

impl Supervisor for Child {
    fn status(&self) -> Result<u32, Option<ExitStatus>> {
        self.cluster.pid(&self.node).ok_or_else(|| self.cluster.exit_status(&self.node))
    }

    fn signal(&self, signal: Signal) {
        self.cluster.signal(&self.node, signal);
    }

    fn start(&self, overrides: &[(&str, String)]) -> io::Result<()> {
        self.cluster.start(&self.node, overrides).map_err(io::Error::other)
    }
}

/// The result of a request, and the state of the process afterwards.
#[derive(Serialize, Deserialize)]
pub(crate) struct Reply<T> {
    pub(crate) process: Option<Process>,
    /// The time until the lab resumes or starts the process, if it will.
    pub(crate) returns_in_ms: Option<u64>,
    /// The faults that a new process would start with.
    #[serde(default)]
    pub(crate) lasting_faults: Vec<minikafka_watch::Fault>,
    pub(crate) result: Result<T, String>,
}

impl<T> Reply<T> {
    /// Stores when the process returns and with which faults, for a reply that arrived at `now`.
    pub(crate) fn describe(&self, node: &mut ObservedNode, now: u64) {
        node.returns_at = self.returns_in_ms.map(|left| now + left);
        node.lasting_faults = self.lasting_faults.iter().map(|fault| Fault::reported(fault, now)).collect();
    }
}

#[derive(Debug, thiserror::Error)]
enum AgentError {
    #[error("its process is not supervised by the lab")]
    Unsupervised,
    #[error("it is shutting down")]
    Closed,
    #[error("fault injection is off; set minikafka.lab.faults.enable=true")]
    FaultsDisabled,
    #[error("cannot start it: {0}")]
    Start(#[from] io::Error),
    #[error(transparent)]
    Http(#[from] HttpError),
}

/// The response to `GET /v1/faults`.
#[derive(Deserialize)]
struct FaultList {
    faults: Vec<ListedFault>,
}

#[derive(Deserialize)]
struct ListedFault {
    id: u64,
    #[serde(flatten)]
    fault: minikafka_watch::Fault,
}

/// The lab's access to one node.
pub struct Agent {
    http: Http,
    supervisor: Option<Arc<dyn Supervisor>>,
    state: Mutex<State>,
    lasting_faults: Mutex<LastingFaults>,
}

#[derive(Default)]
struct State {
    /// The state that the lab's last signal has put the process in, such as `Paused`. The supervisor only
    /// knows whether the process exists.
    signalled: Option<Process>,
    /// The task that ends a pause or completes a restart. Dropping it cancels the task.
    follow_up: Option<AbortOnDropHandle<()>>,
    /// When that task resumes or starts the process. While the process still stops, that is the earliest time.
    returns_at: Option<Instant>,
    /// Whether the lab has injected a fault that it has not cleared yet.
    has_faults: bool,
    /// Whether the lab is shutting down, and so rejects actions.
    closed: bool,
}

impl Agent {
    /// Creates an agent. Without a supervisor, it cannot signal or start the node's process.
    pub fn new(http: Http, supervisor: Option<Arc<dyn Supervisor>>) -> Arc<Self> {
        Arc::new(Self { http, supervisor, state: Mutex::default(), lasting_faults: Mutex::default() })
    }

    /// Prepares for shutdown: rejects further actions, resumes the process and clears the lab's faults.
    pub async fn close(&self) {
        let State { has_faults, .. } =
            std::mem::replace(&mut *self.state.lock(), State { closed: true, ..State::default() });
        self.signal(Signal::CONT, Process::Running);
        if has_faults {
            // Ignore a failure, so that a node that does not respond can still be stopped.
            let _ = self.http.with_timeout(POLL_TIMEOUT).clear_faults(None).await;
        }
    }

    /// Rejects further actions and cancels a pending restart, which could take the ports of a later cluster.
    pub(crate) fn abort(&self) {
        *self.state.lock() = State { closed: true, ..State::default() };
    }

    /// The state of the node's process, or `None` without a supervisor.
    fn process(&self) -> Option<Process> {
        Some(match self.supervisor.as_ref()?.status() {
            Ok(pid) => {
                let signalled = self.state.lock().signalled.clone();
                signalled.filter(|it| it.pid() == Some(pid)).unwrap_or(Process::Running(pid))
            }
            Err(status) => Process::Exited(match status.map(|it| (it.code(), it.signal())) {
                Some((Some(code), _)) => format!("exit code {code}"),
                Some((_, Some(signal))) if signal == Signal::KILL.as_raw() => "SIGKILL".to_owned(),
                Some((_, Some(signal))) => format!("signal {signal}"),
                _ => "not started".to_owned(),
            }),
        })
    }

    fn reply<T>(&self, process: Option<Process>, result: Result<T, String>) -> Reply<T> {
        let left = self.state.lock().returns_at.map(|at| at.saturating_duration_since(Instant::now()));
        let lasting_faults =
            self.lasting_faults.lock().remaining().iter().map(FaultRequest::listed).collect();
        Reply { process, returns_in_ms: left.map(|left| left.as_millis() as u64), lasting_faults, result }
    }

    /// Polls the node for a report.
    pub(crate) async fn watch(&self, request: &WatchRequest) -> Reply<Report> {
        let before = self.process();
        if let Some(Process::Paused(_)) = before {
            return self.reply(before, Err("the process is paused".to_owned()));
        }
        let result = self.http.with_timeout(POLL_TIMEOUT).post("/v1/watch", request).await;
        // A node that responds after its supervised process exited was started by hand.
        let replaced = result.is_ok() && matches!(before, Some(Process::Exited(_)));
        let process = self.process();
        self.reply(if replaced { None } else { process }, result.map_err(|it| it.to_string()))
    }

    /// Sends a request to the node's API for client faults.
    pub(crate) async fn client_faults(&self, request: &ClientFaults) -> Reply<ClientFaultsReport> {
        let process = self.process();
        if let Some(Process::Paused(_)) = process {
            return self.reply(process, Err("the process is paused".to_owned()));
        }
        let result = self.http.post("/v1/faults/clients", request).await;
        let result = result.map_err(|error| match error {
            HttpError::Status { status: 404, .. } => AgentError::FaultsDisabled.to_string(),
            other => other.to_string(),
        });
        self.reply(process, result)
    }

    /// Has the node store an action in its history, if it responds.
    pub(crate) async fn note(&self, action: &LabAction) -> Reply<()> {
        let process = self.process();
        if let Some(Process::Paused(_)) = process {
            return self.reply(process, Err("the process is paused".to_owned()));
        }
        let result = self.http.with_timeout(NOTE_TIMEOUT).post("/v1/faults/actions", action).await;
        self.reply(process, result.map_err(|error| error.to_string()))
    }

    pub(crate) async fn act(self: &Arc<Self>, action: &Action) -> Reply<()> {
        let result = self.perform(action).await.map_err(|error| error.to_string());
        self.reply(self.process(), result)
    }

    async fn perform(self: &Arc<Self>, action: &Action) -> Result<(), AgentError> {
        use ActionKind::{
            Cut, Heal, Kill, Pause, Restart, Resume, SlowDisk, SlowLink, Start, Stop, StopFetching,
        };

        // If the supervised process has exited and the node still responds, someone has started it by hand.
        let is_running = self.process().is_some_and(|it| it.pid().is_some());
        let is_supervised = is_running || self.watch(&WatchRequest::default()).await.process.is_some();
        if self.state.lock().closed {
            return Err(AgentError::Closed);
        }

        let process = if is_supervised { self.process() } else { None };
        if action.action == Heal {
            self.lasting_faults.lock().clear();
        }
        match (action.action, process) {
            (SlowDisk | SlowLink, Some(Process::Exited(_))) => self.lasting_faults.lock().add(action),
            (StopFetching | Cut, _) => self.inject(action).await?,
            (SlowDisk | SlowLink, _) => {
                self.inject(action).await?;
                self.clear_replaced_faults(action).await?;
            }
            (Start | Restart | Heal, Some(Process::Exited(_))) => self.start()?,
            (Start | Restart | Heal, Some(Process::Stopping(_))) => self.start_after_exit(0),
            (Heal, _) => self.heal().await?,
            (_, None) => return Err(AgentError::Unsupervised),
            (Kill, _) => {
                self.signal(Signal::KILL, Process::Stopping);
                // If the exit takes longer, polling reports it.
                let _ = timeout(POLL_TIMEOUT, self.exited()).await;
                if let Some(ms) = action.for_ms {
                    self.start_after_exit(ms);
                }
            }
            (Stop | Restart, _) => {
                // A paused process would not handle SIGTERM.
                self.signal(Signal::CONT, Process::Running);
                self.signal(Signal::TERM, Process::Stopping);
                if action.action == Restart || action.for_ms.is_some() {
                    self.start_after_exit(action.for_ms.unwrap_or(0));
                }
            }
            (Pause, _) => self.pause(Duration::from_millis(action.duration_ms())),
            (Resume | Start, _) => self.signal(Signal::CONT, Process::Running),
        }
        Ok(())
    }

    /// Resumes the process and clears its faults. A failure to clear them is an error only if the lab has
    /// injected a fault, because otherwise there is nothing to undo.
    async fn heal(&self) -> Result<(), AgentError> {
        self.signal(Signal::CONT, Process::Running);
        match self.http.clear_faults(None).await {
            Err(error) if self.state.lock().has_faults => return Err(error.into()),
            _ => self.state.lock().has_faults = false,
        }
        Ok(())
    }

    fn pause(self: &Arc<Self>, duration: Duration) {
        self.signal(Signal::STOP, Process::Paused);
        let agent = Arc::clone(self);
        self.follow_up(duration, async move {
            sleep(duration).await;
            agent.signal(Signal::CONT, Process::Running);
        });
    }

    /// Signals the process, records the state that this puts it in, and cancels a pending follow-up.
    fn signal(&self, signal: Signal, effect: fn(u32) -> Process) {
        let Some(supervisor) = &self.supervisor else { return };
        supervisor.signal(signal);
        let mut state = self.state.lock();
        state.signalled = supervisor.status().ok().map(effect);
        state.follow_up = None;
        state.returns_at = None;
    }

    fn start(&self) -> io::Result<()> {
        let faults = self.lasting_faults.lock().remaining();
        *self.state.lock() = State { has_faults: !faults.is_empty(), ..State::default() };

        let mut overrides = Vec::new();
        if !faults.is_empty() {
            overrides.push((MINIKAFKA_LAB_FAULTS_INITIAL.name(), serde_json::to_string(&faults)?));
        }
        self.supervisor.as_ref().map_or(Ok(()), |supervisor| supervisor.start(&overrides))
    }

    /// Starts the node again in the background, `delay_ms` after its process has exited.
    fn start_after_exit(self: &Arc<Self>, delay_ms: u64) {
        let agent = Arc::clone(self);
        let delay = Duration::from_millis(delay_ms);
        self.follow_up(delay, async move {
            agent.exited().await;
            agent.state.lock().returns_at = Some(Instant::now() + delay);
            sleep(delay).await;
            // If the start fails, the node shows as exited, and the user's next start reports the error.
            let _ = agent.start();
        });
    }

    fn follow_up(&self, delay: Duration, task: impl Future<Output = ()> + Send + 'static) {
        let mut state = self.state.lock();
        state.returns_at = Some(Instant::now() + delay);
        state.follow_up = Some(AbortOnDropHandle::new(tokio::spawn(task)));
    }

    async fn exited(&self) {
        while self.process().is_some_and(|process| process.pid().is_some()) {
            sleep(EXIT_POLL_INTERVAL).await;
        }
    }

    /// Sets the action's faults through the node's fault API.
    async fn inject(&self, action: &Action) -> Result<(), AgentError> {
        for request in FaultRequest::of(action) {
            match self.http.set_fault(&request).await {
                Ok(_) => self.state.lock().has_faults = true,
                Err(HttpError::Status { status: 404, .. }) => return Err(AgentError::FaultsDisabled),
                Err(error) => return Err(error.into()),
            }
        }
        self.lasting_faults.lock().add(action);
        Ok(())
    }

    /// Clears the earlier faults that `action` replaces. The newest match, the action's own fault, stays.
    async fn clear_replaced_faults(&self, action: &Action) -> Result<(), AgentError> {
        let FaultList { mut faults } = self.http.get("/v1/faults").await?;
        faults.retain(|listed| action.replaces(&Fault::reported(&listed.fault, 0)));
        faults.pop();
        for listed in faults {
            self.http.clear_faults(Some(listed.id)).await?;
        }
        Ok(())
    }
}
