//! A *link* is a connection to one broker. It sends only read-only requests, negotiates their versions and
//! obeys throttles.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use minikafka_client::{Address, Connector};
use minikafka_explain::observed::NoConnection;
use minikafka_explain::{AddressFailure, CLIENT_ID};
use minikafka_model::error_text::is_unexpected_broker_id;
use minikafka_model::{BrokerId, ErrorCode};
use minikafka_wire::api_versions::ApiVersionsRequest;
use minikafka_wire::describe_configs::{ConfigResource, DescribeConfigsRequest};
use minikafka_wire::metadata::{MetadataRequest, RequestTopic};
use minikafka_wire::{self as wire, ApiKey, Request, Versions};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use crate::advertised::{IDENTITY_VERSION, NO_BROKER, api_versions_request, failure, try_tcp};
use crate::diagnostics::QueryConnection;

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The resource type of a broker in DescribeConfigs.
pub(super) const BROKER_RESOURCE: i8 = 4;
/// The API key of LeaderAndIsr, which only brokers that use ZooKeeper offer.
const LEADER_AND_ISR: i16 = 4;

/// A request that changes nothing in the cluster. FindCoordinator does not qualify, because it creates the
/// offsets topic.
pub(super) trait ReadRequest: Request {
    /// The versions that the collector understands.
    const VERSIONS: Versions;

    fn throttle_ms(response: &Self::Response) -> i32;
}

macro_rules! read_requests {
    ($($module:ident :: $request:ident, $min:literal - $max:literal;)*) => {
        $(impl ReadRequest for wire::$module::$request {
            const VERSIONS: Versions = Versions::between($min, $max);

            fn throttle_ms(response: &Self::Response) -> i32 {
                response.throttle_time_ms
            }
        })*
    };
}

// Each request that may be sent, with its lowest and highest version. Metadata starts at version 4, the first
// that can forbid the creation of topics. Fetch and OffsetFetch end before the versions that need topic ids.
read_requests! {
    api_versions::ApiVersionsRequest, 0-5;
    consumer_group_describe::ConsumerGroupDescribeRequest, 0-1;
    describe_acls::DescribeAclsRequest, 1-3;
    describe_cluster::DescribeClusterRequest, 0-2;
    describe_configs::DescribeConfigsRequest, 1-4;
    describe_groups::DescribeGroupsRequest, 0-6;
    describe_log_dirs::DescribeLogDirsRequest, 1-5;
    describe_producers::DescribeProducersRequest, 0-0;
    describe_topic_partitions::DescribeTopicPartitionsRequest, 0-0;
    describe_transactions::DescribeTransactionsRequest, 0-0;
    fetch::FetchRequest, 4-12;
    list_groups::ListGroupsRequest, 0-5;
    list_offsets::ListOffsetsRequest, 2-11;
    list_partition_reassignments::ListPartitionReassignmentsRequest, 0-0;
    list_transactions::ListTransactionsRequest, 0-2;
    metadata::MetadataRequest, 4-13;
    offset_fetch::OffsetFetchRequest, 2-9;
}

impl ReadRequest for wire::describe_quorum::DescribeQuorumRequest {
    const VERSIONS: Versions = Versions::between(0, 2);

    fn throttle_ms(_: &Self::Response) -> i32 {
        0
    }
}

