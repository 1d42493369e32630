//! Requests that are refused or lose their response, deleted topics, and the limits of the settings.

use futures::{StreamExt, stream};
use minikafka_client::{NewTopic, OffsetSpec, Persisted, Producer, QuotaEntity, QuotaFilter, Record};
use minikafka_testing::{ApiKey, ErrorCode, TestCluster, Then};

use crate::harness::{TIMEOUT, create_topic, long_timers, until_all_know};

async fn producer(cluster: &TestCluster) -> Producer {
    let client = cluster
        .client()
        .set("linger.ms", "0")
        .and_then(minikafka_client::ClientBuilder::build)
        .expect("a client");
    // One partition led by broker 1, so that it is known whose calls are counted.
    create_topic(cluster, NewTopic::new("t").assign(0, [1])).await;
    client.producer()
}

async fn send(producer: &Producer, value: &'static str) -> Result<i64, minikafka_client::ProduceError> {
    let delivery = producer.send(Record::to("t").value(value)).await.expect("queued");
    let stored = tokio::time::timeout(TIMEOUT, delivery).await.expect("a result in time")?;
    Ok(stored.offset.expect("acks=all tells it").0)
}

#[tokio::test]
async fn the_second_call_is_refused_and_made_again() {
    let cluster = long_timers().start().await.expect("it starts");
    let producer = producer(&cluster).await;
    let refused =
        cluster.when(ApiKey::Produce).at(1).call(2).then(Then::Refuse(ErrorCode::NotEnoughReplicas));
    for offset in 0..3 {
        assert_eq!(send(&producer, "v").await.expect("stored"), offset);
    }
    assert_eq!(refused.hits(), 1);
}

#[tokio::test]
async fn a_write_with_a_lost_response_is_stored_once() {
    let cluster = long_timers().start().await.expect("it starts");
    let producer = producer(&cluster).await;
    assert_eq!(send(&producer, "first").await.expect("stored"), 0);
    let lost = cluster.when(ApiKey::Produce).call(1).then(Then::LoseAnswer);
    assert_eq!(send(&producer, "second").await.expect("found to be stored"), 1);
    assert_eq!(send(&producer, "third").await.expect("stored"), 2, "the second is there once");
    assert_eq!(lost.hits(), 1);
    cluster.clear_rules();
    let _all = cluster.when(ApiKey::Produce).then(Then::Refuse(ErrorCode::TopicAuthorizationFailed));
    let error = send(&producer, "fourth").await.expect_err("refused for good");
    assert_eq!(
        (error.kafka_code(), error.persisted()),
        (Some(ErrorCode::TopicAuthorizationFailed), Persisted::No)
    );
}

#[tokio::test]
async fn an_admin_call_with_a_lost_response_is_repeated() {
    let cluster = long_timers().start().await.expect("it starts");
    let producer = producer(&cluster).await;
    let refused = cluster.when(ApiKey::Produce).call(1).then(Then::Refuse(ErrorCode::NotEnoughReplicas));
    assert_eq!(send(&producer, "v").await.expect("stored"), 0);

    let lost = cluster.when(ApiKey::DescribeClientQuotas).call(1).then(Then::LoseAnswer);
    let (admin, user) = (cluster.client().build().expect("a client").admin(), QuotaEntity::user(Some("u")));
    admin.alter_client_quotas(&user, &[("request_percentage", Some(2.5))], false).await.expect("set");
    let described = async {
        loop {
            let mut quotas = admin.describe_client_quotas(&QuotaFilter::default()).await.expect("retried");
            if let Some(values) = quotas.remove(&user) {
                break values;
            }
        }
    };
    let values = tokio::time::timeout(TIMEOUT, described).await.expect("the broker applies it");
    assert_eq!(values, [("request_percentage".to_owned(), 2.5)].into());
    assert_eq!((refused.hits(), lost.hits()), (1, 1));
}

/// Metadata refreshes of a former producer must not recreate the topic.
#[tokio::test]
async fn a_deleted_topic_stays_deleted() {
    let cluster = long_timers().start().await.expect("it starts");
    let client = cluster.client().build().expect("a client");
    let producer = client.producer();
    for topic in ["gone", "kept"] {
        producer.send(Record::to(topic).value("v")).await.expect("queued").await.expect("created and stored");
    }
    let deleted = client.admin().delete_topics(&["gone".to_owned()]).await.expect("answered");
    assert!(deleted.iter().all(|(_, outcome)| outcome.is_ok()), "{deleted:?}");
    until_all_know(&cluster, "the topic is gone", async || {
        client.admin().list_topics().await.expect("listed") == ["kept"]
    })
    .await;
    producer.send(Record::to("new").value("v")).await.expect("queued").await.expect("created and stored");
    // Only the call that must fail has a short timeout.
    let short = cluster.client().set("request.timeout.ms", "400");
    let short = short.and_then(|it| it.set("default.api.timeout.ms", "1000")).expect("known keys");
    let admin = short.build().expect("a client").admin();
    assert!(admin.list_offsets(&[("never-was".to_owned(), 0, OffsetSpec::Latest)]).await[0].1.is_err());
    assert_eq!(client.admin().list_topics().await.expect("listed"), ["kept", "new"]);
    // A new write recreates the topic with a different id.
    let recreated = producer.send(Record::to("gone").value("v")).await.expect("queued");
    let stored = tokio::time::timeout(TIMEOUT, recreated).await.expect("in time").expect("stored");
    assert_eq!(stored.offset.map(|offset| offset.0), Some(0));
}

#[tokio::test]
async fn records_round_trip_at_the_limits_of_the_java_clients_ranges() {
    use futures::StreamExt;

    let cluster = long_timers().start().await.expect("it starts");
    let mut builder = cluster.client();
    for (keys, value) in [
        (["batch.size", "fetch.max.bytes", "max.partition.fetch.bytes"], 0),
        (["buffer.memory", "max.block.ms", "metadata.max.age.ms"], i64::MAX),
    ] {
        for key in keys {
            builder = builder.set(key, value.to_string()).expect(key);
        }
    }
    let client = builder.build().expect("a client");
    let producer = client.producer();
    for value in ["a", "b"] {
        producer
            .send(Record::to("t").partition(0).value(value))
            .await
            .expect("queued")
            .await
            .expect("stored");
    }
    let mut consumer = client.consumer().assign("t", 0, minikafka_client::Start::Earliest).start();
    for value in ["a", "b"] {
        let next = tokio::time::timeout(TIMEOUT, consumer.next()).await.expect("in time");
        assert_eq!(next.expect("open").expect("a record").value, Some(value.into()));
    }
}

/// The first sends wait for the topic's metadata, and later ones for their task's budget.
#[tokio::test]
async fn concurrent_sends_are_stored_in_the_order_of_their_first_poll() {
    let cluster = long_timers().start().await.expect("it starts");
    let producer = cluster.client().build().expect("a client").producer();
    let records = (0..5000).map(|number: i64| Record::to("ordered").key("k").value(number.to_string()));

    let sends = stream::iter(records).map(|record| producer.send_and_wait(record)).buffered(500);
    let offsets: Vec<_> =
        sends.map(|stored| stored.expect("stored").offset.expect("known").0).collect().await;
    assert_eq!(offsets, (0..5000).collect::<Vec<_>>());
}
