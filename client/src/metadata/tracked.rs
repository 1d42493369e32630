//! The topics whose metadata the cache refreshes.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// How a topic is used. This determines how long the topic is tracked, and whether it is auto-created if
/// `allow.auto.create.topics` permits that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interest {
    /// A lookup, which never creates the topic.
    Lookup,
    /// A consumer, which auto-creates the topic only if the cache did not track it before.
    Read,
    /// A producer that has no metadata for the topic, and auto-creates the topic if it does not exist.
    Write,
    /// A producer that is still using the topic. This only keeps the topic from being forgotten as idle.
    KeepWriting,
}

/// How one topic is used.
#[derive(Debug, Default)]
struct Tracked {
    /// Whether a refresh creates the topic if it is missing.
    creates: bool,
    /// Whether a consumer or a lookup has used the topic. It is then not forgotten when it is idle.
    is_read: bool,
    /// When a producer last used the topic.
    last_write: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct TrackedTopics {
    topics: BTreeMap<String, Tracked>,
    /// How long a topic that only producers use is kept after its last write (`metadata.max.idle.ms`).
    max_idle: Duration,
}

impl TrackedTopics {
    pub(super) fn new(max_idle: Duration) -> TrackedTopics {
        TrackedTopics { topics: BTreeMap::new(), max_idle }
    }

    /// Records a use of the topic. Returns whether the topic was not tracked before.
    pub(super) fn add(&mut self, topic: &str, interest: Interest) -> bool {
        let is_new = !self.contains(topic);
        if is_new {
            self.topics.insert(
                topic.to_owned(),
                Tracked { creates: interest == Interest::Read, ..Tracked::default() },
            );
        }

        let tracked = self.topics.get_mut(topic).expect("it was just added");
        tracked.creates |= interest == Interest::Write;
        match interest {
            Interest::Lookup | Interest::Read => tracked.is_read = true,
            Interest::Write | Interest::KeepWriting => tracked.last_write = Some(Instant::now()),
        }
        is_new
    }

    /// Stops forgetting idle topics.
    pub(super) fn keep_idle(&mut self) {
        self.max_idle = Duration::MAX;
    }

    pub(super) fn remove(&mut self, topic: &str) {
        self.topics.remove(topic);
    }

    pub(super) fn contains(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// Forgets the topics that only producers have used, if their last write is older than `max_idle`.
    /// Returns the names of the remaining topics.
    pub(super) fn in_use(&mut self) -> Vec<String> {
        let max_idle = self.max_idle;
        self.topics.retain(|_, tracked| tracked.is_read || tracked.is_written_within(max_idle));
        self.topics.keys().cloned().collect()
    }

    /// Whether a producer has used the topic within `max_idle`.
    pub(super) fn is_written(&self, topic: &str) -> bool {
        self.topics.get(topic).is_some_and(|tracked| tracked.is_written_within(self.max_idle))
    }

    /// Returns each topic with its auto-creation flag, which the caller clears once the topic exists.
    pub(super) fn creations(&mut self) -> impl Iterator<Item = (&String, &mut bool)> {
        self.topics.iter_mut().map(|(name, tracked)| (name, &mut tracked.creates))
    }
}

impl Tracked {
    fn is_written_within(&self, period: Duration) -> bool {
        self.last_write.is_some_and(|moment| moment.elapsed() < period)
    }
}
