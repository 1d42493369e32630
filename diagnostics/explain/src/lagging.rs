//! Finds the followers that delay a write, why each of them lags, and how long the write waits for it.
//!
//! A follower fetches all partitions of one leader over a single *fetch stream*. The leader reports its end
//! of that stream as [`StreamDiagnostics`], and the follower reports its end as [`Fetching`]. Comparing the
//! two tells a cut link from a slow link or a slow disk. A *turn* is the time from one response to the
//! follower's next request.
//!
//! A Kafka client sees neither end. The functions that end in `_by_offsets` work from its samples of log end
//! offsets instead.

use minikafka_model::BrokerId;
use minikafka_report::{Elapsed, Fetching, FollowerDiagnostics, ReplicaDiagnostics, Role, StreamDiagnostics};

use crate::addresses::address_cause;
use crate::explanation::Cause;
use crate::view::{ClusterView, SLOW_APPEND_MS};

/// A follower whose next request takes longer than this is slow.
const SLOW_MS: u64 = 200;
/// A follower that has not fetched for this long is considered stopped.
const STOPPED_MS: u64 = 1000;
/// The time until a replica with a hung disk leaves the ISR. Its broker reports the disk in a heartbeat, and
/// another replica has to complete a probe write and report that too. This takes six heartbeats at most, at
/// the default interval.
const HUNG_REMOVAL_MS: u64 = 12_000;
/// Leader and follower are taken to report the same request if their ages for it differ by less than this.
const SAME_REQUEST_MS: u64 = 300;

/// A replica that writes wait for, and that does not acknowledge in time.
pub(crate) struct LaggingReplica {
    pub(crate) id: BrokerId,
    pub(crate) cause: Cause,
    /// The reason as part of a sentence, such as "is not responding".
    pub(crate) why: String,
    /// Whether it is in the maximal ISR, which includes proposed members. The leader needs the controller's
    /// approval to stop waiting for a member, but can give up on any other replica by itself.
    pub(crate) is_member: bool,
    /// Time until it acknowledges a new write, if it is still making progress.
    pub(crate) acknowledges_ms: Option<u64>,
    /// Time after which writes no longer wait for it, provided that the ISR can shrink.
    pub(crate) leaves_ms: u64,
    /// Whether the leader receives its fetch requests, while the responses get lost. Such a follower rejoins
    /// the ISR after each removal, because its fetch offset has reached a high watermark that no longer
    /// moves.
    pub(crate) rejoins: bool,
}

impl LaggingReplica {
    pub(crate) fn text(&self) -> String {
        let Self { id, why, .. } = self;
        if self.is_member {
            format!("Broker {id} is in the ISR but {why}.")
        } else {
            format!("Broker {id} is about to join the ISR, so writes wait for it, but it {why}.")
        }
    }
}

