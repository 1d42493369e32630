//! The states of a record in a share group, and the events that lead from one to the next.
//!
//! ```text
//!             --- Acquire -->            --- Settle, or Release at the delivery limit -->
//!   Available                  Acquired                                                    Settled
//!       |     <-- Release ---   (Renew)                                                       ^
//!       +------------------------------------- Archive ---------------------------------------+
//! ```

use std::sync::Arc;

use minikafka_model::Mono;

/// Where one record stands in a share group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RecordState {
    /// A fetch may acquire the record.
    Available(Deliveries),
    /// One member holds the record. The deliveries include the present one.
    Acquired(Deliveries, Lock),
    /// Accepted, rejected or archived. It is not delivered again.
    Settled,
}

/// A member's exclusive right to acknowledge a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) member: Arc<str>,
    pub(super) expires: Mono,
}

/// The deliveries that a record has had.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Deliveries {
    pub(super) count: i16,
    /// The number of records in the range in which it was first delivered.
    pub(super) first_size: i64,
}

/// Something that happens to a record. Its *holder* is the member that has acquired it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event<'a> {
    /// A fetch takes the record.
    Acquire(&'a Lock),
    /// Its holder needs more time.
    Renew { expires: Mono },
    /// Its holder gives it back or leaves, or the lock expires.
    Release { delivery_limit: i16 },
    /// Its holder accepts it, rejects it or reports a gap.
    Settle,
    /// The log has nothing to deliver at the offset.
    Archive,
}

impl RecordState {
    /// The state after `event`, or `None` if this state does not allow it.
    pub(super) fn after(&self, event: Event) -> Option<RecordState> {
        use RecordState::{Acquired, Available, Settled};
        match (self, event) {
            (Available(deliveries), Event::Acquire(lock)) => Some(Acquired(deliveries.next(), lock.clone())),
            (Available(_), Event::Archive) => Some(Settled),
            (Available(_), Event::Renew { .. } | Event::Release { .. } | Event::Settle) => None,
            (Acquired(deliveries, lock), Event::Renew { expires }) => {
                Some(Acquired(*deliveries, Lock { member: Arc::clone(&lock.member), expires }))
            }
            (Acquired(deliveries, _), Event::Release { delivery_limit }) => {
                Some(if deliveries.count >= delivery_limit { Settled } else { Available(*deliveries) })
            }
            (Acquired(..), Event::Settle) => Some(Settled),
            (Acquired(..), Event::Acquire(_) | Event::Archive) => None,
            (Settled, _) => None,
        }
    }

    pub(super) fn is_available(&self) -> bool {
        matches!(self, RecordState::Available(_))
    }

    pub(super) fn lock(&self) -> Option<&Lock> {
        match self {
            RecordState::Acquired(_, lock) => Some(lock),
            RecordState::Available(_) | RecordState::Settled => None,
        }
    }

    /// Returns the delivery count to store. It excludes a delivery in progress, which a failover forgets.
    pub(super) fn stored_count(&self) -> i16 {
        match self {
            RecordState::Available(deliveries) => deliveries.count,
            RecordState::Acquired(deliveries, _) => deliveries.count - 1,
            RecordState::Settled => 0,
        }
    }
}

impl Deliveries {
    /// Counts one more delivery.
    pub(super) fn next(self) -> Deliveries {
        Deliveries { count: self.count.saturating_add(1), ..self }
    }

    /// The most records that the next delivery may have, or `None` if the record has not failed often enough
    /// to be suspected of crashing its consumers.
    ///
    /// From half of the limit on, each delivery has half as many records, and the last has one. With a limit
    /// of 5 and 100 records at first, the deliveries have 100, 100, 100, 50 and 1 records. Without this rule:
    ///
    /// 1. A member acquires records 0 to 99. Record 7 crashes it, and all the locks expire.
    /// 2. The same happens to each member that acquires them next.
    /// 3. All reach the delivery limit together, and 99 good records are archived.
    pub(super) fn reduced_size(self, delivery_limit: i16) -> Option<i64> {
        // Half of the limit, rounded up. A single failed delivery never makes a record suspect.
        let suspicious_from = ((delivery_limit + 1) / 2).max(2);
        if self.count < suspicious_from {
            return None;
        }

        let is_last = self.next().count >= delivery_limit;
        let halvings = self.count - suspicious_from + 1;
        Some(if is_last { 1 } else { (self.first_size >> halvings).max(1) })
    }
}

#[cfg(test)]
mod tests {
    use super::RecordState::{Acquired, Available, Settled};
    use super::*;

    #[test]
    fn each_event_is_allowed_in_one_state() {
        let lock = |member: &str, expires| Lock { member: member.into(), expires: Mono(expires) };
        let twice = Deliveries { count: 2, first_size: 8 };
        let thrice = Deliveries { count: 3, first_size: 8 };
        let other = lock("b", 20);
        // The event, and what it makes of an available and of an acquired record.
        let cases = [
            (Event::Acquire(&other), Some(Acquired(thrice, other.clone())), None),
            (Event::Archive, Some(Settled), None),
            (Event::Renew { expires: Mono(30) }, None, Some(Acquired(twice, lock("a", 30)))),
            (Event::Release { delivery_limit: 3 }, None, Some(Available(twice))),
            (Event::Release { delivery_limit: 2 }, None, Some(Settled)),
            (Event::Release { delivery_limit: 1 }, None, Some(Settled)),
            (Event::Settle, None, Some(Settled)),
        ];
        for (event, from_available, from_acquired) in cases {
            assert_eq!(Available(twice).after(event), from_available, "{event:?}");
            assert_eq!(Acquired(twice, lock("a", 10)).after(event), from_acquired, "{event:?}");
            assert_eq!(Settled.after(event), None, "{event:?}");
        }
    }

    #[test]
    fn deliveries_shrink_from_half_of_the_limit_on() {
        // The limit, the deliveries so far, the size of the first, and that of the next.
        let cases = [
            (5, 2, 100, None),
            (5, 3, 100, Some(50)),
            (5, 4, 100, Some(1)),
            (10, 4, 100, None),
            (10, 5, 100, Some(50)),
            (10, 8, 100, Some(6)),
            (10, 8, 3, Some(1)),
            (2, 1, 100, None),
            (2, 7, 100, Some(1)),
        ];
        for (limit, count, first_size, expected) in cases {
            let deliveries = Deliveries { count, first_size };
            assert_eq!(deliveries.reduced_size(limit), expected, "{deliveries:?}, limit {limit}");
        }
    }
}
