//! A broker process: connects the production log manager and replicas to the simulated network.

mod controller_link;
mod coordinator;
mod diagnostics;
mod disk_threads;
mod disk_watchdog;
mod gate;
mod histories;
mod planned_stop;
mod produce;
mod replication;
mod requests;
mod runtime;
mod share;
mod stalls;
mod transactions;

use std::collections::BTreeMap;
use std::rc::Rc;

use minikafka_log_manager::{LogEvent, Runtime};
use minikafka_metadata::Image;
use minikafka_model::{BrokerEpoch, BrokerId, ControllerId, PartitionIndex, Ticket, TopicPartition};
use minikafka_replication::{BrokerLifecycle, Effect, PlannedStop, ReplicaEvent, StreamId};
use minikafka_storage::{DirectoryError, SimDisk};
pub(crate) use runtime::Hosted;
use runtime::{Deferred, SimRuntime};

use crate::context::{Context, Input, Observation, Timer};
use crate::coverage::Event;
use crate::message::{Message, Node};
use crate::setup::{Bug, cluster_id};
use crate::timeouts::Timeouts;

pub(crate) struct Broker {
    cx: Rc<Context>,
    pub(crate) id: BrokerId,
    pub(crate) rt: SimRuntime,
    pub(crate) lifecycle: BrokerLifecycle,
    /// The metadata applied so far.
    pub(crate) image: Image,
    pub(crate) histories: minikafka_watch::ReplicaHistories,
    pub(crate) exited: bool,
    /// Whether appends are expected to fail. Only the checker uses it.
    pub(crate) disk_exhausted: bool,
    pub(crate) disk: disk_watchdog::DiskWatchdog,
    /// The longest that a background sync of one file takes, in milliseconds.
    max_sync_ms: u64,
    repairing_since: Option<minikafka_model::Mono>,
    planned_stop: Option<PlannedStop>,
    probe_request: Option<minikafka_model::ControllerTime>,
    link: controller_link::Link,
    streams: replication::Streams,
    coordinator: Option<coordinator::Coordinator>,
    pub(crate) transactions: transactions::TransactionService,
    shares: share::Shares,
    connections: BTreeMap<StreamId, produce::Connection>,
    gate: gate::Gate,
    parked: BTreeMap<Ticket, requests::Parked>,
    /// It is never cleared, so that an entry which outlives its records is found.
    tail_cache: minikafka_storage::TailCache,
}

impl Broker {
    pub(crate) fn start(
        cx: &Rc<Context>,
        id: BrokerId,
        voters: Vec<ControllerId>,
        disk: &SimDisk,
    ) -> Result<Broker, DirectoryError> {
        let rt = SimRuntime::open(cx, id, disk)?;
        let mut lifecycle = BrokerLifecycle::new(Timeouts::of(cx).lifecycle, cx.now());
        if let Some(Bug::Replication(bug)) = cx.bug {
            lifecycle.seed_bug(bug);
        }
        rt.wake();
        if cx.workload.compacts {
            rt.timers.set(cx, cx.now(), Timer::Cleaner);
        }
        rt.timers.set(cx, cx.now(), Timer::Feed);
        let broker = Broker {
            cx: Rc::clone(cx),
            histories: minikafka_watch::ReplicaHistories::new(id),
            id,
            rt,
            lifecycle,
            image: Image::empty(cluster_id()),
            exited: false,
            disk_exhausted: false,
            disk: disk_watchdog::DiskWatchdog::new(cx),
            max_sync_ms: disk_threads::draw_max_sync_ms(cx),
            repairing_since: None,
            planned_stop: None,
            probe_request: None,
            link: controller_link::Link::new(cx, voters),
            streams: replication::Streams::default(),
            coordinator: cx.workload.has_groups.then(|| coordinator::Coordinator::new(cx, id)),
            transactions: transactions::TransactionService::new(cx),
            shares: share::Shares::new(cx),
            connections: BTreeMap::new(),
            gate: gate::Gate::default(),
            parked: BTreeMap::new(),
            tail_cache: minikafka_storage::TailCache::default(),
        };
        broker.rt.logs.store_incarnation(broker.link.incarnation)?;
        Ok(broker)
    }

