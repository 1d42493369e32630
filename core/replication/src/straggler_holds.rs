//! Keeps a straggler, a follower that has delayed writes, out of the ISR for a while. That time is a *hold*.
//!
//! A follower that pauses repeatedly catches up between its pauses. Without a hold, it would rejoin just in
//! time to delay the next writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_model::{BrokerId, Mono};

/// The length of a follower's first hold.
const FIRST_HOLD: Duration = Duration::from_secs(5);
/// The limit up to which repeated holds double.
const LONGEST_HOLD: Duration = Duration::from_secs(30);
/// A follower that has delayed no write for this long after a hold starts again with [`FIRST_HOLD`].
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// The holds of one partition. They exist only in the leader's memory: the controller does not know of them.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    /// The current or last hold of each follower.
    by_follower: BTreeMap<BrokerId, Hold>,
    /// Before this time nobody is held, because a broker is about to stop.
    suspended_until: Option<Mono>,
}

#[derive(Debug)]
struct Hold {
    length: Duration,
    /// When the hold ends, or has ended.
    until: Mono,
    stage: Stage,
}

/// How far a straggler has come on its way back into the ISR.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Held,
    /// The follower may join, but is not in the ISR yet.
    Released,
    Rejoined,
}

impl Holds {
    /// Holds a follower, and returns for how long. `None` if it is held already.
    ///
    /// A hold that soon follows another is twice as long, up to [`LONGEST_HOLD`].
    pub(crate) fn begin(&mut self, now: Mono, follower: BrokerId) -> Option<Duration> {
        let length = match self.by_follower.get(&follower) {
            Some(hold) if hold.stage == Stage::Held => return None,
            Some(last) if now.since(last.until) < FORGOTTEN_AFTER => (last.length * 2).min(LONGEST_HOLD),
            _ => FIRST_HOLD,
        };
        self.by_follower.insert(follower, Hold { length, until: now.after(length), stage: Stage::Held });
        Some(length)
    }

    /// Releases a follower. Its entry stays, because it decides the length of the next hold.
    pub(crate) fn end(&mut self, now: Mono, follower: BrokerId) {
        if let Some(hold) = self.by_follower.get_mut(&follower) {
            hold.until = now;
            hold.stage = Stage::Released;
        }
    }

    /// Whether the follower is held. A hold lasts until [`Holds::end`], even if its time has passed.
    pub(crate) fn contains(&self, follower: BrokerId) -> bool {
        self.by_follower.get(&follower).is_some_and(|hold| hold.stage == Stage::Held)
    }

    /// The held followers, each with the end of its hold.
    pub(crate) fn current(&self) -> Vec<(BrokerId, Mono)> {
        self.by_follower
            .iter()
            .filter(|(_, hold)| hold.stage == Stage::Held)
            .map(|(id, hold)| (*id, hold.until))
            .collect()
    }

    /// The followers that are held, or have not rejoined since.
    pub(crate) fn absent(&self) -> impl Iterator<Item = BrokerId> {
        self.by_follower.iter().filter(|(_, hold)| hold.stage != Stage::Rejoined).map(|(id, _)| *id)
    }

    /// Notes which released followers are in this committed ISR.
    pub(crate) fn record_isr(&mut self, isr: &BTreeSet<BrokerId>) {
        for (follower, hold) in &mut self.by_follower {
            if hold.stage == Stage::Released && isr.contains(follower) {
                hold.stage = Stage::Rejoined;
            }
        }
    }

    /// Suspends the straggler rule for a planned stop, until [`Holds::maybe_resume`] finds the time over.
    pub(crate) fn suspend_until(&mut self, until: Mono) {
        self.suspended_until = Some(until);
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.suspended_until.is_some()
    }

    /// Ends the suspension if its time is over. Returns whether a suspension has ended.
    pub(crate) fn maybe_resume(&mut self, now: Mono) -> bool {
        self.suspended_until.take_if(|until| now >= *until).is_some()
    }

    /// When the next hold or the suspension ends.
    pub(crate) fn next_end(&self) -> Option<Mono> {
        let current = self.by_follower.values().filter(|hold| hold.stage == Stage::Held);
        current.map(|hold| hold.until).chain(self.suspended_until).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_doubles_up_to_its_limit_and_is_forgotten_after_a_good_minute() {
        let mut holds = Holds::default();
        let mut now = Mono(0);
        let lengths = [0, 1, 59, 1, 1, 60].map(|good_seconds| {
            now = now.after(Duration::from_secs(good_seconds));
            let length = holds.begin(now, BrokerId(3)).expect("it is not held");
            assert_eq!(holds.begin(now, BrokerId(3)), None);

            now = now.after(length);
            assert_eq!(holds.next_end(), Some(now));
            holds.end(now, BrokerId(3));
            length.as_secs()
        });
        assert_eq!(lengths, [5, 10, 20, 30, 30, 5]);
    }
}