/// Builds a Metadata request for these topics, or for all if `None`. It never creates a topic.
pub(super) fn metadata_request(topics: Option<&[String]>) -> MetadataRequest {
    let topic = |name: &String| RequestTopic { name: Some(name.clone()), ..RequestTopic::default() };
    MetadataRequest {
        topics: topics.map(|names| names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    }
}

/// Why a request has no response. Each message follows the broker's name: "broker 1 lacks the API Fetch".
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error("does not answer this machine")]
    NotConnected,
    #[error("lacks the API {0}")]
    Unsupported(&'static str),
    #[error("throttles this client for too long")]
    Throttled,
    #[error("was not asked, because the time was up")]
    OutOfTime,
    #[error("did not answer {0} in time")]
    Late(&'static str),
    #[error("failed {0}: {1}")]
    Broken(&'static str, io::Error),
}

impl From<RequestError> for NoConnection {
    fn from(error: RequestError) -> NoConnection {
        match error {
            RequestError::Broken(..) => {
                NoConnection::Failed(AddressFailure::Unreachable(NO_BROKER.to_owned()))
            }
            _ => NoConnection::Late,
        }
    }
}

/// Opens the links for one query, which all share a deadline.
#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) connector: Connector,
    /// The links start no request after this time.
    pub(super) deadline: watch::Receiver<Instant>,
}

impl Dialer {
    /// Connects, authenticates and reads the API versions that the broker offers.
    pub(super) async fn open(&self, address: &Address) -> Result<Link, NoConnection> {
        try_tcp(address).await.map_err(NoConnection::Failed)?;
        let handshake = timeout(2 * REQUEST_TIMEOUT, self.connector.connect(address, 3 * REQUEST_TIMEOUT));
        let stream = handshake.await.map_err(|_| NoConnection::Late)?;
        let stream = stream.map_err(|error| NoConnection::Failed(failure(error)))?;

        let mut link = Link {
            connection: Some(QueryConnection::over(stream)),
            offered: [(ApiKey::ApiVersions.code(), Versions::between(0, 0))].into(),
            throttled_until: Instant::now(),
            address: address.clone(),
            dialer: self.clone(),
        };
        let apis = link.exchange(&api_versions_request(), REQUEST_TIMEOUT).await?.api_keys;
        link.offered.extend(
            apis.iter().map(|api| (api.api_key, Versions::between(api.min_version, api.max_version))),
        );
        Ok(link)
    }
}

/// An authenticated connection to one broker, for one request at a time.
pub(super) struct Link {
    /// `None` after a request has failed.
    connection: Option<QueryConnection>,
    /// The versions that the broker offers, by API key.
    offered: BTreeMap<i16, Versions>,
    throttled_until: Instant,
    address: Address,
    dialer: Dialer,
}

impl Link {
    pub(super) fn is_open(&self) -> bool {
        self.connection.is_some()
    }

    /// Whether the broker offers this version of the API, or a later one.
    pub(super) fn offers(&self, api: ApiKey, version: i16) -> bool {
        self.offered.get(&api.code()).is_some_and(|offered| offered.max >= version)
    }

    pub(super) fn uses_zookeeper(&self) -> bool {
        self.offered.contains_key(&LEADER_AND_ISR)
    }

    /// Reconnects, waiting at most `limit`. Returns whether the link is open afterwards.
    pub(super) async fn reopen(&mut self, limit: Duration) -> bool {
        if let Ok(Ok(link)) = timeout(limit, self.dialer.open(&self.address)).await {
            *self = link;
        }
        self.is_open()
    }

    /// Sends a request, and waits up to `limit` for the response. If the connection is broken, reconnects and
    /// retries once. Brokers close a connection when it is idle, its login expires (KIP-368) or they restart.
    pub(super) async fn send<R: ReadRequest>(
        &mut self,
        request: &R,
        limit: Duration,
    ) -> Result<R::Response, RequestError> {
        let result = self.exchange(request, limit).await;
        if matches!(result, Err(RequestError::Broken(..))) && Box::pin(self.reopen(limit)).await {
            return self.exchange(request, limit).await;
        }
        result
    }

    /// Sends a request once, in the highest common version. First waits for the end of any throttle
    /// (KIP-219).
    async fn exchange<R: ReadRequest>(
        &mut self,
        request: &R,
        limit: Duration,
    ) -> Result<R::Response, RequestError> {
        let api = R::KEY.api().name;
        let offered = self.offered.get(&R::KEY.code()).ok_or(RequestError::Unsupported(api))?;
        let version = offered.max.min(R::VERSIONS.max);
        if version < offered.min.max(R::VERSIONS.min) {
            return Err(RequestError::Unsupported(api));
        }
        let deadline = *self.dialer.deadline.borrow();
        if Instant::now() > deadline {
            return Err(RequestError::OutOfTime);
        }
        if self.throttled_until > deadline {
            return Err(RequestError::Throttled);
        }
        sleep_until(self.throttled_until).await;

        let mut connection = self.connection.take().ok_or(RequestError::NotConnected)?;
        let response = timeout(limit, connection.request_as(CLIENT_ID, request, version)).await;
        let response = response
            .map_err(|_| RequestError::Late(api))?
            .map_err(|error| RequestError::Broken(api, error))?;
        self.connection = Some(connection);
        self.throttled_until =
            Instant::now() + Duration::from_millis(R::throttle_ms(&response).try_into().unwrap_or(0));
        Ok(response)
    }

    /// Whether the connection provably leads somewhere other than broker `id` of cluster `cluster_id`, as it
    /// does when an advertised address is wrong.
    ///
    /// A recent broker checks both ids itself when ApiVersions names them. For an older broker, Metadata
    /// shows the cluster id, and DescribeConfigs shows whether the broker id matches.
    pub(super) async fn is_other_broker(
        &mut self,
        id: BrokerId,
        cluster_id: Option<String>,
    ) -> Result<bool, RequestError> {
        if self.offers(ApiKey::ApiVersions, IDENTITY_VERSION) && cluster_id.is_some() {
            let request = ApiVersionsRequest { node_id: id.0, cluster_id, ..api_versions_request() };
            return Ok(self.send(&request, REQUEST_TIMEOUT).await?.error_code
                == ErrorCode::RebootstrapRequired.code());
        }
        if self.send(&metadata_request(Some(&[])), REQUEST_TIMEOUT).await?.cluster_id != cluster_id {
            return Ok(true);
        }
        if !self.offers(ApiKey::DescribeConfigs, 1) {
            return Ok(false);
        }

        // A Kafka broker describes only its own settings, and rejects a request that names another broker id.
        let resource = ConfigResource {
            resource_type: BROKER_RESOURCE,
            resource_name: id.to_string(),
            configuration_keys: Some(vec!["broker.id".to_owned()]),
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let results = self.send(&request, REQUEST_TIMEOUT).await?.results;
        Ok(results.iter().filter_map(|result| result.error_message.as_deref()).any(is_unexpected_broker_id))
    }
}

#[cfg(test)]
mod tests {
    use minikafka_wire::encode_response;
    use minikafka_wire::metadata::MetadataResponse;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    /// A broker that has Metadata up to this version, and throttles each request.
    fn link(version: i16, throttle_time_ms: i32) -> Link {
        let (client, mut broker) = duplex(1024);
        tokio::spawn(async move {
            while let Ok(length) = broker.read_u32().await {
                broker.read_exact(&mut vec![0; length as usize]).await.expect("a request");
                let response = MetadataResponse { throttle_time_ms, ..Default::default() };
                let mut frame = encode_response(1, version, &response).expect("it fits");
                broker.write_all_buf(&mut frame).await.expect("it is open");
            }
        });
        Link {
            connection: Some(QueryConnection::over(client)),
            offered: [(ApiKey::Metadata.code(), Versions::between(0, version))].into(),
            throttled_until: Instant::now(),
            address: Address { host: "127.0.0.1".to_owned(), port: 0 },
            dialer: Dialer {
                connector: Connector::default(),
                deadline: watch::channel(Instant::now() + Duration::from_secs(600)).1,
            },
        }
    }

    async fn send_twice(mut link: Link) -> Result<MetadataResponse, RequestError> {
        link.send(&metadata_request(None), Duration::from_secs(60)).await?;
        link.send(&metadata_request(None), Duration::from_secs(60)).await
    }

    #[tokio::test]
    async fn a_throttle_delays_the_next_request_or_prevents_it() {
        let started = Instant::now();
        assert!(send_twice(link(9, 300)).await.is_ok());
        assert!(started.elapsed() >= Duration::from_millis(300));
        assert!(matches!(send_twice(link(9, i32::MAX)).await, Err(RequestError::Throttled)));
    }

    #[tokio::test]
    async fn a_version_that_would_create_topics_is_not_used() {
        assert!(matches!(send_twice(link(3, 0)).await, Err(RequestError::Unsupported("Metadata"))));
    }
}
