//! A broker's traffic with the controllers: registration, heartbeats, ISR changes and the metadata feed.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use minikafka_control::{
    AlterPartition, BrokerIdentity, Command, Heartbeat, IsrMember, NewIsr, RegisterBroker, Response,
};
use minikafka_log_manager::{MetadataWentBack, RegisteredImage, Runtime};
use minikafka_metadata::{Delta, Image, Listener, decode_records, decode_snapshot};
use minikafka_model::{
    BrokerEpoch, ControllerId, ErrorCode, Founding, IncarnationId, Mono, TopicPartition, Uuid,
};
use minikafka_replication::{
    BrokerLifecycle, ForeignControllers, HeartbeatResponse, IsrProposal, IsrResponse, LifecycleEffect,
    OwnRegistration, StreamId,
};

use super::Broker;
use crate::context::{Context, Observation, Timer};
use crate::coverage::Event;
use crate::message::{FeedItem, Message, Node};
use crate::setup::ms;
use crate::timeouts::Timeouts;

const RETRY_BACKOFF: Duration = ms(80);

enum Call {
    Register { attempt: u64 },
    Heartbeat,
    AlterPartition(TopicPartition, IsrProposal),
}

pub(super) struct Link {
    pub(super) incarnation: IncarnationId,
    pub(super) epoch: Option<BrokerEpoch>,
    /// The first one is presumed to be active.
    voters: Vec<ControllerId>,
    foreign: ForeignControllers<ControllerId>,
    calls: BTreeMap<u64, (ControllerId, Call)>,
    feed: Option<(ControllerId, StreamId)>,
    /// When to open a new feed, unless the current one delivers something first.
    feed_deadline: Mono,
    pub(super) last_metadata: Option<Mono>,
    /// The CRC-32 of the last applied entry, unless it came in a snapshot.
    checksum: Option<u32>,
    /// The last metadata that the replicas have seen, while newer changes are held back.
    pub(super) held_at: Option<Image>,
    logs_open: bool,
    ready: bool,
}

impl Link {
    pub(super) fn new(cx: &Context, voters: Vec<ControllerId>) -> Link {
        Link {
            incarnation: IncarnationId(Uuid(cx.random())),
            epoch: None,
            voters: cx.shuffled(voters),
            foreign: ForeignControllers::new(Timeouts::of(cx).lifecycle.session_timeout),
            calls: BTreeMap::new(),
            feed: None,
            feed_deadline: cx.now(),
            last_metadata: None,
            checksum: None,
            held_at: None,
            logs_open: false,
            ready: false,
        }
    }

    fn avoid(&mut self, controller: ControllerId) {
        if self.voters[0] == controller {
            self.voters.rotate_left(1);
        }
    }
}

impl Broker {
    pub(super) fn receive_from_controller(&mut self, message: Message) {
        let current = message.stream() == self.link.feed.map(|(_, stream)| stream);
        match message {
            Message::Response { call, registered, result } => {
                let is_heartbeat = matches!(self.link.calls.get(&call), Some((_, Call::Heartbeat)));
                if !self.exit_if_replaced(registered.filter(|_| is_heartbeat)) {
                    self.complete_call(call, result.map_err(Some));
                }
            }
            Message::Metadata { item, .. } if current => {
                self.link.feed_deadline = self.cx.now().after(Timeouts::of(&self.cx).feed);
                self.link.last_metadata = Some(self.cx.now());
                self.receive_metadata(item).unwrap_or_else(|error| self.cx.exit(error));
            }
            Message::StreamClosed { .. } if current => {
                self.link.feed_deadline = self.cx.now().after(RETRY_BACKOFF);
                self.check_feed();
            }
            _ => {}
        }
    }

    fn founding(&self) -> Option<Founding> {
        self.rt.logs.founding().or(self.image.founding())
    }

