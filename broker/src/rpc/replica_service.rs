//! The `Replica` gRPC service, and the check of calling brokers. `fetch_route.rs` serves the `Fetch` method.

use std::sync::Arc;

use minikafka_model::LeaderEpoch;
use minikafka_proto::replica::replica_server::Replica;
use minikafka_proto::replica::{
    FetchRequest, FetchResponse, Hello, ReplicaOffsetsRequest, ReplicaOffsetsResponse,
};
use minikafka_proto::{Malformed, PROTOCOL_LEVEL, PeerBroker};
use minikafka_replication::NotServed;
use tonic::{Request, Response, Status, Streaming};

use super::LeaderContext;
use crate::coordinator::{SharePartitionManager, TransactionCoordinator};
use crate::error_code::HasErrorCode;
use crate::event::NodeEvent;
use crate::metadata_cache::MetadataCache;

/// Serves the calls of followers. The `Transactions` service reaches the coordinators through it too.
#[derive(Debug, Clone)]
pub(crate) struct ReplicaService {
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) leader: Arc<LeaderContext>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) shares: Arc<SharePartitionManager>,
}

impl ReplicaService {
    /// Checks that the caller has this cluster's id, the same protocol level and a current broker epoch. The
    /// protocol level is the version of the gRPC protocol between nodes.
    pub(super) fn check_peer(&self, hello: &Hello) -> Result<PeerBroker, String> {
        let peer = PeerBroker::try_from(hello).map_err(|error: Malformed| error.to_string())?;
        let image = self.metadata.load();

        if peer.cluster != *image.cluster() {
            return Err(format!(
                "broker {} belongs to cluster {}, broker {} to cluster {}",
                peer.broker,
                peer.cluster,
                self.leader.id,
                image.cluster()
            ));
        }
        if peer.protocol_level != PROTOCOL_LEVEL {
            return Err(format!(
                "broker {} uses protocol level {}, broker {} level {PROTOCOL_LEVEL}",
                peer.broker, peer.protocol_level, self.leader.id
            ));
        }

        match image.broker(peer.broker) {
            // Only an older epoch is stale. A newer one may not have reached this broker's metadata yet.
            Some(known) if peer.broker_epoch < known.epoch => Err(format!(
                "broker {} sent stale broker epoch {}, but is registered with epoch {}",
                peer.broker, peer.broker_epoch, known.epoch
            )),
            Some(_) | None => Ok(peer),
        }
    }

    /// Records that a caller was refused, and returns the status to send to it.
    pub(super) fn refuse(&self, broker: i32, reason: String) -> Status {
        self.leader
            .diagnostics
            .emit(NodeEvent::StreamRefused { peer: format!("broker {broker}"), reason: reason.clone() });
        Status::failed_precondition(reason)
    }
}

#[tonic::async_trait]
impl Replica for ReplicaService {
    type FetchStream = futures::stream::Empty<Result<FetchResponse, Status>>;

    /// Never called: the server passes `Fetch` calls to `fetch_route::fetch`.
    async fn fetch(
        &self,
        _: Request<Streaming<FetchRequest>>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        Err(Status::internal("the server routes this call past the generated service"))
    }

    /// Tells a follower whose fetch offset is out of range where the leader's log starts and ends. Only a
    /// missing or refused caller fails the call. A partition error is returned as a code in the response.
    async fn list_offsets(
        &self,
        request: Request<ReplicaOffsetsRequest>,
    ) -> Result<Response<ReplicaOffsetsResponse>, Status> {
        let request = request.into_inner();
        let caller = request.caller.as_ref().ok_or_else(|| Status::invalid_argument("caller is missing"))?;
        self.check_peer(caller).map_err(|reason| self.refuse(caller.broker_id, reason))?;

        // `bounds` may block on the disk, so `isolate` runs it as a task of its own.
        let this = self.clone();
        Ok(Response::new(self.leader.replicas.scheduler.isolate(async move { this.bounds(&request) }).await))
    }
}

impl ReplicaService {
    /// Returns the log start and end offsets of a partition that this broker leads, or an error code. It
    /// waits for the replica's lock, so it may block on the disk.
    fn bounds(&self, request: &ReplicaOffsetsRequest) -> ReplicaOffsetsResponse {
        let epoch = LeaderEpoch(request.current_leader_epoch);
        let key = minikafka_proto::replica::PartitionKey {
            topic_id: request.topic_id.clone(),
            partition: request.partition,
        };
        let bounds = match minikafka_model::TopicPartition::try_from(&key) {
            Ok(at) => match self.leader.replicas.get(at) {
                Some(hosted) => hosted.lock().replica.bounds_for_follower(epoch),
                None => Err(NotServed::NotLeader),
            },
            Err(_) => Err(NotServed::NotLeader),
        };

        match bounds {
            Ok(bounds) => ReplicaOffsetsResponse {
                error_code: 0,
                log_start_offset: bounds.log_start.0,
                log_end_offset: bounds.log_end.0,
                leader_epoch: epoch.0,
            },
            Err(refused) => ReplicaOffsetsResponse {
                error_code: i32::from(HasErrorCode::code(&refused).code()),
                ..ReplicaOffsetsResponse::default()
            },
        }
    }
}
