//! `minikafka run`: runs a command with a cluster that exists only for it.
//!
//! The command stays in this process group and keeps the terminal. The cluster belongs to a [`watchdog`]
//! process in another group, which cleans up even if this process is killed.

mod clients;
mod environment;
mod watchdog;

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use minikafka_cluster::{Signal, StopSignals};
use minikafka_command::{Failure, Outcome, Output, errln};
use rustix::process::{Pid, kill_process};
use tokio::process::Child;

use crate::args::Run;
use clients::ClientWatch;
use watchdog::Watchdog;

/// The exit codes that `env` and `timeout` use for failures other than the command's.
const OWN_FAILURE: u8 = 125;
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;
/// How long the command may take to exit after a signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the user's command, and returns the exit code. With `--watchdog`, runs the watchdog instead.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(args: &Run) -> u8 {
    let outcome =
        if args.watchdog { watchdog::serve(args).await.map(|()| 0) } else { with_cluster(args).await };
    outcome.unwrap_or_else(|failure| {
        let _ = failure.report(Output::Table);
        OWN_FAILURE
    })
}

/// Whether this process descends from the command of a run, as an inherited `MINIKAFKA_RUN_` variable shows.
/// The pytest and JUnit fixtures set such a variable too.
pub(crate) fn is_inside() -> bool {
    std::env::vars_os().any(|(name, _)| name.to_string_lossy().starts_with(environment::MARKER_PREFIX))
}

async fn with_cluster(args: &Run) -> Outcome<u8> {
    let mut signals = StopSignals::install()?;
    let mut watchdog =
        Watchdog::spawn().map_err(|error| Failure::error(format!("cannot start the cluster: {error}")))?;
    let outcome = run_command(args, &mut watchdog, &mut signals).await;
    watchdog.clean_up().await;
    outcome.map_err(|error| Failure::error(format!("cannot supervise the command: {error}")))
}

/// Waits for the cluster, runs the command until it exits or a signal stops it, and returns its exit code.
async fn run_command(args: &Run, watchdog: &mut Watchdog, signals: &mut StopSignals) -> io::Result<u8> {
    let environment = tokio::select! {
        environment = watchdog.ready() => environment?,
        signal = signals.next_signal() => return Ok(code_of_signal(signal.as_raw())),
    };
    let Some(environment) = environment else { return Ok(OWN_FAILURE) };

    let mut clients = ClientWatch::new(environment.brokers());
    let mut child = match environment.command(&args.command).kill_on_drop(true).spawn() {
        Ok(child) => child,
        Err(error) => {
            errln!("error: cannot run {:?}: {error}", args.command[0]);
            return Ok(if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE });
        }
    };
    watchdog.set_command_pid(child.id()).await;

    let watching = async {
        clients.watch().await;
        std::future::pending().await
    };
    let (status, was_interrupted) = tokio::select! {
        status = child.wait() => (status?, false),
        signal = signals.next_signal() => (stop(&mut child, signal).await?, true),
        never = watching => never,
    };
    watchdog.set_command_pid(None).await;

    if !was_interrupted {
        clients.warn_if_unused().await;
    }
    Ok(status.signal().map(code_of_signal).or(status.code().map(|code| code as u8)).unwrap_or(OWN_FAILURE))
}

/// Forwards a signal to the command, and kills it if it does not exit in time. The cluster keeps running
/// meanwhile, so that clients can close.
async fn stop(child: &mut Child, signal: Signal) -> io::Result<ExitStatus> {
    // A terminal sends Ctrl-C to the whole process group, so the command may have this SIGINT already. A
    // second one often makes a test runner skip its teardown, so wait before forwarding it.
    let may_be_from_terminal = signal == Signal::INT && std::fs::File::open("/dev/tty").is_ok();
    if may_be_from_terminal && let Ok(status) = tokio::time::timeout(STOP_TIMEOUT, child.wait()).await {
        return status;
    }
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        kill_process(pid, signal)?;
    }
    if tokio::time::timeout(STOP_TIMEOUT, child.wait()).await.is_err() {
        errln!("killing the command, which did not exit within {STOP_TIMEOUT:?}");
        child.kill().await?;
    }
    child.wait().await
}

/// The exit code that a shell reports for a process that this signal has ended.
fn code_of_signal(signal: i32) -> u8 {
    (128 + signal) as u8
}
