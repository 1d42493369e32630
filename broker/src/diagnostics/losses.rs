//! Passes the events that drop records to the replicas' histories.

use minikafka_log_manager::LogEvent;
use minikafka_model::Mono;
use minikafka_replication::ReplicaEvent;
use minikafka_report::Truncation;
use minikafka_watch::ReplicaHistories;
use parking_lot::Mutex;

use crate::event::{BrokerEvent, Event};

pub(super) fn record(histories: &Mutex<ReplicaHistories>, event: &Event, now: Mono) {
    match event {
        Event::Log(LogEvent::RecordsLost { topic, partition, reason }) => {
            histories.lock().lost_in_storage(topic, *partition, reason.clone(), now);
        }
        Event::Log(LogEvent::RepairCompleted { topic, partition, .. }) => {
            histories.lock().repaired(topic, *partition, now);
        }
        Event::Broker(BrokerEvent::Replica { topic, partition, event, .. }) => match *event {
            ReplicaEvent::Election {
                unclean: true,
                is_displaced: false,
                awaits_followers,
                leader_epoch,
                epoch_start,
                ..
            } => {
                histories.lock().elected_uncleanly(
                    topic,
                    *partition,
                    leader_epoch,
                    epoch_start.0,
                    awaits_followers,
                    now,
                );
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
                histories.lock().truncated(topic, *partition, truncation, now);
            }
            _ => {}
        },
        Event::Log(_) | Event::Broker(_) => {}
    }
}
