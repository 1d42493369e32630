//! Drives [`BrokerLifecycle`]: registration, heartbeats, fencing and controlled shutdown.
//!
//! The state machine decides what to send and when. This module sends those requests to the active
//! controller, feeds the responses back, and publishes the resulting state to the rest of the broker.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use minikafka_metadata::Image;
use minikafka_model::{
    BrokerEpoch, BrokerId, DirectoryId, ErrorCode, IncarnationId, MetadataOffset, Mono, TopicPartition,
    WallMs,
};
use minikafka_node::{Clock, FaultKind};
use minikafka_proto::cluster::{
    FinalLogEnd, HeartbeatRequest, HungReplica, Listener, RegisterBrokerRequest, StoredIncarnations,
};
use minikafka_replication::{
    BrokerLifecycle, Heartbeat, HeartbeatResponse, LifecycleConfig, LifecycleEffect, OwnRegistration,
    Replaced, ShutDown,
};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

use super::controllers::{CallError, Client, Controllers, HasStatus, response_error, with_deadline};
use crate::diagnostics::Diagnostics;
use crate::event::{NodeEvent, reason_of};
use crate::replica_manager::ReplicaManager;
use crate::response_gate::ResponseGate;
use crate::settings::BrokerSettings;
use crate::status::BrokerEpochCell;

/// The minimum timeout of a registration request.
const MIN_REGISTER_TIMEOUT: Duration = Duration::from_secs(1);

/// The metadata offset in a heartbeat of a broker that has applied no metadata.
const NO_METADATA_OFFSET: i64 = -1;

/// The contents of this broker's registration request.
#[derive(Debug, Clone)]
pub(crate) struct Registration {
    pub(crate) incarnation: IncarnationId,
    pub(crate) listeners: Vec<Listener>,
    pub(crate) rack: Option<String>,
    pub(crate) directory: DirectoryId,
    /// Whether the settings cordon this broker. Every heartbeat reports it.
    pub(crate) statically_cordoned: bool,
    /// Whether the operator has forced this registration. It is then accepted even if a successor, a broker
    /// with another log directory, has since registered with the same id.
    pub(crate) is_forced: bool,
    /// Like `is_forced`, but only against a successor that has one of these log directories.
    pub(crate) forced_over: Vec<DirectoryId>,
    /// When an earlier process last wrote its checkpoints.
    pub(crate) last_ran: Option<WallMs>,
    /// The broker epoch in the clean-shutdown marker, if the previous process left one.
    pub(crate) previous_epoch: Option<BrokerEpoch>,
}

/// How the lifecycle ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LifecycleEnd {
    /// The process may exit.
    ShutDown(ShutDown),
    /// Registration timed out. Holds the last error, if a controller responded.
    GiveUp(Option<ErrorCode>),
}

/// Performs the effects of the lifecycle state machine on the link thread.
pub(crate) struct LifecycleManager {
    me: BrokerId,
    core: RefCell<BrokerLifecycle>,
    registration: Registration,
    controllers: Arc<Controllers>,
    clock: Clock,
    diagnostics: Arc<Diagnostics>,
    replicas: Arc<ReplicaManager>,
    /// Publishes the broker epoch, or why the registration was refused.
    epoch: Arc<BrokerEpochCell>,
    /// Holds back responses to clients while another process may have replaced this one.
    pub(super) gate: Arc<ResponseGate>,
    heartbeat_interval: Duration,
    session_timeout: Duration,
    /// Notified when the next timer deadline may have changed.
    deadline_changed: Notify,
    /// Notified once both the registration response and its metadata record have arrived.
    own_registration_seen: Notify,
    /// Whether no controller has responded since a registration or heartbeat was sent.
    pub(super) is_waiting: watch::Sender<bool>,
    /// Whether the controller has unfenced this broker.
    unfenced: watch::Sender<bool>,
    /// Set when the lifecycle ends.
    end: watch::Sender<Option<LifecycleEnd>>,
    /// The first fatal error, with which the broker must exit.
    broken: watch::Sender<Option<String>>,
}

/// Where the lifecycle manager publishes its state.
pub(crate) struct LifecycleOutputs {
    pub(crate) epoch: Arc<BrokerEpochCell>,
    pub(crate) gate: Arc<ResponseGate>,
    pub(crate) unfenced: watch::Sender<bool>,
    pub(crate) end: watch::Sender<Option<LifecycleEnd>>,
    pub(crate) broken: watch::Sender<Option<String>>,
}

