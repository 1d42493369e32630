//! The scripts that inject each fault.
//!
//! Most scripts install a *rule* in the brokers, which holds, delays or fails the requests that match it. A
//! script waits for proof that its fault has *hit*, for example that a request has matched its rule. The
//! trial then heals the cluster, and starts the application again if the script has ended it.

mod backlog;
mod brokers;
mod commits;
mod destination;
mod input;
mod instances;
mod interruption;
mod leader_moves;
mod rebalance;
mod writes;

use std::time::Duration;

use futures::FutureExt;
use minikafka_request_rules::{LoggedRequest, Rule, RuleAction};
use minikafka_wire::ApiKey;

use crate::error::Error;
use crate::fault_target::Target;
use crate::feeder::Flow;
use crate::reader::MALFORMED;
use crate::scenario::Scenario;
use crate::schedule::{Interruption, Step};
use crate::targets::{ANY, Group};
use crate::trial::Trial;
use crate::wait::wait_within;

/// Longer than any wait, so that a rule ends only when its script or the healing clears it.
const RULE_DURATION_MS: u64 = 3_600_000;
/// Longer than the clients' default `heartbeat.interval.ms` of three seconds.
const HEARTBEAT_WAIT: Duration = Duration::from_secs(4);
/// How long the application gets to finish a step that a fault has just allowed.
const REACTION: Duration = Duration::from_secs(1);
/// How long the input flows at full speed to provoke a write to a topic that gets few records.
const SEARCH_FOR_RARE_RECORD: Duration = Duration::from_secs(8);

fn once(rule: Rule) -> Rule {
    Rule { count: Some(1), ..rule }
}

fn hold(api: ApiKey) -> Rule {
    Rule::new(api, RuleAction::Hold)
}

fn on_topic(topic: &str, rule: Rule) -> Rule {
    Rule { topic: Some(topic.to_owned()), ..rule }
}

/// Returns a rule's filter for a group or transactional id, or `None` for the wildcard [`ANY`].
fn selector(name: &str) -> Option<String> {
    (name != ANY).then(|| name.to_owned())
}

