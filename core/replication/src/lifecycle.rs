//! The broker lifecycle: registration, heartbeats, unfencing and controlled shutdown (KIP-631).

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
const MIN_HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(200);

/// A broker heartbeat request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heartbeat {
    pub broker_epoch: BrokerEpoch,
    /// How far it has applied the metadata.
    pub metadata_offset: Option<MetadataOffset>,
    /// It is not ready to serve yet.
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
    /// It was never registered.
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
    /// Send a heartbeat and pass the response to [`BrokerLifecycle::handle_heartbeat_response`]. At most one is in
    /// flight.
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
    started: Mono,
    phase: Phase,
    attempt: u64,
    last_code: Option<ErrorCode>,
    metadata_offset: Option<MetadataOffset>,
    own: Option<OwnRegistration>,
    ready: bool,
    fenced: bool,
    heartbeat_in_flight: bool,
    /// Whether the state changed while a heartbeat was in flight.
    heartbeat_again: bool,
    next: Mono,
    stopping: Option<Stopping>,
    /// Outlasts [`Phase::Registered`], because a broker serves for a moment after its lifecycle has ended.
    registered_as: Option<BrokerEpoch>,
    last_heartbeat: Mono,
    responds_until: Mono,
    bug: Option<SeededBug>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Registering,
    Registered(BrokerEpoch),
    Ended,
}

#[derive(Debug, Clone, Copy)]
struct Stopping {
    since: Mono,
    last_response: Mono,
}

impl BrokerLifecycle {
    /// Creates the state of a starting broker. Call [`BrokerLifecycle::tick`] immediately.
    pub fn new(config: LifecycleConfig, now: Mono) -> BrokerLifecycle {
        BrokerLifecycle {
            config,
            started: now,
            phase: Phase::Registering,
            attempt: 0,
            last_code: None,
            metadata_offset: None,
            own: None,
            ready: false,
            fenced: true,
            heartbeat_in_flight: false,
            heartbeat_again: false,
            next: now,
            stopping: None,
            registered_as: None,
            last_heartbeat: now,
            responds_until: now,
            bug: None,
        }
    }

    /// Plants a bug. It has no effect without the `seeded-bugs` feature.
    pub fn seed_bug(&mut self, bug: SeededBug) {
        self.bug = Some(bug);
    }

    /// From this time on, responses to clients must wait. It passes only if the process is frozen until its session
    /// ends, after which it can be replaced. The writes that arrived meanwhile would otherwise be acknowledged
    /// before anything shows the successor.
    ///
    /// The wait ends with the next heartbeat, also if that fails: a leader serves without controllers.
    pub fn responds_until(&self) -> Mono {
        seeded_bug!(self.bug, RespondsAfterFreeze => return Mono(u64::MAX));
        self.responds_until
    }

    /// How long the heartbeat in flight may take: long enough to find another controller, and short enough to retry
    /// within the session, and to fail before responses have to wait for it.
    pub fn heartbeat_timeout(&self) -> Duration {
        let usual = self.config.session_timeout / 2;
        let left = self.responds_until.since(self.last_heartbeat);
        let timeout = if left.is_zero() { usual } else { usual.min(left * 3 / 4) };
        timeout.max(MIN_HEARTBEAT_TIMEOUT)
    }

    fn keep_responding(&mut self, awake_at: Mono) {
        let longest_gap = self.config.session_timeout.max(2 * self.config.heartbeat_interval);
        self.responds_until = self.responds_until.max(awake_at.after(longest_gap));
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
        matches!((self.phase, self.own), (Phase::Registered(epoch), Some(own)) if own.broker_epoch == epoch)
    }

    /// Checks the registration in committed metadata, before the replicas act on it. Otherwise:
    ///
    /// 1. Broker 1 freezes and is fenced. A replacement registers, and is elected.
    /// 2. The old process wakes up, reads that broker 1 leads, and acknowledges writes that nobody else has.
    ///
    /// STALE_BROKER_EPOCH in a heartbeat proves nothing: a deposed controller may not know this registration.
    /// The response therefore names the committed one, which is checked here too.
    ///
    /// # Errors
    /// The broker must exit without applying the metadata.
    pub fn check_not_replaced(&self, registered: Option<BrokerEpoch>) -> Result<(), Replaced> {
        seeded_bug!(self.bug, SuccessorIgnored => return Ok(()));
        match self.registered_as.zip(registered) {
            Some((own, successor)) if successor > own => Err(Replaced { own, successor }),
            _ => Ok(()),
        }
    }

    /// When [`BrokerLifecycle::tick`] has something to do.
    pub fn next_wake(&self) -> Option<Mono> {
        let stop = self.stopping.map(|stopping| self.stop_limit(stopping));
        let own = match self.phase {
            Phase::Registering => Some(self.next.min(self.started.after(self.config.registration_timeout))),
            Phase::Registered(_) if self.heartbeat_in_flight => None,
            Phase::Registered(_) => Some(self.next),
            Phase::Ended => return None,
        };
        own.into_iter().chain(stop).min()
    }

