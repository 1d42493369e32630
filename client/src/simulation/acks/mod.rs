//! The producer's contract: `acks`, the minimum ISR, and what its errors say.
//!
//! Several callers share a producer, whose settings the seed draws. Some of their sends are bad. Meanwhile ISRs shrink
//! and grow, minimums change, topics are recreated, and connections fail. `contract.rs` judges each result.

mod contract;

use std::time::Duration;

pub(super) use contract::Contract;
use contract::{Kind, Send};
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::events::{Event, perform};
use super::log::Replication;
use super::world::{COMPACTED, DENIED, Sim, client};
use super::{chance, millis, pick};
use crate::{Producer, Record, SendFailure};

const TOPICS: [&str; 2] = ["orders", COMPACTED];
const REQUIRED_MIN_ISR: usize = 2;
const METADATA_MAX_AGE: Duration = Duration::from_secs(2);
const STORM: Duration = Duration::from_secs(20);
/// A burst ends within `max.block.ms` and `delivery.timeout.ms`.
const BURST_LIMIT: Duration = Duration::from_secs(80);
const NETWORK_EVENTS: [Event; 6] = [
    Event::SilentConnection,
    Event::SlowConnection,
    Event::CutConnection,
    Event::LostResponse,
    Event::Outage,
    Event::LeaderChange,
];

#[derive(Debug, Clone, Copy, Default)]
struct Features {
    acks: &'static str,
    retries: u32,
    is_idempotent: bool,
    max_block_ms: u64,
    buffer_memory: usize,
    requires_min_isr: bool,
    /// Whether the brokers skip the requirement in a Produce request, as Kafka does.
    is_kafka: bool,
    changes_topics: bool,
    breaks_network: bool,
}

impl Features {
    fn draw() -> Features {
        let acks = pick(&["0", "1", "all", "all", "all", "all"]);
        let retries = pick(&[0, 1, 1_000_000, 1_000_000]);
        Features {
            acks,
            retries,
            is_idempotent: acks == "all" && retries > 0 && chance(75),
            max_block_ms: pick(&[0, 10, 60_000]),
            buffer_memory: pick(&[4000, 32 << 20, 32 << 20]),
            requires_min_isr: acks == "all" && chance(60),
            is_kafka: chance(30),
            changes_topics: chance(75),
            breaks_network: chance(50),
        }
    }

    fn settings(self) -> Vec<(&'static str, String)> {
        let mut settings = vec![
            ("acks", self.acks.to_owned()),
            ("retries", self.retries.to_string()),
            ("enable.idempotence", self.is_idempotent.to_string()),
            ("max.block.ms", self.max_block_ms.to_string()),
            ("buffer.memory", self.buffer_memory.to_string()),
            ("batch.size", pick(&["400", "16384"]).to_owned()),
            ("delivery.timeout.ms", pick(&["3000", "15000"]).to_owned()),
            ("metadata.max.age.ms", METADATA_MAX_AGE.as_millis().to_string()),
        ];
        if self.requires_min_isr {
            settings.push(("require.min.insync.replicas", REQUIRED_MIN_ISR.to_string()));
        }
        settings
    }
}

pub(super) async fn write_through_faults(sim: &Sim) {
    let features = Features::draw();
    sim.lock().log(format_args!("{features:?}"));
    sim.lock().contract.features = features;
    for topic in TOPICS {
        sim.lock().create_topic(topic);
        sim.lock().enter_change(topic);
    }

    // With max.block.ms=0, no send can wait for the first metadata.
    let producer = client("writer", &features.settings()).producer();
    for topic in TOPICS.repeat(2) {
        drop(producer.send(Record::to(topic).partition(i32::MAX)).await);
        sleep(Duration::from_millis(300)).await;
    }

    let callers = Vec::from_iter((0..3).map(|_| tokio::spawn(call(sim.clone(), producer.clone()))));
    let end = Instant::now() + STORM;
    while Instant::now() < end && sim.lock().violation.is_none() {
        sleep(millis(3000)).await;
        if features.breaks_network && chance(60) {
            perform(sim, pick(&NETWORK_EVENTS), &[]);
        }
        if features.changes_topics {
            change_topic(sim, pick(&TOPICS));
        }
    }

    sim.lock().heal();
    if timeout(BURST_LIMIT, join_all(callers)).await.is_err() {
        sim.lock().fail("a send has not completed".to_owned());
    }
    // A request that is still under way may contradict a result.
    sleep(Duration::from_secs(10)).await;
}

fn change_topic(sim: &Sim, name: &str) {
    let mut world = sim.lock();
    let old = world.topics[name].replication;
    let new = match fastrand::u32(..7) {
        0 => Replication { in_sync: fastrand::usize(1..=old.replicas), is_stalled: false, ..old },
        1 => Replication { is_stalled: old.in_sync > 1, ..old },
        2 => Replication { min_isr: fastrand::usize(1..=3), ..old },
        3 => {
            let replicas = pick(&[1, 1, 3]);
            let new =
                Replication { replicas, in_sync: replicas, min_isr: pick(&[1, 2, 2]), is_stalled: false };
            world.recreate(name, new);
            world.log(format_args!("--- {name} is recreated"));
            new
        }
        // The bad remedy for NOT_ENOUGH_REPLICAS.
        4 => Replication { in_sync: 1, min_isr: 1, is_stalled: false, ..old },
        _ => Replication::HEALTHY,
    };

    world.log(format_args!("--- {name} has {new:?}"));
    world.topics.get_mut(name).expect("a topic").replication = new;
    world.enter_change(name);
}

/// One caller, who makes bursts of concurrent sends.
async fn call(sim: Sim, producer: Producer) {
    while !sim.lock().is_healed {
        sleep(millis(3000)).await;
        let bad_percent = pick(&[0, 0, 10]);
        let count = pick(&[1, 1, 10, 10, 200]);
        join_all((0..count).map(|_| write(&sim, &producer, bad_percent))).await;
    }
}

async fn write(sim: &Sim, producer: &Producer, bad_percent: u32) {
    let bad_kinds = [Kind::MissingPartition, Kind::DeniedTopic, Kind::NoKey];
    let kind = if chance(bad_percent) { pick(&bad_kinds) } else { Kind::Valid };
    let key = vec![fastrand::u8(..)];
    let record = match kind {
        Kind::Valid => Record::to(pick(&TOPICS)).key(key),
        Kind::MissingPartition => Record::to(pick(&TOPICS)).partition(99),
        Kind::DeniedTopic => Record::to(DENIED),
        Kind::NoKey => Record::to(COMPACTED),
    };

    let id = sim.lock().next_id();
    let record = record.value(id.to_be_bytes().to_vec()).timestamp(1);
    let send = Send { id, kind, size: record.size(), started: Instant::now() };
    sim.lock().contract.enter_send(&send);

    let result = if chance(50) {
        producer.send_and_wait(record).await.map_err(|error| error.failure().clone())
    } else {
        async { Ok::<_, SendFailure>(producer.send(record).await?.await?) }.await
    };
    sim.lock().enter_result(&send, &result);
}
