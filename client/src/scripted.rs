//! An in-process test broker with a real socket, in-memory logs and scripted failures.
//!
//! The broker runs on the same thread as the client under test. Tests use tokio's `start_paused`, so the
//! clock advances only while both are idle, and a busy machine causes no timeout.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{SinkExt, StreamExt};
use minikafka_model::batch::{BatchHeader, Records};
use minikafka_model::{ErrorCode, TopicId, Uuid};
use minikafka_wire::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use minikafka_wire::describe_configs::{
    ConfigEntry, ConfigResult, DescribeConfigsRequest, DescribeConfigsResponse,
};
use minikafka_wire::fetch::{self, FetchRequest, FetchResponse};
use minikafka_wire::init_producer_id::InitProducerIdResponse;
use minikafka_wire::list_offsets::{self, ListOffsetsRequest, ListOffsetsResponse};
use minikafka_wire::metadata::{
    MetadataBroker, MetadataPartition, MetadataRequest, MetadataResponse, MetadataTopic,
};
use minikafka_wire::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, TopicResult,
};
use minikafka_wire::produce::{self, ProduceRequest, ProduceResponse};
use minikafka_wire::{ApiKey, Frame, RequestFrame, api, create_topics, encode_response};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::codec::{Framed, LengthDelimitedCodec};
use tokio_util::sync::{CancellationToken, DropGuard};

/// What happens to one call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// Handles the request normally.
    Serve,
    /// Returns this error code for every partition without handling the request.
    Refuse(i16),
    /// Handles the request after this many milliseconds.
    ServeLate(u64),
    /// Responds with this throttle time in milliseconds and does not read meanwhile.
    Throttle(u16),
    /// Handles the request but never responds.
    ServeWithoutResponse,
    /// Handles the request and closes the connection without responding.
    ServeAndClose,
    /// Closes the connection without handling the request.
    Close,
}

/// The topic that always exists.
pub(crate) const TOPIC: &str = "t";
pub(crate) const TOPIC_ID: TopicId = TopicId(Uuid(77));
/// The n-th InitProducerId request gets this id plus n.
const PRODUCER_ID: i64 = 4000;
/// How many of a producer's latest batches a log remembers, to recognise a retry.
const DEDUPLICATED_BATCHES: usize = 5;
/// The timestamp with which ListOffsets asks for the log start offset.
const EARLIEST_TIMESTAMP: i64 = -2;
/// The config source `DEFAULT_CONFIG`.
const DEFAULT_CONFIG: i8 = 5;

/// The log of a partition.
#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(crate) batches: Vec<Bytes>,
    pub(crate) end: i64,
    producers: BTreeMap<i64, ProducerState>,
}

/// What a log remembers of an idempotent producer.
#[derive(Debug)]
struct ProducerState {
    epoch: i16,
    /// The first sequence, last sequence and base offset of its latest batches, oldest first.
    batches: Vec<(i32, i32, i64)>,
}

/// The broker state that tests inspect and modify.
#[derive(Debug)]
pub(crate) struct Model {
    pub(crate) logs: Vec<Log>,
    pub(crate) leader_epoch: i32,
    pub(crate) has_leader: bool,
    /// The id of the leader, which is also the controller.
    pub(crate) leader: i32,
    /// The ports of brokers 1 and 2, where there are two.
    pub(crate) brokers: Option<(u16, u16)>,
    pub(crate) min_insync_replicas: i32,
    /// The size of every ISR.
    pub(crate) in_sync: i32,
    pub(crate) max_message_bytes: usize,
    /// The epoch and end offset that OffsetForLeaderEpoch returns.
    pub(crate) epoch_end: Option<(i32, i64)>,
    /// Whether broker 2 is the preferred read replica for consumers with a rack.
    pub(crate) redirects_reads: bool,
    /// Whether a fetch gets only the batches that fit its limits.
    pub(crate) limits_fetches: bool,
    /// Overrides the highest advertised version of an API, by API key.
    pub(crate) newest: BTreeMap<i16, i16>,
    /// The number of requests so far, by API key.
    pub(crate) calls: BTreeMap<i16, usize>,
    /// The scripted actions, by API key and the number of the request. Other requests are served.
    pub(crate) script: BTreeMap<(i16, usize), Action>,
    port: u16,
}