    fn call(&mut self, kind: Call, command: Command) {
        let (call, controller) = (self.cx.next_id(), self.link.voters[0]);
        self.link.calls.insert(call, (controller, kind));
        self.cx.send(
            Node::Controller(controller),
            Message::Request { call, founding: self.founding(), command: Box::new(command) },
        );
        self.cx.after(Timeouts::of(&self.cx).call, Timer::CallTimeout(call));
    }

    /// `Err(None)` is a timeout.
    pub(super) fn complete_call(&mut self, id: u64, result: Result<Response, Option<ErrorCode>>) {
        let Some((controller, call)) = self.link.calls.remove(&id) else { return };
        match result {
            Err(Some(ErrorCode::InconsistentClusterId)) => {
                if self.link.foreign.record(self.cx.now(), controller, self.link.voters.len()) {
                    self.cx.count(Event::BrokerLeftSecondCluster);
                    return self.close();
                }
            }
            Err(None) => {}
            _ => self.link.foreign.clear(),
        }
        if matches!(result, Err(None | Some(ErrorCode::NotController | ErrorCode::InconsistentClusterId))) {
            self.link.avoid(controller);
        }
        // A real broker probes before it reports. Without that, takeovers also meet more of the other faults. But
        // the runs with a deployment's timers count elections, and cut no link, so a probe would succeed there.
        let is_unanswered = matches!((&call, &result), (Call::Register { .. } | Call::Heartbeat, Err(None)));
        if is_unanswered && !self.cx.workload.has_deployed_timers {
            for voter in self.link.voters.iter().filter(|id| **id != controller) {
                self.cx.send(Node::Controller(*voter), Message::Unreachable(controller));
            }
        }
        match call {
            Call::Register { attempt } => {
                if matches!(result, Err(Some(ErrorCode::OffsetOutOfRange)))
                    && let Err(error) = self.rt.logs.history_refused()
                {
                    return self.exit_for_lost_metadata(&error);
                }
                let result = result.map(|response| match response {
                    Response::Registered(epoch) => epoch,
                    other => unreachable!("{other:?} for a registration"),
                });
                self.update_lifecycle(|it, now, out| it.registered(now, attempt, result, out));
            }
            Call::Heartbeat => {
                if let Ok(Response::Heartbeat(reply)) = &result {
                    self.probe_request = reply.probe_request;
                }
                let result = result.map(|response| match response {
                    Response::Heartbeat(it) => HeartbeatResponse {
                        caught_up: it.caught_up,
                        fenced: it.fenced,
                        should_shut_down: it.should_shut_down,
                    },
                    other => unreachable!("{other:?} for a heartbeat"),
                });
                self.update_lifecycle(|it, now, out| it.handle_heartbeat_response(now, result, out));
            }
            Call::AlterPartition(at, proposal) => {
                let timed_out = matches!(result, Err(None));
                let response = isr_response(result.ok());
                if response == IsrResponse::TryAgain && !timed_out {
                    // The replica would retry at once, so the call is left to time out.
                    self.link.calls.insert(id, (controller, Call::AlterPartition(at, proposal)));
                } else if let Some(handle) = self.rt.get(at) {
                    self.rt.update(&handle, |it, out| {
                        it.handle_isr_response(self.cx.now(), &proposal, response, out);
                    });
                }
            }
        }
    }

    pub(super) fn alter_partition(&mut self, at: TopicPartition, proposal: IsrProposal) {
        let Some(epoch) = self.link.epoch else { return };
        let item = NewIsr {
            at,
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch,
            isr: proposal.isr.iter().map(|(&broker, &epoch)| IsrMember { broker, epoch }).collect(),
            recovering: false,
            releases: proposal.releases,
        };
        let request = AlterPartition { from: BrokerIdentity { broker: self.id, epoch }, items: vec![item] };
        self.call(Call::AlterPartition(at, proposal), Command::AlterPartition(request));
    }

