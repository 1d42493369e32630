//! Programs written against the client and testing APIs of every release, from def44c5 to e29fbd5.
//!
//! This file is frozen: if it stops compiling or passing, fix the library. The struct literals and matches
//! are exhaustive on purpose, because a new field or variant would break users too.

mod fdf76a1;
mod v0_3_0;
mod v0_4_0;
mod v0_5_0;
mod v0_6_0;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use minikafka_client::{
    Acks, Address, Admin, Attempt, AttemptOutcome, BrokerError, BrokerId, Client, ClientBuilder,
    ClientConfig, CloseReport, ClusterDescription, Compression, ConfigChange, ConfigEntry, ConfigError,
    ConfigKey, ConfigResource, ConfigSource, Consumer, ConsumerBuilder, ConsumerRecord, CreatedTopic,
    Delivery, ElectionType, EnqueueError, Error, FeatureChange, FeatureUpdate, FoundOffset, GaveUp,
    IsolationLevel, KEYS, LogDir, MorePartitions, NewTopic, Offset, OffsetReset, OffsetSpec, PartitionIndex,
    Persisted, Positions, ProduceError, Producer, QuorumDescription, Record, Start, Stored, TopicDescription,
    TopicView, WallMs, murmur2, partition_of_key,
};
use minikafka_testing::{
    Action, ApiKey, ClusterBuilder, Direction, ErrorCode, FaultKind, FaultSpec, Faults, Planned, StartError,
    TestCluster, Then, When,
};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const TIMEOUT: Duration = Duration::from_secs(120);
const TOPIC: &str = "orders";

#[tokio::test]
async fn a_program_for_the_first_release_still_works() -> Outcome {
    let program = async {
        let builder: ClusterBuilder = TestCluster::builder().nodes(1).set("num.partitions", "1");
        let started: Result<TestCluster, StartError> = builder.start().await;
        let mut cluster = started?;
        let client = configure(&cluster)?;
        client.connect().await?;
        create_topic(&client.admin()).await?;
        produce(&cluster, client.producer()).await?;
        administer(&client.admin()).await?;
        cluster.stop(1).await;
        cluster.restart(1).await?;
        cluster.crash(1).await;
        cluster.restart(1).await?;
        let client = cluster.client().build()?;
        consume(client.consumer()).await?;
        assert!(client.view().topic(TOPIC).is_some());
        assert!(client.admin().delete_topics(&[TOPIC.to_owned()]).await?[0].1.is_ok());
        Ok(())
    };
    tokio::time::timeout(TIMEOUT, program).await?
}

fn configure(cluster: &TestCluster) -> Outcome<Client> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), "compression.type=none\nauto.offset.reset=earliest\n")?;
    let builder: ClientBuilder = Client::builder().bootstrap(cluster.bootstrap()).client_id("released");
    assert!(matches!(
        builder.clone().set("ack", "1"),
        Err(ConfigError::UnknownKey { key: _, nearest: Some(_) })
    ));
    let client =
        builder.from_properties(file.path())?.from_env("RELEASED_API_")?.set("linger.ms", "0")?.build()?;
    let config: &ClientConfig = client.config();
    let Address { host, port } = cluster.bootstrap().parse()?;
    assert_eq!(config.bootstrap_servers, [Address { host, port }]);
    assert_eq!((config.acks, config.compression), (Acks::All, Compression::None));
    assert_eq!(config.isolation_level, IsolationLevel::ReadUncommitted);
    match config.auto_offset_reset {
        OffsetReset::Earliest => {}
        OffsetReset::Latest | OffsetReset::None => panic!("the file was not applied"),
    }
    assert!(config.diff_from_default().contains(&("linger.ms", "0".to_owned())));
    assert!(KEYS.iter().any(|&ConfigKey { name, default, doc: _ }| (name, default) == ("acks", "all")));
    Ok(client)
}

