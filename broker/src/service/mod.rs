//! What both doors call: the replicas, what they want done, callers that wait, topic settings, checkpoints, timers.

mod apply;
mod consume;
mod followers;
mod log_runtime;
mod perform;
mod produce;
mod refusals;
mod registry;
mod traces;
mod waiting;
mod wakeups;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use minikafka_log_manager::LogManager;
use minikafka_metadata::Image;
use minikafka_model::{BrokerId, TopicPartition};
use minikafka_node::{Clock, EventRing, Faults};
use minikafka_replication::{Effect, IsrProposal, Replica};
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) use consume::{ReadAnswer, ReadAsk};
pub(crate) use followers::{Followers, StreamTimes};
pub(crate) use produce::{WriteOutcome, WriteStart};
pub(crate) use refusals::FailedWrite;
pub(crate) use registry::{Registry, ReplicaCell};
pub(crate) use traces::Traces;
pub(crate) use waiting::{StreamWakes, Waiting};
pub(crate) use wakeups::Wakeups;

use crate::event::{Event, SilentControllers};
use crate::metrics::BrokerMetrics;
use crate::settings::BrokerSettings;

/// ISR proposals that the link has not sent yet: at most one for each partition.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    queue: Mutex<BTreeMap<TopicPartition, IsrProposal>>,
    news: Notify,
}

impl Proposals {
    fn put(&self, at: TopicPartition, proposal: IsrProposal) {
        self.queue.lock().insert(at, proposal);
        self.news.notify_one();
    }

    fn put_if_absent(&self, at: TopicPartition, proposal: IsrProposal) {
        self.queue.lock().entry(at).or_insert(proposal);
        self.news.notify_one();
    }

    fn withdraw(&self, at: TopicPartition) {
        self.queue.lock().remove(&at);
    }

    /// Takes at most `most` of them.
    pub(crate) fn take(&self, most: usize) -> BTreeMap<TopicPartition, IsrProposal> {
        let mut queue = self.queue.lock();
        let rest = queue.keys().nth(most).copied().map(|at| queue.split_off(&at)).unwrap_or_default();
        std::mem::replace(&mut *queue, rest)
    }

    /// Whether there are any.
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.lock().is_empty()
    }

    /// Completes when there is one.
    pub(crate) async fn news(&self) {
        self.news.notified().await;
    }
}

/// What the fetcher pool has to hear: partitions whose leader to ask has changed, at most one entry for each replica, and another number of
/// threads.
#[derive(Debug, Default)]
pub(crate) struct AskChanges {
    partitions: Mutex<BTreeSet<TopicPartition>>,
    threads: AtomicUsize,
    news: Notify,
}

impl AskChanges {
    fn put(&self, at: TopicPartition) {
        self.partitions.lock().insert(at);
        self.news.notify_one();
    }

    /// `num.replica.fetchers` is this from now on.
    fn put_threads(&self, per_source: usize) {
        self.threads.store(per_source, Ordering::Release);
        self.news.notify_one();
    }

    /// The number of threads for each source; none while nothing was said of it.
    pub(crate) fn threads(&self) -> Option<usize> {
        Some(self.threads.load(Ordering::Acquire)).filter(|threads| *threads > 0)
    }

    /// Takes the partitions.
    pub(crate) fn take(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut *self.partitions.lock())
    }

    /// Completes when there is one.
    pub(crate) async fn news(&self) {
        self.news.notified().await;
    }
}

/// Controllers say something on the metadata feed every half a second.
const CONTROLLERS_SPEAK: Duration = Duration::from_secs(2);

/// The replicas and everything around them. Shared by the doors, the fetchers and the link to the controllers.
#[derive(Debug)]
pub(crate) struct Service {
    /// This broker.
    pub(crate) id: BrokerId,
    /// Its settings.
    pub(crate) settings: Arc<BrokerSettings>,
    /// The clocks.
    pub(crate) clock: Clock,
    /// The newest metadata.
    pub(crate) image: ArcSwap<Image>,
    /// The metadata that clients are told: it names a leader here only once that leads.
    pub(crate) told: ArcSwap<Image>,
    /// The replicas.
    pub(crate) replicas: Registry,
    /// Callers that wait.
    pub(crate) waiting: Waiting,
    /// When followers' streams were last heard.
    pub(crate) followers: Followers,
    refusals: refusals::Refusals,
    /// Bytes of answers that clients have yet to take: where these are many, fetches give less.
    pub(crate) unsent: AtomicUsize,
    /// Writes that are followed.
    pub(crate) traces: Traces,
    /// Alarms of the replicas.
    pub(crate) wakeups: Wakeups,
    /// ISR changes for the controllers.
    pub(crate) proposals: Proposals,
    /// Work for the fetcher pool.
    pub(crate) ask_changes: AskChanges,
    /// Wakes the log maintenance thread.
    pub(crate) maintenance_due: Notify,
    /// What happened.
    pub(crate) events: Arc<EventRing<Event>>,
    /// What it counts.
    pub(crate) metrics: BrokerMetrics,
    /// The faults of the lab.
    pub(crate) faults: Arc<Faults>,
    /// The data directory.
    pub(crate) logs: LogManager<Arc<ReplicaCell>>,
    /// Completes when the log directory has failed: the process ends, for it is the only one.
    pub(crate) directory_failed: Notify,
}

