//! The steps of each scenario. Each waits for proof that its fault has hit, and the trial heals afterwards.

mod backlog;
mod brokers;
mod commits;
mod destination;
mod input;
mod instances;
mod writes;

use std::time::Duration;

use futures::FutureExt;
use minikafka_request_rules::{LoggedRequest, Rule, RuleAction};
use minikafka_wire::ApiKey;
use tokio::time::sleep;

use crate::error::Error;
use crate::observation::Ending;
use crate::profile::{Profile, Tracking};
use crate::reader::MALFORMED;
use crate::scenario::Scenario;
use crate::supervisor::Supervised;
use crate::trial::Trial;

/// Longer than any wait, so that a rule ends only when its scenario clears it.
const RULE_DURATION_MS: u64 = 3_600_000;
/// Longer than the clients' default `heartbeat.interval.ms` of three seconds.
const HEARTBEAT_WAIT: Duration = Duration::from_secs(4);
/// How long the application gets to finish a step that a fault has just allowed.
const REACTION: Duration = Duration::from_secs(1);

/// Fails if the baseline shows that the scenario's trigger cannot occur.
pub(crate) fn check_applicable(scenario: Scenario, profile: &Profile) -> Result<(), Error> {
    use Scenario as S;
    let gets_responses = profile.acks.iter().any(|acks| *acks != 0);
    Err(Error::NotApplicable(match scenario {
        S::WriteRejected
        | S::WriteRetried
        | S::TooFewReplicas
        | S::LeaderKilled
        | S::Throttled
        | S::WriteHeld
        | S::Outage
            if profile.written.is_empty() =>
        {
            "the application writes to no output topic"
        }
        S::AbortedInput | S::Backlog | S::PartitionsAdded | S::Tombstone | S::MalformedInput
            if profile.tracking == Tracking::Acknowledgements =>
        {
            "the application reads no input topic"
        }
        S::CoordinatorMoved | S::CommitFailed | S::KillBeforeCommit | S::Rebalance | S::Zombie
            if !profile.has_commits() =>
        {
            "the application commits no offsets"
        }
        S::ResponseLost if !gets_responses && !profile.has_commits() => "no write or commit gets a response",
        S::WriteRetried if !gets_responses => "writes with acks=0 are never retried",
        S::TooFewReplicas if !profile.acks.contains(&-1) => "only writes with acks=all need in-sync replicas",
        S::Rebalance | S::Zombie if profile.tracking == Tracking::ShareGroup => {
            "a share consumer owns no partition"
        }
        S::AbortedInput if profile.tracking == Tracking::ShareGroup => {
            "isolation is a setting of the share group"
        }
        S::Rebalance if !profile.is_member => "the application joins no group",
        S::Zombie if !profile.is_member && !profile.transactional => "the application joins no group",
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
        self.context.note(scenario.summary());
        let steps = match scenario {
            Scenario::WriteRejected => self.write_rejected().boxed_local(),
            Scenario::WriteRetried => self.write_retried().boxed_local(),
            Scenario::ResponseLost => self.response_lost().boxed_local(),
            Scenario::TooFewReplicas => self.too_few_replicas().boxed_local(),
            Scenario::LeaderKilled => self.leader_killed().boxed_local(),
            Scenario::RollingRestart => self.rolling_restart().boxed_local(),
            Scenario::CoordinatorMoved => self.coordinator_moved().boxed_local(),
            Scenario::CommitFailed => self.commit_failed().boxed_local(),
            Scenario::Rebalance => self.rebalance().boxed_local(),
            Scenario::KillBeforeWrite => self.kill_before_write().boxed_local(),
            Scenario::KillBeforeCommit => self.kill_before_commit().boxed_local(),
            Scenario::Zombie => self.zombie().boxed_local(),
            Scenario::AbortedInput => self.feeder.feed_aborted().boxed_local(),
            Scenario::Throttled => self.throttled().boxed_local(),
            Scenario::TokenExpired => self.token_expired().boxed_local(),
            Scenario::Backlog => self.backlog().boxed_local(),
            Scenario::Sigterm => self.sigterm().boxed_local(),
            Scenario::WriteHeld => self.write_held().boxed_local(),
            Scenario::Outage => self.outage().boxed_local(),
            Scenario::ClusterOutage => self.cluster_outage().boxed_local(),
            Scenario::PartitionsAdded => self.partitions_added().boxed_local(),
            Scenario::BrokerDownAtStart => self.broker_down_at_start().boxed_local(),
            Scenario::DestinationFailed => self.destination_failed().boxed_local(),
            Scenario::KillWhileBlocked => self.kill_while_blocked().boxed_local(),
            Scenario::Tombstone => self.bad_input(None).boxed_local(),
            Scenario::MalformedInput => self.bad_input(Some(MALFORMED.into())).boxed_local(),
        };
        steps.await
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
        self.feeder.resume();
        let has_hit = async || lab.known_rules().iter().any(|it| ids.contains(&it.id) && it.hits > 0);
        self.wait_for(&format!("the fault hits {request}"), has_hit).await
    }

    fn has_request(&self, since_ms: u64, matches: impl Fn(&LoggedRequest) -> bool) -> bool {
        self.cluster
            .lab
            .requests(|requests| requests.iter().any(|it| it.time_ms + it.took_ms >= since_ms && matches(it)))
    }

    /// Kills the application together with its held requests, and starts it again.
    async fn kill(&self) -> Result<(), Error> {
        let supervised = &mut *self.supervisor.lock().await;
        self.supervisor.end(supervised, Ending::Killed);
        self.restart_without_held_requests(supervised).await
    }

    /// Starts the next instance, after the last has gone without the responses to its held requests.
    async fn restart_without_held_requests(&self, supervised: &mut Supervised) -> Result<(), Error> {
        self.cluster.lab.disarm_rules(true).await;
        // The rules go only when the brokers have read the last requests of the dead connections.
        sleep(REACTION / 4).await;
        self.cluster.lab.clear_rules(None).await?;
        self.supervisor.restart(supervised).await
    }
}
