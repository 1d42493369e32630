//! Sends `explain` and `trace` queries to the bootstrap servers over the Kafka protocol.
//!
//! A query is a route of a node's HTTP API, such as `explain`, with its parameters. It travels in a
//! [`DiagnosticRequest`], so that a user needs only a broker's Kafka address and credentials. minikafka's
//! brokers respond with the route's JSON, and other brokers with none.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use minikafka_client::{Address, Connector, Error};
use minikafka_model::ErrorCode;
use minikafka_model::acl::Operation;
use minikafka_model::error_text::is_query_denied;
use minikafka_wire::diagnostics::{DiagnosticRequest, DiagnosticResponse, Param, VERSION};
use minikafka_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use minikafka_wire::metadata::{MetadataRequest, MetadataTopic, RequestTopic};
use minikafka_wire::{Frame, Request, WireError, decode_response, encode_request};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::client_builder::builder;
use crate::client_file::ClientKind;
use crate::failure::{Declined, Failure, Kind, Outcome};
use crate::flags::{Connection, bare_address};
use crate::observe::{CONSUMER_REPLICA_ID, EARLIEST_TIMESTAMP};
use crate::permission::{Permission, denial_hint};
use crate::runtime::run;
use crate::target::Source;

/// The timeout per broker of a query that the user asked for.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout per broker for `explain`, where a broker may first wait five seconds for a late peer.
const EXPLAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for one broker before trying the next as well. A paused broker accepts connections but
/// never responds.
pub(crate) const NEXT_BROKER_DELAY: Duration = Duration::from_millis(300);
/// A larger size prefix is taken as a sign that the peer does not speak plaintext Kafka.
const MAX_RESPONSE_BYTES: u32 = 256 << 20;
/// The most memory that is reserved for a response before its bytes arrive.
const MAX_RESERVED_BYTES: u32 = 2 << 20;
/// The client id and software name of this tool.
pub(crate) const CLIENT: &str = "minikafka-cli";
/// The client id of minikafka's fault-injection lab. A broker can be given rules that make requests fail on
/// purpose. Requests with this client id are exempt: those rules neither fail nor count them.
const EXEMPT_CLIENT: &str = "minikafka-lab";
/// The first version of Metadata with leader epochs. Kafka has served it since 2.1.
const METADATA_WITH_EPOCHS: i16 = 7;
/// The oldest version of ListOffsets that Kafka 4 serves.
const OLDEST_LIST_OFFSETS: i16 = 1;
const CORRELATION_ID: i32 = 1;

/// Returns the JSON of `/v1/ROUTE?PARAMS` from the first bootstrap server that responds. Blocks.
pub fn query_brokers<T: DeserializeOwned>(
    bootstrap: &str,
    route: &str,
    params: &[(&str, String)],
) -> Outcome<T> {
    Brokers::plaintext(bootstrap).query(route, params)
}

/// The brokers to query, and the security settings that they require.
#[derive(Debug, Clone, Default)]
pub struct Brokers {
    pub(crate) servers: String,
    pub(crate) connector: Connector,
    /// What has named the servers, if the order of a command's sources has.
    pub(crate) source: Option<Source>,
}

impl Brokers {
    /// `servers` is a comma-separated list of addresses.
    pub fn new(servers: &str, connector: Connector) -> Brokers {
        let servers = servers.split(',').map(bare_address).collect::<Vec<_>>().join(",");
        Brokers { servers, connector, source: None }
    }

    /// Moves the first `count` servers to the end, so that a query starts at another.
    pub fn rotated(self, count: usize) -> Brokers {
        let mut servers = Vec::from_iter(self.servers.split(','));
        let first = count % servers.len();
        servers.rotate_left(first);
        Brokers { servers: servers.join(","), ..self }
    }

    /// Adds the source of the servers to a failure to connect.
    pub(crate) fn name_source(&self, failure: Failure) -> Failure {
        match &self.source {
            Some(source) => source.name_in(failure),
            None => failure,
        }
    }

    /// Returns the brokers at `servers`, with the same security settings.
    pub fn at(&self, servers: &str) -> Brokers {
        Brokers::new(servers, self.connector.clone())
    }

    pub(crate) fn plaintext(servers: &str) -> Brokers {
        Brokers { servers: servers.to_owned(), ..Brokers::default() }
    }

    /// Like [`query_brokers`], with the security settings.
    pub fn query<T: DeserializeOwned>(&self, route: &str, params: &[(&str, String)]) -> Outcome<T> {
        run(self.query_async(route, params))
    }

