//! The child process in which `minikafka up` runs its web UI. `up/web.rs` is the parent's side.
//!
//! The process inherits two sockets. Its standard output is the web UI's listening socket. Its standard input
//! is a connection to `up`, on which it receives its [`Settings`] and then sends [`Request`]s, each as one
//! line of JSON.
//!
//! The web UI polls the nodes itself, but asks `up` to start and signal them. A node exits with its parent,
//! so a node that this process had started would not survive a failure of the web UI.

use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;

use minikafka_client::Client;
use minikafka_cluster::{Http, Signal, StopSignals};
use minikafka_codec::Codec;
use minikafka_command::{Failure, Outcome};
use minikafka_lab::view::Role;
use minikafka_lab_engine::{Agent, Launcher, Supervisor};
use minikafka_node::net::Listener;
use minikafka_ui::{Options, Server};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::args::SchemaSources;

/// What the web UI needs from `up`. The settings are sent over the socket, because other users could see the
/// secrets in them on a command line.
#[derive(Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) lab: bool,
    pub(crate) key: String,
    pub(crate) http_token: Option<String>,
    pub(crate) client: Vec<(String, String)>,
    pub(crate) assets: Option<PathBuf>,
    pub(crate) schemas: SchemaSources,
    /// The id, role and HTTP port of each node.
    pub(crate) nodes: Vec<(i32, Role, u16)>,
}

/// A request from the web UI to `up`. `Status`, `Signal` and `Start` act on the node with the given id.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Request {
    /// The web UI has started to serve. `rule_owner` is the id under which it adds the rules of `lab fail` to
    /// brokers, so that `up` can remove those rules if this process fails.
    Serving {
        rule_owner: u64,
    },
    Status {
        node: i32,
    },
    Signal {
        node: i32,
        signal: i32,
    },
    Start {
        node: i32,
        overrides: Vec<(String, String)>,
    },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Response {
    Done,
    Running { pid: u32 },
    Exited { wait_status: Option<i32> },
    Failed(String),
}

/// The connection to `up`. Calls block, but only briefly, because `up` handles each with just a system call.
struct Parent(BufReader<UnixStream>);

impl Parent {
    fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    }

    fn call(&mut self, request: &Request) -> io::Result<Response> {
        self.0.get_mut().write_all((serde_json::to_string(request)? + "\n").as_bytes())?;
        match self.receive()? {
            Response::Failed(reason) => Err(io::Error::other(reason)),
            response => Ok(response),
        }
    }
}

/// A node that is a child of `up`.
struct NodeOfParent {
    parent: Arc<Mutex<Parent>>,
    node: i32,
}

impl Supervisor for NodeOfParent {
    fn status(&self) -> Result<u32, Option<ExitStatus>> {
        match self.parent.lock().call(&Request::Status { node: self.node }) {
            Ok(Response::Running { pid }) => Ok(pid),
            Ok(Response::Exited { wait_status }) => Err(wait_status.map(ExitStatus::from_raw)),
            _ => Err(None),
        }
    }

    fn signal(&self, signal: Signal) {
        // This fails only if `up` has exited, which ends the node too.
        let _ = self.parent.lock().call(&Request::Signal { node: self.node, signal: signal.as_raw() });
    }

    fn start(&self, overrides: &[(&str, String)]) -> io::Result<()> {
        let overrides = overrides.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect();
        self.parent.lock().call(&Request::Start { node: self.node, overrides }).map(drop)
    }
}

/// Makes this process exit when `up` does, takes over the two sockets, and receives the settings.
fn connect_to_parent(supervisor: u32) -> io::Result<(Settings, Listener, Parent)> {
    minikafka_node::end_with_parent(supervisor)?;
    let listener = Listener::from_std(io::stdout().as_fd().try_clone_to_owned()?.into())?;
    let mut parent = Parent(BufReader::new(io::stdin().as_fd().try_clone_to_owned()?.into()));
    Ok((parent.receive()?, listener, parent))
}

/// Serves the web UI until a stop signal arrives. `supervisor` is the process id of `up`.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(supervisor: u32) -> Outcome {
    let mut signals = StopSignals::install()?;
    let (settings, listener, mut parent) = connect_to_parent(supervisor)
        .map_err(|error| Failure::usage(format!("only `minikafka up` can use --supervisor: {error}")))?;
    let client =
        settings.client.iter().try_fold(Client::builder(), |client, (key, value)| client.set(key, value));
    let options = Options {
        lab: settings.lab,
        edits: false,
        key: settings.key,
        // A schema file may have become invalid since `up` checked it. That must not stop the web UI and its
        // lab, so the error is kept in the codec.
        codec: settings.schemas.load().unwrap_or_else(Codec::failed),
        secure: settings.http_token.is_some(),
        client: client.map_err(Failure::error)?,
        launcher: Launcher::Up,
        allowed_hosts: Vec::new(),
        assets: settings.assets,
    };

    let server = Server::start(listener, options);
    parent.call(&Request::Serving { rule_owner: server.lab().rule_owner() }).map_err(Failure::error)?;
    let parent = Arc::new(Mutex::new(parent));
    for (node, role, port) in settings.nodes {
        let http = Http::new(port).with_token(settings.http_token.as_deref());
        let supervised_node = Arc::new(NodeOfParent { parent: Arc::clone(&parent), node });
        server.add_node(node, role, Agent::new(http, Some(supervised_node)));
    }
    signals.recv().await;
    server.stop().await;
    Ok(())
}
