//! Controllers in this process, on free ports, and a broker's view of them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use minikafka_controller::{Controller, ControllerSettings};
use minikafka_node::net::ReservedPort;
use minikafka_node::{PanicScope, load_config_text};
use minikafka_proto::cluster as wire;
use minikafka_proto::cluster::cluster_client::ClusterClient;
use minikafka_proto::{AdminCommand, PROTOCOL_LEVEL};
use minikafka_raft::RoleName;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};
use tonic::transport::Channel;

pub(crate) const CLUSTER: &str = "test-cluster";
/// The timeout in a request that must succeed.
pub(crate) const TIMEOUT_MS: i64 = 60_000;
/// How long a test waits for a condition. Only a hang reaches it.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS as u64);

/// Timers that a busy machine does not exceed. Voters still notice a stopped leader at once, by its closed
/// connections. The brokers of these tests send only one heartbeat.
const LONG_TIMERS: [(&str, &str); 3] = [
    ("controller.quorum.fetch.timeout.ms", "10000"),
    ("controller.quorum.request.timeout.ms", "30000"),
    ("broker.session.timeout.ms", "600000"),
];
/// For a test that waits until silence is noticed.
pub(crate) const SHORT_FETCH_TIMEOUT: (&str, &str) = ("controller.quorum.fetch.timeout.ms", "3000");

/// Ports that stay reserved until the test process exits.
pub(crate) fn free_ports(count: usize) -> Vec<u16> {
    let held: Vec<_> = (0..count).map(|_| ReservedPort::new().expect("a port")).collect();
    held.leak().iter().map(ReservedPort::port).collect()
}

/// The configuration of one controller as text.
pub(crate) fn properties(id: i32, ports: &BTreeMap<i32, u16>, data: &Path, more: &[(&str, &str)]) -> String {
    let voters: Vec<String> = ports.iter().map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    let mut text = format!(
        "process.roles=controller\nnode.id={id}\ncontroller.listener.names=CONTROLLER\nlisteners=CONTROLLER://127.0.0.1:{}\n\
         controller.quorum.voters={}\nlog.dirs={}\nminikafka.cluster.id={CLUSTER}\n",
        ports[&id],
        voters.join(","),
        data.display()
    );
    for (key, value) in LONG_TIMERS.iter().chain(more).copied().collect::<BTreeMap<_, _>>() {
        text.push_str(&format!("{key}={value}\n"));
    }
    text
}

/// A controller that panics or fails makes the test fail.
pub(crate) struct Quorum {
    pub(crate) ports: BTreeMap<i32, u16>,
    pub(crate) running: BTreeMap<i32, Controller>,
    pub(crate) data: TempDir,
    more: Vec<(&'static str, &'static str)>,
    /// The threads of all controllers, also of those that have stopped.
    panics: PanicScope,
}

impl Quorum {
    pub(crate) fn new(size: usize, more: &[(&'static str, &'static str)]) -> Quorum {
        // The test runner captures the log of this test's threads, and prints it after a failure.
        let _already_set = tracing_subscriber::fmt().with_test_writer().with_thread_names(true).try_init();
        let ids = (101..).take(size);
        Quorum {
            ports: ids.zip(free_ports(size)).collect(),
            running: BTreeMap::new(),
            data: TempDir::new().expect("a directory"),
            more: more.to_vec(),
            panics: PanicScope::current_or_new(),
        }
    }

    pub(crate) fn settings(&self, id: i32) -> ControllerSettings {
        let data = self.data.path().join(id.to_string());
        let text = properties(id, &self.ports, &data, &self.more);
        let loaded = load_config_text("test", &text, [], &[]).expect("fits");
        ControllerSettings::of(&Arc::new(loaded.resolved)).expect("fits")
    }

    pub(crate) fn start(&mut self, id: i32) {
        let _entered = self.panics.enter();
        let controller = Controller::start(&self.settings(id)).expect("starts");
        self.running.insert(id, controller);
    }

    pub(crate) fn start_all(&mut self) {
        for id in self.ports.keys().copied().collect::<Vec<_>>() {
            if !self.running.contains_key(&id) {
                self.start(id);
            }
        }
    }

    /// Stops without a leadership transfer that the other voters could observe.
    pub(crate) async fn stop(&mut self, id: i32) {
        let controller = self.running.remove(&id).expect("runs");
        assert_eq!(controller.failed().now_or_never(), None, "controller {id} has failed");
        tokio::task::spawn_blocking(move || controller.stop()).await.expect("stops");
    }

    pub(crate) async fn stop_all(&mut self) {
        for id in self.running.keys().copied().collect::<Vec<_>>() {
            self.stop(id).await;
        }
    }

