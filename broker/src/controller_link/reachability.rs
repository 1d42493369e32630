//! Tells the standby controllers when this broker reaches them but not the active one, so that one can take over.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use minikafka_model::ControllerId;
use minikafka_proto::cluster::ConfirmMetadataRequest;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::controllers::{Controllers, Voter, response_error};
use crate::metadata_cache::MetadataCache;

/// A report goes out two rounds after a heartbeat, which leaves half of a default session for the takeover.
const ROUNDS_PER_SESSION: u32 = 6;
const MIN_ROUND: Duration = Duration::from_millis(250);
const MAX_ROUND: Duration = Duration::from_millis(1500);
/// A probe takes up to four round trips: TCP, TLS, the check of the peer's identity, and the request. Over a slow
/// link it gets the time for five, or every new active controller would be reported and replaced in its turn.
const ROUND_TRIPS_PER_PROBE: u32 = 5;

/// `is_waiting` holds from a registration or heartbeat until the next response.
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

async fn probe_voters(controllers: &Controllers, metadata: &MetadataCache, round: Duration) {
    sleep(round).await;
    let mut voters = controllers.voters().to_vec();
    let mut unreachable = None;
    loop {
        let deadline = Instant::now() + round.max(ROUND_TRIPS_PER_PROBE * controllers.round_trip());
        let request = ConfirmMetadataRequest {
            caller: controllers.caller(),
            offset: metadata.client_image().offset().map_or(-1, |it| it.0),
            unreachable_controller: unreachable.take(),
        };
        let probes = voters.iter().map(|it| timeout_at(deadline, controllers.probe(it, request.clone())));
        let statuses: Vec<_> = join_all(probes).await.into_iter().flatten().flatten().collect();
        let has_reached_active = statuses.iter().any(|it| response_error(Some(it)).is_none());
        let newest = statuses.into_iter().max_by_key(|it| (it.term, it.active_controller));
        if let Some(status) = newest.filter(|it| it.active_controller.is_some() && !has_reached_active) {
            if voters.iter().any(|it| it.address == status.active_endpoint) {
                unreachable = status.active_controller;
            } else {
                voters.push(Voter {
                    id: status.active_controller.map(ControllerId),
                    address: status.active_endpoint,
                });
            }
        }
        sleep_until(deadline).await;
    }
}
