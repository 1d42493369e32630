//! The broker lifecycle: registration, heartbeats, unfencing and controlled shutdown (KIP-631).
//!
//! A starting broker registers with the active controller and receives a broker epoch. It then renews its
//! session with heartbeats, which also carry its requests to be unfenced and to shut down. This state machine
//! decides what to send and when. The runtime sends it, and passes the responses back.
//!
//! It also guards against a frozen process. While a broker is frozen for longer than its session, another
//! process can register with the same id. `BrokerLifecycle::responds_until` gives the deadline after which
//! the broker must delay its responses to clients, until it has tried to find out whether it was replaced.

use std::time::Duration;

use minikafka_model::{BrokerEpoch, ErrorCode, MetadataOffset, Mono, seeded_bug};

use crate::seeded::SeededBug;

/// Timers of the broker lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LifecycleConfig {
    /// `broker.heartbeat.interval.ms`, also the time between registration attempts.
    pub heartbeat_interval: Duration,
    /// `broker.session.timeout.ms`. A shutdown proceeds if no controller responds for this long.
    pub session_timeout: Duration,
    /// `initial.broker.registration.timeout.ms`.
    pub registration_timeout: Duration,
    /// The longest that a controlled shutdown may take.
    pub shutdown_timeout: Duration,
}

impl Default for LifecycleConfig {
    /// Kafka's defaults.
    fn default() -> LifecycleConfig {
        LifecycleConfig {
            heartbeat_interval: Duration::from_secs(2),
            session_timeout: Duration::from_secs(9),
            registration_timeout: Duration::from_secs(60),
            shutdown_timeout: Duration::from_secs(300),
        }
    }
}

/// The heartbeat interval during controlled shutdown.
const SHUTDOWN_HEARTBEAT: Duration = Duration::from_millis(50);
/// The backoff after a heartbeat that reached no active controller.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The minimum timeout of a heartbeat request.
const MIN_HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(200);

/// A broker heartbeat request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heartbeat {
    pub broker_epoch: BrokerEpoch,
    /// How far the broker has applied the metadata log.
    pub metadata_offset: Option<MetadataOffset>,
    /// Whether the broker asks to stay fenced, because it is not ready to serve yet.
    pub want_fence: bool,
    /// The broker requests a controlled shutdown.
    pub want_shut_down: bool,
}

/// The active controller's heartbeat response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeartbeatResponse {
    /// The broker has applied its own registration.
    pub caught_up: bool,
    /// The broker is fenced.
    pub fenced: bool,
    /// The broker may shut down.
    pub should_shut_down: bool,
}

/// This broker's registration in the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnRegistration {
    /// The epoch of the registration.
    pub broker_epoch: BrokerEpoch,
    /// Whether it is fenced.
    pub fenced: bool,
}

/// Another process has registered with this broker's id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "another process has registered with this node.id (broker epoch {successor}; this one had {own}), so this \
     one exits. Its logs are kept, but lack what the other has written since. Starting it again in the other's place \
     loses those records, unless another in-sync replica has them"
)]
pub struct Replaced {
    own: BrokerEpoch,
    successor: BrokerEpoch,
}

/// The reason why a shutdown can proceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShutDown {
    /// The controller moved all leaderships and approved the shutdown.
    Granted,
    /// The broker never registered, so it has nothing to hand over.
    NotRegistered,
    /// No controller responded within a session timeout, so leadership was not transferred.
    NoController,
    /// The shutdown timeout expired.
    TimedOut,
}

/// An action or notification for the runtime.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LifecycleEffect {
    /// Send a registration and pass the response and attempt number to [`BrokerLifecycle::registered`].
    Register { attempt: u64 },
    /// Send a heartbeat and pass the response to [`BrokerLifecycle::handle_heartbeat_response`]. At most one
    /// is in flight.
    SendHeartbeat(Heartbeat),
    /// The applied metadata contains this incarnation's registration, so replicas may now take their roles
    /// (see [`BrokerLifecycle::sees_itself`]). Emitted once.
    SeesItself,
    /// The registration was accepted.
    Registered { broker_epoch: BrokerEpoch },
    /// An attempt failed; the next follows after the heartbeat interval.
    RegistrationFailed {
        attempt: u64,
        /// The error code, or `None` if no controller responded.
        code: Option<ErrorCode>,
    },
    /// Registration timed out and the process must exit.
    GiveUp {
        /// The error code of the last response.
        last: Option<ErrorCode>,
    },
    /// A heartbeat was refused.
    HeartbeatRefused { code: ErrorCode },
    /// The controller has unfenced this broker.
    Unfenced,
    /// The controller has fenced this broker.
    Fenced,
    /// The process may exit now.
    ShutDownNow(ShutDown),
}

