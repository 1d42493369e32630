//! This broker's report on a partition or on the cluster.
//!
//! Two terms recur:
//!
//! - A *repair* replaces a damaged log by fetching it again. It is *blocked* while it cannot go on, for
//!   example because it waits for another broker's copy.
//! - A *straggler* is a slow follower that its leader has held out of the ISR and that has not rejoined yet.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_metadata::{DirectoryKind, Image};
use minikafka_model::config::keys;
use minikafka_model::{BrokerId, Mono, PartitionIndex, TopicPartition};
use minikafka_node::{Action, IoKind};
use minikafka_replication::ReplicaStatus;
use minikafka_report::{
    AutoCreation, AwaitedDirectories, BrokerDiagnostics, Elapsed, HungDisk, Limits, PartitionQuery, Recent,
    ServiceDiagnostics,
};
use minikafka_watch::collect::describe_partition;
use minikafka_watch::partition_key;

use super::{Explainer, ms, queried_partition};
use crate::event::Event;
use crate::kafka::check_topic_name;
use crate::partition::Partition;

/// Maximum number of recent events in an explanation.
const MAX_RECENT_EVENTS: usize = 3;
/// Maximum age of those events.
const MAX_EVENT_AGE_MS: i64 = 60_000;
/// Maximum number of replicas that are listed because their repair is blocked.
const MAX_BLOCKED_REPAIRS: usize = 100;
/// Maximum number of offline leaders that are listed. Their reasons are long and usually identical.
const MAX_OFFLINE_LEADERS: usize = 3;
/// Maximum number of partitions that [`Explainer::troubled_partitions`] returns.
const MAX_TROUBLED: usize = 4;
/// A follower that has been behind for less than this is replicating normally, and is not reported.
pub(super) const NOTICEABLE_LAG: Duration = Duration::from_millis(300);
/// An ISR member that is behind for longer than this cannot be relied on to stay in the ISR.
const FAILING_LAG: Duration = Duration::from_secs(2);

impl Explainer {
    /// Reports what this broker knows about the queried partition. A query without a topic is about the
    /// cluster.
    pub(crate) fn diagnostics(&self, query: &PartitionQuery) -> BrokerDiagnostics {
        let now = self.clock.mono();
        let image = self.metadata.load();
        let hosted = queried_partition(&image, query).and_then(|at| self.partitions.get(at));
        let settings = hosted.as_ref().map(|hosted| hosted.settings());
        let bytes = |bytes: Option<usize>| bytes.map_or(u64::MAX, |bytes| bytes as u64);
        let is_about_cluster = query.topic.is_empty();

        let partition = describe_partition(&image, &self.settings.config, query);
        let replica = hosted.as_ref().map(|hosted| self.replica(hosted, query, now));
        let mut refused_topics = self.diagnostics.refused_topics.concerning(&query.topic, now);
        refused_topics.retain(|name, _| image.topic_id(name).is_none());

        // A query about the whole cluster describes only the first blocked repair, because the others often
        // have the same reason.
        let blocked = self.blocked_repairs(hosted.as_ref().map(|hosted| hosted.at));
        let described = if is_about_cluster { blocked.first() } else { hosted.as_ref() };

        BrokerDiagnostics {
            id: self.id,
            fenced: image.broker(self.id).is_none_or(|own| own.fenced),
            controller_silence_ms: self.diagnostics.metrics.controller_silence(now).map(ms),
            is_applying_metadata: self.diagnostics.metrics.is_applying_metadata(),
            metadata_offset: image.offset(),
            applied_offset: *self.diagnostics.metrics.applied_offset.lock(),
            partition,
            replica,
            limits: Limits {
                request: self.settings.request_max_bytes as u64,
                batch: bytes(settings.as_ref().map(|it| it.rules.max_message_bytes)),
                segment: bytes(settings.as_ref().map(|it| it.log.segment_bytes as usize)),
            },
            recent: described
                .into_iter()
                .filter_map(|it| self.repair(it, now))
                .chain(self.fenced_on_former_directory(&image))
                .chain(self.recent_write_failures(query))
                .chain(self.injected_faults())
                .collect(),
            shortage: self.logs.describe_shortage(),
            blocked_repairs: blocked.iter().map(|it| format!("{}-{}", it.topic, it.at.partition)).collect(),
            failed_writes: self.diagnostics.clients.failed_writes(Some(&query.topic)),
            throttled_clients: self.diagnostics.clients.throttled_on(&query.topic),
            auto_creation: self.auto_creation(&image, query),
            troubled_partitions: self.troubled_partitions(&image, &query.topic, now),
            below_min_isr: if is_about_cluster { self.below_min_isr(&image) } else { Vec::new() },
            offline_leaders: if is_about_cluster { self.offline_leaders(&image) } else { BTreeMap::new() },
            hung_disk: self.hung_disk(queried_partition(&image, query)),
            refused_topics,
            service: self.service(query, &image, now),
        }
    }