/// A running broker, which stops when dropped. A stopped broker closes every connection, but keeps its port,
/// so that no other test gets it.
pub(crate) struct Scripted {
    model: Arc<Mutex<Model>>,
    pub(crate) port: u16,
    _stop: DropGuard,
}

impl Scripted {
    /// Starts a broker with this many partitions.
    pub(crate) async fn start(partitions: usize) -> Scripted {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let model = Arc::new(Mutex::new(Model {
            logs: (0..partitions).map(|_| Log::default()).collect(),
            leader_epoch: 3,
            has_leader: true,
            leader: 1,
            brokers: None,
            min_insync_replicas: 2,
            in_sync: 3,
            max_message_bytes: usize::MAX,
            epoch_end: None,
            redirects_reads: false,
            limits_fetches: false,
            newest: BTreeMap::new(),
            calls: BTreeMap::new(),
            script: BTreeMap::new(),
            port,
        }));
        let stop = CancellationToken::new();
        let shared = model.clone();
        let stopped = stop.clone();
        tokio::spawn(async move {
            loop {
                let (socket, _) = listener.accept().await.expect("a connection");
                // Nagle's algorithm would hold a response back in real time.
                if !stopped.is_cancelled() && socket.set_nodelay(true).is_ok() {
                    tokio::spawn(
                        stopped.child_token().run_until_cancelled_owned(serve(socket, shared.clone())),
                    );
                }
            }
        });
        tokio::spawn(step_clock());
        Scripted { model, port, _stop: stop.drop_guard() }
    }

    /// Starts brokers 1 and 2 with one partition. Each lists both, because a client gets metadata from either.
    pub(crate) async fn pair() -> [Scripted; 2] {
        let brokers = [Scripted::start(1).await, Scripted::start(1).await];
        for broker in &brokers {
            broker.model().brokers = Some((brokers[0].port, brokers[1].port));
        }
        brokers
    }

    pub(crate) fn model(&self) -> MutexGuard<'_, Model> {
        self.model.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the action for the n-th request of an API, counted from 1.
    pub(crate) fn script(&self, api: ApiKey, calls: impl IntoIterator<Item = usize>, action: Action) {
        let mut model = self.model();
        calls.into_iter().for_each(|n| {
            model.script.insert((api.code(), n), action);
        });
    }