    fn stop_limit(&self, stopping: Stopping) -> Mono {
        stopping
            .since
            .after(self.config.shutdown_timeout)
            .min(stopping.last_response.after(self.config.session_timeout))
    }

    /// Runs the timers that are due.
    pub fn tick(&mut self, now: Mono, out: &mut Vec<LifecycleEffect>) {
        if let Some(stopping) = self.stopping
            && self.phase != Phase::Ended
            && now >= self.stop_limit(stopping)
        {
            let timed_out = now >= stopping.since.after(self.config.shutdown_timeout);
            self.end(if timed_out { ShutDown::TimedOut } else { ShutDown::NoController }, out);
        }
        match self.phase {
            Phase::Registering => {
                if now >= self.started.after(self.config.registration_timeout) {
                    self.phase = Phase::Ended;
                    out.push(LifecycleEffect::GiveUp { last: self.last_code });
                } else if now >= self.next {
                    self.attempt += 1;
                    self.next = now.after(self.config.heartbeat_interval);
                    out.push(LifecycleEffect::Register { attempt: self.attempt });
                }
            }
            Phase::Registered(broker_epoch) => {
                if !self.heartbeat_in_flight && now >= self.next {
                    self.heartbeat_in_flight = true;
                    self.last_heartbeat = now;
                    self.heartbeat_again = false;
                    self.next = now.after(self.config.heartbeat_interval);
                    out.push(LifecycleEffect::SendHeartbeat(Heartbeat {
                        broker_epoch,
                        metadata_offset: self.metadata_offset,
                        want_fence: !self.ready,
                        want_shut_down: self.stopping.is_some(),
                    }));
                }
            }
            Phase::Ended => {}
        }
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
                self.next = now;
                out.push(LifecycleEffect::Registered { broker_epoch });
                if self.sees_itself() {
                    // The metadata arrived before the response.
                    out.push(LifecycleEffect::SeesItself);
                }
                self.tick(now, out);
            }
            Err(code) => {
                self.last_code = code.or(self.last_code);
                out.push(LifecycleEffect::RegistrationFailed { attempt, code });
            }
        }
    }

    /// The broker has applied the metadata up to here.
    pub fn metadata(
        &mut self,
        now: Mono,
        offset: MetadataOffset,
        own: Option<OwnRegistration>,
        out: &mut Vec<LifecycleEffect>,
    ) {
        let saw_itself = self.sees_itself();
        self.metadata_offset = self.metadata_offset.max(Some(offset));
        self.own = own;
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
            Phase::Registering | Phase::Ended => self.end(ShutDown::NotRegistered, out),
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
        match response {
            // The controller renewed the session at that time or later, so it lasts at least as long there.
            Ok(_) => self.keep_responding(self.last_heartbeat),
            Err(Some(ErrorCode::StaleBrokerEpoch)) => {}
            Err(_) if now < self.responds_until => self.keep_responding(now),
            Err(_) if self.last_heartbeat >= self.responds_until => self.keep_responding(self.last_heartbeat),
            // It may have failed only because of the freeze.
            Err(_) => {}
        }
        if self.phase == Phase::Ended {
            return;
        }
        match response {
            Ok(response) => {
                if response.fenced != self.fenced {
                    self.fenced = response.fenced;
                    out.push(if response.fenced {
                        LifecycleEffect::Fenced
                    } else {
                        LifecycleEffect::Unfenced
                    });
                }
                if let Some(stopping) = &mut self.stopping {
                    stopping.last_response = now;
                    if response.should_shut_down {
                        self.end(ShutDown::Granted, out);
                        return;
                    }
                    self.next = self.next.min(now.after(SHUTDOWN_HEARTBEAT));
                }
            }
            // The operator has unregistered it, so a quick retry cannot help.
            Err(Some(code @ ErrorCode::BrokerIdNotRegistered)) => {
                out.push(LifecycleEffect::HeartbeatRefused { code });
                if !std::mem::replace(&mut self.fenced, true) {
                    out.push(LifecycleEffect::Fenced);
                }
            }
            Err(code) => {
                self.next = self.next.min(now.after(RETRY_BACKOFF));
                if let Some(code) = code {
                    out.push(LifecycleEffect::HeartbeatRefused { code });
                }
            }
        }
        if self.heartbeat_again {
            self.heartbeat_now(now, out);
        }
    }

    /// Sends a heartbeat now, or as soon as the one in flight completes.
    fn heartbeat_now(&mut self, now: Mono, out: &mut Vec<LifecycleEffect>) {
        if !matches!(self.phase, Phase::Registered(_)) {
            return;
        }
        if self.heartbeat_in_flight {
            self.heartbeat_again = true;
        } else {
            self.next = now;
            self.tick(now, out);
        }
    }

    fn end(&mut self, why: ShutDown, out: &mut Vec<LifecycleEffect>) {
        self.phase = Phase::Ended;
        out.push(LifecycleEffect::ShutDownNow(why));
    }
}

#[cfg(test)]
#[path = "lifecycle_tests.rs"]
mod tests;
