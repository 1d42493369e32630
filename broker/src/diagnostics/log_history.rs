//! Keeps a history of each replica's offsets and ISR changes, from which `explain` reads trends. The offsets
//! are sampled periodically, so that the history adds no work to an append.

use std::time::Duration;

use minikafka_explain::LogOffsets;
use minikafka_metadata::{Delta, Image};
use minikafka_model::{BrokerId, Mono};

use crate::partition::{Partition, Partitions};

pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Samples every replica without waiting for its lock. Followers are included, so that a new leader already
/// has a history.
pub(crate) fn sample(partitions: &Partitions, image: &Image, now: Mono) {
    for hosted in partitions.all() {
        let summary = hosted.summary();
        let Some(bounds) = summary.bounds else { continue };
        let offsets = LogOffsets {
            last_stable: summary.last_stable.unwrap_or(bounds.high_watermark).0,
            high_watermark: bounds.high_watermark.0,
            log_end: bounds.log_end.0,
        };
        hosted.history.lock().record(now, offsets);

        let is_under_replicated =
            image.partition(hosted.at).is_some_and(|it| it.isr.len() < it.replicas.len());
        if summary.leader_since.is_some() && is_under_replicated {
            sample_followers(&hosted, now);
        } else {
            hosted.history.lock().record_followers(now, offsets.log_end, &[]);
        }
    }
}

/// Records the log end of each follower outside the ISR. Skips the sample if the replica is locked.
fn sample_followers(hosted: &Partition, now: Mono) {
    let Some(status) = hosted.lock_if_free().map(|locked| locked.replica.status()) else { return };
    let Some(bounds) = status.bounds else { return };

    let outside = status.followers.iter().filter(|(id, _)| !status.isr.contains(id));
    let log_ends = Vec::from_iter(outside.filter_map(|(id, progress)| Some((*id, progress.acknowledged?.0))));
    hosted.history.lock().record_followers(now, bounds.log_end.0, &log_ends);
}

/// Records the replicas that have left an ISR, unless a reassignment or a controlled shutdown has removed
/// them. It runs for each metadata change, because a replica could leave and return between two samples.
pub(crate) fn record_isr_changes(partitions: &Partitions, image: &Image, delta: &Delta, now: Mono) {
    // A broker's earlier state counts too, because the same delta may also end its shutdown.
    let is_stopping = |id: &BrokerId| {
        let earlier = delta.brokers.get(id).and_then(|change| change.before.as_ref());
        earlier.into_iter().chain(image.brokers().get(id)).any(|broker| broker.in_controlled_shutdown)
    };

    for (at, change) in &delta.partitions {
        let Some((before, hosted)) = change.before.as_ref().zip(partitions.get(*at)) else { continue };
        let after = &change.after;
        let departed = before.isr.iter().filter(|id| !after.isr.contains(id) && after.replicas.contains(id));
        for id in departed.filter(|id| !is_stopping(id)) {
            hosted.history.lock().record_departure(now, *id);
        }
    }
}