    pub(super) fn update_lifecycle(
        &mut self,
        input: impl FnOnce(&mut BrokerLifecycle, Mono, &mut Vec<LifecycleEffect>),
    ) {
        let mut effects = Vec::new();
        input(&mut self.lifecycle, self.cx.now(), &mut effects);
        for effect in effects {
            match effect {
                LifecycleEffect::Register { attempt } => {
                    self.call(Call::Register { attempt }, self.registration());
                }
                LifecycleEffect::SendHeartbeat(it) => {
                    let disk = self.disk.check(self.cx.now());
                    let heartbeat = Heartbeat {
                        from: BrokerIdentity { broker: self.id, epoch: it.broker_epoch },
                        metadata_offset: it.metadata_offset,
                        want_fence: it.want_fence || !self.rt.logs.may_unfence(),
                        want_shut_down: it.want_shut_down,
                        offline_log_dirs: Vec::new(),
                        cannot_append: self.rt.logs.shortage().is_some(),
                        statically_cordoned: false,
                        hung_replicas: disk.hung_replicas,
                        hangs_seen_after: self.probe_request,
                        probed_after: if disk.has_probed { self.probe_request } else { None },
                        ignores_case: self.rt.logs.ignores_case(),
                        final_log_ends: self.rt.logs.final_log_ends(),
                        max_level: minikafka_metadata::MAX_LEVEL,
                    };
                    self.call(Call::Heartbeat, Command::Heartbeat(heartbeat));
                }
                LifecycleEffect::Registered { broker_epoch } => self.link.epoch = Some(broker_epoch),
                LifecycleEffect::SeesItself => {
                    self.link.logs_open = true;
                    self.histories.observe(&self.image, None, self.cx.now());
                    self.apply_to_logs(&Delta::default());
                }
                LifecycleEffect::ShutDownNow(_) => self.close(),
                LifecycleEffect::GiveUp { last } => self.cx.exit(format_args!("cannot register: {last:?}")),
                LifecycleEffect::RegistrationFailed { .. }
                | LifecycleEffect::HeartbeatRefused { .. }
                | LifecycleEffect::Unfenced
                | LifecycleEffect::Fenced => {}
            }
        }
        if let Some(wake) = self.lifecycle.next_wake() {
            self.rt.timers.set(&self.cx, wake, Timer::Tick);
        }
    }

    fn registration(&self) -> Command {
        let identity = self.rt.logs.identity();
        Command::RegisterBroker(RegisterBroker {
            broker: self.id,
            cluster: identity.cluster.clone(),
            incarnation: self.link.incarnation,
            listeners: vec![Listener {
                name: "PLAINTEXT".to_owned(),
                host: format!("broker-{}", self.id),
                port: 9092,
                security_protocol: "PLAINTEXT".to_owned(),
            }],
            rack: None,
            log_dirs: vec![identity.directory],
            previous_epoch: identity.previous_epoch,
            is_forced: false,
            forced_over: Vec::new(),
            last_ran: None,
            history: self.rt.logs.history(),
            stored_incarnations: self.rt.logs.stored_incarnations(),
            max_level: minikafka_metadata::MAX_LEVEL,
        })
    }

    pub(super) fn check_feed(&mut self) {
        let founding = self.founding();
        let (cx, link) = (&self.cx, &mut self.link);
        if link.feed_deadline <= cx.now() {
            if let Some((controller, stream)) = link.feed {
                cx.send(Node::Controller(controller), Message::StreamClosed { stream });
                link.avoid(controller);
            }
            let (controller, stream) = *link.feed.insert((link.voters[0], StreamId(cx.next_id())));
            link.feed_deadline = cx.now().after(Timeouts::of(cx).feed);
            cx.send(
                Node::Controller(controller),
                Message::FollowMetadata { stream, founding, applied: self.image.position() },
            );
        }
        self.rt.timers.set(cx, link.feed_deadline, Timer::Feed);
    }