/// The broker lifecycle state machine, like Kafka's `BrokerLifecycleManager`.
#[derive(Debug)]
pub struct BrokerLifecycle {
    config: LifecycleConfig,
    /// The time from which the registration timeout counts.
    registering_since: Mono,
    phase: Phase,
    /// The number of registration requests sent so far.
    attempt: u64,
    /// Whether the latest of them waits for its response.
    registration_in_flight: bool,
    /// The last error code with which a controller refused the registration.
    last_registration_error: Option<ErrorCode>,
    /// How far the broker has applied the metadata.
    metadata_offset: Option<MetadataOffset>,
    /// The registration of this broker id in that metadata. It may be an earlier incarnation's.
    registration: Option<OwnRegistration>,
    /// Whether the broker can serve, and so wants to be unfenced.
    ready: bool,
    /// Whether the controller last reported the broker as fenced or unregistered. A broker starts fenced.
    fenced: bool,
    /// Whether a heartbeat waits for its response. No other is sent meanwhile.
    heartbeat_in_flight: bool,
    /// Whether the state changed while a heartbeat was in flight, so that the next must follow at once.
    needs_another_heartbeat: bool,
    /// When the next registration attempt or heartbeat is due.
    next_send_at: Mono,
    /// Set once a controlled shutdown has been requested.
    stopping: Option<Stopping>,
    /// The broker epoch of this process. It outlasts [`Phase::Registered`], because a broker serves for a
    /// moment after its lifecycle has ended.
    registered_as: Option<BrokerEpoch>,
    /// When the latest heartbeat was sent.
    last_heartbeat: Mono,
    /// See [`BrokerLifecycle::responds_until`].
    responds_until: Mono,
    bug: Option<SeededBug>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// No registration has been accepted yet.
    Registering,
    /// The broker sends heartbeats with this epoch.
    Registered(BrokerEpoch),
    /// The broker has given up registering, or may shut down. It sends nothing more.
    Ended,
}

/// A controlled shutdown in progress.
#[derive(Debug, Clone, Copy)]
struct Stopping {
    /// When it was requested.
    since: Mono,
    /// When a heartbeat last succeeded, or `since` if none has yet.
    last_response: Mono,
}

impl BrokerLifecycle {
    /// Creates the state of a starting broker. Call [`BrokerLifecycle::tick`] immediately.
    pub fn new(config: LifecycleConfig, now: Mono) -> BrokerLifecycle {
        BrokerLifecycle {
            config,
            registering_since: now,
            phase: Phase::Registering,
            attempt: 0,
            registration_in_flight: false,
            last_registration_error: None,
            metadata_offset: None,
            registration: None,
            ready: false,
            fenced: true,
            heartbeat_in_flight: false,
            needs_another_heartbeat: false,
            next_send_at: now,
            stopping: None,
            registered_as: None,
            last_heartbeat: now,
            responds_until: now,
            bug: None,
        }
    }

    /// Enables a seeded bug. It has no effect without the `seeded-bugs` feature.
    pub fn seed_bug(&mut self, bug: SeededBug) {
        self.bug = Some(bug);
    }

    /// The time until which the broker may respond to clients. Later responses must wait.
    ///
    /// Each heartbeat moves this deadline ahead, so a running broker does not reach it. A process that is
    /// frozen until its session ends does, and another process may then have registered with its id. Without
    /// the deadline, the old process would wake up and acknowledge the writes that arrived during the freeze,
    /// before it could learn that it was replaced.
    ///
    /// Responses resume after the next heartbeat even if no controller responds to it, because a leader must
    /// keep serving while the controllers are down.
    pub fn responds_until(&self) -> Mono {
        seeded_bug!(self.bug, RespondsAfterFreeze => return Mono(u64::MAX));
        self.responds_until
    }

