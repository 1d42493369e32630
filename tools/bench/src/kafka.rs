//! Downloads Apache Kafka with Maven and runs its controllers and three brokers as local processes.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Instant;

use minikafka_cluster::{PortRange, Shape};
use minikafka_command::{Failure, Outcome, errln};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use crate::cluster::PerBroker;

const POM: &str = include_str!("kafka-pom.xml");
/// The version of Kafka that is measured. It must match `kafka-pom.xml`.
pub(crate) const VERSION: &str = "4.4.0";
/// An arbitrary cluster id.
const CLUSTER: &str = "4L6g3nShT-eMCtK--X86sw";
const BROKERS: [u16; 3] = [1, 2, 3];
const CONTROLLERS: [u16; 3] = [101, 102, 103];
/// The first controller listens this far above the first broker.
const CONTROLLER_PORT_OFFSET: u16 = 100;
const BROKER_HEAP: &str = "1g";
const CONTROLLER_HEAP: &str = "256m";
/// The defaults of `kafka-run-class.sh`.
const JVM_FLAGS: [&str; 7] = [
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
    "-Djava.awt.headless=true",
];
/// Settings that let the kernel size the socket buffers, as it does for minikafka. Kafka's defaults are at
/// most 100 KiB.
const SOCKET_BUFFERS: &str =
    "socket.send.buffer.bytes=-1\nsocket.receive.buffer.bytes=-1\nreplica.socket.receive.buffer.bytes=-1\n";
const LOGGING: &str = "rootLogger.level=WARN\nrootLogger.appenderRefs=out\n\
    rootLogger.appenderRef.out.ref=OUT\nappender.out.type=Console\nappender.out.name=OUT\n\
    appender.out.layout.type=PatternLayout\nappender.out.layout.pattern=[%d] %p %m (%c)%n\n";

/// A cluster whose processes and data are removed when it is dropped.
pub(crate) struct Kafka {
    processes: BTreeMap<u16, Child>,
    pub(crate) bootstrap: String,
    /// When the nodes were started, after their storage was formatted.
    pub(crate) started: Instant,
    directory: PathBuf,
    /// Keeps the cluster's ports reserved.
    _ports: PortRange,
}

