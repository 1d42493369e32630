//! Finds the in-sync replicas that delay an acks=all write, the cause, and the expected delay.

use minikafka_model::BrokerId;

use crate::diagnose::{ClusterView, names};
use crate::explanation::{Cause, Verdict};
use crate::facts::{Fetching, FollowerFacts, ReplicaFacts, StreamFacts};
use crate::question::Acks;

/// A follower whose next request takes longer than this is slow.
const SLOW_MS: u64 = 200;
/// An append that takes longer than this indicates a slow disk.
const SLOW_APPEND_MS: u64 = 100;
/// A follower that has not fetched for this long is considered stopped.
const STOPPED_MS: u64 = 1000;
/// Two nodes are taken to report the same request if its ages differ by less than this.
const SAME_MS: u64 = 300;

/// An in-sync replica that does not acknowledge in time.
struct LaggingReplica {
    id: BrokerId,
    cause: Cause,
    why: String,
    /// Time until it acknowledges, if it is still making progress.
    acknowledges_ms: Option<u64>,
    /// Time until it leaves the ISR, provided that the controllers have a quorum.
    leaves_ms: u64,
}

impl ClusterView<'_> {
    /// An accepted write waits for every in-sync replica.
    pub(crate) fn held_back(&self) -> Option<Verdict> {
        let leader = self.leader().filter(|_| self.question.acks == Acks::All)?;
        let members = leader.followers.iter().filter(|it| leader.isr.contains(&it.id));
        let lagging: Vec<LaggingReplica> =
            members.filter_map(|member| self.lagging_replica(leader, member)).collect();
        let worst = lagging.iter().max_by_key(|it| (it.acknowledges_ms.is_none(), it.leaves_ms))?;
        let who: Vec<String> =
            lagging.iter().map(|it| format!("broker {} is in the ISR but {}", it.id, it.why)).collect();
        let text = capital(&format!("{}. ", who.join("; ")));
        let stuck = lagging.iter().filter(|it| it.acknowledges_ms.is_none()).count();
        if stuck > 0 && !self.has_quorum() {
            let text = format!(
                "{text}It cannot be removed from the ISR ({}) because only {}. The write fails with \
                 REQUEST_TIMED_OUT after {} ms.",
                names(&leader.isr),
                self.quorum(),
                self.question.timeout_ms
            );
            return Some(Verdict::times_out(Cause::IsrFrozen, text));
        }
        let left = leader.isr.len() - stuck;
        if left < leader.needed {
            let text = format!(
                "{text}It leaves the ISR in about {} ms, with {left} of {} required replicas remaining. \
                 This write fails with REQUEST_TIMED_OUT after {} ms, and later writes fail with \
                 NOT_ENOUGH_REPLICAS.",
                worst.leaves_ms, leader.needed, self.question.timeout_ms
            );
            return Some(Verdict::times_out(worst.cause, text));
        }
        let waits = worst.acknowledges_ms.unwrap_or(worst.leaves_ms);
        if waits > self.question.timeout_ms {
            let text = format!(
                "{text}The write needs about {waits} ms, but its timeout is {} ms. It fails with \
                 REQUEST_TIMED_OUT, although the record is committed later.",
                self.question.timeout_ms
            );
            return Some(Verdict::times_out(Cause::DeadlineTooShort, text));
        }
        let how = match worst.acknowledges_ms {
            Some(_) => "The write succeeds once the record is replicated".to_owned(),
            None => format!("It leaves the ISR, and the write succeeds with the other {left}"),
        };
        let text = format!("{text}{how}, in about {waits} ms.");
        Some(Verdict::accepted(worst.cause, Some(waits), text))
    }

    fn lagging_replica(&self, leader: &ReplicaFacts, member: &FollowerFacts) -> Option<LaggingReplica> {
        let fetching = self
            .brokers
            .get(&member.id)
            .map(|broker| broker.replica.as_ref().and_then(|replica| replica.fetching.as_ref()));
        let turn = member.stream.filter(|it| it.open).map(|it| it.turn_ms);
        let append = fetching.flatten().map_or(0, |it| it.append_ms);
        let lags = member.log_end < leader.log_end;
        let late = lags && member.caught_up_ms_ago.is_none_or(|ms| ms >= STOPPED_MS);
        if turn.is_some_and(|ms| ms < SLOW_MS) && append < SLOW_APPEND_MS && !late {
            return None;
        }
        let (cause, why) = match fetching {
            None => (Cause::FollowerSilent, self.silent(member.id)),
            Some(fetching) => why(member, leader, fetching),
        };
        let stopped = fetching.flatten().is_some_and(|it| it.stopped);
        let moves = match cause {
            Cause::FollowerDiskSlow => true,
            Cause::FollowerSlow => !stopped && turn.is_some_and(|ms| ms < STOPPED_MS),
            _ => false,
        };
        let caught_up = if lags { member.caught_up_ms_ago.unwrap_or(leader.lag_limit_ms) } else { 0 };
        // The leader checks every half lag time, which adds a quarter on average.
        let by_leader = leader.lag_limit_ms.saturating_sub(caught_up) + leader.lag_limit_ms / 4;
        let session = self.liveness(member.id).and_then(|liveness| liveness.session_left_ms);
        let by_controllers = session.filter(|_| cause == Cause::FollowerSilent);
        Some(LaggingReplica {
            id: member.id,
            cause,
            why,
            acknowledges_ms: moves.then_some(turn.unwrap_or(0).max(append)),
            leaves_ms: by_controllers.map_or(by_leader, |left| left.min(by_leader)),
        })
    }

    fn silent(&self, broker: BrokerId) -> String {
        let heard = self.liveness(broker).and_then(|liveness| liveness.heard_ms_ago);
        let heard = heard.map_or_else(String::new, |ms| format!(" (last heartbeat {ms} ms ago)"));
        format!("is not responding{heard}: it is down, paused or unreachable")
    }

    /// Describes why a replica is outside the ISR and when it last caught up.
    pub(crate) fn missing(&self, leader: &ReplicaFacts, follower: &FollowerFacts) -> String {
        let since = follower.caught_up_ms_ago.map_or_else(
            || "not caught up in this leader epoch".to_owned(),
            |ms| format!("last caught up {ms} ms ago"),
        );
        let why = match self.brokers.get(&follower.id) {
            None => self.silent(follower.id),
            Some(_) if self.liveness(follower.id).is_some_and(|liveness| liveness.fenced) => {
                "is fenced by the controller".to_owned()
            }
            Some(broker) => {
                let fetching = broker.replica.as_ref().and_then(|replica| replica.fetching.as_ref());
                why(follower, leader, fetching).1
            }
        };
        format!("broker {} {why} ({since})", follower.id)
    }
}