impl ClusterView<'_> {
    pub(crate) fn replica_of(&self, broker: BrokerId) -> Option<&ReplicaDiagnostics> {
        self.brokers.get(&broker)?.replica.as_ref()
    }

    /// The state of a follower's fetcher. If the follower is still in an older leader epoch, its state
    /// describes the link to the former leader, so the default state is returned instead.
    fn fetching_of(&self, broker: BrokerId) -> Option<Fetching> {
        let replica = self.replica_of(broker)?;
        let is_behind = replica.leader_epoch < self.leader().and_then(|leader| leader.leader_epoch);
        replica
            .fetching
            .as_ref()
            .map(|fetching| if is_behind { Fetching::default() } else { fetching.clone() })
    }

    /// Says why and for how long a follower delays a new write, or returns `None` if it keeps up.
    pub(crate) fn lagging_replica(
        &self,
        leader: &ReplicaDiagnostics,
        member: &FollowerDiagnostics,
    ) -> Option<LaggingReplica> {
        if self.client.is_some() {
            return self.lagging_by_offsets(leader, member);
        }

        let fetching = self.fetching_of(member.id);
        let fetching = fetching.as_ref();
        let stream = member.stream.filter(|it| it.open);
        let append_ms = fetching.map_or(0, |it| it.append_ms);
        let fetch_ms = stream.map_or(0, |it| it.turn_ms).max(append_ms);
        let acknowledges_ms = time_to_fetch_write_ms(member, fetch_ms).max(backlog_ms(member));
        let lags = member.log_end < leader.log_end;
        let obstacle = self.unable_to_fetch(member.id);
        let is_fetching = obstacle.is_none() && fetching.is_some_and(|it| !it.stopped);
        // A follower whose responses get lost keeps opening new streams. Each of them looks healthy to the
        // leader, so only the follower's end shows the fault.
        let loses_responses =
            fetching.and_then(|it| link_failure(member.stream, it)) == Some(LinkFailure::Responses);

        let has_responded = self.brokers.contains_key(&member.id);
        // The follower opens the connection to its leader. So it can fetch even if nobody can connect to its
        // own address.
        let is_only_unreachable = !has_responded && self.address_fault(member.id, member.id).is_some();
        let can_fetch = obstacle.is_none() || is_only_unreachable;
        let is_quick =
            !loses_responses && stream.is_some() && append_ms < SLOW_APPEND_MS && acknowledges_ms < SLOW_MS;
        let is_late = lags && member.caught_up_ms_ago.is_none_or(|ms| ms >= STOPPED_MS);
        // A follower can learn before its leader that a reassignment has removed it.
        let has_dropped_replica = lags && has_responded && fetching.is_none();
        if can_fetch && is_quick && !is_late && !has_dropped_replica {
            return None;
        }

        let (cause, why) = obstacle.unwrap_or_else(|| lag_reason(member, leader, fetching));
        // A follower that has every record but no stream has probably just started, or the topic is new. Its
        // stream normally opens at once. If it does not, `lag_reason` reports a cut link to a later query.
        if is_fetching && stream.is_none() && !lags && cause == Cause::FollowerSlow {
            return None;
        }

        let stream_advances = match cause {
            Cause::FollowerDiskSlow => true,
            Cause::FollowerSlow => is_fetching && stream.is_some_and(is_progressing),
            _ => false,
        };
        let fenced_ms = self.until_fenced_ms(member.id, cause);
        let will_acknowledge =
            stream_advances && !(lags && is_starved(member, fetch_ms)) && acknowledges_ms < fenced_ms;

        // The lag that already counts towards `replica.lag.time.max.ms`. For a follower that keeps fetching
        // it is 0, because the time at which that follower was last caught up keeps moving forward.
        let lag_ms = if lags && !will_acknowledge {
            member.caught_up_ms_ago.unwrap_or(leader.lag_limit_ms)
        } else {
            0
        };
        let leaves_ms = match cause {
            // The follower reports the failed append in its next fetch, so the leader need not wait for the
            // lag limit.
            Cause::DiskFull if leader.isr.len() > leader.needed => STOPPED_MS + acknowledges_ms,
            Cause::DiskHung => HUNG_REMOVAL_MS,
            _ => removal_ms(leader, lag_ms).min(fenced_ms),
        };
        Some(LaggingReplica {
            id: member.id,
            cause,
            why,
            is_member: is_member(leader, member.id),
            acknowledges_ms: will_acknowledge.then_some(acknowledges_ms),
            rejoins: loses_responses && cause == Cause::LinkCut,
            leaves_ms,
        })
    }

    /// The time until the controller fences a follower that lags for this `cause`, or `u64::MAX` if it will
    /// not.
    fn until_fenced_ms(&self, follower: BrokerId, cause: Cause) -> u64 {
        let session = match cause {
            Cause::FollowerSilent => self.liveness(follower),
            _ => self.missed_heartbeats(follower),
        };
        match session {
            Some(session) if self.has_quorum() => session.session_left_ms.unwrap_or(0),
            _ => u64::MAX,
        }
    }

    /// Whether a follower outside the ISR copies without a throttle, and does not fall behind.
    pub(crate) fn catches_up_unhindered(&self, id: BrokerId) -> bool {
        let Some(leader) = self.leader() else { return false };
        let Some(follower) = leader.followers.iter().find(|follower| follower.id == id) else { return false };
        let is_hindered = follower.throttle.is_some() || follower.describe_growing_lag().is_some();
        if is_hindered || leader.isr.contains(&id) {
            return false;
        }

        if self.client.is_some() {
            return follower.trend.is_none_or(|trend| trend.to < trend.from);
        }
        let is_fetching =
            self.unable_to_fetch(id).is_none() && self.fetching_of(id).is_some_and(|it| !it.stopped);
        let is_stalled = follower.reported_ms_ago.is_some()
            && follower.stream.is_none_or(|it| !is_progressing(it) || is_starved(follower, it.turn_ms));
        is_fetching && !is_stalled
    }

    /// Like [`Self::lagging_replica`], from what a client sees. A client sees no fetch stream. It sees only
    /// whether the follower is down, or has lacked a record for a while.
    fn lagging_by_offsets(
        &self,
        leader: &ReplicaDiagnostics,
        member: &FollowerDiagnostics,
    ) -> Option<LaggingReplica> {
        let session = self.liveness(member.id);
        let (cause, why) = match (session, member.caught_up_ms_ago) {
            (Some(_), _) => (Cause::FollowerSilent, "is not responding".to_owned()),
            (None, Some(ms)) => (
                Cause::FollowerSlow,
                format!("has lagged for at least {}, {}", Elapsed(ms), describe_lag(member, leader)),
            ),
            (None, None) => return None,
        };
        let removed_ms = removal_ms(leader, member.caught_up_ms_ago.unwrap_or(0));
        let leaves_ms = session.and_then(|it| it.session_left_ms).map_or(removed_ms, |ms| ms.min(removed_ms));
        Some(LaggingReplica {
            id: member.id,
            cause,
            why,
            is_member: true,
            acknowledges_ms: None,
            leaves_ms,
            rejoins: false,
        })
    }

    /// Like [`Self::out_of_sync`], from what a client sees.
    fn out_of_sync_by_offsets(
        &self,
        leader: &ReplicaDiagnostics,
        follower: &FollowerDiagnostics,
    ) -> (Cause, String) {
        if let Some(session) = self.liveness(follower.id) {
            return (
                Cause::FollowerSilent,
                if session.fenced { "is offline" } else { "is not responding" }.to_owned(),
            );
        }
        let throttle =
            follower.throttle.as_ref().map_or_else(String::new, |it| format!(" under the throttle {it}"));
        let why = match follower.trend {
            _ if follower.log_end.is_none() => {
                return (Cause::ReplicaOutOfSync, "has not given its log end".to_owned());
            }
            _ if let Some(growth) = follower.describe_growing_lag() => growth,
            Some(trend) if trend.to < trend.from => {
                format!("is catching up{throttle}, {}", describe_lag(follower, leader))
            }
            _ => format!("is {}{throttle}", describe_lag(follower, leader)),
        };
        (Cause::FollowerSlow, why)
    }

    /// Returns why a broker cannot fetch this partition at all. The fetch stream does not show these causes,
    /// because all partitions share it.
    fn unable_to_fetch(&self, broker: BrokerId) -> Option<(Cause, String)> {
        if !self.brokers.contains_key(&broker) {
            return Some(match self.address_fault(broker, broker) {
                Some(fault) => (address_cause(fault), format!("cannot be reached: {}", fault.text)),
                None => (Cause::FollowerSilent, "is not responding".to_owned()),
            });
        }
        if let Some(reason) = self.hung_replica(broker) {
            return Some((Cause::DiskHung, format!("has a hung disk: {reason}")));
        }

        let replica = self.replica_of(broker);
        let has_fetch_error =
            replica.and_then(|it| it.fetching.as_ref()).is_some_and(|it| it.trouble.is_some());
        if has_fetch_error
            && let Some(fault) = self.partition.and_then(|it| self.address_fault(broker, it.leader?))
        {
            return Some((address_cause(fault), format!("cannot fetch: {}", fault.text)));
        }
        if let Some(ReplicaDiagnostics { role: Role::Offline, offline_because: Some(why), .. }) = replica {
            return Some((Cause::FollowerSlow, format!("is not fetching because its log is offline: {why}")));
        }
        if let Some(why) = self.shortage(broker) {
            return Some((Cause::DiskFull, format!("cannot append: {why}")));
        }

        // The leader rejects fetches from a different leader epoch. If no controller responds, neither broker
        // can get the metadata that would end the mismatch.
        let epoch = replica.and_then(|it| it.leader_epoch);
        if self.responding_voters == 0
            && let Some(own) = epoch
            && let Some(leaders) = self.leader().and_then(|it| it.leader_epoch)
            && leaders != own
        {
            let text = format!("cannot fetch: it is in leader epoch {own}, and the leader in {leaders}");
            return Some((Cause::MetadataStale, text));
        }

        let stale_ms = self.stale_metadata_ms(broker)?;
        if epoch >= Some(self.partition?.leader_epoch) {
            return None;
        }
        let text = format!("does not know the leader: it has received no metadata for {}", Elapsed(stale_ms));
        Some((Cause::MetadataStale, text))
    }

    /// Describes a broker that has not responded, as the rest of a sentence that begins with its name.
    pub(crate) fn describe_silence(&self, broker: BrokerId) -> String {
        if self.client.is_some() && self.liveness(broker).is_some_and(|it| it.fenced) {
            return "is offline: it has stopped, or has lost contact with the controller".to_owned();
        }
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
        if self.client.is_some() {
            return self.out_of_sync_by_offsets(leader, follower);
        }
        let id = follower.id;
        let is_fenced = self.liveness(id).is_some_and(|liveness| liveness.fenced);
        if let Some(ms) = follower.held_for_ms
            && !is_fenced
        {
            let hold = format!(
                "is held out as a straggler, because a write waited longer than minikafka.replica.straggler.ms \
                 for it. It may return in {}, or when the ISR needs it",
                Elapsed(ms)
            );
            return match self.lagging_replica(leader, follower) {
                Some(lagging) => (lagging.cause, format!("{}. It {hold}", lagging.why)),
                None => (Cause::FollowerSlow, hold),
            };
        }

        let mut since = follower.caught_up_ms_ago.map_or_else(
            || "not caught up in this leader epoch".to_owned(),
            |ms| format!("last caught up {} ago", Elapsed(ms)),
        );
        if follower.was_held {
            since += "; minikafka.replica.straggler.ms took it out of the ISR";
        }
        let (cause, why) = self.unable_to_fetch(id).unwrap_or_else(|| {
            if is_fenced {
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
            lag_reason(follower, leader, self.fetching_of(id).as_ref())
        });
        (cause, format!("{why} ({since})"))
    }
}

