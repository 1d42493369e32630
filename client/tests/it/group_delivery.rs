//! What a member delivers and commits across pauses, rewinds, subscriptions and unreadable batches.

use std::time::Duration;

use futures::StreamExt;
use minikafka_client::RebalanceKind::{Assigned, Lost, Revoked};
use minikafka_client::{CommittedOffset, EnqueueError, Error, ErrorCode, Offset, Record, Start};
use tokio::time::sleep;

use crate::group_fixture::{
    LATEST, MANUAL, OFTEN, STORE, all_records, next, next_error, next_record, on_any_broker, silent_during,
    until,
};

#[tokio::test]
async fn a_rewind_without_a_valid_commit_does_not_apply_latest_again() {
    on_any_broker(async |f| {
        f.client.admin().delete_records(f.name, 0, Offset(2)).await.expect("deleted");
        for (committed, end) in [(None, 3), (Some(1), 5), (Some(99), 7)] {
            if let Some(offset) = committed {
                let offsets = [((f.name.to_owned(), 0), Offset(offset).into())].into();
                f.client.admin().alter_group_offsets(f.name, &offsets).await.expect("committed");
            }
            let mut consumer = f.join(&[LATEST, MANUAL]);
            let group = consumer.group();
            silent_during(&mut consumer, group.caught_up()).await;

            f.fill(0, 2, 1).await;
            for _ in 0..3 {
                group.rewind().await.expect("rewound");
                assert_eq!([next(&mut consumer).await, next(&mut consumer).await], [end, end + 1]);
            }
            consumer.close().await.expect("closed");
        }
    })
    .await;
}

#[tokio::test]
async fn a_partition_that_returns_without_a_valid_commit_does_not_apply_latest_again() {
    on_any_broker(async |f| {
        f.client.admin().delete_records(f.name, 0, Offset(2)).await.expect("deleted");
        for (end, has_commit, uses_transactions) in [(3, false, false), (5, false, true), (7, true, true)] {
            if has_commit {
                let offsets = [((f.name.to_owned(), 0), Offset(1).into())].into();
                f.client.admin().alter_group_offsets(f.name, &offsets).await.expect("committed");
            }
            let mut consumer = f.join(&[LATEST, MANUAL]);
            let group = consumer.group();
            silent_during(&mut consumer, group.caught_up()).await;
            f.fill(0, 2, 1).await;
            assert_eq!(next(&mut consumer).await, end);
            if uses_transactions {
                group.metadata();
            }

            group.positions().pause(f.name, 0);
            group.unsubscribe();
            silent_during(&mut consumer, until(async || group.positions().assigned().is_empty())).await;
            group.subscribe([f.name]).expect("a topic");
            for _ in 0..2 {
                assert_eq!(next(&mut consumer).await, if uses_transactions { end } else { end + 1 });
                group.rewind().await.expect("rewound");
            }
            consumer.close().await.expect("closed");
        }
    })
    .await;
}

#[tokio::test]
async fn the_offsets_of_a_deleted_topic_are_not_committed_for_its_successor() {
    on_any_broker(async |f| {
        // The current record keeps a rebalance from removing the partition.
        let mut consumer = f.join(&[MANUAL]);
        all_records(&mut consumer).await;
        consumer.group().positions().pause(f.name, 0);

        f.client.admin().delete_topics([f.name]).await.expect("deleted");
        until(async || f.client.view().topic(f.name).is_none()).await;
        f.create_topic().await;
        f.fill(0, 5, 1).await;
        let offsets = [((f.name.to_owned(), 0), Offset(3).into())].into();
        let error = consumer.group().commit_offsets(&offsets).await.expect_err("of the old topic");
        assert_eq!((error.kafka_code(), f.committed().await), (Some(ErrorCode::UnknownTopicId), None));
    })
    .await;
}