    pub(crate) fn calls(&self, api: ApiKey) -> usize {
        self.model().calls.get(&api.code()).copied().unwrap_or(0)
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Returns a client of this broker with short backoffs.
    pub(crate) fn client(&self, settings: &[(&str, &str)]) -> crate::Client {
        let quick = [("retry.backoff.ms", "2"), ("reconnect.backoff.ms", "1"), ("linger.ms", "0")];
        let mut builder = crate::Client::builder().bootstrap(self.address());
        for (key, value) in quick.iter().chain(settings) {
            builder = builder.set(key, value).expect("a valid setting");
        }
        builder.build().expect("a valid configuration")
    }

    /// The values stored in a partition, in order.
    pub(crate) fn values(&self, partition: usize) -> Vec<String> {
        let model = self.model();
        let records =
            model.logs[partition].batches.iter().flat_map(|batch| Records::of(batch).expect("a batch"));
        records
            .map(|record| {
                let value = record.expect("a record").value.expect("a value");
                String::from_utf8_lossy(&value).into_owned()
            })
            .collect()
    }

    /// Appends values as another producer would.
    pub(crate) fn append(&self, partition: usize, values: &[&str]) {
        let mut builder = minikafka_model::batch::BatchBuilder::new();
        values.iter().for_each(|value| builder.push(1, None, Some(value.as_bytes()), &[]));
        let bytes = builder.build(minikafka_model::batch::CompressionType::None, None).expect("a batch");
        let mut model = self.model();
        let epoch = model.leader_epoch;
        model.logs[partition].append(&bytes, epoch).expect("no producer, no refusal");
    }
}

impl Log {
    /// Checks the sequence as Kafka does and appends. Returns the base offset or an error code.
    fn append(&mut self, batch: &Bytes, leader_epoch: i32) -> Result<i64, i16> {
        let header = BatchHeader::parse(batch).expect("a batch");
        header.verify(batch).expect("a good checksum");
        if let Some(id) = header.producer_id {
            let epoch = header.producer_epoch.0;
            let first = header.base_sequence.0;
            let last = header.last_sequence().0;
            if let Some(known) = self.producers.get(&id.0) {
                let duplicate = known.batches.iter().find(|(from, to, _)| *from == first && *to == last);
                if let Some((.., base)) = duplicate
                    && epoch == known.epoch
                {
                    return Ok(*base);
                }
                if epoch < known.epoch {
                    return Err(ErrorCode::InvalidProducerEpoch.code());
                }
                let next = known.batches.last().map_or(0, |(_, last, _)| last + 1);
                let expected = if epoch > known.epoch { 0 } else { next };
                if first != expected {
                    return Err(ErrorCode::OutOfOrderSequenceNumber.code());
                }
            }

            let state = self.producers.entry(id.0).or_insert(ProducerState { epoch, batches: Vec::new() });
            if state.epoch != epoch {
                *state = ProducerState { epoch, batches: Vec::new() };
            }
            state.batches.push((first, last, self.end));
            let too_many = state.batches.len().saturating_sub(DEDUPLICATED_BATCHES);
            state.batches.drain(..too_many);
        }

        // Set the header's base offset and leader epoch, which the checksum does not cover.
        let mut bytes = BytesMut::from(&batch[..]);
        bytes[..8].copy_from_slice(&self.end.to_be_bytes());
        bytes[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
        self.batches.push(bytes.freeze());
        let base = self.end;
        self.end += i64::from(header.count);
        Ok(base)
    }

    /// Truncates the log and the producer state to `end`.
    pub(crate) fn truncate(&mut self, end: i64) {
        self.batches.retain(|batch| BatchHeader::parse(batch).expect("a batch").base_offset.0 < end);
        self.end = end;
        for producer in self.producers.values_mut() {
            producer.batches.retain(|(.., base)| *base < end);
        }
    }
}

/// Keeps a 1 ms timer running, so that tokio's paused clock advances in small steps. While bytes are in a
/// socket, all tasks look idle, and the clock would otherwise jump straight to the client's next timeout.
async fn step_clock() {
    loop {
        tokio::time::sleep(Duration::from_millis(1)).await;
        // Some kernels deliver loopback traffic only after the write returns, so let real time pass too.
        std::thread::sleep(Duration::from_micros(20));
    }
}

/// Serves one connection, with the scripted action for each request.
async fn serve(socket: TcpStream, model: Arc<Mutex<Model>>) {
    let codec = LengthDelimitedCodec::builder().max_frame_length(64 << 20).new_codec();
    let mut framed = Framed::new(socket, codec);
    while let Some(Ok(frame)) = framed.next().await {
        let request = RequestFrame::parse(frame.freeze()).expect("a request that is served");
        let (response, action) = {
            let mut model = model.lock().unwrap_or_else(PoisonError::into_inner);
            let n = model.calls.entry(request.key.code()).or_default();
            *n += 1;
            let n = *n;
            let action = model.script.get(&(request.key.code(), n)).copied().unwrap_or(Action::Serve);
            let response = if action == Action::Close { None } else { model.response(&request, action) };
            (response, action)
        };
        match (action, response) {
            (Action::Close | Action::ServeAndClose, _) => return,
            (Action::ServeWithoutResponse, _) | (_, None) => {}
            (action, Some(response)) => {
                if let Action::ServeLate(millis) = action {
                    tokio::time::sleep(Duration::from_millis(millis)).await;
                }
                if request.key == ApiKey::Fetch {
                    // A consumer fetches again at once. Without a wait, the thread would never be idle.
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                // The codec writes the four length bytes itself.
                let bytes = response.to_bytes().slice(4..);
                if framed.send(bytes).await.is_err() {
                    return;
                }
                if let Action::Throttle(millis) = action {
                    tokio::time::sleep(Duration::from_millis(millis.into())).await;
                }
            }
        }
    }
}

impl Model {
    /// Handles a request and encodes its response. A Produce request with acks=0 has none.
    fn response(&mut self, request: &RequestFrame, action: Action) -> Option<Frame> {
        let code = if let Action::Refuse(code) = action { Some(code) } else { None };
        let id = request.correlation_id;
        let version = request.version;
        let frame = match request.key {
            ApiKey::ApiVersions => {
                let _: ApiVersionsRequest = request.decode().expect("a request");
                let mut api_keys = api::advertised();
                for row in &mut api_keys {
                    if let Some(newest) = self.newest.get(&row.api_key) {
                        row.max_version = *newest;
                    }
                }
                encode_response(id, version, &ApiVersionsResponse { api_keys, ..Default::default() })
            }
            ApiKey::Metadata => {
                let request: MetadataRequest = request.decode().expect("a request");
                encode_response(
                    id,
                    version,
                    &MetadataResponse { error_code: code.unwrap_or(0), ..self.metadata(&request) },
                )
            }
            ApiKey::InitProducerId => {
                let response = InitProducerIdResponse {
                    error_code: code.unwrap_or(0),
                    // Each producer has an id of its own.
                    producer_id: PRODUCER_ID
                        + i64::try_from(self.calls[&ApiKey::InitProducerId.code()]).expect("few"),
                    producer_epoch: 0,
                    ..Default::default()
                };
                encode_response(id, version, &response)
            }
            ApiKey::Produce => {
                let request: ProduceRequest = request.decode().expect("a request");
                let mut response = self.produce(&request, code);
                if let Action::Throttle(millis) = action {
                    response.throttle_time_ms = millis.into();
                }
                if request.acks == 0 {
                    return None;
                }
                encode_response(id, version, &response)
            }
            ApiKey::Fetch => {
                let request: FetchRequest = request.decode().expect("a request");
                encode_response(id, version, &self.fetch(&request, code))
            }
            ApiKey::ListOffsets => {
                let request: ListOffsetsRequest = request.decode().expect("a request");
                encode_response(id, version, &self.offsets(&request, code))
            }
            ApiKey::OffsetForLeaderEpoch => {
                let request: OffsetForLeaderEpochRequest = request.decode().expect("a request");
                encode_response(id, version, &self.epoch_ends(&request))
            }
            ApiKey::DescribeConfigs => {
                let request: DescribeConfigsRequest = request.decode().expect("a request");
                encode_response(id, version, &self.configs(&request, code))
            }
            ApiKey::CreateTopics => {
                let topics =
                    vec![create_topics::TopicResult { error_code: code.unwrap_or(0), ..Default::default() }];
                encode_response(
                    id,
                    version,
                    &create_topics::CreateTopicsResponse { topics, ..Default::default() },
                )
            }
            other => panic!("{other} is not in the script"),
        };
        Some(frame.expect("an answer that can be written"))
    }

    fn metadata(&self, request: &MetadataRequest) -> MetadataResponse {
        let partitions = (0..self.logs.len()).map(|index| MetadataPartition {
            partition_index: i32::try_from(index).expect("few"),
            error_code: if self.has_leader { 0 } else { ErrorCode::LeaderNotAvailable.code() },
            leader_id: if self.has_leader { self.leader } else { -1 },
            leader_epoch: self.leader_epoch,
            replica_nodes: vec![1, 2, 3].into(),
            isr_nodes: (1..=self.in_sync).collect(),
            ..Default::default()
        });
        let topic = MetadataTopic {
            name: Some(TOPIC.to_owned()),
            topic_id: TOPIC_ID.0,
            partitions: partitions.collect(),
            ..Default::default()
        };
        let requested = request.topics.iter().flatten().filter_map(|topic| topic.name.as_deref());
        let others = requested.filter(|name| *name != TOPIC).map(|name| MetadataTopic {
            name: Some(name.to_owned()),
            error_code: if name.contains(' ') {
                ErrorCode::InvalidTopicException.code()
            } else {
                ErrorCode::UnknownTopicOrPartition.code()
            },
            ..Default::default()
        });
        let (first, second) = self.brokers.map_or((self.port, None), |(one, two)| (one, Some(two)));
        let ports = [Some(first), second].into_iter().flatten();
        let brokers = (1..).zip(ports).map(|(node_id, port)| MetadataBroker {
            node_id,
            host: "127.0.0.1".to_owned(),
            port: i32::from(port),
            rack: None,
        });
        MetadataResponse {
            brokers: brokers.collect(),
            controller_id: self.leader,
            topics: others.chain([topic]).collect(),
            ..Default::default()
        }
    }

    fn produce(&mut self, request: &ProduceRequest, code: Option<i16>) -> ProduceResponse {
        let epoch = self.leader_epoch;
        let max_bytes = self.max_message_bytes;
        let code = if self.has_leader { code } else { code.or(Some(ErrorCode::NotLeaderOrFollower.code())) };
        let mut responses = Vec::new();
        for topic in &request.topic_data {
            let partition_responses = topic.partition_data.iter().map(|data| {
                let batch = data.records.clone().expect("records");
                let log = &mut self.logs[usize::try_from(data.index).expect("an index")];
                let result = match code {
                    Some(code) => Err(code),
                    None if batch.len() > max_bytes => Err(ErrorCode::MessageTooLarge.code()),
                    None => log.append(&batch, epoch),
                };
                let (error_code, base_offset) = result.map_or_else(|code| (code, -1), |base| (0, base));
                produce::PartitionResponse {
                    index: data.index,
                    error_code,
                    base_offset,
                    ..Default::default()
                }
            });
            responses.push(produce::TopicResponse {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partition_responses: partition_responses.collect(),
            });
        }
        ProduceResponse { responses, ..Default::default() }
    }

    fn fetch(&self, request: &FetchRequest, code: Option<i16>) -> FetchResponse {
        let mut response_bytes_left = request.max_bytes;
        let responses = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|wanted| {
                let log = &self.logs[usize::try_from(wanted.partition).expect("an index")];
                let has_wrong_epoch =
                    wanted.current_leader_epoch >= 0 && wanted.current_leader_epoch != self.leader_epoch;
                let mut error_code = code.unwrap_or(0);
                if error_code == 0 && has_wrong_epoch {
                    error_code = if wanted.current_leader_epoch < self.leader_epoch {
                        ErrorCode::FencedLeaderEpoch.code()
                    } else {
                        ErrorCode::UnknownLeaderEpoch.code()
                    };
                } else if error_code == 0 && wanted.fetch_offset > log.end {
                    error_code = ErrorCode::OffsetOutOfRange.code();
                }

                let is_wanted = |batch: &&Bytes| {
                    BatchHeader::parse(batch).expect("a batch").last_offset().0 >= wanted.fetch_offset
                };
                let redirects = self.redirects_reads && !request.rack_id.is_empty();
                let mut partition_bytes_left = wanted.partition_max_bytes;
                let fits = |batch: &&Bytes| {
                    let size = i32::try_from(batch.len()).expect("a small batch");
                    if self.limits_fetches && size > response_bytes_left.min(partition_bytes_left) {
                        return false;
                    }
                    response_bytes_left -= size;
                    partition_bytes_left -= size;
                    true
                };
                let records = if error_code == 0 && !redirects {
                    log.batches.iter().filter(is_wanted).take_while(fits).cloned().collect()
                } else {
                    Vec::new()
                };
                fetch::PartitionResponse {
                    partition_index: wanted.partition,
                    error_code,
                    high_watermark: log.end,
                    last_stable_offset: log.end,
                    log_start_offset: 0,
                    preferred_read_replica: if redirects { 2 } else { -1 },
                    records: records.into(),
                    ..Default::default()
                }
            });
            fetch::TopicResponse {
                topic: topic.topic.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });
        FetchResponse { responses: responses.collect(), ..Default::default() }
    }