    /// Whether a replica may lack some of the metadata in [`Broker::image`].
    pub(crate) fn has_unapplied_metadata(&self) -> bool {
        self.link.held_at.is_some() || !self.rt.stalls.is_empty() || self.rt.logs.has_uncreated_logs()
    }

    /// The epoch of this process's registration.
    pub(crate) fn epoch(&self) -> Option<BrokerEpoch> {
        self.link.epoch
    }

    pub(crate) fn step(&mut self, input: Input) {
        match input {
            Input::Message(_, Message::GroupResponse { stream, result, .. })
                if self.shares.awaits(stream) =>
            {
                self.complete_share_call(stream, *result);
            }
            Input::Message(from, message @ Message::GroupRequest { .. }) => {
                self.receive_from_client(from, &message);
            }
            Input::Message(
                from,
                message @ (Message::TransactionRequest { .. }
                | Message::TransactionResponse { .. }
                | Message::GroupResponse { .. }),
            ) => self.receive_transactional(from, message),
            Input::Message(Node::Broker(peer), Message::StopAnnounced) => self.prepare_for_stop(peer),
            Input::Message(Node::Broker(leader), Message::StopPrepared { should_wait }) => {
                if let Some(stop) = &mut self.planned_stop {
                    stop.handle_response(leader, Some(should_wait));
                }
            }
            Input::Message(Node::Broker(peer), message) => self.receive_from_broker(peer, message),
            Input::Message(Node::Controller(_), message) => self.receive_from_controller(message),
            Input::Message(client, message) => self.receive_from_client(client, &message),
            Input::Timer(timer) => self.timer(timer),
            Input::Terminate => self.announce_stop(),
        }
        self.release_responses();
        while let Some(deferred) = self.rt.next_deferred() {
            match deferred {
                Deferred::Effect(handle, effect) => self.perform(handle.at, effect),
                Deferred::Propose(at, proposal) => self.alter_partition(at, proposal),
                Deferred::Event(event) => self.report(event),
            }
        }
        self.drive_coordinator(false);
        self.drive_transactions(false);
        self.drive_shares();
        self.hold_responses();
    }

    fn timer(&mut self, timer: Timer) {
        self.rt.timers.fired(&self.cx, timer);
        match timer {
            Timer::Tick => self.update_lifecycle(BrokerLifecycle::tick),
            Timer::Coordinator => self.drive_coordinator(true),
            Timer::TransactionCoordinator => self.drive_transactions(true),
            // Every step drives them.
            Timer::Shares => {}
            Timer::Verified(call) => self.append_verified(call),
            Timer::PlannedStop => self.announce_stop(),
            Timer::Feed => self.check_feed(),
            Timer::CallTimeout(call) => self.complete_call(call, Err(None)),
            Timer::LogManager => self.rt.timers.set(&self.cx, self.rt.logs.maintain(&self.rt), timer),
            Timer::DiskThreads => self.run_disk_threads(),
            Timer::Flush(at) => {
                if let Some(handle) = self.rt.get(at) {
                    self.rt.logs.flush(&self.rt, at, &handle);
                }
            }
            Timer::Cleaner => {
                if let Some(pause) = self.rt.logs.clean(&self.rt) {
                    self.cx.after(pause + self.cx.millis(0..20), timer);
                }
            }
            Timer::Replica(at) => {
                if let Some(handle) = self.rt.get(at) {
                    handle.replica.borrow_mut().postpone_late_isr_check(self.cx.now());
                    self.rt.update(&handle, |replica, out| replica.tick(self.cx.now(), out));
                }
            }
            Timer::UpdateFetcher(at) => self.update_fetcher(at),
            Timer::Fetcher(leader) => self.fetch(leader),
            Timer::Serve(stream) => self.serve(stream),
            Timer::EpochsWritten(id) => self.write_epochs(id),
            Timer::QueuedUpdate(instance) => self.continue_update_task(instance),
            Timer::SlowCheckpoint(id) => self.finish_slow_checkpoint(id),
            Timer::DiskRecovered => {
                self.rt.stalls.end_all();
                self.release_metadata();
            }
            Timer::CreateLogs => self.create_next_logs(),
            Timer::HeldWrite(stream) => self.drive_connection(stream),
            Timer::Sync | Timer::SlowSync => unreachable!("only controllers set them"),
        }
    }

