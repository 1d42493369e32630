//! AddRaftVoter and RemoveRaftVoter: forwarded to the active controller.

use std::sync::Arc;

use minikafka_metadata::Image;
use minikafka_model::{ErrorCode, Uuid};
use minikafka_proto::cluster::ChangeVoters;
use minikafka_wire::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use minikafka_wire::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use super::outcome::api_error;
use crate::controller_link::Forwarder;

/// A cluster id in a message is cut to this many characters.
const MAX_ID_LENGTH: usize = 255;

/// A request to add or remove one voter.
struct Change {
    cluster_id: Option<String>,
    voter_id: i32,
    directory: Uuid,
    remove: bool,
    timeout_ms: i32,
}

/// Makes an observer a voter. The request's listeners are ignored, because the quorum stores the endpoint at
/// which it has reached the observer.
pub(crate) async fn add(
    request: AddRaftVoterRequest,
    image: Arc<Image>,
    forwarder: Forwarder,
) -> AddRaftVoterResponse {
    let AddRaftVoterRequest { cluster_id, voter_id, voter_directory_id: directory, timeout_ms, .. } = request;
    let change = Change { cluster_id, voter_id, directory, remove: false, timeout_ms };
    let (code, error_message) = change.forward(&image, &forwarder).await;
    AddRaftVoterResponse { throttle_time_ms: 0, error_code: code.code(), error_message }
}

/// Removes a voter. The request has no timeout, so the largest one is used.
pub(crate) async fn remove(
    request: RemoveRaftVoterRequest,
    image: Arc<Image>,
    forwarder: Forwarder,
) -> RemoveRaftVoterResponse {
    let RemoveRaftVoterRequest { cluster_id, voter_id, voter_directory_id: directory } = request;
    let change = Change { cluster_id, voter_id, directory, remove: true, timeout_ms: i32::MAX };
    let (code, error_message) = change.forward(&image, &forwarder).await;
    RemoveRaftVoterResponse { throttle_time_ms: 0, error_code: code.code(), error_message }
}

impl Change {
    /// Validates the change and sends it to the controller. Returns the code and message for the response.
    async fn forward(self, image: &Image, forwarder: &Forwarder) -> (ErrorCode, Option<String>) {
        if let Some((code, message)) = self.refusal(image) {
            return (code, Some(message));
        }

        let command = ChangeVoters {
            voter_id: self.voter_id,
            directory_id: self.directory.to_bytes().to_vec().into(),
            remove: self.remove,
            resent: false,
        };
        let retry = ChangeVoters { resent: true, ..command.clone() };
        let response = forwarder.forward_with_retry(command, Some(retry), self.timeout_ms).await;
        response.as_ref().err().map_or((ErrorCode::None, None), api_error)
    }

    /// Returns the error for a change that must not be forwarded.
    fn refusal(&self, image: &Image) -> Option<(ErrorCode, String)> {
        let ours = image.cluster();
        if let Some(given) = self.cluster_id.as_ref().filter(|id| **id != ours.0) {
            let message =
                format!("The given id \"{given:.MAX_ID_LENGTH$}\" doesn't match the cluster id \"{ours}\"");
            return Some((ErrorCode::InconsistentClusterId, message));
        }
        if self.voter_id < 0 || self.directory == Uuid::ZERO {
            let message = "a voter needs its node id, and a directory id that is not zero";
            return Some((ErrorCode::InvalidRequest, message.to_owned()));
        }
        if !image.voter_changes_enabled() {
            let verb = if self.remove { "removing" } else { "adding" };
            let message =
                format!("Cluster doesn't support {verb} voter because the kraft.version feature is 0");
            return Some((ErrorCode::UnsupportedVersion, message));
        }
        None
    }
}
