//! Passes the events that drop records to the replicas' histories, as a real broker does.

use minikafka_model::Mono;
use minikafka_replication::ReplicaEvent;
use minikafka_report::Truncation;
use minikafka_watch::ReplicaHistories;

pub(super) fn record(
    histories: &mut ReplicaHistories,
    topic: &str,
    partition: i32,
    event: &ReplicaEvent,
    now: Mono,
) {
    match *event {
        ReplicaEvent::Election {
            unclean: true,
            is_displaced: false,
            awaits_followers,
            leader_epoch,
            epoch_start,
            ..
        } => {
            histories.elected_uncleanly(topic, partition, leader_epoch, epoch_start.0, awaits_followers, now);
        }
        ReplicaEvent::Truncation {
            from,
            diverges_at,
            diverging_epoch,
            high_watermark,
            leader_epoch,
            unclean,
            restored,
            ..
        } => {
            let truncation = Truncation {
                start: diverges_at.0,
                end: from.0,
                high_watermark: high_watermark.0,
                first_epoch: diverging_epoch,
                leader_epoch,
                is_unclean: unclean,
                is_restored: restored,
            };
            histories.truncated(topic, partition, truncation, now);
        }
        _ => {}
    }
}