impl LifecycleManager {
    /// Creates the manager of a broker that has not registered yet. [`LifecycleManager::run`] starts it.
    pub(crate) fn new(
        registration: Registration,
        controllers: Arc<Controllers>,
        settings: &BrokerSettings,
        clock: Clock,
        diagnostics: Arc<Diagnostics>,
        replicas: Arc<ReplicaManager>,
        outputs: LifecycleOutputs,
    ) -> Rc<LifecycleManager> {
        let LifecycleOutputs { epoch, gate, unfenced, end, broken } = outputs;
        let config = LifecycleConfig {
            heartbeat_interval: settings.heartbeat_interval,
            session_timeout: settings.session_timeout,
            registration_timeout: settings.registration_timeout,
            shutdown_timeout: settings.shutdown_timeout,
        };

        Rc::new(LifecycleManager {
            me: settings.id,
            core: RefCell::new(BrokerLifecycle::new(config, clock.mono())),
            heartbeat_interval: settings.heartbeat_interval,
            session_timeout: settings.session_timeout,
            registration,
            controllers,
            clock,
            diagnostics,
            replicas,
            epoch,
            gate,
            deadline_changed: Notify::new(),
            own_registration_seen: Notify::new(),
            is_waiting: watch::Sender::new(false),
            unfenced,
            end,
            broken,
        })
    }

    /// Ticks the state machine until the lifecycle ends.
    pub(crate) async fn run(self: &Rc<Self>) {
        loop {
            self.apply_input(|core, now, out| core.tick(now, out));
            if self.end.borrow().is_some() {
                return;
            }

            let wake = self.core.borrow().next_wake();
            let deadline = wake.map(|at| self.clock.instant(at));
            tokio::select! {
                () = self.deadline_changed.notified() => {}
                () = sleep_until(deadline.unwrap_or_else(|| Instant::now() + self.session_timeout)) => {}
            }
        }
    }

