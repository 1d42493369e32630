//! Recognizes a snapshot of another history. Its sender cannot, because it sends a snapshot only when it no longer
//! has the receiver's last entry.

use crate::image::Image;

/// Evidence that `new` is not a later state of `old`, as the predicate of a sentence about `new`.
pub fn contradiction(old: &Image, new: &Image) -> Option<String> {
    if new.offset() < old.offset() || new.next_producer_id() < old.next_producer_id() {
        return Some("is older".to_owned());
    }
    // A broker epoch is the offset of the registration, so `old` has seen every epoch up to its own offset.
    for (id, broker) in new.brokers() {
        let known = old
            .broker(*id)
            .is_some_and(|it| (it.epoch, it.incarnation) == (broker.epoch, broker.incarnation));
        if !known && Some(broker.registered_at()) <= old.offset() {
            return Some(format!("has another registration of broker {id}"));
        }
    }
    let (at, _) = old.partitions().find(|(at, before)| match new.partition(*at) {
        Some(after) => after.partition_epoch < before.partition_epoch,
        None => new.topic(at.topic).is_some(),
    })?;
    Some(format!("has an older state of partition {}-{}", old.topic_name(at.topic)?, at.partition))
}
