//! Chooses how many bytes a fetch asks for.
//!
//! One fetch is in flight for each broker, so a link with a long round trip needs large responses to stay
//! busy. With a short round trip, large responses are slower: glibc maps new memory for each allocation above
//! 32 MiB, and every page faults. Reusing such buffers would keep them in memory while the consumer is idle.

use std::time::Duration;

use crate::config::ClientConfig;

/// The size of a fetch when the round trip takes about a millisecond or less.
const MIN_BYTES: usize = 8 << 20;
/// How many bytes to request for each microsecond of round trip. At 1 GB/s, a response then takes eight times
/// as long as the round trip before it, so the link is rarely idle.
const BYTES_PER_MICROSECOND: usize = 8 << 10;

/// The `max_bytes` of a fetch over a connection with this round-trip time.
pub(super) fn max_bytes(config: &ClientConfig, round_trip: Duration) -> usize {
    let microseconds = usize::try_from(round_trip.as_micros()).unwrap_or(usize::MAX);
    let for_link = microseconds.saturating_mul(BYTES_PER_MICROSECOND).max(MIN_BYTES);
    // A response must be able to reach `fetch.min.bytes`, and to hold a partition's full share.
    let for_settings = config.fetch_min_bytes.saturating_add(config.max_partition_fetch_bytes);
    for_link.max(for_settings).min(config.fetch_max_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const NEAR: Duration = Duration::from_micros(200);

    #[test]
    fn the_size_grows_with_the_round_trip_up_to_the_setting() {
        let config = ClientConfig::default();
        assert_eq!(max_bytes(&config, NEAR), MIN_BYTES);
        assert_eq!(max_bytes(&config, Duration::from_micros(2048)), 16 * MIB);
        assert_eq!(max_bytes(&config, Duration::from_millis(20)), 50 * MIB);
        assert_eq!(max_bytes(&config, Duration::MAX), 50 * MIB);
    }

    #[test]
    fn the_other_fetch_settings_keep_their_effect() {
        let near = |config| max_bytes(&config, NEAR);
        let default = ClientConfig::default;
        assert_eq!(near(ClientConfig { fetch_max_bytes: 1000, ..default() }), 1000);
        assert_eq!(near(ClientConfig { fetch_min_bytes: 20 * MIB, ..default() }), 21 * MIB);
        assert!(near(ClientConfig { max_partition_fetch_bytes: 30 * MIB, ..default() }) >= 30 * MIB);
    }
}
