//! Changes of the input.

use std::time::Duration;

use bytes::Bytes;

use crate::context::wait_within;
use crate::error::Error;
use crate::observation::Layout;
use crate::supervisor::LONG_STOP;
use crate::trial::Trial;

/// How long after the other partitions an application without a group may begin to read the new one.
const DISCOVERY: Duration = Duration::from_secs(10);

impl Trial<'_> {
    /// A running client notices a partition only after `metadata.max.age.ms`, five minutes. A restart has the same
    /// effect at once: the partition has records, and the group has no offset for it.
    pub(super) async fn partitions_added(&self) -> Result<(), Error> {
        let first = self.context.next_number();
        let mut supervised = self.supervisor.lock().await;
        self.supervisor.stop(&mut supervised, LONG_STOP).await;
        self.cluster.add_input_partition(self.options).await?;
        self.feeder.layout.update(|it| Layout { partition_added_at: Some(first), ..it });
        let fed = self.feeder.burst(2 * self.options.keys()).await;
        self.supervisor.restart(&mut supervised).await.and(fed)?;
        drop(supervised);
        if self.profile.is_member {
            return Ok(());
        }
        self.feeder.resume();
        self.wait_for_output(self.context.next_number()).await?;
        let is_read = async || self.context.records().first_outputs().contains_key(&self.options.partitions);
        let limit = DISCOVERY + self.profile.pace.time_for(self.context.records().waiting());
        let unread =
            Error::NotApplicable("the application assigns fixed partitions, and never reads an added one");
        wait_within(limit, is_read).await.then_some(()).ok_or(unread)
    }

    /// The bad record has good ones before and after it in its batch.
    pub(super) async fn bad_input(&self, value: Option<Bytes>) -> Result<(), Error> {
        let round = self.options.keys();
        let mut inputs = self.feeder.prepare(2 * round).await?;
        inputs[round as usize].spoil(value);
        self.feeder.feed(inputs).await
    }
}
