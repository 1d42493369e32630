//! Starts the user's commands: instances of the application, `--setup` and `--results`.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use minikafka_cluster::OAUTH_CLIENT_FILES;
use parking_lot::Mutex;
use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::error::Error;
use crate::options::{DIRECTORY_VARIABLE, Options};
use crate::process::ProcessTree;

/// How much of the application's output is kept.
const MAX_LOG_BYTES: usize = 1 << 20;
const TAIL_LINES: usize = 15;
const MAX_TAIL_LINE_CHARS: usize = 300;
const MAX_RESULT_LINE_BYTES: u64 = 16 << 20;
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The end of what the application has printed, with the steps of the scenario in between.
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<VecDeque<u8>>>);

impl Log {
    pub(crate) fn note(&self, text: &str) {
        let newline = if self.0.lock().back().is_some_and(|byte| *byte != b'\n') { "\n" } else { "" };
        self.append(format!("{newline}[minikafka] {text}\n").as_bytes());
    }

    fn append(&self, bytes: &[u8]) {
        let mut log = self.0.lock();
        log.extend(bytes);
        let excess = log.len().saturating_sub(MAX_LOG_BYTES);
        log.drain(..excess);
    }

    async fn copy_from(self, mut pipe: impl AsyncRead + Unpin) {
        let mut buffer = vec![0; 8192];
        while let Ok(length @ 1..) = pipe.read(&mut buffer).await {
            self.append(&buffer[..length]);
        }
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(self.0.lock().make_contiguous()).into_owned()
    }

    pub(crate) fn tail(&self) -> Vec<String> {
        let text = self.text();
        let lines = text.lines().rev().filter(|line| !line.trim().is_empty()).take(TAIL_LINES);
        let mut tail: Vec<String> = lines
            .map(|line| line.replace('\t', "    ").chars().take(MAX_TAIL_LINE_CHARS).collect())
            .collect();
        tail.reverse();
        tail
    }
}

/// How the application logs in to a secured cluster.
pub(crate) struct OAuth {
    pub(crate) token_url: String,
    pub(crate) client_secret: String,
    /// Has the CA's certificate and the client settings.
    pub(crate) directory: PathBuf,
}

/// Runs the user's commands against one cluster.
pub(crate) struct Launcher<'a> {
    pub(crate) options: &'a Options,
    pub(crate) bootstrap: String,
    pub(crate) oauth: Option<OAuth>,
    /// The scenario's directory.
    pub(crate) directory: PathBuf,
    pub(crate) log: Log,
}

impl Launcher<'_> {
    fn shared_directory(&self) -> PathBuf {
        self.directory.join("application")
    }

    fn command(&self, program: &str) -> Result<Command, Error> {
        std::fs::create_dir_all(self.shared_directory())?;
        let mut command = Command::new(program);
        command
            .env("KAFKA_BOOTSTRAP_SERVERS", &self.bootstrap)
            .env(DIRECTORY_VARIABLE, self.shared_directory());
        if let Some(OAuth { token_url, client_secret, directory }) = &self.oauth {
            let [java, librdkafka] = OAUTH_CLIENT_FILES.map(|name| directory.join(name));
            command
                .env("KAFKA_CLIENT_PROPERTIES", java)
                .env("KAFKA_LIBRDKAFKA_PROPERTIES", librdkafka)
                .env("KAFKA_CA_FILE", directory.join("ca.pem"))
                .env("OAUTH_TOKEN_URL", token_url)
                .env("OAUTH_CLIENT_ID", "admin")
                .env("OAUTH_CLIENT_SECRET", client_secret);
        }
        Ok(command)
    }

    /// Starts an instance. Those with the same `host` share a temporary directory, as restarts on one machine do.
    pub(crate) fn start(&self, host: u32) -> Result<ProcessTree, Error> {
        let directory = self.shared_directory().display().to_string();
        let mut words = self
            .options
            .command
            .iter()
            .map(|it| it.replace("{bootstrap}", &self.bootstrap).replace("{dir}", &directory));
        let program = words.next().unwrap_or_default();
        // Kafka Streams keeps its state there by default, and state from another cluster would be wrong.
        let temporary = self.directory.join(format!("host-{host}"));
        std::fs::create_dir_all(&temporary)?;
        let given = std::env::var("JAVA_TOOL_OPTIONS").unwrap_or_default();
        let mut java = format!("\"-Djava.io.tmpdir={}\" {given}", temporary.display());
        // Since Kafka 4.0, a Java client uses only the token endpoints in this list.
        java.extend(
            self.oauth
                .iter()
                .map(|it| format!(" -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={}", it.token_url)),
        );
        let mut command = self.command(&program)?;
        command
            .args(words)
            .env("TMPDIR", &temporary)
            .env("JAVA_TOOL_OPTIONS", java)
            .env("PYTHONUNBUFFERED", "1");
        let mut process = ProcessTree::spawn(command).map_err(|error| Error::Spawn(program, error))?;
        tokio::spawn(self.log.clone().copy_from(process.child.stdout.take().expect("it is piped")));
        tokio::spawn(self.log.clone().copy_from(process.child.stderr.take().expect("it is piped")));
        Ok(process)
    }

    /// Runs the shell command of `flag`, and passes each line that it prints to `on_line`.
    pub(crate) async fn run_shell(
        &self,
        flag: &str,
        script: &str,
        mut on_line: impl FnMut(&[u8]),
    ) -> Result<(), Error> {
        let mut command = self.command("/bin/sh")?;
        command.args(["-c", script]);
        let (mut process, errors) = (ProcessTree::spawn(command)?, Log::default());
        let mut stdout = BufReader::new(process.child.stdout.take().expect("it is piped"));
        let read_lines = async {
            let mut line = Vec::new();
            while (&mut stdout).take(MAX_RESULT_LINE_BYTES).read_until(b'\n', &mut line).await? > 0 {
                on_line(&line);
                line.clear();
            }
            Ok(())
        };
        let read_errors = errors.clone().copy_from(process.child.stderr.take().expect("it is piped"));
        let finished = async {
            let (read, ()): (std::io::Result<()>, ()) = tokio::join!(read_lines, read_errors);
            read.and(process.child.wait().await)
        };
        let problem = match timeout(self.options.timeout, finished).await {
            Ok(status) => match status? {
                status if status.success() => return Ok(()),
                status => format!("failed with {status}"),
            },
            Err(_) => format!("did not end within {:?}", self.options.timeout),
        };
        let said = errors.tail().pop().map(|line| format!(": {line}")).unwrap_or_default();
        Err(Error::Inconclusive(format!("the command of {flag} {problem}{said}")))
    }
}

/// Sends SIGTERM, and SIGKILL after `grace`. Returns whether the first was enough.
pub(crate) async fn stop(mut process: ProcessTree, grace: Duration) -> bool {
    process.signal(Signal::TERM);
    let deadline = Instant::now() + grace;
    while !process.has_ended() {
        if Instant::now() > deadline {
            return false;
        }
        sleep(EXIT_POLL_INTERVAL).await;
    }
    true
}