impl Kafka {
    /// Downloads Kafka if necessary, formats the storage and starts the nodes. Does not wait for readiness.
    pub(crate) async fn start(
        controllers: u16,
        set: &[(&str, String)],
        per_broker: PerBroker<'_>,
    ) -> Outcome<Kafka> {
        let ports = PortRange::reserve(Shape { brokers: 3, controllers, combined: false })?;
        let base = ports.base();
        let directory = tempfile::env::temp_dir().join(format!("apache-kafka-{}-{base}", std::process::id()));
        let bootstrap = BROKERS.map(|id| format!("127.0.0.1:{}", broker_port(base, id)));
        // From here on, an error drops `kafka`, which removes the directory and the processes.
        let mut kafka = Kafka {
            processes: BTreeMap::new(),
            bootstrap: bootstrap.join(","),
            started: Instant::now(),
            directory,
            _ports: ports,
        };

        // Each node is formatted by a JVM of its own, and they all run at once.
        let voters = &CONTROLLERS[..controllers.into()];
        let mut formatting = Vec::new();
        for id in voters.iter().copied().chain(BROKERS) {
            let data = kafka.directory.join(id.to_string());
            std::fs::create_dir_all(&data).map_err(Failure::error)?;
            let config = data.join("server.properties");
            std::fs::write(&config, properties(id, voters, base, &data, set)).map_err(Failure::error)?;
            std::fs::write(data.join("log4j2.properties"), LOGGING).map_err(Failure::error)?;
            let mut format = java(CONTROLLER_HEAP).await?;
            format.args(["-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "-t", CLUSTER]);
            formatting.push(format.arg("-c").arg(config).output());
        }
        for done in futures::future::join_all(formatting).await {
            let done = done.map_err(|error| Failure::error(format!("java: {error}")))?;
            if !done.status.success() {
                return Err(Failure::error(String::from_utf8_lossy(&done.stderr)));
            }
        }

        // Formatting does not count as start-up time.
        kafka.started = Instant::now();
        for id in voters {
            kafka.spawn(*id, &[]).await?;
        }
        for id in BROKERS {
            kafka.spawn(id, &per_broker(id.into(), broker_port(base, id))?).await?;
        }
        Ok(kafka)
    }

    /// Starts a node, after killing its previous process.
    pub(crate) async fn spawn(&mut self, id: u16, overrides: &[(&str, String)]) -> Outcome {
        if let Some(mut previous) = self.processes.remove(&id) {
            previous.kill().await.map_err(Failure::error)?;
        }
        let data = self.directory.join(id.to_string());
        let log = std::fs::File::create(data.join("server.log")).map_err(Failure::error)?;
        let mut command = java(if BROKERS.contains(&id) { BROKER_HEAP } else { CONTROLLER_HEAP }).await?;
        command.arg(format!("-Dlog4j2.configurationFile={}", data.join("log4j2.properties").display()));
        command.arg("kafka.Kafka").arg(data.join("server.properties"));
        for (key, value) in overrides {
            command.arg("--override").arg(format!("{key}={value}"));
        }
        command.stdout(log.try_clone().map_err(Failure::error)?).stderr(log).process_group(0);
        self.processes.insert(id, command.spawn().map_err(Failure::error)?);
        Ok(())
    }

    pub(crate) fn signal(&self, id: u16, signal: Signal) -> Outcome {
        let pid = self.processes.get(&id).and_then(Child::id).and_then(|pid| Pid::from_raw(pid as i32));
        let pid = pid.ok_or_else(|| Failure::error(format!("node {id} is not running")))?;
        kill_process(pid, signal).map_err(Failure::error)
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.processes.values().filter_map(Child::id).collect()
    }

    pub(crate) fn log_dir(&self, id: i32) -> PathBuf {
        self.directory.join(id.to_string()).join("data")
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        for process in self.processes.values_mut() {
            // The process may already have exited.
            let _ = process.start_kill();
        }
        crate::cluster::remove(&self.directory);
    }
}

/// Returns the command that runs one of Kafka's tools.
pub(crate) async fn tool(class: &str) -> Outcome<Command> {
    let mut command = java("512m").await?;
    command.arg(class);
    Ok(command)
}

/// Returns a `java` command with a fixed heap size and Kafka's jars on the class path.
async fn java(heap: &str) -> Outcome<Command> {
    let mut command = Command::new("java");
    command.arg(format!("-Xmx{heap}")).arg(format!("-Xms{heap}")).args(JVM_FLAGS);
    command.arg("-cp").arg(libraries().await?.join("*")).stdin(Stdio::null()).kill_on_drop(true);
    Ok(command)
}

/// Returns the directory of Kafka's jars, downloading them on first use.
async fn libraries() -> Outcome<PathBuf> {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.or_else(|| std::env::home_dir().map(|home| home.join(".cache")));
    let directory =
        cache.unwrap_or_else(std::env::temp_dir).join("minikafka").join(format!("apache-kafka-{VERSION}"));
    // This file is written last, so it shows that the download is complete.
    let marker = directory.join("whole");
    if marker.exists() && directory.join(format!("kafka-tools-{VERSION}.jar")).exists() {
        return Ok(directory);
    }
    std::fs::create_dir_all(&directory).map_err(Failure::error)?;
    let pom = directory.join("pom.xml");
    std::fs::write(&pom, POM).map_err(Failure::error)?;
    errln!("fetching Apache Kafka {VERSION} with mvn, once");
    let mut command = Command::new("mvn");
    command.args(["-q", "-B", "-f"]).arg(&pom).arg("dependency:copy-dependencies");
    command.arg(format!("-DoutputDirectory={}", directory.display())).stdout(Stdio::null());
    let done = command.status().await.map_err(|error| {
        Failure::error(format!("mvn: {error}")).hint("install Maven and Java 25, or use --systems minikafka")
    })?;
    if !done.success() {
        return Err(Failure::error("mvn did not fetch Apache Kafka"));
    }
    std::fs::write(marker, "").map_err(Failure::error)?;
    Ok(directory)
}

/// Returns a broker's client port. Each broker gets two ports, so that it can have a second listener.
fn broker_port(base: u16, id: u16) -> u16 {
    base + 2 * (id - 1)
}

/// Returns a node's `server.properties`. The settings in `set` come last, and so take precedence.
fn properties(id: u16, voters: &[u16], base: u16, data: &Path, set: &[(&str, String)]) -> String {
    let controller = |id: u16| base + CONTROLLER_PORT_OFFSET + id - CONTROLLERS[0];
    let voters: Vec<String> = voters.iter().map(|id| format!("{id}@127.0.0.1:{}", controller(*id))).collect();
    let (role, listener) = if BROKERS.contains(&id) {
        ("broker", format!("PLAINTEXT://127.0.0.1:{}", broker_port(base, id)))
    } else {
        ("controller", format!("CONTROLLER://127.0.0.1:{}", controller(id)))
    };
    let mut text = format!(
        "process.roles={role}\nnode.id={id}\nlisteners={listener}\n{}\
         controller.quorum.voters={}\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         inter.broker.listener.name=PLAINTEXT\n{SOCKET_BUFFERS}",
        minikafka_model::properties::format(&[(
            "log.dirs".to_owned(),
            data.join("data").display().to_string()
        )]),
        voters.join(",")
    );
    for (key, value) in set {
        writeln!(text, "{key}={value}").expect("writing to a String cannot fail");
    }
    text
}
