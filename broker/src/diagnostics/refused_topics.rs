//! Remembers why this broker could not create a topic automatically, for `explain`. Clients learn only that
//! the topic is unknown, or that no coordinator is available.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::Mono;
use parking_lot::Mutex;

/// How long `explain` shows a refusal after its last occurrence. A repeated refusal is also logged at most
/// once in this time.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);
/// How many topics are remembered. Internal topics may exceed the limit, so that a client that names
/// thousands of topics cannot hide them.
const MAX_TOPICS: usize = 100;

#[derive(Debug)]
struct Refusal {
    reason: String,
    /// When the refusal was last logged.
    logged: Mono,
    /// When it last occurred.
    last: Mono,
}

/// The latest refusal of each topic, by name.
#[derive(Debug, Default)]
pub(crate) struct RefusedTopics(Mutex<BTreeMap<String, Refusal>>);

impl RefusedTopics {
    /// Records a refusal, and returns whether to log it. A repeat is logged once in each [`REMEMBERED_FOR`].
    pub(super) fn record(&self, topic: &str, reason: &str, now: Mono) -> bool {
        let mut refusals = self.0.lock();
        refusals.retain(|_, refusal| now.since(refusal.last) < REMEMBERED_FOR);
        match refusals.get_mut(topic) {
            Some(known) if known.reason == reason && now.since(known.logged) < REMEMBERED_FOR => {
                known.last = now;
                return false;
            }
            Some(_) => {}
            None => {
                if refusals.len() >= MAX_TOPICS && !is_internal(topic) {
                    return false;
                }
            }
        }
        refusals.insert(topic.to_owned(), Refusal { reason: reason.to_owned(), logged: now, last: now });
        true
    }

    /// Forgets all refusals, after a change that may have removed their cause. If the cause remains, a
    /// waiting client's retry records its refusal again within a second.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    /// Returns the recent reasons for refusing `topic` and the internal topics, keyed by topic name.
    pub(crate) fn concerning(&self, topic: &str, now: Mono) -> BTreeMap<String, String> {
        let refusals = self.0.lock();
        let recent = refusals.iter().filter(|(_, refusal)| now.since(refusal.last) < REMEMBERED_FOR);
        let wanted = recent.filter(|(name, _)| *name == topic || is_internal(name));
        wanted.map(|(name, refusal)| (name.clone(), refusal.reason.clone())).collect()
    }
}

fn is_internal(topic: &str) -> bool {
    [minikafka_model::group::OFFSETS_TOPIC, minikafka_metadata::TRANSACTION_TOPIC].contains(&topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_refusals_is_bounded_and_hides_no_internal_topic() {
        let refused = RefusedTopics::default();
        let now = Mono::default();
        let logged = (0..1000).filter(|n| refused.record(&format!("t{n}"), "why", now)).count();
        assert_eq!(logged, MAX_TOPICS);

        assert!(refused.record("__consumer_offsets", "why", now));
        assert!(!refused.record("__consumer_offsets", "why", now));
        assert!(refused.record("__consumer_offsets", "another reason", now));
        assert_eq!(Vec::from_iter(refused.concerning("t0", now).into_keys()), ["__consumer_offsets", "t0"]);
        assert!(refused.concerning("t0", now.after(REMEMBERED_FOR)).is_empty());
    }
}
