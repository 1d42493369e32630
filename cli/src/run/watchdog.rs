//! The *watchdog* is a child process of `minikafka run` that owns the cluster, so that the cluster is cleaned
//! up even if `run` itself is killed. [`serve`] is the watchdog's side, and [`Watchdog`] the parent's.
//!
//! They communicate over the watchdog's standard streams:
//!
//! - When the cluster is ready, the watchdog prints the [`Environment`] as one line of JSON.
//! - The parent writes a line with the process id of the user's command, and an empty line when the command
//!   has exited.
//! - When its input closes, the watchdog kills all processes of the run and deletes their directory. The
//!   input also closes if the parent is killed.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use minikafka_cluster::{StopSignals, ui_address_file};
use minikafka_command::{Failure, Outcome, errln, print_line, read_text};
use serde::Deserialize;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use super::environment::{Environment, MARKER_PREFIX, Marker, Ready, kill};
use crate::args::Run;

const DATA_DIR: &str = "cluster";
const START_TIMEOUT: Duration = Duration::from_secs(120);
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The parent's handle on the watchdog process.
pub(super) struct Watchdog {
    child: Child,
    environment: Option<Environment>,
}

impl Watchdog {
    pub(super) fn spawn() -> io::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["run", "--watchdog"]).args(std::env::args_os().skip(2));
        // The `KAFKA_` variables are meant for the user's application, but the nodes would read them as
        // settings. The marker of an enclosing `minikafka run` is removed too, or that run could kill this
        // watchdog in the middle of its clean-up.
        for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
            if name.starts_with("KAFKA_") || name.starts_with(MARKER_PREFIX) {
                command.env_remove(name);
            }
        }
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0).spawn()?;
        Ok(Self { child, environment: None })
    }

    /// Waits until the cluster is ready. Returns `None` if it did not start; the watchdog has then printed
    /// why.
    pub(super) async fn ready(&mut self) -> io::Result<Option<&Environment>> {
        let stdout = self.child.stdout.take().expect("it is piped");
        let line = BufReader::new(stdout).lines().next_line().await?;
        self.environment = line.as_deref().map(serde_json::from_str).transpose()?;
        Ok(self.environment.as_ref())
    }

    /// Tells the watchdog the command's process id, so that it can kill a command that has cleared the marker
    /// from its environment. Pass `None` once the command has exited, because its id can then be reused.
    pub(super) async fn set_command_pid(&mut self, pid: Option<u32>) {
        let line = pid.map(|pid| pid.to_string()).unwrap_or_default() + "\n";
        // `clean_up` deals with a watchdog that is gone.
        let _ = self.child.stdin.as_mut().expect("it is piped").write_all(line.as_bytes()).await;
    }

    /// Makes the watchdog clean up, and waits for it. If the watchdog was killed, cleans up in its place.
    pub(super) async fn clean_up(mut self) {
        // `wait` closes the watchdog's input, which tells it to clean up.
        let was_killed = !self.child.wait().await.is_ok_and(|status| status.code().is_some());
        if was_killed && let Some(Environment { marker, directory, .. }) = self.environment {
            errln!("warning: the cluster was killed while the command ran");
            marker.kill_all().await;
            if let Err(error) = std::fs::remove_dir_all(&directory) {
                errln!("warning: cannot delete {}: {error}", directory.display());
            }
        }
    }
}

/// The events of `minikafka up --json`.
#[derive(Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
enum Event {
    Waiting {
        id: i32,
        because: Vec<String>,
    },
    Ready(Ready),
    Ended {
        id: i32,
        how: String,
        log: Vec<String>,
        requested: bool,
    },
    #[serde(other)]
    Other,
}

