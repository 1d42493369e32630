//! Finds the active controller through `controller.quorum.bootstrap.servers`.
//!
//! This is needed in two cases. A controller that joins the quorum has no voters in its log yet. And a
//! controller that was down for a while may know only voters that have since left the quorum.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use minikafka_metadata::MAX_LEVEL;
use minikafka_model::ControllerId;
use minikafka_node::{Transport, WarningLimiter};
use minikafka_proto::cluster::cluster_client::ClusterClient;
use minikafka_proto::cluster::{AdminRequest, Caller, DescribeQuorum, Status};
use minikafka_proto::{AdminCommand, PROTOCOL_LEVEL, RELEASE, encode_founding};
use minikafka_report::Node;
use minikafka_rpc::Target;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::shared::Shared;

/// The pause between two searches for the leader.
const INTERVAL: Duration = Duration::from_millis(500);
/// The timeout for connecting, and again for the response.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The background task that searches for the leader.
#[derive(Clone)]
pub(crate) struct Discovery {
    pub(crate) shared: Arc<Shared>,
    pub(crate) transport: Transport,
    pub(crate) bootstrap_servers: Vec<String>,
}

impl Discovery {
    /// Keeps searching while this controller knows no leader, or cannot reach a controller that has connected
    /// to it. With static voters (`controller.quorum.voters`) it never searches.
    pub(crate) async fn run(self) {
        let warnings = WarningLimiter::new(1, 1);
        loop {
            let published = self.shared.published.load_full();
            let is_connected =
                published.quorum.leader.is_some() && !self.shared.addresses.has_one_way_connection();
            if is_connected {
                // The discovered address is no longer needed: the leader stays a peer while its stream to
                // this controller is open.
                self.shared.addresses.set_discovered_leader(None);
            } else if self.shared.addresses.is_dynamic() {
                let outcome = self.find_leader().await;
                if let Err(reasons) = outcome
                    && let Some(waiting) = &published.quorum.waiting
                {
                    let id = self.shared.id;
                    let reasons = reasons.join("; ");
                    warnings.warn("", format_args!("[RaftManager id={id}] {waiting} ({reasons})"));
                }
            }

            sleep(INTERVAL).await;
        }
    }

    /// Queries the voters in the log and the bootstrap servers in parallel, and records the leader in the
    /// address book. If none names a leader, the error has one reason for each server.
    async fn find_leader(&self) -> Result<(), Vec<String>> {
        let addresses = &self.shared.addresses;
        let mut servers: BTreeSet<String> = addresses.stored_voters().into_values().collect();
        servers.extend(self.bootstrap_servers.iter().cloned());

        let mut queries = JoinSet::new();
        for server in servers {
            let discovery = self.clone();
            queries.spawn(async move { (discovery.query(&server).await, server) });
        }

        let mut reasons = Vec::new();
        let mut has_found = false;
        while let Some(Ok((response, server))) = queries.join_next().await {
            match response {
                Ok(Status { active_controller: Some(id), active_endpoint, .. }) => {
                    addresses.set_discovered_leader(Some((ControllerId(id), active_endpoint)));
                    has_found = true;
                }
                // The server has refused us, because it belongs to another cluster with the same cluster id.
                // Only that refusal carries a founding, which tells such clusters apart (see `handshake.rs`).
                Ok(status) if !status.founding.is_empty() => {
                    reasons.push(format!("{server}: {}", status.message));
                }
                Ok(_) => reasons.push(format!("{server} knows no leader")),
                Err(why) => reasons.push(format!("{server}: {why}")),
            }
        }
        if has_found { Ok(()) } else { Err(reasons) }
    }

    /// Sends DescribeQuorum and returns only its status, which names the leader even if a standby responds.
    /// Also records which controller listens at `server`.
    async fn query(&self, server: &str) -> Result<Status, String> {
        let shared = &self.shared;
        let node = Node::Controller(server.to_owned());
        let target = Target::new(node, server, &shared.cluster, &self.transport, TIMEOUT).or_any_controller();
        let reached =
            target.channel(|endpoint| endpoint, |stream| stream).await.map_err(|error| error.to_string())?;

        // If all voters have moved to new addresses, this is how they find each other.
        if let Node::Controller(id) = reached.node
            && let Ok(id) = id.parse()
        {
            shared.addresses.record_discovered(ControllerId(id), server.to_owned());
        }

        let caller = Caller {
            cluster_id: shared.cluster.0.clone(),
            node_id: shared.id.0,
            directory_id: shared.published.load().directory.0.to_bytes().to_vec().into(),
            protocol_level: PROTOCOL_LEVEL,
            max_feature_level: MAX_LEVEL.into(),
            release: RELEASE.to_owned(),
            trace_parent: String::new(),
            founding: encode_founding(shared.identity.founding()),
        };
        let command = Some(DescribeQuorum {}.wrap());
        let request = AdminRequest { caller: Some(caller), command, ..AdminRequest::default() };

        match timeout(TIMEOUT, ClusterClient::new(reached.connection).administer(request)).await {
            Ok(Ok(response)) => Ok(response.into_inner().status.unwrap_or_default()),
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(_) => Err(format!("no response within {TIMEOUT:?}")),
        }
    }
}