    /// Returns a topic as the broker at `address` knows it, without creating it.
    pub async fn describe_topic_at(&self, address: &Address, topic: &str) -> io::Result<MetadataTopic> {
        let wanted = RequestTopic { name: Some(topic.to_owned()), ..RequestTopic::default() };
        let request = MetadataRequest {
            topics: Some(vec![wanted]),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let mut connection = QueryConnection::open(&self.connector, address).await?;
        let mut response = connection.request(&request, METADATA_WITH_EPOCHS).await?;
        response.topics.pop().ok_or_else(|| io::Error::other("the response omits the topic"))
    }

    /// Returns those of `partitions` that the broker at `address` refuses to serve as their leader. A broker's
    /// metadata names it as the leader of a new partition before it has created the log.
    pub async fn refused_at(
        &self,
        address: &Address,
        topic: &str,
        partitions: &[i32],
    ) -> io::Result<Vec<i32>> {
        let lookup = |&partition_index| ListOffsetsPartition {
            partition_index,
            timestamp: EARLIEST_TIMESTAMP,
            ..ListOffsetsPartition::default()
        };
        let topic =
            ListOffsetsTopic { name: topic.to_owned(), partitions: partitions.iter().map(lookup).collect() };
        let request = ListOffsetsRequest {
            replica_id: CONSUMER_REPLICA_ID,
            topics: vec![topic],
            ..ListOffsetsRequest::default()
        };

        let mut connection = QueryConnection::open(&self.connector, address).await?;
        let response = connection.request(&request, OLDEST_LIST_OFFSETS).await?;
        let results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let refused = results.filter(|it| it.error_code == ErrorCode::NotLeaderOrFollower.code());
        Ok(refused.map(|it| it.partition_index).collect())
    }

    /// Like [`Brokers::query`], inside a runtime.
    pub async fn query_async<T: DeserializeOwned>(
        &self,
        route: &str,
        params: &[(&str, String)],
    ) -> Outcome<T> {
        query(
            self,
            route,
            params,
            if matches!(route, "explain" | "timeline") { EXPLAIN_TIMEOUT } else { TIMEOUT },
        )
        .await
    }
}

impl Connection {
    /// The servers and security settings of these flags.
    pub fn brokers(&self) -> Outcome<Brokers> {
        let target = self.cluster.target()?;
        let connector = builder(self, ClientKind::Admin, &[])?.connector().map_err(Failure::usage)?;
        Ok(Brokers { source: Some(target.source.clone()), ..Brokers::new(&target.servers, connector) })
    }
}

/// Sends a diagnostic query and parses the JSON of the first response. `limit` is the timeout per broker.
pub(crate) async fn query<T: DeserializeOwned>(
    brokers: &Brokers,
    route: &str,
    params: &[(&str, String)],
    limit: Duration,
) -> Outcome<T> {
    let frame = encode(route, params).map_err(Failure::usage)?;
    let (address, response) =
        first_response(brokers, &frame, limit).await.map_err(|it| brokers.name_source(it))?;
    if !response.invalid.0.is_empty() {
        return Err(refusal(&String::from_utf8_lossy(&response.invalid.0)));
    }
    if response.json.0.is_empty() {
        return Err(Failure::error(format!(
            "the broker at {address} does not support {route}: it is Apache Kafka or another implementation"
        ))
        .hint("`minikafka explain` and `minikafka topic describe` work with any Kafka cluster")
        .declined(Declined::Unsupported));
    }
    serde_json::from_slice(&response.json.0)
        .map_err(|error| Failure::error(format!("{address} sent a malformed {route} response: {error}")))
}

/// Turns a broker's reason for refusing a query into a failure, with a hint if ACLs denied the query.
fn refusal(message: &str) -> Failure {
    let failure = Failure::usage(message);
    let needed = [Permission::cluster(Operation::Describe)];
    if is_query_denied(message)
        && let Some(hint) = denial_hint(ErrorCode::ClusterAuthorizationFailed, &needed)
    {
        return failure.hint(hint).declined(Declined::Denied);
    }
    failure
}

/// Parses a comma-separated list of addresses. An empty list is a usage error.
pub(crate) fn addresses(bootstrap: &str) -> Outcome<Vec<Address>> {
    let listed = bootstrap.split(',').map(str::trim).filter(|address| !address.is_empty());
    match listed.map(str::parse).collect::<Result<Vec<Address>, _>>() {
        Ok(addresses) if addresses.is_empty() => Err(Failure::usage("the bootstrap servers name no broker")),
        parsed => parsed.map_err(|error| Failure::usage(format!("bootstrap servers: {error}"))),
    }
}

/// Returns the first response of any bootstrap server. The next server is tried as soon as an attempt fails,
/// or after [`NEXT_BROKER_DELAY`] without a result. The earlier attempts keep running meanwhile.
async fn first_response(
    brokers: &Brokers,
    frame: &Frame,
    limit: Duration,
) -> Outcome<(Address, DiagnosticResponse)> {
    let mut untried = addresses(&brokers.servers)?.into_iter();
    let mut attempts = JoinSet::new();
    let mut errors = Vec::new();
    loop {
        if let Some(address) = untried.next() {
            let frame = frame.clone();
            let connector = brokers.connector.clone();
            attempts.spawn(async move {
                Connector::await_names(std::slice::from_ref(&address), 2 * limit).await;
                (timeout(limit, exchange(&connector, &address, frame)).await, address)
            });
        }

        let attempt = tokio::select! {
            attempt = attempts.join_next() => attempt,
            () = sleep(NEXT_BROKER_DELAY) => continue,
        };
        match attempt.transpose().map_err(Failure::error)? {
            Some((Ok(Ok(response)), address)) => return Ok((address, response)),
            Some((Ok(Err(error)), address)) => errors.push(format!("{address} ({error})")),
            Some((Err(_), address)) => errors.push(format!("{address} (no response within {limit:?})")),
            None => break,
        }
    }

    let failure = Failure::of(Kind::CannotConnect, format!("no broker responded: {}", errors.join(", ")));
    Err(failure
        .hint("name the Kafka address of a live broker with -b, or a local node's HTTP address with --at"))
}

fn encode(route: &str, params: &[(&str, String)]) -> Result<Frame, WireError> {
    let request = DiagnosticRequest {
        client_software_name: CLIENT.to_owned(),
        client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        route: route.to_owned(),
        params: params
            .iter()
            .map(|(name, value)| Param { name: (*name).to_owned(), value: value.clone() })
            .collect(),
    };
    encode_request(CORRELATION_ID, Some(CLIENT), VERSION, &request)
}

async fn exchange(connector: &Connector, address: &Address, frame: Frame) -> io::Result<DiagnosticResponse> {
    QueryConnection::open(connector, address).await?.exchange(frame).await
}

/// A plaintext or TLS stream.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> Stream for T {}

/// A connection for several queries to one broker. It must be dropped after an error or a cancelled query.
pub struct QueryConnection(Box<dyn Stream>);

impl QueryConnection {
    /// Connects and authenticates.
    pub async fn open(connector: &Connector, address: &Address) -> io::Result<QueryConnection> {
        match connector.connect(address, 2 * TIMEOUT).await {
            Ok(stream) => Ok(QueryConnection::over(stream)),
            Err(Error::Unreachable { mut attempts }) if attempts.len() == 1 => {
                Err(io::Error::other(attempts.remove(0).reason))
            }
            Err(other) => Err(io::Error::other(other)),
        }
    }

