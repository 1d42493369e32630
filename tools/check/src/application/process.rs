//! Runs a user's command, and signals or kills it together with all processes that it starts.
//!
//! The processes share a process group whose leader is a *watchdog* shell. The watchdog kills the group when
//! its standard input closes, which also happens if the check is killed. On Linux, an environment variable
//! also identifies the processes that leave the group.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use minikafka_node::platform::{processes_in_groups, processes_with_variable};
use rustix::process::{Pid, Signal, getpgid, kill_process, kill_process_group};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout_at};

use super::container::Container;

/// The watchdog's script. It reads the command's process id, because a command such as `timeout` makes a
/// group of its own. When its input closes, it kills that group, runs its arguments as a clean-up command,
/// and kills its own group.
const WATCHDOG: &str =
    r#"trap '' HUP INT TERM; read id && { read _; kill -s KILL -- -$id; }; "$@"; kill -s KILL 0"#;
const REMOVE_CONTAINER: &str = "rm --force --volumes";
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The environment variable that identifies the processes of one tree, by a random value.
const MARKER: &str = "MINIKAFKA_CHECK_PROCESS";

/// A running command and its descendants. Dropping it kills them all.
pub(crate) struct ProcessTree {
    pub(super) child: Child,
    /// The group's leader. It is reaped last, so the id of the group cannot be reused while it is needed.
    watchdog: std::process::Child,
    /// The watchdog's process group, and the one that the command would have if it made its own.
    groups: Vec<u32>,
    /// The `NAME=value` entry of [`MARKER`] in the environment of this tree.
    marker: String,
    container: Option<Container>,
    /// Whether only the command has got SIGTERM so far.
    owes_sigterm: bool,
}

impl ProcessTree {
    /// Starts `command` with its output piped.
    pub(super) fn spawn(mut command: Command, container: Option<Container>) -> io::Result<Self> {
        let mut watchdog = std::process::Command::new("/bin/sh");
        watchdog
            .args(["-c", WATCHDOG, "watchdog"])
            .args(container.iter().flat_map(|it| it.command(REMOVE_CONTAINER)));
        watchdog.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut watchdog = watchdog.process_group(0).spawn()?;
        let marker = format!("{:032x}", rand::random::<u128>());
        command.env(MARKER, &marker).process_group(watchdog.id().cast_signed());
        match command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn() {
            Ok(child) => {
                let groups = Vec::from_iter(child.id().into_iter().chain([watchdog.id()]));
                let marker = format!("{MARKER}={marker}");
                let mut tree = Self { child, watchdog, groups, marker, container, owes_sigterm: false };
                if let (Some(input), Some(id)) = (&mut tree.watchdog.stdin, tree.child.id()) {
                    writeln!(input, "{id}")?;
                }
                Ok(tree)
            }
            Err(error) => {
                // Waiting closes the watchdog's input, which ends it.
                watchdog.wait()?;
                Err(error)
            }
        }
    }

    pub(crate) fn pause(&self) {
        self.control(Signal::STOP, "pause");
    }

    pub(crate) fn resume(&self) {
        self.control(Signal::CONT, "unpause");
    }