/// Determines why a running follower lags, from the state at both ends of its fetch stream.
fn why(member: &FollowerFacts, leader: &ReplicaFacts, fetching: Option<&Fetching>) -> (Cause, String) {
    let behind = match (leader.log_end, member.log_end) {
        (Some(leader), Some(own)) => format!("{} records behind", (leader.0 - own.0).max(0)),
        _ => "with an unknown log end".to_owned(),
    };
    let Some(fetching) = fetching else {
        return (Cause::FollowerSlow, format!("is not fetching, {behind}"));
    };
    if fetching.append_ms >= SLOW_APPEND_MS {
        let text = format!("appends slowly, {} ms for the last fetch, {behind}", fetching.append_ms);
        return (Cause::FollowerDiskSlow, text);
    }
    if fetching.stopped {
        return (Cause::FollowerSlow, format!("has stopped fetching, {behind}"));
    }
    if let Some(way) = cut(member.stream, fetching) {
        let trouble = fetching.trouble.as_ref().map_or_else(String::new, |it| format!(" ({it})"));
        return (Cause::LinkCut, format!("cannot fetch: {way}{trouble}, {behind}"));
    }
    let turn = member.stream.map_or(0, |it| it.turn_ms);
    (Cause::FollowerSlow, format!("takes {turn} ms from one fetch to the next, {behind}"))
}

/// Describes the direction in which the link is broken, if it is.
fn cut(stream: Option<StreamFacts>, fetching: &Fetching) -> Option<&'static str> {
    let asked = fetching.asked_ms_ago?;
    let waits = fetching.unheard_ms.is_some() && asked >= STOPPED_MS;
    if fetching.trouble.is_none() && !waits {
        return None;
    }
    if stream.is_none_or(|it| it.asked_ms_ago > asked + SAME_MS) {
        return Some("its requests do not reach the leader");
    }
    // The leader received the latest request. That shows the direction only once the follower has retried.
    let again = fetching.unheard_ms.is_some_and(|first| first >= asked + SAME_MS);
    Some(if again {
        "the leader's responses do not reach it, though its requests reach the leader"
    } else {
        "it has just lost its connection to the leader"
    })
}

fn capital(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}