async fn create_topic(admin: &Admin) -> Outcome {
    let literal = NewTopic {
        name: "unused".to_owned(),
        partitions: None,
        replication_factor: None,
        assignment: BTreeMap::new(),
        configs: Vec::new(),
    };
    assert!(admin.create_topics(&[literal.assign(0, [1])], true).await?[0].1.is_ok());
    let topic = NewTopic::new(TOPIC).partitions(1).replication_factor(1).config("retention.ms", "-1");
    let created: Vec<(String, Result<CreatedTopic, BrokerError>)> =
        admin.create_topics(&[topic], false).await?;
    assert!(matches!(
        created[0].1,
        Ok(CreatedTopic { id: Some(_), partitions: Some(1), replication_factor: Some(1) })
    ));
    Ok(())
}

async fn produce(cluster: &TestCluster, producer: Producer) -> Outcome {
    let record = Record::to(TOPIC).key("k").value("v").header("h", "1").timestamp(1000);
    let delivery: Delivery = producer.send(record).await?;
    assert_eq!(delivery.partition(), partition_of_key(b"k", 1));
    assert_eq!(murmur2(b"21"), -973_932_308);
    let Stored { topic, partition, offset, timestamp } = delivery.await?;
    assert_eq!((offset, timestamp), (Some(Offset(0)), WallMs(1000)));

    let faults: &Faults = cluster.faults(1);
    let spec = FaultSpec {
        kind: FaultKind::Replication,
        peer: "*".to_owned(),
        direction: Direction::Out,
        action: Action::Delay,
        delay_ms: 1,
        for_ms: 1000,
    };
    assert!(faults.set(spec).is_ok());
    faults.clear(None);

    let record = Record {
        topic,
        partition: Some(partition),
        key: None,
        value: None,
        headers: Vec::new(),
        timestamp: None,
    };
    for (offset, then) in
        (1..).zip([Then::LoseRequest, Then::LoseAnswer, Then::AnswerLate(Duration::from_millis(5))])
    {
        let when: When<'_> = cluster.when(ApiKey::Produce).at(1).call(1);
        let planned: Planned = when.then(then);
        assert_eq!(producer.try_send(&record)?.await?.offset, Some(Offset(offset)));
        assert_eq!(planned.happened(), 1);
        cluster.forget_script();
    }

    let code = ErrorCode::TopicAuthorizationFailed;
    let _rule = cluster.when(ApiKey::Produce).then(Then::Refuse(code));
    let error: ProduceError = producer.send(record).await?.await.expect_err("rejected");
    assert_eq!((error.topic(), error.partition()), (TOPIC, PartitionIndex(0)));
    assert_eq!((error.kafka_code(), error.persisted()), (Some(code), Persisted::No));
    assert_eq!(error.last_answer().map(|answer| answer.code), Some(code));
    assert!(matches!(error.gave_up(), GaveUp::Refused) && !error.is_retriable());
    let Attempt { at: _, broker, outcome } = error.attempts().last().expect("an attempt");
    assert_eq!(*broker, Some(BrokerId(1)));
    assert!(matches!(outcome, AttemptOutcome::Refused { error: _, may_be_stored: false }));

    let missing = producer.send(Record::to(TOPIC).partition(9)).await;
    assert!(matches!(missing, Err(EnqueueError::NoSuchPartition { topic: _, partition: _, count: 1 })));
    producer.flush().await;
    assert_eq!(producer.waiting(), 0);
    let CloseReport { delivered, failed, given_up } = producer.close(TIMEOUT).await;
    assert_eq!((delivered, failed, given_up), (4, 1, 0));
    Ok(())
}

