//! Runs the web UI of `up` in a child process, so that no failure of the UI can end the cluster.
//!
//! `up` owns the listening socket and the key, so the address stays the same when the process restarts. An
//! incoming connection starts the process if none runs. [`crate::ui_process`] is the child's side. With
//! `--lab`, the process also runs the *lab*, which injects faults into the cluster.

use std::collections::BTreeSet;
use std::io;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use minikafka_cluster::{Cluster, HOST, Signal, ui_address_file};
use minikafka_command::{Failure, Outcome};
use minikafka_lab_engine::{POLL_TIMEOUT, role_of};
use minikafka_request_rules::{ClientFaults, RuleSet};
use minikafka_ui::{new_key, page_url};
use rustix::process::{Pid, kill_process};
use serde::de::IgnoredAny;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::watch;
use tokio::time::sleep;

use super::events::Event;
use crate::args::Up;
use crate::ui::write_address;
use crate::ui_process::{Request, Response, Settings};

const DEFAULT_PORT: u16 = 9442;
/// The web UI's usual port is the cluster's base port plus this.
const PORT_OFFSET: u16 = 350;
/// The pause before a restart. It keeps a UI that fails at once from using a whole core.
const RESTART_DELAY: Duration = Duration::from_millis(500);
/// A UI that takes longer to stop is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How much of the UI's standard error is reported when it fails.
const LOG_BYTES: usize = 4096;
/// On Linux, this path still runs this program after its file was deleted, for example along with the Python
/// virtual environment that contained it.
const RUNNING_PROGRAM: &str = "/proc/self/exe";

/// The web UI of a cluster. If its process still runs when the tokio runtime is dropped, it is killed.
pub(super) struct WebUi {
    url: String,
    stopping: watch::Sender<bool>,
}

impl WebUi {
    /// The address to open in a browser, including the key.
    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// The address without the key.
    pub(super) fn public_url(&self) -> &str {
        self.url.split_once('#').map_or(&self.url, |(url, _)| url)
    }

    /// Stops serving, and ends the lab's pauses and faults so that the nodes can shut down.
    pub(super) async fn stop(&self) {
        self.stopping.send_replace(true);
        self.stopping.closed().await;
    }
}

/// Binds the web UI's port, saves its address, and spawns the task that supervises its process. It must be
/// called in a single-threaded runtime on the main thread, because the lab calls [`Cluster::start`].
pub(super) fn start(cluster: &Arc<Cluster>, args: &Up) -> Outcome<WebUi> {
    let listener = listen(args)?;
    let settings = Settings {
        lab: args.lab,
        key: new_key(),
        schemas: args.schemas.clone(),
        http_token: cluster.http_token().map(|it| it.expose().to_owned()),
        client: cluster.client_settings().to_vec(),
        assets: args.ui_dir.clone(),
        nodes: cluster.nodes().iter().map(|node| (node.id, role_of(node), node.http)).collect(),
    };

    let key = (args.lab || cluster.has_http_token()).then_some(&*settings.key);
    let url = page_url(listener.local_addr().map_err(Failure::error)?, key);
    write_address(&ui_address_file(cluster.data_dir()), &url)?;

    let (stopping, stop) = watch::channel(false);
    let supervisor = UiSupervisor { cluster: Arc::clone(cluster), listener, settings, json: args.json };
    tokio::spawn(supervisor.run(stop));
    Ok(WebUi { url, stopping })
}

/// Binds `--ui-port`, or else the usual port, or else any free one.
fn listen(args: &Up) -> Outcome<TcpListener> {
    let on = |port: u16| {
        TcpListener::bind((HOST, port))
            .map_err(|error| Failure::error(format!("the web UI cannot listen on {HOST}:{port}: {error}")))
    };

    // The usual port is the base port plus 350. It is used only with `--lab` or the default base port.
    // Another base port suggests several clusters on this machine, and the port could lie in the next
    // cluster's range.
    let usual = if args.base_port == 0 { None } else { args.base_port.checked_add(PORT_OFFSET) };
    let usual = usual.filter(|port| args.lab || *port == DEFAULT_PORT);
    let listener = match args.ui_port {
        Some(port) => on(port).map_err(|failure| failure.hint("choose another --ui-port, or omit it"))?,
        None => on(usual.unwrap_or(0)).or_else(|_| on(0))?,
    };
    listener.set_nonblocking(true).map_err(Failure::error)?;
    Ok(listener)
}

