//! The controller's HTTP handler: readiness, state, events, diagnostics and metrics.
//!
//! It reads the [`PublishedState`] that the Raft thread stored last, and never waits for that thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_explain::Query;
use minikafka_model::TraceId;
use minikafka_node::net::split_host_port;
use minikafka_node::{DiagnosticFuture, DiagnosticQuery, HttpHandler, Scrape};
use minikafka_raft::VoterStatus;
use minikafka_report::{NodeDiagnostics, PartitionQuery};
use minikafka_rpc::witness::address_faults;
use minikafka_watch::{ControllerReport, Metadata, NodeCondition, Raft, Roles, WatchRequest};
use serde_json::{Value, json};

use crate::diagnostics::DiagnosticsService;
use crate::settings::ControllerSettings;
use crate::shared::{PublishedState, Shared};

/// The controller's side of the node's HTTP server.
#[derive(Debug)]
pub(crate) struct ControllerHttpHandler {
    pub(crate) shared: Arc<Shared>,
    pub(crate) diagnostics: DiagnosticsService,
    pub(crate) settings: ControllerSettings,
}

/// A duration in whole milliseconds, saturating at `u64::MAX`.
fn ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Why this controller takes no part in the quorum, or what Raft needs before it can have a leader.
fn waiting_for(published: &PublishedState) -> Option<String> {
    published.blocked.clone().or_else(|| published.quorum.waiting.as_ref().map(ToString::to_string))
}

impl HttpHandler for ControllerHttpHandler {
    /// Returns the first reason why this controller is not ready, or an empty list if it is ready.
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

        let published = self.shared.published.load();
        if published.quorum.leader.is_none()
            && let Some(older) = self.diagnostics.security.controllers.dialer().older_release()
        {
            return vec![format!("controller {id}: {older}")];
        }
        if let Some(waiting) = waiting_for(&published) {
            return vec![format!("controller {id}: {waiting}")];
        }
        match published.quorum.leader {
            None => vec![format!("controller {id} knows no leader")],
            Some(leader) if leader == id && !published.active => {
                vec![format!(
                    "controller {id} was elected and waits until an entry of its term {} is committed",
                    published.quorum.term
                )]
            }
            Some(_) => Vec::new(),
        }
    }

    /// The state of Raft and of the committed metadata, as JSON.
    fn state(&self) -> Value {
        let published = self.shared.published.load();
        json!({ "raft": self.raft_state(&published), "controller": self.controller_state(&published) })
    }

    /// At most `limit` events that follow the sequence number `after`.
    fn events(&self, after: u64, limit: usize) -> Vec<Value> {
        let events = self.shared.events.after(after, limit);
        events.iter().filter_map(|event| serde_json::to_value(event).ok()).collect()
    }

    fn history(&self) -> Option<minikafka_node::History> {
        Some(self.shared.events.history().clone())
    }

    fn config(&self) -> Value {
        json!({ "config": self.settings.given })
    }

    /// Runs a diagnostic query across the cluster's nodes. `params` are the parameters of the HTTP request.
    fn query(&self, query: DiagnosticQuery, params: BTreeMap<String, String>) -> DiagnosticFuture {
        let diagnostics = self.diagnostics.clone();
        match query {
            DiagnosticQuery::Explain => {
                Box::pin(async move { diagnostics.explain(Query::parse(&params)?).await })
            }
            DiagnosticQuery::Clients => Box::pin(async move { Ok(diagnostics.clients().await) }),
            DiagnosticQuery::Fetchers => Box::pin(async move { Ok(diagnostics.fetchers().await) }),
            DiagnosticQuery::Timeline => Box::pin(async move { Ok(diagnostics.timeline(&params).await) }),
            DiagnosticQuery::SafeToStop => Box::pin(async move {
                let verdict = diagnostics.safe_to_stop(&params).await.map_err(|error| error.to_string())?;
                Ok(serde_json::to_value(verdict).unwrap_or_default())
            }),
            DiagnosticQuery::Trace => {
                let id = params.get("id").map_or("", String::as_str).parse::<TraceId>();
                Box::pin(async move { Ok(diagnostics.trace(id.map_err(|error| error.to_string())?).await) })
            }
        }
    }

    /// Builds this controller's report for the UI server. `request` is a [`WatchRequest`] as JSON.
    fn watch(&self, request: &str) -> serde_json::Result<Value> {
        let request: WatchRequest = serde_json::from_str(request)?;
        let ControllerSettings { control, timers, .. } = &self.settings;
        let PublishedState { quorum, active, sessions, next_rebalance, image, .. } =
            &**self.shared.published.load();
        let config = &self.diagnostics.config;
        let diagnostics = |query: &PartitionQuery| NodeDiagnostics {
            broker: None,
            controller: Some(self.diagnostics.diagnostics(query)),
        };

        let report = ControllerReport {
            id: self.shared.id.0,
            raft: Raft { role: quorum.role.word().to_owned(), term: quorum.term.0, active: *active },
            voters: self.shared.addresses.voters().len(),
            voter_ids: quorum.voters.iter().map(|voter| voter.id.0).collect(),
            session_ms: ms(control.session_timeout),
            // The longest election timeout, plus the longest wait before a failed election is
            // retried.
            election_ms: ms(timers.election_timeout.max + timers.retry.max),
            fast_failover: self.settings.fast_failover(),
            sessions_ms: sessions.iter().filter_map(|(id, left)| left.map(|left| (id.0, ms(left)))).collect(),
            rebalance_in_ms: next_rebalance.map(|at| ms(at.since(self.shared.clock.mono()))),
            metadata: Metadata::summarize(request.metadata_offset, image, config),
            partitions: request.evaluate(|query| Some(diagnostics(query))),
            default_unclean: image.default_replication_config(config, None).unclean_leader_election,
            condition: NodeCondition {
                diagnostics: diagnostics(&PartitionQuery::without_partition()),
                address_faults: address_faults(&self.diagnostics.security),
            },
        };
        serde_json::to_value(Roles { broker: None, controller: Some(report) })
    }

    fn metrics(&self, scrape: &mut Scrape) {
        crate::metrics::scrape(&self.shared, scrape);
    }
}

