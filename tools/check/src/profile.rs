//! Derives from the brokers' request logs how the application writes and commits: its `acks`, its use of
//! transactions, its commit interval and its timeouts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_request_rules::LoggedRequest;
use minikafka_wire::ApiKey;
use serde::{Deserialize, Serialize};

use crate::options::Options;
use crate::pace::Pace;
use crate::targets::Targets;

/// The value of `acks` in a Produce request with `acks=all`.
pub(crate) const ACKS_ALL: i16 = -1;
/// Requests that are closer together than this belong to one commit.
const SAME_COMMIT_MS: u64 = 20;
const MAX_NAMES: usize = 5;
/// The brokers' default session timeout for the `consumer` protocol.
const CONSUMER_SESSION: Duration = Duration::from_secs(45);
/// The brokers' default for how long a share group locks a record.
const RECORD_LOCK: Duration = Duration::from_secs(30);
/// The clients' default `max.poll.interval.ms`.
const DEFAULT_POLL_INTERVAL: Duration = Duration::from_secs(300);

/// How the check knows that the application considers an input record done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Tracking {
    /// The committed offsets of a consumer group.
    #[default]
    Offsets,
    /// The start offsets of a share group.
    ShareGroup,
    /// The application commits nothing. A record is done once a later one of its partition has output.
    Output,
    /// The application is a producer (`--feed`). A record is done once the application acknowledges it.
    Acknowledgements,
}

/// The behaviour of the application in one run. The profile of the baseline, which has no faults, determines
/// what later faults are aimed at and how long the check waits for the application.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Profile {
    pub(crate) tracking: Tracking,
    pub(crate) pace: Pace,
    /// The topics of `--output` that the application writes to.
    pub(crate) written: BTreeSet<String>,
    /// The `acks` values of those writes.
    pub(crate) acks: BTreeSet<i16>,
    /// Whether all those writes are idempotent.
    pub(crate) idempotent: bool,
    /// Whether there are such writes, and all are in transactions.
    pub(crate) transactional: bool,
    /// Whether the application commits offsets of the input with OffsetCommit, outside transactions.
    pub(crate) plain_commits: bool,
    /// The longest time between two commits of a group.
    pub(crate) commit_interval: Duration,
    /// The longest of its session timeouts, transaction timeouts and record locks.
    pub(crate) longest_timeout: Duration,
    pub(crate) max_poll_interval: Option<Duration>,
    pub(crate) targets: Targets,
    /// Whether the application is a producer (`--feed`) that has acknowledged every record of the baseline.
    pub(crate) acknowledges_all: bool,
}

pub(crate) fn has_api(request: &LoggedRequest, api: ApiKey) -> bool {
    request.api == api.name()
}

/// Whether a request commits offsets of the input, or tries to.
pub(crate) fn is_commit(request: &LoggedRequest, options: &Options) -> bool {
    request.commits.iter().any(|it| it.topic == options.input)
}

/// Whether a request writes to an output, or tries to.
pub(crate) fn is_write(request: &LoggedRequest, options: &Options) -> bool {
    has_api(request, ApiKey::Produce) && request.topics.iter().any(|it| options.outputs.contains(it))
}

/// For each group, the Unix times at which it has committed offsets of a topic that `is_selected` accepts.
pub(crate) fn commit_times(
    requests: &[LoggedRequest],
    is_selected: impl Fn(&String) -> bool,
) -> Vec<Vec<u64>> {
    let mut by_group = BTreeMap::<_, Vec<u64>>::new();
    for request in requests.iter().filter(|it| it.error.is_none()) {
        if request.commits.iter().any(|it| is_selected(&it.topic)) {
            by_group.entry(&request.group).or_default().push(request.time_ms);
        }
    }
    for times in by_group.values_mut() {
        times.sort_unstable();
        times.dedup_by(|later, earlier| *later - *earlier < SAME_COMMIT_MS);
    }
    by_group.into_values().collect()
}