    /// Returns up to [`MAX_BLOCKED_REPAIRS`] replicas whose repair is blocked. The `queried` one comes first.
    /// Those of internal topics come last, because they are numerous and would crowd out the others.
    fn blocked_repairs(&self, queried: Option<TopicPartition>) -> Vec<Arc<Partition>> {
        let mut blocked =
            Vec::from_iter(self.logs.blocked_repairs().into_iter().filter_map(|at| self.partitions.get(at)));
        // `false` sorts before `true`.
        blocked.sort_by_key(|hosted| (Some(hosted.at) != queried, hosted.topic.starts_with("__")));
        blocked.truncate(MAX_BLOCKED_REPAIRS);
        blocked
    }

    /// Reports whether this broker is registering or stopping. For `PartitionQuery::health` and
    /// `PartitionQuery::all_replicas`, it also lists the stragglers and the ISR members that lag by more than
    /// [`FAILING_LAG`]. For `all_replicas`, it adds the offline replicas and each topic's
    /// `min.insync.replicas`.
    fn service(&self, query: &PartitionQuery, image: &Image, now: Mono) -> ServiceDiagnostics {
        let mut service = ServiceDiagnostics {
            registering: self.registered.get().is_none(),
            stopping: self.stopping.requested(),
            incarnation: self.registered.incarnation,
            heartbeat_interval_ms: Some(ms(self.settings.heartbeat_interval)),
            ..ServiceDiagnostics::default()
        };
        if query.topic.is_empty() {
            service.awaited_directories = self.awaited_directories(image);
        }

        if *query == PartitionQuery::health() || *query == PartitionQuery::all_replicas() {
            for hosted in self.partitions.all().iter().filter(|hosted| hosted.removes_stragglers()) {
                service.removes_stragglers = true;
                service.stragglers.extend(stragglers(hosted));
            }
        }
        if *query == PartitionQuery::health() {
            service.failing_replicas =
                self.partitions.all().iter().filter_map(|it| lagging_members(it, now)).collect();
        }
        if *query != PartitionQuery::all_replicas() {
            return service;
        }

        for hosted in self.partitions.all().iter() {
            let (status, _) = hosted.status(image);
            let mut failing = followers_behind(&status, now, FAILING_LAG);
            failing.extend(status.offline_reason.is_some().then_some(self.id.0));
            if !failing.is_empty() {
                service.failing_replicas.insert(partition_key(&hosted.topic, hosted.at.partition.0), failing);
            }
            service.min_isr.insert(hosted.topic.to_string(), hosted.settings().replica.min_insync_replicas);
        }
        service
    }

    /// Lists the partitions that wait because brokers have restarted on other data directories, while the
    /// ones that they have left may hold committed records. Only replicas with a blocked repair are locked.
    fn awaited_directories(&self, image: &Image) -> BTreeMap<String, AwaitedDirectories> {
        let blocked = self.logs.blocked_repairs().into_iter().filter_map(|at| self.partitions.get(at));
        let awaited = blocked.filter_map(|hosted| {
            let new = hosted.status(image).0.awaited_directories?;
            let brokers = new.brokers.iter().map(|id| id.0).collect();
            let absent = new.absent.iter().map(|id| id.0).collect();
            let key = partition_key(&hosted.topic, hosted.at.partition.0);
            let has_old_directory = |id: &&BrokerId| {
                image.directory(**id).is_some_and(|directory| directory.kind != DirectoryKind::Empty)
            };
            let on_old_directories = new.brokers.iter().filter(has_old_directory).map(|id| id.0).collect();
            Some((
                key,
                AwaitedDirectories {
                    brokers,
                    on_old_directories,
                    is_every_replica: new.is_every_replica,
                    absent,
                },
            ))
        });
        awaited.collect()
    }

