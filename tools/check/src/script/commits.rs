//! Faults of the commits of a group or of a transactional id.

use minikafka_client::ErrorCode;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_request_rules::{Rule, RuleAction};
use minikafka_wire::ApiKey;

use super::{HEARTBEAT_WAIT, once, selector};
use crate::error::Error;
use crate::fault_target::Target;
use crate::placement::TRANSACTION_TOPIC;
use crate::targets::ANY;
use crate::trial::Trial;
use crate::wait::wait_within;

impl Trial<'_> {
    /// Makes the brokers hold the target's commits, and waits until one has arrived.
    pub(super) async fn hold_commit(&self, target: &Target) -> Result<(), Error> {
        self.inject(&format!("a commit of {target}"), vec![self.rule_at(target, RuleAction::Hold)]).await
    }

    /// Moves the group and transaction coordinators while a commit is held.
    pub(super) async fn coordinator_moved(&self, target: &Target) -> Result<(), Error> {
        self.hold_commit(target).await?;
        for topic in [OFFSETS_TOPIC, TRANSACTION_TOPIC] {
            self.retry(async || self.cluster.lab.move_leader(topic, 0).await).await?;
        }
        let since = self.context.now_ms();
        self.cluster.lab.clear_rules(None).await?;
        // Healing moves the coordinators back, so wait until the application has got an error.
        wait_within(HEARTBEAT_WAIT, async || self.has_request(since, |it| it.error.is_some())).await;
        Ok(())
    }

    /// Fails one offset commit of a group, or aborts the transaction of a transactional id.
    pub(super) async fn commit_failed(&self, target: &Target) -> Result<(), Error> {
        let Target::Group(name) = target else { return self.abort_during_commit(target).await };
        // No client retries either of these errors, or leaves its group because of them.
        let rule = match self.group(target).commit_api() {
            Some(ApiKey::EndTxn) => Rule::error(ApiKey::TxnOffsetCommit, ErrorCode::IllegalGeneration),
            api => Rule::error(api.unwrap_or(ApiKey::OffsetCommit), ErrorCode::UnknownServerError),
        };
        self.inject(&format!("a commit of {target}"), vec![once(Rule { group: selector(name), ..rule })])
            .await
    }

    /// Makes the coordinator abort a transaction during its commit, and fence its producer. To Kafka's
    /// clients, a transaction that has timed out is just as fatal.
    async fn abort_during_commit(&self, target: &Target) -> Result<(), Error> {
        self.hold_commit(target).await?;
        self.context.note("aborting the transaction, and fencing its producer");
        if target.name() == ANY {
            // The transactional id differs from run to run, so all open transactions are aborted.
            return self.cluster.abort_transactions(false).await;
        }
        self.cluster.admin.fence_producer(target.name()).await?;
        Ok(())
    }
}