    fn perform(&mut self, at: TopicPartition, effect: Effect) {
        match effect {
            Effect::Produced { ticket, done } => self.complete_write(ticket, &done),
            Effect::WakeFetch { ticket } => self.complete_read(ticket),
            Effect::WakeStream { stream } => self.wake_stream(stream, at),
            Effect::ProposeIsr(proposal) => self.alter_partition(at, proposal),
            // Proposals are sent at once, so none is waiting to be withdrawn.
            Effect::WithdrawIsr => {}
            Effect::FetchStateChanged => {
                let delay = self.cx.millis(0..self.cx.pick(&[1, 1, 100]));
                self.cx.after(delay, Timer::UpdateFetcher(at));
            }
            Effect::Emit(event) => {
                if matches!(event, ReplicaEvent::Truncation { .. }) && self.rt.logs.is_in_mid_sync(at) {
                    self.cx.count(Event::TruncationInMidSync);
                }
                if let Some(topic) = self.image.topic_name(at.topic) {
                    histories::record(&mut self.histories, topic, at.partition.0, &event, self.cx.now());
                }
                self.cx.observe(Observation::Replica(at, event));
            }
            other => unreachable!("{other:?} is performed by the runtime"),
        }
    }

    fn report(&self, event: LogEvent) {
        self.cx.log(format_args!("broker {}: {event}", self.id));
        match &event {
            LogEvent::SegmentDeleted { topic, partition, .. } => {
                self.cx.count(Event::SegmentDeleted);
                let at = |topic| TopicPartition { topic, partition: PartitionIndex(*partition) };
                if self.image.topic_id(topic).is_some_and(|topic| self.rt.logs.is_in_mid_sync(at(topic))) {
                    self.cx.count(Event::RetentionInMidSync);
                }
            }
            LogEvent::LogCompacted { .. } => self.cx.count(Event::LogCompacted),
            LogEvent::CompactionFailed { .. } => self.cx.count(Event::CompactionFailed),
            LogEvent::StrayLog { .. } => self.cx.count(Event::StrayLogSetAside),
            LogEvent::StorageUnavailable { .. } => self.cx.count(Event::StorageUnavailable),
            LogEvent::FormerDirectory { .. } => self.cx.count(Event::FormerDirectoryMarked),
            LogEvent::OutdatedDirectory { .. } => self.cx.count(Event::OutdatedDirectoryMarked),
            LogEvent::LogsDisplaced { .. } => self.cx.count(Event::LogsDisplaced),
            LogEvent::RecordsLost { .. } => self.cx.count(Event::LossReported),
            LogEvent::RepairBlocked { .. } => self.cx.count(Event::RepairBlocked),
            LogEvent::RepairCompleted { .. } => self.cx.count(Event::RepairCompleted),
            LogEvent::RepairAbandoned { .. } => self.cx.count(Event::RepairAbandoned),
            LogEvent::LogRecovered { reason, .. } if reason.contains(".torn") => {
                self.cx.count(Event::TornTailKept);
            }
            LogEvent::ReplicaDamaged { topic, partition, .. }
            | LogEvent::RepairStarted { topic, partition, .. } => {
                if let Some(topic) = self.image.topic_id(topic) {
                    let at = TopicPartition { topic, partition: PartitionIndex(*partition) };
                    self.cx.observe(Observation::Log(at, event));
                }
            }
            _ => {}
        }
    }

    fn close(&mut self) {
        self.exited = true;
        match self.rt.logs.close(&self.rt, self.link.epoch) {
            Ok(true) => self.cx.count(Event::CleanShutdown),
            unclean => self.cx.log(format_args!("broker {}: unclean shutdown: {unclean:?}", self.id)),
        }
    }
}
