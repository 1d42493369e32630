//! Stages both errors of `acks=all`. `docs/using/tests.md` quotes the first test.

use std::error::Error;
use std::time::Duration;

use minikafka_client::{NewTopic, Persisted, Record};
use minikafka_testing::{ErrorCode, TestCluster};

#[tokio::test]
async fn a_write_times_out_and_the_next_is_refused() -> Result<(), Box<dyn Error>> {
    // A crashed broker stays in the ISR until its session ends.
    let builder = TestCluster::builder().nodes(3).controllers(1).set("broker.session.timeout.ms", "5000");
    let mut cluster = builder.set("replica.lag.time.max.ms", "30000").start().await?;
    cluster.create_topic(NewTopic::new("orders").config("min.insync.replicas", "2")).await?;
    let client = cluster.client().request_timeout(Duration::from_secs(1)).set("retries", "0")?;
    let producer = client.build()?.producer();
    producer.send_and_wait(Record::to("orders").value("first")).await?;

    let leader = cluster.leader_of("orders", 0).await?;
    for follower in (1..=3).filter(|id| *id != leader) {
        cluster.crash(follower).await;
    }
    let error = producer.send_and_wait(Record::to("orders").value("second")).await.unwrap_err();
    assert_eq!((error.kafka_code(), error.persisted()), (Some(ErrorCode::RequestTimedOut), Persisted::Maybe));

    cluster.wait_for_isr("orders", 0, [leader]).await?;
    let error = producer.send_and_wait(Record::to("orders").value("third")).await.unwrap_err();
    assert_eq!((error.kafka_code(), error.persisted()), (Some(ErrorCode::NotEnoughReplicas), Persisted::No));
    Ok(())
}

#[tokio::test]
async fn leaders_and_isrs_follow_crashes_of_brokers_and_controllers() -> Result<(), Box<dyn Error>> {
    let mut cluster = TestCluster::builder().nodes(3).controllers(3).start().await?;
    assert_eq!(cluster.bootstrap().split(',').count(), 3);
    cluster.create_topic(NewTopic::new("t").assign(0, [2, 3, 1]).assign(1, [1, 2, 3])).await?;
    assert_eq!((cluster.leader_of("t", 0).await?, cluster.leader_of("t", 1).await?), (2, 1));
    let exists = cluster.create_topic(NewTopic::new("t")).await.unwrap_err().to_string();
    assert!(exists.contains("TOPIC_ALREADY_EXISTS"), "{exists}");

    cluster.crash(101).await;
    cluster.crash(2).await;
    assert_eq!(cluster.wait_for_new_leader("t", 0, 2).await?, 3);
    cluster.restart(101).await?;
    cluster.stop(102).await;
    cluster.restart(2).await?;
    cluster.wait_for_isr("t", 0, [3, 2, 1]).await?;
    Ok(())
}
