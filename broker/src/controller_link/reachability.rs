//! Tells the standby controllers when this broker reaches them but not the active controller, so that one of
//! them can take over. Otherwise an active controller that no broker reaches would fence them all.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use minikafka_model::ControllerId;
use minikafka_proto::cluster::ConfirmMetadataRequest;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::controllers::{Controllers, Voter, response_error};
use crate::metadata_cache::MetadataCache;

/// A round of probes lasts the session timeout divided by this number, within the bounds below. After a
/// heartbeat without a response, the broker waits one round, probes for one round, and then reports. That
/// leaves half of a default session for the takeover.
const ROUNDS_PER_SESSION: u32 = 6;
const MIN_ROUND: Duration = Duration::from_millis(250);
const MAX_ROUND: Duration = Duration::from_millis(1500);
/// A probe takes up to four round trips: TCP, TLS, the check of the peer's identity, and the request. A round
/// lasts at least five. Otherwise, on a slow link, every new active controller would be reported as
/// unreachable and replaced.
const ROUND_TRIPS_PER_PROBE: u32 = 5;

/// Probes the controllers whenever `is_waiting` is true, which means that a registration or heartbeat has
/// been sent and no controller has responded since.
pub(super) async fn report_unreachable(
    controllers: Arc<Controllers>,
    metadata: Arc<MetadataCache>,
    session_timeout: Duration,
    mut is_waiting: watch::Receiver<bool>,
) {
    let round = (session_timeout / ROUNDS_PER_SESSION).clamp(MIN_ROUND, MAX_ROUND);
    while is_waiting.wait_for(|is_waiting| *is_waiting).await.is_ok() {
        tokio::select! {
            _ = is_waiting.changed() => {}
            () = probe_voters(&controllers, &metadata, round) => {}
        }
    }
}

/// Waits for one round, and then probes all voters in each round until it is cancelled. If a round finds that
/// the standbys name an active controller that did not respond, the probes of the next round report it.
async fn probe_voters(controllers: &Controllers, metadata: &MetadataCache, round: Duration) {
    sleep(round).await;

    let mut voters = controllers.voters().to_vec();
    let mut unreachable = None;
    loop {
        let deadline = Instant::now() + round.max(ROUND_TRIPS_PER_PROBE * controllers.round_trip());
        let request = ConfirmMetadataRequest {
            caller: controllers.caller(),
            // The last metadata that this broker has applied, or -1.
            offset: metadata.client_image().offset().map_or(-1, |offset| offset.0),
            unreachable_controller: unreachable.take(),
        };
        let probes =
            voters.iter().map(|voter| timeout_at(deadline, controllers.probe(voter, request.clone())));
        let results = join_all(probes).await;
        let statuses: Vec<_> = results.into_iter().filter_map(|result| result.ok().flatten()).collect();

        // Only the active controller responds without an error. Among the standbys, the one with the highest
        // term knows best which controller is active.
        let has_reached_active = statuses.iter().any(|status| response_error(Some(status)).is_none());
        let newest = statuses.into_iter().max_by_key(|status| (status.term, status.active_controller));
        if !has_reached_active
            && let Some(status) = newest
            && let Some(active) = status.active_controller
        {
            let was_probed = voters.iter().any(|voter| voter.address == status.active_endpoint);
            if was_probed {
                unreachable = Some(active);
            } else {
                // The active controller is reported only after it has been tried at its own endpoint.
                voters.push(Voter { id: Some(ControllerId(active)), address: status.active_endpoint });
            }
        }

        sleep_until(deadline).await;
    }
}