/// Estimates the time until a follower has a new write, if one fetch takes `fetch_ms`.
///
/// The follower first needs the fetches for its backlog, or has to finish the response under way, and then
/// one more fetch for the write. If other partitions in sync fill `queued` responses before this one is
/// served again, each of these fetches takes `1 + queued` turns.
fn time_to_fetch_write_ms(follower: &FollowerDiagnostics, fetch_ms: u64) -> u64 {
    let pace = follower.pace;
    let queued = pace.queued_in_sync_responses.unwrap_or(pace.queued_responses);
    if pace.max_in_flight > 1 {
        // Each turn completes `max_in_flight` fetches, and the write's own fetch takes a whole turn.
        let earlier = follower.fetches_behind.saturating_mul(1 + queued).saturating_add(queued);
        let turn_us = pace.mean_fetch_us.max(fetch_ms * 1000);
        return fetch_ms + earlier.saturating_mul(turn_us) / pace.max_in_flight / 1000;
    }
    let earlier_ms = match follower.fetches_behind {
        0 if !pace.awaits_request => 0,
        0 | 1 => fetch_ms,
        fetches => fetches.saturating_mul(pace.mean_fetch_us.max(fetch_ms * 1000)) / 1000,
    };
    (earlier_ms + fetch_ms).saturating_mul(1 + queued)
}

