//! Keeps a member in its share group, and publishes its assignment.
//!
//! This runs on its own task. Members share partitions, so nothing has to be revoked first: a new assignment
//! only changes what the next poll fetches.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::{ErrorCode, Uuid};
use minikafka_wire::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::connection::Connection;
use crate::coordinator::{Coordinator, flatten};
use crate::error::Error;
use crate::watch;

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// Partitions by topic id, or the error that has ended the membership.
pub(super) type Assignment = Result<BTreeSet<(Uuid, i32)>, Error>;

/// The identity and the subscription of a member of a share group.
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
        let mut epoch = JOIN_EPOCH;
        let mut failures = 0;
        loop {
            let error = match self.heartbeat(epoch).await {
                Ok(response) => {
                    epoch = response.member_epoch;
                    failures = 0;
                    if let Some(new) = response.assignment {
                        let topics =
                            new.topic_partitions.into_iter().map(|topic| (topic.topic_id, topic.partitions));
                        assignment.send_modify(|current| *current = Ok(flatten(topics).collect()));
                    }

                    let interval_ms = response.heartbeat_interval_ms.max(1).unsigned_abs();
                    sleep(Duration::from_millis(interval_ms.into())).await;
                    continue;
                }
                Err(error) => error,
            };

            if epoch != JOIN_EPOCH && requires_rejoin(&error) {
                epoch = JOIN_EPOCH;
            } else if !error.is_retriable() {
                if error.ends_membership() {
                    assignment.send_modify(|current| *current = Err(error));
                    return;
                }
                // The error is dropped if the application has not read the previous one yet.
                let _ = errors.try_send(error);
            }

            sleep(self.coordinator.backoff(failures)).await;
            failures = failures.saturating_add(1);
        }
    }

    /// Makes one attempt to leave the group. If that fails, the member is removed when its session expires.
    pub(super) async fn leave(&self, limit: Duration) {
        drop(tokio::time::timeout(limit, self.heartbeat(LEAVE_EPOCH)).await);
    }

    /// Sends one heartbeat. Every heartbeat has the subscription, so a lost response needs no special
    /// handling.
    async fn heartbeat(&self, member_epoch: i32) -> Result<ShareGroupHeartbeatResponse, Error> {
        let request = &ShareGroupHeartbeatRequest {
            group_id: self.coordinator.key.clone(),
            member_id: self.id.clone(),
            member_epoch,
            rack_id: Some(self.coordinator.shared.config.client_rack.clone()).filter(|rack| !rack.is_empty()),
            subscribed_topic_names: Some(self.topics.clone()),
        };

        let send = |connection: Arc<Connection>| async move {
            let mut response = connection.call(request, self.coordinator.request_timeout()).await?;
            self.coordinator.check(response.error_code, response.error_message.take()).map(|()| response)
        };
        self.coordinator.attempt(send).await
    }
}

/// Whether the coordinator no longer knows the member under its epoch.
fn requires_rejoin(error: &Error) -> bool {
    matches!(
        error.kafka_code(),
        Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound)
    )
}