    /// Returns the JSON and the record batches of the response.
    pub async fn query<T: DeserializeOwned>(
        &mut self,
        route: &str,
        params: &[(&str, String)],
    ) -> io::Result<(T, Bytes)> {
        let response = self.exchange(encode(route, params).map_err(io::Error::other)?).await?;
        if !response.invalid.0.is_empty() {
            return Err(io::Error::other(String::from_utf8_lossy(&response.invalid.0)));
        }
        Ok((serde_json::from_slice(&response.json.0)?, response.records.0))
    }

    /// Sends an ordinary Kafka request as [`EXEMPT_CLIENT`], so that injected faults do not affect it.
    pub(crate) async fn request<R: Request>(&mut self, request: &R, version: i16) -> io::Result<R::Response> {
        self.request_as(EXEMPT_CLIENT, request, version).await
    }

    /// Sends an ordinary Kafka request with this client id.
    pub(crate) async fn request_as<R: Request>(
        &mut self,
        client_id: &str,
        request: &R,
        version: i16,
    ) -> io::Result<R::Response> {
        let frame =
            encode_request(CORRELATION_ID, Some(client_id), version, request).map_err(io::Error::other)?;
        decode_response::<R>(&self.round_trip(frame).await?, CORRELATION_ID, version)
            .map_err(io::Error::other)
    }

    /// Wraps a stream that is already connected and authenticated.
    pub(crate) fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + Sync + 'static,
    ) -> QueryConnection {
        QueryConnection(Box::new(stream))
    }

    async fn exchange(&mut self, frame: Frame) -> io::Result<DiagnosticResponse> {
        let body = self.round_trip(frame).await?;
        decode_response::<DiagnosticRequest>(&body, CORRELATION_ID, VERSION).map_err(io::Error::other)
    }

    /// Writes one frame, and returns the response without its size prefix.
    async fn round_trip(&mut self, mut frame: Frame) -> io::Result<Bytes> {
        let stream = &mut self.0;
        stream.write_all_buf(&mut frame).await?;
        stream.flush().await?;
        let length = stream
            .read_u32()
            .await
            .map_err(|_| io::Error::other("it closed the connection, and may require authentication"))?;
        if length > MAX_RESPONSE_BYTES {
            return Err(io::Error::other(
                "it is not a plaintext Kafka listener; for TLS, pass --command-config",
            ));
        }
        let mut body = Vec::with_capacity(length.min(MAX_RESERVED_BYTES) as usize);
        stream.take(length.into()).read_to_end(&mut body).await?;
        Ok(body.into())
    }
}
