//! The producer's promises, on two brokers. MINIKAFKA_TEST_BOOTSTRAP names a local cluster to use, such as Apache Kafka.

use futures::FutureExt;
use futures::future::join_all;
use minikafka_client::{
    Acks, Client, ClientBuilder, EnqueueError, ErrorCode, GaveUp, NewTopic, Offset, OffsetSpec, Persisted,
    Record, SendFailure, Start,
};

use crate::group_fixture::{start_cluster, until, with};

async fn on_two_brokers(test: impl AsyncFnOnce(ClientBuilder)) {
    match std::env::var("MINIKAFKA_TEST_BOOTSTRAP") {
        Ok(servers) => test(Client::builder().bootstrap(servers)).await,
        Err(_) => {
            let cluster = start_cluster(2).await;
            test(cluster.client()).await;
        }
    }
}

fn unique(name: &str) -> &'static str {
    format!("{name}-{}", std::process::id()).leak()
}

/// Creates a topic of one partition, and returns once every broker knows it.
async fn create(builder: &ClientBuilder, name: &str, replicas: i16, (key, value): (&str, &str)) {
    let admin = || builder.clone().build().expect("valid").admin();
    let topic = NewTopic::new(name).partitions(1).replication_factor(replicas).config(key, value);
    admin().create_topics(&[topic], false).await.expect("a response").remove(0).1.expect("created");
    until(async || {
        join_all((0..8).map(|_| end(builder, name))).await.iter().all(|end| *end == Some(Offset(0)))
    })
    .await;
}

async fn end(builder: &ClientBuilder, topic: &str) -> Option<Offset> {
    let admin = builder.clone().build().expect("valid").admin();
    admin.list_offsets(&[(topic.to_owned(), 0, OffsetSpec::Latest)]).await.remove(0).1.ok()?.offset
}

const MIN_ISR_2: (&str, &str) = ("min.insync.replicas", "2");

#[tokio::test]
async fn a_topic_that_is_recreated_with_one_replica_gets_no_record() {
    on_two_brokers(async |builder| {
        let topic = unique("recreated");
        create(&builder, topic, 2, MIN_ISR_2).await;
        let client = builder.clone().acks(Acks::All).require_min_insync_replicas(2).build().expect("valid");
        let producer = client.producer();
        producer.send_and_wait(Record::to(topic)).await.expect("stored");

        let admin = builder.clone().build().expect("valid").admin();
        admin.delete_topics([topic]).await.expect("a response").remove(0).1.expect("deleted");
        create(&builder, topic, 1, MIN_ISR_2).await;

        for result in join_all((0..50).map(|_| producer.send_and_wait(Record::to(topic)))).await {
            let error = result.expect_err("one copy is too few");
            assert!(error.to_string().contains("require.min.insync.replicas=2"), "{error}");
            assert_eq!((error.persisted(), error.is_retriable()), (Persisted::No, false));
        }
        assert_eq!(end(&builder, topic).await, Some(Offset(0)));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_sends_that_may_not_block_are_not_refused() {
    on_two_brokers(async |builder| {
        let topic = unique("concurrent");
        create(&builder, topic, 2, MIN_ISR_2).await;
        let producer = with(builder.clone(), &[("max.block.ms", "0")]).build().expect("valid").producer();
        until(async || producer.send(Record::to(topic)).await.is_ok()).await;

        let send_400 = |producer: minikafka_client::Producer| async move {
            for _ in 0..400 {
                drop(producer.send(Record::to(topic).value("x")).await.expect("the buffer has space"));
            }
        };
        for task in Vec::from_iter((0..50).map(|_| tokio::spawn(send_400(producer.clone())))) {
            task.await.expect("no send is refused");
        }
        producer.flush().await;
        assert_eq!(end(&builder, topic).await, Some(Offset(20_001)));
    })
    .await;
}

#[tokio::test]
async fn a_send_to_a_missing_partition_delays_no_other() {
    on_two_brokers(async |builder| {
        let topic = unique("missing");
        create(&builder, topic, 2, MIN_ISR_2).await;
        let producer = builder.build().expect("valid").producer();
        producer.send_and_wait(Record::to(topic)).await.expect("stored");

        let mut bad = Box::pin(producer.send(Record::to(topic).partition(7)));
        assert!(futures::poll!(&mut bad).is_pending());
        let valid = producer.send(Record::to(topic)).now_or_never().expect("it does not wait");
        valid.expect("buffered").await.expect("stored");
        assert!(matches!(bad.await, Err(EnqueueError::NoSuchPartition { .. })));
    })
    .await;
}

#[tokio::test]
async fn the_neighbours_of_an_invalid_record_can_be_sent_again() {
    on_two_brokers(async |builder| {
        let topic = unique("compacted");
        create(&builder, topic, 2, ("cleanup.policy", "compact")).await;
        let client = with(builder, &[("linger.ms", "20000")]).build().expect("valid");
        let producer = client.producer();
        let send_all = async |records: Vec<Record>| {
            let mut deliveries = Vec::new();
            for record in records {
                deliveries.push(producer.send(record).await.expect("buffered"));
            }
            producer.flush().await;
            join_all(deliveries).await
        };
        let valid = Record::to(topic).key("k").header("trace", "first").header("trace", "last");

        let results = send_all(vec![valid.clone(), Record::to(topic), valid.clone()]).await;
        let errors =
            Vec::from_iter(results.into_iter().map(|result| result.expect_err("the batch is refused")));
        let reasons =
            Vec::from_iter(errors.iter().map(|error| (error.gave_up().clone(), error.is_retriable())));
        let neighbour = (GaveUp::InvalidNeighbour, true);
        assert_eq!(reasons, [neighbour.clone(), (GaveUp::Refused, false), neighbour]);
        assert_eq!(errors[1].kafka_code(), Some(ErrorCode::InvalidRecord));
        assert!(errors[1].to_string().contains("without key"), "{}", errors[1]);

        send_all(vec![valid]).await.remove(0).expect("stored");
        let mut records = client.consumer().assign(topic, 0, Start::Earliest).start();
        let record = futures::StreamExt::next(&mut records).await.expect("an item").expect("a record");
        assert_eq!((record.header("trace"), record.header("other")), (Some(&"last".into()), None));
    })
    .await;
}

#[tokio::test]
async fn an_invalid_topic_name_is_no_reason_to_retry() {
    on_two_brokers(async |builder| {
        let producer = builder.build().expect("valid").producer();
        let record = Record::to("no spaces");
        until(async || producer.try_send(&record).is_err_and(|error| !error.is_retriable())).await;

        let error = producer.send_and_wait(record).await.expect_err("the name is invalid");
        assert!(matches!(error.failure(), SendFailure::Enqueue(_)));
        assert_eq!(error.kafka_code(), Some(ErrorCode::InvalidTopicException));
    })
    .await;
}
