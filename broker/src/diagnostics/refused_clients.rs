//! Remembers the clients that were refused before they could write or join a group, for `explain`. Most such
//! clients report only a timeout to their user.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use minikafka_model::Mono;
use minikafka_node::Clock;
use minikafka_report::{ClientRefusal, RefusedClient};
use parking_lot::Mutex;

/// How many refusals are kept. The oldest is dropped first.
const MAX_ENTRIES: usize = 64;
/// Names and reasons are cut to this length, because clients choose them.
const MAX_TEXT_BYTES: usize = 1000;
const KEPT_FOR: Duration = Duration::from_secs(15 * 60);

#[derive(Debug)]
pub(crate) struct RefusedClients {
    clock: Clock,
    /// The refusals, least recent first, each with the time of its last occurrence.
    entries: Mutex<VecDeque<(RefusedClient, Mono)>>,
}

/// What a refusal concerns.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RefusedAt<'a> {
    Broker,
    Topic(&'a str),
    Group(&'a str),
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned()
}

impl RefusedClients {
    pub(super) fn new(clock: Clock) -> RefusedClients {
        RefusedClients { clock, entries: Mutex::default() }
    }

    /// Records a refusal. If the same host was recently refused for the same reason, the new entry replaces
    /// that one and continues its count.
    pub(crate) fn record(&self, kind: ClientRefusal, address: IpAddr, at: RefusedAt<'_>, reason: &str) {
        let (topic, group) = match at {
            RefusedAt::Broker => (None, None),
            RefusedAt::Topic(topic) => (Some(shortened(topic)), None),
            RefusedAt::Group(group) => (None, Some(shortened(group))),
        };
        let host = address.to_canonical().to_string();
        let mut refused =
            RefusedClient { kind, host, reason: shortened(reason), topic, group, count: 1, ms_ago: 0 };

        let now = self.clock.mono();
        let mut entries = self.entries.lock();
        entries.retain(|(known, at)| {
            let is_recent = now.since(*at) < KEPT_FOR;
            let is_same = known.host == refused.host && known.reason == refused.reason;
            if is_recent && is_same {
                refused.count += known.count;
            }
            is_recent && !is_same
        });
        if entries.len() == MAX_ENTRIES {
            entries.pop_front();
        }
        entries.push_back((refused, now));
    }

    /// Returns the refusals of the last [`KEPT_FOR`], least recent first.
    pub(crate) fn list(&self) -> Vec<RefusedClient> {
        let now = self.clock.mono();
        let entries = self.entries.lock();
        let recent = entries.iter().filter(|(_, at)| now.since(*at) < KEPT_FOR);
        recent
            .map(|(it, at)| RefusedClient { ms_ago: now.since(*at).as_millis() as u64, ..it.clone() })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_are_counted_and_memory_is_bounded() {
        let refused = RefusedClients::new(Clock::new());
        let record = |reason: &str| {
            refused.record(ClientRefusal::Acl, [10, 0, 0, 1].into(), RefusedAt::Broker, reason);
        };
        (0..1000).for_each(|index| record(&format!("{index}{}", "é".repeat(5000))));
        (0..3).for_each(|_| record("the same"));

        let list = refused.list();
        assert_eq!((list.len(), list[MAX_ENTRIES - 1].count), (MAX_ENTRIES, 3));
        assert!(list.iter().all(|it| it.reason.len() <= MAX_TEXT_BYTES));
    }
}