/// The session, transaction or lock timeout that a request reveals.
fn timeout_of(request: &LoggedRequest) -> Option<Duration> {
    if has_api(request, ApiKey::ConsumerGroupHeartbeat) {
        Some(CONSUMER_SESSION)
    } else if has_api(request, ApiKey::ShareFetch) || has_api(request, ApiKey::ShareAcknowledge) {
        Some(RECORD_LOCK)
    } else if request.error.is_none() {
        request.timeout_ms.map(Duration::from_millis)
    } else {
        None
    }
}

/// Counts how often a member dropped out of its group for exceeding `max.poll.interval.ms`, since the last
/// successful commit.
///
/// Clients send that setting as the rebalance timeout when they join. A member counts as evicted if it leaves
/// or gets `UNKNOWN_MEMBER_ID` at least that long after its last join.
pub(crate) fn evictions(requests: &[LoggedRequest]) -> usize {
    let mut in_order: Vec<_> = requests.iter().filter(|it| it.group.is_some()).collect();
    in_order.sort_by_key(|it| it.time_ms);
    let mut deadline = None;
    let mut count = 0;
    for request in in_order {
        let has_left_group =
            request.leaves || request.error.as_deref() == Some(ErrorCode::UnknownMemberId.name());
        if has_left_group {
            if deadline.take().is_some_and(|deadline| request.time_ms >= deadline) {
                count += 1;
            }
        } else if let Some(interval) = request.rebalance_timeout_ms {
            deadline = Some(request.time_ms + interval);
        } else if !request.commits.is_empty() && request.error.is_none() {
            count = 0;
        }
    }
    count
}

/// Summarises the application's requests in one sentence, for the report of an inconclusive scenario.
pub(crate) fn describe_requests(requests: &[LoggedRequest]) -> String {
    let list = |verb: &str, names: BTreeSet<&String>| {
        let names: Vec<&str> = names.into_iter().take(MAX_NAMES).map(String::as_str).collect();
        (!names.is_empty()).then(|| format!("{verb} {}", names.join(", ")))
    };
    let of = |api| requests.iter().filter(move |it| has_api(it, api) && it.error.is_none());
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
    /// Derives a profile from the request log, except for `pace` and `acknowledges_all`. `warm_up_end_ms` is
    /// the Unix time at which the warm-up ended.
    pub(crate) fn of(requests: &[LoggedRequest], options: &Options, warm_up_end_ms: u64) -> Self {
        let writes = || requests.iter().filter(|it| is_write(it, options));
        let commits = || requests.iter().filter(|it| is_commit(it, options) && it.error.is_none());
        let targets = Targets::of(requests, options, warm_up_end_ms);
        let times = commit_times(requests, |topic| targets.groups_of(topic).next().is_some());
        let intervals = times.iter().flat_map(|times| times.windows(2)).map(|pair| pair[1] - pair[0]);

        let uses = |api| commits().any(|it| has_api(it, api));
        let tracking = if options.feed.is_some() {
            Tracking::Acknowledgements
        } else if uses(ApiKey::ShareFetch) || uses(ApiKey::ShareAcknowledge) {
            Tracking::ShareGroup
        } else if commits().next().is_none() {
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
            plain_commits: uses(ApiKey::OffsetCommit),
            commit_interval: Duration::from_millis(intervals.max().unwrap_or(0)),
            longest_timeout: requests.iter().filter_map(timeout_of).max().unwrap_or_default(),
            max_poll_interval: requests
                .iter()
                .filter_map(|it| it.rebalance_timeout_ms)
                .max()
                .map(Duration::from_millis),
            targets,
            acknowledges_all: false,
        }
    }

    /// The longest time that a healthy application may show no progress while `waiting` records wait. It may
    /// have to wait for a session or transaction to time out, process a batch, and reach its next commit. The
    /// time for the batch is doubled as a margin.
    pub(crate) fn longest_pause(&self, waiting: u32) -> Duration {
        let backlog =
            self.pace.time_for(waiting).min(self.max_poll_interval.unwrap_or(DEFAULT_POLL_INTERVAL));
        self.longest_timeout + self.commit_wait() + 2 * backlog.max(self.pace.batch_time)
    }

    /// A time within which the application commits if it is going to: its commit interval, with a margin.
    pub(crate) fn commit_wait(&self) -> Duration {
        self.commit_interval.mul_f64(1.25) + Duration::from_secs(2)
    }
}
