//! Allocates blocks of producer ids to brokers (KIP-730).

use minikafka_metadata::Record;
use minikafka_model::{ErrorCode, ProducerId, WallMs};

use crate::command::BrokerIdentity;
use crate::draft::Draft;
use crate::event::ControlEvent;
use crate::response::{Refusal, Response};

/// How many ids a broker gets at once.
pub const PRODUCER_ID_BLOCK: u32 = 1000;

/// The time from which [`first_id_by_clock`] counts: 2025-01-01. At one block of ids per millisecond since
/// then, ids stay below 2^53, and therefore exact as JSON numbers, for 285 years.
const CLOCK_ORIGIN: WallMs = WallMs(1_735_689_600_000);

/// The lowest producer id that a controller may allocate, unless it has been active since the cluster began.
///
/// The controller's metadata may have been restored from an old copy, while all brokers that know of later
/// ids are down. The clock is then the only thing that has not gone back.
pub(crate) fn first_id_by_clock(now: WallMs) -> ProducerId {
    let elapsed_ms = now.0.saturating_sub(CLOCK_ORIGIN.0);
    ProducerId(elapsed_ms.saturating_mul(PRODUCER_ID_BLOCK.into()))
}

impl Draft<'_> {
    /// Gives a broker the next block of ids, and records where the block after it starts.
    pub(crate) fn allocate_producer_ids(&mut self, from: BrokerIdentity) -> Response {
        if let Err(refusal) = self.check_identity(from) {
            return Response::Refused(refusal);
        }

        let first = self.image.next_producer_id().max(self.min_producer_id);
        let Some(next) = first.0.checked_add(i64::from(PRODUCER_ID_BLOCK)) else {
            return Response::Refused(Refusal::new(
                ErrorCode::UnknownServerError,
                "producer ids are exhausted",
            ));
        };

        self.put(Record::ProducerIds { broker: from.broker, epoch: from.epoch, next: ProducerId(next) });
        debug_assert_eq!(
            self.image.next_producer_id().0 - first.0,
            i64::from(PRODUCER_ID_BLOCK),
            "the metadata records every producer id that a broker receives as used"
        );

        self.emit(ControlEvent::ProducerIds { broker: from.broker, first, count: PRODUCER_ID_BLOCK });
        Response::ProducerIds { first, count: PRODUCER_ID_BLOCK }
    }
}
