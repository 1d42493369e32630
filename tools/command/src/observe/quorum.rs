//! Polls the state of the controller quorum with DescribeQuorum.
//!
//! A broker forwards that request to the active controller, so it gets no response while the quorum is lost.
//! The requests therefore use separate connections, where they block nothing else, and stay in flight from
//! one sample to the next. The time for which they go unanswered (the *silence*) is the evidence of a lost
//! quorum.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_client::Address;
use minikafka_explain::EvidenceKind;
use minikafka_explain::observed::{Denial, ObservedBroker, ObservedCluster, QuorumSample};
use minikafka_model::{ErrorCode, Mono};
use minikafka_wire::ApiKey;
use minikafka_wire::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, PartitionState, QuorumPartition, QuorumTopic,
};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::link::{Link, REQUEST_TIMEOUT, RequestError};
use super::links::Links;
use super::requests::DESCRIBE_CLUSTER;

/// The maximum number of brokers with a request in flight. A single broker may be cut off from healthy
/// controllers, so other brokers are asked too while its response is outstanding.
const MAX_PENDING: usize = 3;
/// How long a sample waits for a response. A later response counts in the next sample.
const RESPONSE_WAIT: Duration = Duration::from_millis(200);
/// The timeout of a request. It outlasts the minute for which Kafka tries to forward it to the controller.
const FORWARDING_TIMEOUT: Duration = Duration::from_secs(70);

const QUORUM: Denial =
    Denial { acl: DESCRIBE_CLUSTER, shows: "the controllers", evidence: &[EvidenceKind::Nodes] };

/// Keeps DescribeQuorum requests in flight from one sample to the next.
#[derive(Default)]
pub(super) struct QuorumPoller {
    /// The links without a request in flight.
    idle: Vec<(Address, Link)>,
    /// The address and the start time of each request in flight.
    pending: Vec<(Address, Mono)>,
    exchanges: JoinSet<Exchange>,
    /// The start time of the latest request that has been answered.
    last_answered_request: Option<Mono>,
}

/// A finished request, which hands its link back.
struct Exchange {
    address: Address,
    requested_at: Mono,
    link: Link,
    result: Result<DescribeQuorumResponse, RequestError>,
}

impl QuorumPoller {
    /// Starts another request if possible. Records in `cluster` the responses that have arrived or, if there
    /// are none, since when the quorum has been silent.
    pub(super) async fn poll(&mut self, now: Mono, links: &Links, cluster: &mut ObservedCluster) {
        cluster.quorum.is_unsupported = !links.all_offer(ApiKey::DescribeQuorum, 0);
        // A denied request is normally not repeated. But in Kafka the denial comes from the active
        // controller, and so proves that one exists. Keep asking as long as some broker does not respond.
        let all_respond = cluster.brokers.values().all(ObservedBroker::responds);
        if cluster.quorum.is_unsupported || (cluster.is_denied(QUORUM, None) && all_respond) {
            return cluster.quorum.record_failure();
        }

        let working = links.working_addresses();
        self.start_request(now, links, &working).await;
        let mut next = timeout(RESPONSE_WAIT, self.exchanges.join_next()).await.ok().flatten();
        let mut has_new_response = false;
        while let Some(Ok(exchange)) = next {
            has_new_response |= self.finish(exchange, cluster);
            next = self.exchanges.try_join_next();
        }
        if has_new_response {
            return;
        }

        // Nothing was answered. The silence began with the oldest pending request, or with the latest
        // answered one if that started later.
        let waiting = self.pending.iter().filter(|(address, _)| working.contains(address));
        match waiting.map(|(_, requested_at)| *requested_at).min() {
            Some(oldest) => {
                let silent_since = self.last_answered_request.map_or(oldest, |answered| answered.max(oldest));
                cluster.quorum.record_silence(silent_since);
            }
            None => {
                cluster.quorum.record_failure();
                cluster
                    .add_gap(EvidenceKind::Nodes, "the connection for DescribeQuorum has failed".to_owned());
            }
        }
    }