    /// How long the heartbeat in flight may take. That is long enough to find another controller, and short
    /// enough to retry within the session.
    pub fn heartbeat_timeout(&self) -> Duration {
        let mut timeout = self.config.session_timeout / 2;

        // A failed heartbeat also extends `responds_until`. So time out within three quarters of the time
        // that is left until then, or an unreachable controller would delay the responses to clients. If no
        // time is left, those responses are delayed already.
        let until_responses_wait = self.responds_until.since(self.last_heartbeat);
        if !until_responses_wait.is_zero() {
            timeout = timeout.min(until_responses_wait * 3 / 4);
        }
        timeout.max(MIN_HEARTBEAT_TIMEOUT)
    }

    /// Extends `responds_until` from `awake_at`, a time at which the process is known to have been running.
    fn extend_responds_until(&mut self, awake_at: Mono) {
        let longest_gap = self.config.session_timeout.max(2 * self.config.heartbeat_interval);
        self.responds_until = self.responds_until.max(awake_at.after(longest_gap));
    }

    /// A controller runs a release that is too old. The registration timeout starts again, because a broker that
    /// exited would only be restarted, and could not say why it waits.
    pub fn controller_is_too_old(&mut self, now: Mono) {
        self.registering_since = now;
    }

    /// The epoch, once registered.
    pub fn broker_epoch(&self) -> Option<BrokerEpoch> {
        match self.phase {
            Phase::Registered(epoch) => Some(epoch),
            Phase::Registering | Phase::Ended => None,
        }
    }

    /// Whether the last heartbeat response reported this broker as fenced.
    pub fn fenced(&self) -> bool {
        self.fenced
    }

    /// Whether the applied metadata contains this incarnation's registration. Until then no replica takes a
    /// role, because older metadata describes a previous incarnation (KAFKA-10527).
    pub fn sees_itself(&self) -> bool {
        let Phase::Registered(epoch) = self.phase else { return false };
        self.registration.is_some_and(|registration| registration.broker_epoch == epoch)
    }

    /// Checks that `registered`, the epoch of this broker id in committed metadata, is not a later process's.
    /// Call it before the replicas act on that metadata. Otherwise:
    ///
    /// 1. Broker 1 freezes and is fenced. A replacement registers, and is elected.
    /// 2. The old process wakes up, reads that broker 1 leads, and acknowledges writes that nobody else has.
    ///
    /// STALE_BROKER_EPOCH in a heartbeat proves nothing: a deposed controller may not know this registration.
    /// Such a response therefore also carries the committed broker epoch. Pass that to this function too.
    ///
    /// # Errors
    /// Another process has replaced this one. The broker must exit without applying the metadata.
    pub fn check_not_replaced(&self, registered: Option<BrokerEpoch>) -> Result<(), Replaced> {
        seeded_bug!(self.bug, SuccessorIgnored => return Ok(()));
        match self.registered_as.zip(registered) {
            Some((own, successor)) if successor > own => Err(Replaced { own, successor }),
            _ => Ok(()),
        }
    }

    /// When [`BrokerLifecycle::tick`] has something to do.
    pub fn next_wake(&self) -> Option<Mono> {
        let timer = match self.phase {
            Phase::Registering => Some(self.next_send_at.min(self.registration_deadline())),
            Phase::Registered(_) if self.heartbeat_in_flight => None,
            Phase::Registered(_) => Some(self.next_send_at),
            Phase::Ended => return None,
        };
        let shutdown = self.stopping.map(|stopping| self.shutdown_deadline(stopping));
        [timer, shutdown].into_iter().flatten().min()
    }

    /// When a broker that is still not registered gives up.
    fn registration_deadline(&self) -> Mono {
        self.registering_since.after(self.config.registration_timeout)
    }

    /// When a controlled shutdown proceeds without the controller's approval.
    fn shutdown_deadline(&self, stopping: Stopping) -> Mono {
        let timed_out_at = stopping.since.after(self.config.shutdown_timeout);
        let no_controller_at = stopping.last_response.after(self.config.session_timeout);
        timed_out_at.min(no_controller_at)
    }