    /// The epoch of this process's registration, once the controller has responded.
    pub(crate) fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.epoch.get()
    }

    /// Stops all responses to clients immediately, and makes the broker exit.
    pub(crate) fn fail(&self, why: String) {
        self.gate.close_for_good();
        if self.broken.borrow().is_none() {
            tracing::error!("{why}");
            self.broken.send_replace(Some(why));
        }
    }

    /// Applies an input to the state machine, and wakes [`LifecycleManager::run`] to reschedule its timer.
    fn apply_and_reschedule<T>(
        self: &Rc<Self>,
        input: impl FnOnce(&mut BrokerLifecycle, Mono, &mut Vec<LifecycleEffect>) -> T,
    ) -> T {
        let response = self.apply_input(input);
        self.deadline_changed.notify_one();
        response
    }

    /// Applies an input to the state machine, updates the response gate, and performs the effects.
    fn apply_input<T>(
        self: &Rc<Self>,
        input: impl FnOnce(&mut BrokerLifecycle, Mono, &mut Vec<LifecycleEffect>) -> T,
    ) -> T {
        let mut out = Vec::new();
        let response = input(&mut self.core.borrow_mut(), self.clock.mono(), &mut out);
        self.gate.open_until(self.core.borrow().responds_until());
        for effect in out {
            self.perform(effect);
        }
        response
    }

    /// Performs one effect. Each request gets its own task, which passes the response to the state machine.
    fn perform(self: &Rc<Self>, effect: LifecycleEffect) {
        match effect {
            LifecycleEffect::Register { attempt } => {
                let lifecycle = Rc::clone(self);
                tokio::task::spawn_local(async move { lifecycle.register(attempt).await });
            }
            LifecycleEffect::SendHeartbeat(heartbeat) => {
                let lifecycle = Rc::clone(self);
                tokio::task::spawn_local(async move { lifecycle.send_heartbeat(heartbeat).await });
            }

            LifecycleEffect::Registered { broker_epoch } => {
                self.epoch.set(broker_epoch);
                self.diagnostics.emit(NodeEvent::Registration { broker_epoch });
            }
            // The applied metadata contains this process's registration, so the loader may open the logs.
            LifecycleEffect::SeesItself => self.own_registration_seen.notify_one(),
            LifecycleEffect::RegistrationFailed { attempt, code } => {
                self.diagnostics.emit(NodeEvent::RegistrationRefused { attempt, reason: reason_of(code) });
            }
            LifecycleEffect::GiveUp { last } => {
                if let Some(error) = self.controllers.address_error() {
                    tracing::error!("broker {} cannot reach a controller: {error}", self.me);
                }
                self.end.send_replace(Some(LifecycleEnd::GiveUp(last)));
            }

            LifecycleEffect::HeartbeatRefused { code } => {
                self.diagnostics.emit(NodeEvent::HeartbeatRefused { reason: code.to_string() });
                if code == ErrorCode::BrokerIdNotRegistered {
                    tracing::warn!(
                        "broker {} was unregistered: stop it, or restart it to join again",
                        self.me
                    );
                }
            }
            LifecycleEffect::Unfenced => {
                self.diagnostics.emit(NodeEvent::Unfenced);
                self.unfenced.send_replace(true);
            }
            LifecycleEffect::Fenced => {
                self.diagnostics.emit(NodeEvent::Fenced);
                self.unfenced.send_replace(false);
            }

            LifecycleEffect::ShutDownNow(why) => {
                self.end.send_replace(Some(LifecycleEnd::ShutDown(why)));
            }
        }
    }

    /// Sends a registration or heartbeat to the active controller. After a timeout `is_waiting` stays set, so
    /// that `reachability.rs` keeps probing the controllers across attempts.
    async fn call<T: HasStatus>(
        &self,
        within: Duration,
        call: impl AsyncFn(Client) -> Result<tonic::Response<T>, tonic::Status>,
    ) -> Result<T, CallError> {
        // Notify only if the value changes, because each notification restarts the delay before the probes.
        self.is_waiting.send_if_modified(|is_waiting| {
            let was_waiting = std::mem::replace(is_waiting, true);
            !was_waiting
        });

        let response =
            self.controllers.call(Some(FaultKind::Heartbeats), Instant::now() + within, call).await?;
        self.is_waiting.send_replace(false);
        Ok(response)
    }

    /// Sends one registration attempt, and passes its outcome to the state machine.
    async fn register(self: Rc<Self>, attempt: u64) {
        // The controller responds only after it has committed the registration, so the timeout is half a
        // session, as for a heartbeat, but clamped to between one and three heartbeat intervals. A new
        // attempt starts in each interval, so attempts can overlap.
        let interval = self.heartbeat_interval;
        let within = (self.session_timeout / 2).clamp(interval, 3 * interval).max(MIN_REGISTER_TIMEOUT);
        let request = self.registration_request(within);
        let call =
            async |mut client: Client| client.register_broker(with_deadline(request.clone(), within)).await;
        let response = self.call(within, call).await;

        let outcome = match response {
            Ok(response) => match response_error(response.status.as_ref()) {
                None => Ok(BrokerEpoch(response.broker_epoch)),
                Some((code, message)) => {
                    self.registration_refused(code, message);
                    Err(Some(code))
                }
            },
            Err(_no_response) => {
                // Stop reporting the reason for an earlier refusal.
                self.epoch.set_refused(None);
                if self.controllers.is_any_too_old() {
                    self.apply_input(|core, now, _| core.controller_is_too_old(now));
                }
                Err(None)
            }
        };
        // The error is the controller's code, or `None` if no controller has responded.
        self.apply_and_reschedule(|core, now, out| core.registered(now, attempt, outcome, out));
    }

    /// Builds one registration request. `timeout` is how long the broker will wait for the response.
    fn registration_request(&self, timeout: Duration) -> RegisterBrokerRequest {
        let registration = &self.registration;
        RegisterBrokerRequest {
            caller: self.controllers.caller(),
            incarnation_id: registration.incarnation.0.to_bytes().to_vec().into(),
            listeners: registration.listeners.clone(),
            rack: registration.rack.clone(),
            log_dirs: vec![registration.directory.0.to_bytes().to_vec().into()],
            previous_broker_epoch: registration.previous_epoch.map(|epoch| epoch.0),
            forced: registration.is_forced,
            forced_over: registration.forced_over.iter().map(|id| id.0.to_bytes().to_vec().into()).collect(),
            last_ran_ms: registration.last_ran.map(|time| time.0),
            // The last metadata that this broker has applied, so that the controller can notice a loss.
            history: self.replicas.logs.history().map(Into::into),
            stored_incarnations: self.replicas.logs.stored_incarnations().map(|ids| StoredIncarnations {
                ids: ids.iter().map(|id| id.0.to_bytes().to_vec().into()).collect(),
            }),
            timeout_ms: i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX),
        }
    }

    /// Reports a refused registration. If the controllers have lost metadata that this broker has applied,
    /// the broker exits, unless the operator has accepted the loss.
    fn registration_refused(&self, code: ErrorCode, message: String) {
        tracing::warn!("broker {}: the controller rejected the registration: {code}: {message}", self.me);
        self.epoch.set_refused(Some(message));

        // Attempts overlap, so a refusal can arrive after another attempt has succeeded.
        let controllers_lack_history = code == ErrorCode::OffsetOutOfRange;
        if controllers_lack_history
            && self.broker_epoch().is_none()
            && let Err(error) = self.replicas.logs.history_refused()
        {
            self.fail(error.to_string());
        }
    }

    /// Sends one heartbeat, and passes its outcome to the state machine. The broker exits if the response
    /// shows that another process has registered with its id.
    async fn send_heartbeat(self: Rc<Self>, heartbeat: Heartbeat) {
        let within = self.core.borrow().heartbeat_timeout();
        let hangs = self.replicas.hangs.load_full();
        let request = HeartbeatRequest {
            caller: self.controllers.caller(),
            broker_epoch: heartbeat.broker_epoch.0,
            metadata_offset: heartbeat.metadata_offset.map_or(NO_METADATA_OFFSET, |offset| offset.0),
            // If the broker has restarted on a log directory that it used before its latest one, those logs
            // may be outdated. It asks to stay fenced until it has recorded that on disk.
            want_fence: heartbeat.want_fence || !self.replicas.logs.may_unfence(),
            want_shutdown: heartbeat.want_shut_down,
            // The broker has one log directory, and exits if that fails.
            offline_log_dirs: Vec::new(),
            // Whether the broker lacks disk space or file descriptors.
            cannot_append: self.replicas.logs.shortage().is_some(),
            statically_cordoned: self.registration.statically_cordoned,
            // While any replica hangs on its disk, the controller sends timestamped requests for a test write
            // (see `disk_probe.rs`). The next two fields echo those timestamps: the last one received before
            // the hangs were observed, and the last one received before a successful test write began.
            hung_replicas: hangs.replicas.keys().map(hung_replica).collect(),
            hangs_seen_after: hangs.seen_after.map(Into::into),
            probed_after: hangs.probed_after.map(Into::into),
            // Whether the disk ignores letter case in file names.
            ignores_case: self.replicas.logs.ignores_case(),
            final_log_ends: self.replicas.logs.final_log_ends().into_iter().map(final_log_end).collect(),
        };

        let call = async |mut client: Client| client.heartbeat(with_deadline(request.clone(), within)).await;
        let response = self.call(within, call).await;

        // Store the controller's request for a test write. A heartbeat without a response clears it.
        *self.replicas.probe_request.lock() =
            response.as_ref().ok().and_then(|it| it.probe_request).map(Into::into);

        // Even an error response carries the committed epoch of this broker id, which reveals whether another
        // process has registered with it.
        let registered = response.as_ref().ok().and_then(|it| it.registered_epoch).map(BrokerEpoch);
        if let Err(replaced) = self.core.borrow().check_not_replaced(registered) {
            return self.fail(replaced.to_string());
        }

        let outcome = match response {
            Ok(response) => match response_error(response.status.as_ref()) {
                None => Ok(HeartbeatResponse {
                    caught_up: response.is_caught_up,
                    fenced: response.is_fenced,
                    should_shut_down: response.should_shut_down,
                }),
                Some((code, _)) => Err(Some(code)),
            },
            Err(_no_response) => Err(None),
        };
        self.apply_and_reschedule(|core, now, out| core.handle_heartbeat_response(now, outcome, out));
    }

    /// Completes once this process has seen its own registration. Only the metadata loader may call this,
    /// because the notification wakes a single task.
    pub(crate) async fn sees_itself(&self) {
        self.own_registration_seen.notified().await;
    }

    /// Fails if `image` shows that a later process has registered with this broker's id.
    pub(crate) fn check_not_replaced(&self, image: &Image) -> Result<(), Replaced> {
        self.core.borrow().check_not_replaced(image.broker(self.me).map(|it| it.epoch))
    }

    /// Records the applied offset. Returns whether the image contains this process's registration.
    pub(crate) fn metadata(self: &Rc<Self>, offset: MetadataOffset, image: &Image) -> bool {
        let own_registration = image
            .broker(self.me)
            .map(|broker| OwnRegistration { broker_epoch: broker.epoch, fenced: broker.fenced });
        self.apply_and_reschedule(|core, now, out| {
            core.metadata(now, offset, own_registration, out);
            core.sees_itself()
        })
    }

    /// Requests unfencing. Called once the metadata is applied and the listeners are open.
    pub(crate) fn ready(self: &Rc<Self>) {
        self.apply_and_reschedule(|core, now, out| core.ready(now, out));
    }

    /// Starts a controlled shutdown.
    pub(crate) fn shut_down(self: &Rc<Self>) {
        self.apply_and_reschedule(|core, now, out| core.shut_down(now, out));
    }
}

fn final_log_end((at, end): (TopicPartition, minikafka_metadata::FinalLogEnd)) -> FinalLogEnd {
    FinalLogEnd {
        topic_id: at.topic.0.to_bytes().to_vec().into(),
        partition: at.partition.0,
        last_epoch: end.last_epoch.map(|epoch| epoch.0),
        offset: end.offset.0,
    }
}

fn hung_replica(at: &TopicPartition) -> HungReplica {
    HungReplica { topic_id: at.topic.0.to_bytes().to_vec().into(), partition: at.partition.0 }
}
