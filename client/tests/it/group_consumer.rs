//! The group consumer against a real coordinator. Every test runs under each rebalance protocol.

use std::time::Duration;

use futures::StreamExt;
use minikafka_client::RebalanceKind::{Assigned, Lost, Revoked};
use minikafka_client::{Error, MorePartitions, Offset, Start};
use minikafka_testing::{ApiKey, ErrorCode, TestCluster, Then};
use tokio::time::timeout;

use crate::group_fixture::{
    MANUAL, STORE, all_records, each_protocol, next, next_record, on_any_broker, until, with,
};

#[tokio::test]
async fn automatic_commits_exclude_the_record_being_processed() {
    on_any_broker(async |f| {
        let mut consumer = f.join(&[("auto.commit.interval.ms", "20")]);
        assert_eq!([next(&mut consumer).await, next(&mut consumer).await], [0, 1]);
        until(async || f.committed().await > Some(0)).await;
        drop(consumer);
        until(async || f.members().await == 0).await;
        assert_eq!(f.committed().await, Some(1));
        let mut consumer = f.join(&[]);
        assert_eq!(next(&mut consumer).await, 1);
        consumer.close().await.expect("closed");
        assert_eq!((f.committed().await, f.members().await), (Some(2), 0));
    })
    .await;
}

#[tokio::test]
async fn a_rebalance_waits_for_the_current_record_and_repeats_none() {
    on_any_broker(async |f| {
        let mut first = f.join(&[]);
        for offset in 0..3 {
            assert_eq!(next(&mut first).await, offset);
        }
        let mut second = f.join(&[]);
        until(async || f.members().await == 2).await;
        assert!(timeout(Duration::from_millis(500), second.next()).await.is_err());
        assert_eq!(*f.events.lock(), [(Assigned, 2)]);
        let expected: &[_] = match f.protocol {
            "range" => &[(Assigned, 2), (Revoked, 2), (Assigned, 1), (Assigned, 1)],
            _ => &[(Assigned, 2), (Revoked, 1), (Assigned, 1)],
        };
        let write = async {
            until(async || *f.events.lock() == expected).await;
            f.write(f.name, 0).await;
        };
        let mut both = futures::stream::select(first, second);
        let (record, ()) = tokio::join!(both.next(), write);
        assert_eq!(record.expect("not ended").expect("a record").offset, Offset(3));
    })
    .await;
}

#[tokio::test]
async fn a_stalled_member_loses_its_partitions_and_an_idle_one_does_not() {
    each_protocol(
        // No record may be delivered while the member waits for this response.
        |cluster| drop(cluster.when(ApiKey::LeaveGroup).then(Then::Delay(Duration::from_millis(500)))),
        async |f| {
            let mut consumer = f.join(&[("max.poll.interval.ms", "1500"), MANUAL]);
            assert_eq!(next(&mut consumer).await, 0);
            until(async || f.members().await == 0).await;
            let error = consumer.group().commit().await.expect_err("no longer a member");
            assert_eq!(error.kafka_code(), Some(ErrorCode::UnknownMemberId));
            for offset in 0..3 {
                assert_eq!(next(&mut consumer).await, offset);
            }
            assert!(timeout(Duration::from_millis(2500), consumer.next()).await.is_err());
            assert_eq!(*f.events.lock(), [(Assigned, 2), (Lost, 2), (Assigned, 2)]);
        },
    )
    .await;
}

#[tokio::test]
async fn callbacks_can_seek_and_commit_although_responses_are_lost() {
    let script = |cluster: &TestCluster| {
        for api in
            [ApiKey::SyncGroup, ApiKey::ConsumerGroupHeartbeat, ApiKey::OffsetFetch, ApiKey::OffsetCommit]
        {
            cluster.when(api).call(1).then(Then::LoseAnswer);
        }
    };
    each_protocol(script, async |f| {
        let (name, client) = (f.name, with(f.builder.clone(), &[MANUAL]).build().expect("valid"));
        let builder = client.group_consumer().on_rebalance(move |event, group| async move {
            if event.kind == Assigned {
                group.positions().seek(name, 0, Start::At(Offset(1)));
            } else {
                group.commit().await.expect("committed");
            }
        });
        let mut consumer = builder.subscribe([name]).expect("subscribed");
        assert_eq!(next(&mut consumer).await, 1);
        let offsets = |partition| [((name.to_owned(), partition), Offset(1).into())].into();
        consumer.group().commit_offsets(&offsets(0)).await.expect("committed");
        assert_eq!(f.committed().await, Some(1));
        let error = consumer.group().commit_offsets(&offsets(2)).await.expect_err("not assigned");
        assert_eq!(error.kafka_code(), Some(ErrorCode::IllegalGeneration));
        consumer.close().await.expect("closed");
        assert_eq!(f.committed().await, Some(2));
    })
    .await;
}

#[tokio::test]
async fn new_topics_and_partitions_are_assigned() {
    on_any_broker(async |f| {
        let prefix = format!("{}-", f.name);
        let topics = ["a", "b"].map(|suffix| format!("{prefix}{suffix}"));
        let mut consumer = f
            .client
            .group_consumer()
            .subscribe_matching(move |name| name.starts_with(&prefix))
            .expect("subscribed");
        for (topic, partition) in [(&topics[0], 0), (&topics[1], 0), (&topics[1], 1)] {
            if partition > 0 {
                let more = MorePartitions { topic: topic.clone(), total: 2, assignment: None };
                f.client.admin().create_partitions(&[more], false).await.expect("added");
                until(async || {
                    let described = f.client.admin().describe_topics(&topics[1..]).await;
                    described.expect("described")[0].partitions.len() == 2
                })
                .await;
            }
            f.write(topic, partition).await;
            let record = consumer.next().await.expect("not ended").expect("a record");
            assert_eq!((&*record.topic, record.partition.0), (topic.as_str(), partition));
        }
    })
    .await;
}

