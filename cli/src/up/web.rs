//! Serves the web UI of `up`, and lets its lab control the child processes.

use std::io;
use std::process::ExitStatus;
use std::sync::Arc;

use minikafka_client::Client;
use minikafka_cluster::{Cluster, HOST, Node, Role, Signal, ui_address_file};
use minikafka_command::{Failure, Outcome};
use minikafka_lab::view;
use minikafka_ui::{Agent, Launcher, Options, Server, Supervisor};

use crate::args::Up;
use crate::ui::{listen, write_address};

const DEFAULT_PORT: u16 = 9442;
const PORT_OFFSET: u16 = 350;

struct Child {
    cluster: Arc<Cluster>,
    node: Node,
}

impl Supervisor for Child {
    fn status(&self) -> Result<u32, Option<ExitStatus>> {
        self.cluster.pid(&self.node).ok_or_else(|| self.cluster.exit_status(&self.node))
    }

    fn signal(&self, signal: Signal) {
        self.cluster.signal(&self.node, signal);
    }

    fn start(&self) -> io::Result<()> {
        self.cluster.start(&self.node, &[]).map_err(io::Error::other)
    }
}

/// Must run in a single-threaded runtime on the main thread, because the lab calls [`Cluster::start`].
pub(super) fn start(cluster: &Arc<Cluster>, args: &Up) -> Outcome<Server> {
    let on = |port: u16| listen(&format!("{HOST}:{port}"));
    // With another base port there are probably several clusters, and a fixed port could belong to the next.
    let usual = args.base_port.checked_add(PORT_OFFSET).filter(|port| args.lab || *port == DEFAULT_PORT);
    let listener = match args.ui_port {
        Some(port) => on(port).map_err(|failure| failure.hint("choose another --ui-port, or omit it"))?,
        None => on(usual.unwrap_or(0)).or_else(|_| on(0))?,
    };
    let mut client = Client::builder();
    for (key, value) in cluster.client_settings() {
        client = client.set(key, value).map_err(Failure::error)?;
    }
    let options = Options {
        lab: args.lab,
        secure: cluster.has_http_token(),
        client,
        launcher: Launcher::Up,
        allowed_hosts: Vec::new(),
        assets: args.ui_dir.clone(),
    };
    let server = Server::start(listener, options);
    for node in cluster.nodes() {
        let role = match node.role {
            Role::Broker => view::Role::Broker,
            Role::Controller => view::Role::Controller,
            Role::Node => view::Role::Combined,
        };
        let child = Arc::new(Child { cluster: Arc::clone(cluster), node: node.clone() });
        server.add_node(node.id, role, Agent::new(cluster.http(node), Some(child)));
    }
    write_address(&ui_address_file(cluster.data_dir()), server.url())?;
    Ok(server)
}