#[tokio::test]
async fn a_pause_holds_back_buffered_records_and_their_commit() {
    on_any_broker(async |f| {
        f.fill(0, 300, 100).await;
        let mut consumer = f.join(&[OFTEN, ("max.partition.fetch.bytes", "20000")]);
        let positions = consumer.group().positions();
        assert_eq!(next(&mut consumer).await, 0);
        positions.pause(f.name, 0);

        f.write(f.name, 1).await;
        assert_eq!(next_record(&mut consumer).await.partition.0, 1);
        silent_during(&mut consumer, until(async || f.committed_in(1).await == Some(1))).await;
        assert_eq!(f.committed().await, Some(1));

        positions.resume(f.name, 0);
        for offset in 1..303 {
            assert_eq!(next(&mut consumer).await, offset);
        }
    })
    .await;
}

#[tokio::test]
async fn a_pause_ends_with_its_assignment() {
    on_any_broker(async |f| {
        let mut consumer = f.join(&[]);
        let group = consumer.group();
        assert_eq!(next(&mut consumer).await, 0);
        group.positions().pause(f.name, 0);

        group.unsubscribe();
        silent_during(&mut consumer, until(async || group.positions().assigned().is_empty())).await;
        assert_eq!(*f.events.lock(), [(Assigned, 2), (Revoked, 2)]);
        assert_eq!(f.members().await, 1);
        group.subscribe([f.name]).expect("a topic");
        assert_eq!(next(&mut consumer).await, 1);
    })
    .await;
}

#[tokio::test]
async fn no_commit_passes_a_batch_whose_codec_is_missing() {
    on_any_broker(async |f| {
        f.write(f.name, 0).await;
        f.make_last_batch_unsupported().await;
        f.write(f.name, 0).await;

        for (name, settings) in [("polled", &[OFTEN][..]), ("stored", &[OFTEN, STORE])] {
            let id = format!("{}-{name}", f.name);
            let mut consumer = f.join(&[settings, &[("group.id", &id)]].concat());
            let store = consumer.offset_store();
            let [.., last] = all_records(&mut consumer).await;
            if let Ok(store) = store {
                store.store(&last).expect("stored");
            }

            assert!(matches!(next_error(&mut consumer).await, Error::UnsupportedBatch { offset: 3, .. }));
            silent_during(&mut consumer, sleep(Duration::from_millis(200))).await;
            consumer.close().await.expect("closed");
            let committed = f.client.admin().group_offsets(&id).await.expect("fetched");
            assert_eq!(committed[&(f.name.to_owned(), 0)].offset, Offset(3));
        }
    })
    .await;
}

#[tokio::test]
async fn a_recreated_topic_is_read_from_its_start() {
    on_any_broker(async |f| {
        let client = f.client(&[LATEST]);
        let mut consumer = client.consumer().assign(f.name, 0, Start::Earliest).start();
        all_records(&mut consumer).await;
        consumer.positions().pause(f.name, 0);

        f.client.admin().delete_topics([f.name]).await.expect("deleted");
        until(async || client.view().topic(f.name).is_none()).await;
        f.create_topic().await;
        f.fill(0, 5, 1).await;
        until(async || client.view().topic(f.name).is_some()).await;

        consumer.positions().resume(f.name, 0);
        assert_eq!(next(&mut consumer).await, 0);
    })
    .await;
}

#[tokio::test]
async fn a_new_subscription_commits_the_old_topic_only_with_automatic_commits() {
    on_any_broker(async |f| {
        let other = format!("{}-other", f.name);
        f.write(&other, 0).await;
        for (settings, committed) in [(&[MANUAL][..], None), (&[], Some(3))] {
            let mut consumer = f.join(settings);
            let group = consumer.group();
            all_records(&mut consumer).await;
            group.subscribe([""; 0]).expect_err("no topic");

            group.subscribe([&other]).expect("a topic");
            assert_eq!(*next_record(&mut consumer).await.topic, other);
            assert_eq!(group.positions().assigned(), [(other.clone(), 0)]);
            assert_eq!(f.committed().await, committed);
            assert_eq!(consumer.metrics().total.records, 4);
            consumer.close().await.expect("closed");
        }
        assert_eq!(f.count(Lost), 0);
    })
    .await;
}

