//! Lists the fetcher threads of all brokers, and says what limits each follower that is behind.
//!
//! A follower knows what its threads do, but only the leader knows how far behind they are right now. This file
//! joins the two reports, and `limit.rs` has the rule.

pub(crate) mod limit;

use std::collections::BTreeMap;

use limit::{Limit, Remedy};
use minikafka_model::BrokerId;
use minikafka_report::{BrokerFetchers, FetcherThread, FollowerLag, ThreadFigures};
use serde::{Deserialize, Serialize};

/// The body of `/v1/fetchers`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct FetcherList {
    /// The followers that are behind.
    pub behind: Vec<WordedBottleneck>,
    pub threads: Vec<ListedThread>,
    /// Why each broker that is missing from the list has not reported.
    pub unreported: Vec<String>,
}

/// One fetcher thread.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ListedThread {
    pub follower: BrokerId,
    pub leader: BrokerId,
    /// Its index among the follower's threads for that leader.
    pub index: usize,
    pub partitions: Vec<ListedPartition>,
    /// The sum of the partitions' lags.
    pub lag: u64,
    /// Why its stream was lost or could not be opened.
    pub error: Option<String>,
    #[serde(flatten)]
    pub figures: ThreadFigures,
}

/// One partition of a fetcher thread.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedPartition {
    pub topic: String,
    pub partition: i32,
    /// The records that the follower lacks.
    pub lag: u64,
    /// Whether it has lacked records for longer than healthy replication takes.
    pub is_behind: bool,
    /// Whether a replication throttle applies to it.
    pub is_throttled: bool,
}

/// What limits a follower that is behind, and what would help.
#[derive(Debug, Clone, PartialEq)]
pub struct Bottleneck {
    pub follower: BrokerId,
    /// The records that it lacks, as far as they are known.
    pub(crate) lag: u64,
    pub(crate) limit: Limit,
    pub(crate) remedy: Remedy,
}

/// A [`Bottleneck`] as it is shown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WordedBottleneck {
    pub follower: BrokerId,
    /// A name for what limits the follower, such as `round_trip`.
    pub limit: String,
    /// A name for what would help, such as `threads`.
    pub remedy: String,
    pub text: String,
    pub zh: String,
    /// The command that applies the remedy.
    pub command: Option<String>,
}

/// A follower, a topic and a partition.
type Replica<'a> = (BrokerId, &'a str, i32);

/// Returns the threads of the brokers that have reported, and a bottleneck for each follower that is behind.
pub fn list_fetchers(reports: &BTreeMap<BrokerId, &BrokerFetchers>) -> (Vec<ListedThread>, Vec<Bottleneck>) {
    let mut lags = BTreeMap::<Replica<'_>, &FollowerLag>::new();
    for lag in reports.values().flat_map(|report| &report.followers) {
        lags.insert((lag.follower, &lag.topic, lag.partition), lag);
    }

    let mut threads = Vec::new();
    let mut bottlenecks = Vec::new();
    for (follower, report) in reports {
        let list = |thread| list_thread(*follower, thread, reports.contains_key(&thread.leader), &mut lags);
        let own = Vec::from_iter(report.threads.iter().map(list));
        bottlenecks.extend(bottleneck(report, &own, reports));
        threads.extend(own);
    }

    // The lags that are left belong to no thread.
    let mut unfetched = BTreeMap::<BrokerId, u64>::new();
    for lag in lags.into_values().filter(|it| it.is_behind) {
        *unfetched.entry(lag.follower).or_default() += lag.records.unwrap_or(0);
    }
    for (follower, lag) in unfetched {
        if bottlenecks.iter().all(|it| it.follower != follower) {
            let limit = if reports.contains_key(&follower) { Limit::NoThread } else { Limit::Unreported };
            bottlenecks.push(Bottleneck { follower, lag, limit, remedy: Remedy::Unknown });
        }
    }
    bottlenecks.sort_by_key(|it| it.follower);
    (threads, bottlenecks)
}

/// Adds to a thread's partitions the lags that their leader has reported, and removes those from `lags`. Where
/// the leader does not know a lag, the one in the last response counts.
fn list_thread<'a>(
    follower: BrokerId,
    thread: &'a FetcherThread,
    has_leader_reported: bool,
    lags: &mut BTreeMap<Replica<'a>, &FollowerLag>,
) -> ListedThread {
    let mut partitions = Vec::new();
    for (topic, indexes) in &thread.partitions {
        for &(partition, last_lag) in indexes {
            let (lag, is_behind, is_throttled) = match lags.remove(&(follower, topic, partition)) {
                Some(seen) => (seen.records.unwrap_or(last_lag), seen.is_behind, seen.is_throttled),
                None if has_leader_reported => (0, false, false),
                None => (last_lag, last_lag > 0, false),
            };
            partitions.push(ListedPartition {
                topic: topic.clone(),
                partition,
                lag,
                is_behind,
                is_throttled,
            });
        }
    }
    ListedThread {
        follower,
        leader: thread.leader,
        index: thread.index,
        lag: partitions.iter().map(|it| it.lag).sum(),
        partitions,
        error: thread.error.clone(),
        figures: thread.figures,
    }
}

/// Judges a follower by the thread that is furthest behind. `threads` are those of `report`, in the same order.
fn bottleneck(
    report: &BrokerFetchers,
    threads: &[ListedThread],
    reports: &BTreeMap<BrokerId, &BrokerFetchers>,
) -> Option<Bottleneck> {
    let behind = threads.iter().zip(&report.threads).filter(|(thread, _)| thread.partitions_behind() > 0);
    let (worst, reported) = behind.max_by_key(|(thread, _)| thread.lag)?;
    let (limit, remedy) = limit::find(report, threads, worst, reported, reports.get(&worst.leader).copied());
    Some(Bottleneck { follower: worst.follower, lag: threads.iter().map(|it| it.lag).sum(), limit, remedy })
}

impl ListedThread {
    fn partitions_behind(&self) -> usize {
        self.partitions.iter().filter(|it| it.is_behind).count()
    }
}
