//! Tells whether a missing record may still arrive from a topic that the check does not read.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_request_rules::LoggedRequest;
use serde::{Deserialize, Serialize};

use crate::options::Options;
use crate::profile::is_write;

/// The topics through which the application passes its records.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Routes {
    /// The topics that the application writes in the baseline, the run without faults.
    pub(crate) usual: BTreeSet<String>,
    /// For each topic that the application both writes and consumes, the groups that consume it. A topic that
    /// is not in `usual`, such as a retry topic, is listed only once its groups have committed up to its end.
    pub(crate) consumed: BTreeMap<String, BTreeSet<String>>,
}

impl Routes {
    /// Returns the topic in which record `number` still waits to be processed, such as a retry topic.
    ///
    /// The record counts as waiting from its successful write to that topic until the topic is listed in
    /// `consumed`. A failed attempt to write it to the output does not end the wait.
    pub(crate) fn intermediate_topic<'a>(
        &self,
        requests: &'a [LoggedRequest],
        options: &Options,
        number: u32,
    ) -> Option<&'a String> {
        let is_unusual = |topic: &&String| !self.usual.contains(*topic) && !options.is_destination(topic);
        let writes = requests.iter().filter(|it| it.records.contains(&number));
        let (last, topic) = writes
            .filter_map(|write| Some((write, write.topics.iter().find(is_unusual)?)))
            .max_by_key(|(write, _)| write.time_ms)?;

        let is_stored = last.executed && last.error.is_none();
        let has_left = self.consumed.contains_key(topic);
        (is_stored && !has_left && !is_side_output(requests, options, topic)).then_some(topic)
    }
}

/// Whether `topic` only gets copies of delivered records, as an audit topic does, and so is no retry topic.
/// That is assumed if its first record had already been written to an output, and no write to an output had
/// failed by then.
fn is_side_output(requests: &[LoggedRequest], options: &Options, topic: &String) -> bool {
    let writes = || requests.iter().filter(|it| !it.records.is_empty());
    writes().filter(|it| it.topics.contains(topic)).min_by_key(|it| it.time_ms).is_some_and(|first| {
        let earlier = || writes().filter(|it| it.time_ms <= first.time_ms && is_write(it, options));
        earlier().all(|it| it.executed && it.error.is_none())
            && earlier().any(|it| it.records.contains(&first.records[0]))
    })
}
