//! Decides whether a follower can keep up over a replication link whose rate the lab has limited. The
//! predictions use this to say whether, and when, the follower leaves the ISR.

use crate::view::{Link, Node};
use crate::write::{Acks, ProducerConfig};

/// The load is light if the rate limit is at least this many times the traffic. The margin covers the bytes
/// of the fetch requests themselves.
const HEADROOM: u64 = 4;
/// An idle link saves up this much transmission time, so a small write can pass faster than the rate allows.
const BURST_MS: u64 = 20;

/// How the traffic on a replication link compares with the link's rate limit.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum LinkLoad {
    /// The link has no limit, or plenty of spare capacity.
    Light,
    /// The lab's producer alone writes at least twice what the link carries. In each second, the follower
    /// falls at least `lag_per_s_ms` further behind.
    Overloaded { lag_per_s_ms: u64 },
    /// The traffic is close to the limit, or depends on other producers: those with `acks=all` slow down to
    /// the link's rate.
    Unknown,
}

impl LinkLoad {
    /// Classifies the link between `follower` and `leader`. `producer` is the lab's producer, if it runs.
    pub(crate) fn of(follower: &Node, leader: &Node, producer: Option<&ProducerConfig>) -> LinkLoad {
        let link = follower.link_to(leader);
        if link.is_slow() && producer.is_some_and(|it| it.is_bulk) {
            return LinkLoad::Unknown;
        }
        let Some(rate) = link.bytes_per_s else { return LinkLoad::Light };

        let produced = producer.map_or(0, |it| it.per_second * ProducerConfig::BATCH_BYTES);
        if produced / 2 >= rate && producer.is_some_and(keeps_its_pace) {
            // If the link carries a quarter of what is produced, the follower copies 250 ms of writes in each
            // second, and so falls another 750 ms behind.
            return LinkLoad::Overloaded { lag_per_s_ms: 1000 - 1000 * rate / produced };
        }

        // Count what the follower fetches from all leaders, because a limit that names no peer is shared by
        // all links of its broker, in each direction.
        let fetched: u64 = follower.fetchers.iter().map(|fetcher| fetcher.bytes_per_s).sum();
        if produced.max(fetched) <= rate / HEADROOM { LinkLoad::Light } else { LinkLoad::Unknown }
    }
}

/// Whether the producer keeps its rate even if every write waits for its entire timeout. It skips writes
/// while `MAX_IN_FLIGHT` are pending. With `acks=1`, its writes do not wait for the follower at all.
fn keeps_its_pace(producer: &ProducerConfig) -> bool {
    let waiting_writes = producer.timeout_ms.div_ceil(producer.interval_ms());
    producer.acks == Acks::Leader || waiting_writes < ProducerConfig::MAX_IN_FLIGHT as u64
}

/// Returns the minimum time that a write of the lab's producer waits for a follower behind this link.
pub(crate) fn least_write_ms(link: Link) -> u64 {
    let transmission_ms = link.bytes_per_s.map_or(0, |rate| 1000 * ProducerConfig::BATCH_BYTES / rate);
    link.round_trip_ms + transmission_ms.saturating_sub(BURST_MS)
}