struct UiSupervisor {
    cluster: Arc<Cluster>,
    listener: TcpListener,
    settings: Settings,
    json: bool,
}

/// What the lab in one UI process has done to the cluster, and what must be undone if that process fails.
#[derive(Default)]
struct Changes {
    /// The id under which its lab adds request rules. It is `None` until the process serves.
    rule_owner: Option<u64>,
    /// The nodes that it has stopped with SIGSTOP.
    paused: BTreeSet<i32>,
}

/// A child that is killed and reaped when dropped.
struct Process(Child);

impl Process {
    fn end(&mut self) -> io::Result<ExitStatus> {
        self.0.kill()?;
        self.0.wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.end();
    }
}

impl UiSupervisor {
    /// Starts a UI process whenever a connection arrives and none runs, until a stop is requested.
    async fn run(self, mut stop: watch::Receiver<bool>) {
        let mut delay = Duration::ZERO;
        loop {
            tokio::select! {
                biased;
                () = stop_requested(&mut stop) => return,
                // An error while waiting is ignored. The process then starts without a connection, and
                // reports what is wrong.
                _ = self.until_connection(delay) => delay = RESTART_DELAY,
            }
            let mut changes = Changes::default();
            let mut log = Vec::new();
            let how = match self.run_process(&mut changes, &mut log, &mut stop).await {
                Ok(status) if status.success() && *stop.borrow() => return,
                Ok(status) => status.to_string(),
                Err(error) => format!("cannot run {}: {error}", self.cluster.spec().program.display()),
            };
            self.undo_lab_changes(&changes).await;
            if changes.rule_owner.is_none() {
                // The process failed during its start. Close the pending connections, which would otherwise
                // wait forever and trigger one restart after another.
                while self.listener.accept().is_ok() {}
            }
            if !*stop.borrow() {
                let log: Vec<_> = String::from_utf8_lossy(&log).trim().lines().map(str::to_owned).collect();
                Event::UiEnded { how: &how, log: &log }.print(self.json);
            }
        }
    }

    /// Waits for a connection without accepting it.
    async fn until_connection(&self, delay: Duration) -> io::Result<()> {
        sleep(delay).await;
        // Tokio's listener cannot wait without accepting, and its `AsyncFd` has no safe constructor. So a
        // copy of the socket is wrapped as a stream, only to wait until it is readable.
        TcpStream::from_std(OwnedFd::from(self.listener.try_clone()?).into())?.readable().await
    }

    /// Runs one process of the UI until it exits or is stopped. Its standard input carries the settings and
    /// its requests, and its standard output is the listening socket.
    async fn run_process(
        &self,
        changes: &mut Changes,
        log: &mut Vec<u8>,
        stop: &mut watch::Receiver<bool>,
    ) -> io::Result<ExitStatus> {
        let settings = serde_json::to_string(&self.settings)?;
        let (control, stdin) = socket_pair()?;
        let (errors, stderr) = socket_pair()?;

        let program = self.cluster.spec().program.as_path();
        let file = [program, Path::new(RUNNING_PROGRAM)].into_iter().find(|it| it.exists());
        // The child gets its own process group, so that Ctrl-C does not reach it.
        let child = Command::new(file.unwrap_or(program))
            .arg0(program)
            .args(["ui", "--supervisor", &std::process::id().to_string()])
            .stdin(stdin)
            .stdout(OwnedFd::from(self.listener.try_clone()?))
            .stderr(stderr)
            .process_group(0)
            .spawn()?;
        let pid = Pid::from_child(&child);
        let mut process = Process(child);

        let terminate = async {
            stop_requested(stop).await;
            // Until the child is reaped its pid cannot be reused, and signalling it cannot fail.
            let _ = kill_process(pid, Signal::TERM);
            sleep(STOP_TIMEOUT).await;
        };
        // Both sockets close when the process exits. Their I/O errors are ignored, because the exit status is
        // the better explanation.
        tokio::select! {
            _ = futures::future::join(self.serve(control, settings, changes), keep_tail(errors, log)) => {}
            () = terminate => {}
        }
        process.end()
    }

