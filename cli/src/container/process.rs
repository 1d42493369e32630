//! The node's process, as the child of the container's entry point.

use std::io::{self, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{ExitStatus, Stdio};

use minikafka_lab_engine::Supervisor;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, WaitOptions, kill_process};

use super::program::Program;
use super::settings::Settings;

const STOPPED_BY_LAB: &str =
    "INFO The lab stopped this node. Start it from the lab, or restart the container.";

/// Starts, signals and reaps the node, for both the entry point and the lab (see `LabLink`).
pub(super) struct NodeProcess {
    program: Program,
    settings: Settings,
    /// The name of the mounted configuration, or empty.
    file_name: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The node's process id, from its start until it is reaped.
    pid: Option<Pid>,
    exit: Option<ExitStatus>,
    /// Whether the lab has stopped the node. The container then keeps running, so that the lab can start it
    /// again.
    stopped_by_lab: bool,
}

impl NodeProcess {
    pub(super) fn new(program: Program, settings: Settings, file_name: String) -> Self {
        Self { program, settings, file_name, state: Mutex::default() }
    }

    /// Passes on a signal that the container has received. From then on, the node's exit ends the container,
    /// even if the lab has stopped the node.
    pub(super) fn forward(&self, signal: Signal) {
        // A second SIGTERM would abort the controlled shutdown that the lab began.
        if signal != Signal::TERM || !self.state.lock().stopped_by_lab {
            self.signal(signal);
        }
        self.state.lock().stopped_by_lab = false;
    }

    /// Reaps all exited children, including inherited orphans.
    pub(super) fn reap(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        loop {
            match rustix::process::wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if Some(pid) == state.pid => {
                    state.pid = None;
                    state.exit = Some(ExitStatus::from_raw(status.as_raw()));
                    if state.stopped_by_lab {
                        let _ = writeln!(io::stderr(), "{STOPPED_BY_LAB}");
                    }
                }
                Ok(Some(_)) | Err(rustix::io::Errno::INTR) => {}
                Ok(None) | Err(rustix::io::Errno::CHILD) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns the container's exit code once the node has exited, unless the lab stopped it. The result is
    /// the node's own exit code, or 128 plus the signal number, as in a shell.
    pub(super) fn exit_code(&self) -> Option<u8> {
        let state = self.state.lock();
        if state.stopped_by_lab {
            return None;
        }
        let status = state.exit?;

        // A node handles these signals before it touches a file. If one kills it, it had nothing to close.
        if [Signal::TERM, Signal::INT].iter().any(|signal| status.signal() == Some(signal.as_raw())) {
            return Some(0);
        }
        let code = status.code().or(status.signal().map(|signal| 128 + signal));
        Some(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
    }
}

impl Supervisor for NodeProcess {
    fn status(&self) -> Result<u32, Option<ExitStatus>> {
        let state = self.state.lock();
        state.pid.map(|pid| pid.as_raw_pid().unsigned_abs()).ok_or(state.exit)
    }

    fn signal(&self, signal: Signal) {
        let mut state = self.state.lock();
        state.stopped_by_lab |= signal == Signal::KILL || signal == Signal::TERM;
        if let Some(pid) = state.pid {
            // This fails only if the node has exited, in which case SIGCHLD follows.
            let _ = kill_process(pid, signal);
        }
    }

    /// Starts the node with its configuration on standard input, which works in a read-only container.
    ///
    /// The node gets its own process group. Otherwise it would receive Ctrl-C from both the terminal and this
    /// process, and a second signal makes it exit immediately.
    fn start(&self, overrides: &[(&str, String)]) -> io::Result<()> {
        let mut command = self.program.command();
        command.args(["--config", "/dev/stdin"]);
        command.arg(format!("--mounted={}", self.file_name));
        for (key, value) in overrides {
            command.arg("-X").arg(format!("{key}={value}"));
        }
        // `--supervisor` makes the node get a SIGTERM when this process dies. Leave it out for process 1,
        // whose death makes the kernel kill the whole container anyway. A SIGTERM just before that would let
        // the node request a controlled shutdown, so `docker kill` would not look like a crash.
        if std::process::id() != 1 {
            command.args(["--supervisor", &std::process::id().to_string()]);
        }
        for name in &self.settings.consumed_variables {
            command.env_remove(name);
        }
        let mut child = command.stdin(Stdio::piped()).process_group(0).spawn()?;
        *self.state.lock() = State { pid: Some(Pid::from_child(&child)), ..State::default() };
        child.stdin.take().map_or(Ok(()), |mut stdin| stdin.write_all(self.settings.properties.as_bytes()))
    }
}
