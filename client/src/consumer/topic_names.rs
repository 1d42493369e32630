//! Distinguishes the records of a deleted topic from those of a new topic with the same name.
//!
//! A `ConsumerRecord` has no topic id, and adding a field would break programs that construct one. So the
//! records of one topic id all share one `Arc<str>` for their name, and its address identifies the id.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_model::TopicId;

/// The shared name for each topic id.
#[derive(Debug, Default)]
pub(super) struct TopicNames(BTreeMap<TopicId, Arc<str>>);

impl TopicNames {
    /// Returns the `Arc` of `name` that the records of topic `id` get as their `topic`.
    pub(super) fn for_records(&mut self, name: &str, id: TopicId) -> Arc<str> {
        if !self.0.contains_key(&id) {
            // Drop the names that no record holds any more, because nothing can look them up.
            self.0.retain(|_, name| Arc::strong_count(name) > 1);
        }
        self.0.entry(id).or_insert_with(|| name.into()).clone()
    }

    /// Returns the id under which a record with this `topic` was read, or `None` if the program has built the
    /// record itself. `expected` is the likely id, which is checked first.
    pub(super) fn id_of(&self, topic: &Arc<str>, expected: Option<TopicId>) -> Option<TopicId> {
        let is_same = |name: &Arc<str>| Arc::ptr_eq(name, topic);
        if expected.is_some_and(|id| self.0.get(&id).is_some_and(is_same)) {
            return expected;
        }
        self.0.iter().find(|(_, name)| is_same(name)).map(|(id, _)| *id)
    }
}
