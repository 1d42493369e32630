//! The lifecycle of a cluster under `up`: start, wait until ready, report exits, and stop in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{join_all, try_join_all};
use minikafka_cluster::{
    Cluster, Health, Http, Node, Role, Signal, StopSignals, TokenEndpoint, supervisor_log_file,
};
use minikafka_command::{Failure, Kind, Outcome};

use super::events::{Event, Process};
use super::{detach, topics, web};
use crate::args::Up;

/// Readiness is polled quickly at first, because a new cluster starts in less than a second.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(10);
const FAST_POLL_PERIOD: Duration = Duration::from_secs(3);
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A node's reason for not being ready is printed once it has lasted this long.
const REPORT_REASON_AFTER: Duration = Duration::from_millis(700);
/// A node that takes longer to shut down is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the cluster until a stop signal arrives. If the start fails, the other nodes are stopped again.
pub(super) async fn run(cluster: &Arc<Cluster>, args: &Up, started: Instant) -> Outcome {
    let mut signals = StopSignals::install()?;
    cluster.token_endpoint().map(TokenEndpoint::start).transpose()?;
    let ui = web::start(cluster, args)?;
    // The output may end up in a log.
    let url = if cluster.has_http_token() { ui.public_url() } else { ui.url() };
    let supervisor = Supervisor { cluster, json: args.json, background: args.background };
    tokio::select! {
        () = signals.recv() => {
            ui.stop().await;
            supervisor.stop_in_order(&mut signals).await
        }
        () = end_of_input(), if args.until_eof => {
            cluster.kill_all();
            Ok(())
        }
        Err(failure) = supervisor.serve(args, url, started) => {
            ui.stop().await;
            // The failed start is the error to report, even if this stop is interrupted.
            let _ = supervisor.stop(&supervisor.running(), &mut signals).await;
            Err(failure)
        }
    }
}

/// All nodes run this binary, so old data takes the highest feature level unless the user has said otherwise.
/// The key stays out of the configuration files, because an earlier release would refuse them.
fn auto_finalize(args: &Up) -> Option<(&'static str, String)> {
    const KEY: &str = "minikafka.auto.finalize.enable";
    let is_given = args.set.iter().any(|(key, _)| key == KEY)
        || std::env::var_os("KAFKA_MINIKAFKA_AUTO_FINALIZE_ENABLE").is_some();
    (!is_given).then(|| (KEY, "true".to_owned()))
}

async fn end_of_input() {
    let (sender, closed) = tokio::sync::oneshot::channel();
    // The runtime would wait for a blocking task when it shuts down.
    std::thread::spawn(move || sender.send(std::io::stdin().read_line(&mut String::new()).is_ok()));
    let _ = closed.await;
}

struct Supervisor<'a> {
    cluster: &'a Cluster,
    json: bool,
    background: bool,
}

