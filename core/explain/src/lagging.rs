//! Finds the replicas that delay a write, the cause, and the expected delay.

use minikafka_model::BrokerId;

use crate::explanation::{Cause, Verdict};
use crate::query::{Acks, DEFAULT_TIMEOUT_MS};
use crate::report::{Fetching, FollowerDiagnostics, ReplicaDiagnostics, Role, StreamDiagnostics};
use crate::time::Elapsed;
use crate::view::{ClusterView, SLOW_APPEND_MS, names};

/// A follower whose next request takes longer than this is slow.
const SLOW_MS: u64 = 200;
/// A follower that has not fetched for this long is considered stopped.
const STOPPED_MS: u64 = 1000;
/// Two nodes are taken to report the same request if its ages differ by less than this.
const SAME_MS: u64 = 300;
/// A timeout of at most this cannot outlast the routine fencing of a failed broker.
const MIN_FAILOVER_MS: u64 = 1000;

/// An in-sync replica that does not acknowledge in time.
pub(crate) struct LaggingReplica {
    id: BrokerId,
    pub(crate) cause: Cause,
    why: String,
    /// Time until it acknowledges, if it is still making progress.
    acknowledges_ms: Option<u64>,
    /// Time until it leaves the ISR, provided that the controllers have a quorum.
    leaves_ms: u64,
}

impl LaggingReplica {
    pub(crate) fn text(&self) -> String {
        format!("Broker {} is in the ISR but {}.", self.id, self.why)
    }

    fn delay_ms(&self) -> u64 {
        self.acknowledges_ms.unwrap_or(self.leaves_ms)
    }
}

/// Describes each replica, and several silent ones together.
fn sentences(lagging: &[LaggingReplica]) -> Vec<String> {
    let (silent, others): (Vec<_>, Vec<_>) = lagging.iter().partition(|it| it.cause == Cause::FollowerSilent);
    if silent.len() < 2 {
        return lagging.iter().map(LaggingReplica::text).collect();
    }
    let ids: Vec<BrokerId> = silent.iter().map(|it| it.id).collect();
    let together = format!("Brokers {} are in the ISR but are not responding.", names(&ids));
    std::iter::once(together).chain(others.into_iter().map(LaggingReplica::text)).collect()
}

