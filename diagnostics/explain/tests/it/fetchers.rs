//! What limits a follower, from the figures of its threads.

use std::collections::BTreeMap;

use minikafka_explain::list_fetchers;
use minikafka_model::BrokerId;
use minikafka_report::{Activities, AppendRate, BrokerFetchers, FetcherThread, FollowerLag, ThreadFigures};

/// Broker 2, whose one thread copies `partitions` partitions that are all behind, and gets `per_response` at a time.
fn follower(partitions: i32, per_response: i32, shares: Activities<u8>) -> BrokerFetchers {
    let figures = ThreadFigures {
        span_ms: 5000,
        shares,
        cpu_percent: Some(2),
        bytes_per_s: 1_000_000,
        round_trip_us: Some(50_000),
        partitions_per_response: per_response.into(),
        leaves_records: true,
        leaves_partitions: per_response < partitions,
        ..ThreadFigures::default()
    };
    let thread = FetcherThread {
        leader: BrokerId(1),
        index: 0,
        partitions: [("t".to_owned(), (0..partitions).map(|index| (index, 10)).collect())].into(),
        error: None,
        is_paused: false,
        append_ms: 0,
        figures,
    };
    BrokerFetchers {
        threads_per_leader: 1,
        max_in_flight: 1,
        max_partition_bytes: 1 << 20,
        max_response_bytes: 10 << 20,
        threads: vec![thread],
        ..BrokerFetchers::default()
    }
}

/// The report of the leader, by which each partition lacks ten records, and the first few are throttled.
fn leader(follower: &BrokerFetchers, throttled: i32) -> BrokerFetchers {
    let lag = |&(partition, _): &(i32, u64)| FollowerLag {
        follower: BrokerId(2),
        topic: "t".to_owned(),
        partition,
        records: Some(10),
        is_behind: true,
        is_throttled: partition < throttled,
    };
    BrokerFetchers {
        followers: follower.threads[0].partitions["t"].iter().map(lag).collect(),
        ..BrokerFetchers::default()
    }
}

/// The limit, the remedy and the setting of the command.
fn advice(follower: &BrokerFetchers) -> String {
    advice_from(&[(BrokerId(1), &leader(follower, 0)), (BrokerId(2), follower)].into())
}

fn advice_from(reports: &BTreeMap<BrokerId, &BrokerFetchers>) -> String {
    let (_, bottlenecks) = list_fetchers(reports);
    let worded = bottlenecks[0].worded();
    let value = worded.command.as_deref().and_then(|it| it.split_once('=')).map_or("-", |(_, value)| value);
    format!("{} {} {value}", worded.limit, worded.remedy)
}

#[test]
fn over_a_long_link_threads_help_only_if_the_partitions_take_turns() {
    let far = Activities { round_trip: 95, appending: 5, ..Activities::default() };
    assert_eq!(advice(&follower(40, 10, far)), "round_trip threads 4");
    assert_eq!(advice(&follower(12, 10, far)), "round_trip in_flight 4");
    assert_eq!(advice(&follower(4, 4, far)), "round_trip in_flight 4");
    assert_eq!(
        advice(&BrokerFetchers { max_in_flight: 64, ..follower(1, 1, far) }),
        "round_trip larger_responses -"
    );

    let mut keeps_up = follower(40, 2, far);
    keeps_up.threads[0].figures.leaves_partitions = false;
    keeps_up.threads[0].figures.leaves_records = false;
    assert_eq!(advice(&keeps_up), "round_trip in_flight 4");
}

#[test]
fn a_thread_that_computes_waits_for_neither_link_nor_disk() {
    let mut busy = follower(4, 4, Activities { receiving: 60, appending: 40, ..Activities::default() });
    assert_eq!(advice(&busy), "bandwidth bandwidth -");
    busy.threads[0].figures.cpu_percent = Some(45);
    assert_eq!(advice(&busy), "cpu threads_if_spare 2");
}

#[test]
fn only_two_measurements_tell_what_threads_do_for_a_disk() {
    let appending = Activities { appending: 100, ..Activities::default() };
    let earlier = |bytes_per_s| BrokerFetchers {
        earlier_appends: Some(AppendRate { threads: 4, bytes_per_s }),
        ..follower(8, 8, appending)
    };
    assert_eq!(advice(&follower(8, 8, appending)), "disk threads_if_spare 2");
    assert_eq!(advice(&earlier(1_050_000)), "disk disk -");
    assert_eq!(advice(&earlier(3_900_000)), "disk threads 2");
    assert_eq!(advice(&follower(1, 1, appending)), "disk disk -");

    let mut without_backlog = earlier(1_050_000);
    without_backlog.threads[0].figures.leaves_records = false;
    assert_eq!(advice(&without_backlog), "disk threads_if_spare 2");
}

#[test]
fn a_wait_that_the_leader_has_not_explained_gets_no_advice() {
    let waiting = Activities { unknown: 97, appending: 3, ..Activities::default() };
    assert_eq!(advice(&follower(40, 10, waiting)), "unknown unknown -");
}

#[test]
fn the_lag_is_the_leaders_if_that_has_reported() {
    let follower = follower(3, 3, Activities::default());
    let lag = |partition, records| FollowerLag {
        follower: BrokerId(2),
        topic: "t".to_owned(),
        partition,
        records,
        is_behind: false,
        is_throttled: false,
    };
    let leader =
        BrokerFetchers { followers: vec![lag(0, Some(500)), lag(1, None)], ..BrokerFetchers::default() };

    let (threads, bottlenecks) =
        list_fetchers(&BTreeMap::from([(BrokerId(1), &leader), (BrokerId(2), &follower)]));
    assert_eq!(Vec::from_iter(threads[0].partitions.iter().map(|it| it.lag)), [500, 10, 0]);
    assert_eq!(bottlenecks, []);
}

#[test]
fn a_throttle_is_the_limit_only_if_its_partitions_have_most_of_the_lag() {
    let mut far = follower(8, 2, Activities { round_trip: 100, ..Activities::default() });
    far.threads[0].figures.is_throttled = true;
    let with =
        |throttled| advice_from(&[(BrokerId(1), &leader(&far, throttled)), (BrokerId(2), &far)].into());
    assert_eq!([with(1), with(5)], ["round_trip threads 4", "throttle throttle -"]);
}

#[test]
fn a_narrow_link_that_rests_during_the_round_trips_is_not_full() {
    let with = |round_trip, receiving| {
        advice(&follower(1, 1, Activities { round_trip, receiving, ..Activities::default() }))
    };
    assert_eq!([with(45, 55), with(15, 85)], ["round_trip in_flight 4", "bandwidth bandwidth -"]);
}

#[test]
fn one_slow_append_is_named_although_the_thread_was_idle() {
    let mut idle = follower(1, 1, Activities { idle: 80, appending: 20, ..Activities::default() });
    idle.threads[0].figures.round_trip_us = Some(200_000);
    assert_eq!(advice(&idle), "round_trip nothing -");
    idle.threads[0].append_ms = 1000;
    assert_eq!(advice(&idle), "disk disk -");
}

#[test]
fn a_leader_that_does_not_report_may_be_the_cause() {
    let far = follower(8, 2, Activities { round_trip: 100, ..Activities::default() });
    assert_eq!(advice_from(&[(BrokerId(2), &far)].into()), "round_trip unknown -");
}
