//! The two requests of the `Witness` service that change this broker's state.

use std::collections::BTreeSet;
use std::sync::Arc;

use minikafka_proto::witness::FactsResponse;
use minikafka_replication::ReleaseScope;
use minikafka_report::release::ReleasedPartition;
use minikafka_report::{NodeCommand, StopAnnouncement};
use minikafka_rpc::witness::response;
use tonic::Status;

use super::Explainer;

impl Explainer {
    pub(super) async fn execute(self, command: NodeCommand) -> Result<FactsResponse, Status> {
        match command {
            NodeCommand::AnnounceStop(StopAnnouncement { stopping_broker }) => {
                let replicas = Arc::clone(&self.replicas);
                let should_wait = async move { replicas.prepare_for_stop(stopping_broker) };
                Ok(response(&self.replicas.scheduler.isolate(should_wait).await))
            }
            NodeCommand::Release(partitions) => {
                Ok(response(&self.release_named(partitions, ReleaseScope::Any).await))
            }
            NodeCommand::TakeLease(_) => Err(Status::invalid_argument("only a controller grants leases")),
        }
    }

    /// Lists those of `partitions` that wait for data which other brokers may have, and releases those in `scope`.
    pub(super) async fn release_named(
        self,
        partitions: Vec<(String, i32)>,
        scope: ReleaseScope,
    ) -> Vec<ReleasedPartition> {
        self.metadata.until_led(&partitions).await;
        let named = BTreeSet::from_iter(partitions);
        let is_named = move |topic: &str, partition| named.contains(&(topic.to_owned(), partition));
        let scheduler = Arc::clone(&self.replicas.scheduler);
        scheduler.isolate(async move { self.release(scope, is_named) }).await
    }
}
