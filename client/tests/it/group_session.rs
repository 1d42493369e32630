//! How a member keeps, loses and ends its session.

use std::time::Duration;

use futures::StreamExt;
use minikafka_client::RebalanceKind::{Assigned, Lost};
use minikafka_client::{ConfigChange, Error, ErrorCode, Offset, TransactionError};
use minikafka_testing::{ApiKey, Then};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep};

use crate::group_fixture::{
    Fixture, MANUAL, OFTEN, all_records, next, next_error, on_any_broker, silent_during, until,
    with_own_cluster,
};
use crate::group_partitions::split;

const SESSION: (&str, &str) = ("session.timeout.ms", "6000");

/// Runs an application on a runtime of its own, in a group whose session is six seconds.
async fn on_runtime(
    f: &Fixture,
    mut runtime: Builder,
    application: impl Future<Output = ()> + Send + 'static,
) {
    let key = "consumer.session.timeout.ms";
    let admin = f.client.admin();
    admin
        .alter_configs(
            &minikafka_client::ConfigResource::Group(f.name.to_owned()),
            &[(key.to_owned(), ConfigChange::Set(SESSION.1.to_owned()))],
            false,
        )
        .await
        .expect("altered");

    let thread = std::thread::spawn(move || {
        let runtime = runtime.worker_threads(1).enable_all().build().expect("a runtime");
        runtime.block_on(runtime.spawn(application)).expect("no panic");
    });
    until(async || thread.is_finished()).await;
    thread.join().expect("no panic");
}

fn heartbeat(f: &Fixture) -> ApiKey {
    if f.protocol == "consumer" { ApiKey::ConsumerGroupHeartbeat } else { ApiKey::Heartbeat }
}

#[tokio::test]
async fn blocking_work_does_not_starve_heartbeats_or_commits() {
    let on = |runtime: fn() -> Builder| {
        on_any_broker(async move |f| {
            f.fill(0, 5, 1).await;
            on_runtime(&f.clone(), runtime(), async move {
                let mut consumer = f.join(&[SESSION, OFTEN]);
                for offset in 0..8 {
                    assert_eq!(next(&mut consumer).await, offset);
                    std::thread::sleep(Duration::from_millis(1200));
                }
                assert!(f.committed().await > Some(3));
                consumer.close().await.expect("closed");
                assert_eq!((f.count(Assigned), f.count(Lost)), (1, 0));
            })
            .await;
        })
    };
    tokio::join!(on(Builder::new_current_thread), on(Builder::new_multi_thread));
}

#[tokio::test]
async fn blocking_workers_on_one_thread_take_turns() {
    on_any_broker(async |f| {
        f.fill(0, 1000, 1).await;
        f.fill(1, 1000, 1).await;
        on_runtime(&f.clone(), Builder::new_current_thread(), async move {
            let (partitions, streams) = split(f.join(&[SESSION])).await;
            for stream in streams {
                tokio::spawn(stream.for_each(|_| async { std::thread::sleep(Duration::from_millis(300)) }));
            }

            let positions = partitions.group().positions();
            while (0..2).any(|index| positions.position(f.name, index).is_none_or(|next| next.0 < 12)) {
                sleep(Duration::from_millis(20)).await;
            }
            partitions.close().await.expect("closed");
            assert_eq!(f.count(Lost), 0);
        })
        .await;
    })
    .await;
}

#[tokio::test]
async fn another_busy_task_does_not_use_up_the_consumers_turn() {
    on_any_broker(async |f| {
        f.fill(0, 600, 1).await;
        on_runtime(&f.clone(), Builder::new_current_thread(), async move {
            let mut consumer = f.join(&[]);
            next(&mut consumer).await;
            tokio::spawn(async {
                loop {
                    std::thread::sleep(Duration::from_millis(250));
                    tokio::task::yield_now().await;
                }
            });
            for offset in 1..600 {
                assert_eq!(next(&mut consumer).await, offset);
            }
        })
        .await;
    })
    .await;
}

#[tokio::test]
async fn a_block_longer_than_the_session_is_named_as_the_cause() {
    on_any_broker(async |f| {
        let (expelled, is_expelled) = std::sync::mpsc::channel();
        let inner = f.clone();
        let application = on_runtime(&f, Builder::new_current_thread(), async move {
            let mut consumer = inner.join(&[SESSION, MANUAL]);
            assert_eq!(next(&mut consumer).await, 0);
            is_expelled.recv().expect("expelled");

            let error = next_error(&mut consumer).await;
            assert!(
                matches!(error, Error::RuntimeBlocked { blocked, .. } if blocked.as_secs() >= 4),
                "{error}"
            );
            assert_eq!(next(&mut consumer).await, 0);
        });
        let observer = async {
            until(async || f.count(Assigned) == 1 && f.members().await == 0).await;
            expelled.send(()).expect("waiting");
        };
        tokio::join!(application, observer);
    })
    .await;
}

#[tokio::test]
async fn close_ends_in_time_although_the_callback_hangs() {
    on_any_broker(async |f| {
        for limit in [Duration::from_secs(1), Duration::ZERO] {
            let client = f.client(&[("group.id", &format!("{}-{limit:?}", f.name))]);
            let builder = client.group_consumer().on_rebalance(|event, _| async move {
                if event.kind != Assigned {
                    std::future::pending::<()>().await;
                }
            });
            let mut consumer = builder.subscribe([f.name]).expect("subscribed");
            let group = consumer.group();
            next(&mut consumer).await;
            assert!(matches!(consumer.close_within(limit).await, Err(Error::TimedOut { .. })));
            until(async || group.positions().assigned().is_empty()).await;
        }
    })
    .await;
}

