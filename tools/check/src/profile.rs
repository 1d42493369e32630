//! How the application writes and commits, as the brokers saw it.

use std::collections::BTreeSet;
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_request_rules::LoggedRequest;
use minikafka_wire::ApiKey;
use serde::{Deserialize, Serialize};

use crate::options::Options;
use crate::pace::Pace;

/// Requests that are closer together belong to one commit.
const SAME_COMMIT_MS: u64 = 20;
const MAX_NAMES: usize = 5;
/// The brokers' defaults: the session of the `consumer` protocol, and a share group's lock.
const CONSUMER_SESSION: Duration = Duration::from_secs(45);
const RECORD_LOCK: Duration = Duration::from_secs(30);
/// The clients' default `max.poll.interval.ms`.
const DEFAULT_POLL_INTERVAL: Duration = Duration::from_secs(300);

/// What tells that the application is done with a record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Tracking {
    #[default]
    Offsets,
    /// The start offsets of a share group.
    ShareGroup,
    /// It commits nothing, but a later record of the partition has output.
    Output,
    /// It is a producer, and has acknowledged the record.
    Acknowledgements,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Profile {
    pub(crate) tracking: Tracking,
    pub(crate) pace: Pace,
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
    /// Whether a share consumer sends its acknowledgements with its fetches.
    pub(crate) acknowledges_in_fetches: bool,
    /// The longest of its session timeouts, transaction timeouts and record locks.
    pub(crate) longest_timeout: Duration,
    pub(crate) max_poll_interval: Option<Duration>,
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
    let is_read = |topic| options.is_destination(topic);
    let topic = last
        .topics
        .first()
        .filter(|_| last.executed && last.error.is_none() && !last.topics.iter().any(is_read))?;
    (!is_side_output(requests, options, topic)).then_some(topic)
}

/// Whether a topic got a record after the output had it, before any write had failed, as an audit topic does.
fn is_side_output(requests: &[LoggedRequest], options: &Options, topic: &String) -> bool {
    let writes = || requests.iter().filter(|it| !it.records.is_empty());
    writes().filter(|it| it.topics.contains(topic)).min_by_key(|it| it.time_ms).is_some_and(|first| {
        let earlier = || writes().filter(|it| it.time_ms <= first.time_ms && is_write(it, options));
        earlier().all(|it| it.executed && it.error.is_none())
            && earlier().any(|it| it.records.contains(&first.records[0]))
    })
}

fn timeout_of(request: &LoggedRequest) -> Option<Duration> {
    if is(request, ApiKey::ConsumerGroupHeartbeat) {
        Some(CONSUMER_SESSION)
    } else if is(request, ApiKey::ShareFetch) || is(request, ApiKey::ShareAcknowledge) {
        Some(RECORD_LOCK)
    } else {
        request.timeout_ms.filter(|_| request.error.is_none()).map(Duration::from_millis)
    }
}

/// How often a member has lost its place after `max.poll.interval.ms`, since the last commit that succeeded.
pub(crate) fn evictions(requests: &[LoggedRequest]) -> usize {
    let mut in_order: Vec<_> = requests.iter().filter(|it| it.group.is_some()).collect();
    in_order.sort_by_key(|it| it.time_ms);
    let mut deadline = None;
    let mut count = 0;
    for request in in_order {
        let is_out = request.leaves || request.error.as_deref() == Some(ErrorCode::UnknownMemberId.name());
        if is_out {
            count += usize::from(deadline.take().is_some_and(|it| request.time_ms >= it));
        } else if let Some(interval) = request.rebalance_timeout_ms {
            deadline = Some(request.time_ms + interval);
        } else if !request.commits.is_empty() && request.error.is_none() {
            count = 0;
        }
    }
    count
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
        list(
            "join group",
            of(ApiKey::JoinGroup)
                .chain(of(ApiKey::ConsumerGroupHeartbeat))
                .filter_map(|it| it.group.as_ref())
                .collect(),
        ),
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
    /// Reads everything but `pace` and `is_member`, which requests do not show.
    pub(crate) fn of(requests: &[LoggedRequest], options: &Options) -> Self {
        let writes = || requests.iter().filter(|it| is_write(it, options));
        let commits = || requests.iter().filter(|it| is_commit(it, options) && it.error.is_none());
        let mut times: Vec<u64> = commits().map(|it| it.time_ms).collect();
        times.sort_unstable();
        times.dedup_by(|later, earlier| *later - *earlier < SAME_COMMIT_MS);
        let uses = |api| commits().any(|it| is(it, api));
        let tracking = if options.feed.is_some() {
            Tracking::Acknowledgements
        } else if uses(ApiKey::ShareFetch) || uses(ApiKey::ShareAcknowledge) {
            Tracking::ShareGroup
        } else if times.is_empty() {
            Tracking::Output
        } else {
            Tracking::Offsets
        };
        Self {
            tracking,
            pace: Pace::default(),
            written: writes()
                .flat_map(|it| &it.topics)
                .filter(|it| options.outputs.contains(it))
                .cloned()
                .collect(),
            acks: writes().filter_map(|it| it.acks).collect(),
            idempotent: writes().all(|it| it.idempotent),
            transactional: writes().next().is_some() && writes().all(|it| it.transactional_id.is_some()),
            groups: commits().filter_map(|it| it.group.clone()).collect(),
            plain_commits: uses(ApiKey::OffsetCommit),
            commits: times.len(),
            commit_interval: Duration::from_millis(
                times.windows(2).map(|it| it[1] - it[0]).max().unwrap_or(0),
            ),
            acknowledges_in_fetches: uses(ApiKey::ShareFetch),
            longest_timeout: requests.iter().filter_map(timeout_of).max().unwrap_or_default(),
            max_poll_interval: requests
                .iter()
                .filter_map(|it| it.rebalance_timeout_ms)
                .max()
                .map(Duration::from_millis),
            is_member: false,
        }
    }

    /// The request that makes its offsets count.
    pub(crate) fn commit_api(&self) -> ApiKey {
        match self.tracking {
            Tracking::ShareGroup if self.acknowledges_in_fetches => ApiKey::ShareFetch,
            Tracking::ShareGroup => ApiKey::ShareAcknowledge,
            _ if self.plain_commits => ApiKey::OffsetCommit,
            _ => ApiKey::EndTxn,
        }
    }

    pub(crate) fn has_commits(&self) -> bool {
        matches!(self.tracking, Tracking::Offsets | Tracking::ShareGroup)
    }

    /// How long a healthy instance may pause while so many records wait: for a session or a transaction to time
    /// out, and then for one batch.
    pub(crate) fn longest_pause(&self, waiting: u32) -> Duration {
        let backlog =
            self.pace.time_for(waiting).min(self.max_poll_interval.unwrap_or(DEFAULT_POLL_INTERVAL));
        self.longest_timeout + self.commit_wait() + 2 * backlog.max(self.pace.batch_time)
    }

    /// A time within which it commits if it is going to.
    pub(crate) fn commit_wait(&self) -> Duration {
        self.commit_interval.mul_f64(1.25) + Duration::from_secs(2)
    }
}
