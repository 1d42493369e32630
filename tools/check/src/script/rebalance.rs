//! Rebalances of a group: in the middle of a batch, between commits, and during another fault.

use std::time::Duration;

use futures::StreamExt;
use minikafka_client::GroupDescription;
use minikafka_lab::GroupAction;
use minikafka_request_rules::{LAB_CLIENT_ID, LoggedRequest, Rule};
use minikafka_wire::ApiKey;
use tokio::time::Instant;

use super::{HEARTBEAT_WAIT, REACTION};
use crate::error::Error;
use crate::fault_target::Target;
use crate::feeder::Flow;
use crate::schedule::Step;
use crate::targets::ANY;
use crate::trial::Trial;
use crate::wait::wait_within;

/// The input rate for each of the rebalances between commits. A member notices a rebalance only at its next
/// heartbeat, so it may or may not have unwritten records then. Slow input leaves records in an application's
/// buffer, and fast input in its queue.
const FLOWS: [Flow; 3] = [Flow::Steady, Flow::Steady, Flow::Fast];
const COOPERATIVE: &str = "cooperative-sticky";
/// How long a batch stays held after the partitions were revoked, unless the step has a duration.
const HOLD_AFTER_REVOKE: Duration = REACTION.checked_div(2).unwrap();
/// The `heartbeat.interval.ms` of the member that the check adds to a cooperative group.
const EXTRA_MEMBER_HEARTBEAT_MS: &str = "200";
/// The longest wait for that member to be assigned a partition.
const HANDOVER_TIMEOUT: Duration = HEARTBEAT_WAIT.saturating_mul(2);

fn are_stable(groups: &[GroupDescription]) -> bool {
    groups.iter().all(|group| group.state == "Stable")
}

/// Whether a request shows that a member knows of a rebalance: it is a JoinGroup, or a group request that failed.
fn shows_rebalance(request: &LoggedRequest) -> bool {
    request.group.is_some() && (request.error.is_some() || request.api == ApiKey::JoinGroup.name())
}

