//! `minikafka container`: the entry point (PID 1) of a container.
//!
//! It derives the configuration from the environment, starts the node as a child, forwards signals, reaps
//! orphaned processes, and exits with the node's exit code.

mod settings;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Stdio};

use minikafka_command::{Failure, Outcome, read_text};
use minikafka_node::platform::host_name;
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, kill_process};
use tokio::signal::unix::{SignalKind, signal};

use crate::args::Container;
use settings::Settings;

/// Where Apache's image looks for a mounted configuration.
const MOUNTED: &str = "/mnt/shared/config/server.properties";

/// Runs the node and returns its exit code.
pub(crate) fn run(args: &Container) -> Outcome<u8> {
    let env: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let file = mounted(args.config.as_deref())?;
    let settings = settings::complete(&env, file.as_deref(), &host_name()).map_err(Failure::usage)?;
    for warning in &settings.warnings {
        // A closed standard error is not fatal.
        let _ = writeln!(io::stderr(), "WARN {warning}");
    }
    if args.print {
        return io::stdout().write_all(settings.properties.as_bytes()).map(|()| 0).map_err(Failure::error);
    }
    // Signal handlers are installed before the child starts, so that no signal is lost.
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::error)?;
    runtime
        .block_on(watch(&settings))
        .map_err(|error| Failure::error(format!("cannot supervise the node: {error}")))
}

fn mounted(path: Option<&Path>) -> Outcome<Option<String>> {
    let path = match path {
        Some(path) => path,
        None if Path::new(MOUNTED).is_file() => Path::new(MOUNTED),
        None => return Ok(None),
    };
    read_text(path)
        .map(Some)
        .map_err(|error| Failure::error(format!("configuration {}: {error}", path.display())))
}

/// Starts the node with its configuration on standard input, which works in a read-only container.
///
/// The node gets its own process group. Otherwise it would receive Ctrl-C from both the terminal and this
/// process, and a second signal makes it exit immediately.
fn start(settings: &Settings) -> io::Result<Child> {
    let mut command = std::process::Command::new(std::env::current_exe()?);
    command.args([
        settings.role.name(),
        "--config",
        "/dev/stdin",
        "--supervisor",
        &std::process::id().to_string(),
    ]);
    for name in &settings.consumed_variables {
        command.env_remove(name);
    }
    let mut child = command.stdin(Stdio::piped()).process_group(0).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(settings.properties.as_bytes())?;
    }
    Ok(child)
}

async fn watch(settings: &Settings) -> io::Result<u8> {
    let mut ended = signal(SignalKind::child())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    let mut quit = signal(SignalKind::quit())?;
    let child = start(settings)?;
    let node = i32::try_from(child.id())
        .ok()
        .and_then(Pid::from_raw)
        .ok_or_else(|| io::Error::other("no process id"))?;
    loop {
        let passed_on = tokio::select! {
            _ = ended.recv() => {
                if let Some(code) = reap(node)? {
                    return Ok(code);
                }
                continue;
            }
            _ = terminate.recv() => Signal::TERM,
            _ = interrupt.recv() => Signal::INT,
            _ = hang_up.recv() => Signal::HUP,
            _ = quit.recv() => Signal::QUIT,
        };
        // This fails only if the node has exited, in which case SIGCHLD follows.
        let _ = kill_process(node, passed_on);
    }
}

/// Reaps all exited children, including inherited orphans. Returns the node's exit code if it has exited.
fn reap(node: Pid) -> io::Result<Option<u8>> {
    let mut code = None;
    loop {
        match rustix::process::wait(WaitOptions::NOHANG) {
            Ok(Some((pid, status))) if pid == node => code = Some(code_of(status)),
            Ok(Some(_)) => {}
            Ok(None) | Err(rustix::io::Errno::CHILD) => return Ok(code),
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Returns the exit code, or 128 plus the signal number, as a shell does.
fn code_of(status: WaitStatus) -> u8 {
    let code = status.exit_status().or_else(|| status.terminating_signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}
