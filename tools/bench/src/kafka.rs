//! Downloads Apache Kafka with Maven and runs three controllers and three brokers as local processes.

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Instant;

use minikafka_cluster::{PortRange, Shape};
use minikafka_command::{Failure, Outcome};
use tokio::process::{Child, Command};

const POM: &str = include_str!("kafka-pom.xml");
/// Must match `kafka-pom.xml`.
pub(crate) const VERSION: &str = "4.4.0";
/// An arbitrary cluster id.
const CLUSTER: &str = "4L6g3nShT-eMCtK--X86sw";
const BROKERS: [u16; 3] = [1, 2, 3];
const CONTROLLERS: [u16; 3] = [101, 102, 103];
const BROKER_HEAP: &str = "1g";
const CONTROLLER_HEAP: &str = "256m";
const LOGGING: &str = "rootLogger.level=WARN\nrootLogger.appenderRefs=out\n\
    rootLogger.appenderRef.out.ref=OUT\nappender.out.type=Console\nappender.out.name=OUT\n\
    appender.out.layout.type=PatternLayout\nappender.out.layout.pattern=[%d] %p %m (%c)%n\n";

/// A cluster whose processes and data are removed when it is dropped.
pub(crate) struct Kafka {
    processes: Vec<Child>,
    pub(crate) bootstrap: String,
    pub(crate) started: Instant,
    directory: PathBuf,
    _ports: PortRange,
}

impl Kafka {
    /// Downloads Kafka if necessary, formats the storage and starts the nodes. Does not wait for readiness.
    pub(crate) async fn start(set: &[(&str, String)]) -> Outcome<Kafka> {
        let libraries = libraries().await?;
        let ports = PortRange::reserve(Shape { brokers: 3, controllers: 3, combined: false })?;
        let base = ports.base();
        let directory = std::env::temp_dir().join(format!("apache-kafka-{}-{base}", std::process::id()));
        let bootstrap: Vec<String> = (0..3).map(|i| format!("127.0.0.1:{}", base + 2 * i)).collect();
        let mut kafka = Kafka {
            processes: Vec::new(),
            bootstrap: bootstrap.join(","),
            started: Instant::now(),
            directory,
            _ports: ports,
        };
        let mut configs = Vec::new();
        for id in CONTROLLERS.into_iter().chain(BROKERS) {
            let data = kafka.directory.join(id.to_string());
            std::fs::create_dir_all(&data).map_err(Failure::error)?;
            let config = data.join("server.properties");
            std::fs::write(&config, properties(id, base, &data, set)).map_err(Failure::error)?;
            std::fs::write(data.join("log4j2.properties"), LOGGING).map_err(Failure::error)?;
            configs.push((id, data, config));
        }
        for (_, data, config) in &configs {
            let mut format = java(&libraries, data, CONTROLLER_HEAP);
            format.args(["kafka.tools.StorageTool", "format", "-t", CLUSTER, "-c"]).arg(config);
            let done = format.output().await.map_err(|error| Failure::error(format!("java: {error}")))?;
            if !done.status.success() {
                return Err(Failure::error(String::from_utf8_lossy(&done.stderr)));
            }
        }
        kafka.started = Instant::now();
        for (id, data, config) in &configs {
            let heap = if BROKERS.contains(id) { BROKER_HEAP } else { CONTROLLER_HEAP };
            let log = std::fs::File::create(data.join("server.log")).map_err(Failure::error)?;
            let mut command = java(&libraries, data, heap);
            command.arg("kafka.Kafka").arg(config).stdin(Stdio::null());
            command
                .stdout(log.try_clone().map_err(Failure::error)?)
                .stderr(log)
                .process_group(0)
                .kill_on_drop(true);
            kafka.processes.push(command.spawn().map_err(Failure::error)?);
        }
        Ok(kafka)
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The process may already have exited.
            let _ = process.start_kill();
        }
        crate::cluster::remove(&self.directory);
    }
}

fn java(libraries: &Path, data: &Path, heap: &str) -> Command {
    let mut command = Command::new("java");
    command
        .arg(format!("-Xmx{heap}"))
        .arg(format!("-Xms{heap}"))
        .args(["-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]);
    command.arg(format!("-Dlog4j2.configurationFile={}", data.join("log4j2.properties").display()));
    command.arg("-cp").arg(libraries.join("*"));
    command
}

/// Returns the directory of Kafka's jars, downloading them on first use.
async fn libraries() -> Outcome<PathBuf> {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.or_else(|| std::env::home_dir().map(|home| home.join(".cache")));
    let directory =
        cache.unwrap_or_else(std::env::temp_dir).join("minikafka").join(format!("apache-kafka-{VERSION}"));
    let marker = directory.join("whole");
    if marker.exists() {
        return Ok(directory);
    }
    std::fs::create_dir_all(&directory).map_err(Failure::error)?;
    let pom = directory.join("pom.xml");
    std::fs::write(&pom, POM).map_err(Failure::error)?;
    eprintln!("fetching Apache Kafka {VERSION} with mvn, once");
    let mut command = Command::new("mvn");
    command.args(["-q", "-B", "-f"]).arg(&pom).arg("dependency:copy-dependencies");
    command.arg(format!("-DoutputDirectory={}", directory.display())).stdout(Stdio::null());
    let done = command.status().await.map_err(|error| {
        Failure::error(format!("mvn: {error}")).hint("install Maven and Java 17, or use --systems minikafka")
    })?;
    if !done.success() {
        return Err(Failure::error("mvn did not fetch Apache Kafka"));
    }
    std::fs::write(marker, "").map_err(Failure::error)?;
    Ok(directory)
}

fn properties(id: u16, base: u16, data: &Path, set: &[(&str, String)]) -> String {
    let controller = |id: u16| base + 100 + id - CONTROLLERS[0];
    let voters: Vec<String> =
        CONTROLLERS.iter().map(|id| format!("{id}@127.0.0.1:{}", controller(*id))).collect();
    let (role, listener) = if BROKERS.contains(&id) {
        ("broker", format!("PLAINTEXT://127.0.0.1:{}", base + 2 * (id - 1)))
    } else {
        ("controller", format!("CONTROLLER://127.0.0.1:{}", controller(id)))
    };
    let mut text = format!(
        "process.roles={role}\nnode.id={id}\nlisteners={listener}\nlog.dirs={}\n\
         controller.quorum.voters={}\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         inter.broker.listener.name=PLAINTEXT\n",
        data.join("data").display(),
        voters.join(",")
    );
    for (key, value) in set {
        writeln!(text, "{key}={value}").expect("writing to a String cannot fail");
    }
    text
}
