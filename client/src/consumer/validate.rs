//! The two lookups that a partition may need before it is fetched. `fetcher.rs` starts them.
//!
//! - ListOffsets resolves a start, such as `Earliest`, to an offset.
//! - OffsetForLeaderEpoch validates the position after a leader change (KIP-320). After an unclean election,
//!   the new leader may have other records at offsets that the consumer has already fetched:
//!
//! ```text
//! offset               6  7  8  9
//! epochs as fetched    2  2  2  2     The next fetch would be at 10, and miss the new 8 and 9.
//! at the new leader    2  2  3  3     Epoch 2 ends at 8, so the consumer goes back there.
//! ```

use minikafka_model::{BrokerId, LeaderEpoch, Offset};
use tokio::time::Instant;

use super::decode::PartitionKey;
use super::handler::ResponseHandler;
use super::position::{FetchEvent, Position, Start};
use crate::admin::{EpochEnd, FoundOffset, OffsetSpec, request_epoch_ends, request_offsets};
use crate::connection::Lane;
use crate::error::Error;
use crate::shared::Shared;

/// Whether the position needs validation in this leader epoch. It does not before the first record, or if the
/// broker reports no epochs.
pub(super) fn is_due(position: &Position, leader_epoch: Option<LeaderEpoch>) -> bool {
    position.fetch_epoch.is_some()
        && leader_epoch.is_some()
        && leader_epoch > position.fetch_epoch
        && leader_epoch > position.validated
}

/// A lookup for one partition. `generation` and `request` show later whether its result is still wanted.
#[derive(Debug)]
pub(super) struct Lookup {
    key: PartitionKey,
    generation: u64,
    request: u64,
    leader: BrokerId,
    leader_epoch: Option<LeaderEpoch>,
    /// The start to resolve, or `None` to validate the position.
    start: Option<Start>,
    /// The epoch of the last fetched batch, whose end a validation requests.
    last_epoch: LeaderEpoch,
}

/// The result of a lookup or validation.
#[derive(Debug)]
pub(super) struct LookupResult {
    key: PartitionKey,
    generation: u64,
    request: u64,
    leader_epoch: Option<LeaderEpoch>,
    found: Result<Found, Error>,
}

#[derive(Debug)]
enum Found {
    Start(FoundOffset),
    EpochEnd(EpochEnd),
}

impl Lookup {
    pub(super) fn new(
        key: PartitionKey,
        position: &Position,
        leader: BrokerId,
        leader_epoch: Option<LeaderEpoch>,
    ) -> Lookup {
        Lookup {
            key,
            generation: position.generation,
            request: position.request,
            leader,
            leader_epoch,
            start: position.start,
            last_epoch: position.fetch_epoch.unwrap_or(LeaderEpoch::ZERO),
        }
    }

    pub(super) async fn run(self, shared: &Shared) -> LookupResult {
        let found = self.send_request(shared).await;
        let Lookup { key, generation, request, leader_epoch, .. } = self;
        LookupResult { key, generation, request, leader_epoch, found }
    }

    async fn send_request(&self, shared: &Shared) -> Result<Found, Error> {
        let config = &shared.config;
        let connection = shared.broker(self.leader, Lane::Control).await?;
        let key = (self.key.0.to_string(), self.key.1);
        let omitted = || Error::Protocol {
            address: connection.address().clone(),
            reason: format!("the response omits {}-{}", key.0, key.1),
        };

        let spec = match self.start {
            Some(Start::Earliest) => OffsetSpec::Earliest,
            Some(Start::Latest) => OffsetSpec::Latest,
            Some(Start::Time(time)) => OffsetSpec::Time(time),
            Some(Start::At(offset)) => {
                let found = FoundOffset { offset: Some(offset), timestamp: None, leader_epoch: None };
                return Ok(Found::Start(found));
            }
            None => {
                let requested = [(key.clone(), self.leader_epoch, self.last_epoch)];
                let responses = request_epoch_ends(&connection, &requested, config.request_timeout).await?;
                let (_, end) = responses.into_iter().next().ok_or_else(omitted)?;
                return end.map(Found::EpochEnd);
            }
        };

        let requested = [(key.clone(), spec, self.leader_epoch)];
        let responses =
            request_offsets(&connection, &requested, config.isolation_level, config.request_timeout).await?;
        let (_, offset) = responses.into_iter().next().ok_or_else(omitted)?;
        offset.map(Found::Start)
    }
}