#[tokio::test]
async fn a_wider_pattern_repeats_nothing() {
    on_any_broker(async |f| {
        let other = format!("{}-other", f.name);
        f.write(&other, 0).await;
        let mut consumer =
            f.client.group_consumer().subscribe_matching(move |name| name == f.name).expect("subscribed");
        let group = consumer.group();
        all_records(&mut consumer).await;

        group.subscribe_matching(move |name| name.starts_with(f.name));
        assert_eq!(*next_record(&mut consumer).await.topic, other);
        silent_during(&mut consumer, group.caught_up()).await;
        assert_eq!(group.positions().assigned().len(), 3);
    })
    .await;
}

#[tokio::test]
async fn an_invalid_topic_or_a_panicking_callback_ends_the_stream() {
    on_any_broker(async |f| {
        let mut consumer = f.client(&[]).group_consumer().subscribe(["no spaces"]).expect("subscribed");
        assert_eq!(next_error(&mut consumer).await.kafka_code(), Some(ErrorCode::InvalidTopicException));
        assert!(consumer.next().await.is_none());

        let builder = f.client.group_consumer().on_rebalance(|_, _| async { panic!("in the callback") });
        let mut consumer = builder.subscribe([f.name]).expect("subscribed");
        assert!(matches!(next_error(&mut consumer).await, Error::Closed));
        assert!(consumer.next().await.is_none());
        assert_eq!((f.members().await, f.committed().await), (0, None));
    })
    .await;
}

#[tokio::test]
async fn a_commit_carries_its_metadata_and_leader_epoch() {
    on_any_broker(async |f| {
        let mut consumer = f.join(&[MANUAL]);
        let group = consumer.group();
        let key = (f.name.to_owned(), 0);
        let record = next_record(&mut consumer).await;
        group.commit().await.expect("committed");
        assert!(record.leader_epoch.is_some());
        assert_eq!(group.committed().await.expect("fetched")[&key].leader_epoch, record.leader_epoch);

        let mut offset = CommittedOffset::from(Offset(2));
        offset.metadata = "zürich".to_owned();
        group.commit_offsets(&[(key.clone(), offset.clone())].into()).await.expect("committed");
        assert_eq!(group.committed().await.expect("fetched")[&key], offset);
    })
    .await;
}

#[tokio::test]
async fn a_commit_passes_aborted_transactions_and_a_record_larger_than_a_fetch() {
    on_any_broker(async |f| {
        let mut producer =
            f.client(&[("transactional.id", f.name)]).transactional_producer().await.expect("started");
        for commits in [false, false, true, false] {
            producer.begin().expect("begun");
            producer.send(Record::to(f.name).partition(0).value(vec![0; 5000])).await.expect("queued");
            producer.flush().await.expect("stored");
            if commits { producer.commit().await } else { producer.abort().await }.expect("ended");
        }
        assert_eq!(producer.metrics().total.records, 4);

        let mut consumer =
            f.join(&[OFTEN, ("isolation.level", "read_committed"), ("fetch.max.bytes", "100")]);
        all_records(&mut consumer).await;
        assert_eq!(next(&mut consumer).await, 7);
        silent_during(&mut consumer, until(async || f.committed().await == Some(11))).await;
    })
    .await;
}

#[tokio::test]
async fn a_producer_follows_the_topics_min_isr_and_fails_when_its_runtime_is_gone() {
    on_any_broker(async |f| {
        let record = || Record::to(f.name).value("v");
        let strict = f.client(&[("require.min.insync.replicas", "2")]).producer();
        assert!(matches!(
            strict.send(record()).await,
            Err(EnqueueError::PromiseTooWeak { effective: 1, .. })
        ));

        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let producer = {
            let _entered = runtime.enter();
            f.client(&[("require.min.insync.replicas", "1"), ("linger.ms", "60000")]).producer()
        };
        let delivery = producer.send(record()).await.expect("queued");
        runtime.shutdown_background();
        assert!(delivery.await.expect_err("never sent").is_fatal());
    })
    .await;
}
