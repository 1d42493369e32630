//! The broker's side of `minikafka explain` and of write traces.
//!
//! A query can arrive at any broker. That broker asks every node for its state ([`Explainer::query`]), and
//! the rules in `minikafka_explain` derive a diagnosis from the responses. The submodules build this broker's
//! own responses, such as its view of a partition ([`Explainer::diagnostics`]).

mod broker;
mod commands;
mod coordinators;
mod fetchers;
mod logs;
mod release;
mod replica;
mod service;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_explain::Query;
use minikafka_metadata::Image;
use minikafka_model::{BrokerId, PartitionIndex, TopicPartition, TraceId};
use minikafka_node::{Clock, DiagnosticQuery, Shutdown};
use minikafka_report::{Node, PartitionQuery};
use minikafka_rpc::{NodeConnections, Peer, Route};
use minikafka_watch::{Metadata, StopError, StopQuery, StopVerdict, collect, decide_stop};
use serde_json::Value;

use crate::coordinator::{GroupCoordinator, TransactionCoordinator};
use crate::diagnostics::Diagnostics;
use crate::fetcher::ReplicaFetcherManager;
use crate::metadata_cache::MetadataCache;
use crate::partition::{Logs, Partitions};
use crate::replica_manager::ReplicaManager;
use crate::settings::BrokerSettings;
use crate::status::BrokerEpochCell;
pub(crate) use broker::late_followers;

/// Serves explain and trace queries over HTTP, gRPC and the Kafka protocol.
#[derive(Debug, Clone)]
pub(crate) struct Explainer {
    pub(crate) id: BrokerId,
    pub(crate) settings: Arc<BrokerSettings>,
    pub(crate) security: minikafka_node::NodeSecurity,
    pub(crate) clock: Clock,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) logs: Arc<Logs>,
    pub(crate) diagnostics: Arc<Diagnostics>,
    pub(crate) fetchers: Arc<ReplicaFetcherManager>,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    /// This broker's epoch, once it has registered.
    pub(crate) registered: Arc<BrokerEpochCell>,
    /// Requested when the controlled shutdown begins.
    pub(crate) stopping: Shutdown,
}

fn ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

impl Explainer {
    /// Queries every node, including this one. An error describes an invalid parameter.
    pub(crate) async fn query(
        self,
        route: DiagnosticQuery,
        params: BTreeMap<String, String>,
    ) -> Result<Value, String> {
        let _permit = self.diagnostics.queries.acquire().await;
        let image = self.metadata.image();
        let nodes = &self.connections(&image);
        match route {
            DiagnosticQuery::Explain => {
                collect::explain(nodes, &image, &self.settings.config, &Query::parse(&params)?).await
            }
            DiagnosticQuery::Clients => Ok(collect::clients(nodes).await),
            DiagnosticQuery::Fetchers => Ok(collect::fetchers(nodes).await),
            DiagnosticQuery::Timeline => {
                Ok(serde_json::to_value(collect::timeline(nodes, &params).await).unwrap_or_default())
            }
            DiagnosticQuery::SafeToStop => {
                let verdict = self.safe_to_stop(nodes, &params).await.map_err(|error| error.to_string())?;
                Ok(serde_json::to_value(verdict).unwrap_or_default())
            }
            DiagnosticQuery::Trace => {
                let id = params.get("id").map_or("", String::as_str).parse::<TraceId>();
                let trace = collect::trace(nodes, id.map_err(|error| error.to_string())?).await;
                Ok(serde_json::to_value(trace).unwrap_or_default())
            }
        }
    }

    /// Asks the nodes whether the stop that `params` describes is safe.
    async fn safe_to_stop(
        &self,
        nodes: &NodeConnections,
        params: &BTreeMap<String, String>,
    ) -> Result<StopVerdict, StopError> {
        let query = StopQuery::parse(self.id.0, params)?;
        let metadata = || Metadata::summarize(None, &self.metadata.image(), &self.settings.config);
        decide_stop(query, nodes, &metadata).await
    }

    /// Asks every node for its version, for `cluster info`.
    pub(crate) async fn versions(&self) -> Value {
        let _permit = self.diagnostics.queries.acquire().await;
        let image = self.metadata.image();
        let versions = self.connections(&image).versions(&image).await;
        serde_json::to_value(versions).unwrap_or_default()
    }

    /// Prepares the connections to all nodes. Queries for this broker are served locally.
    pub(crate) fn connections(&self, image: &Image) -> NodeConnections {
        NodeConnections::new(self.peers(image), image.cluster())
            .with_local(Node::Broker(self.id), self.clone())
            .with_broker_listener(&self.settings.inter_broker_listener)
    }

    /// Lists every broker and controller with its addresses. The controllers are the dynamic voters if there
    /// are any, and otherwise the configured ones.
    fn peers(&self, image: &Image) -> Vec<Peer> {
        let listener = &self.settings.inter_broker_listener;
        let brokers =
            image.brokers().values().map(|it| Peer::broker(it.id, Route::to(it, listener, &self.security)));

        let voters = self.metadata.dynamic_voters();
        if !voters.is_empty() {
            let voters = voters.iter().map(|(id, endpoint)| {
                let controllers = self.settings.controllers.iter();
                let configured = controllers.filter(|it| it.id == Some(*id) && it.address != *endpoint);
                let addresses =
                    [endpoint].into_iter().chain(configured.map(|it| &it.address)).cloned().collect();
                Peer::controller(id.to_string(), addresses, &self.security)
            });
            return brokers.chain(voters).collect();
        }

        let controllers = self.settings.controllers.iter().map(|controller| {
            let name = controller.id.map_or_else(|| controller.address.clone(), |id| id.to_string());
            Peer::controller(name, vec![controller.address.clone()], &self.security)
        });
        brokers.chain(controllers).collect()
    }
}

/// Resolves the queried partition. Returns `None` if its topic does not exist.
fn queried_partition(image: &Image, query: &PartitionQuery) -> Option<TopicPartition> {
    let topic = image.topic_id(&query.topic)?;
    Some(TopicPartition { topic, partition: PartitionIndex(query.partition) })
}
