//! Creates topics, and waits for the leaders and ISRs of their partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use minikafka_client::NewTopic;
use minikafka_request_rules::LAB_CLIENT_ID;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::cluster::{TIMEOUT, TestCluster};
use crate::error::TopicError;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A replica in its broker's `/v1/state`.
#[derive(Deserialize)]
struct Replica {
    topic: String,
    partition: i32,
    leader_epoch: Option<i32>,
    isr: BTreeSet<i32>,
    /// Whether it leads, and is ready for that.
    takes_writes: bool,
}

/// A partition's leader, and its ISR as that leader knows it.
struct Leadership {
    leader: i32,
    isr: BTreeSet<i32>,
}

impl TestCluster {
    /// Creates a topic, and waits until every partition takes writes and every running broker knows it.
    ///
    /// # Errors
    /// The brokers refuse the topic, or no controller is active.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<(), TopicError> {
        let name = topic.name.clone();
        // No rule of `when` fails or counts the requests of this client id.
        let builder = self.client().client_id(LAB_CLIENT_ID).default_api_timeout(TIMEOUT);
        let created = builder.build().expect("the settings are valid").admin().create_topic(topic).await?;

        let last = created.partitions.unwrap_or(1) - 1;
        self.wait_for(&name, 0..=last, "a leader", |_| true).await?;
        Ok(self.wait_for_metadata().await?)
    }

    /// Returns the id of a partition's leader. After a crash of the leader, it waits for the next.
    ///
    /// # Errors
    /// No running broker leads the partition within 30 s.
    pub async fn leader_of(&self, topic: &str, partition: i32) -> Result<i32, TopicError> {
        self.wait_for(topic, partition..=partition, "a running leader", |_| true).await
    }

    /// Waits until a broker other than `old` leads a partition, and returns its id.
    ///
    /// # Errors
    /// That does not happen within 30 s.
    pub async fn wait_for_new_leader(
        &self,
        topic: &str,
        partition: i32,
        old: i32,
    ) -> Result<i32, TopicError> {
        let wanted = format!("a leader other than broker {old}");
        self.wait_for(topic, partition..=partition, &wanted, |found| found.leader != old).await
    }

    /// Waits until a partition's leader has exactly these brokers in its ISR, in any order.
    ///
    /// # Errors
    /// That does not happen within 30 s.
    pub async fn wait_for_isr(
        &self,
        topic: &str,
        partition: i32,
        isr: impl IntoIterator<Item = i32>,
    ) -> Result<(), TopicError> {
        let isr = BTreeSet::from_iter(isr);
        self.wait_for(topic, partition..=partition, &format!("the ISR {isr:?}"), |found| found.isr == isr)
            .await
            .map(drop)
    }

    /// Waits until each partition has a leadership that `is_wanted` accepts. Returns the first one's leader.
    async fn wait_for(
        &self,
        topic: &str,
        partitions: RangeInclusive<i32>,
        wanted: &str,
        is_wanted: impl Fn(&Leadership) -> bool,
    ) -> Result<i32, TopicError> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let leaderships = self.leaderships(topic);
            let of = |partition: &i32| leaderships.get(partition).and_then(Option::as_ref);
            let Some(partition) = partitions.clone().find(|partition| !of(partition).is_some_and(&is_wanted))
            else {
                return Ok(of(partitions.start()).expect("it was accepted").leader);
            };

            if Instant::now() >= deadline {
                let found = match leaderships.get(&partition) {
                    Some(Some(Leadership { leader, isr })) => {
                        format!("broker {leader} leads with the ISR {isr:?}")
                    }
                    Some(None) => "no running broker leads it".to_owned(),
                    None => "no running broker has a replica of it".to_owned(),
                };
                return Err(TopicError::TimedOut {
                    topic: topic.to_owned(),
                    partition,
                    wanted: wanted.to_owned(),
                    found,
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The leadership of each partition that a running broker hosts. Only the newest leader epoch counts,
    /// because a deposed leader may not know of its successor.
    fn leaderships(&self, topic: &str) -> BTreeMap<i32, Option<Leadership>> {
        let mut replicas = Vec::new();
        for (id, broker) in self.running_brokers() {
            let hosted = Vec::<Replica>::deserialize(&broker.surface().state()["replicas"]);
            let hosted = hosted.expect("the fields are a public interface").into_iter();
            replicas.extend(hosted.filter(|replica| replica.topic == topic).map(|replica| (id, replica)));
        }

        // The last replica of a partition replaces the others in the map.
        replicas.sort_by_key(|(_, replica)| (replica.leader_epoch, replica.takes_writes));
        let leadership = |(leader, replica): (i32, Replica)| {
            (replica.partition, replica.takes_writes.then_some(Leadership { leader, isr: replica.isr }))
        };
        replicas.into_iter().map(leadership).collect()
    }
}