impl Trial<'_> {
    /// Rebalances the target group between commits if the step has a delay (`after`), or if there is no
    /// request to hold. Otherwise rebalances it in the middle of a batch.
    pub(super) async fn rebalance(&self, step: &Step, target: &Target) -> Result<(), Error> {
        let rules = self.hold_batch(target);
        if step.after.is_some() || rules.is_empty() {
            Box::pin(self.rebalance_between_commits(target)).await?;
            self.interrupt(step).await
        } else {
            self.rebalance_during_batch(step, target, rules).await
        }
    }

    /// Revokes the group's partitions while `rules` hold one of its writes or commits.
    async fn rebalance_during_batch(
        &self,
        step: &Step,
        target: &Target,
        rules: Vec<Rule>,
    ) -> Result<(), Error> {
        let groups = self.wait_for_members(target).await?;
        self.inject("a batch", rules).await?;
        self.revoke(&groups).await?;
        self.let_fault_last(step, HOLD_AFTER_REVOKE).await?;

        if step.interruption.is_none() {
            self.cluster.lab.clear_rules(None).await?;
            self.wait_until_stable(target).await?;
        }
        Ok(())
    }

    /// Rebalances the group once for each of [`FLOWS`], without holding a request. A held commit would not catch a
    /// batching sink with unwritten records, because it empties its buffer just before it commits.
    async fn rebalance_between_commits(&self, target: &Target) -> Result<(), Error> {
        for flow in FLOWS {
            self.feeder.flow.set(flow);
            self.revoke(&self.wait_for_members(target).await?).await?;
            self.feeder.resume();
            self.wait_until_stable(target).await?;
            self.wait_for_output(self.context.next_number()).await?;
        }
        Ok(())
    }

    /// Rebalances all groups while the output fails. The fault may have made the application exit, so it is
    /// no error if no group has a member. Waits up to `--outage` for the rebalances to end.
    pub(super) async fn rebalance_during_fault(&self) -> Result<(), Error> {
        let was_ahead = self.wait_until_ahead(Instant::now()).await;
        let began_ms = self.context.now_ms();
        self.revoke(&self.groups_with_members(|_| true).await?).await?;

        // A member may wait for its last writes, and commit when that wait times out.
        let have_rejoined =
            async || self.groups_with_members(|_| true).await.is_ok_and(|groups| are_stable(&groups));
        wait_within(self.options.outage, have_rejoined).await;

        // If the rebalance made the application commit records that lack output, kill it. Otherwise the
        // writes in its producer's buffer would succeed after the fault, and hide that the commit was unsafe.
        let is_ahead = self.wait_until_ahead(Instant::now() + REACTION).await;
        if is_ahead && !was_ahead {
            self.rebalances_ahead_ms.borrow_mut().push(began_ms..self.context.now_ms());
            self.kill().await;
        }
        Ok(())
    }

    /// Describes the groups that have members and whose id `is_selected` accepts. Share groups are left out.
    async fn groups_with_members(
        &self,
        is_selected: impl Fn(&String) -> bool,
    ) -> Result<Vec<GroupDescription>, Error> {
        let mut groups = Vec::new();
        for listed in self.cluster.admin.list_groups().await?.iter().filter(|it| is_selected(&it.id)) {
            groups.push(self.cluster.admin.describe_group(&listed.id).await?);
        }
        groups.retain(|group| !group.members.is_empty() && !group.is_share_group);
        Ok(groups)
    }

    /// Describes the target's groups that have members. The target [`ANY`] stands for the groups whose ids differ
    /// from run to run, so it selects every id that the profile does not list.
    async fn target_groups(&self, target: &Target) -> Result<Vec<GroupDescription>, Error> {
        let matches_wildcard =
            |id: &String| target.name() == ANY && !self.profile.targets.groups.contains_key(id);
        self.groups_with_members(|id| id == target.name() || matches_wildcard(id)).await
    }

    /// Waits until a group of the target has a member, and returns the groups that do.
    async fn wait_for_members(&self, target: &Target) -> Result<Vec<GroupDescription>, Error> {
        let mut groups = Vec::new();
        self.wait_for(&format!("{target} has a member to rebalance"), async || {
            groups = self.target_groups(target).await.unwrap_or_default();
            !groups.is_empty()
        })
        .await?;
        Ok(groups)
    }

    async fn wait_until_stable(&self, target: &Target) -> Result<(), Error> {
        let is_stable = async || self.target_groups(target).await.is_ok_and(|groups| are_stable(&groups));
        self.wait_for("the rebalance ends", is_stable).await
    }

    /// Takes partitions away from the members, and gives them time to notice.
    async fn revoke(&self, groups: &[GroupDescription]) -> Result<(), Error> {
        let since = self.context.now_ms();
        for group in groups {
            self.context.note(&format!("rebalancing group {}", group.id));
            let has_partitions = group.members.iter().any(|member| !member.assignment.is_empty());
            if group.assignor == COOPERATIVE && has_partitions {
                Box::pin(self.join_briefly(group)).await?;
            } else {
                self.force_rebalance(&group.id).await?;
            }
        }

        wait_within(HEARTBEAT_WAIT, async || self.has_request(since, shows_rebalance)).await;
        Ok(())
    }

    /// Makes the coordinator rebalance a group, and retries until it does or the group is empty. The last member may
    /// just have exited, or expired while its commit was held, and has then lost its partitions anyway.
    async fn force_rebalance(&self, group: &str) -> Result<(), Error> {
        self.wait_for(&format!("group {group} rebalances"), async || {
            self.cluster.lab.act_on_group(GroupAction::Rebalance { group: group.to_owned() }).await.is_ok()
                || self.cluster.admin.describe_group(group).await.is_ok_and(|it| it.members.is_empty())
        })
        .await
    }

    /// Joins the group with an extra member, which commits nothing and leaves once it has been assigned a partition.
    /// A forced rebalance would not do: a cooperative member keeps its partitions unless another one needs them.
    async fn join_briefly(&self, group: &GroupDescription) -> Result<(), Error> {
        let client = self
            .cluster
            .client_builder()?
            .set("group.id", &group.id)?
            .set("enable.auto.commit", "false")?
            .set("partition.assignment.strategy", COOPERATIVE)?
            .set("heartbeat.interval.ms", EXTRA_MEMBER_HEARTBEAT_MS)?
            .build()?;
        let topics = group.members.iter().flat_map(|member| &member.assignment).map(|(topic, _)| topic);
        let mut consumer = client.group_consumer().subscribe(topics)?;

        let has_handed_over = async || {
            self.cluster.admin.describe_group(&group.id).await.is_ok_and(|now| {
                now.members.iter().any(|it| it.client_id == LAB_CLIENT_ID && !it.assignment.is_empty())
            })
        };
        tokio::select! {
            _ = wait_within(HANDOVER_TIMEOUT, has_handed_over) => {}
            () = consumer.by_ref().for_each(async |_| {}) => {}
        }
        // An error is ignored: the member may not have joined yet, or the supervisor may have removed it.
        let _ = consumer.close().await;
        Ok(())
    }
}