impl Supervisor<'_> {
    async fn serve(&self, args: &Up, ui: &str, started: Instant) -> Outcome {
        let Self { cluster, json, .. } = *self;
        let auto_finalize = auto_finalize(args);
        if let Some((key, _)) = auto_finalize
            && cluster.mark_finalized()?
        {
            minikafka_command::errln!(
                "note: this data is from release 0.2.0 or earlier. It takes the highest level of \
                 minikafka.version, which that release cannot open. -X {key}=false keeps the level of \
                 other such directories"
            );
        }
        let mut processes = Vec::new();
        for node in cluster.nodes() {
            cluster.start(node, auto_finalize.as_slice())?;
            processes.push(Process::new(node, cluster.pid(node).unwrap_or_default()));
        }
        let (data, processes) = (cluster.data_dir(), &processes);
        Event::Starting { cluster_id: &cluster.id().0, shape: cluster.spec().shape, data, processes }
            .print(json);
        tokio::select! {
            () = self.wait_until_ready() => {}
            exit = cluster.wait_for_exit(|_| true) => {
                let exit = exit?;
                let hint = format!("the full log is {}", exit.node.log().display());
                return Err(Failure::error(format!("the cluster did not start: {exit}")).hint(hint));
            }
        }
        topics::create(cluster, &args.topic).await?;
        let ready_ms = started.elapsed().as_millis() as u64;
        Event::Ready {
            ready_ms,
            bootstrap: &cluster.bootstrap(),
            data,
            processes,
            ui,
            security: cluster.security_dir().as_deref(),
            token_endpoint: cluster.token_endpoint().map(|it| it.url()).as_deref(),
            detached: args.detach,
        }
        .print(json);
        if args.background {
            Event::redirect(&supervisor_log_file(data))?;
            detach::release_parent()?;
        }
        self.report_exits(args.lab).await
    }

    /// Returns when every node is ready and every broker lists all brokers in its Metadata responses.
    async fn wait_until_ready(&self) {
        let nodes = self.cluster.nodes();
        join_all(nodes.iter().map(|node| self.report_until_ready(node))).await;
        // A ready broker has seen its own unfencing, so the highest offset covers them all.
        let offsets = join_all(nodes.iter().map(|node| self.metadata_offset(node))).await;
        let Some(highest) = offsets.iter().flatten().max() else { return };
        for (node, mut offset) in nodes.iter().zip(offsets.iter().copied()) {
            while offset.is_some_and(|offset| offset < *highest) {
                tokio::time::sleep(FAST_POLL_INTERVAL).await;
                offset = self.metadata_offset(node).await;
            }
        }
    }

    /// Returns `None` for a controller, and for a broker that does not show its state.
    async fn metadata_offset(&self, node: &Node) -> Option<i64> {
        let state: serde_json::Value = self.cluster.http(node).get("/v1/state").await.ok()?;
        state.pointer("/broker/metadata_offset")?.as_i64()
    }

    async fn report_until_ready(&self, node: &Node) {
        let started = Instant::now();
        let (mut current, mut since, mut reported) = (Vec::new(), started, Vec::new());
        loop {
            match Http::new(node.http).health().await {
                Health::Ready => return,
                Health::NotReady(because) if !because.is_empty() => {
                    if because != current {
                        (current, since) = (because, Instant::now());
                    } else if since.elapsed() >= REPORT_REASON_AFTER && because != reported {
                        Event::Waiting { role: node.role.name(), id: node.id, because: &because }
                            .print(self.json);
                        reported = because;
                    }
                }
                Health::NotReady(_) | Health::Unreachable => {}
            }
            let fast = started.elapsed() < FAST_POLL_PERIOD;
            tokio::time::sleep(if fast { FAST_POLL_INTERVAL } else { SLOW_POLL_INTERVAL }).await;
        }
    }

    async fn report_exits(&self, lab: bool) -> Outcome {
        let program = self.cluster.spec().program.display();
        let mut reported = BTreeMap::new();
        loop {
            let is_new = |node: &Node| self.cluster.latest_pid(node) != reported.get(&node.id).copied();
            let exit = self.cluster.wait_for_exit(is_new).await?;
            let (role, id) = (exit.node.role.name(), exit.node.id);
            let restart = &if lab {
                format!("{program} lab start {id} --data-dir {:?}", self.cluster.data_dir())
            } else {
                format!("{program} {role} --config {}", exit.node.config.display())
            };
            let (pid, requested) = (exit.pid, exit.requested);
            Event::Ended { role, id, pid, how: &exit.how(), log: &exit.last_lines, restart, requested }
                .print(self.json);
            reported.insert(id, exit.pid);
        }
    }

    fn running(&self) -> Vec<&Node> {
        self.cluster.nodes().iter().filter(|node| self.cluster.pid(node).is_some()).collect()
    }

    /// Stops the brokers first, because their controlled shutdown needs the controllers.
    async fn stop_in_order(&self, signals: &mut StopSignals) -> Outcome {
        let started = Instant::now();
        for role in [Role::Broker, Role::Node, Role::Controller] {
            let mut nodes = self.running();
            nodes.retain(|node| node.role == role);
            if !nodes.is_empty() {
                let ids: Vec<i32> = nodes.iter().map(|node| node.id).collect();
                Event::Stopping { role: role.name(), ids: &ids }.print(self.json);
                self.stop(&nodes, signals).await?;
            }
        }
        Event::Stopped { after_ms: started.elapsed().as_millis() as u64 }.print(self.json);
        Ok(())
    }

    /// Sends SIGTERM and waits. Another stop signal, or the timeout, kills the entire cluster.
    async fn stop(&self, nodes: &[&Node], signals: &mut StopSignals) -> Outcome {
        nodes.iter().for_each(|node| self.cluster.signal(node, Signal::TERM));
        let exits = nodes.iter().map(|node| self.cluster.wait_for_exit(|other| other.id == node.id));
        let outcome = tokio::select! {
            exits = try_join_all(exits) => return exits.map(drop).map_err(Failure::from),
            () = tokio::time::sleep(STOP_TIMEOUT) => Ok(()),
            // In the background, another signal is only a repeated `down`.
            () = signals.recv(), if !self.background => {
                Err(Failure::of(Kind::Interrupted, "killed before the shutdown finished"))
            }
        };
        for node in self.running() {
            Event::Killed { role: node.role.name(), id: node.id }.print(self.json);
        }
        self.cluster.kill_all();
        outcome
    }
}