    /// Lists the partitions that this broker leads and whose ISR is below the minimum. No replica is locked.
    fn below_min_isr(&self, image: &Image) -> Vec<String> {
        let led = image.partitions().filter(|(_, state)| state.leader == Some(self.id));
        let below = led.filter(|(at, state)| {
            let configured =
                self.partitions.get(*at).map_or(0, |it| it.settings().replica.min_insync_replicas);
            state.isr.len() < configured.min(state.replicas.len())
        });
        below
            .filter_map(|(at, _)| Some(format!("{}-{}", image.topic_name(at.topic)?, at.partition)))
            .collect()
    }

    /// The first few partitions that this broker should lead but has no log for, each with the reason.
    fn offline_leaders(&self, image: &Image) -> BTreeMap<String, String> {
        let leads = |at| image.partition(at).is_some_and(|state| state.leader == Some(self.id));
        let without_log =
            self.partitions.all().into_iter().filter(|it| it.summary().bounds.is_none() && leads(it.at));
        let described = without_log.filter_map(|hosted| {
            let (status, _) = hosted.status(image);
            Some((format!("{}-{}", hosted.topic, hosted.at.partition), status.offline_reason?))
        });
        described.take(MAX_OFFLINE_LEADERS).collect()
    }

    /// Describes the topic that a write would create automatically. Returns `None` if the topic would not be
    /// created, or would then refuse the write.
    fn auto_creation(&self, image: &Image, query: &PartitionQuery) -> Option<AutoCreation> {
        let config = &self.settings.config;
        let partitions = usize::try_from(config.get(keys::NUM_PARTITIONS)).unwrap_or(0);
        let replication_factor = usize::try_from(config.get(keys::DEFAULT_REPLICATION_FACTOR)).unwrap_or(0);
        let min_isr = image.default_replication_config(config, Some(self.id)).min_isr(replication_factor);
        let active_brokers = image.brokers().values().filter(|broker| broker.is_active()).count();

        let would_create = self.settings.auto_create_topics
            && image.topic_by_name(&query.topic).is_none()
            && check_topic_name(&query.topic).is_ok()
            && usize::try_from(query.partition).is_ok_and(|index| index < partitions)
            && image.uncordoned_brokers() >= replication_factor
            && active_brokers >= min_isr;
        would_create.then_some(AutoCreation { partitions, replication_factor })
    }

    /// Returns up to [`MAX_TROUBLED`] partitions of a topic whose local replica is offline, has a blocked
    /// repair or a slow disk, or waits for a follower.
    fn troubled_partitions(&self, image: &Image, topic: &str, now: Mono) -> Vec<i32> {
        let Some(topic) = image.topic_by_name(topic) else { return Vec::new() };
        let blocked = self.logs.blocked_repairs();
        let is_troubled = |partition: &PartitionIndex| {
            let hosted = self.partitions.get(TopicPartition { topic: topic.id, partition: *partition });
            hosted.is_some_and(|hosted| {
                let (status, _) = hosted.status(image);
                status.offline_reason.is_some()
                    || blocked.contains(&hosted.at)
                    || hosted.slow_time(IoKind::Write).is_some()
                    || waits_for_joining(&status)
                    || !late_followers(&status, now).is_empty()
            })
        };
        topic.partitions.keys().copied().filter(is_troubled).map(|it| it.0).take(MAX_TROUBLED).collect()
    }

    /// Describes the hung operation that the partition waits for, or else the broker's oldest one.
    fn hung_disk(&self, at: Option<TopicPartition>) -> Option<HungDisk> {
        let hangs = self.replicas.hangs.load();
        let own = at.and_then(|at| hangs.replicas.get(&at));
        Some(HungDisk { reason: own.or(hangs.oldest.as_ref())?.to_string(), stops_replica: own.is_some() })
    }

    /// Lists the injected faults as details. The diagnosis itself uses only their measured effects.
    fn injected_faults(&self) -> impl Iterator<Item = Recent> {
        self.settings.fault_table.list().into_iter().map(|fault| {
            let delays = matches!(fault.spec.action, Action::Delay | Action::Slow) && fault.spec.delay_ms > 0;
            let delay = delays.then(|| format!("a delay of {}", Elapsed(fault.spec.delay_ms)));
            let rate = fault.spec.bytes_per_s.map(|bytes| format!("a limit of {bytes} B/s"));
            let effects = Vec::from_iter(delay.into_iter().chain(rate)).join(" and ");
            let effects = if effects.is_empty() { effects } else { format!(" with {effects}") };

            let text = format!(
                "Broker {} has an injected {} fault{effects} for another {}. `minikafka lab heal` ends it.",
                self.id,
                fault.spec.kind.word(),
                Elapsed(fault.expires_in_ms)
            );
            Recent { ms_ago: 0, text }
        })
    }