    fn receive_metadata(&mut self, item: FeedItem) -> Result<(), Box<dyn Error>> {
        match item {
            FeedItem::Entry(entry) => {
                let delta = self.image.apply(entry.at, &decode_records(&entry.records)?)?;
                self.link.checksum = Some(crc32fast::hash(&entry.records));
                self.image_changed(&delta);
            }
            FeedItem::Snapshot(snapshot) => {
                self.cx.count(Event::BrokerLoadedSnapshot);
                self.link.checksum = None;
                let old = std::mem::replace(&mut self.image, decode_snapshot(&snapshot.image)?);
                self.image_changed(&Delta::between(&old, &self.image));
            }
            FeedItem::Progress(end) => {
                self.exit_if_replaced(self.image.broker(self.id).map(|it| it.epoch));
                let has_applied_image = self.link.logs_open && self.link.held_at.is_none();
                if has_applied_image && self.image.offset().is_some_and(|applied| applied.next() >= end) {
                    self.rt.logs.metadata_is_current(self.cx.now());
                    if !std::mem::replace(&mut self.link.ready, true) {
                        self.update_lifecycle(BrokerLifecycle::ready);
                    }
                }
            }
        }
        Ok(())
    }

    /// Keeps changes from the replicas until [`Broker::release_metadata`], as a real broker does while the
    /// creation of a log hangs. Clients and coordinators see them at once.
    pub(crate) fn hold_metadata(&mut self) {
        if self.link.logs_open && self.link.held_at.is_none() {
            self.link.held_at = Some(self.image.clone());
        }
    }

    /// Applies the held changes as one, as a snapshot does.
    pub(super) fn release_metadata(&mut self) {
        if let Some(old) = self.link.held_at.take() {
            self.cx.count(Event::ChangesAppliedAtOnce);
            self.image_changed(&Delta::between(&old, &self.image));
        }
    }

    fn exit_if_replaced(&self, registered: Option<BrokerEpoch>) -> bool {
        let checked = self.lifecycle.check_not_replaced(registered);
        checked.inspect_err(|_| self.cx.observe(Observation::Replaced)).is_err()
    }

    fn image_changed(&mut self, delta: &Delta) {
        if self.exit_if_replaced(self.image.broker(self.id).map(|it| it.epoch)) {
            return;
        }
        if !self.link.logs_open {
            self.rt.logs.replay(delta);
        } else if self.link.held_at.is_none() {
            self.histories.observe(&self.image, Some(delta), self.cx.now());
            self.apply_to_logs(delta);
        }
        let Some(offset) = self.image.offset() else { return };
        let own = self
            .image
            .broker(self.id)
            .map(|it| OwnRegistration { broker_epoch: it.epoch, fenced: it.fenced });
        self.update_lifecycle(|it, now, out| it.metadata(now, offset, own, out));
    }

    fn apply_to_logs(&mut self, delta: &Delta) {
        let image = self.link.epoch.and_then(|epoch| RegisteredImage::new(&self.image, epoch));
        let image = image.expect("the broker has seen its registration").with_checksum(self.link.checksum);
        if let Err(error) = self.rt.logs.apply(&self.rt, image, delta) {
            self.exit_for_lost_metadata(&error);
        }
        if self.rt.logs.has_uncreated_logs() {
            self.rt.timers.set(&self.cx, self.cx.now().after(self.cx.millis(0..100)), Timer::CreateLogs);
        }
    }

    /// While changes are held back, [`Broker::release_metadata`] resumes the creation.
    pub(super) fn create_next_logs(&mut self) {
        if self.link.held_at.is_none() {
            self.apply_to_logs(&Delta::default());
        }
    }

    fn exit_for_lost_metadata(&mut self, error: &MetadataWentBack) {
        self.cx.observe(Observation::MetadataWentBack(error.to_string()));
        self.close();
    }
}

fn isr_response(response: Option<Response>) -> IsrResponse {
    let Some(Response::AlteredPartitions(mut items)) = response else { return IsrResponse::TryAgain };
    items.remove(0).outcome.map_or_else(IsrResponse::of_code, |it| IsrResponse::Accepted {
        isr: it.isr.into_iter().collect(),
        leader_epoch: it.leader_epoch,
        partition_epoch: it.partition_epoch,
        is_below_min_isr: it.is_below_min_isr,
    })
}
