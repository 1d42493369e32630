//! The web UI that `MINIKAFKA_UI_PORT` enables. It is a child process, so the node survives its failure.
//!
//! It polls the HTTP servers of all nodes, which is why each node of a cluster needs the variable. It cannot
//! inject faults, and is read-only unless `MINIKAFKA_UI_KEY` is set.

use std::io;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use minikafka_command::read_text;
use minikafka_ui::page_url;

use super::listeners;
use super::role::Role;
use super::sources::{HTTP_LISTEN, Sources, split_listeners};
use crate::args::CONTAINER_HTTP;

pub(super) const PORT_VARIABLE: &str = "MINIKAFKA_UI_PORT";
pub(crate) const KEY_VARIABLE: &str = "MINIKAFKA_UI_KEY";
const KEY_LENGTHS: RangeInclusive<usize> = 16..=256;

/// How to start the web UI of this container.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct WebUi {
    port: u16,
    /// This container's node as an argument of `minikafka ui --node`, such as `1@127.0.0.1:9644`.
    node: String,
}

/// Validates `MINIKAFKA_UI_KEY`, and keeps it out of the node's environment. Returns whether it is set.
pub(super) fn take_key(sources: &mut Sources) -> Result<bool, String> {
    let Some(key) = sources.take(KEY_VARIABLE) else { return Ok(false) };
    check_key(&key).map(|()| true)
}

/// Checks a key's length and characters. It becomes part of a URL, so no character may need an escape there.
fn check_key(key: &str) -> Result<(), String> {
    let problem = if !key.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_')) {
        "has a character that is not allowed"
    } else if key.len() < *KEY_LENGTHS.start() {
        "is too short"
    } else if key.len() > *KEY_LENGTHS.end() {
        "is too long"
    } else {
        return Ok(());
    };
    Err(format!(
        "{KEY_VARIABLE} {problem}: it needs {} to {} letters, digits, - or _, as from `openssl rand -hex 16`",
        KEY_LENGTHS.start(),
        KEY_LENGTHS.end()
    ))
}

/// Reads and validates the key in `MINIKAFKA_UI_KEY`, which replaces a random key. There is no flag for it,
/// because other users can see a command line.
pub(crate) fn fixed_key() -> Result<Option<String>, String> {
    let key = std::env::var(KEY_VARIABLE).unwrap_or_default().trim().to_owned();
    if key.is_empty() { Ok(None) } else { check_key(&key).map(|()| Some(key)) }
}

/// Where a web UI with a random key leaves its address for the commands in its container.
pub(crate) fn address_file(port: u16) -> PathBuf {
    std::env::temp_dir().join(format!("minikafka-ui-{port}.address"))
}

/// The address and key of the web UI, for a command that runs with the container's environment.
pub(crate) fn own_address() -> Option<String> {
    let port = std::env::var(PORT_VARIABLE).ok()?.trim().parse().ok()?;
    match fixed_key().ok()? {
        Some(key) => Some(page_url((Ipv4Addr::LOCALHOST, port).into(), Some(&key))),
        None => Some(read_text(address_file(port)).ok()?.trim().to_owned()),
    }
}

/// Completes the node's settings for a web UI, if the environment asks for one.
pub(super) fn configure(sources: &mut Sources, role: Role, id: &str, has_key: bool) -> Option<WebUi> {
    // Kubernetes sets the variable to a URL if there is a Service named minikafka-ui.
    let Some(text) = sources.variable(PORT_VARIABLE).filter(|text| !text.starts_with("tcp://")) else {
        if has_key {
            sources
                .warnings
                .push(format!("no web UI: {KEY_VARIABLE} also needs a port, as in {PORT_VARIABLE}=9442"));
        }
        return None;
    };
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
    let mut node_ports = split_listeners(&listeners).map(|(.., port)| port).chain([http_port]);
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

/// Makes the node's HTTP server listen on all interfaces, so that other nodes' web UIs can poll it. With
/// fault injection enabled it stays on loopback instead, so that nobody else can inject faults.
fn open_http_to_other_nodes(sources: &mut Sources) {
    if is_enabled(sources, "minikafka.lab.faults.enable") {
        sources.warnings.push(
            "the web UIs of other nodes cannot show this one: with minikafka.lab.faults.enable=true, its HTTP server \
             stays on loopback"
                .to_owned(),
        );
    } else {
        // Keep the port and drop the host, which gives `:9644`.
        sources.set(HTTP_LISTEN, CONTAINER_HTTP.trim_start_matches("127.0.0.1"));
    }
}

fn is_enabled(sources: &Sources, key: &str) -> bool {
    sources.key(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

impl WebUi {
    /// Starts the web UI's process, which exits when the entry point does. It is reaped like an orphan.
    pub(super) fn start(&self, token: Option<&str>) -> io::Result<()> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["ui", "--listen", &format!(":{}", self.port), "--node", &self.node]);
        command.args(["--container", &std::process::id().to_string()]);
        command.envs(token.map(|token| ("MINIKAFKA_HTTP_TOKEN", token)));
        command.stdin(Stdio::null()).process_group(0).spawn().map(drop)
    }
}
