//! `minikafka ui`: serves the web UI for containers, or for nodes under another supervisor.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use minikafka_cluster::{Http, StopSignals};
use minikafka_command::{Failure, Outcome, print_line};
use minikafka_lab::view::Role;
use minikafka_node::net::{self, BoundSocket, Listener};
use minikafka_ui::{Agent, Launcher, Options, Server};

use crate::args::Ui;

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(args: &Ui) -> Outcome {
    let mut signals = StopSignals::install()?;
    let launcher = if args.agents.is_some() { Launcher::Compose } else { Launcher::External };
    let options = Options { lab: args.lab, launcher, allowed_hosts: args.allow_host.clone(), assets: None };
    let server = Server::start(listen(&args.listen)?, options);
    for (id, address) in &args.node {
        // The node's first report has its real role.
        server.add_node(*id, Role::default(), Agent::new(Http::at(resolve(address)?), None));
    }
    if let Some(address) = &args.agents {
        server.accept_agents(listen(address)?);
    }
    if let Some(path) = &args.address_file {
        write_address(path, server.url())?;
    }
    print_line(&format!("web UI: {}", server.url()))?;
    signals.recv().await;
    server.stop().await;
    Ok(())
}

pub(crate) fn listen(address: &str) -> Outcome<Listener> {
    let listener = net::bind(address).and_then(BoundSocket::listen);
    listener.map_err(|error| Failure::error(format!("the web UI cannot listen on {address}: {error}")))
}

/// Resolves `host:port`, preferring IPv4.
pub(crate) fn resolve(address: &str) -> Outcome<SocketAddr> {
    let resolved = address.to_socket_addrs().ok().and_then(|all| all.min_by_key(SocketAddr::is_ipv6));
    resolved.ok_or_else(|| Failure::usage(format!("cannot resolve {address:?}; expected HOST:PORT")))
}

/// Writes the address to a file that only this user can read, because it contains the lab key.
pub(crate) fn write_address(path: &Path, url: &str) -> Outcome {
    // If an earlier address cannot be removed, or the file is something else, creating it fails.
    if path.is_file() && fs::read(path).is_ok_and(|old| old.is_empty() || old.starts_with(b"http://")) {
        let _ = fs::remove_file(path);
    }
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    file.and_then(|mut file| writeln!(file, "{url}"))
        .map_err(|error| Failure::error(format!("cannot write {}: {error}", path.display())))
}
