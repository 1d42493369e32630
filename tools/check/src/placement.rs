//! Assigns the replicas of each topic to the brokers, for one run.
//!
//! Broker 1 leads the written topics that the faults are aimed at. Everything else, the coordinators too, is
//! on brokers 2 and 3 only. A write that a fault holds blocks its connection, but with this placement it
//! blocks nothing else. The application can still read, write its other outputs and commit, which is how it
//! can lose records.

use std::collections::BTreeSet;

use minikafka_client::NewTopic;
use minikafka_model::group::OFFSETS_TOPIC;

use crate::options::Options;
use crate::scenario::Scenario;
use crate::schedule::Step;
use crate::targets::Targets;

pub(crate) const OUTPUT_LEADER: i32 = 1;
pub(crate) const BROKERS: [i32; 3] = [1, 2, 3];
pub(crate) const FOLLOWERS: [i32; 2] = [2, 3];
pub(crate) const MIN_ISR: &str = "min.insync.replicas";
pub(crate) const TRANSACTION_TOPIC: &str = "__transaction_state";

pub(crate) struct Placement {
    /// The topics that [`OUTPUT_LEADER`] leads.
    on_output_leader: BTreeSet<String>,
}

impl Placement {
    /// Gives broker 1 the written topics that `steps` are aimed at, or all written topics if they are aimed
    /// at none.
    pub(crate) fn new(steps: &[Step], targets: &Targets, options: &Options) -> Self {
        let aimed_at =
            steps.iter().filter_map(Step::topic).filter(|topic| targets.written.contains_key(*topic));
        let mut on_output_leader: BTreeSet<_> = aimed_at.cloned().collect();

        // `leader-moved` needs all written topics on broker 1. One batch may span several topics, and the
        // moved partition must return to the broker that leads the rest of that batch.
        let only_moves_leaders = steps.iter().all(|step| step.fault == Scenario::LeaderMoved);
        if on_output_leader.is_empty() || only_moves_leaders {
            on_output_leader.extend(targets.written.keys().chain(&options.outputs).cloned());
        }
        on_output_leader.remove(&options.input);
        Self { on_output_leader }
    }

    /// The replicas of a partition, with its leader first. Brokers 2 and 3 alternate in their order.
    pub(crate) fn replicas(&self, topic: &str, partition: i32) -> Vec<i32> {
        let mut replicas = FOLLOWERS.to_vec();
        if partition % 2 == 1 {
            replicas.reverse();
        }
        if self.on_output_leader.contains(topic) {
            replicas.insert(0, OUTPUT_LEADER);
        }
        replicas
    }

    /// The topics that exist before the application starts.
    pub(crate) fn topics(&self, options: &Options) -> Vec<NewTopic> {
        let internal = [OFFSETS_TOPIC, TRANSACTION_TOPIC]
            .map(|name| self.topic(name, 1).config("cleanup.policy", "compact"));
        internal
            .into_iter()
            .chain(options.topics().map(|(name, partitions)| self.topic(name, partitions)))
            .collect()
    }

    fn topic(&self, name: &str, partitions: i32) -> NewTopic {
        let topic = (0..partitions)
            .fold(NewTopic::new(name), |topic, index| topic.assign(index, self.replicas(name, index)));
        if self.on_output_leader.contains(name) { topic.config(MIN_ISR, "2") } else { topic }
    }
}