    /// Describes the stage of the replica's repair, if it is under repair.
    fn repair(&self, hosted: &Partition, now: Mono) -> Option<Recent> {
        let repair = self.logs.repair_status(hosted.at)?;
        let text = format!("The replica on broker {} {}: {}", self.id, repair.stage, repair.reason);
        Some(Recent { ms_ago: ms(now.since(repair.since)), text })
    }

    /// Reports that this broker stays fenced for lack of disk space. That happens after a restart on a log
    /// directory that it used before its latest one: those logs may be outdated, and the broker must record
    /// this on disk before it asks to be unfenced.
    fn fenced_on_former_directory(&self, image: &Image) -> Option<Recent> {
        let directory = self.logs.identity().directory;
        let is_former = image.former_directories(self.id).iter().any(|former| former.id == directory);
        (is_former && !self.logs.may_unfence() && self.logs.shortage().is_some()).then(|| Recent {
            ms_ago: 0,
            text: format!(
                "Broker {} stays fenced until it has space to note that it runs on a former directory.",
                self.id
            ),
        })
    }

    /// The latest events about failed writes to the queried partition.
    fn recent_write_failures(&self, query: &PartitionQuery) -> Vec<Recent> {
        let now = self.clock.wall();
        let is_failed_write = |event: &Event| match event {
            Event::Broker(event) => event.is_failed_write_to(&query.topic, query.partition),
            Event::Log(_) => false,
        };
        let recorded = self.diagnostics.events.newest(MAX_RECENT_EVENTS, is_failed_write);
        recorded
            .into_iter()
            .filter(|recorded| now.0 - recorded.time_ms < MAX_EVENT_AGE_MS)
            .map(|recorded| Recent {
                ms_ago: u64::try_from(now.0 - recorded.time_ms).unwrap_or(0),
                text: recorded.text,
            })
            .collect()
    }
}

/// The ISR members that have held back a leader's high watermark for a noticeable time.
pub(crate) fn late_followers(status: &ReplicaStatus, now: Mono) -> Vec<i32> {
    followers_behind(status, now, NOTICEABLE_LAG)
}

/// For a leader with ISR members that lag by more than [`FAILING_LAG`], returns the partition's `topic:index`
/// key and their ids. A replica that is locked is skipped.
fn lagging_members(hosted: &Partition, now: Mono) -> Option<(String, Vec<i32>)> {
    let status = hosted.lock_if_free().filter(|it| it.replica.leads())?.replica.status();
    let members = followers_behind(&status, now, FAILING_LAG);
    (!members.is_empty()).then(|| (partition_key(&hosted.topic, hosted.at.partition.0), members))
}

/// For a partition with stragglers, returns its `topic:index` key and their ids.
fn stragglers(hosted: &Partition) -> Option<(String, Vec<i32>)> {
    let ids = Vec::from_iter(hosted.try_lock()?.replica.status().stragglers.iter().map(|id| id.0));
    (!ids.is_empty()).then(|| (partition_key(&hosted.topic, hosted.at.partition.0), ids))
}

/// The ISR members that lack records and have not been caught up within `limit`.
fn followers_behind(status: &ReplicaStatus, now: Mono, limit: Duration) -> Vec<i32> {
    let Some(bounds) = status.bounds else { return Vec::new() };
    let late = status.followers.iter().filter(|(id, progress)| {
        status.isr.contains(id)
            && progress.acknowledged.unwrap_or(bounds.high_watermark) < bounds.log_end
            && progress.caught_up.is_none_or(|at| now.since(at) > limit)
    });
    late.map(|(id, _)| id.0).collect()
}

/// Whether a follower outside the ISR may be holding back a leader's high watermark. The leader also waits
/// for a follower that is about to join the ISR and has caught up recently.
fn waits_for_joining(status: &ReplicaStatus) -> bool {
    status.bounds.is_some_and(|it| it.high_watermark < it.log_end)
        && status.followers.iter().any(|(id, it)| status.joining.contains(id) && it.caught_up.is_some())
}