impl ClusterView<'_> {
    /// An accepted write waits for the leader's disk and, with acks=all, for every in-sync replica.
    pub(crate) fn delayed(&self) -> Option<Verdict> {
        let (leader, timeout) = (self.leader()?, self.query.timeout_ms);
        let members =
            leader.followers.iter().filter(|it| self.query.acks == Acks::All && is_awaited(leader, it.id));
        let lagging: Vec<_> = members.filter_map(|member| self.lagging_replica(leader, member)).collect();
        let disk = self.leader_disk_problem().map(|problem| problem.text);
        let text = disk.into_iter().chain(sentences(&lagging)).collect::<Vec<_>>().join(" ");
        let disk_ms = self.slow_leader_disk().map_or(0, |(_, ms)| ms);
        let worst = lagging.iter().max_by_key(|it| (it.acknowledges_ms.is_none(), it.delay_ms()));
        let waits = disk_ms + worst.map_or(0, LaggingReplica::delay_ms);
        let stuck: Vec<_> = lagging.iter().filter(|it| it.acknowledges_ms.is_none()).collect();
        let cause = match worst {
            // A leader that waits for its disk also makes its followers look slow.
            Some(worst) if disk_ms > 0 && stuck.is_empty() && worst.cause == Cause::FollowerSlow => {
                Cause::LeaderDiskSlow
            }
            Some(worst) if !stuck.is_empty() || worst.delay_ms() > disk_ms => worst.cause,
            _ if disk_ms > 0 => Cause::LeaderDiskSlow,
            _ => worst?.cause,
        };
        if let Some((cause, because)) = self.isr_frozen(&stuck) {
            let text = format!(
                "{text} {} cannot be removed from the ISR because {because}. The write fails with \
                 REQUEST_TIMED_OUT after {timeout} ms.",
                if stuck.len() == 1 { "It" } else { "They" }
            );
            return Some(Verdict::times_out(cause, text));
        }
        let left = leader.isr.iter().filter(|id| stuck.iter().all(|it| it.id != **id)).count();
        if !stuck.is_empty() && left < leader.needed {
            let text = format!(
                "{text} The ISR shrinks to {left} of {} required replicas in about {}. This write times out, \
                 and later writes fail with NOT_ENOUGH_REPLICAS.",
                leader.needed,
                Elapsed(worst?.leaves_ms)
            );
            return Some(Verdict::times_out(cause, text));
        }
        if waits > timeout && self.query.acks != Acks::None {
            let routine =
                stuck.iter().all(|it| it.cause == Cause::FollowerSilent && timeout <= MIN_FAILOVER_MS);
            let cause = if routine && waits <= DEFAULT_TIMEOUT_MS { Cause::DeadlineTooShort } else { cause };
            let text = format!(
                "{text} The write needs about {waits} ms, but its timeout is {timeout} ms. It fails with \
                 REQUEST_TIMED_OUT, although the record is committed later."
            );
            return Some(Verdict::times_out(cause, text));
        }
        let how = match worst {
            None => "The write succeeds after those queued before it".to_owned(),
            Some(_) if stuck.is_empty() => "The write succeeds once the record is replicated".to_owned(),
            Some(_) => format!("The ISR shrinks, and the write succeeds with the other {left}"),
        };
        Some(Verdict::accepted(cause, Some(waits), format!("{text} {how}, in about {waits} ms.")))
    }

    /// Returns why the stuck replicas stay in the ISR, if they do.
    fn isr_frozen(&self, stuck: &[&LaggingReplica]) -> Option<(Cause, String)> {
        if !stuck.is_empty() && !self.has_quorum() {
            return Some((Cause::IsrFrozen, format!("only {}", self.quorum())));
        }
        // The controller removes a silent broker without a request from the leader.
        let needs_leader = stuck.iter().any(|it| it.cause != Cause::FollowerSilent);
        let leader = self.partition?.leader?;
        let removed =
            stuck.iter().any(|it| self.partition.is_some_and(|newest| !newest.isr.contains(&it.id)));
        if let Some(ms) = self.stale_metadata_ms(leader).filter(|_| removed) {
            return Some((
                Cause::MetadataStale,
                format!("the leader, broker {leader}, has received no metadata for {ms} ms"),
            ));
        }
        let waits = self.stuck_isr_change().filter(|_| needs_leader)?.waits_ms;
        Some((
            Cause::IsrChangeStuck,
            format!("the leader's ISR change has had no response from the controller for {waits} ms"),
        ))
    }

    fn replica_of(&self, broker: BrokerId) -> Option<&ReplicaDiagnostics> {
        self.brokers.get(&broker)?.replica.as_ref()
    }

    pub(crate) fn lagging_replica(
        &self,
        leader: &ReplicaDiagnostics,
        member: &FollowerDiagnostics,
    ) -> Option<LaggingReplica> {
        let fetching = self.replica_of(member.id).and_then(|replica| replica.fetching.as_ref());
        let stream = member.stream.filter(|it| it.open);
        let append = fetching.map_or(0, |it| it.append_ms);
        let lags = member.log_end < leader.log_end;
        let late = lags && member.caught_up_ms_ago.is_none_or(|ms| ms >= STOPPED_MS);
        let unable = self.unable_to_fetch(member.id);
        if unable.is_none()
            && stream.is_some_and(|it| it.turn_ms < SLOW_MS)
            && append < SLOW_APPEND_MS
            && !late
        {
            return None;
        }
        let fetches = unable.is_none() && fetching.is_some_and(|it| !it.stopped);
        let (cause, why) = unable.unwrap_or_else(|| why(member, leader, fetching));
        let moves = match cause {
            Cause::FollowerDiskSlow => true,
            Cause::FollowerSlow => fetches && stream.is_some_and(is_progressing),
            _ => false,
        };
        let caught_up = if lags { member.caught_up_ms_ago.unwrap_or(leader.lag_limit_ms) } else { 0 };
        // The leader checks every half lag time, which adds a quarter on average.
        let by_leader = leader.lag_limit_ms.saturating_sub(caught_up) + leader.lag_limit_ms / 4;
        let session = match cause {
            Cause::FollowerSilent => self.liveness(member.id),
            _ => self.missed_heartbeats(member.id),
        };
        Some(LaggingReplica {
            id: member.id,
            cause,
            why,
            acknowledges_ms: moves.then_some(stream.map_or(0, |it| it.turn_ms).max(append)),
            leaves_ms: session
                .and_then(|it| it.session_left_ms)
                .map_or(by_leader, |left| left.min(by_leader)),
        })
    }

    /// Finds the causes that the fetch stream does not show, because all partitions share it.
    fn unable_to_fetch(&self, broker: BrokerId) -> Option<(Cause, String)> {
        if !self.brokers.contains_key(&broker) {
            return Some((Cause::FollowerSilent, "is not responding".to_owned()));
        }
        let replica = self.replica_of(broker);
        if let Some(ReplicaDiagnostics { role: Role::Offline, offline_because: Some(why), .. }) = replica {
            return Some((Cause::FollowerSlow, format!("is not fetching because its log is offline: {why}")));
        }
        let is_behind = replica.and_then(|it| it.log_end) < self.leader().and_then(|it| it.log_end);
        if let Some(why) = self.shortage(broker).filter(|_| is_behind) {
            return Some((Cause::DiskFull, format!("cannot append: {why}")));
        }
        let ms = self.stale_metadata_ms(broker)?;
        (replica.and_then(|it| it.leader_epoch) < Some(self.partition?.leader_epoch)).then(|| {
            (
                Cause::MetadataStale,
                format!("does not know the leader: it has received no metadata for {ms} ms"),
            )
        })
    }

    pub(crate) fn silent(&self, broker: BrokerId) -> String {
        let last_contact = self.liveness(broker).and_then(|liveness| liveness.heard_ms_ago);
        let last_contact =
            last_contact.map_or_else(String::new, |ms| format!(" (last heartbeat {} ago)", Elapsed(ms)));
        format!("is not responding{last_contact}: it is down, paused or unreachable")
    }

    /// Describes why a replica is outside the ISR and when it last caught up.
    pub(crate) fn out_of_sync(
        &self,
        leader: &ReplicaDiagnostics,
        follower: &FollowerDiagnostics,
    ) -> (Cause, String) {
        let id = follower.id;
        let since = follower.caught_up_ms_ago.map_or_else(
            || "not caught up in this leader epoch".to_owned(),
            |ms| format!("last caught up {} ago", Elapsed(ms)),
        );
        let (cause, why) = self.unable_to_fetch(id).unwrap_or_else(|| {
            if self.liveness(id).is_some_and(|liveness| liveness.fenced) {
                return match self.missed_heartbeats(id) {
                    Some(_) => (
                        Cause::HeartbeatsLost,
                        "is fenced because its heartbeats do not reach the controller".to_owned(),
                    ),
                    None => (Cause::FollowerSlow, "is fenced by the controller".to_owned()),
                };
            }
            if self.stuck_isr_change().is_some_and(|change| change.wanted.contains(&id)) {
                let text =
                    "cannot rejoin because the leader's ISR change gets no response from the controller";
                return (Cause::IsrChangeStuck, text.to_owned());
            }
            why(follower, leader, self.replica_of(id).and_then(|replica| replica.fetching.as_ref()))
        });
        (cause, format!("{why} ({since})"))
    }
}

