//! Faults of the writes to the output.

use std::convert::Infallible;
use std::time::Duration;

use minikafka_client::{ErrorCode, NewTopic, QuotaEntity, Record};
use minikafka_request_rules::{Rule, RuleAction};
use minikafka_wire::ApiKey;
use tokio::time::sleep;

use super::{REACTION, hold, once};
use crate::error::Error;
use crate::scenario_cluster::{OUTPUT_LEADER, QUOTA_BURST};
use crate::trial::Trial;

/// How long a failing write stays in flight, so that later ones overtake it.
const OVERTAKING_MS: u64 = 1000;
const QUOTA_KEY: &str = "producer_byte_rate";
/// In bytes per second. The write that uses it up must fit the default `max.message.bytes`.
const QUOTA: u32 = 100_000;
/// The throttle time after that write, and the part of it that the application must get.
const THROTTLE_TIME: Duration = Duration::from_secs(7);
const MIN_THROTTLE_TIME: Duration = Duration::from_secs(5);
const NEIGHBOUR_TOPIC: &str = "minikafka-check-neighbour";

impl Trial<'_> {
    pub(super) async fn write_rejected(&self) -> Result<(), Error> {
        let rule = once(Rule::error(ApiKey::Produce, ErrorCode::InvalidRecord));
        self.hit("a write", self.on_writes(&rule)).await?;
        // The baseline has written to each of them, but an output may get only rare records.
        let is_due = |rule: &Rule| {
            let history = &self.context.records().history;
            rule.topic
                .iter()
                .any(|topic| (0..self.options.keys()).any(|key| history.partition_of(key, topic).is_some()))
        };
        let have_hit =
            async || self.cluster.lab.known_rules().iter().all(|it| it.hits > 0 || !is_due(&it.rule));
        self.wait_for("the fault hits a write to each output", have_hit).await
    }

    pub(super) async fn write_retried(&self) -> Result<(), Error> {
        let rule = Rule {
            delay_ms: Some(OVERTAKING_MS),
            ..Rule::error(ApiKey::Produce, ErrorCode::NotEnoughReplicas)
        };
        self.hit("a write", self.on_writes(&once(rule))).await?;
        sleep(Duration::from_millis(OVERTAKING_MS)).await;
        Ok(())
    }

    pub(super) async fn response_lost(&self) -> Result<(), Error> {
        let lose = |api| once(Rule::new(api, RuleAction::LoseResponse));
        if self.profile.acks.iter().any(|acks| *acks != 0) {
            self.hit("a write", self.on_writes(&lose(ApiKey::Produce))).await?;
        }
        if self.profile.has_commits() {
            self.hit("a commit", vec![lose(self.profile.commit_api())]).await?;
        }
        Ok(())
    }

    pub(super) async fn outage(&self) -> Result<(), Error> {
        let rule = Rule::error(ApiKey::Produce, ErrorCode::NotLeaderOrFollower);
        self.hit("a write", self.on_writes(&rule)).await?;
        sleep(self.options.outage).await;
        Ok(())
    }

    /// A held write blocks its connection, so its partition gets another leader than the rest of the output.
    pub(super) async fn write_held(&self) -> Result<(), Error> {
        let no_output = Error::NotApplicable("the application writes to no output topic");
        let (topic, partition) = self.partition_to_hold().ok_or(no_output)?;
        self.retry(async || self.cluster.lab.move_leader(&topic, partition).await).await?;
        // The application must know the new leader first.
        self.feeder.burst(1).await?;
        self.idle().await;
        let rule = Rule { topic: Some(topic), partition: Some(partition), ..once(hold(ApiKey::Produce)) };
        self.hit("a write", vec![rule]).await?;
        sleep(self.profile.commit_wait() + self.profile.pace.time_for(self.options.keys())).await;
        self.kill().await
    }

    /// Prefers an output partition that gets only the first of the two keys of an input partition.
    fn partition_to_hold(&self) -> Option<(String, i32)> {
        let history = &self.context.records().history;
        let keys = self.options.keys();
        let targets = self.profile.written.iter().flat_map(|topic| {
            (0..keys).filter_map(move |key| {
                let partition = history.partition_of(key, topic)?;
                let has_both = history.partition_of((key + keys / 2) % keys, topic) == Some(partition);
                Some((has_both, key, topic, partition))
            })
        });
        targets.min().map(|(.., topic, partition)| (topic.clone(), partition))
    }

    /// A quota that only the application used would give throttle times that depend on the size of its writes.
    pub(super) async fn throttled(&self) -> Result<(), Error> {
        let (admin, all_users) = (&self.cluster.admin, QuotaEntity::user(None));
        let topic = NewTopic::new(NEIGHBOUR_TOPIC).assign(0, [OUTPUT_LEADER]);
        for (name, result) in admin.create_topics(&[topic], false).await? {
            result.map_err(|error| Error::Inconclusive(format!("cannot create topic {name}: {error}")))?;
        }
        admin.alter_client_quotas(&all_users, &[(QUOTA_KEY, Some(QUOTA.into()))], false).await?;
        // The quota recovers within seconds, so an application that writes seldom must be ready.
        self.hit("a write", self.on_writes(&hold(ApiKey::Produce))).await?;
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
        sleep(throttle_time).await;
        // Without the quota, the backlog does not prolong the scenario.
        admin.alter_client_quotas(&all_users, &[(QUOTA_KEY, None)], false).await?;
        Ok(())
    }

    /// Writes to the outputs' leader as the application's user, again whenever its own throttle time ends.
    async fn use_up_quota(&self) -> Result<Infallible, Error> {
        let producer = self.cluster.client_builder()?.build()?.producer();
        let bytes = QUOTA as usize * (QUOTA_BURST + THROTTLE_TIME).as_secs() as usize;
        loop {
            let record = Record::to(NEIGHBOUR_TOPIC).value(vec![0; bytes]);
            producer.send(record).await.map_err(Error::input)?.await.map_err(Error::input)?;
            self.cluster.lab.clear_rules(None).await?;
            // The broker may not know the quota yet.
            sleep(REACTION / 4).await;
        }
    }
}
