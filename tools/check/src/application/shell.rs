//! Runs the user's shell commands, such as those of `--setup`, `--results`, `--break` and `--repair`.

use std::fs::File;
use std::io::{self, Read};
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::{Launcher, Log, ProcessTree};
use crate::error::Error;
use crate::options::Destination;

/// The limit on one line, and on all output that is kept.
const MAX_BYTES: usize = 16 << 20;
/// A script that waits until its standard input closes, and then runs the command in `$0`. The input also
/// closes if the check is killed, so the command runs in any case.
const ON_CLOSE: &str = r#"read _; exec /bin/sh -c "$0""#;
/// How long an interrupted check waits for `--repair`. After that, the command continues in the background.
const REPAIR_WAIT_ON_DROP: Duration = Duration::from_secs(10);
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why a command failed. Each `String` is `": "` plus the last line of its standard error, or empty.
#[derive(Debug, thiserror::Error)]
pub(super) enum ShellError {
    #[error("failed with {0}{1}")]
    Failed(ExitStatus, String),
    #[error("did not end within {0:?}{1}")]
    TimedOut(Duration, String),
    #[error("printed more than {MAX_BYTES} bytes")]
    TooLong,
    #[error("could not run: {0}")]
    Io(#[from] io::Error),
}

impl ShellError {
    /// Converts to an error that names the flag which gave the command.
    pub(super) fn of(self, flag: &str) -> Error {
        Error::Inconclusive(format!("the command of {flag} {self}"))
    }
}

/// A process that runs the command of `--repair` as soon as its standard input closes. The destination is
/// therefore repaired however the check ends.
pub(crate) struct Repair(Child);

impl Drop for Repair {
    fn drop(&mut self) {
        self.0.stdin = None;
        let deadline = Instant::now() + REPAIR_WAIT_ON_DROP;
        while matches!(self.0.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(REPAIR_POLL_INTERVAL);
        }
    }
}

impl Launcher<'_> {
    fn shell(&self, script: &str) -> Command {
        let mut command = self.command("/bin/sh");
        command.args(["-c", script]);
        command
    }

    /// Runs the shell command of `flag`, and passes each line that it prints to `on_line`.
    pub(crate) async fn run_shell(
        &self,
        flag: &str,
        script: &str,
        on_line: impl FnMut(&[u8]),
    ) -> Result<(), Error> {
        self.run(script, &[], on_line).await.map_err(|error| {
            let hint = match error {
                _ if script.contains("{dir}") => "; there, write $MINIKAFKA_CHECK_DIR for {dir}",
                ShellError::TimedOut(..) => "; it must leave no process in the background",
                _ => "",
            };
            Error::Inconclusive(format!("{}{hint}", error.of(flag)))
        })
    }

    /// Returns what a command prints for this input.
    pub(super) async fn pipe(&self, script: &str, input: &[u8]) -> Result<Vec<u8>, ShellError> {
        let mut output = Vec::new();
        // Keep one byte more than the limit, to detect that it was exceeded.
        self.run(script, input, |line| output.extend(line.iter().take(MAX_BYTES + 1 - output.len()))).await?;
        if output.len() > MAX_BYTES { Err(ShellError::TooLong) } else { Ok(output) }
    }

    async fn run(
        &self,
        script: &str,
        input: &[u8],
        mut on_line: impl FnMut(&[u8]),
    ) -> Result<(), ShellError> {
        let mut command = self.shell(script);
        command.stdin(Stdio::piped());
        let mut process = ProcessTree::spawn(command, None)?;
        let mut stdin = process.child.stdin.take().expect("it is piped");
        // A command need not read its input.
        let write_input = async move { drop(stdin.write_all(input).await) };
        let mut stdout = BufReader::new(process.child.stdout.take().expect("it is piped"));
        let read_lines = async {
            let mut line = Vec::new();
            while (&mut stdout).take(MAX_BYTES as u64).read_until(b'\n', &mut line).await? > 0 {
                on_line(&line);
                line.clear();
            }
            io::Result::Ok(())
        };
        let errors = Log::default();
        let read_errors = errors.clone().copy_from(process.child.stderr.take().expect("it is piped"));
        let finished = async {
            let (read, (), ()) = tokio::join!(read_lines, read_errors, write_input);
            read.and(process.child.wait().await)
        };
        self.outcome(timeout(self.options.timeout, finished).await, &errors)
    }

    /// Turns the exit or the timeout of a command into a result. `errors` is its standard error.
    fn outcome(
        &self,
        ended: Result<io::Result<ExitStatus>, Elapsed>,
        errors: &Log,
    ) -> Result<(), ShellError> {
        let last_line = || errors.tail().pop().map(|line| format!(": {line}")).unwrap_or_default();
        let status = ended.map_err(|_| ShellError::TimedOut(self.options.timeout, last_line()))??;
        if status.success() { Ok(()) } else { Err(ShellError::Failed(status, last_line())) }
    }

    /// Runs the command of `--break`. The repair is started first and waits, so that it runs even if the
    /// check dies.
    pub(crate) async fn break_destination(&self, destination: &Destination) -> Result<Repair, Error> {
        let mut repair = self.shell(ON_CLOSE);
        let repair =
            Repair(self.detach("--repair", repair.arg(&destination.repair_command).stdin(Stdio::piped()))?);
        let mut breaking =
            self.detach("--break", self.shell(&destination.break_command).kill_on_drop(true))?;
        self.wait_for_detached("--break", &mut breaking).await?;
        Ok(repair)
    }

    pub(crate) async fn repair_destination(&self, mut repair: Repair) -> Result<(), Error> {
        self.wait_for_detached("--repair", &mut repair.0).await
    }

    /// Starts a command that may leave background processes running, such as a database server. Its standard
    /// error goes to a file, because those processes would keep a pipe open.
    fn detach(&self, flag: &str, command: &mut Command) -> io::Result<Child> {
        command
            .process_group(0)
            .stdout(Stdio::null())
            .stderr(File::create(self.directory.join(flag))?)
            .spawn()
    }

    async fn wait_for_detached(&self, flag: &str, child: &mut Child) -> Result<(), Error> {
        // Waiting closes the child's input, which lets a waiting repair begin.
        let ended = timeout(self.options.timeout, child.wait()).await;
        let mut printed = Vec::new();
        File::open(self.directory.join(flag))?.take(MAX_BYTES as u64).read_to_end(&mut printed)?;
        let errors = Log::default();
        errors.append(&printed);
        self.outcome(ended, &errors).map_err(|error| error.of(flag))
    }
}