    /// Sends SIGTERM to the command. The other processes get theirs from [`Self::ends_within`], once the command
    /// has exited.
    ///
    /// Launchers such as `uv run` forward the signal, and a second one would abort the application's shutdown.
    /// A shell dies without forwarding it.
    pub(crate) fn terminate(&mut self) {
        if let Some(container) = &self.container {
            return container.apply("kill --signal TERM");
        }
        if let Some(pid) = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process(pid, Signal::TERM);
        }
        self.owes_sigterm = true;
    }

    /// Sends `signal` to the processes, or applies the equivalent action to the container if there is one.
    fn control(&self, signal: Signal, container_action: &'static str) {
        match &self.container {
            Some(container) => container.apply(container_action),
            None => self.signal(signal),
        }
    }

    /// Sends SIGTERM, and SIGKILL after `grace`. Returns whether SIGTERM was enough.
    pub(crate) async fn stop(mut self, grace: Duration) -> bool {
        self.terminate();
        self.ends_after_sigterm(grace).await
    }

    /// Waits for a tree that has got [`Self::terminate`]. A wrapper may keep the signal to itself, as a shell
    /// with a trap does. The other processes then get it late, and `grace` again, so that their shutdown is
    /// still tested.
    pub(crate) async fn ends_after_sigterm(&mut self, grace: Duration) -> bool {
        if self.ends_within(grace).await {
            return true;
        }
        let is_wrapper = || {
            let own = [self.child.id(), Some(self.watchdog.id())];
            processes_in_groups(&self.groups).iter().any(|pid| !own.contains(&Some(*pid)))
        };
        if !self.owes_sigterm || !is_wrapper() {
            return false;
        }
        self.owes_sigterm = false;
        self.signal(Signal::TERM);
        self.ends_within(grace).await
    }

    pub(crate) async fn ends_within(&mut self, limit: Duration) -> bool {
        let deadline = Instant::now() + limit;
        if self.owes_sigterm && timeout_at(deadline, self.child.wait()).await.is_ok() {
            self.owes_sigterm = false;
            self.signal(Signal::TERM);
        }

        while !self.has_ended() {
            if Instant::now() > deadline {
                return false;
            }
            sleep(EXIT_POLL_INTERVAL).await;
        }
        true
    }

    /// Sends a signal to both process groups, and to the marked processes that have left them.
    fn signal(&self, signal: Signal) {
        // A process may exit at any moment, so errors are ignored.
        let groups = Vec::from_iter(self.groups.iter().filter_map(|id| Pid::from_raw(id.cast_signed())));
        let has_left = |pid: &Pid| getpgid(Some(*pid)).is_ok_and(|group| !groups.contains(&group));
        for group in &groups {
            let _ = kill_process_group(*group, signal);
        }
        for pid in self.marked().filter(has_left) {
            let _ = kill_process(pid, signal);
        }

        // The watchdog must keep running, so that it can clean up a paused tree.
        if signal == Signal::STOP {
            let _ = kill_process(Pid::from_child(&self.watchdog), Signal::CONT);
        }
    }

    /// The processes that have this tree's marker in their environment.
    fn marked(&self) -> impl Iterator<Item = Pid> {
        processes_with_variable(&self.marker).into_iter().filter_map(|pid| Pid::from_raw(pid.cast_signed()))
    }

    /// How the command itself exited, if it has.
    pub(crate) fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok()?
    }

    /// Whether all processes of the tree have exited. The command's own status is not enough: a wrapper shell
    /// dies of SIGTERM at once, while its child is still shutting down.
    fn has_ended(&mut self) -> bool {
        let watchdog = self.watchdog.id();
        self.status().is_some()
            && self.marked().next().is_none()
            && processes_in_groups(&self.groups).iter().all(|pid| *pid == watchdog)
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        if let Some(container) = &self.container {
            // Podman's `rm` would send SIGTERM first.
            container.apply("kill");
            container.apply(REMOVE_CONTAINER);
        }
        let _ = self.watchdog.wait();
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    /// A script that takes a while to exit after SIGTERM, and then writes to the file named by its argument.
    const APPLICATION: &str = r#"trap 'trap "" TERM; sleep 0.3; echo closed > "$0"; exit' TERM; echo; while :; do sleep 0.05; done"#;

    #[tokio::test]
    async fn an_application_gets_one_signal_behind_a_launcher_that_forwards_it() {
        let application = r#"trap 'echo signal >> "$0"; n=8' TERM; echo; n=1000
            while [ $((n -= 1)) -gt 0 ]; do sleep 0.05; done"#;
        let launcher = r#"trap 'sleep 0.2; kill $!' TERM; sh -c "$0" "$1" & wait; wait"#;
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("signals");
        let mut command = Command::new("sh");
        command.args(["-c", launcher, application]).arg(&file);

        let mut tree = ProcessTree::spawn(command, None).unwrap();
        tree.child.stdout.as_mut().unwrap().read_u8().await.unwrap();
        assert!(tree.stop(Duration::from_secs(30)).await);
        assert_eq!(std::fs::read_to_string(file).unwrap(), "signal\n");
    }

    #[tokio::test]
    async fn an_application_gets_the_signal_that_its_wrapper_keeps() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("closed");
        let mut command = Command::new("sh");
        command.args(["-c", r#"trap : TERM; sh -c "$0" "$1"; true"#, APPLICATION]).arg(&file);

        let mut tree = ProcessTree::spawn(command, None).unwrap();
        tree.child.stdout.as_mut().unwrap().read_u8().await.unwrap();
        tree.terminate();
        tree.ends_after_sigterm(Duration::from_millis(100)).await;
        assert!(tree.ends_within(Duration::from_secs(30)).await && file.exists());
    }

    #[tokio::test]
    async fn a_stop_waits_for_an_application_whose_wrapper_has_cleared_the_environment() {
        let wrapper = ["sh", "-c", r#"env -i PATH="$PATH" sh -c "$0" "$1"; true"#, APPLICATION];
        // `timeout` moves it to a process group of its own.
        let prefixes: &[&[&str]] = if cfg!(target_os = "linux") {
            &[&[], &["timeout", "60"], &["env", "-i", "timeout", "60"]]
        } else {
            &[&[]]
        };
        for prefix in prefixes {
            let directory = tempfile::tempdir().unwrap();
            let file = directory.path().join("closed");
            let words = [prefix, &wrapper[..]].concat();
            let mut command = Command::new(words[0]);
            command.args(&words[1..]).arg(&file);

            let mut tree = ProcessTree::spawn(command, None).unwrap();
            tree.child.stdout.as_mut().unwrap().read_u8().await.unwrap();
            assert!(tree.stop(Duration::from_secs(30)).await);
            assert!(file.exists(), "{prefix:?}: it was killed while it was closing");
        }
    }
}
