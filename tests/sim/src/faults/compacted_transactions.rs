//! Cuts the power of all brokers while transactions overwrite the keys of a compacted topic.
//!
//! The history of transactions cannot account for lost records, so this comes after it has been checked. The
//! latest values may be lost. But a key that has had a committed and synced value on every replica must keep one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use minikafka_model::batch::{BatchHeader, Marker, Records, split_batches};
use minikafka_model::{BrokerId, Offset, TopicPartition};
use minikafka_storage::{Log, ReadLimit};

use super::{Action, Injector};
use crate::admin::{self, PAYMENTS};
use crate::client::Client;
use crate::context::{Checked, Input, Timer};
use crate::coverage::Fault;
use crate::message::Node;
use crate::setup::ms;

/// The power fails after at most this many bursts of transactions.
const BURSTS: usize = 4;

type Keys = BTreeSet<Bytes>;

/// The keys of the transactions whose COMMIT markers lie below `upto`.
fn committed_keys(log: &Log, upto: Offset) -> Checked<Keys> {
    const VALID: &str = "a log serves valid batches";
    let (reader, mut next) = (log.reader(), log.start_offset());
    let (mut committed, mut open) = (Keys::new(), BTreeMap::<_, Keys>::new());
    while next < upto {
        let limit = ReadLimit { max_bytes: 1 << 20, upto, at_least_one: true };
        let read = reader.read(next, limit).map_err(|it| it.to_string())?;
        next = read.end.unwrap_or(upto);

        for batch in split_batches(read.records).map(|it| it.expect(VALID)) {
            let header = BatchHeader::parse(&batch).expect(VALID);
            if let Some(marker) = Marker::parse(&batch) {
                let keys = open.remove(&header.producer_id);
                committed.extend(keys.into_iter().flatten().filter(|_| marker.commit));
            } else {
                let keys = Records::of(&batch).expect(VALID).filter_map(|it| it.expect(VALID).key);
                open.entry(header.producer_id).or_default().extend(keys);
            }
        }
    }
    Ok(committed)
}

impl Injector {
    pub(super) fn cut_power_under_compacted_transactions(&mut self) -> Checked {
        if !self.cx.workload.has_transactions || !self.cx.workload.compacts {
            return Ok(());
        }
        self.cluster.checker.exceed_budget();
        self.shorten_rounds()?;

        let mut durable = BTreeMap::new();
        for _ in 0..BURSTS {
            self.write_burst()?;
            if self.await_exposed_key(&mut durable)? {
                break;
            }
        }

        self.count(Fault::PowerLossUnderCompactedTransactions);
        for node in self.cluster.broker_ids.clone().into_iter().map(Node::Broker) {
            self.lose_power(node);
            self.after(self.cx.millis(10..500), Action::Start(node));
        }
        self.recover()?;

        for (at, replicas) in self.keys_of_replicas(Log::end_offset)? {
            for (id, keys) in replicas {
                let lost = durable.get(&at).and_then(|durable| durable.difference(&keys).next());
                let name = self.cluster.name(at);
                ensure!(lost.is_none(), "{name} on broker {id} has no committed value of the key {lost:?}");
            }
        }
        Ok(())
    }

    /// Deletes the records with unique keys and lets each closed segment start a round, so that rounds end soon.
    fn shorten_rounds(&mut self) -> Checked {
        for index in [0, 1] {
            let at =
                admin::partition(self.cluster.image(), PAYMENTS, index).expect("the topic is never deleted");
            self.delete_records_of(at, |_| None)?;
        }
        self.cluster.submit(admin::set_config(PAYMENTS, "internal.segment.bytes", 1024))?;
        self.cluster.submit(admin::set_config(PAYMENTS, "min.cleanable.dirty.ratio", 0))?;
        self.wait(ms(500))
    }

    /// Lets the transactional producers write a few keys for a while, and stops the other clients.
    fn write_burst(&mut self) -> Checked {
        for id in 0..self.cluster.clients.len() {
            match &mut self.cluster.clients[id].1 {
                Client::Transactional(producer) => producer.overwrite_keys(),
                other => *other = Client::Stopped,
            }
            self.cluster.step(Node::Client(id as u16), Input::Timer(Timer::Tick))?;
        }
        self.wait(self.cx.millis(400..900))?;

        // Another roll would sync the last markers, and new values would hide a loss.
        for (_, client) in &mut self.cluster.clients {
            if let Client::Transactional(producer) = client {
                producer.finishing = true;
            }
        }
        Ok(())
    }

    /// Gives the cleaners time, and adds the keys that are committed and synced on every replica. Returns true
    /// at the worst moment for a power loss: when no replica has a synced value of such a key any more.
    fn await_exposed_key(&mut self, durable: &mut BTreeMap<TopicPartition, Keys>) -> Checked<bool> {
        for _ in 0..8 {
            self.wait(ms(200))?;
            for (at, replicas) in self.keys_of_replicas(Log::recovery_point)? {
                let durable = durable.entry(at).or_default();
                if durable.iter().any(|key| replicas.values().all(|keys| !keys.contains(key))) {
                    return Ok(true);
                }
                durable.extend(replicas.into_values().reduce(|all, keys| &all & &keys).unwrap_or_default());
            }
        }
        Ok(false)
    }

    /// The committed keys below `upto` of each replica of the topic. All brokers must be running.
    fn keys_of_replicas(
        &self,
        upto: fn(&Log) -> Offset,
    ) -> Checked<BTreeMap<TopicPartition, BTreeMap<BrokerId, Keys>>> {
        let image = self.cluster.image();
        let mut found = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (at, state) in image.partitions().filter(|(at, _)| Some(at.topic) == image.topic_id(PAYMENTS)) {
            for id in &state.replicas {
                let hosted = self.cluster.broker(*id).and_then(|broker| broker.rt.get(at));
                let hosted = hosted.ok_or_else(|| format!("broker {id} lacks {}", self.cluster.name(at)))?;
                let replica = hosted.replica.borrow();
                let log = replica.log().ok_or_else(|| format!("a replica on broker {id} is offline"))?;
                found.entry(at).or_default().insert(*id, committed_keys(log, upto(log))?);
            }
        }
        Ok(found)
    }
}
