//! The steps of each scenario. Each waits for proof that its fault has hit, and the trial heals afterwards.

use std::convert::Infallible;
use std::time::Duration;

use minikafka_client::{ConfigChange, ConfigResource, ErrorCode, NewTopic, QuotaEntity, Record};
use minikafka_lab::{Action, ActionKind, GroupAction, RollingRestart};
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_request_rules::{LoggedRequest, Rule, RuleAction};
use minikafka_wire::ApiKey;
use rustix::process::Signal;
use tokio::time::{sleep, sleep_until};

use crate::application;
use crate::diagnosis;
use crate::error::Error;
use crate::profile::{Profile, is, is_write};
use crate::scenario::Scenario;
use crate::scenario_cluster::{FOLLOWERS, MIN_ISR, OUTPUT_LEADER, QUOTA_BURST, TRANSACTION_TOPIC};
use crate::trial::{SHORT_STOP, Trial, covers};

/// Longer than any wait, so that a rule ends only when its scenario clears it.
const RULE_DURATION_MS: u64 = 3_600_000;
/// How long a failing write stays in flight, so that later ones overtake it.
const OVERTAKING_MS: u64 = 1000;
const TOO_FEW_REPLICAS: Duration = Duration::from_secs(7);
/// Longer than the clients' default `heartbeat.interval.ms` of three seconds.
const HEARTBEAT_WAIT: Duration = Duration::from_secs(4);
/// How long the application gets to finish a step that a fault has just allowed.
const REACTION: Duration = Duration::from_secs(1);
/// A second instance that exits this often cannot run beside the first.
const MAX_FAILED_STARTS: u32 = 3;
const QUOTA_KEY: &str = "producer_byte_rate";
/// In bytes per second. The write that uses it up must fit the default `max.message.bytes`.
const QUOTA: u32 = 100_000;
/// The throttle time after that write, and the part of it that the application must get.
const THROTTLE_TIME: Duration = Duration::from_secs(7);
const MIN_THROTTLE_TIME: Duration = Duration::from_secs(5);
const NEIGHBOUR_TOPIC: &str = "minikafka-check-neighbour";

/// Fails if the baseline shows that the scenario's trigger cannot occur.
pub(crate) fn check_applicable(scenario: Scenario, profile: &Profile) -> Result<(), Error> {
    use Scenario::{LeaderKilled, Rebalance, Throttled, TooFewReplicas, WriteRejected, WriteRetried, Zombie};
    Err(Error::NotApplicable(match scenario {
        WriteRejected | WriteRetried | TooFewReplicas | LeaderKilled | Throttled
            if profile.written.is_empty() =>
        {
            "the application writes to no output topic"
        }
        WriteRetried if profile.acks.iter().all(|acks| *acks == 0) => "writes with acks=0 are never retried",
        TooFewReplicas if !profile.acks.contains(&-1) => "only writes with acks=all need in-sync replicas",
        Rebalance if !profile.is_member => "the application joins no group",
        Zombie if !profile.is_member && !profile.transactional => "the application joins no group",
        _ => return Ok(()),
    }))
}

fn once(rule: Rule) -> Rule {
    Rule { count: Some(1), ..rule }
}

fn hold(api: ApiKey) -> Rule {
    Rule::new(api, RuleAction::Hold)
}