/// Whether the follower is in the maximal ISR, which includes proposed members (KIP-497).
fn is_awaited(leader: &ReplicaDiagnostics, follower: BrokerId) -> bool {
    leader.isr.contains(&follower)
        || leader.isr_change.as_ref().is_some_and(|it| it.wanted.contains(&follower))
}

/// A turn that is longer than the time since the last request has completed, so requests still arrive.
fn is_progressing(stream: StreamDiagnostics) -> bool {
    stream.open && (stream.turn_ms < STOPPED_MS || stream.turn_ms > stream.asked_ms_ago)
}

/// Determines why a running follower lags, from the state at both ends of its fetch stream.
fn why(
    member: &FollowerDiagnostics,
    leader: &ReplicaDiagnostics,
    fetching: Option<&Fetching>,
) -> (Cause, String) {
    let behind = match (leader.log_end, member.log_end) {
        (Some(leader), Some(own)) => format!("{} records behind", (leader.0 - own.0).max(0)),
        _ => "with an unknown log end".to_owned(),
    };
    let Some(fetching) = fetching else {
        return (Cause::FollowerSlow, format!("is not fetching, {behind}"));
    };
    if fetching.stopped {
        return (Cause::FollowerSlow, format!("has stopped fetching, {behind}"));
    }
    // This comes before the disk, because the last append may date from before the link failed.
    if let Some(way) = cut(member.stream, fetching) {
        let trouble = fetching.trouble.as_ref().map_or_else(String::new, |it| format!(" ({it})"));
        return (Cause::LinkCut, format!("cannot fetch: {way}{trouble}, {behind}"));
    }
    if fetching.append_ms >= SLOW_APPEND_MS {
        let text = format!("appends slowly, {} ms for the last fetch, {behind}", fetching.append_ms);
        return (Cause::FollowerDiskSlow, text);
    }
    let text = match member.stream.map_or(0, |it| it.turn_ms) {
        ..SLOW_MS => "is catching up".to_owned(),
        turn if fetching.unheard_ms.is_some() => {
            format!("has a slow link to the leader, {turn} ms from one fetch to the next")
        }
        turn => format!("takes {turn} ms from one fetch to the next"),
    };
    (Cause::FollowerSlow, format!("{text}, {behind}"))
}

/// Describes the direction in which the link is broken, if it is.
fn cut(stream: Option<StreamDiagnostics>, fetching: &Fetching) -> Option<&'static str> {
    let requested = fetching.asked_ms_ago?;
    // A stream that is open but never got a request has no turns either.
    let progressing =
        stream.is_some_and(|it| is_progressing(it) && it.asked_ms_ago <= requested + it.turn_ms + STOPPED_MS);
    let waits = fetching.unheard_ms.is_some() && requested >= STOPPED_MS && !progressing;
    if fetching.trouble.is_none() && !waits {
        return None;
    }
    if stream.is_none_or(|it| it.asked_ms_ago > requested + SAME_MS) {
        return Some("its requests do not reach the leader");
    }
    // The leader received a recent request. That shows the direction only once the follower has retried.
    Some(if fetching.unheard_ms.is_some_and(|first| first >= requested + SAME_MS) {
        "the leader's responses do not reach it, though its requests reach the leader"
    } else if fetching.trouble.is_some() {
        "it has just lost its connection to the leader"
    } else {
        "its link to the leader carries no traffic"
    })
}
