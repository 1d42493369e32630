//! The topics, groups and transactional ids that an application uses, as the brokers saw them.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_request_rules::LoggedRequest;
use minikafka_wire::ApiKey;
use serde::{Deserialize, Serialize};

use crate::options::Options;

/// Stands for the groups or transactional ids whose names differ from run to run.
pub(crate) const ANY: &str = "*";
/// An application with more transactional ids than this is taken to have a pool, of which a run may use any.
const MAX_TRANSACTIONAL_IDS: usize = 3;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Targets {
    /// The topics that the application writes to while it works.
    pub(crate) written: BTreeMap<String, Writes>,
    /// The topics that no fault can hit: they are written only at start-up, or their names vary by run.
    pub(crate) written_once: BTreeSet<String>,
    pub(crate) read: BTreeSet<String>,
    pub(crate) groups: BTreeMap<String, Group>,
    pub(crate) transactional_ids: BTreeSet<String>,
}

/// How the application writes to one topic.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Writes {
    pub(crate) acks: BTreeSet<i16>,
    pub(crate) is_transactional: bool,
}

/// How the application uses one group.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Group {
    /// The topics whose offsets the group commits: the input, and those that the application writes itself.
    pub(crate) topics: BTreeSet<String>,
    /// The names of the APIs with which it commits, such as `OffsetCommit`.
    commit_apis: BTreeSet<String>,
    /// The ids of the transactions that carry the group's offsets.
    pub(crate) transactional_ids: BTreeSet<String>,
    /// Whether the application joins it, instead of assigning partitions itself.
    pub(crate) has_members: bool,
}

impl Group {
    /// The request that makes the group's commits take effect, or `None` if it commits nothing. For offsets
    /// in a transaction, that is `EndTxn`.
    pub(crate) fn commit_api(&self) -> Option<ApiKey> {
        let apis =
            [ApiKey::ShareFetch, ApiKey::ShareAcknowledge, ApiKey::OffsetCommit, ApiKey::TxnOffsetCommit];
        match apis.into_iter().find(|api| self.commit_apis.contains(api.name()))? {
            ApiKey::TxnOffsetCommit => Some(ApiKey::EndTxn),
            api => Some(api),
        }
    }

    pub(crate) fn is_share_group(&self) -> bool {
        matches!(self.commit_api(), Some(ApiKey::ShareFetch | ApiKey::ShareAcknowledge))
    }
}

impl Targets {
    /// Derives the targets from a request log. `warm_up_end_ms` is the Unix time at which the warm-up ended.
    /// The log does not show which groups still have members, nor a topic that is read without commits, so
    /// the caller adds those.
    pub(crate) fn of(requests: &[LoggedRequest], options: &Options, warm_up_end_ms: u64) -> Self {
        let mut targets = Self::default();
        let successful = || requests.iter().filter(|it| it.error.is_none());

        for request in successful() {
            let Some(acks) = request.acks else { continue };
            if request.time_ms < warm_up_end_ms {
                targets.written_once.extend(request.topics.iter().cloned());
                continue;
            }
            targets.transactional_ids.extend(request.transactional_id.clone());
            for topic in &request.topics {
                let writes = targets.written.entry(topic.clone()).or_default();
                writes.acks.insert(acks);
                writes.is_transactional |= request.transactional_id.is_some();
            }
        }
        targets.written_once.retain(|topic| !targets.written.contains_key(topic));

        for request in successful() {
            let Some(name) = &request.group else { continue };
            let group = targets.groups.entry(name.clone()).or_default();
            for topic in request.commits.iter().map(|it| &it.topic) {
                targets.read.insert(topic.clone());
                if *topic == options.input || targets.written.contains_key(topic) {
                    group.topics.insert(topic.clone());
                    group.commit_apis.insert(request.api.clone());
                    group.transactional_ids.extend(request.transactional_id.clone());
                }
            }
        }
        targets
    }

    /// Removes the names that differ in `second`, another run of the same application. Faults select requests
    /// by name, so they could never hit a name that is generated again for each run.
    ///
    /// Such topics move to `written_once`. Such groups are replaced with one entry named [`ANY`], copied from
    /// the one that commits the most topics. Transactional ids become [`ANY`] if they vary or form a pool.
    pub(crate) fn keep_stable_names(&mut self, second: &Self, options: &Options) {
        let is_stable = |topic: &String| {
            options.creates(topic)
                || second.written.contains_key(topic)
                || second.written_once.contains(topic)
        };
        self.written_once
            .extend(self.written.extract_if(.., |topic, _| !is_stable(topic)).map(|(topic, _)| topic));
        for group in self.groups.values_mut() {
            group.topics.retain(|topic| is_stable(topic));
        }

        let renamed = self.groups.extract_if(.., |name, _| !second.groups.contains_key(name));
        if let Some(group) = renamed.map(|(_, group)| group).max_by_key(|group| group.topics.len()) {
            self.groups.insert(ANY.to_owned(), group);
        }

        let ids = &self.transactional_ids;
        if ids.len() > MAX_TRANSACTIONAL_IDS || !ids.is_subset(&second.transactional_ids) {
            let of_groups = self.groups.values_mut().map(|group| &mut group.transactional_ids);
            for ids in of_groups.chain([&mut self.transactional_ids]).filter(|ids| !ids.is_empty()) {
                *ids = BTreeSet::from([ANY.to_owned()]);
            }
        }
    }

    /// The groups that commit offsets of a topic.
    pub(crate) fn groups_of(&self, topic: &str) -> impl Iterator<Item = (&String, &Group)> {
        self.groups.iter().filter(move |(_, group)| group.topics.contains(topic))
    }

    /// The topics between two stages of the application: it writes them, and one of its groups reads them.
    pub(crate) fn inner_topics(&self) -> impl Iterator<Item = &String> {
        self.written.keys().filter(|topic| self.groups_of(topic).next().is_some())
    }

    pub(crate) fn has_share_group(&self) -> bool {
        self.groups.values().any(Group::is_share_group)
    }
}
