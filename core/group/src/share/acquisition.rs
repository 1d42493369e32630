//! Decides how many of the available records one ShareFetch request acquires.
//!
//! `window.rs` offers the available records in offset order, and the fetch's [`Budget`] grants or refuses
//! each [`Offer`]. A *suspect* is a record that has been delivered so often that it may be what crashes its
//! consumers. Suspects are *isolated*: they are delivered in small numbers, and apart from other records.

use std::ops::Range;

use bytes::Bytes;
use minikafka_model::Offset;
use minikafka_wire::share_fetch::AcquiredRecords;

/// How much one fetch may acquire.
#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    /// The most records to acquire.
    pub max_records: i64,
    /// Whether `max_records` is a strict limit. Otherwise the fetch takes the rest of the batch in which it
    /// reaches the limit.
    pub is_exact: bool,
    /// The preferred size of each acquired range.
    pub batch_size: i64,
    /// Whether the fetch has acquired records of another partition.
    pub has_records: bool,
}

/// The records that a fetch has locked.
#[derive(Debug, Default)]
pub struct Acquisition {
    /// The records' offsets and delivery counts, in ascending order.
    pub ranges: Vec<AcquiredRecords>,
    /// The batches that hold the records.
    pub batches: Vec<Bytes>,
    /// The number of records.
    pub count: i64,
    /// Whether the records are suspected of crashing their consumers, so that the fetch must not acquire
    /// records of further partitions.
    pub is_isolated: bool,
}

impl Acquisition {
    /// Adds locked offsets. They continue the last range if that is adjacent, has the same delivery count and
    /// is smaller than `batch_size`.
    pub(super) fn add(&mut self, offsets: Range<Offset>, delivery_count: i16, batch_size: i64) {
        self.count += offsets.end.since(offsets.start);

        let first_offset = offsets.start.0;
        let last_offset = offsets.end.0 - 1;
        if let Some(last) = self.ranges.last_mut()
            && last.last_offset + 1 == first_offset
            && last.delivery_count == delivery_count
            && first_offset - last.first_offset < batch_size
        {
            last.last_offset = last_offset;
        } else {
            self.ranges.push(AcquiredRecords { first_offset, last_offset, delivery_count });
        }
    }
}

/// Consecutive available records of one batch that have been delivered equally often.
#[derive(Debug, Clone, Copy)]
pub(super) struct Offer {
    pub(super) records: i64,
    /// The delivery count that these records would get.
    pub(super) delivery_count: i16,
    /// The most records that one fetch may take, if these records are suspects. Otherwise `None`.
    pub(super) reduced_size: Option<i64>,
}

/// What a fetch holds so far, in any partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Holding {
    Nothing,
    Ordinary,
    Suspects { delivery_count: i16 },
}

/// What a fetch may still acquire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Budget {
    holding: Holding,
    /// The number of records left. It is negative after rounding up to the end of a batch.
    left: i64,
}

/// The decision on an offer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Grant {
    /// The fetch takes the first `records` of the offer, and at least one. `rest` is its remaining budget.
    Take { records: i64, rest: Budget },
    /// The fetch takes neither these records nor later ones.
    Stop,
}

impl Budget {
    pub(super) fn new(limits: FetchLimits) -> Budget {
        let holding = if limits.has_records { Holding::Ordinary } else { Holding::Nothing };
        Budget { holding, left: limits.max_records }
    }

    /// Decides how many records of an offer the fetch takes. `is_exact` is [`FetchLimits::is_exact`].
    ///
    /// Suspects share a fetch only with records of the same delivery count, because a crash of the consumer
    /// counts against every record that it holds. For the same reason their number is never rounded up.
    pub(super) fn grant(self, offer: Offer, is_exact: bool) -> Grant {
        let suspects = Holding::Suspects { delivery_count: offer.delivery_count };
        let budget = match (self.holding, offer.reduced_size) {
            (Holding::Nothing | Holding::Ordinary, None) => Budget { holding: Holding::Ordinary, ..self },
            // The fetch begins with suspects, so their reduced size becomes the budget. A smaller
            // `max_records` still applies if it is a strict limit.
            (Holding::Nothing, Some(size)) => {
                Budget { holding: suspects, left: if is_exact { self.left.min(size) } else { size } }
            }
            // More suspects with the same delivery count share the remaining budget.
            (Holding::Suspects { .. }, _) if self.holding == suspects => self,
            // Anything else would mix suspects with other records.
            (Holding::Suspects { .. }, _) | (Holding::Ordinary, Some(_)) => return Grant::Stop,
        };

        let rounds_up = !is_exact && !budget.is_isolated();
        let records = if rounds_up { offer.records } else { offer.records.min(budget.left) };
        if records <= 0 {
            return Grant::Stop;
        }
        Grant::Take { records, rest: Budget { left: budget.left - records, ..budget } }
    }

    /// The budget after [`Grant::Stop`].
    pub(super) fn spent(self) -> Budget {
        Budget { left: 0, ..self }
    }

    /// Whether the fetch may not begin another batch.
    pub(super) fn is_spent(self) -> bool {
        self.left <= 0
    }

    /// Whether the fetch holds suspects.
    pub(super) fn is_isolated(self) -> bool {
        matches!(self.holding, Holding::Suspects { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::Grant::Stop;
    use super::Holding::{Nothing, Ordinary};
    use super::*;

    #[test]
    fn a_fetch_keeps_to_its_budget_and_isolates_suspects() {
        const EXACT: bool = true;
        const ROUNDED: bool = false;
        let fresh = Offer { records: 10, delivery_count: 1, reduced_size: None };
        let failing = Offer { records: 10, delivery_count: 4, reduced_size: Some(5) };
        let suspects = |delivery_count| Holding::Suspects { delivery_count };
        let take = |records, holding, left| Grant::Take { records, rest: Budget { holding, left } };
        let cases = [
            ("all fit", Nothing, 30, fresh, EXACT, take(10, Ordinary, 20)),
            ("cut at the limit", Nothing, 3, fresh, EXACT, take(3, Ordinary, 0)),
            ("at the limit", Ordinary, 0, fresh, EXACT, Stop),
            ("rounded up", Nothing, 3, fresh, ROUNDED, take(10, Ordinary, -7)),
            ("the rest of a batch", Ordinary, -7, fresh, ROUNDED, take(10, Ordinary, -17)),
            ("reduced", Nothing, 30, failing, EXACT, take(5, suspects(4), 0)),
            ("reduced and cut", Nothing, 3, failing, EXACT, take(3, suspects(4), 0)),
            ("reduced instead of cut", Nothing, 3, failing, ROUNDED, take(5, suspects(4), 0)),
            ("suspects after others", Ordinary, 30, failing, ROUNDED, Stop),
            ("others after suspects", suspects(4), 2, fresh, ROUNDED, Stop),
            ("the same count", suspects(4), 2, failing, ROUNDED, take(2, suspects(4), 0)),
            ("another count", suspects(5), 2, failing, ROUNDED, Stop),
            ("enough suspects", suspects(4), 0, failing, ROUNDED, Stop),
        ];
        for (name, holding, left, offer, is_exact, expected) in cases {
            assert_eq!(Budget { holding, left }.grant(offer, is_exact), expected, "{name}");
        }
    }
}