    fn offsets(&self, request: &ListOffsetsRequest, code: Option<i16>) -> ListOffsetsResponse {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|wanted| {
                let log = &self.logs[usize::try_from(wanted.partition_index).expect("an index")];
                list_offsets::PartitionResponse {
                    partition_index: wanted.partition_index,
                    error_code: code.unwrap_or(0),
                    timestamp: -1,
                    offset: if wanted.timestamp == EARLIEST_TIMESTAMP { 0 } else { log.end },
                    leader_epoch: self.leader_epoch,
                }
            });
            list_offsets::TopicResponse { name: topic.name.clone(), partitions: partitions.collect() }
        });
        ListOffsetsResponse { topics: topics.collect(), ..Default::default() }
    }

    fn epoch_ends(&self, request: &OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|wanted| {
                let log = &self.logs[usize::try_from(wanted.partition).expect("an index")];
                let (leader_epoch, end_offset) = self.epoch_end.unwrap_or((wanted.leader_epoch, log.end));
                EpochEndOffset { error_code: 0, partition: wanted.partition, leader_epoch, end_offset }
            });
            TopicResult { topic: topic.topic.clone(), partitions: partitions.collect() }
        });
        OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }
    }

    fn configs(&self, request: &DescribeConfigsRequest, code: Option<i16>) -> DescribeConfigsResponse {
        let results = request.resources.iter().map(|resource| ConfigResult {
            error_code: code.unwrap_or(0),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs: vec![ConfigEntry {
                name: "min.insync.replicas".to_owned(),
                value: Some(self.min_insync_replicas.to_string()),
                config_source: DEFAULT_CONFIG,
                ..Default::default()
            }],
            ..Default::default()
        });
        DescribeConfigsResponse { results: results.collect(), ..Default::default() }
    }
}

