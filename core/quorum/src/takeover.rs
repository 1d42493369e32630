//! Decides when a standby controller replaces an active one that the brokers cannot reach. Otherwise:
//!
//! 1. The brokers lose their route to the active controller, which keeps its quorum.
//! 2. It fences them all, and the standby controllers pass that on.
//! 3. Every leader resigns, although clients and followers reach it.
//!
//! The active controller cannot tell this from the death of all brokers. A standby can, because the brokers
//! report the unreachable controller to it.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::{BrokerId, Mono, Term};

/// Each standby waits this much longer than the one before it, so that they do not split the vote.
const STAGGER: Duration = Duration::from_millis(200);
/// How long a report counts. A broker repeats its report several times within this period.
const REPORT_LIFETIME: Duration = Duration::from_secs(4);

/// The brokers that have reported the leader of one term as unreachable.
#[derive(Debug, Default)]
pub(crate) struct Takeover {
    /// The term of the reports; `None` before the first.
    term: Option<Term>,
    /// The time of each broker's latest report.
    reports: BTreeMap<BrokerId, Mono>,
    /// Since when the reporters have outnumbered the other unfenced brokers.
    justified_since: Option<Mono>,
}

impl Takeover {
    /// Adds a report. The count and the wait start again in a new term, or if all earlier reports have
    /// expired.
    pub(crate) fn record(&mut self, now: Mono, term: Term, broker: BrokerId) {
        self.reports.retain(|_, reported_at| now.since(*reported_at) < REPORT_LIFETIME);
        if self.term != Some(term) || self.reports.is_empty() {
            *self = Takeover { term: Some(term), ..Takeover::default() };
        }
        self.reports.insert(broker, now);
    }

    /// Whether to campaign now. `rank` counts the standby controllers with a lower id.
    ///
    /// The reporters must outnumber the other unfenced brokers, which might be unable to reach this
    /// controller. Otherwise the leadership could move back and forth.
    pub(crate) fn is_due(&mut self, now: Mono, unfenced: impl Iterator<Item = BrokerId>, rank: u32) -> bool {
        let served = unfenced.filter(|id| !self.reports.contains_key(id)).count();
        if self.reports.len() <= served {
            self.justified_since = None;
            return false;
        }

        let justified_since = *self.justified_since.get_or_insert(now);
        now.since(justified_since) >= STAGGER * rank
    }

    /// The ids of the brokers that have reported, in ascending order.
    pub(crate) fn reporters(&self) -> Vec<i32> {
        self.reports.keys().map(|id| id.0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each report is a time in milliseconds, a term and a broker. Returns the decision after the last.
    fn is_due(unfenced: &[i32], rank: u32, reports: &[(u64, i32, i32)]) -> bool {
        let mut takeover = Takeover::default();
        reports.iter().fold(false, |_, &(ms, term, broker)| {
            takeover.record(Mono(ms * 1000), Term(term), BrokerId(broker));
            takeover.is_due(Mono(ms * 1000), unfenced.iter().copied().map(BrokerId), rank)
        })
    }

    #[test]
    fn the_reporters_must_outnumber_the_other_unfenced_brokers() {
        assert!(is_due(&[1, 2, 3], 0, &[(0, 1, 1), (0, 1, 2)]));
        assert!(!is_due(&[1, 2, 3], 0, &[(0, 1, 1), (9, 1, 1)]));
        assert!(!is_due(&[2], 0, &[(0, 1, 1)]));
        assert!(is_due(&[], 0, &[(0, 1, 1)]));
    }

    #[test]
    fn reports_end_with_their_term_and_with_age() {
        assert!(!is_due(&[1, 2, 3], 0, &[(0, 1, 1), (0, 2, 2)]));
        assert!(!is_due(&[1, 2, 3], 0, &[(0, 1, 1), (4000, 1, 2)]));
    }

    #[test]
    fn the_second_standby_waits_for_the_first() {
        assert!(!is_due(&[1], 1, &[(0, 1, 1), (199, 1, 1)]));
        assert!(is_due(&[1], 1, &[(0, 1, 1), (200, 1, 1)]));
        assert!(!is_due(&[1], 1, &[(0, 1, 1), (9000, 1, 1)]));
    }
}
