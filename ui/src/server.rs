//! Starts and stops the server's tasks.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::join_all;
use minikafka_client::ClientBuilder;
use minikafka_cluster::Cluster;
use minikafka_lab::view::Role;
use minikafka_node::net::Listener;
use minikafka_node::{HttpAccess, HttpRoutes, Shutdown};
use minikafka_security::Secret;

use crate::agent::{Agent, Child};
use crate::collector::add_node;
use crate::http::{self, Guard};
use crate::hub::{Access, Hub, Launcher};
use crate::lab::Lab;
use crate::link::Link;

/// The settings of a [`Server`].
#[derive(Debug)]
pub struct Options {
    /// Whether to accept actions.
    pub lab: bool,
    /// Whether viewing needs the key too.
    pub secure: bool,
    /// The security settings of the server's Kafka clients.
    pub client: ClientBuilder,
    /// What started the nodes.
    pub launcher: Launcher,
    /// The names that browsers may use for the server, besides loopback.
    pub allowed_hosts: Vec<String>,
    /// A directory to serve in place of the embedded files.
    pub assets: Option<PathBuf>,
}

/// A running UI server.
pub struct Server {
    hub: Arc<Hub>,
    lab: Arc<Lab>,
    url: String,
}

impl Server {
    /// Serves browsers on `listener`, in tasks of the current runtime.
    pub fn start(listener: Listener, options: Options) -> Self {
        let Options { lab, secure, client, launcher, allowed_hosts, assets } = options;
        // Another name for the server means that a proxy or a forwarded port lets others in.
        let records_need_key = secure || !listener.address().ip().is_loopback() || !allowed_hosts.is_empty();
        let key = (lab || records_need_key).then(|| format!("{:032x}", rand::random::<u128>()));
        let mut address = listener.address();
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        // Browsers do not send the fragment, so the key reaches no log and no Referer header.
        let fragment = key.as_ref().map(|key| format!("#key={key}")).unwrap_or_default();
        let permitted = Access { lab, secure, records_need_key };
        let hub = Hub::new(permitted, launcher, client);
        let access = key.as_deref().filter(|_| secure).map(HttpAccess::with_token).unwrap_or_default();
        let guard = Guard { access: permitted, key: key.map(Secret::new), allowed_hosts };
        let lab = Lab::new(Arc::clone(&hub));
        let routes = HttpRoutes {
            router: http::routes(Arc::clone(&lab), guard, assets),
            is_public: http::is_public,
            refusal: "the key is missing or wrong; open the address that `minikafka lab status` prints",
        };
        hub.spawn(access.serve(listener, routes, Shutdown::new()));
        Self { hub, lab, url: format!("http://{address}/{fragment}") }
    }

    /// The address to open in a browser, including the lab key.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The address without the key.
    pub fn public_url(&self) -> &str {
        self.url.split_once('#').map_or(&self.url, |(url, _)| url)
    }

    /// The lab, for a caller in this process.
    pub fn lab(&self) -> &Arc<Lab> {
        &self.lab
    }

    /// Makes the page open this recording in place of the live view.
    pub fn replay(&self, recording: String) {
        self.hub.lock().replay = Some(recording.into());
    }

    /// Adds all nodes of a local cluster. The server must run in a single-threaded runtime on the main thread,
    /// because the lab calls [`Cluster::start`].
    pub fn add_cluster(&self, cluster: &Arc<Cluster>) {
        for node in cluster.nodes() {
            let role = match node.role {
                minikafka_cluster::Role::Broker => Role::Broker,
                minikafka_cluster::Role::Controller => Role::Controller,
                minikafka_cluster::Role::Node => Role::Combined,
            };
            let child = Arc::new(Child { cluster: Arc::clone(cluster), node: node.clone() });
            self.add_node(node.id, role, Agent::new(cluster.http(node), Some(child)));
        }
    }

    /// Adds a node whose agent runs in this process.
    pub fn add_node(&self, id: i32, role: Role, agent: Arc<Agent>) {
        add_node(&self.hub, id, role, Link::Local(agent));
    }

    /// Adds the nodes whose agents connect to `listener`.
    pub fn accept_agents(&self, listener: Listener) {
        let hub = Arc::clone(&self.hub);
        self.hub.spawn(async move {
            loop {
                let ((stream, _), shared) = (listener.accept().await, Arc::clone(&hub));
                hub.spawn(Link::accept(stream, move |it| add_node(&shared, it.id, it.role, Link::remote())));
            }
        });
    }

    /// Stops all tasks at once, for a cluster that is about to be killed.
    pub fn abort(&self) {
        self.hub.shutdown.cancel();
    }

    /// Stops all tasks, and ends the pauses and faults of local nodes so that they can shut down.
    pub async fn stop(&self) {
        self.lab.clear_rules(None).await.ok();
        self.hub.shutdown.cancel();
        let links = self.hub.lock().links.clone();
        let closing = links.values().filter_map(|link| match link {
            Link::Local(agent) => Some(agent.close()),
            Link::Remote(_) => None,
        });
        join_all(closing).await;
    }
}