/// The watchdog's main function.
pub(super) async fn serve(args: &Run) -> Outcome {
    // Ignore stop signals. A signal sent to all processes must not end the watchdog before it has cleaned up.
    let _signals = StopSignals::install()?;
    let directory = TempDir::with_prefix("minikafka-run-").map_err(|error| {
        Failure::error(format!("cannot create a temporary directory: {error}")).hint("set TMPDIR to another")
    })?;
    let marker = Marker::new();
    let mut up = spawn_up(args, directory.path(), &marker)
        .map_err(|error| Failure::error(format!("cannot start the cluster: {error}")))?;
    let events = up.stdout.take().expect("it is piped");

    let outcome = tokio::select! {
        command_pid = end_of_input() => {
            command_pid.into_iter().for_each(kill);
            Ok(())
        }
        Err(failure) = relay_events(events, directory.path(), &marker) => Err(failure),
    };

    // `wait` closes the input of `up`, which then kills and reaps the nodes.
    let _ = tokio::time::timeout(EXIT_TIMEOUT, up.wait()).await;
    marker.kill_all().await;
    let deleted = directory.close();
    outcome.and(deleted.map_err(|error| Failure::error(format!("cannot delete the cluster's data: {error}"))))
}

fn spawn_up(args: &Run, directory: &Path, marker: &Marker) -> io::Result<Child> {
    let program = std::env::current_exe()?;
    std::os::unix::fs::symlink(&program, directory.join("minikafka"))?;
    let mut command = Command::new(program);
    command
        .args(["up", "--lab", "--fast", "--json", "--until-eof", "--data-dir"])
        .arg(directory.join(DATA_DIR))
        .arg(format!("--base-port={}", args.port.unwrap_or(0)))
        .args([format!("--brokers={}", args.brokers), format!("--controllers={}", args.controllers)])
        // Automatically created topics should also survive the loss of their leader.
        .arg(format!("-Xdefault.replication.factor={}", args.brokers.min(3)))
        .args(args.set.iter().map(|(key, value)| format!("-X{key}={value}")))
        .args(args.topic.iter().map(|(name, partitions)| format!("--topic={name}:{partitions}")))
        .args(args.advertise.iter().map(|host| format!("--advertise={host}")))
        .args(args.secure.then_some("--secure"));
    marker.mark(&mut command);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()
}

/// Waits until the parent closes standard input. Returns the command's process id, if the command still runs.
async fn end_of_input() -> Option<u32> {
    let (sender, last_line) = tokio::sync::oneshot::channel();
    // This is a plain thread, because the runtime would wait for a blocking task when it shuts down.
    std::thread::spawn(move || sender.send(io::stdin().lines().map_while(Result::ok).last()));
    last_line.await.ok()??.parse().ok()
}

/// Reads the events of `up`. It prints the [`Environment`] for the parent once the cluster is ready. Then it
/// reports each crash with the node's last lines, because the logs are about to be deleted.
async fn relay_events(events: ChildStdout, directory: &Path, marker: &Marker) -> Outcome {
    let mut lines = BufReader::new(events).lines();
    let mut next_event =
        async || Some(serde_json::from_str(&lines.next_line().await.ok()??).unwrap_or(Event::Other));
    let deadline = tokio::time::Instant::now() + START_TIMEOUT;
    let mut timeout_failure = Failure::error(format!("the cluster was not ready after {START_TIMEOUT:?}"));
    let cluster = loop {
        match tokio::time::timeout_at(deadline, next_event()).await {
            Ok(Some(Event::Ready(cluster))) => break cluster,
            Ok(Some(Event::Waiting { id, because })) => {
                timeout_failure = timeout_failure.hint(format!("node {id}: {}", because.join("; ")));
            }
            Ok(Some(_)) => {}
            Ok(None) => return Err(Failure::error("the command was not run, because it has no cluster")),
            Err(_) => return Err(timeout_failure),
        }
    };

    let ui = read_text(ui_address_file(&directory.join(DATA_DIR))).map_err(Failure::error)?.trim().to_owned();
    let environment = Environment { cluster, ui, directory: directory.to_owned(), marker: marker.clone() };
    print_line(&serde_json::to_string(&environment).map_err(Failure::error)?)?;

    while let Some(event) = next_event().await {
        if let Event::Ended { id, how, log, requested: false } = event {
            errln!("warning: minikafka node {id} {how}; its last lines:");
            log.iter().for_each(|line| errln!("  | {line}"));
        }
    }
    errln!("warning: the cluster stopped while the command ran");
    Ok(())
}
