//! Faults in the topics that the application reads: added partitions, tombstones and malformed records.

use std::time::Duration;

use bytes::Bytes;
use minikafka_client::Offset;
use minikafka_request_rules::Rule;
use minikafka_wire::ApiKey;

use super::{hold, on_topic};
use crate::error::Error;
use crate::observation::Layout;
use crate::supervisor::LONG_STOP;
use crate::trial::Trial;
use crate::wait::wait_within;

/// How long after the other partitions an application without a group may begin to read the new one.
const DISCOVERY: Duration = Duration::from_secs(10);

impl Trial<'_> {
    /// Adds a partition to the input and feeds it, while the application is stopped.
    ///
    /// A running client notices a partition only after `metadata.max.age.ms`, five minutes. A restart has the
    /// same effect at once: the partition has records, and the group has no offset for it.
    pub(super) async fn input_partition_added(&self) -> Result<(), Error> {
        let first = self.context.next_number();
        let mut supervised = self.supervisor.lock().await;
        self.supervisor.stop(&mut supervised, LONG_STOP).await;
        self.cluster.add_partition(&self.options.input, self.options.partitions).await?;
        self.feeder.layout.update(|layout| Layout { partition_added_at: Some(first), ..layout });

        // The application restarts even if feeding has failed. An error of the restart comes first.
        let fed = self.feeder.burst(2 * self.options.keys()).await;
        self.supervisor.restart(&mut supervised).await?;
        fed?;
        drop(supervised);

        // A member of a group is assigned the new partition. An application without one has to find it.
        let is_member =
            self.profile.targets.groups_of(&self.options.input).any(|(_, group)| group.has_members);
        if is_member {
            return Ok(());
        }

        self.feeder.resume();
        self.wait_for_output(self.context.next_number()).await?;
        // If the topic had three partitions, the added one has the index 3.
        let added = self.options.partitions;
        let is_read = async || self.context.records().first_outputs().contains_key(&added);
        let limit = DISCOVERY + self.profile.pace.time_for(self.context.records().waiting());
        if !wait_within(limit, is_read).await {
            return Err(Error::NotApplicable(
                "the application assigns fixed partitions, and never reads an added one",
            ));
        }
        Ok(())
    }

    /// Adds a partition to a topic that the application both writes and reads, during a restart. ListOffsets
    /// is held for the new partition, so that the consumer looks for its start only after the partition has
    /// records.
    pub(super) async fn inner_partition_added(&self, topic: &String) -> Result<(), Error> {
        self.supervisor.stop(&mut *self.supervisor.lock().await, LONG_STOP).await;
        let index = self.cluster.end_offsets(topic).await?.len() as i32;
        self.cluster.add_partition(topic, index).await?;
        self.has_repartitioned.set(true);
        if self.options.is_destination(topic) {
            self.reader.added_partition.replace(Some((topic.clone(), index)));
        }

        self.add_rule(Rule { partition: Some(index), ..on_topic(topic, hold(ApiKey::ListOffsets)) }).await?;
        self.supervisor.resume().await?;
        self.feeder.resume();

        let has_records = async || self.ends_of(topic).get(&index).is_some_and(|end| *end > Offset::ZERO);
        let limit = DISCOVERY + 2 * self.start_time.get();
        if !wait_within(limit, has_records).await {
            return Err(Error::NotApplicable("the application wrote nothing to the added partition"));
        }
        Ok(())
    }

    /// Feeds a record with this value, or a tombstone for `None`, in the middle of a batch of good records.
    pub(super) async fn bad_input(&self, value: Option<Bytes>) -> Result<(), Error> {
        let round = self.options.keys();
        let mut inputs = self.feeder.prepare(2 * round).await?;
        inputs[round as usize].spoil(value);
        self.feeder.feed(inputs).await
    }
}
