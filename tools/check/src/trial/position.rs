//! Follows how far the application has come in its input.

use std::collections::BTreeSet;
use std::convert::Infallible;

use minikafka_client::Offset;
use minikafka_history::GroupOffsets;
use tokio::time::sleep;

use super::Trial;
use crate::context::POLL_INTERVAL;
use crate::error::Error;
use crate::profile::{Tracking, is_commit};

impl Trial<'_> {
    /// A long-running application has offsets. Without them, `auto.offset.reset` would decide after a crash.
    pub(super) async fn store_first_offsets(&self) -> Result<(), Error> {
        let admin = &self.cluster.admin;
        let partitions = || (0..self.options.partitions).map(|index| (self.options.input.clone(), index));
        for group in &self.profile.groups {
            if self.profile.tracking == Tracking::ShareGroup {
                admin
                    .alter_share_group_offsets(group, &partitions().map(|it| (it, Offset::ZERO)).collect())
                    .await?;
            } else {
                admin
                    .alter_group_offsets(group, &partitions().map(|it| (it, Offset::ZERO.into())).collect())
                    .await?;
            }
        }
        Ok(())
    }

    /// The groups whose offsets count: those of the baseline, and any that the latest instance has used.
    pub(crate) fn groups(&self) -> BTreeSet<String> {
        let started_ms = self.supervisor.instances.borrow().last().map_or(0, |it| it.started_ms);
        self.cluster.lab.requests(|requests| {
            let known = requests
                .iter()
                .filter_map(|it| it.group.as_ref())
                .filter(|it| self.profile.groups.contains(*it));
            let commits = || requests.iter().filter(|it| is_commit(it, self.options));
            let current = commits().filter(|it| it.time_ms >= started_ms).filter_map(|it| it.group.as_ref());
            let mut groups: BTreeSet<&String> = known.chain(current).collect();
            if groups.is_empty() {
                groups.extend(commits().filter_map(|it| it.group.as_ref()).next_back());
            }
            groups.into_iter().cloned().collect()
        })
    }

    pub(crate) async fn read_offsets(&self) -> Result<(), Error> {
        let admin = &self.cluster.admin;
        let groups = self.groups();
        for group in &groups {
            let offsets: Vec<_> = if self.tracking.get() == Tracking::ShareGroup {
                let offsets = admin.share_group_offsets(group).await?.into_iter();
                offsets.filter_map(|(partition, it)| Some((partition, it.start_offset?))).collect()
            } else {
                admin
                    .group_offsets(group)
                    .await?
                    .into_iter()
                    .map(|(partition, it)| (partition, it.offset))
                    .collect()
            };
            let committed = &mut *self.committed.borrow_mut();
            let highest = committed.entry(group.clone()).or_default();
            for ((_, index), offset) in
                offsets.into_iter().filter(|((topic, _), _)| *topic == self.options.input)
            {
                highest.entry(index).and_modify(|it| *it = offset.max(*it)).or_insert(offset);
            }
        }
        self.committed.borrow_mut().retain(|group, _| groups.contains(group));
        Ok(())
    }

    pub(super) async fn follow_position(&self) -> Infallible {
        loop {
            sleep(2 * POLL_INTERVAL).await;
            // The coordinator may be down as part of the scenario.
            let _ = self.read_offsets().await;
            let position = self.position();
            self.context.records_mut().skip_filtered(&position);
        }
    }

    /// The offsets below which the application is done with its input. Of several groups, the slowest counts.
    pub(crate) fn position(&self) -> GroupOffsets {
        let lower = |one: GroupOffsets, other: GroupOffsets| {
            one.into_iter()
                .filter_map(|(index, offset)| Some((index, offset.min(*other.get(&index)?))))
                .collect()
        };
        match self.tracking.get() {
            Tracking::Offsets | Tracking::ShareGroup => {
                self.committed.borrow().values().cloned().reduce(lower).unwrap_or_default()
            }
            Tracking::Output => self.context.records().output_position(),
            Tracking::Acknowledgements => self.context.records().ends(),
        }
    }

    /// The position of each partition that has not reached its end.
    pub(crate) fn behind(&self, ends: &GroupOffsets) -> GroupOffsets {
        let position = self.position();
        let reached = ends.keys().map(|index| (*index, position.get(index).copied().unwrap_or(Offset::ZERO)));
        reached.filter(|(index, offset)| *offset < ends[index]).collect()
    }

    /// Whether any partition's position is beyond these offsets.
    pub(crate) fn has_passed(&self, offsets: &GroupOffsets) -> bool {
        self.position().iter().any(|(index, offset)| offsets.get(index) < Some(offset))
    }
}
