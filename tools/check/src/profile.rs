//! How the application writes and commits, as the brokers saw it.

use std::collections::BTreeSet;
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_request_rules::LoggedRequest;
use minikafka_wire::ApiKey;

use crate::options::Options;

/// Requests that are closer together belong to one commit.
const SAME_COMMIT_MS: u64 = 20;
const MAX_NAMES: usize = 5;

#[derive(Debug, Clone, Default)]
pub(crate) struct Profile {
    /// The outputs that it writes to.
    pub(crate) written: BTreeSet<String>,
    /// The `acks` values of those writes.
    pub(crate) acks: BTreeSet<i16>,
    /// Whether all of them are idempotent.
    pub(crate) idempotent: bool,
    /// Whether all of them are in transactions.
    pub(crate) transactional: bool,
    /// The groups that commit offsets of the input.
    pub(crate) groups: BTreeSet<String>,
    /// Whether it commits them with OffsetCommit, outside transactions.
    pub(crate) plain_commits: bool,
    pub(crate) commits: usize,
    /// The longest time between two commits.
    pub(crate) commit_interval: Duration,
    /// How many output records it makes of one input.
    pub(crate) copies: u32,
    /// The outputs that get every record. The results of `--results` have an empty name.
    pub(crate) destinations: BTreeSet<String>,
    /// Whether it joins a group, instead of assigning partitions itself.
    pub(crate) is_member: bool,
}

pub(crate) fn is(request: &LoggedRequest, api: ApiKey) -> bool {
    request.api == api.name()
}

/// Whether a request commits offsets of the input, or tries to.
pub(crate) fn is_commit(request: &LoggedRequest, options: &Options) -> bool {
    request.commits.iter().any(|it| it.topic == options.input)
}

/// Whether a request writes to an output, or tries to.
pub(crate) fn is_write(request: &LoggedRequest, options: &Options) -> bool {
    is(request, ApiKey::Produce) && request.topics.iter().any(|it| options.outputs.contains(it))
}

/// The topic that a record was last written to, if that succeeded and the check does not read it. The record may
/// still arrive from there, as from a retry topic.
pub(crate) fn intermediate_topic<'a>(
    requests: &'a [LoggedRequest],
    options: &Options,
    number: u32,
) -> Option<&'a String> {
    let last = requests.iter().filter(|it| it.records.contains(&number)).max_by_key(|it| it.time_ms)?;
    let is_read = |topic: &String| options.outputs.contains(topic) || options.dead_letters.contains(topic);
    last.topics.first().filter(|_| last.executed && last.error.is_none() && !last.topics.iter().any(is_read))
}

/// What the application did, for a scenario that did not get a verdict.
pub(crate) fn describe_requests(requests: &[LoggedRequest]) -> String {
    let list = |verb: &str, names: BTreeSet<&String>| {
        let names: Vec<&str> = names.into_iter().take(MAX_NAMES).map(String::as_str).collect();
        (!names.is_empty()).then(|| format!("{verb} {}", names.join(", ")))
    };
    let of = |api| requests.iter().filter(move |it| is(it, api) && it.error.is_none());
    let is_unknown =
        |it: &&LoggedRequest| it.error.as_deref() == Some(ErrorCode::UnknownTopicOrPartition.name());
    let actions = [
        list("join group", of(ApiKey::JoinGroup).filter_map(|it| it.group.as_ref()).collect()),
        list(
            "ask for a missing topic among",
            requests.iter().filter(is_unknown).flat_map(|it| &it.topics).collect(),
        ),
        list("write to", of(ApiKey::Produce).flat_map(|it| &it.topics).collect()),
        list("commit offsets of", requests.iter().flat_map(|it| &it.commits).map(|it| &it.topic).collect()),
    ];
    match actions.into_iter().flatten().collect::<Vec<_>>().join("; ") {
        actions if actions.is_empty() => "the brokers saw no write or commit of the application".to_owned(),
        actions => format!("the brokers saw the application {actions}"),
    }
}

impl Profile {
    /// Reads everything but `copies`, `destinations` and `is_member`, which requests do not show.
    pub(crate) fn of(requests: &[LoggedRequest], options: &Options) -> Self {
        let writes = || requests.iter().filter(|it| is_write(it, options));
        let commits = || requests.iter().filter(|it| is_commit(it, options) && it.error.is_none());
        let mut times: Vec<u64> = commits().map(|it| it.time_ms).collect();
        times.sort_unstable();
        times.dedup_by(|later, earlier| *later - *earlier < SAME_COMMIT_MS);
        Self {
            written: writes()
                .flat_map(|it| &it.topics)
                .filter(|it| options.outputs.contains(it))
                .cloned()
                .collect(),
            acks: writes().filter_map(|it| it.acks).collect(),
            idempotent: writes().all(|it| it.idempotent),
            transactional: writes().next().is_some() && writes().all(|it| it.transactional_id.is_some()),
            groups: commits().filter_map(|it| it.group.clone()).collect(),
            plain_commits: commits().any(|it| is(it, ApiKey::OffsetCommit)),
            commits: times.len(),
            commit_interval: Duration::from_millis(
                times.windows(2).map(|it| it[1] - it[0]).max().unwrap_or(0),
            ),
            copies: 1,
            destinations: BTreeSet::new(),
            is_member: false,
        }
    }

    /// The request that makes its offsets count.
    pub(crate) fn commit_api(&self) -> ApiKey {
        if self.plain_commits { ApiKey::OffsetCommit } else { ApiKey::EndTxn }
    }

    /// A time within which it commits if it is going to.
    pub(crate) fn commit_wait(&self) -> Duration {
        self.commit_interval.mul_f64(1.25) + Duration::from_secs(2)
    }
}
