//! Faults of the group and its commits.

use minikafka_client::ErrorCode;
use minikafka_lab::GroupAction;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_request_rules::{LoggedRequest, Rule};
use minikafka_wire::ApiKey;
use tokio::time::sleep;

use super::{HEARTBEAT_WAIT, REACTION, hold, once};
use crate::context::wait_within;
use crate::error::Error;
use crate::profile::is;
use crate::scenario_cluster::TRANSACTION_TOPIC;
use crate::trial::Trial;

impl Trial<'_> {
    pub(super) async fn coordinator_moved(&self) -> Result<(), Error> {
        self.hit("a commit", vec![hold(self.profile.commit_api())]).await?;
        for topic in [OFFSETS_TOPIC, TRANSACTION_TOPIC] {
            self.retry(async || self.cluster.lab.move_leader(topic, 0).await).await?;
        }
        let since = self.context.now_ms();
        self.cluster.lab.clear_rules(None).await?;
        // Healing moves them back, so the application must get its error first.
        wait_within(HEARTBEAT_WAIT, async || self.has_request(since, |it| it.error.is_some())).await;
        Ok(())
    }

    pub(super) async fn commit_failed(&self) -> Result<(), Error> {
        // No client retries these, and neither error makes it leave its group.
        let rule = match self.profile.commit_api() {
            ApiKey::EndTxn => Rule::error(ApiKey::TxnOffsetCommit, ErrorCode::IllegalGeneration),
            api => Rule::error(api, ErrorCode::UnknownServerError),
        };
        self.hit("a commit", vec![once(rule)]).await
    }

    pub(super) async fn rebalance(&self) -> Result<(), Error> {
        let (lab, writes) = (&self.cluster.lab, self.on_writes(&hold(ApiKey::Produce)));
        self.hit("a batch", if writes.is_empty() { vec![hold(self.profile.commit_api())] } else { writes })
            .await?;
        let (since, mut groups) = (self.context.now_ms(), Vec::new());
        for group in self.groups() {
            if !self.cluster.admin.describe_group(&group).await?.members.is_empty() {
                self.retry(async || lab.act_on_group(GroupAction::Rebalance { group: group.clone() }).await)
                    .await?;
                groups.push(group);
            }
        }
        if groups.is_empty() {
            return Err(Error::Inconclusive("the application's group had no member to rebalance".to_owned()));
        }
        let has_noticed = |it: &LoggedRequest| it.error.is_some() || is(it, ApiKey::JoinGroup);
        wait_within(HEARTBEAT_WAIT, async || self.has_request(since, has_noticed)).await;
        sleep(REACTION / 2).await;
        lab.clear_rules(None).await?;
        for group in &groups {
            let is_stable = async || {
                self.cluster
                    .admin
                    .describe_group(group)
                    .await
                    .is_ok_and(|it| it.state == "Stable" || it.members.is_empty())
            };
            self.wait_for("the rebalance ends", is_stable).await?;
        }
        Ok(())
    }
}
