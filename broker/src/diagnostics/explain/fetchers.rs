//! This broker's part of `minikafka cluster fetchers`: its threads, and the followers that lack its records.

use std::collections::BTreeMap;

use minikafka_model::BrokerId;
use minikafka_report::{BrokerFetchers, FollowerLag, ReplicationThrottle};

use super::Explainer;
use super::broker::NOTICEABLE_LAG;

impl Explainer {
    pub(crate) fn fetcher_report(&self) -> BrokerFetchers {
        let image = self.metadata.image();
        let now = self.clock.mono();
        let mut followers = Vec::new();
        let mut throttles = BTreeMap::<BrokerId, ReplicationThrottle>::new();
        for hosted in self.partitions.all() {
            if hosted.summary().leader.is_none_or(|(leader, _)| leader != self.id) {
                continue;
            }
            let (status, _) = hosted.status(&image);
            let Some(bounds) = status.bounds else { continue };

            for (follower, progress) in &status.followers {
                let is_in_isr = status.isr.contains(follower);
                let known_end = if is_in_isr { bounds.high_watermark } else { bounds.log_start };
                if progress.acknowledged.unwrap_or(known_end) >= bounds.log_end {
                    continue;
                }
                let throttle = if is_in_isr { None } else { self.throttle(hosted.at, *follower) };
                followers.push(FollowerLag {
                    follower: *follower,
                    topic: hosted.topic.to_string(),
                    partition: hosted.at.partition.0,
                    records: progress.acknowledged.map(|end| bounds.log_end.since(end).unsigned_abs()),
                    is_behind: progress.caught_up.is_none_or(|at| now.since(at) > NOTICEABLE_LAG),
                    is_throttled: throttle.is_some(),
                });
                if let Some(throttle) = throttle {
                    throttles.entry(*follower).or_insert(throttle);
                }
            }
        }
        BrokerFetchers { followers, throttles: throttles.into_iter().collect(), ..self.fetchers.report() }
    }
}
