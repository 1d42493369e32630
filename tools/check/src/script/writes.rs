//! Faults that reject, delay, hold or throttle the application's writes to a topic.

use std::convert::Infallible;
use std::time::Duration;

use minikafka_client::{ErrorCode, NewTopic, QuotaEntity, Record};
use minikafka_request_rules::{Rule, RuleAction};
use minikafka_wire::ApiKey;
use tokio::time::{Instant, sleep};

use super::{REACTION, hold, on_topic, once};
use crate::error::Error;
use crate::fault_target::Target;
use crate::placement::OUTPUT_LEADER;
use crate::scenario_cluster::QUOTA_BURST;
use crate::schedule::Step;
use crate::trial::Trial;
use crate::wait::wait_within;

/// How long a failing write stays in flight, so that later ones overtake it.
const OVERTAKING_MS: u64 = 1000;
/// Longer than the clients' default `auto.commit.interval.ms` of five seconds.
const AUTO_COMMIT_WAIT: Duration = Duration::from_secs(6);
const QUOTA_KEY: &str = "producer_byte_rate";
/// The quota in bytes per second. The write that uses it up must fit the default `max.message.bytes`.
const QUOTA: u32 = 100_000;
/// The throttle time that the write which uses up the quota is sized to cause.
const THROTTLE_TIME: Duration = Duration::from_secs(7);
/// The throttle time that the application must get for the fault to count as a hit.
const MIN_THROTTLE_TIME: Duration = Duration::from_secs(5);
const NEIGHBOUR_TOPIC: &str = "minikafka-check-neighbour";

/// A rule that fails writes with an error that no client retries.
fn reject() -> Rule {
    Rule::error(ApiKey::Produce, ErrorCode::InvalidRecord)
}