impl Trial<'_> {
    /// Runs the script of one step.
    pub(crate) async fn perform(&self, step: &Step) -> Result<(), Error> {
        use Scenario as S;
        self.context.note(&format!("{} ({step})", step.fault.summary()));
        let target = || step.target.as_ref().expect("`Aim` gives this fault a target");
        let name = || target().name();

        let script = match step.fault {
            S::WriteRejected => self.write_rejected(step, name()).boxed_local(),
            S::WriteRetried => self.write_retried(step, name()).boxed_local(),
            S::ResponseLost => self.response_lost(target()).boxed_local(),
            S::TooFewReplicas => self.too_few_replicas(step, name()).boxed_local(),
            S::LeaderKilled => self.leader_killed(step, name()).boxed_local(),
            S::LeaderMoved => self.leader_moved(name()).boxed_local(),
            S::RollingRestart => self.rolling_restart().boxed_local(),
            S::CoordinatorMoved => self.coordinator_moved(target()).boxed_local(),
            S::CommitFailed => self.commit_failed(target()).boxed_local(),
            S::Rebalance => self.rebalance(step, target()).boxed_local(),
            S::KillBeforeWrite => self.kill_before_write(step).boxed_local(),
            S::KillBeforeCommit => self.kill_before_commit(target()).boxed_local(),
            S::Zombie => self.zombie(target()).boxed_local(),
            S::AbortedInput => self.feeder.feed_aborted().boxed_local(),
            S::Throttled => self.throttled(step, name()).boxed_local(),
            S::TokenExpired => self.token_expired(step).boxed_local(),
            S::Backlog => self.backlog(name()).boxed_local(),
            S::Sigterm if step.target.is_some() => self.sigterm_during_write(name()).boxed_local(),
            S::Sigterm => self.sigterm().boxed_local(),
            S::WriteHeld => self.write_held(step, name()).boxed_local(),
            S::Outage => self.outage(step, name()).boxed_local(),
            S::ClusterOutage if step.interruption == Some(Interruption::Start) => {
                self.start_during_outage(step).boxed_local()
            }
            S::ClusterOutage => self.cluster_outage(step).boxed_local(),
            S::PartitionsAdded if *name() == self.options.input => self.input_partition_added().boxed_local(),
            S::PartitionsAdded => self.inner_partition_added(name()).boxed_local(),
            S::BrokerDownAtStart => self.broker_down_at_start().boxed_local(),
            S::DestinationFailed => self.destination_failed(step).boxed_local(),
            S::KillWhileBlocked => self.kill_while_blocked(step).boxed_local(),
            S::Tombstone => self.bad_input(None).boxed_local(),
            S::MalformedInput => self.bad_input(Some(MALFORMED.into())).boxed_local(),
            S::FallbackRejected => self.fallback_rejected(step).boxed_local(),
        };
        script.await
    }

    fn group(&self, target: &Target) -> &Group {
        &self.profile.targets.groups[target.name()]
    }

    /// The topic whose offsets show a group's progress: the input, or else the first topic that it commits.
    fn source_of(&self, target: &Target) -> &String {
        let topics = &self.group(target).topics;
        topics.get(&self.options.input).or(topics.first()).unwrap_or(&self.options.input)
    }

    /// A rule for the writes to a topic, or for the commits of a group or of a transactional id.
    fn rule_at(&self, target: &Target, action: RuleAction) -> Rule {
        let end_transaction =
            |id| Rule { transactional_id: selector(id), ..Rule::new(ApiKey::EndTxn, action) };
        match target {
            Target::Topic(name) => on_topic(name, Rule::new(ApiKey::Produce, action)),
            Target::TransactionalId(id) => end_transaction(id),
            Target::Group(name) => {
                let group = self.group(target);
                match (group.commit_api(), &Vec::from_iter(&group.transactional_ids)[..]) {
                    (Some(ApiKey::EndTxn), [id]) => end_transaction(id),
                    (Some(ApiKey::EndTxn), _) => end_transaction(ANY),
                    (api, _) => Rule {
                        group: selector(name),
                        ..Rule::new(api.unwrap_or(ApiKey::OffsetCommit), action)
                    },
                }
            }
        }
    }

    /// Returns rules that stop a group's consumer in the middle of a batch. They hold the writes to every
    /// topic that the group does not read, because the brokers cannot tell which writes are its own.
    fn hold_batch(&self, target: &Target) -> Vec<Rule> {
        let group = self.group(target);
        let written = self.profile.targets.written.keys().filter(|topic| !group.topics.contains(*topic));
        let mut rules: Vec<_> = written.map(|topic| on_topic(topic, hold(ApiKey::Produce))).collect();

        // Holding a write stops the consumer more reliably than holding a periodic commit. But a sink, which
        // stores its results outside Kafka, may write to none of these topics, so its commits are held too.
        let may_be_sink =
            rules.is_empty() || (self.options.results.is_some() && self.profile.written.is_empty());
        if may_be_sink && !group.topics.is_empty() {
            rules.push(self.rule_at(target, RuleAction::Hold));
        }
        rules
    }

    /// Adds a fault rule that lasts until it is cleared, and returns its id.
    async fn add_rule(&self, rule: Rule) -> Result<u64, Error> {
        let rule = Rule { for_ms: Some(RULE_DURATION_MS), ..rule };
        Ok(self.retry(async || self.cluster.lab.add_rule(rule.clone()).await).await?.id)
    }

    fn has_hit(&self, id: u64) -> bool {
        self.cluster.lab.known_rules().iter().any(|it| it.id == id && it.hits > 0)
    }

    /// Adds rules, lets the input flow, and waits until one of them has hit.
    async fn inject(&self, request: &str, rules: Vec<Rule>) -> Result<(), Error> {
        let mut ids = Vec::new();
        for rule in rules {
            ids.push(self.add_rule(rule).await?);
        }
        self.feeder.resume();
        self.wait_for(&format!("the fault hits {request}"), async || ids.iter().any(|id| self.has_hit(*id)))
            .await
    }

    /// Applies `rule` to the writes to `topic`, lets the input flow, and waits until the rule has hit.
    async fn inject_on_writes(&self, topic: &str, rule: Rule) -> Result<(), Error> {
        let id = self.add_rule(on_topic(topic, rule)).await?;
        let has_hit = async || self.has_hit(id);
        self.feeder.resume();

        // If the application routes records to several topics, this one may rarely get any. Feed at full
        // speed for a while to provoke a write to it.
        let has_other_topics = self.profile.targets.written.len() > 1;
        if has_other_topics && !wait_within(2 * REACTION + self.profile.pace.batch_time, has_hit).await {
            self.feeder.flow.set(Flow::Fast);
            wait_within(SEARCH_FOR_RARE_RECORD, has_hit).await;
            self.feeder.resume();
        }
        self.wait_for(&format!("the fault hits a write to {topic}"), has_hit).await
    }

    /// Whether a request that `matches` has ended at or after the Unix time `since_ms`.
    fn has_request(&self, since_ms: u64, matches: impl Fn(&LoggedRequest) -> bool) -> bool {
        self.cluster
            .lab
            .requests(|requests| requests.iter().any(|it| it.time_ms + it.took_ms >= since_ms && matches(it)))
    }
}
