//! Resolves start offsets and validates positions against a new leader's log (KIP-320).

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

/// One partition to look up or to check.
#[derive(Debug)]
pub(super) struct Job {
    place: PartitionKey,
    generation: u64,
    request: u64,
    leader: BrokerId,
    leader_epoch: Option<LeaderEpoch>,
    start: Option<Start>,
    last_epoch: LeaderEpoch,
}

/// The result of a lookup or validation.
#[derive(Debug)]
pub(super) struct Checked {
    place: PartitionKey,
    generation: u64,
    request: u64,
    leader_epoch: Option<LeaderEpoch>,
    found: Result<Found, Error>,
}

#[derive(Debug)]
enum Found {
    Start(FoundOffset),
    End(EpochEnd),
}

impl Job {
    pub(super) fn new(
        place: PartitionKey,
        position: &Position,
        leader: BrokerId,
        leader_epoch: Option<LeaderEpoch>,
    ) -> Job {
        Job {
            place,
            generation: position.generation,
            request: position.request,
            leader,
            leader_epoch,
            start: position.start,
            last_epoch: position.fetch_epoch.unwrap_or(LeaderEpoch::ZERO),
        }
    }

    pub(super) async fn run(self, shared: &Shared) -> Checked {
        let found = self.send_request(shared).await;
        let Job { place, generation, request, leader_epoch, .. } = self;
        Checked { place, generation, request, leader_epoch, found }
    }

    async fn send_request(&self, shared: &Shared) -> Result<Found, Error> {
        let config = &shared.config;
        let connection = shared.broker(self.leader, Lane::Control).await?;
        let place = (self.place.0.to_string(), self.place.1);
        let nothing = || Error::Protocol {
            address: connection.address().clone(),
            reason: format!("the response omits {}-{}", place.0, place.1),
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
                let requested = [(place.clone(), self.leader_epoch, self.last_epoch)];
                let responses = request_epoch_ends(&connection, &requested, config.request_timeout).await?;
                return responses.into_iter().next().ok_or_else(nothing)?.1.map(Found::End);
            }
        };
        let requested = [(place.clone(), spec, self.leader_epoch)];
        let responses =
            request_offsets(&connection, &requested, config.isolation_level, config.request_timeout).await?;
        responses.into_iter().next().ok_or_else(nothing)?.1.map(Found::Start)
    }
}

impl ResponseHandler {
    /// Applies a completed lookup or validation.
    pub(super) fn checked(&self, checked: Checked) {
        let Checked { place, generation, request, leader_epoch, found } = checked;
        let mut table = self.positions.table();
        let Some(position) = table.responded(&place, generation, request) else { return };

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
            Ok(Found::End(end)) => {
                position.validated = leader_epoch;
                self.follow_truncation(&place, position, end).map(FetchEvent::Error)
            }
            Err(error) => {
                tracing::debug!("{}-{}: {error}", place.0, place.1);
                position.retry_at(Instant::now() + self.backoff.pause(0));
                if error.refreshes_metadata() {
                    self.shared.metadata_cache.refresh();
                }
                if error.is_retriable() { None } else { position.recurring(error) }
            }
        };

        match event {
            Some(event) => table.push(&place, event),
            // A move may have ended a stop, behind which an error waits.
            None => table.schedule(&place),
        }
    }

    /// Discards what the leader's log lacks. Returns an error if that includes consumed records.
    fn follow_truncation(
        &self,
        place: &PartitionKey,
        position: &mut Position,
        end: EpochEnd,
    ) -> Option<Error> {
        let consumed = position.next.unwrap_or(position.fetch_at);
        let error = |epoch, end_offset| Error::LogTruncation {
            topic: place.0.to_string(),
            partition: place.1.0,
            offset: consumed.0,
            epoch,
            end_offset,
        };

        let (Some(epoch), Some(_)) = (end.epoch, end.end_offset) else {
            // The leader does not know the epoch, so the logs diverge at an unknown offset.
            position.move_to(consumed, None);
            position.reset(self.reset());
            return Some(error(-1, -1));
        };

        let divergence = truncated(position, end)?;
        position.move_to(consumed.min(divergence), Some(epoch));
        position.first_returned = position.first_returned.map(|first| first.min(divergence));
        (consumed > divergence).then(|| error(epoch.0, divergence.0))
    }
}

/// Returns the offset at which the leader's log diverges from the fetched data, if any.
fn truncated(position: &Position, end: EpochEnd) -> Option<Offset> {
    let (epoch, offset) = (end.epoch?, end.end_offset?);
    (Some(epoch) < position.fetch_epoch || offset < position.fetch_at).then_some(offset)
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
