//! The web UI that `MINIKAFKA_UI_PORT` asks for. It is a child process, so its failure stops no node.
//!
//! It polls the HTTP servers of all nodes, which is why each node of a cluster needs the variable. It has no lab.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use super::listeners;
use super::role::Role;
use super::sources::{HTTP_LISTEN, Sources, split};
use crate::args::CONTAINER_HTTP;

pub(super) const PORT_VARIABLE: &str = "MINIKAFKA_UI_PORT";

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct WebUi {
    port: u16,
    /// This container's node, as `minikafka ui --node` takes it.
    node: String,
}

/// Completes the node's settings for a web UI, if the environment asks for one.
pub(super) fn configure(sources: &mut Sources, role: Role, id: &str) -> Option<WebUi> {
    // Kubernetes sets the variable to a URL if there is a Service named minikafka-ui.
    let text = sources.variable(PORT_VARIABLE).filter(|text| !text.starts_with("tcp://"))?;
    let Some(port) = text.parse().ok().filter(|port: &u16| *port > 0) else {
        sources
            .warnings
            .push(format!("no web UI: {PORT_VARIABLE} is {text:?}; expected a port such as 9442"));
        return None;
    };

    let is_secured = sources.is_secured();
    if is_secured && sources.key("minikafka.http.token").is_none() {
        sources.warnings.push(format!(
            "no web UI: a node with TLS, SASL or ACLs needs KAFKA_MINIKAFKA_HTTP_TOKEN for {PORT_VARIABLE}, and \
             client settings in the file that MINIKAFKA_COMMAND_CONFIG names"
        ));
        return None;
    }

    if sources.is_derived(HTTP_LISTEN) && !listeners::is_only_local_voter(sources, role) {
        open_http_to_other_nodes(sources);
    }
    if !is_secured {
        listeners::make_reachable_from_inside(sources, role);
    }

    let listen = sources.key(HTTP_LISTEN).unwrap_or_default();
    let (host, http_port) = listen.rsplit_once(':').unwrap_or_default();
    let listeners = sources.key("listeners").unwrap_or_default();
    let mut node_ports = split(&listeners).map(|(.., port)| port).chain([http_port]);
    if node_ports.any(|taken| taken.parse() == Ok(port)) {
        sources
            .warnings
            .push(format!("no web UI: the node listens on {port}; set {PORT_VARIABLE} to another port"));
        return None;
    }

    let host = if ["", "0.0.0.0", "[::]"].contains(&host) { "127.0.0.1" } else { host };
    let scheme = if is_enabled(sources, "minikafka.http.ssl.enable") { "https://" } else { "" };
    Some(WebUi { port, node: format!("{id}@{scheme}{host}:{http_port}") })
}

fn open_http_to_other_nodes(sources: &mut Sources) {
    if is_enabled(sources, "minikafka.lab.faults.enable") {
        sources.warnings.push(
            "the web UIs of other nodes cannot show this one: with minikafka.lab.faults.enable=true, its HTTP server \
             stays on loopback"
                .to_owned(),
        );
    } else {
        sources.set(HTTP_LISTEN, CONTAINER_HTTP.trim_start_matches("127.0.0.1"));
    }
}

fn is_enabled(sources: &Sources, key: &str) -> bool {
    sources.key(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

impl WebUi {
    /// Starts the process, which ends with this one. The entry point reaps it like an orphan.
    pub(super) fn start(&self, token: Option<&str>) -> io::Result<()> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["ui", "--listen", &format!(":{}", self.port), "--node", &self.node]);
        command.args(["--container", &std::process::id().to_string()]);
        command.envs(token.map(|token| ("MINIKAFKA_HTTP_TOKEN", token)));
        command.stdin(Stdio::null()).process_group(0).spawn().map(drop)
    }
}