/// Polls `condition` until it holds. Panics after five seconds.
pub(crate) async fn eventually(what: &str, condition: impl Fn() -> bool) {
    let started_at = tokio::time::Instant::now();
    while !condition() {
        assert!(started_at.elapsed() < Duration::from_secs(5), "not within 5 s: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// A subscriber that collects this crate's warnings.
#[derive(Debug, Clone, Default)]
pub(crate) struct Warnings(Arc<Mutex<Vec<String>>>);

impl Warnings {
    pub(crate) fn all(&self) -> Vec<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl tracing::field::Visit for Warnings {
    fn record_debug(&mut self, field: &tracing::field::Field, value: &dyn std::fmt::Debug) {
        if field.name() == "message" {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).push(format!("{value:?}"));
        }
    }
}

impl tracing::Subscriber for Warnings {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        *metadata.level() == tracing::Level::WARN && metadata.target().starts_with(env!("CARGO_CRATE_NAME"))
    }

    fn event(&self, event: &tracing::Event<'_>) {
        event.record(&mut self.clone());
    }

    fn new_span(&self, _: &tracing::span::Attributes<'_>) -> tracing::Id {
        tracing::Id::from_u64(1)
    }

    fn record(&self, _: &tracing::Id, _: &tracing::span::Record<'_>) {}
    fn record_follows_from(&self, _: &tracing::Id, _: &tracing::Id) {}
    fn enter(&self, _: &tracing::Id) {}
    fn exit(&self, _: &tracing::Id) {}
}
