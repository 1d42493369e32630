//! Keeps a member in its share group, and publishes its assignment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::{ErrorCode, Uuid};
use minikafka_wire::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use crate::connection::Connection;
use crate::coordinator::{Coordinator, flatten};
use crate::error::Error;

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// Partitions by topic id, or the error that has ended the membership.
pub(super) type Assignment = Result<BTreeSet<(Uuid, i32)>, Error>;

pub(super) struct Member {
    pub(super) coordinator: Coordinator,
    pub(super) id: String,
    pub(super) topics: Vec<String>,
}

impl Member {
    /// Sends heartbeats until an error ends the membership. Other unexpected errors go to `errors`.
    pub(super) async fn run(
        self: Arc<Self>,
        assignment: watch::Sender<Assignment>,
        errors: mpsc::Sender<Error>,
    ) {
        let (mut epoch, mut failures) = (JOIN_EPOCH, 0);
        loop {
            let error = match self.heartbeat(epoch).await {
                Ok(response) => {
                    (epoch, failures) = (response.member_epoch, 0);
                    if let Some(new) = response.assignment {
                        let topics = new.topic_partitions.into_iter().map(|it| (it.topic_id, it.partitions));
                        assignment.send_modify(|old| *old = Ok(flatten(topics).collect()));
                    }
                    sleep(Duration::from_millis(response.heartbeat_interval_ms.max(1).unsigned_abs().into()))
                        .await;
                    continue;
                }
                Err(error) => error,
            };
            match error.kafka_code() {
                Some(
                    ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound,
                ) if epoch != JOIN_EPOCH => {
                    epoch = JOIN_EPOCH;
                }
                _ if error.is_retriable() => {}
                _ if error.ends_membership() => return assignment.send_modify(|old| *old = Err(error)),
                _ => drop(errors.try_send(error)),
            }
            sleep(self.coordinator.backoff(failures)).await;
            failures = failures.saturating_add(1);
        }
    }

    /// Makes one attempt to leave. If it fails, the session expires.
    pub(super) async fn leave(&self, limit: Duration) {
        drop(tokio::time::timeout(limit, self.heartbeat(LEAVE_EPOCH)).await);
    }

    /// Every heartbeat has the subscription, so a lost response needs no special handling.
    async fn heartbeat(&self, member_epoch: i32) -> Result<ShareGroupHeartbeatResponse, Error> {
        let request = &ShareGroupHeartbeatRequest {
            group_id: self.coordinator.key.clone(),
            member_id: self.id.clone(),
            member_epoch,
            rack_id: Some(self.coordinator.shared.config.client_rack.clone()).filter(|it| !it.is_empty()),
            subscribed_topic_names: Some(self.topics.clone()),
        };
        let send = |connection: Arc<Connection>| async move {
            let mut response = connection.call(request, self.coordinator.request_timeout()).await?;
            self.coordinator.check(response.error_code, response.error_message.take()).map(|()| response)
        };
        self.coordinator.attempt(send).await
    }
}