#[tokio::test]
async fn a_static_member_resumes_and_a_duplicate_ends_one_stream() {
    on_any_broker(async |f| {
        let join = || f.join(&[("group.instance.id", "one")]);
        let mut consumer = join();
        assert_eq!(next(&mut consumer).await, 0);
        consumer.close().await.expect("closed");
        assert_eq!(f.members().await, 1);
        let mut old = join();
        assert_eq!(next(&mut old).await, 1);
        let mut new = join();
        let (rejected, code) = match f.protocol {
            "consumer" => (&mut new, ErrorCode::UnreleasedInstanceId),
            _ => (&mut old, ErrorCode::FencedInstanceId),
        };
        let last = rejected.collect::<Vec<_>>().await.pop().expect("an item");
        assert_eq!(last.expect_err("rejected").kafka_code(), Some(code));
    })
    .await;
}

#[tokio::test]
async fn without_a_reset_policy_a_new_partition_waits_for_a_seek() {
    on_any_broker(async |f| {
        let mut consumer = f.join(&[("auto.offset.reset", "none")]);
        for _ in 0..2 {
            assert!(matches!(consumer.next().await, Some(Err(Error::NoCommittedOffset { .. }))));
        }
        consumer.group().positions().seek(f.name, 0, Start::At(Offset(2)));
        assert_eq!(next(&mut consumer).await, 2);
    })
    .await;
}

#[tokio::test]
async fn a_callback_does_not_commit_the_record_on_which_the_consumer_was_dropped() {
    on_any_broker(async |f| {
        let client = with(f.builder.clone(), &[MANUAL]).build().expect("valid");
        let builder = client.group_consumer().on_rebalance(|_, group| async move {
            group.commit().await.expect("committed");
        });
        let mut consumer = builder.subscribe([f.name]).expect("subscribed");
        assert_eq!([next(&mut consumer).await, next(&mut consumer).await], [0, 1]);
        drop(consumer);
        until(async || f.members().await == 0).await;
        assert_eq!(f.committed().await, Some(1));
    })
    .await;
}

#[tokio::test]
async fn only_stored_offsets_are_committed_across_seeks_and_close() {
    on_any_broker(async |f| {
        let mut consumer = f.join(&[STORE, ("auto.commit.interval.ms", "20")]);
        let offsets = consumer.offset_store().expect("enabled");
        let group = consumer.group();
        let records = all_records(&mut consumer).await;
        group.commit().await.expect("committed");
        assert_eq!(f.committed().await, Some(0));
        offsets.store(&records[2]).expect("stored");
        until(async || f.committed().await == Some(3)).await;

        group.positions().seek(f.name, 0, Start::At(Offset(1)));
        assert!(matches!(offsets.store(&records[2]), Err(Error::StaleRecord { offset: 2, .. })));
        until(async || f.committed().await == Some(1)).await;
        offsets.store(&next_record(&mut consumer).await).expect("read again");
        assert_eq!(next(&mut consumer).await, 2);
        consumer.close().await.expect("closed");
        assert_eq!(f.committed().await, Some(2));
        offsets.store(&records[2]).expect_err("closed");
    })
    .await;
}

#[tokio::test]
async fn a_revocation_commits_the_stored_offset_and_refuses_later_ones() {
    on_any_broker(async |f| {
        for _ in 0..3 {
            f.write(f.name, 1).await;
        }
        let mut first = f.join(&[STORE, ("auto.commit.interval.ms", "1h")]);
        let offsets = first.offset_store().expect("enabled");
        let group = first.group();
        let records = [all_records(&mut first).await, all_records(&mut first).await].concat();
        for record in records.iter().filter(|record| record.offset == Offset(0)) {
            offsets.store(record).expect("stored");
        }
        let mut second = f.join(&[]);
        let repeated = tokio::select! {
            record = next_record(&mut second) => record,
            _ = first.by_ref().count() => panic!("the stream ended"),
        };
        assert_eq!(repeated.offset, Offset(1));
        let late = records.iter().rfind(|it| it.partition == repeated.partition).expect("read");
        assert!(matches!(offsets.store(late), Err(Error::StaleRecord { .. })));
        assert!(matches!(group.commit_record(late).await, Err(Error::StaleRecord { .. })));
    })
    .await;
}

#[tokio::test]
async fn automatic_commits_do_not_undo_explicit_ones() {
    on_any_broker(async |f| {
        let mut consumer = f.join(&[]);
        consumer.offset_store().expect_err("not enabled");
        let record = next_record(&mut consumer).await;
        consumer.group().commit_record(&record).await.expect("committed");
        drop(consumer);
        until(async || f.members().await == 0).await;
        assert_eq!(f.committed().await, Some(1));

        let mut consumer = f.join(&[STORE]);
        consumer.offset_store().expect("enabled");
        assert_eq!(next(&mut consumer).await, 1);
        let offsets = [((f.name.to_owned(), 0), Offset(2).into())].into();
        consumer.group().commit_offsets(&offsets).await.expect("committed");
        consumer.close().await.expect("closed");
        assert_eq!(f.committed().await, Some(2));
    })
    .await;
}

#[tokio::test]
async fn a_program_with_the_setting_but_no_offset_store_still_commits() {
    on_any_broker(async |f| {
        let mut consumer = f.join(&[STORE]);
        all_records(&mut consumer).await;
        consumer.offset_store().expect_err("too late");
        consumer.close().await.expect("closed");
        assert_eq!(f.committed().await, Some(3));
    })
    .await;
}
