//! Measures how many records per second a share group acquires and accepts from a topic that is filled first.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use minikafka_client::{Offset, Record};
use minikafka_command::{Failure, Outcome};
use tokio::sync::SetOnce;

use super::subject::{Subject, with_timeout};
use crate::args::TopicShape;
use crate::topic;

const TOPIC: &str = "share";
const PARTITIONS: i32 = 3;
pub(super) const MEMBERS: usize = 3;
pub(super) const RECORD_BYTES: usize = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The wait after joining. Within these few heartbeats, every member sees the final assignment.
const SETTLING_TIME: Duration = Duration::from_millis(300);
/// [`fill`] waits for its deliveries after this many records.
const FILL_CHUNK_RECORDS: usize = 50_000;

/// Creates the topic, and writes `records` records to its partitions in turn.
pub(super) async fn fill(subject: &Subject, records: usize) -> Outcome {
    let client = subject.client(&[])?;
    let shape = TopicShape { partitions: PARTITIONS, replication_factor: Some(3), ..TopicShape::default() };
    topic::create_if_missing(&client, TOPIC, &shape, &[]).await?;

    let producer = client.producer();
    let value = bytes::Bytes::from(vec![b'x'; RECORD_BYTES]);
    for chunk in Vec::from_iter((0..PARTITIONS).cycle().take(records)).chunks(FILL_CHUNK_RECORDS) {
        let mut deliveries = Vec::new();
        for partition in chunk {
            let record = Record::to(TOPIC).partition(*partition).value(value.clone());
            deliveries.push(producer.send(record).await.map_err(Failure::error)?);
        }
        try_join_all(deliveries).await.map_err(Failure::error)?;
    }
    Ok(())
}

/// Lets a new group read the topic, and returns its records per second. The clock runs from when every member
/// has records until the last acceptance is confirmed, so it excludes joining.
pub(super) async fn rate(subject: &Subject, records: usize) -> Outcome<f64> {
    let group = format!("share-{:08x}", rand::random::<u32>());
    let client = subject.client(&[("group.id", &group), ("fetch.max.wait.ms", "50")])?;
    let start = (0..PARTITIONS).map(|index| ((TOPIC.to_owned(), index), Offset(0))).collect();
    client.admin().alter_share_group_offsets(&group, &start).await?;

    let mut members = Vec::from_iter((0..MEMBERS).map(|_| client.share_consumer().subscribe([TOPIC])));
    let assigned = async {
        loop {
            let members = client.admin().describe_group(&group).await?.members;
            if members.iter().filter(|it| !it.assignment.is_empty()).count() == MEMBERS {
                return Outcome::Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    with_timeout("joining a share group", assigned).await?;
    tokio::time::sleep(SETTLING_TIME).await;

    let first = with_timeout("the first fetch", async {
        Ok(try_join_all(members.iter_mut().map(|it| it.poll())).await?)
    });
    let unmeasured: usize = first.await?.iter().map(Vec::len).sum();

    let started = Instant::now();
    let received = Cell::new(unmeasured);
    // The member that gets the last record ends the polls of the others.
    let done = SetOnce::new();
    let consume = members.iter_mut().map(async |member| {
        while received.get() < records {
            tokio::select! {
                polled = member.poll() => received.set(received.get() + polled?.len()),
                _ = done.wait() => {}
            }
        }
        let _ = done.set(());
        Outcome::Ok(member.commit().await?)
    });
    with_timeout("share consumption", try_join_all(consume)).await?;
    let seconds = started.elapsed().as_secs_f64();

    try_join_all(members.into_iter().map(|member| member.close())).await?;
    let lag: Option<i64> = client.admin().share_group_offsets(&group).await?.values().map(|it| it.lag).sum();
    if received.get() != records || lag != Some(0) {
        let text =
            format!("group {group} received {} of {records} records, with lag {lag:?}", received.get());
        return Err(Failure::error(text));
    }
    Ok((records - unmeasured) as f64 / seconds)
}