impl Trial<'_> {
    pub(crate) async fn perform(&self, scenario: Scenario) -> Result<(), Error> {
        self.idle().await;
        self.note(scenario.summary());
        match scenario {
            Scenario::WriteRejected => self.write_rejected().await,
            Scenario::WriteRetried => self.write_retried().await,
            Scenario::ResponseLost => self.response_lost().await,
            Scenario::TooFewReplicas => self.too_few_replicas().await,
            Scenario::LeaderKilled => self.leader_killed().await,
            Scenario::RollingRestart => {
                self.records.feeding.set(true);
                let nodes = [OUTPUT_LEADER].into_iter().chain(FOLLOWERS).collect();
                Ok(self.cluster.lab.rolling_restart(RollingRestart { nodes }).await?)
            }
            Scenario::CoordinatorMoved => self.coordinator_moved().await,
            Scenario::CommitFailed => self.commit_failed().await,
            Scenario::Rebalance => self.rebalance().await,
            Scenario::KillBeforeWrite => self.kill_before_write().await,
            Scenario::KillBeforeCommit => self.kill_before_commit().await,
            Scenario::Zombie => self.zombie().await,
            Scenario::AbortedInput => self.records.feed_aborted().await,
            Scenario::Throttled => self.throttled().await,
            Scenario::TokenExpired => self.token_expired().await,
        }
    }

    /// The rule for each output that the application writes to.
    fn on_writes(&self, rule: &Rule) -> Vec<Rule> {
        self.profile.written.iter().map(|topic| Rule { topic: Some(topic.clone()), ..rule.clone() }).collect()
    }

    /// Adds rules, lets the input flow, and waits until one of them has hit.
    async fn hit(&self, request: &str, rules: Vec<Rule>) -> Result<(), Error> {
        let (lab, mut ids) = (&self.cluster.lab, Vec::new());
        for rule in rules {
            let rule = Rule { for_ms: Some(RULE_DURATION_MS), ..rule };
            ids.push(self.retry(async || lab.add_rule(rule.clone()).await).await?.id);
        }
        self.records.feeding.set(true);
        let has_hit = async || lab.known_rules().iter().any(|it| ids.contains(&it.id) && it.hits > 0);
        self.wait_for(&format!("the fault hits {request}"), has_hit).await
    }

    fn has_request(&self, since_ms: u64, matches: impl Fn(&LoggedRequest) -> bool) -> bool {
        self.cluster
            .lab
            .requests(|requests| requests.iter().any(|it| it.time_ms + it.took_ms >= since_ms && matches(it)))
    }

    async fn write_rejected(&self) -> Result<(), Error> {
        let rule = once(Rule::error(ApiKey::Produce, ErrorCode::InvalidRecord));
        self.hit("a write", self.on_writes(&rule)).await?;
        let is_due = |rule: &Rule| self.profile.destinations.iter().any(|it| rule.topic.as_ref() == Some(it));
        let have_hit =
            async || self.cluster.lab.known_rules().iter().all(|it| it.hits > 0 || !is_due(&it.rule));
        self.wait_for("the fault hits a write to each output", have_hit).await
    }

    async fn write_retried(&self) -> Result<(), Error> {
        let rule = Rule::error(ApiKey::Produce, ErrorCode::NotEnoughReplicas);
        self.hit("a write", self.on_writes(&once(Rule { delay_ms: Some(OVERTAKING_MS), ..rule }))).await?;
        sleep(Duration::from_millis(OVERTAKING_MS)).await;
        Ok(())
    }

    async fn response_lost(&self) -> Result<(), Error> {
        let lose = |api| once(Rule::new(api, RuleAction::LoseResponse));
        if self.profile.acks.iter().any(|acks| *acks != 0) {
            self.hit("a write", self.on_writes(&lose(ApiKey::Produce))).await?;
        }
        self.hit("a commit", vec![lose(self.profile.commit_api())]).await
    }

    async fn too_few_replicas(&self) -> Result<(), Error> {
        let set_minimum = async |minimum: &str| {
            let change = [(MIN_ISR.to_owned(), ConfigChange::Set(minimum.to_owned()))];
            for topic in &self.profile.written {
                self.cluster
                    .admin
                    .alter_configs(&ConfigResource::Topic(topic.clone()), &change, false)
                    .await?;
            }
            Ok::<_, Error>(())
        };
        // Stopping two brokers would also stop the commits, and hide the mistakes.
        set_minimum("3").await?;
        self.cluster.lab.act(ActionKind::Stop.on(FOLLOWERS[1])).await?;
        self.records.feeding.set(true);
        let is_rejected =
            |it: &LoggedRequest| it.error.as_ref().is_some_and(|it| it.starts_with("NOT_ENOUGH_REPLICAS"));
        self.wait_for("a write fails with NOT_ENOUGH_REPLICAS", async || self.has_request(0, is_rejected))
            .await?;
        sleep(TOO_FEW_REPLICAS).await;
        set_minimum("2").await
    }

    async fn leader_killed(&self) -> Result<(), Error> {
        let lab = &self.cluster.lab;
        for follower in FOLLOWERS {
            let cut = Action {
                peer: Some(follower),
                for_ms: Some(RULE_DURATION_MS),
                ..ActionKind::Cut.on(OUTPUT_LEADER)
            };
            self.retry(async || lab.act(cut).await).await?;
        }
        self.records.feeding.set(true);
        let outputs = async || {
            let rows = lab.view().await.partitions.into_values();
            rows.filter(|row| self.profile.written.contains(&row.state.topic)).collect::<Vec<_>>()
        };
        self.wait_for("the output's leader is ahead of its followers", async || {
            outputs()
                .await
                .iter()
                .any(|it| it.state.leader == Some(OUTPUT_LEADER) && it.log_end > it.high_watermark)
        })
        .await?;
        // Writes with acks=1 get their responses, and the log of them dies with the broker.
        sleep(REACTION / 2).await;
        lab.collect_requests().await;
        lab.act(ActionKind::Kill.on(OUTPUT_LEADER)).await?;
        self.wait_for("the output gets a new leader", async || {
            outputs().await.iter().all(|it| it.state.leader.is_some_and(|id| id != OUTPUT_LEADER))
        })
        .await
    }

    async fn coordinator_moved(&self) -> Result<(), Error> {
        self.hit("a commit", vec![hold(self.profile.commit_api())]).await?;
        for topic in [OFFSETS_TOPIC, TRANSACTION_TOPIC] {
            self.retry(async || self.cluster.lab.move_leader(topic, 0).await).await?;
        }
        let since = self.now_ms();
        self.cluster.lab.clear_rules(None).await?;
        // Healing moves them back, so the application must get its error first.
        self.wait_within(HEARTBEAT_WAIT, async || self.has_request(since, |it| it.error.is_some())).await;
        Ok(())
    }

    async fn commit_failed(&self) -> Result<(), Error> {
        // No client retries these, and neither error makes it leave its group.
        let rule = match self.profile.plain_commits {
            true => Rule::error(ApiKey::OffsetCommit, ErrorCode::UnknownServerError),
            false => Rule::error(ApiKey::TxnOffsetCommit, ErrorCode::IllegalGeneration),
        };
        self.hit("a commit", vec![once(rule)]).await
    }

    async fn rebalance(&self) -> Result<(), Error> {
        let (lab, writes) = (&self.cluster.lab, self.on_writes(&hold(ApiKey::Produce)));
        self.hit("a batch", if writes.is_empty() { vec![hold(self.profile.commit_api())] } else { writes })
            .await?;
        let (since, mut groups) = (self.now_ms(), Vec::new());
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
        self.wait_within(HEARTBEAT_WAIT, async || self.has_request(since, has_noticed)).await;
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

    async fn kill_before_write(&self) -> Result<(), Error> {
        let (before, writes) = (self.records.ends(), self.on_writes(&hold(ApiKey::Produce)));
        let committed = async || self.committed(false).await.unwrap_or_default();
        if writes.is_empty() {
            // A write to a database cannot be held, but the response to the commit before it can.
            self.wait_within(self.profile.commit_wait(), async || covers(&committed().await, &before)).await;
            let delay = Rule::new(self.profile.commit_api(), RuleAction::Delay);
            self.hit("a commit", vec![Rule { delay_ms: Some(RULE_DURATION_MS), ..delay }]).await?;
        } else {
            self.hit("a write", writes).await?;
        }
        // A correct application does not commit now, and is killed all the same.
        let has_committed =
            async || committed().await.iter().any(|(index, offset)| before.get(index) < Some(offset));
        self.wait_within(self.profile.commit_wait(), has_committed).await;
        self.kill().await
    }

    async fn kill_before_commit(&self) -> Result<(), Error> {
        let (since, first) = (self.now_ms(), self.records.next_number());
        self.hit("a commit", vec![hold(self.profile.commit_api())]).await?;
        let has_written = || {
            self.has_request(since, |it| is_write(it, self.options)) || self.records.has_output_from(first)
        };
        self.wait_within(2 * REACTION, async || has_written()).await;
        self.kill().await
    }

    /// A quota that only the application used would give throttle times that depend on the size of its writes.
    async fn throttled(&self) -> Result<(), Error> {
        let (admin, all_users) = (&self.cluster.admin, QuotaEntity::user(None));
        let topic = NewTopic::new(NEIGHBOUR_TOPIC).assign(0, [OUTPUT_LEADER]);
        for (name, result) in admin.create_topics(&[topic], false).await? {
            result.map_err(|error| Error::Inconclusive(format!("cannot create topic {name}: {error}")))?;
        }
        self.records.feeding.set(true);
        admin.alter_client_quotas(&all_users, &[(QUOTA_KEY, Some(QUOTA.into()))], false).await?;
        let mut throttle_time = Duration::ZERO;
        let is_throttled = async || {
            throttle_time = self.cluster.throttle_time().await;
            throttle_time >= MIN_THROTTLE_TIME
        };
        tokio::select! {
            result = self.wait_for("a write is throttled", is_throttled) => result?,
            Err(error) = self.use_up_quota() => return Err(error),
        }
        self.note(&format!("the application is throttled for {} ms", throttle_time.as_millis()));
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
            // The broker may not know the quota yet.
            sleep(REACTION / 4).await;
        }
    }

    async fn token_expired(&self) -> Result<(), Error> {
        let endpoint = self.cluster.token_endpoint().ok_or(Error::NotApplicable("it needs --oauth"))?;
        endpoint.set_down(true);
        let expiry = endpoint.last_expiry().ok_or(Error::NotApplicable("the application got no token"))?;
        self.records.feeding.set(true);
        sleep_until((expiry + 2 * REACTION).into()).await;
        self.note("all tokens have expired, and the token endpoint is back");
        endpoint.set_down(false);
        let first = self.records.next_number();
        let has_output = async || self.records.has_output_from(first);
        match self.wait_for("new output appears after the token has expired", has_output).await {
            Err(_) if endpoint.last_expiry() == Some(expiry) => {
                Err(Error::Stuck(diagnosis::token_not_refreshed(self.options)))
            }
            result => result,
        }
    }

    /// Kills the application together with its held requests, and starts it again.
    async fn kill(&self) -> Result<(), Error> {
        let supervised = &mut *self.supervised.lock().await;
        self.note("killing the application with SIGKILL");
        supervised.process = None;
        self.cluster.lab.disarm_rules(true).await;
        // The rules go only when the brokers have read the last requests of the dead connections.
        sleep(REACTION / 4).await;
        self.cluster.lab.clear_rules(None).await?;
        self.restart(supervised).await
    }

    async fn zombie(&self) -> Result<(), Error> {
        let (lab, mut rules) = (&self.cluster.lab, self.on_writes(&hold(ApiKey::Produce)));
        // An application that writes is paused with a write in flight, and not in a periodic commit.
        rules.extend((rules.is_empty() && self.profile.plain_commits).then(|| hold(ApiKey::OffsetCommit)));
        rules.extend([ApiKey::AddOffsetsToTxn, ApiKey::TxnOffsetCommit].map(hold));
        self.hit("a batch", rules).await?;
        {
            let supervised = &mut *self.supervised.lock().await;
            self.note("pausing the application with SIGSTOP");
            supervised.zombie = supervised.process.take().inspect(|it| it.signal(Signal::STOP));
            lab.disarm_rules(false).await;
            supervised.host += 1;
            self.restart(supervised).await?;
        }
        let (taken_over, crashes) = (self.records.ends(), self.crashes.get());
        let fails = || self.crashes.get() >= crashes + MAX_FAILED_STARTS;
        let has_committed = async || covers(&self.committed(false).await.unwrap_or_default(), &taken_over);
        self.wait_for("a second instance takes over", async || fails() || has_committed().await).await?;
        if !has_committed().await {
            return Err(Error::NotApplicable("a second instance exits while the first one exists"));
        }
        // Neither is restarted now, because it is unknown which members belong to which.
        let supervised = &mut *self.supervised.lock().await;
        self.records.pause().await;
        self.note("resuming the first instance with SIGCONT");
        let since = self.now_ms();
        lab.clear_rules(None).await?;
        supervised.zombie.iter().for_each(|it| it.signal(Signal::CONT));
        let has_noticed = |it: &LoggedRequest| it.error.is_some() || is(it, ApiKey::JoinGroup);
        self.wait_within(HEARTBEAT_WAIT, async || self.has_request(since, has_noticed)).await;
        sleep(2 * REACTION).await;
        self.note("stopping both instances with SIGTERM");
        let instances = [supervised.zombie.take(), supervised.process.take()].into_iter().flatten();
        futures::future::join_all(instances.map(|it| application::stop(it, 2 * SHORT_STOP))).await;
        self.restart(supervised).await
    }
}
