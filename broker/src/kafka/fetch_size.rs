//! Keeps the Fetch responses of a nearby librdkafka consumer small enough for its allocator to reuse their
//! memory.
//!
//! librdkafka allocates one buffer for each response, and glibc maps new pages for every buffer above 32 MiB.
//! On a short link, the resulting page faults cost more than an extra round trip. On a long link they cost
//! less. Much smaller responses would slow an application down, because they leave fewer records in
//! librdkafka's queue when it backs off for a second.

use std::time::{Duration, Instant};

/// The limit on the records in a response to a nearby librdkafka. It leaves 2 MiB of the 32 MiB for the rest
/// of the response.
const NEARBY_MAX_BYTES: i32 = 30 << 20;
/// The longest round trip at which a client counts as nearby.
const MAX_NEARBY_ROUND_TRIP: Duration = Duration::from_millis(4);

/// What is known about the link to a librdkafka client.
///
/// librdkafka sends nothing until it has the ApiVersions response, so the time until its next request is at
/// least a round trip, also through a proxy. Some other clients do not wait, and would always seem to be
/// nearby.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum LibrdkafkaLink {
    /// Another client, or one that may be far away.
    #[default]
    Unknown,
    /// A librdkafka whose ApiVersions request was handled at `since`. Its next request has not arrived yet.
    Measuring { since: Instant },
    /// A librdkafka within [`MAX_NEARBY_ROUND_TRIP`].
    Nearby,
}

impl LibrdkafkaLink {
    /// The state after the ApiVersions request of a client with this software name.
    pub(super) fn after_api_versions(software: &str, now: Instant) -> LibrdkafkaLink {
        let is_librdkafka = software.contains("rdkafka") || software.starts_with("confluent-kafka-");
        if is_librdkafka { LibrdkafkaLink::Measuring { since: now } } else { LibrdkafkaLink::Unknown }
    }

    /// Notes that a request has arrived. `now` is called only if this request ends the measurement.
    pub(super) fn request_arrived(&mut self, now: impl FnOnce() -> Instant) {
        if let LibrdkafkaLink::Measuring { since } = *self {
            let is_nearby = now().duration_since(since) <= MAX_NEARBY_ROUND_TRIP;
            *self = if is_nearby { LibrdkafkaLink::Nearby } else { LibrdkafkaLink::Unknown };
        }
    }

    /// Returns the `max_bytes` to use in place of the `requested` value. `needed` returns the size that the
    /// fetch's `min_bytes` and per-partition limits require. A fetch that needs more than
    /// [`NEARBY_MAX_BYTES`] is not shortened.
    pub(super) fn max_bytes(self, requested: i32, needed: impl FnOnce() -> i32) -> i32 {
        let may_shorten = self == LibrdkafkaLink::Nearby && requested > NEARBY_MAX_BYTES;
        if may_shorten && needed() <= NEARBY_MAX_BYTES { NEARBY_MAX_BYTES } else { requested }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: i32 = 1 << 20;

    fn link(software: &str, round_trip_ms: u64) -> LibrdkafkaLink {
        let start = Instant::now();
        let mut link = LibrdkafkaLink::after_api_versions(software, start);
        link.request_arrived(|| start + Duration::from_millis(round_trip_ms));
        // Later requests need not wait for a response, and prove nothing.
        link.request_arrived(|| start);
        link
    }

    #[test]
    fn only_a_nearby_librdkafka_gets_smaller_responses() {
        for (software, round_trip_ms, expected_mib) in [
            ("librdkafka", 1, 30),
            ("confluent-kafka-python", 4, 30),
            ("librdkafka", 5, 50),
            ("sarama", 0, 50),
            ("apache-kafka-java", 1, 50),
        ] {
            let max_bytes = link(software, round_trip_ms).max_bytes(50 * MIB, || MIB);
            assert_eq!(max_bytes, expected_mib * MIB, "{software}, {round_trip_ms} ms");
        }
    }

    #[test]
    fn the_other_limits_of_a_fetch_keep_their_effect() {
        assert_eq!(link("librdkafka", 1).max_bytes(MIB, || MIB), MIB);
        assert_eq!(link("librdkafka", 1).max_bytes(50 * MIB, || 31 * MIB), 50 * MIB);
    }
}