impl Service {
    /// The cores and rings of a broker, before any metadata is known.
    pub(crate) fn new(
        settings: Arc<BrokerSettings>,
        clock: Clock,
        image: Image,
        events: Arc<EventRing<Event>>,
        faults: Arc<Faults>,
        logs: LogManager<Arc<ReplicaCell>>,
    ) -> Service {
        let image = Arc::new(image);
        Service {
            id: settings.id,
            settings,
            clock,
            image: ArcSwap::from(Arc::clone(&image)),
            told: ArcSwap::from(image),
            replicas: Registry::default(),
            waiting: Waiting::default(),
            followers: Followers::default(),
            refusals: refusals::Refusals::default(),
            unsent: AtomicUsize::new(0),
            traces: Traces::default(),
            wakeups: Wakeups::default(),
            proposals: Proposals::default(),
            ask_changes: AskChanges::default(),
            maintenance_due: Notify::new(),
            events,
            metrics: BrokerMetrics::default(),
            faults,
            logs,
            directory_failed: Notify::new(),
        }
    }

    /// Brings one input to a replica, and performs what it wants done after its lock is released.
    pub(crate) fn with_replica<T>(
        &self,
        cell: &Arc<ReplicaCell>,
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> T {
        let (answer, effects) = self.input(cell, input);
        self.perform(cell, effects);
        answer
    }

    /// Brings one input to a replica; the effects are the caller's to perform.
    pub(crate) fn input<T>(
        &self,
        cell: &Arc<ReplicaCell>,
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> (T, Vec<Effect>) {
        let mut effects = Vec::new();
        let mut core = cell.lock();
        let locked = Instant::now();
        let answer = input(&mut core.replica, &mut effects);
        let wake = core.replica.next_wake();
        // An alarm that rings too early does no harm; moving it at each write would cost more than the write.
        let rearm = match (core.armed, wake) {
            (Some(armed), Some(wake)) => wake < armed,
            (None, Some(_)) => true,
            (_, None) => false,
        };
        if rearm {
            self.wakeups.arm(cell.at, core.armed, wake);
            core.armed = wake;
        }
        let next_segment =
            core.replica.writable_log().is_some_and(minikafka_storage::Log::needs_next_segment);
        let watched = self.traces.any().then(|| core.replica.bounds().map(|bounds| bounds.high_watermark));
        drop(core);
        self.metrics.lock_hold.took(locked.elapsed());
        if next_segment {
            self.logs.prepare_next_segment(self, cell.at);
        }
        if let Some(high_watermark) = watched {
            self.saw_high_watermark(cell, high_watermark);
        }
        (answer, effects)
    }

    /// A sentence where no controller has been heard for so long that the ISR can hardly change.
    pub(crate) fn silent_controllers(&self) -> Option<SilentControllers> {
        let silence = self.metrics.controller_silence(self.clock.mono())?;
        (silence > CONTROLLERS_SPEAK).then(|| SilentControllers {
            controllers_silent_ms: u64::try_from(silence.as_millis()).unwrap_or(u64::MAX),
        })
    }

    /// Tells and keeps an event.
    pub(crate) fn tell(&self, event: impl Into<Event>) {
        self.events.tell(self.clock.wall(), event.into());
    }

    /// Rings the alarms that are due; gives back when the next one is.
    pub(crate) fn ring(&self) -> Option<minikafka_model::Mono> {
        let now = self.clock.mono();
        for at in self.wakeups.take_due(now) {
            let Some(cell) = self.replicas.get(at) else { continue };
            cell.lock().armed = None;
            self.with_replica(&cell, |replica, out| replica.tick(now, out));
        }
        self.wakeups.next()
    }
}
