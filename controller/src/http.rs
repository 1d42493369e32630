//! The controller's HTTP handler.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_explain::{NodeDiagnostics, PartitionQuery, Query};
use minikafka_model::TraceId;
use minikafka_node::net::split_host_port;
use minikafka_node::{DiagnosticFuture, DiagnosticQuery, HttpHandler, Scrape};
use minikafka_proto::address_faults;
use minikafka_raft::VoterStatus;
use minikafka_watch::{ControllerReport, Metadata, NodeCondition, Raft, Roles, WatchRequest};
use serde_json::{Value, json};

use crate::diagnostics::DiagnosticsService;
use crate::settings::ControllerSettings;
use crate::shared::{Picture, Shared};

/// The controller's side of the node's HTTP server.
#[derive(Debug)]
pub(crate) struct ControllerHttpHandler {
    pub(crate) shared: Arc<Shared>,
    pub(crate) diagnostics: DiagnosticsService,
    pub(crate) settings: ControllerSettings,
}

fn ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

fn waiting_for(picture: &Picture) -> Option<String> {
    picture.blocked.clone().or_else(|| picture.quorum.waiting.as_ref().map(ToString::to_string))
}

impl HttpHandler for ControllerHttpHandler {
    fn not_ready_because(&self) -> Vec<String> {
        let id = self.shared.id;
        if let Some(why) = self.shared.failed.borrow().clone() {
            return vec![format!("controller {id} has failed: {why}")];
        }
        if self.shared.is_stopping() {
            return vec![format!("controller {id} is stopping")];
        }
        if let Some(stall) = self.shared.stalled_for() {
            let seconds = stall.as_secs();
            return vec![format!("controller {id} has been stalled for {seconds} s; its disk may hang")];
        }
        let picture = self.shared.picture.load();
        if let Some(waiting) = waiting_for(&picture) {
            return vec![format!("controller {id}: {waiting}")];
        }
        match picture.quorum.leader {
            None => vec![format!("controller {id} knows no leader")],
            Some(leader) if leader == id && !picture.active => {
                vec![format!(
                    "controller {id} was elected and waits until an entry of its term {} is committed",
                    picture.quorum.term
                )]
            }
            Some(_) => Vec::new(),
        }
    }

    fn state(&self) -> Value {
        let picture = self.shared.picture.load();
        json!({ "raft": self.raft(&picture), "controller": self.controller(&picture) })
    }

    fn events(&self, after: u64, most: usize) -> Vec<Value> {
        let events = self.shared.events.after(after, most);
        events.iter().filter_map(|event| serde_json::to_value(event).ok()).collect()
    }

    fn config(&self) -> Value {
        json!({ "config": self.settings.given })
    }

    fn ask(&self, inquiry: DiagnosticQuery, words: BTreeMap<String, String>) -> DiagnosticFuture {
        match inquiry {
            DiagnosticQuery::Explain => {
                let diagnostics = self.diagnostics.clone();
                Box::pin(async move { Ok(diagnostics.explain(Query::parse(&words)?).await) })
            }
            DiagnosticQuery::Clients => {
                let diagnostics = self.diagnostics.clone();
                Box::pin(async move { Ok(diagnostics.clients().await) })
            }
            DiagnosticQuery::SafeToStop => {
                let diagnostics = self.diagnostics.clone();
                Box::pin(async move {
                    let verdict =
                        diagnostics.safe_to_stop(&words).await.map_err(|error| error.to_string())?;
                    Ok(serde_json::to_value(verdict).unwrap_or_default())
                })
            }
            DiagnosticQuery::Trace => {
                let diagnostics = self.diagnostics.clone();
                let id = words.get("id").map_or("", String::as_str).parse::<TraceId>();
                Box::pin(async move { Ok(diagnostics.trace(id.map_err(|error| error.to_string())?).await) })
            }
        }
    }

    fn watch(&self, request: &str) -> serde_json::Result<Value> {
        let request: WatchRequest = serde_json::from_str(request)?;
        let ControllerSettings { control, timers, .. } = &self.settings;
        let Picture { quorum, active, sessions, image, .. } = &**self.shared.picture.load();
        let config = &self.diagnostics.config;
        let diagnostics = |query: &PartitionQuery| NodeDiagnostics {
            broker: None,
            controller: Some(self.diagnostics.diagnostics(query)),
        };

        let report = ControllerReport {
            id: Some(self.shared.id.0),
            raft: Raft { role: quorum.role.word().to_owned(), term: quorum.term.0, active: *active },
            voters: self.shared.addresses.voters().len(),
            voter_ids: quorum.voters.iter().map(|it| it.id.0).collect(),
            session_ms: ms(control.session_timeout),
            election_ms: ms(timers.patience.max + timers.retry.max),
            fast_failover: self.settings.fast_failover(),
            sessions_ms: sessions.iter().filter_map(|(id, left)| Some((id.0, ms((*left)?)))).collect(),
            metadata: Metadata::summarize(request.metadata_offset, image, config),
            facts: request.evaluate(|it| Some(diagnostics(it))),
            default_unclean: Some(image.default_replication_config(config, None).unclean_leader_election),
            condition: Some(NodeCondition {
                diagnostics: diagnostics(&PartitionQuery::without_partition()),
                address_faults: address_faults(&self.diagnostics.security),
            }),
        };
        serde_json::to_value(Roles { broker: None, controller: Some(report) })
    }