/// A second estimate of the time for the backlog, which assumes that each fetch takes as long as the current
/// one has taken so far. The stream's mean pace covers all its partitions, so it can hide a single slow one.
fn backlog_ms(follower: &FollowerDiagnostics) -> u64 {
    // The current fetch began when the follower last reported its log end. Ignore a report from before the
    // follower fell behind: it is old only because the partition was idle.
    let current_ms = follower.reported_ms_ago.filter(|ms| Some(*ms) < follower.caught_up_ms_ago).unwrap_or(0);
    follower.fetches_behind.saturating_sub(1).saturating_mul(current_ms) / follower.pace.max_in_flight.max(1)
}

/// Whether a lagging follower has made no progress in this partition for more than two rounds of its fetch
/// stream. That happens on a working stream if a throttle keeps the partition out of the responses.
fn is_starved(follower: &FollowerDiagnostics, fetch_ms: u64) -> bool {
    // The latest fetch may have been a short one that left the backlogs out.
    let fetch_ms = fetch_ms.max(follower.pace.mean_fetch_us / 1000);
    let limit = STOPPED_MS + 2 * fetch_ms * (1 + follower.pace.queued_responses);
    let has_not_reported = follower.reported_ms_ago.map_or(follower.log_end.is_none(), |ms| ms > limit);
    has_not_reported && follower.caught_up_ms_ago.is_none_or(|ms| ms > limit)
}