impl ResponseHandler {
    /// Applies a completed lookup or validation.
    pub(super) fn handle_lookup(&self, result: LookupResult) {
        let LookupResult { key, generation, request, leader_epoch, found } = result;
        let mut table = self.positions.table();
        let Some(position) = table.responded(&key, generation, request) else { return };

        let event = match found {
            Ok(Found::Start(found)) => {
                match found.offset {
                    Some(offset) => position.move_to(offset, None),
                    // Every record is older than the timestamp, so start at the end.
                    None => position.start = Some(Start::Latest),
                }
                // What this leader serves needs no check against its own log.
                position.validated = leader_epoch;
                None
            }
            Ok(Found::EpochEnd(end)) => {
                position.validated = leader_epoch;
                self.follow_truncation(&key, position, end).map(FetchEvent::Error)
            }
            Err(error) => {
                tracing::debug!("{}-{}: {error}", key.0, key.1);
                position.retry_at(Instant::now() + self.backoff.pause(0));
                if error.refreshes_metadata() {
                    self.shared.metadata_cache.refresh();
                }
                if error.is_retriable() { None } else { position.recurring_error(error) }
            }
        };

        match event {
            Some(event) => table.push(&key, event),
            // A move discards an unreadable batch. An error that was buffered behind it can now be read.
            None => table.schedule(&key),
        }
    }

    /// If the leader's log lacks fetched records, discards the buffer and fetches again from the position, or
    /// from the divergence if that is lower. Returns an error if the application has got such records, or may
    /// have.
    fn follow_truncation(&self, key: &PartitionKey, position: &mut Position, end: EpochEnd) -> Option<Error> {
        let consumed = position.next.unwrap_or(position.fetch_at);
        let error = |epoch, end_offset| Error::LogTruncation {
            topic: key.0.to_string(),
            partition: key.1.0,
            offset: consumed.0,
            epoch,
            end_offset,
        };

        let (Some(epoch), Some(_)) = (end.epoch, end.end_offset) else {
            // The leader does not know the epoch, so the logs diverge at an unknown offset.
            position.move_to(consumed, None);
            position.reset(self.reset_target());
            return Some(error(-1, -1));
        };

        let divergence = truncated(position, end)?;
        position.move_to(consumed.min(divergence), Some(epoch));
        // A rewind goes to `first_returned`, and must not pass the records that replace the truncated ones.
        position.first_returned = position.first_returned.map(|first| first.min(divergence));

        if consumed > divergence { Some(error(epoch.0, divergence.0)) } else { None }
    }
}

/// Returns the offset at which the leader's log diverges from the fetched data, if any.
fn truncated(position: &Position, end: EpochEnd) -> Option<Offset> {
    let epoch = end.epoch?;
    let end_offset = end.end_offset?;

    // A leader that lacks the requested epoch responds with the latest one before it.
    let lacks_epoch = Some(epoch) < position.fetch_epoch;
    let ends_earlier = end_offset < position.fetch_at;
    (lacks_epoch || ends_earlier).then_some(end_offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(fetch_at: i64, epoch: Option<i32>) -> Position {
        let mut position = Position::default();
        position.move_to(Offset(fetch_at), epoch.map(LeaderEpoch));
        position
    }

    fn end(epoch: i32, offset: i64) -> EpochEnd {
        EpochEnd { epoch: Some(LeaderEpoch(epoch)), end_offset: Some(Offset(offset)) }
    }

    #[test]
    fn a_position_is_checked_once_per_leader_epoch() {
        let mut position = position(10, Some(2));
        assert!(!is_due(&position, Some(LeaderEpoch(2))), "the same leader");
        assert!(!is_due(&position, None), "a broker without epochs");
        assert!(is_due(&position, Some(LeaderEpoch(3))));
        position.validated = Some(LeaderEpoch(3));
        assert!(!is_due(&position, Some(LeaderEpoch(3))));
        assert!(is_due(&position, Some(LeaderEpoch(4))));
    }

    #[test]
    fn a_log_that_ends_earlier_was_truncated() {
        assert_eq!(truncated(&position(10, Some(2)), end(2, 12)), None);
        assert_eq!(truncated(&position(10, Some(2)), end(2, 10)), None, "exactly what was read");
        assert_eq!(truncated(&position(10, Some(2)), end(2, 8)), Some(Offset(8)));
        assert_eq!(truncated(&position(10, Some(2)), end(1, 10)), Some(Offset(10)), "the epoch is gone");
    }
}
