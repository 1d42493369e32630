//! Reads a replica as a `read_committed` consumer does.

use std::collections::BTreeSet;

use minikafka_history::TransactionalRecord;
use minikafka_model::Offset;
use minikafka_model::batch::{BatchHeader, Marker, Records, split_batches};
use minikafka_replication::{ConsumerFetch, ConsumerFetchResult, Isolation, ReadLimit, Replica};
use minikafka_storage::LogError;

/// The group in which a transactional producer commits the numbers of its transactions.
pub(crate) fn group_of(producer: u16) -> String {
    format!("transactional-{producer}")
}

/// Adds the visible records of one fetch, and returns the next position unless nothing can be read.
pub(crate) fn fetch(
    replica: &Replica,
    position: Offset,
    visible: &mut Vec<(Offset, TransactionalRecord)>,
) -> Result<Option<Offset>, LogError> {
    const VALID: &str = "a log serves valid batches";
    let limit = ReadLimit { max_bytes: 2000, at_least_one: true };
    let request =
        ConsumerFetch { leader_epoch: None, position, last_epoch: None, follower_may_serve: true, limit };
    let ConsumerFetchResult::Read { plan, .. } = replica.consumer_fetch(&request, Isolation::ReadCommitted)
    else {
        return Ok(None);
    };
    let ((read, mut aborted), mut skipped) = (plan.run(Isolation::ReadCommitted, None)?, BTreeSet::new());
    for batch in read.batches.into_iter().flat_map(split_batches).map(|it| it.expect(VALID)) {
        let header = BatchHeader::parse(&batch).expect(VALID);
        skipped.extend(
            aborted.extract_if(.., |it| it.first_offset <= header.last_offset()).map(|it| Some(it.producer)),
        );
        if Marker::parse(&batch).is_some_and(|marker| !marker.commit) {
            skipped.remove(&header.producer_id);
        } else if !header.is_control() && !skipped.contains(&header.producer_id) {
            let records = Records::of(&batch).expect(VALID).map(|it| it.expect(VALID));
            visible.extend(
                records.map(|it| (it.offset, TransactionalRecord::from_bytes(&it.value.expect(VALID)))),
            );
        }
    }
    Ok(read.end)
}