/// The time until the leader finds that a lag of `lag_ms` has grown beyond `replica.lag.time.max.ms`.
///
/// The leader checks twice per limit. With a limit of 30 s, a lag of 10 s and the next check in 8 s, the
/// limit is reached in 20 s, and the check in 23 s finds that.
fn removal_ms(leader: &ReplicaDiagnostics, lag_ms: u64) -> u64 {
    let due_ms = leader.lag_limit_ms.saturating_sub(lag_ms);
    let interval = (leader.lag_limit_ms / 2).max(1);
    match leader.isr_check_in_ms {
        Some(first) if first > due_ms => first,
        Some(first) => due_ms.saturating_add(interval - (due_ms - first) % interval),
        None => due_ms.saturating_add(interval),
    }
}

/// Whether a new write with `acks=all` waits for the follower.
pub(crate) fn is_awaited(leader: &ReplicaDiagnostics, follower: &FollowerDiagnostics) -> bool {
    let is_close = follower.caught_up_ms_ago.is_some_and(|ms| ms <= leader.lag_limit_ms);
    is_member(leader, follower.id) || (follower.joining && is_close)
}

/// Whether the follower is in the maximal ISR, which includes proposed members (KIP-497).
fn is_member(leader: &ReplicaDiagnostics, follower: BrokerId) -> bool {
    leader.isr.contains(&follower)
        || leader.isr_change.as_ref().is_some_and(|it| it.wanted.contains(&follower))
}

/// Whether requests still arrive on the stream.
///
/// `turn_ms` is the duration of the last completed turn, or of the current one if that is longer already. The
/// current turn cannot exceed the time since the last request. So a long turn that does exceed it has
/// completed, which shows a follower that is slow but not stuck.
fn is_progressing(stream: StreamDiagnostics) -> bool {
    stream.open && (stream.turn_ms < STOPPED_MS || stream.turn_ms > stream.asked_ms_ago)
}

/// Formats a follower's lag, as in `120 records behind (3 fetches)`.
fn describe_lag(member: &FollowerDiagnostics, leader: &ReplicaDiagnostics) -> String {
    match (leader.log_end, member.log_end) {
        (Some(leader), Some(own)) => match (leader.0 - own.0).max(0) {
            1 => "1 record behind".to_owned(),
            records if member.fetches_behind > 1 => {
                format!("{records} records behind ({} fetches)", member.fetches_behind)
            }
            records => format!("{records} records behind"),
        },
        _ => "with an unknown log end".to_owned(),
    }
}

/// Determines why a running follower lags, from the state at both ends of its fetch stream.
fn lag_reason(
    member: &FollowerDiagnostics,
    leader: &ReplicaDiagnostics,
    fetching: Option<&Fetching>,
) -> (Cause, String) {
    let behind = describe_lag(member, leader);
    let Some(fetching) = fetching else {
        return (Cause::FollowerSlow, format!("is not fetching, {behind}"));
    };
    if fetching.stopped {
        return (Cause::FollowerSlow, format!("has stopped fetching, {behind}"));
    }

    if let Some(waited_ms) = fetching.unheard_ms
        && fetching.response_under_way
        && waited_ms >= STOPPED_MS
    {
        let text = format!("has a slow link to the leader, {} so far for one fetch", Elapsed(waited_ms));
        return (Cause::FollowerSlow, format!("{text}, {behind}"));
    }
    // This comes before the disk, because the last append may date from before the link failed.
    if let Some(way) = link_failure(member.stream, fetching).map(LinkFailure::describe) {
        let trouble = fetching.trouble.as_ref().map_or_else(String::new, |it| format!(" ({it})"));
        return (Cause::LinkCut, format!("cannot fetch: {way}{trouble}, {behind}"));
    }

    if fetching.append_ms >= SLOW_APPEND_MS {
        let text = format!("appends slowly, {} for the last fetch, {behind}", Elapsed(fetching.append_ms));
        let queue = match member.pace.max_in_flight {
            0 | 1 => String::new(),
            count => format!(
                ", and up to {count} fetches queue for its disk (minikafka.replica.fetch.max.in.flight)"
            ),
        };
        return (Cause::FollowerDiskSlow, text + &queue);
    }

    (Cause::FollowerSlow, describe_pace(member, leader, fetching))
}