    /// Runs the timers that are due.
    pub fn tick(&mut self, now: Mono, out: &mut Vec<LifecycleEffect>) {
        if let Some(stopping) = self.stopping
            && self.phase != Phase::Ended
            && now >= self.shutdown_deadline(stopping)
        {
            let timed_out = now >= stopping.since.after(self.config.shutdown_timeout);
            let reason = if timed_out { ShutDown::TimedOut } else { ShutDown::NoController };
            self.end(reason, out);
        }

        match self.phase {
            Phase::Registering => self.maybe_register(now, out),
            Phase::Registered(broker_epoch) => self.maybe_send_heartbeat(now, broker_epoch, out),
            Phase::Ended => {}
        }
    }

    /// Sends the next registration attempt if it is due, or gives up after the registration timeout.
    fn maybe_register(&mut self, now: Mono, out: &mut Vec<LifecycleEffect>) {
        if self.stopping.is_some() {
            // The controller may accept the attempt in flight. A broker that exited without learning its new
            // epoch would store the old one, and the controller would take its next start for an unclean one.
            let waits_until = self.next_send_at.min(self.registration_deadline());
            if !self.registration_in_flight || now >= waits_until {
                self.end(ShutDown::NotRegistered, out);
            }
        } else if now >= self.registration_deadline() {
            self.phase = Phase::Ended;
            out.push(LifecycleEffect::GiveUp { last: self.last_registration_error });
        } else if now >= self.next_send_at {
            self.attempt += 1;
            self.registration_in_flight = true;
            self.next_send_at = now.after(self.config.heartbeat_interval);
            out.push(LifecycleEffect::Register { attempt: self.attempt });
        }
    }

    fn maybe_send_heartbeat(&mut self, now: Mono, broker_epoch: BrokerEpoch, out: &mut Vec<LifecycleEffect>) {
        if self.heartbeat_in_flight || now < self.next_send_at {
            return;
        }

        self.heartbeat_in_flight = true;
        self.last_heartbeat = now;
        self.needs_another_heartbeat = false;
        self.next_send_at = now.after(self.config.heartbeat_interval);

        out.push(LifecycleEffect::SendHeartbeat(Heartbeat {
            broker_epoch,
            metadata_offset: self.metadata_offset,
            want_fence: !self.ready,
            want_shut_down: self.stopping.is_some(),
        }));
    }

    /// Handles a registration response; `Err(None)` means that no controller responded. Responses to earlier
    /// attempts are valid too, because the incarnation is the same.
    pub fn registered(
        &mut self,
        now: Mono,
        attempt: u64,
        response: Result<BrokerEpoch, Option<ErrorCode>>,
        out: &mut Vec<LifecycleEffect>,
    ) {
        if self.phase != Phase::Registering {
            return;
        }

        match response {
            Ok(broker_epoch) => {
                self.phase = Phase::Registered(broker_epoch);
                self.registered_as = Some(broker_epoch);
                self.next_send_at = now;
                out.push(LifecycleEffect::Registered { broker_epoch });
                if self.sees_itself() {
                    // The metadata arrived before the response.
                    out.push(LifecycleEffect::SeesItself);
                }

                // The first heartbeat is due at once.
                self.tick(now, out);
            }
            Err(code) => {
                self.last_registration_error = code.or(self.last_registration_error);
                self.registration_in_flight &= attempt != self.attempt;
                out.push(LifecycleEffect::RegistrationFailed { attempt, code });
                if self.stopping.is_some() {
                    self.tick(now, out);
                }
            }
        }
    }

    /// Records that the broker has applied the metadata up to `offset`. `own` is the registration that this
    /// metadata has for its broker id.
    pub fn metadata(
        &mut self,
        now: Mono,
        offset: MetadataOffset,
        own: Option<OwnRegistration>,
        out: &mut Vec<LifecycleEffect>,
    ) {
        let saw_itself = self.sees_itself();
        self.metadata_offset = self.metadata_offset.max(Some(offset));
        self.registration = own;

        if !saw_itself && self.sees_itself() {
            out.push(LifecycleEffect::SeesItself);
            self.heartbeat_now(now, out);
        }
        if self.stopping.is_some() {
            // The controller waits until this broker has applied the leadership changes.
            self.heartbeat_now(now, out);
        }
    }

    /// Requests unfencing. Call it once the logs are loaded and the listeners are open.
    pub fn ready(&mut self, now: Mono, out: &mut Vec<LifecycleEffect>) {
        self.ready = true;
        self.heartbeat_now(now, out);
    }

