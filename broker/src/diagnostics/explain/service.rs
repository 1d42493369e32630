//! Implements `Witness`, the gRPC service through which nodes ask each other for diagnostic state. Its
//! `Facts` method carries a query and its response as JSON, and `Steps` returns the events of a traced write.
//! This broker's queries about itself go through the same code.

use std::collections::BTreeSet;
use std::sync::Arc;

use minikafka_model::ErrorCode;
use minikafka_model::group_progress::GroupReports;
use minikafka_proto::witness::witness_server::Witness;
use minikafka_proto::witness::{FactsRequest, FactsResponse, StepsRequest, StepsResponse};
use minikafka_replication::ReleaseScope;
use minikafka_report::{
    BrokerClients, BrokerQuery, CoordinatedGroups, Node, NodeDiagnostics, NodeQuery, NodeRequest,
    PartitionQuery, encode,
};
use minikafka_rpc::witness::{
    check_caller, identity_response, node_response, read_request, read_trace, steps_response,
};
use tonic::{Request, Response, Status};

use super::Explainer;

#[tonic::async_trait]
impl Witness for Explainer {
    async fn facts(&self, request: Request<FactsRequest>) -> Result<Response<FactsResponse>, Status> {
        let image = self.metadata.image();
        let response = match read_request(request.get_ref(), image.cluster())? {
            NodeRequest::Identity => {
                identity_response(image.cluster(), Node::Broker(self.id), self.security.brokers.identity())
            }
            NodeRequest::Relay(relayed) => self.connections(&image).relay(relayed).await?,
            NodeRequest::Query(NodeQuery::State(query)) => self.clone().report_state(query).await,
            NodeRequest::Query(NodeQuery::Broker(query)) => {
                FactsResponse { facts: self.clone().answer(query).await? }
            }
            NodeRequest::Query(NodeQuery::Events(query)) => {
                let history = self.diagnostics.events.history().clone();
                let select = move || encode(&history.read(|it| it.select(&query)));
                let selected = tokio::task::spawn_blocking(select).await;
                FactsResponse { facts: selected.map_err(|_| Status::unavailable("the broker is stopping"))? }
            }
            NodeRequest::Command(command) => self.clone().execute(command).await?,
        };
        Ok(Response::new(response))
    }

    /// Returns the steps of a traced write that this broker has recorded.
    async fn steps(&self, request: Request<StepsRequest>) -> Result<Response<StepsResponse>, Status> {
        let request = request.get_ref();
        check_caller(&request.cluster_id, request.protocol_level, self.metadata.load().cluster())?;
        let steps = read_trace(request).map(|trace| self.diagnostics.tracer.steps(trace)).unwrap_or_default();
        Ok(Response::new(steps_response(&steps)))
    }
}

impl Explainer {
    async fn report_state(self, query: PartitionQuery) -> FactsResponse {
        let scheduler = Arc::clone(&self.replicas.scheduler);
        let report = async move {
            let broker = Some(Explainer::diagnostics(&self, &query));
            node_response(&NodeDiagnostics { broker, controller: None }, &self.security)
        };
        scheduler.isolate(report).await
    }

    /// Runs a query on a task or thread that may block on the disk, and returns the response as JSON.
    async fn answer(self, query: BrokerQuery) -> Result<String, Status> {
        let scheduler = Arc::clone(&self.replicas.scheduler);
        match query {
            BrokerQuery::Clients(_) => Ok(scheduler.isolate(async move { encode(&self.clients()) }).await),
            BrokerQuery::Fetchers => self.scan(|broker| encode(&broker.fetcher_report())).await,
            BrokerQuery::Group(group) => {
                Ok(scheduler.isolate(async move { encode(&self.coordinator(&group)) }).await)
            }
            BrokerQuery::Transactions(query) => {
                Ok(scheduler.isolate(async move { encode(&self.transaction_diagnostics(&query)) }).await)
            }
            BrokerQuery::Groups { group, topic } => {
                self.scan(move |broker| {
                    encode(&broker.coordinated_groups(group.as_deref(), topic.as_deref()))
                })
                .await
            }
            BrokerQuery::Logs { topics, with_segments } => {
                self.scan(move |broker| encode(&broker.led_logs(topics.as_deref(), with_segments))).await
            }
            BrokerQuery::Waiting { partitions, .. } => {
                Ok(encode(&self.release_named(partitions, ReleaseScope::Nothing).await))
            }
            BrokerQuery::NextRecords(positions) => {
                self.scan(move |broker| {
                    encode(&Vec::from_iter(positions.iter().map(|it| broker.next_record(it))))
                })
                .await
            }
        }
    }

    /// Lists the clients, and the topics that have aborted transactions and a `read_uncommitted` reader.
    fn clients(&self) -> BrokerClients {
        let mut report = self.diagnostics.clients.list(self.id, &self.metadata.load());
        let read_uncommitted: BTreeSet<&String> =
            report.clients.iter().flat_map(|(_, activity)| &activity.read_uncommitted_topics).collect();
        report.topics_with_aborts =
            read_uncommitted.into_iter().filter(|topic| self.shows_aborts(topic)).cloned().collect();
        report
    }

    /// Runs a query that visits many partitions or groups, and may read from the disk, on a thread of the
    /// blocking pool. The thread keeps its slot even if the caller gives up. Otherwise repeated
    /// queries would pile up threads on a hung disk.
    async fn scan(self, query: impl FnOnce(&Explainer) -> String + Send + 'static) -> Result<String, Status> {
        let slot = self.diagnostics.scans.take().await;
        let task = tokio::task::spawn_blocking(move || {
            let _slot = slot;
            query(&self)
        });
        task.await.map_err(|_| Status::unavailable("the broker is stopping"))
    }

    /// Reports the groups that this broker coordinates, filtered by `group` and `topic`. The report is
    /// complete if the named group was found, or if every shard could be read.
    fn coordinated_groups(&self, group: Option<&str>, topic: Option<&str>) -> CoordinatedGroups {
        let mut reports = GroupReports::default();
        let shards =
            self.groups.read_all(|groups| groups.report(self.clock.now(), group, topic, &mut reports));
        let has_wanted_group = group.is_some() && !reports.groups.is_empty();
        let is_complete = has_wanted_group || shards.iter().all(|code| *code == ErrorCode::None);
        CoordinatedGroups { reports, is_complete }
    }
}