impl ControllerHttpHandler {
    /// This controller's view of the quorum. Only the leader knows the progress of the other voters.
    fn raft_state(&self, published: &PublishedState) -> Value {
        let quorum = &published.quorum;
        let now = self.shared.clock.mono();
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
            "waiting_for": waiting_for(published),
            "transferring_to": quorum.transferring_to.map(|id| id.0),
        })
    }

    /// The host at which this controller reaches each broker and voter.
    fn node_hosts(&self, published: &PublishedState) -> BTreeMap<i32, String> {
        let mut hosts = BTreeMap::new();
        for broker in published.image.brokers().values() {
            // A broker of 0.8.0 does not mark its inter-broker listener, whose name a dedicated controller may
            // not know. The controller then takes the first listener that is not on localhost, because a localhost
            // listener serves only clients on the broker's own machine.
            let is_local = |host: &str| host == "localhost" || host == "127.0.0.1";
            let first_remote = || broker.listeners.iter().find(|listener| !is_local(&listener.host));
            if let Some(listener) =
                broker.inter_broker_listener(&self.diagnostics.broker_listener).or_else(first_remote)
            {
                hosts.insert(broker.id.0, listener.host.clone());
            }
        }

        for (id, address) in self.shared.addresses.voters() {
            if let Some((host, _)) = split_host_port(&address) {
                hosts.insert(id.0, host.to_owned());
            }
        }
        hosts
    }

    /// A summary of the committed metadata, with each broker's session and the last heartbeat that the broker
    /// sent in its current broker epoch.
    fn controller_state(&self, published: &PublishedState) -> Value {
        let image = &published.image;
        let now = self.shared.clock.mono();
        let contacts = self.shared.contacts.lock();
        let broker_state = |broker: &minikafka_metadata::BrokerRegistration| {
            let last_contact = contacts.get(&broker.id).filter(|contact| contact.epoch == broker.epoch);
            json!({
                "id": broker.id.0,
                "broker_epoch": broker.epoch.0,
                "fenced": broker.fenced,
                "in_controlled_shutdown": broker.in_controlled_shutdown,
                "heard_ms_ago": last_contact.map(|contact| ms(now.since(contact.at))),
                "metadata_offset": last_contact.and_then(|contact| contact.applied).map(|at| at.0),
                "session_left_ms": published.sessions.get(&broker.id).copied().flatten().map(ms),
            })
        };

        let listeners = image.brokers().values().flat_map(|broker| broker.advertised());
        let founding = self.shared.identity.founding().filter(|founding| founding.has_id());
        json!({
            "active": published.active,
            "cluster_id": self.shared.cluster.0,
            "founding": founding.map(|founding| founding.to_string()),
            "directory": published.directory.to_string(),
            "metadata_offset": image.offset().map(|at| at.0),
            "brokers": image.brokers().values().map(|broker| broker_state(broker)).collect::<Vec<_>>(),
            "broker_addresses": listeners.map(|listener| (&listener.host, listener.port)).collect::<Vec<_>>(),
            "node_hosts": self.node_hosts(published),
            "topics": image.topics().len(),
            "partitions": image.partitions().count(),
            "waiting_commands": published.stats.waiting_commands,
            "uncommitted_commands": published.stats.uncommitted_commands,
        })
    }
}