async fn administer(admin: &Admin) -> Outcome {
    let names = [TOPIC.to_owned()];
    assert_eq!(admin.list_topics().await?, names);
    assert!(admin.describe_all_topics().await?.topics.contains_key(TOPIC));
    let topics: Vec<TopicView> = admin.describe_topics(&names).await?;
    assert_eq!(topics[0].partitions[&PartitionIndex(0)].replicas, [BrokerId(1)]);
    let described: Vec<TopicDescription> = admin.describe_topic_partitions(&names, 10).await?;
    assert_eq!(described[0].view.name, TOPIC);
    let cluster: ClusterDescription = admin.describe_cluster().await?;
    assert_eq!(cluster.nodes[&BrokerId(1)].broker.id, BrokerId(1));
    let quorum: QuorumDescription = admin.describe_quorum().await?;
    assert_eq!(quorum.voters[0].id, BrokerId(1));
    let dirs: Vec<LogDir> = admin.describe_log_dirs(BrokerId(1)).await?;
    assert!(dirs[0].replicas.iter().any(|replica| replica.topic == TOPIC));
    assert!(admin.api_versions().await?.remove(0).1?.of(ApiKey::Fetch).is_some());
    let end: FoundOffset =
        admin.list_offsets(&[(TOPIC.to_owned(), 0, OffsetSpec::Latest)]).await.remove(0).1?;
    assert_eq!(end.offset, Some(Offset(4)));

    let resource = ConfigResource::Topic(TOPIC.to_owned());
    let entries: Vec<ConfigEntry> =
        admin.describe_configs(&resource, Some(&["retention.ms".to_owned()])).await?;
    assert_eq!((entries[0].value.as_deref(), &entries[0].source), (Some("-1"), &ConfigSource::Topic));
    for change in [ConfigChange::Set("1000".to_owned()), ConfigChange::Unset] {
        admin.alter_configs(&resource, &[("retention.ms".to_owned(), change)], true).await?;
    }
    let more = MorePartitions { topic: TOPIC.to_owned(), total: 2, assignment: None };
    assert!(admin.create_partitions(&[more], true).await?[0].1.is_ok());
    assert!(admin.elect_leaders(ElectionType::Preferred, None).await?.is_empty());
    let update = FeatureUpdate { name: "unknown".to_owned(), level: 1, change: FeatureChange::Upgrade };
    let error: Error = admin.update_features(&[update], true).await.expect_err("unknown feature");
    assert!(!error.is_retriable());
    Ok(())
}

async fn consume(builder: ConsumerBuilder) -> Outcome {
    let mut consumer: Consumer = builder.assign(TOPIC, 0, Start::Earliest).start();
    let positions: Positions = consumer.positions();
    let record: ConsumerRecord = consumer.next().await.expect("open")?;
    assert_eq!((record.key, record.value), (Some("k".into()), Some("v".into())));
    assert_eq!((record.offset, record.timestamp, record.headers.len()), (Offset(0), WallMs(1000), 1));
    assert!(positions.pause(TOPIC, 0) && positions.resume(TOPIC, 0));
    assert!(positions.seek(TOPIC, 0, Start::At(Offset(3))));
    assert_eq!(consumer.next().await.expect("open")?.offset, Offset(3));
    assert_eq!((positions.position(TOPIC, 0), positions.lag(TOPIC, 0)), (Some(Offset(4)), Some(0)));
    assert_eq!(positions.assigned(), [(TOPIC.to_owned(), 0)]);
    assert!(positions.unassign(TOPIC, 0));
    Ok(())
}

/// The types of release d5705a1 that a program can construct or match exhaustively.
mod d5705a1 {
    use std::collections::BTreeMap;
    use std::sync::Arc;
    use std::time::{Duration, SystemTime};

    use bytes::Bytes;
    use minikafka_client::acl::{
        Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, RawAcl, ResourceType,
    };
    use minikafka_client::{
        Acks, Address, Attempt, AttemptOutcome, Broker, BrokerError, BrokerId, ClientConfig, CloseReport,
        ClusterDescription, ClusterNode, ClusterView, Compression, ConfigChange, ConfigEntry, ConfigKey,
        ConfigResource, ConfigSource, ConfigSynonym, ConsumerRecord, CreatedTopic, ElectionType,
        EligibleLeaders, EpochEnd, FeatureChange, FeatureUpdate, FoundOffset, GroupProtocol, Header,
        IsolationLevel, LeaderEpoch, LogDir, LogDirReplica, MorePartitions, NewTopic, Offset, OffsetReset,
        OffsetSpec, PartitionIndex, PartitionState, PartitionView, Persisted, QuorumDescription,
        QuorumReplica, Reassignment, Record, ScramMechanism, Start, Stored, TopicDescription, TopicId,
        TopicView, VoterEndpoint, WallMs,
    };
    use minikafka_testing::{Action, ApiKey, Direction, ErrorCode, FaultKind, FaultSpec, Then};

