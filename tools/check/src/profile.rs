//! How the application writes and commits, as the brokers saw it.

use std::collections::BTreeSet;
use std::time::Duration;

use minikafka_watch::LoggedRequest;
use minikafka_wire::ApiKey;

use crate::options::Options;

/// Requests that are closer together belong to one commit.
const SAME_COMMIT_MS: u64 = 20;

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

impl Profile {
    /// Reads everything but `copies` and `is_member`, which requests do not show.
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
