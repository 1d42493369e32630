//! Keeps a straggler, a follower that has delayed writes, out of the ISR for a while. That time is a *hold*.
//!
//! A follower that stutters catches up between its stops, and would otherwise join again just in time to
//! delay the next writes.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::{BrokerId, Mono};

const FIRST_HOLD: Duration = Duration::from_secs(5);
const LONGEST_HOLD: Duration = Duration::from_secs(30);
/// A follower that has delayed no write for this long after a hold starts again with [`FIRST_HOLD`].
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// The current or last hold of each follower. Only this leader knows of them.
#[derive(Debug, Default)]
pub(crate) struct Holds(BTreeMap<BrokerId, Hold>);

#[derive(Debug)]
struct Hold {
    length: Duration,
    /// When it ends, or has ended.
    until: Mono,
    /// False once the leader has released the follower.
    is_current: bool,
}

impl Holds {
    /// Holds a follower, and returns for how long. `None` if it is held already.
    ///
    /// A hold that soon follows another is twice as long, up to [`LONGEST_HOLD`].
    pub(super) fn begin(&mut self, now: Mono, follower: BrokerId) -> Option<Duration> {
        let length = match self.0.get(&follower) {
            Some(hold) if hold.is_current => return None,
            Some(last) if now.since(last.until) < FORGOTTEN_AFTER => (last.length * 2).min(LONGEST_HOLD),
            _ => FIRST_HOLD,
        };
        self.0.insert(follower, Hold { length, until: now.after(length), is_current: true });
        Some(length)
    }

    /// Releases a follower. Its entry stays, because it decides the length of the next hold.
    pub(super) fn end(&mut self, now: Mono, follower: BrokerId) {
        if let Some(hold) = self.0.get_mut(&follower) {
            hold.until = now;
            hold.is_current = false;
        }
    }

    /// Whether the follower is held. A hold lasts until [`Holds::end`], even if its time has passed.
    pub(crate) fn contains(&self, follower: BrokerId) -> bool {
        self.0.get(&follower).is_some_and(|hold| hold.is_current)
    }

    /// The held followers, each with the end of its hold.
    pub(crate) fn current(&self) -> Vec<(BrokerId, Mono)> {
        self.0.iter().filter(|(_, hold)| hold.is_current).map(|(id, hold)| (*id, hold.until)).collect()
    }

    /// When the next follower is due to be released, or `None` if none is held.
    pub(crate) fn next_end(&self) -> Option<Mono> {
        self.0.values().filter(|hold| hold.is_current).map(|hold| hold.until).min()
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