    /// Sends the settings to the process, and then handles its requests until the socket closes.
    async fn serve(
        &self,
        mut control: UnixStream,
        settings: String,
        changes: &mut Changes,
    ) -> io::Result<()> {
        let (reader, mut writer) = control.split();
        writer.write_all((settings + "\n").as_bytes()).await?;
        let mut requests = BufReader::new(reader).lines();
        while let Some(line) = requests.next_line().await? {
            let response = self.handle(serde_json::from_str(&line)?, changes);
            let response = response.unwrap_or_else(|error| Response::Failed(error.to_string()));
            writer.write_all((serde_json::to_string(&response)? + "\n").as_bytes()).await?;
        }
        Ok(())
    }

    fn handle(&self, request: Request, changes: &mut Changes) -> Result<Response, minikafka_cluster::Error> {
        let cluster = &self.cluster;
        match request {
            Request::Serving { rule_owner } => changes.rule_owner = Some(rule_owner),
            Request::Start { node, overrides } => {
                let overrides =
                    Vec::from_iter(overrides.iter().map(|(key, value)| (key.as_str(), value.clone())));
                cluster.start(cluster.node(node)?, &overrides)?;
            }
            Request::Status { node } => {
                let node = cluster.node(node)?;
                return Ok(match cluster.pid(node) {
                    Some(pid) => Response::Running { pid },
                    None => {
                        Response::Exited { wait_status: cluster.exit_status(node).map(ExitStatus::into_raw) }
                    }
                });
            }
            Request::Signal { node, signal } => {
                let Some(signal) = Signal::from_named_raw(signal) else {
                    return Ok(Response::Failed(format!("{signal} is not a signal")));
                };
                cluster.signal(cluster.node(node)?, signal);
                if signal == Signal::STOP {
                    changes.paused.insert(node);
                } else {
                    changes.paused.remove(&node);
                }
            }
        }
        Ok(Response::Done)
    }

    /// Resumes paused nodes, and clears the injected faults and request rules of a UI process that has
    /// failed. The next process would not know about them, and so could not end them.
    async fn undo_lab_changes(&self, changes: &Changes) {
        // Without the lab, or before it serves, the process cannot have changed anything.
        let Some(owner) = changes.rule_owner.filter(|_| self.settings.lab) else { return };
        let no_rules = &ClientFaults::Rules(RuleSet { owner, ..RuleSet::default() });
        join_all(self.cluster.nodes().iter().map(|node| async move {
            if changes.paused.contains(&node.id) {
                self.cluster.signal(node, Signal::CONT);
            }
            // On a node that does not respond, faults and rules expire by themselves.
            let http = self.cluster.http(node).with_timeout(POLL_TIMEOUT);
            if http.clear_faults(None).await.is_ok() && node.kafka.is_some() {
                let _ = http.post::<IgnoredAny>("/v1/faults/clients", no_rules).await;
            }
        }))
        .await;
    }
}

/// Completes when a stop is requested, or the [`WebUi`] is dropped.
async fn stop_requested(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Creates a socket pair. Returns an async end for this process, and a blocking end for the child.
fn socket_pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    Ok((UnixStream::from_std(ours)?, theirs.into()))
}

/// Reads `output` to its end, and keeps the last [`LOG_BYTES`] in `tail`.
async fn keep_tail(mut output: UnixStream, tail: &mut Vec<u8>) {
    while output.read_buf(tail).await.is_ok_and(|read| read > 0) {
        tail.drain(..tail.len().saturating_sub(LOG_BYTES));
    }
}
