//! Remembers where committed records were lost. Writes succeed again after a loss, and the event ring soon
//! drops the warning, so nothing else would show the loss to an operator the next morning.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::{BrokerId, Mono};
use minikafka_report::Recent;
use parking_lot::Mutex;

const REMEMBERED_FOR: Duration = Duration::from_secs(24 * 3600);
/// The maximum number of partitions that one explanation names for a broker.
const MAX_LISTED: usize = 3;

/// One report that committed records are gone.
#[derive(Debug)]
struct Loss {
    time: Mono,
    text: String,
}

/// The recent losses of this broker's replicas.
#[derive(Debug)]
pub(crate) struct Losses {
    broker: BrokerId,
    /// The last loss of each hosted replica, by topic and partition.
    by_partition: Mutex<BTreeMap<(String, i32), Loss>>,
}

impl Losses {
    pub(super) fn new(broker: BrokerId) -> Losses {
        Losses { broker, by_partition: Mutex::default() }
    }

    /// Records a partition's latest loss. `text` continues a sentence whose subject is the broker, such as
    /// "lost committed records of orders-0".
    pub(super) fn record(&self, topic: &str, partition: i32, text: String, time: Mono) {
        self.by_partition.lock().insert((topic.to_owned(), partition), Loss { time, text });
    }

    /// Forgets the loss of a removed replica, so that it is not reported for a later topic of the same name.
    pub(crate) fn forget(&self, topic: &str, partition: i32) {
        self.by_partition.lock().remove(&(topic.to_owned(), partition));
    }

    /// The wanted topics that have a recent loss.
    pub(crate) fn topics(&self, now: Mono, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let losses = self.by_partition.lock();
        let recent = losses.iter().filter(|(_, loss)| now.since(loss.time) < REMEMBERED_FOR);
        let mut topics = Vec::from_iter(recent.map(|((topic, _), _)| topic).filter(|topic| is_wanted(topic)));
        topics.dedup();
        topics.into_iter().cloned().collect()
    }

    /// Describes the recent losses in the partitions of `topic`. An empty name selects all topics.
    pub(crate) fn concerning(&self, topic: &str, now: Mono) -> Vec<Recent> {
        let broker = self.broker;
        let losses = self.by_partition.lock();
        let wanted = losses.iter().filter(|((name, _), _)| topic.is_empty() || name == topic);
        let mut recent = wanted.map(|(_, loss)| loss).filter(|loss| now.since(loss.time) < REMEMBERED_FOR);

        let describe = |loss: &Loss| Recent {
            ms_ago: now.since(loss.time).as_millis() as u64,
            text: format!("Broker {broker} {}.", loss.text),
        };
        let mut listed: Vec<Recent> = recent.by_ref().take(MAX_LISTED).map(describe).collect();
        let more = recent.count();
        if more > 0 {
            let text =
                format!("The log of broker {broker} has such warnings for other partitions too ({more}).");
            listed.push(Recent { ms_ago: 0, text });
        }
        listed
    }
}
