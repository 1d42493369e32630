//! One stream for each partition.

use std::time::Duration;

use futures::StreamExt;
use minikafka_client::{GroupConsumer, Offset, PartitionStream, PartitionStreams, Start};
use tokio::time::timeout;

use crate::group_fixture::{
    OFTEN, STORE, all_records, next, next_error, next_record, on_any_broker, silent_during, until,
};

pub(crate) async fn split(consumer: GroupConsumer) -> (PartitionStreams, [PartitionStream; 2]) {
    let mut partitions = consumer.into_partitions().expect("not polled");
    let mut streams = [next_stream(&mut partitions).await, next_stream(&mut partitions).await];
    streams.sort_by_key(PartitionStream::partition);
    (partitions, streams)
}

async fn next_stream(partitions: &mut PartitionStreams) -> PartitionStream {
    partitions.next().await.expect("not ended").expect("a partition")
}

#[tokio::test]
async fn a_stuck_partition_holds_two_responses_and_delays_no_other() {
    on_any_broker(async |f| {
        f.fill(0, 20, 10_000).await;
        f.fill(1, 20, 10_000).await;
        // One such wait would fail the test.
        let settings = [OFTEN, ("max.partition.fetch.bytes", "11000"), ("fetch.max.wait.ms", "60000")];
        let (partitions, [mut stuck, mut fast]) = split(f.join(&settings)).await;
        assert_eq!([next(&mut stuck).await, next(&mut stuck).await], [0, 1]);
        for offset in 0..20 {
            assert_eq!(next(&mut fast).await, offset);
        }

        silent_during(&mut fast, until(async || f.committed_in(1).await == Some(20))).await;
        partitions.group().commit().await.expect("committed");
        assert_eq!(f.committed().await, Some(1));
        let metrics = partitions.group().metrics();
        assert!((1..=22_000).contains(&metrics.total.queued_bytes), "{metrics:?}");
        assert_eq!(metrics.partition(f.name, 0).and_then(|it| it.lag), Some(21));
        for offset in 2..23 {
            assert_eq!(next(&mut stuck).await, offset);
        }
    })
    .await;
}

#[tokio::test]
async fn a_revocation_waits_for_the_current_record_and_ends_the_stream() {
    on_any_broker(async |f| {
        f.fill(1, 3, 1).await;
        let (partitions, [mut finishes, mut fails]) = split(f.join(&[])).await;
        assert_eq!([next(&mut finishes).await, next(&mut fails).await], [0, 0]);
        let group = partitions.group();
        group.positions().pause(f.name, 0);

        group.unsubscribe();
        assert!(finishes.next().await.is_none());
        let revoked = || until(async || group.positions().assigned().is_empty());
        assert!(timeout(Duration::from_millis(300), revoked()).await.is_err());
        drop(fails);
        revoked().await;
        assert_eq!([f.committed_in(0).await, f.committed_in(1).await], [Some(1), Some(0)]);
    })
    .await;
}

#[tokio::test]
async fn a_dropped_stream_is_followed_by_one_from_its_unfinished_record() {
    on_any_broker(async |f| {
        let (mut partitions, [mut first, _idle]) = split(f.join(&[OFTEN])).await;
        assert_eq!([next(&mut first).await, next(&mut first).await], [0, 1]);
        drop(first);
        let metrics = partitions.group().metrics();
        assert_eq!(metrics.partition(f.name, 0).map(|it| (it.lag, it.errors)), Some((Some(2), 1)));

        let mut second = next_stream(&mut partitions).await;
        assert_eq!((second.topic(), second.partition()), (f.name, 0));
        assert_eq!(next(&mut second).await, 1);
        assert!(f.committed().await <= Some(1));
    })
    .await;
}

#[tokio::test]
async fn close_commits_what_is_finished_although_a_worker_is_stuck() {
    on_any_broker(async |f| {
        let (partitions, [mut stuck, mut idle]) = split(f.join(&[("auto.commit.interval.ms", "1h")])).await;
        all_records(&mut stuck).await;
        partitions.close_within(Duration::from_secs(15)).await.expect("closed");
        assert!(stuck.next().await.is_none() && idle.next().await.is_none());
        assert_eq!(f.committed().await, Some(2));
        until(async || f.members().await == 0).await;
    })
    .await;
}

#[tokio::test]
async fn with_an_offset_store_a_record_is_finished_when_it_is_stored() {
    on_any_broker(async |f| {
        let consumer = f.join(&[STORE]);
        let offsets = consumer.offset_store().expect("enabled");
        let (mut partitions, [mut stream, _idle]) = split(consumer).await;
        let records = all_records(&mut stream).await;
        offsets.store(&records[0]).expect("stored");
        drop(stream);

        let mut stream = next_stream(&mut partitions).await;
        assert_eq!([next(&mut stream).await, next(&mut stream).await], [1, 2]);
        let mut closing = tokio::spawn(partitions.close());
        assert!(stream.next().await.is_none());
        assert!(timeout(Duration::from_millis(300), &mut closing).await.is_err());
        offsets.store(&records[2]).expect("still assigned");
        closing.await.expect("no panic").expect("closed");
        assert_eq!(f.committed().await, Some(3));
    })
    .await;
}

#[tokio::test]
async fn a_dropped_stream_undoes_neither_a_seek_nor_a_stop() {
    on_any_broker(async |f| {
        f.make_last_batch_unsupported().await;
        f.write(f.name, 0).await;
        let consumer = f.join(&[STORE]);
        let offsets = consumer.offset_store().expect("enabled");
        let positions = consumer.group().positions();
        let (mut partitions, [mut stream, _idle]) = split(consumer).await;
        until(async || positions.position(f.name, 0).is_some()).await;
        positions.seek(f.name, 0, Start::At(Offset(1)));
        assert_eq!(next(&mut stream).await, 1);
        drop(stream);

        let mut stream = next_stream(&mut partitions).await;
        let record = next_record(&mut stream).await;
        assert_eq!(record.offset, Offset(1));
        offsets.store(&record).expect("stored");
        next_error(&mut stream).await;
        drop(stream);

        assert!(positions.skip_batch(f.name, 0));
        assert_eq!(next(&mut next_stream(&mut partitions).await).await, 3);
    })
    .await;
}