    /// Compiles only while each struct has exactly these fields.
    macro_rules! struct_literals {
        ($($name:ident { $($field:ident: $kind:ty),* $(,)? })*) => {$(
            const _: fn($name) -> $name = |value| {
                $(let $field: $kind = value.$field;)*
                $name { $($field),* }
            };
        )*};
    }

    /// Compiles only while each enum has exactly these variants.
    macro_rules! exhaustive_matches {
        ($($name:ident { $($variant:ident $(($($item:tt)*))? $({ $($field:tt)* })?),* })*) => {$(
            const _: fn($name) = |value| match value {
                $($name::$variant $(($($item)*))? $({ $($field)* })? => {})*
            };
        )*};
    }

    /// Matches an enum exhaustively, and checks the number of each variant.
    macro_rules! assert_numbers {
        ($name:ident: $($variant:ident = $number:literal,)*) => {
            exhaustive_matches!($name { $($variant),* });
            $(assert_eq!($name::$variant as i16, $number, stringify!($variant));)*
        };
    }

    struct_literals! {
        Acl {
            resource_type: ResourceType, pattern_type: PatternType, name: String, principal: String,
            host: String, operation: Operation, permission: Permission,
        }
        AclFilter {
            resource_type: Option<ResourceType>, pattern_type: Option<PatternFilter>, name: Option<String>,
            principal: Option<String>, host: Option<String>, operation: Option<Operation>,
            permission: Option<Permission>,
        }
        Address { host: String, port: u16 }
        Attempt { at: SystemTime, broker: Option<BrokerId>, outcome: AttemptOutcome }
        Broker { id: BrokerId, address: Address, rack: Option<String> }
        BrokerError { code: ErrorCode, number: i16, message: Option<String> }
        CloseReport { delivered: u64, failed: u64, given_up: u64 }
        ClusterDescription {
            cluster_id: Option<String>, controller: Option<BrokerId>, nodes: BTreeMap<BrokerId, ClusterNode>,
        }
        ClusterNode { broker: Broker, fenced: Option<bool> }
        ClusterView {
            cluster_id: Option<String>, controller: Option<BrokerId>, brokers: BTreeMap<BrokerId, Broker>,
            topics: BTreeMap<String, TopicView>,
        }
        ConfigEntry {
            name: String, value: Option<String>, source: ConfigSource, read_only: bool, sensitive: bool,
            synonyms: Vec<ConfigSynonym>,
        }
        ConfigKey { name: &'static str, default: &'static str, doc: &'static str }
        ConfigSynonym { name: String, value: Option<String>, source: ConfigSource }
        ConsumerRecord {
            topic: Arc<str>, partition: PartitionIndex, offset: Offset, timestamp: WallMs,
            leader_epoch: Option<LeaderEpoch>, key: Option<Bytes>, value: Option<Bytes>,
            headers: Vec<Header>,
        }
        CreatedTopic { id: Option<TopicId>, partitions: Option<i32>, replication_factor: Option<i16> }
        EligibleLeaders { elr: Vec<BrokerId>, last_known: Vec<BrokerId> }
        EpochEnd { epoch: Option<LeaderEpoch>, end_offset: Option<Offset> }
        FaultSpec {
            kind: FaultKind, peer: String, direction: Direction, action: Action, delay_ms: u64, for_ms: u64,
        }
        FeatureUpdate { name: String, level: i16, change: FeatureChange }
        FoundOffset { offset: Option<Offset>, timestamp: Option<WallMs>, leader_epoch: Option<LeaderEpoch> }
        Header { key: Bytes, value: Option<Bytes> }
        LogDir {
            path: String, error: Option<BrokerError>, replicas: Vec<LogDirReplica>, total_bytes: Option<i64>,
            usable_bytes: Option<i64>,
        }
        LogDirReplica {
            topic: String, partition: PartitionIndex, size: i64, offset_lag: i64, is_future: bool,
        }
        MorePartitions { topic: String, total: i32, assignment: Option<Vec<Vec<BrokerId>>> }
        NewTopic {
            name: String, partitions: Option<i32>, replication_factor: Option<i16>,
            assignment: BTreeMap<PartitionIndex, Vec<BrokerId>>, configs: Vec<(String, String)>,
        }
        PartitionState {
            leader: Option<BrokerId>, leader_epoch: Option<LeaderEpoch>, isr: Vec<BrokerId>,
            min_isr: Option<u16>,
        }
        PartitionView {
            index: PartitionIndex, leader: Option<BrokerId>, leader_epoch: Option<LeaderEpoch>,
            replicas: Vec<BrokerId>, isr: Vec<BrokerId>, offline: Vec<BrokerId>,
        }
        QuorumDescription {
            leader: Option<BrokerId>, leader_epoch: i32, high_watermark: i64, voters: Vec<QuorumReplica>,
            observers: Vec<QuorumReplica>, endpoints: Vec<VoterEndpoint>,
        }
        QuorumReplica {
            id: BrokerId, directory: Option<_>, log_end_offset: Option<i64>, last_fetch: Option<i64>,
            last_caught_up: Option<i64>,
        }
        RawAcl {
            resource_type: i8, pattern_type: i8, name: Option<String>, principal: Option<String>,
            host: Option<String>, operation: i8, permission: i8,
        }
        Reassignment { replicas: Vec<BrokerId>, adding: Vec<BrokerId>, removing: Vec<BrokerId> }
        Record {
            topic: Arc<str>, partition: Option<PartitionIndex>, key: Option<Bytes>, value: Option<Bytes>,
            headers: Vec<Header>, timestamp: Option<WallMs>,
        }
        Stored { topic: Arc<str>, partition: PartitionIndex, offset: Option<Offset>, timestamp: WallMs }
        TopicDescription { view: TopicView, eligible: Option<BTreeMap<PartitionIndex, EligibleLeaders>> }
        TopicView {
            name: String, id: Option<TopicId>, error: Option<ErrorCode>, is_internal: bool,
            partitions: BTreeMap<PartitionIndex, PartitionView>,
        }
        VoterEndpoint { id: BrokerId, listener: String, host: String, port: u16 }
    }

    exhaustive_matches! {
        Acks { All, Leader, None }
        Action { Drop, Hold, Delay, Stop, Slow }
        AttemptOutcome { Refused { error: _, may_be_stored: _ }, NoAnswer(_), NotSent(_), NoLeader }
        Compression { None, Gzip, Snappy, Lz4, Zstd }
        ConfigChange { Set(_), Unset }
        ConfigResource { Topic(_), Broker(_), ClusterDefault, BrokerLogger(_) }
        ConfigSource {
            Topic, DynamicBroker, DynamicDefaultBroker, StaticBroker, Default, BrokerLogger, Other(_)
        }
        Direction { In, Out, Both }
        ElectionType { Preferred, Unclean }
        FaultKind { Replication, Heartbeats, Isr, Metadata, Fetching, Disk }
        FeatureChange { Upgrade, SafeDowngrade, UnsafeDowngrade }
        IsolationLevel { ReadUncommitted, ReadCommitted }
        OffsetReset { Earliest, Latest, None }
        OffsetSpec {
            Earliest, Latest, MaxTimestamp, Time(_), EarliestLocal, LatestTiered, EarliestPendingUpload
        }
        Permission { Deny, Allow }
        Persisted { No, Maybe }
        ScramMechanism { Sha256, Sha512 }
        Start { Earliest, Latest, At(_), Time(_) }
        Then { Refuse(_), LoseRequest, LoseAnswer, AnswerLate(_) }
    }

    #[test]
    fn api_keys_keep_their_variants_and_numbers() {
        assert_numbers! {
            ApiKey:
            Produce = 0, Fetch = 1, ListOffsets = 2, Metadata = 3, OffsetCommit = 8, OffsetFetch = 9,
            FindCoordinator = 10, JoinGroup = 11, Heartbeat = 12, LeaveGroup = 13, SyncGroup = 14,
            DescribeGroups = 15, ListGroups = 16, SaslHandshake = 17, ApiVersions = 18, CreateTopics = 19,
            DeleteTopics = 20, DeleteRecords = 21, InitProducerId = 22, OffsetForLeaderEpoch = 23,
            AddPartitionsToTxn = 24, AddOffsetsToTxn = 25, EndTxn = 26, WriteTxnMarkers = 27,
            TxnOffsetCommit = 28, DescribeAcls = 29, CreateAcls = 30, DeleteAcls = 31, DescribeConfigs = 32,
            AlterConfigs = 33, DescribeLogDirs = 35, SaslAuthenticate = 36, CreatePartitions = 37,
            DeleteGroups = 42, ElectLeaders = 43, IncrementalAlterConfigs = 44,
            AlterPartitionReassignments = 45, ListPartitionReassignments = 46, OffsetDelete = 47,
            DescribeUserScramCredentials = 50, AlterUserScramCredentials = 51, DescribeQuorum = 55,
            UpdateFeatures = 57, DescribeCluster = 60, DescribeProducers = 61, UnregisterBroker = 64,
            DescribeTransactions = 65, ListTransactions = 66, ConsumerGroupHeartbeat = 68,
            ConsumerGroupDescribe = 69, ListConfigResources = 74, DescribeTopicPartitions = 75,
        }
    }

    #[test]
    fn error_codes_keep_their_variants_and_numbers() {
        assert_numbers! {
            ErrorCode:
            UnknownServerError = -1, None = 0, OffsetOutOfRange = 1, CorruptMessage = 2,
            UnknownTopicOrPartition = 3, InvalidFetchSize = 4, LeaderNotAvailable = 5,
            NotLeaderOrFollower = 6, RequestTimedOut = 7, BrokerNotAvailable = 8, ReplicaNotAvailable = 9,
            MessageTooLarge = 10, StaleControllerEpoch = 11, OffsetMetadataTooLarge = 12,
            NetworkException = 13, CoordinatorLoadInProgress = 14, CoordinatorNotAvailable = 15,
            NotCoordinator = 16, InvalidTopicException = 17, RecordListTooLarge = 18, NotEnoughReplicas = 19,
            NotEnoughReplicasAfterAppend = 20, InvalidRequiredAcks = 21, IllegalGeneration = 22,
            InconsistentGroupProtocol = 23, InvalidGroupId = 24, UnknownMemberId = 25,
            InvalidSessionTimeout = 26, RebalanceInProgress = 27, InvalidCommitOffsetSize = 28,
            TopicAuthorizationFailed = 29, GroupAuthorizationFailed = 30, ClusterAuthorizationFailed = 31,
            InvalidTimestamp = 32, UnsupportedSaslMechanism = 33, IllegalSaslState = 34,
            UnsupportedVersion = 35, TopicAlreadyExists = 36, InvalidPartitions = 37,
            InvalidReplicationFactor = 38, InvalidReplicaAssignment = 39, InvalidConfig = 40,
            NotController = 41, InvalidRequest = 42, UnsupportedForMessageFormat = 43, PolicyViolation = 44,
            OutOfOrderSequenceNumber = 45, DuplicateSequenceNumber = 46, InvalidProducerEpoch = 47,
            InvalidTxnState = 48, InvalidProducerIdMapping = 49, InvalidTransactionTimeout = 50,
            ConcurrentTransactions = 51, TransactionCoordinatorFenced = 52,
            TransactionalIdAuthorizationFailed = 53, SecurityDisabled = 54, OperationNotAttempted = 55,
            KafkaStorageError = 56, LogDirNotFound = 57, SaslAuthenticationFailed = 58,
            UnknownProducerId = 59, ReassignmentInProgress = 60, DelegationTokenAuthDisabled = 61,
            DelegationTokenNotFound = 62, DelegationTokenOwnerMismatch = 63,
            DelegationTokenRequestNotAllowed = 64, DelegationTokenAuthorizationFailed = 65,
            DelegationTokenExpired = 66, InvalidPrincipalType = 67, NonEmptyGroup = 68, GroupIdNotFound = 69,
            FetchSessionIdNotFound = 70, InvalidFetchSessionEpoch = 71, ListenerNotFound = 72,
            TopicDeletionDisabled = 73, FencedLeaderEpoch = 74, UnknownLeaderEpoch = 75,
            UnsupportedCompressionType = 76, StaleBrokerEpoch = 77, OffsetNotAvailable = 78,
            MemberIdRequired = 79, PreferredLeaderNotAvailable = 80, GroupMaxSizeReached = 81,
            FencedInstanceId = 82, EligibleLeadersNotAvailable = 83, ElectionNotNeeded = 84,
            NoReassignmentInProgress = 85, GroupSubscribedToTopic = 86, InvalidRecord = 87,
            UnstableOffsetCommit = 88, ThrottlingQuotaExceeded = 89, ProducerFenced = 90,
            ResourceNotFound = 91, DuplicateResource = 92, UnacceptableCredential = 93,
            InconsistentVoterSet = 94, InvalidUpdateVersion = 95, FeatureUpdateFailed = 96,
            PrincipalDeserializationFailure = 97, SnapshotNotFound = 98, PositionOutOfRange = 99,
            UnknownTopicId = 100, DuplicateBrokerRegistration = 101, BrokerIdNotRegistered = 102,
            InconsistentTopicId = 103, InconsistentClusterId = 104, TransactionalIdNotFound = 105,
            FetchSessionTopicIdError = 106, IneligibleReplica = 107, NewLeaderElected = 108,
            OffsetMovedToTieredStorage = 109, FencedMemberEpoch = 110, UnreleasedInstanceId = 111,
            UnsupportedAssignor = 112, StaleMemberEpoch = 113, MismatchedEndpointType = 114,
            UnsupportedEndpointType = 115, UnknownControllerId = 116, UnknownSubscriptionId = 117,
            TelemetryTooLarge = 118, InvalidRegistration = 119, TransactionAbortable = 120,
            InvalidRecordState = 121, ShareSessionNotFound = 122, InvalidShareSessionEpoch = 123,
            FencedStateEpoch = 124, InvalidVoterKey = 125, DuplicateVoter = 126, VoterNotFound = 127,
            InvalidRegularExpression = 128, RebootstrapRequired = 129, StreamsInvalidTopology = 130,
            StreamsInvalidTopologyEpoch = 131, StreamsTopologyFenced = 132, ShareSessionLimitReached = 133,
            GroupDeletionFailed = 134, StreamsTopologyDescriptionUpdateFailed = 135,
            ControllerIdNotRegistered = 136,
        }
    }

    #[test]
    fn the_client_config_keeps_its_fields_and_defaults() {
        let literal = ClientConfig {
            bootstrap_servers: Vec::new(),
            client_id: "minikafka-client".to_owned(),
            client_rack: String::new(),
            request_timeout: Duration::from_millis(30_000),
            default_api_timeout: Duration::from_millis(60_000),
            retry_backoff: Duration::from_millis(100),
            retry_backoff_max: Duration::from_millis(1000),
            reconnect_backoff: Duration::from_millis(50),
            reconnect_backoff_max: Duration::from_millis(1000),
            connection_setup_timeout: Duration::from_millis(10_000),
            metadata_max_age: Duration::from_millis(300_000),
            allow_auto_create_topics: true,
            acks: Acks::All,
            enable_idempotence: true,
            retries: 2_147_483_647,
            max_in_flight: 5,
            delivery_timeout: Duration::from_millis(120_000),
            linger: Duration::from_millis(5),
            batch_size: 16_384,
            buffer_memory: 33_554_432,
            max_request_size: 1_048_576,
            max_block: Duration::from_millis(60_000),
            compression: Compression::None,
            partitioner_ignore_keys: false,
            require_min_insync_replicas: None,
            transactional_id: String::new(),
            transaction_timeout: Duration::from_millis(60_000),
            max_transaction_version: 2,
            fetch_min_bytes: 1,
            fetch_max_wait: Duration::from_millis(500),
            fetch_max_bytes: 52_428_800,
            max_partition_fetch_bytes: 1_048_576,
            isolation_level: IsolationLevel::ReadUncommitted,
            auto_offset_reset: OffsetReset::Latest,
            check_crcs: true,
            group_id: String::new(),
            group_protocol: GroupProtocol::Classic,
            group_instance_id: String::new(),
            group_remote_assignor: String::new(),
            assignment_strategy: "range,cooperative-sticky".to_owned(),
            session_timeout: Duration::from_millis(45_000),
            heartbeat_interval: Duration::from_millis(3000),
            max_poll_interval: Duration::from_millis(300_000),
            enable_auto_commit: true,
            auto_commit_interval: Duration::from_millis(5000),
        };
        assert_eq!(literal, ClientConfig::default());
    }
}
