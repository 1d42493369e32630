//! Tells the records of a deleted topic from those of its successor.
//!
//! A `ConsumerRecord` has no topic id, and programs that construct one rule out a new field. So the records of each
//! topic id share their own allocation of the name, whose address stands for the id.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_model::TopicId;

#[derive(Debug, Default)]
pub(super) struct TopicNames(BTreeMap<TopicId, Arc<str>>);

impl TopicNames {
    /// The `topic` for the records of this id.
    pub(super) fn for_records(&mut self, name: &str, id: TopicId) -> Arc<str> {
        if !self.0.contains_key(&id) {
            // A name that no record holds has nothing to tell.
            self.0.retain(|_, name| Arc::strong_count(name) > 1);
        }
        self.0.entry(id).or_insert_with(|| name.into()).clone()
    }

    /// Whether a record with this `topic` was read under another id. One that the program has built was not.
    pub(super) fn is_of_another_topic(&self, topic: &Arc<str>, id: TopicId) -> bool {
        let is_same = |name: &Arc<str>| Arc::ptr_eq(name, topic);
        !self.0.get(&id).is_some_and(is_same) && self.0.values().any(is_same)
    }
}