    /// Sends DescribeQuorum to one of the `working` addresses that has no request in flight. Does nothing if
    /// [`MAX_PENDING`] requests to those addresses are already in flight.
    async fn start_request(&mut self, now: Mono, links: &Links, working: &[Address]) {
        self.idle.retain(|(address, link)| link.is_open() && working.contains(address));
        if self.pending.iter().filter(|(address, _)| working.contains(address)).count() >= MAX_PENDING {
            return;
        }
        let unused = working.iter().find(|it| self.pending.iter().all(|(address, _)| address != *it));
        if self.idle.is_empty()
            && let Some(address) = unused
            && let Ok(Ok(link)) = timeout(REQUEST_TIMEOUT, links.dialer.open(address)).await
        {
            self.idle.push((address.clone(), link));
        }
        let Some((address, mut link)) = self.idle.pop() else { return };

        self.pending.push((address.clone(), now));
        self.exchanges.spawn(async move {
            let partitions = vec![QuorumPartition { partition_index: 0 }];
            let topics = vec![QuorumTopic { topic_name: "__cluster_metadata".to_owned(), partitions }];
            let result = link.send(&DescribeQuorumRequest { topics }, FORWARDING_TIMEOUT).await;
            Exchange { address, requested_at: now, link, result }
        });
    }

    /// Records a finished request. Returns `false` if it got no response, or a later request was answered
    /// first.
    fn finish(&mut self, exchange: Exchange, cluster: &mut ObservedCluster) -> bool {
        let Exchange { address, requested_at, link, result } = exchange;
        self.pending.retain(|(pending, _)| *pending != address);
        self.idle.push((address, link));
        let Ok(response) = result else { return false };
        if self.last_answered_request.is_some_and(|latest| requested_at < latest) {
            return false;
        }

        let state = response.topics.first().and_then(|topic| topic.partitions.first());
        let code = match state {
            Some(state) if response.error_code == 0 => state.error_code,
            _ => response.error_code,
        };
        match (state, ErrorCode::from_code(code)) {
            (Some(state), _) if code == 0 => {
                cluster.quorum.record_response(requested_at, sample(state, cluster));
            }
            (
                _,
                Some(ErrorCode::RequestTimedOut | ErrorCode::NotLeaderOrFollower | ErrorCode::NotController),
            ) => {
                cluster.quorum.record_silence(requested_at);
                return true;
            }
            (_, Some(ErrorCode::ClusterAuthorizationFailed)) => {
                cluster.quorum.record_failure();
                cluster.add_denial(QUORUM, None);
            }
            _ => {
                cluster.quorum.record_failure();
                cluster.add_gap(EvidenceKind::Nodes, format!("DescribeQuorum failed with error {code}"));
            }
        }
        self.last_answered_request = Some(requested_at);
        true
    }
}

/// Extracts the voters, and how long ago each node fetched. The timestamps come from the controller's clock,
/// so ages are measured from the latest timestamp, which is the controller's own.
fn sample(state: &PartitionState, cluster: &ObservedCluster) -> QuorumSample {
    let replicas = state.current_voters.iter().chain(&state.observers);
    let mut fetches = Vec::from_iter(replicas.filter(|it| it.last_fetch_timestamp >= 0));
    // A node that has had several directory ids is listed once for each. After sorting, its latest fetch is
    // inserted last below, and overwrites the older ones.
    fetches.sort_by_key(|it| it.last_fetch_timestamp);
    let now = fetches.last().map_or(0, |it| it.last_fetch_timestamp);
    let mut fetched_ms_ago = BTreeMap::new();
    for replica in fetches {
        fetched_ms_ago.insert(replica.replica_id, now.abs_diff(replica.last_fetch_timestamp));
    }

    // If the response lists no broker at all, a broker's absence from it is no sign of a failure.
    if cluster.brokers.keys().all(|id| !fetched_ms_ago.contains_key(&id.0)) {
        fetched_ms_ago.clear();
    }
    QuorumSample { voters: state.current_voters.iter().map(|it| it.replica_id).collect(), fetched_ms_ago }
}