impl Trial<'_> {
    /// Rejects one write to `topic`, or every write for the step's duration if it has one.
    pub(super) async fn write_rejected(&self, step: &Step, topic: &str) -> Result<(), Error> {
        if let Some(duration) = step.duration {
            self.inject_on_writes(topic, reject()).await?;
            return self.let_fault_last(step, duration).await;
        }
        self.inject_on_writes(topic, once(reject())).await?;
        let is_ahead = self.wait_until_ahead(Instant::now() + self.profile.commit_wait()).await;
        // A committed record lacks output but is stored elsewhere, as in a retry topic. That topic's consumer
        // was idle in the baseline, so its commit interval is unknown. Wait for the clients' default one.
        if !is_ahead && !self.missing_since_fault().is_empty() {
            self.wait_until_ahead(Instant::now() + AUTO_COMMIT_WAIT).await;
        }
        self.interrupt(step).await
    }

    /// Rejects writes to the step's topic, or breaks the external destination if the step has no topic. When
    /// the application turns to its fallback (a dead-letter or retry topic), that write is rejected too.
    pub(super) async fn fallback_rejected(&self, step: &Step) -> Result<(), Error> {
        let fallback = step.fallback.as_ref().expect("`Aim` gives this fault a fallback");
        // Delay the error, so that an application that does not wait for the write commits before it arrives.
        let id =
            self.add_rule(on_topic(fallback, Rule { delay_ms: Some(OVERTAKING_MS), ..reject() })).await?;
        let fail_fallback = async {
            if !wait_within(self.options.outage + self.profile.pace.batch_time, async || self.has_hit(id))
                .await
            {
                return Err(Error::NotApplicable("the application turned to no other topic within --outage"));
            }
            self.let_fault_last(step, self.profile.commit_wait()).await
        };
        match step.topic() {
            Some(topic) => {
                self.inject_on_writes(topic, reject()).await?;
                fail_fallback.await
            }
            None => self.while_destination_fails(Box::pin(fail_fallback)).await,
        }
    }

    /// Delays one write and then fails it with a retriable error, so that later writes can overtake its
    /// retry.
    pub(super) async fn write_retried(&self, step: &Step, topic: &str) -> Result<(), Error> {
        let rule = Rule {
            delay_ms: Some(OVERTAKING_MS),
            ..Rule::error(ApiKey::Produce, ErrorCode::NotEnoughReplicas)
        };
        self.inject_on_writes(topic, once(rule)).await?;
        self.let_fault_last(step, Duration::from_millis(OVERTAKING_MS)).await
    }

    pub(super) async fn response_lost(&self, target: &Target) -> Result<(), Error> {
        self.inject(
            &format!("a request for {target}"),
            vec![once(self.rule_at(target, RuleAction::LoseResponse))],
        )
        .await
    }

    /// Fails every write to `topic` with a retriable error, for the step's duration or `--outage`.
    pub(super) async fn outage(&self, step: &Step, topic: &str) -> Result<(), Error> {
        self.inject_on_writes(topic, Rule::error(ApiKey::Produce, ErrorCode::NotLeaderOrFollower)).await?;
        self.let_fault_last(step, self.options.outage).await
    }

    /// Holds one write while later ones finish, and then kills the application. A held write blocks its
    /// connection, so its partition is first moved to a different leader from the rest of the topic.
    pub(super) async fn write_held(&self, step: &Step, topic: &str) -> Result<(), Error> {
        let partition = self.partition_to_hold(topic).await?;
        self.retry(async || self.cluster.lab.move_leader(topic, partition).await).await?;
        // The application must know the new leader first.
        self.feeder.burst(1).await?;
        self.idle().await;

        self.inject_on_writes(topic, Rule { partition: Some(partition), ..once(hold(ApiKey::Produce)) })
            .await?;
        let usual = self.profile.commit_wait() + self.profile.pace.time_for(self.options.keys());
        sleep(step.duration.unwrap_or(usual)).await;
        self.kill().await;
        Ok(())
    }

    /// Chooses the output partition whose write to hold.
    ///
    /// Each input partition has two keys. The best choice gets only the first of them, so that later records
    /// of the same input partition can finish while the write is held. If the check does not read the topic,
    /// the keys' partitions are unknown, and it takes the partition with the most records.
    async fn partition_to_hold(&self, topic: &str) -> Result<i32, Error> {
        let ends = self.cluster.end_offsets(topic).await?;
        let fullest = ends.into_iter().max_by_key(|(_, end)| *end).map_or(0, |(index, _)| index);

        let history = &self.context.records().history;
        let keys = self.options.keys();
        let choices = (0..keys).filter_map(|key| {
            let partition = history.partition_of(key, topic)?;
            let has_both = history.partition_of((key + keys / 2) % keys, topic) == Some(partition);
            Some((has_both, key, partition))
        });
        // `false` sorts first, so this prefers a partition with only one of the keys, and then the lowest
        // key.
        Ok(choices.min().map_or(fullest, |(.., partition)| partition))
    }

    /// Throttles the application, by setting a quota and using it up with another producer. A quota that only
    /// the application used would give throttle times that depend on the size of its writes.
    pub(super) async fn throttled(&self, step: &Step, topic: &str) -> Result<(), Error> {
        let admin = &self.cluster.admin;
        let all_users = QuotaEntity::user(None);
        let neighbour = NewTopic::new(NEIGHBOUR_TOPIC).assign(0, [OUTPUT_LEADER]);
        for (name, result) in admin.create_topics(&[neighbour], false).await? {
            result
                .map_err(|error| Error::ClusterOperation(format!("cannot create topic {name}: {error}")))?;
        }
        admin.alter_client_quotas(&all_users, &[(QUOTA_KEY, Some(QUOTA.into()))], false).await?;

        // The quota recovers within seconds, so an application that rarely writes could miss the throttling.
        // Hold one of its writes until `use_up_quota` has exhausted the quota and releases it.
        self.inject_on_writes(topic, hold(ApiKey::Produce)).await?;
        let mut throttle_time = Duration::ZERO;
        let is_throttled = async || {
            throttle_time = self.cluster.throttle_time().await;
            throttle_time >= MIN_THROTTLE_TIME
        };
        tokio::select! {
            result = self.wait_for("a write is throttled", is_throttled) => result?,
            Err(error) = self.use_up_quota() => return Err(error),
        }
        self.context.note(&format!("the application is throttled for {} ms", throttle_time.as_millis()));
        self.let_fault_last(step, throttle_time).await?;
        // Remove the quota, so that the application catches up without being throttled.
        admin.alter_client_quotas(&all_users, &[(QUOTA_KEY, None)], false).await?;
        Ok(())
    }

    /// Keeps the quota exhausted, by sending large records to the outputs' leader as the same user as the
    /// application. After each record, it clears the fault rules, which releases the application's held
    /// write.
    async fn use_up_quota(&self) -> Result<Infallible, Error> {
        let producer = self.cluster.client_builder()?.build()?.producer();
        let bytes = QUOTA as usize * (QUOTA_BURST + THROTTLE_TIME).as_secs() as usize;
        loop {
            let record = Record::to(NEIGHBOUR_TOPIC).value(vec![0; bytes]);
            producer.send(record).await.map_err(Error::own_write)?.await.map_err(Error::own_write)?;
            self.cluster.lab.clear_rules(None).await?;
            // Repeat, because the broker may not have known the quota yet.
            sleep(REACTION / 4).await;
        }
    }
}