    /// Waits for an active controller that all running voters follow, so that no election is under way.
    pub(crate) async fn active(&self) -> i32 {
        until("an active controller", || {
            let (id, active) = self.running.iter().find(|(_, it)| it.is_active())?;
            let view = |it: &Controller| (it.status().term, it.status().leader.map(|leader| leader.0));
            let expected = (active.status().term, Some(*id));
            self.running.values().all(|it| view(it) == expected).then_some(*id)
        })
        .await
    }

    /// Waits until every controller that runs has applied the same.
    pub(crate) async fn agreed(&self) -> i64 {
        until("agreement", || {
            let ends: Vec<_> =
                self.running.values().map(|it| (it.status().committed.0, it.status().log_end.0)).collect();
            let (committed, end) = *ends.first()?;
            (committed == end && ends.iter().all(|it| *it == (committed, end))).then_some(committed)
        })
        .await
    }

    pub(crate) fn leads(&self, id: i32) -> bool {
        self.running[&id].status().role == RoleName::Leader
    }

    pub(crate) async fn client(&self, id: i32) -> ClusterClient<Channel> {
        let address = format!("http://127.0.0.1:{}", self.ports[&id]);
        ClusterClient::connect(address).await.expect("connects")
    }
}

impl Drop for Quorum {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for (id, controller) in &self.running {
                for event in controller.surface().events(0, usize::MAX) {
                    eprintln!("controller {id}: {event}");
                }
            }
        }

        let mut failures = Vec::new();
        for controller in std::mem::take(&mut self.running).into_values() {
            failures.extend(controller.failed().now_or_never());
            // Stopping blocks, so it runs outside the test's runtime.
            if std::thread::spawn(move || controller.stop()).join().is_err() {
                failures.push("it panicked while it stopped".to_owned());
            }
        }
        failures.extend(self.panics.message().map(str::to_owned));
        assert!(failures.is_empty() || std::thread::panicking(), "a controller has failed: {failures:?}");
    }
}

/// Polls a condition and fails after [`TIMEOUT`].
pub(crate) async fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < end, "not within {TIMEOUT:?}: {what}");
        sleep(Duration::from_millis(5)).await;
    }
}

pub(crate) fn caller(node: i32) -> Option<wire::Caller> {
    Some(wire::Caller {
        founding: bytes::Bytes::new(),
        cluster_id: CLUSTER.to_owned(),
        node_id: node,
        directory_id: vec![node as u8; 16].into(),
        protocol_level: PROTOCOL_LEVEL,
        max_feature_level: minikafka_metadata::MAX_LEVEL.into(),
        trace_parent: String::new(),
        release: String::new(),
    })
}

pub(crate) fn registration(node: i32, incarnation: u8) -> wire::RegisterBrokerRequest {
    wire::RegisterBrokerRequest {
        forced: false,
        forced_over: Vec::new(),
        last_ran_ms: None,
        caller: caller(node),
        incarnation_id: vec![incarnation; 16].into(),
        listeners: vec![wire::Listener {
            name: "PLAINTEXT".to_owned(),
            host: "127.0.0.1".to_owned(),
            port: free_ports(1)[0].into(),
            security_protocol: "PLAINTEXT".to_owned(),
        }],
        rack: None,
        log_dirs: vec![vec![node as u8; 16].into()],
        previous_broker_epoch: None,
        history: None,
        timeout_ms: TIMEOUT_MS,
        stored_incarnations: None,
    }
}

pub(crate) fn heartbeat(node: i32, epoch: i64, offset: i64) -> wire::HeartbeatRequest {
    wire::HeartbeatRequest {
        caller: caller(node),
        broker_epoch: epoch,
        metadata_offset: offset,
        want_fence: false,
        want_shutdown: false,
        offline_log_dirs: Vec::new(),
        cannot_append: false,
        statically_cordoned: false,
        hung_replicas: Vec::new(),
        hangs_seen_after: None,
        probed_after: None,
        ignores_case: false,
        final_log_ends: Vec::new(),
    }
}

/// A client's command, as a broker carries it.
pub(crate) fn order(command: impl AdminCommand, timeout_ms: i64) -> wire::AdminRequest {
    wire::AdminRequest { caller: caller(1), timeout_ms, client: None, command: Some(command.wrap()) }
}

pub(crate) fn topic(name: &str, timeout_ms: i64) -> wire::AdminRequest {
    let topic = wire::CreateTopic {
        name: name.to_owned(),
        partitions: 1,
        replication_factor: 1,
        ..wire::CreateTopic::default()
    };
    order(wire::CreateTopics { topics: vec![topic], validate_only: false }, timeout_ms)
}

/// The response to a successful command.
pub(crate) fn response<C: AdminCommand>(it: tonic::Response<wire::AdminResponse>) -> C::Answer {
    let response = it.into_inner();
    assert_eq!(code(response.status.as_ref()), 0, "{response:?}");
    response.answer.and_then(C::unwrap).expect("the kind of answer that belongs to the command")
}

pub(crate) fn code(status: Option<&wire::Status>) -> i32 {
    status.expect("every answer has a status").error_code
}
