//! A program written against the client and testing APIs of the first release (def44c5).
//!
//! This file is frozen: if it stops compiling or passing, fix the library. The struct literals and matches
//! are exhaustive on purpose, because a new field or variant would break users too.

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
