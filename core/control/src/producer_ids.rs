//! Allocates blocks of producer ids to brokers (KIP-730).

use minikafka_metadata::Record;
use minikafka_model::{ErrorCode, ProducerId};

use crate::command::BrokerIdentity;
use crate::draft::Draft;
use crate::event::ControlEvent;
use crate::response::{Refusal, Response};

/// How many ids a broker gets at once.
pub const PRODUCER_ID_BLOCK: u32 = 1000;

impl Draft<'_> {
    pub(crate) fn allocate_producer_ids(&mut self, from: BrokerIdentity) -> Response {
        if let Err(refusal) = self.check_identity(from) {
            return Response::Refused(refusal);
        }
        let first = self.image.next_producer_id();
        let Some(next) = first.0.checked_add(i64::from(PRODUCER_ID_BLOCK)) else {
            return Response::Refused(Refusal::new(
                ErrorCode::UnknownServerError,
                "producer ids are exhausted",
            ));
        };
        self.put(Record::ProducerIds { broker: from.broker, epoch: from.epoch, next: ProducerId(next) });
        self.emit(ControlEvent::ProducerIds { broker: from.broker, first, count: PRODUCER_ID_BLOCK });
        Response::ProducerIds { first, count: PRODUCER_ID_BLOCK }
    }
}