    /// Starts a controlled shutdown, which first gives up leadership and ISR membership.
    pub fn shut_down(&mut self, now: Mono, out: &mut Vec<LifecycleEffect>) {
        if self.stopping.is_some() || self.phase == Phase::Ended {
            return;
        }

        self.stopping = Some(Stopping { since: now, last_response: now });
        match self.phase {
            Phase::Registered(_) => self.heartbeat_now(now, out),
            Phase::Registering | Phase::Ended => self.tick(now, out),
        }
    }

    /// Handles a heartbeat response; `Err(None)` means that no active controller responded.
    pub fn handle_heartbeat_response(
        &mut self,
        now: Mono,
        response: Result<HeartbeatResponse, Option<ErrorCode>>,
        out: &mut Vec<LifecycleEffect>,
    ) {
        self.heartbeat_in_flight = false;
        self.update_responds_until(now, response);
        if self.phase == Phase::Ended {
            return;
        }

        match response {
            Ok(response) => {
                self.set_fenced(response.fenced, out);
                if let Some(stopping) = &mut self.stopping {
                    stopping.last_response = now;
                    if response.should_shut_down {
                        self.end(ShutDown::Granted, out);
                        return;
                    }
                    self.next_send_at = self.next_send_at.min(now.after(SHUTDOWN_HEARTBEAT));
                }
            }
            // The operator has unregistered this broker, so a quick retry cannot help.
            Err(Some(code @ ErrorCode::BrokerIdNotRegistered)) => {
                out.push(LifecycleEffect::HeartbeatRefused { code });
                self.set_fenced(true, out);
            }
            Err(code) => {
                self.next_send_at = self.next_send_at.min(now.after(RETRY_BACKOFF));
                if let Some(code) = code {
                    out.push(LifecycleEffect::HeartbeatRefused { code });
                }
            }
        }

        if self.needs_another_heartbeat {
            self.heartbeat_now(now, out);
        }
    }

    /// Decides whether the outcome of a heartbeat lets the broker go on responding to clients.
    fn update_responds_until(&mut self, now: Mono, response: Result<HeartbeatResponse, Option<ErrorCode>>) {
        let sent_at = self.last_heartbeat;
        match response {
            // The controller renewed the session at `sent_at` or later, so the session lasts at least as long
            // as this extension.
            Ok(_) => self.extend_responds_until(sent_at),
            // Another process may have replaced this one.
            Err(Some(ErrorCode::StaleBrokerEpoch)) => {}
            // The deadline has not passed, so the process was not frozen for a session. It keeps serving
            // although the heartbeat failed, because a leader must work while the controllers are down.
            Err(_) if now < self.responds_until => self.extend_responds_until(now),
            // The heartbeat was sent after the deadline, so the broker has tried since the freeze to find out
            // whether it was replaced.
            Err(_) if sent_at >= self.responds_until => self.extend_responds_until(sent_at),
            // The heartbeat was in flight during the freeze, and may have failed only because of that.
            Err(_) => {}
        }
    }

    /// Records whether the broker is fenced, and reports a change to the runtime.
    fn set_fenced(&mut self, fenced: bool, out: &mut Vec<LifecycleEffect>) {
        if fenced != self.fenced {
            self.fenced = fenced;
            out.push(if fenced { LifecycleEffect::Fenced } else { LifecycleEffect::Unfenced });
        }
    }

    /// Sends a heartbeat now, or as soon as the one in flight completes.
    fn heartbeat_now(&mut self, now: Mono, out: &mut Vec<LifecycleEffect>) {
        if !matches!(self.phase, Phase::Registered(_)) {
            return;
        }

        if self.heartbeat_in_flight {
            self.needs_another_heartbeat = true;
        } else {
            self.next_send_at = now;
            self.tick(now, out);
        }
    }

    /// Ends the lifecycle, and tells the runtime that the process may exit.
    fn end(&mut self, reason: ShutDown, out: &mut Vec<LifecycleEffect>) {
        self.phase = Phase::Ended;
        out.push(LifecycleEffect::ShutDownNow(reason));
    }
}

#[cfg(test)]
#[path = "lifecycle_tests.rs"]
mod tests;