/// Describes the progress of a follower whose link and disk show no fault.
fn describe_pace(member: &FollowerDiagnostics, leader: &ReplicaDiagnostics, fetching: &Fetching) -> String {
    let behind = describe_lag(member, leader);
    let turn_ms = member.stream.map_or(0, |stream| stream.turn_ms);
    if turn_ms >= SLOW_MS {
        let turn = Elapsed(turn_ms);
        return if fetching.unheard_ms.is_some() {
            format!("has a slow link to the leader, {turn} from one fetch to the next, {behind}")
        } else {
            format!("takes {turn} from one fetch to the next, {behind}")
        };
    }

    if let Some(growth) = member.describe_growing_lag() {
        return growth;
    }
    if member.log_end >= leader.log_end {
        return if member.stream.is_some_and(|stream| stream.open) {
            format!("takes {} for a fetch, and has every record", Elapsed(turn_ms))
        } else {
            "is still connecting to the leader, and has every record".to_owned()
        };
    }

    let progress = if is_starved(member, turn_ms) {
        "is connected but does not advance in this partition"
    } else if member.trend.is_some_and(|trend| trend.to < trend.from) {
        "is catching up"
    } else {
        "is fetching"
    };
    let throttle =
        member.throttle.as_ref().map_or_else(String::new, |it| format!(" under the throttle {it}"));
    format!("{progress}{throttle}, {behind}")
}

/// How a follower's link to its leader is broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LinkFailure {
    /// The follower's requests do not reach the leader.
    Requests,
    /// The requests arrive, but the responses do not.
    Responses,
    /// The connection has failed, and the broken direction is not known yet.
    JustLost,
    /// Nothing arrives, without an error, and the broken direction is not known yet.
    Silent,
}

impl LinkFailure {
    fn describe(self) -> &'static str {
        match self {
            LinkFailure::Requests => "its requests do not reach the leader",
            LinkFailure::Responses => {
                "the leader's responses do not reach it, though its requests reach the leader"
            }
            LinkFailure::JustLost => "it has just lost its connection to the leader",
            LinkFailure::Silent => "its link to the leader carries no traffic",
        }
    }
}

/// Compares the leader's end of a fetch stream with the follower's. Returns `None` if the link works.
fn link_failure(stream: Option<StreamDiagnostics>, fetching: &Fetching) -> Option<LinkFailure> {
    let requested_ms_ago = fetching.asked_ms_ago?;
    // A stream that never got a request has a `turn_ms` of 0, and so seems to progress. Therefore the last
    // request that the leader has seen must also be recent, compared with the last that the follower has
    // sent.
    let progressing = stream.is_some_and(|it| {
        is_progressing(it) && it.asked_ms_ago <= requested_ms_ago + it.turn_ms + STOPPED_MS
    });
    let is_unanswered = fetching.unheard_ms.is_some() && requested_ms_ago >= STOPPED_MS && !progressing;
    if fetching.trouble.is_none() && !is_unanswered {
        return None;
    }
    if stream.is_none_or(|it| it.asked_ms_ago > requested_ms_ago + SAME_REQUEST_MS) {
        return Some(LinkFailure::Requests);
    }
    // The leader has received the follower's latest request. If that was a retry of an earlier unanswered
    // one, the requests get through and the responses do not. Before a retry, the direction is unknown.
    Some(if fetching.unheard_ms.is_some_and(|first| first >= requested_ms_ago + SAME_REQUEST_MS) {
        LinkFailure::Responses
    } else if fetching.trouble.is_some() {
        LinkFailure::JustLost
    } else {
        LinkFailure::Silent
    })
}