#[tokio::test]
async fn in_an_outage_each_call_has_one_deadline() {
    with_own_cluster(async |f, cluster| {
        let (ready, is_ready) = tokio::sync::oneshot::channel();
        let (crashed, has_crashed) = tokio::sync::oneshot::channel();
        let inner = f.clone();
        let application = on_runtime(&f, Builder::new_current_thread(), async move {
            let mut consumer = inner.join(&[OFTEN, ("session.timeout.ms", "600000")]);
            next(&mut consumer).await;
            ready.send(()).expect("waiting");
            has_crashed.await.expect("crashed");

            // The clock now advances only by timers, so a busy machine does not matter.
            tokio::time::pause();
            sleep(Duration::from_secs(6)).await;
            let begun = Instant::now();
            assert!(matches!(consumer.group().commit().await, Err(Error::TimedOut { .. })));
            assert_eq!(begun.elapsed().as_secs(), 60);

            let begun = Instant::now();
            assert!(matches!(consumer.close().await, Err(Error::TimedOut { last: Some(_), .. })));
            assert!(begun.elapsed() < Duration::from_secs(30));
        });
        let outage = async {
            is_ready.await.expect("ready");
            cluster.crash(1).await;
            crashed.send(()).expect("waiting");
        };
        tokio::join!(application, outage);
    })
    .await;
}

#[tokio::test]
async fn an_unexpected_error_is_reported_and_costs_no_partition() {
    with_own_cluster(async |f, cluster| {
        let mut consumer = f.join(&[MANUAL]);
        all_records(&mut consumer).await;
        for code in
            [ErrorCode::UnknownServerError, ErrorCode::GroupAuthorizationFailed, ErrorCode::InvalidRequest]
        {
            cluster.when(heartbeat(&f)).call(1).then(Then::Refuse(code));
            assert_eq!(next_error(&mut consumer).await.kafka_code(), Some(code));
        }

        f.write(f.name, 0).await;
        assert_eq!(next(&mut consumer).await, 3);
        assert_eq!(consumer.metrics().total.errors, 3);
    })
    .await;
}

#[tokio::test]
async fn a_member_joins_after_an_unexpected_error_at_each_step() {
    with_own_cluster(async |f, cluster| {
        let steps = [
            ApiKey::FindCoordinator,
            ApiKey::JoinGroup,
            ApiKey::SyncGroup,
            ApiKey::ConsumerGroupHeartbeat,
            ApiKey::OffsetFetch,
            ApiKey::Fetch,
        ];
        let rules =
            steps.map(|api| cluster.when(api).call(1).then(Then::Refuse(ErrorCode::UnknownServerError)));
        let mut consumer = f.join(&[]);
        let mut errors = 0;
        while consumer.next().await.expect("not ended").is_err() {
            errors += 1;
        }
        assert!(errors >= 3 && rules[5].hits() == 1, "{errors} errors");
    })
    .await;
}

#[tokio::test]
async fn a_member_that_is_cut_off_for_a_session_stops_and_joins_again() {
    with_own_cluster(async |f, cluster| {
        let mut consumer = f.join(&[SESSION, OFTEN]);
        all_records(&mut consumer).await;
        silent_during(&mut consumer, until(async || f.committed().await == Some(3))).await;

        for api in [heartbeat(&f), ApiKey::JoinGroup] {
            cluster.when(api).then(Then::LoseRequest);
        }
        silent_during(&mut consumer, until(async || f.count(Lost) == 1)).await;
        f.write(f.name, 0).await;
        silent_during(&mut consumer, sleep(Duration::from_millis(200))).await;

        cluster.clear_rules();
        assert_eq!(next(&mut consumer).await, 3);
        consumer.close().await.expect("closed");
    })
    .await;
}

#[tokio::test]
async fn a_transaction_cannot_commit_records_that_were_delivered_again_in_the_same_generation() {
    with_own_cluster(async |f, cluster| {
        let mut producer =
            f.client(&[("transactional.id", f.name)]).transactional_producer().await.expect("started");
        let mut consumer = f.join(&[MANUAL]);
        all_records(&mut consumer).await;
        let metadata = consumer.group().metadata();

        cluster.when(heartbeat(&f)).call(1).then(Then::Refuse(ErrorCode::FencedMemberEpoch));
        assert_eq!(next(&mut consumer).await, 0);
        producer.begin().expect("begun");
        let sent =
            producer.send_offsets(&[((f.name.to_owned(), 0), Offset(3).into())].into(), &metadata).await;
        assert!(matches!(sent, Err(TransactionError::Abortable(_))), "{sent:?}");
    })
    .await;
}

#[tokio::test]
async fn a_rebalance_longer_than_the_session_costs_no_membership() {
    on_any_broker(async |f| {
        let mut slow = f.join(&[]);
        all_records(&mut slow).await;
        let mut waiting = f.join(&[SESSION]);
        let both = [slow.group(), waiting.group()];
        let is_settled = async || both.iter().all(|group| group.positions().assigned().len() == 1);
        silent_during(&mut futures::stream::select(&mut slow, &mut waiting), until(is_settled)).await;

        // The slow member cannot give up its partition while it holds this record.
        f.write(f.name, both[0].positions().assigned()[0].1).await;
        next(&mut slow).await;
        both[1].subscribe([f.name, &format!("{}-other", f.name)]).expect("topics");
        silent_during(&mut waiting, sleep(Duration::from_secs(7))).await;
        waiting.close().await.expect("still a member");
        assert_eq!(f.count(Lost), 0);
    })
    .await;
}
