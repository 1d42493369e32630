//! Drives a [`PlannedStop`], the step that precedes a controlled shutdown.

use futures::future::join_all;
use minikafka_metadata::Image;
use minikafka_model::BrokerId;
use minikafka_replication::PlannedStop;
use minikafka_report::Node;
use minikafka_watch::announce_stop;

use crate::diagnostics::explain::Explainer;

/// Announces this broker's stop to the leaders of its partitions, so that stragglers can rejoin first. A
/// straggler is a slow follower that its leader holds out of the ISR (`minikafka.replica.straggler.ms`).
/// Returns once no leader needs more time, or after a few seconds.
pub(super) async fn await_stragglers(broker: &Explainer) {
    let mut stop = PlannedStop::new(broker.id, broker.clock.mono());
    let removes_stragglers = |at| broker.partitions.get(at).is_some_and(|hosted| hosted.removes_stragglers());

    for round in 0.. {
        let image = broker.metadata.image();
        let leaders = stop.pending_leaders(broker.clock.mono(), &image, removes_stragglers);
        if leaders.is_empty() {
            return;
        }

        // A second round means that the stop is being delayed, so log the reason once.
        if round == 1 {
            tracing::info!(
                "Waiting briefly for followers that minikafka.replica.straggler.ms may have held out of an ISR"
            );
        }
        if round > 0 {
            tokio::time::sleep(PlannedStop::INTERVAL).await;
        }

        let responses = join_all(leaders.iter().map(|leader| announce(broker, &image, *leader))).await;
        for (leader, should_wait) in leaders.into_iter().zip(responses) {
            stop.handle_response(leader, should_wait);
        }
    }
}

/// Announces this broker's stop to one leader, which may be this broker. Returns whether the stop should wait
/// for that leader, or `None` if it has not responded.
async fn announce(broker: &Explainer, image: &Image, leader: BrokerId) -> Option<bool> {
    if leader == broker.id {
        return Some(broker.replicas.prepare_for_stop(broker.id));
    }
    announce_stop(broker.id, &Node::Broker(leader), &broker.connections(image)).await
}
