//! Serves the web UI of `up`, and lets its lab control the child processes.

use std::sync::Arc;

use minikafka_cluster::{Cluster, HOST, ui_address_file};
use minikafka_command::Outcome;
use minikafka_lab_engine::Launcher;
use minikafka_ui::{Options, Server};

use super::topics::client;
use crate::args::Up;
use crate::ui::{listen, write_address};

const DEFAULT_PORT: u16 = 9442;
const PORT_OFFSET: u16 = 350;

/// Must run in a single-threaded runtime on the main thread, because the lab calls [`Cluster::start`].
pub(super) fn start(cluster: &Arc<Cluster>, args: &Up) -> Outcome<Server> {
    let on = |port: u16| listen(&format!("{HOST}:{port}"));
    // With another base port there are probably several clusters, and a fixed port could belong to the next.
    let usual = args.base_port.checked_add(PORT_OFFSET).filter(|_| args.base_port != 0);
    let usual = usual.filter(|port| args.lab || *port == DEFAULT_PORT);
    let listener = match args.ui_port {
        Some(port) => on(port).map_err(|failure| failure.hint("choose another --ui-port, or omit it"))?,
        None => on(usual.unwrap_or(0)).or_else(|_| on(0))?,
    };
    let options = Options {
        lab: args.lab,
        secure: cluster.has_http_token(),
        client: client(cluster)?,
        launcher: Launcher::Up,
        allowed_hosts: Vec::new(),
        assets: args.ui_dir.clone(),
    };
    let server = Server::start(listener, options);
    server.add_cluster(cluster);
    write_address(&ui_address_file(cluster.data_dir()), server.url())?;
    Ok(server)
}