    fn metrics(&self, scrape: &mut Scrape) {
        crate::metrics::scrape(&self.shared, scrape);
    }
}

impl ControllerHttpHandler {
    fn raft(&self, picture: &Picture) -> Value {
        let (quorum, now) = (&picture.quorum, self.shared.clock.mono());
        let voter = |voter: &VoterStatus| {
            json!({
                "id": voter.id.0,
                "directory": voter.directory.map(|id| id.to_string()),
                "endpoint": self.shared.addresses.endpoint(voter.id),
                "log_end": voter.match_end.map(|end| end.0),
                "last_contact_ms_ago": voter.last_contact.map(|at| ms(now.since(at))),
                "caught_up_ms_ago": voter.last_caught_up.map(|at| ms(now.since(at))),
                "counts": voter.counts,
                "receives_snapshot": voter.snapshot,
            })
        };
        json!({
            "id": quorum.id.0,
            "role": quorum.role.word(),
            "leader": quorum.leader.map(|id| id.0),
            "term": quorum.term.0,
            "commit": quorum.committed.0,
            "log_start": quorum.log_start.0,
            "log_end": quorum.log_end.0,
            "durable": quorum.durable.0,
            "voters": quorum.voters.iter().map(voter).collect::<Vec<_>>(),
            "waiting_for": waiting_for(picture),
            "transferring_to": quorum.transferring_to.map(|id| id.0),
        })
    }

    /// The host at which this controller reaches each broker and voter.
    fn node_hosts(&self, picture: &Picture) -> BTreeMap<i32, String> {
        let mut hosts = BTreeMap::new();
        for broker in picture.image.brokers().values() {
            // A separate controller need not know the listener's name. Those for the host's clients say localhost.
            let remote =
                || broker.listeners.iter().find(|it| !["localhost", "127.0.0.1"].contains(&it.host.as_str()));
            let listener = broker.listener(&self.diagnostics.broker_listener).or_else(remote);
            hosts.extend(listener.map(|it| (broker.id.0, it.host.clone())));
        }
        for (id, address) in self.shared.addresses.voters() {
            hosts.extend(split_host_port(&address).map(|(host, _)| (id.0, host.to_owned())));
        }
        hosts
    }

    fn controller(&self, picture: &Picture) -> Value {
        let (image, now) = (&picture.image, self.shared.clock.mono());
        let contacts = self.shared.contacts.lock();
        let broker = |it: &minikafka_metadata::BrokerRegistration| {
            let last_contact = contacts.get(&it.id).filter(|contact| contact.epoch == it.epoch);
            json!({
                "id": it.id.0,
                "broker_epoch": it.epoch.0,
                "fenced": it.fenced,
                "in_controlled_shutdown": it.in_controlled_shutdown,
                "heard_ms_ago": last_contact.map(|contact| ms(now.since(contact.at))),
                "metadata_offset": last_contact.and_then(|contact| contact.applied).map(|at| at.0),
                "session_left_ms": picture.sessions.get(&it.id).copied().flatten().map(ms),
            })
        };
        let listeners = image.brokers().values().flat_map(|it| &it.listeners);
        json!({
            "active": picture.active,
            "cluster_id": self.shared.cluster.0,
            "founding": self.shared.identity.founding().filter(|it| it.has_id()).map(|it| it.to_string()),
            "directory": picture.directory.to_string(),
            "metadata_offset": image.offset().map(|at| at.0),
            "brokers": image.brokers().values().map(|it| broker(it)).collect::<Vec<_>>(),
            "broker_addresses": listeners.map(|it| (&it.host, it.port)).collect::<Vec<_>>(),
            "node_hosts": self.node_hosts(picture),
            "topics": image.topics().len(),
            "partitions": image.partitions().count(),
            "waiting_commands": picture.stats.waiting_commands,
            "uncommitted_commands": picture.stats.uncommitted_commands,
        })
    }
}
