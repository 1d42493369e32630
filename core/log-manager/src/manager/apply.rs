//! Applies metadata to the local replicas: deletions, settings, new logs, leaders, then followers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use minikafka_metadata::{ConfigResource, Delta, MINIKAFKA_VERSION, PartitionState, Recovery, local_plan};
use minikafka_model::{Offset, PartitionIndex, TopicId, TopicPartition, Uuid, seeded_bug};
use minikafka_replication::{PartitionMetadata, Replica, Severity, brokers_of};
use minikafka_storage::{Checkpoint, CheckpointName, DamagedCopy, Log, LogConfig, LogError, PartitionDir};

use super::assignments::AssignedSince;
use super::lost_metadata::UNVERIFIED;
use super::{Condition, Departure, Hosted, LogManager, Logs, State, lock};
use crate::config::SeededBug;
use crate::event::{LogEvent, RepairStage};
use crate::garbage::Garbage;
use crate::metadata::RegisteredImage;
use crate::metadata_checkpoint::{MetadataWentBack, fingerprint};
use crate::repair::Copying;
use crate::replica_update::{ReplicaUpdate, take_log};
use crate::runtime::{NewReplica, Runtime};
use crate::set_aside::{RepairCheckpoint, SetAside};
use crate::store::{Inventory, Opened, Source, shortened_reason};
use crate::topic_settings::TopicSettings;

/// Creating a log takes several syncs, which the disk combines when they arrive together.
const CREATION_THREADS: usize = 8;

/// What a starting broker does for each replica that is assigned to it.
#[derive(Default)]
struct LoadPlan {
    sources: Vec<(TopicPartition, Source)>,
    /// Entries of the high watermark checkpoint, for the missing logs with which this broker would be elected.
    wiped_leaders: Vec<(CheckpointName, Option<Offset>)>,
    /// The repairs that the restart has interrupted.
    copying: BTreeMap<TopicPartition, Copying>,
}

/// A log that is about to be opened.
struct ToOpen {
    at: TopicPartition,
    topic: Arc<str>,
    source: Source,
    settings: Arc<TopicSettings>,
    config: LogConfig,
    /// The checkpointed high watermark, which an accepted loss removes.
    committed: Offset,
    /// Whether its directory has `accept-data-loss`, which opening the log removes.
    accepts_loss: bool,
}

impl<H: Clone> LogManager<H> {
    /// Brings the replicas in line with `image`. `delta` is the change since the previous call. The first call
    /// ignores it, and opens and recovers the logs with their topics' settings.
    ///
    /// # Errors
    /// The first image lacks history that an earlier process had applied. The broker must exit.
    pub fn apply(
        &self,
        rt: &impl Runtime<Handle = H>,
        image: RegisteredImage,
        delta: &Delta,
    ) -> Result<(), MetadataWentBack> {
        let mut state = lock(&self.state);
        match &mut *state {
            State::AwaitingMetadata(inventory) => {
                let inventory = std::mem::take(inventory);
                *state = State::Closed;
                *state = State::Running(Box::new(self.load(rt, image, inventory)?));
                lock(&self.awaiting_metadata).clear();
                *lock(&self.assigned_since) = AssignedSince::default();
            }
            State::Running(logs) => {
                logs.image = image;
                self.apply_delta(rt, logs, delta);
            }
            State::Closed => {}
        }
        if let State::Running(logs) = &mut *state {
            self.advance_repairs(rt, logs, |at| delta.partitions.contains_key(&at));
        }
        Ok(())
    }

    /// Opens this broker's logs at start-up, and gives each its role.
    fn load(
        &self,
        rt: &impl Runtime<Handle = H>,
        image: RegisteredImage,
        found: Inventory,
    ) -> Result<Logs<H>, MetadataWentBack> {
        let Inventory { clean, is_older_copy, mut superseded, mut partitions, damaged, events, .. } = found;
        let begun = rt.now().mono;
        events.into_iter().for_each(|event| rt.emit(event));
        self.reclaim_shared_directories(rt, &image, &mut partitions);

        let LoadPlan { sources, wiped_leaders, copying } =
            self.plan_load(rt, &image, &mut partitions, &damaged, is_older_copy);
        lock(&self.metadata_checkpoint).check(
            &*self.store.disk,
            image.broker_epoch(),
            fingerprint(&image),
        )?;
        // These entries tell the next start, too, that the logs are missing.
        if let Err(error) = self.store.directory.save(Checkpoint::HighWatermark, wiped_leaders) {
            self.directory_error(rt, &error);
        }

        let mut orphaned_copies: Vec<_> = damaged.into_iter().map(|copy| copy.path).collect();
        orphaned_copies.retain(|copy| !copying.values().flat_map(Copying::paths).any(|path| path == copy));

        // Only a log with other replicas can be compared with them.
        let is_replicated = |at| image.partition(at).is_some_and(|state| state.replicas.len() > 1);
        let replicated = || sources.iter().map(|(at, _)| *at).filter(|at| is_replicated(*at)).collect();
        self.mark_superseded_logs(rt, &image, &replicated(), &mut superseded);
        let accepts_loss = lock(&self.metadata_checkpoint).accepts_loss();
        let unverified = if accepts_loss { replicated() } else { BTreeSet::new() };
        let older_copies = if is_older_copy { Some(replicated()) } else { None };

        for at in copying.keys() {
            self.set_stage(rt, *at, RepairStage::Copying, "the damage was found before the last restart");
        }
        let leaving = partitions.into_keys().map(|name| (name, Departure::Stray)).collect();
        let mut logs = Logs {
            broker: self.config.broker,
            image,
            hosted: BTreeMap::new(),
            unhealthy: BTreeMap::new(),
            copying,
            orphaned_copies,
            unverified,
            older_copies,
            superseded,
            leaving,
            closing: Vec::new(),
            name_conflicts: BTreeMap::new(),
            being_added: BTreeMap::new(),
        };
        self.save_superseded_logs(rt, &mut logs);
        self.checkpoint_history(rt, &logs);
        self.checkpoint_metadata(rt, &logs.image);
        self.rename_leaving(rt, &mut logs);

        let existing = sources.iter().filter(|(_, source)| matches!(source, Source::Existing(_))).count();
        let recovered = self.open_logs(rt, &mut logs, sources);
        let took_ms = u64::try_from(rt.now().mono.since(begun).as_millis()).unwrap_or(u64::MAX);
        rt.emit(LogEvent::Recovery { logs: existing, recovered, clean, took_ms });
        self.report_compacted_topics(rt, &logs);

        logs.assign_roles(rt, logs.hosted.keys());
        rt.leaders_ready();
        Ok(logs)
    }

    /// Decides where the log of each assigned replica comes from. It takes the directories that it uses out of
    /// `directories`, so those that remain are strays.
    fn plan_load(
        &self,
        rt: &impl Runtime<Handle = H>,
        image: &RegisteredImage,
        directories: &mut BTreeMap<CheckpointName, PartitionDir>,
        damaged: &[DamagedCopy],
        is_older_copy: bool,
    ) -> LoadPlan {
        let wiped = directories.is_empty() && lock(&self.metadata_checkpoint).is_absent();
        let may_lack_logs = wiped || is_older_copy;
        seeded_bug!(self.config, OlderCopyLeadsWithNewLog => let may_lack_logs = wiped);

        let mut plan = LoadPlan::default();
        let assigned = image.partitions().filter(|(_, state)| state.replicas.contains(&self.config.broker));
        for (at, state) in assigned {
            let Some(topic) = image.topic_name(at.topic) else { continue };
            let name = (topic.to_string(), at.partition);

            // An empty log that is elected would make the other replicas truncate everything.
            let leads_next = self.leads_next(state);
            let misleads = leads_next && state.replicas.len() > 1;
            let source = match directories.get(&name).cloned() {
                Some(dir) if self.store.may_hold(&dir, at.topic) => {
                    directories.remove(&name);
                    Source::Existing(dir)
                }
                None if self.store.had_log(&name) => Source::Missing,
                Some(dir) if self.store.accepts_loss(&dir) => Source::New,
                _ if misleads && may_lack_logs => {
                    plan.wiped_leaders.push((name, Some(Offset::ZERO)));
                    Source::Missing
                }
                None if wiped && leads_next => {
                    let reason =
                        "The log directory is new and there is no other replica; starting empty".to_owned();
                    rt.emit(LogEvent::LogRecovered { topic: name.0, partition: at.partition.0, reason });
                    Source::New
                }
                _ => Source::New,
            };
            plan.sources.push((at, source));

            for copy in damaged.iter().filter(|copy| copy.is_of(topic, at.partition)) {
                // The topic may have been deleted and created again.
                let checkpoint = RepairCheckpoint::read(&*self.store.disk, &copy.path).ok().flatten();
                if checkpoint.is_none_or(|checkpoint| checkpoint.topic == at.topic) {
                    plan.copying.entry(at).or_default().unread.push(copy.path.clone());
                }
            }
        }
        plan
    }

    /// Whether this broker will be elected whatever its log has lost.
    fn leads_next(&self, state: &PartitionState) -> bool {
        state.last_known_elr == Some(self.config.broker) || state.isr == [self.config.broker]
    }

    fn apply_delta(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>, delta: &Delta) {
        let plan = local_plan(&logs.image, delta, self.config.broker);
        let changed: BTreeSet<TopicPartition> = plan.lead.keys().chain(plan.follow.keys()).copied().collect();
        let new = changed.iter().filter(|at| !logs.hosted.contains_key(at));
        let new: Vec<_> = new.map(|at| (*at, Source::New)).collect();
        let changes_what_is_kept = !new.is_empty() || !plan.delete.is_empty() || !delta.configs.is_empty();
        if changes_what_is_kept {
            self.checkpoint_metadata(rt, &logs.image);
        }
        // That checkpoint alone shows no loss once restored controllers have passed its offset.
        seeded_bug!(self.config, HistoryOmitsSettings => let changes_what_is_kept = false);
        let has_new_epoch = plan.lead.values().chain(plan.follow.values()).any(|it| it.leader_epoch_rose);
        let may_have_founding_id = delta.features.contains(MINIKAFKA_VERSION);
        if changes_what_is_kept || has_new_epoch || may_have_founding_id {
            self.checkpoint_history(rt, logs);
        }
        self.delete(rt, logs, &plan.delete.keys().copied().collect::<Vec<_>>());
        self.reconfigure(rt, logs, &delta.configs);
        self.open_logs(rt, logs, new);
        logs.follow_assignments(changed.iter().copied());
        logs.assign_roles(rt, plan.lead.keys());
        rt.leaders_ready();
        logs.assign_roles(rt, plan.follow.keys());
        if !delta.brokers.is_empty() {
            let brokers = Arc::new(brokers_of(&logs.image));
            for hosted in logs.hosted.values().filter(|hosted| !changed.contains(&hosted.at)) {
                hosted.update(rt, ReplicaUpdate::Brokers(Arc::clone(&brokers)));
            }
        }
    }

    fn delete(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>, partitions: &[TopicPartition]) {
        if partitions.is_empty() {
            return;
        }
        rt.remove(partitions);
        for hosted in partitions.iter().filter_map(|at| logs.hosted.remove(at)) {
            hosted.update(rt, ReplicaUpdate::Removal);
            let delay = hosted.settings.delete_delay();
            let has_directory = logs.name_conflicts.remove(&hosted.at).is_none();
            if has_directory {
                logs.closing.push(hosted.clone());
                // A reassignment completes even if its only member came from an unclean election, and lacks records.
                let may_be_last_copy = logs
                    .image
                    .partition(hosted.at)
                    .is_some_and(|state| state.recovery == Recovery::Recovering);
                let departure = if may_be_last_copy { Departure::Stray } else { Departure::Delete(delay) };
                logs.leaving.entry(hosted.name()).or_insert(departure);
            }
            logs.being_added.remove(&hosted.at);
            logs.unhealthy.remove(&hosted.at);
            logs.unverified.remove(&hosted.at);
            lock(&self.repairs).remove(&hosted.at);
            for path in logs.copying.remove(&hosted.at).unwrap_or_default().paths().cloned() {
                if logs.image.topic(hosted.at.topic).is_some() {
                    // Nothing has shown that the remaining replicas have these records.
                    logs.orphaned_copies.push(path);
                } else {
                    self.discard(rt, delay, Garbage::Directory(path));
                }
            }
        }
        self.rename_leaving(rt, logs);
    }

    fn rename_leaving(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>) {
        logs.orphaned_copies.retain(|copy| {
            let renamed = self.store.keep_as_stray(copy).map(|path| {
                let reason = format!("{} belongs to no assigned replica and can be deleted", path.display());
                rt.emit(LogEvent::FileSetAside { reason });
            });
            renamed.inspect_err(|error| self.directory_error(rt, error)).is_err()
        });
        let mut deleted = Vec::new();
        let mut delays = Vec::new();
        let mut strays = Vec::new();
        logs.closing.retain(|hosted| rt.is_stalled(&hosted.handle));
        let in_use: BTreeSet<_> = logs.closing.iter().map(Hosted::name).collect();
        for (name, departure) in logs.leaving.iter().filter(|(name, _)| !in_use.contains(name)) {
            match *departure {
                Departure::Delete(delay) => {
                    deleted.push(name.clone());
                    delays.push(delay);
                }
                Departure::Stray => strays.push(name.clone()),
            }
        }
        let directory = &self.store.directory;
        for (index, path) in self.renamed(rt, directory.delete_partitions(&with_random_ids(rt, &deleted))) {
            self.discard(rt, delays[index], Garbage::Directory(path));
            logs.leaving.remove(&deleted[index]);
        }
        if strays.is_empty() {
            return;
        }
        let dropped = self.store.update_checkpoints(&strays);
        let results = dropped.and_then(|()| directory.set_strays(&with_random_ids(rt, &strays)));
        for (index, path) in self.renamed(rt, results) {
            let (topic, partition) = strays[index].clone();
            let path = path.display().to_string();
            rt.emit(LogEvent::StrayLog { topic, partition: partition.0, path });
            logs.leaving.remove(&strays[index]);
        }
    }

    /// Reports the failures among a batch of renames. Returns the index and new path of each success.
    fn renamed(
        &self,
        rt: &impl Runtime,
        results: Result<Vec<Result<PathBuf, LogError>>, LogError>,
    ) -> Vec<(usize, PathBuf)> {
        let report = |error: &LogError| self.directory_error(rt, error);
        let results = results.inspect_err(report).unwrap_or_default().into_iter().enumerate();
        results.filter_map(|(index, path)| Some((index, path.inspect_err(report).ok()?))).collect()
    }

    /// Retries the renames and opens that lacked space, descriptors or a name, for as long as they succeed.
    pub(super) fn retry_unopened(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>) {
        self.rename_leaving(rt, logs);
        logs.release_free_names();
        let unopened = logs.unhealthy.iter().filter_map(|(at, condition)| match condition {
            Condition::Unopened(source) if !logs.name_conflicts.contains_key(at) => {
                Some((*at, source.clone()))
            }
            Condition::Unopened(_) | Condition::Damaged { .. } => None,
        });
        for batch in unopened.collect::<Vec<_>>().chunks(CREATION_THREADS) {
            self.open_logs(rt, logs, batch.to_vec());
            logs.assign_roles(rt, batch.iter().map(|(at, _)| at));
            if batch.iter().all(|(at, _)| logs.unhealthy.contains_key(at)) {
                break;
            }
        }
    }

    /// Hosts a replica for each partition, offline if its log cannot be opened. Returns how many logs were
    /// scanned.
    pub(super) fn open_logs(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        sources: Vec<(TopicPartition, Source)>,
    ) -> usize {
        if sources.is_empty() {
            return 0;
        }
        // A jump is noticed only between two readings, so the first one precedes any record that could expire.
        self.expiry_time(rt);
        self.find_name_conflicts(rt, logs, &sources);
        let recovers = sources.iter().any(|(_, source)| matches!(source, Source::Existing(_)));
        let threads = if recovers { self.config.recovery_threads } else { CREATION_THREADS };
        let mut resolved = BTreeMap::new();
        let to_open = sources.into_iter().filter_map(|(at, source)| {
            let topic = Arc::clone(logs.image.topic_name(at.topic)?);
            let settings = self.settings(&mut resolved, &logs.image, at.topic);
            let config = settings.log_config(rt.random());
            let (committed, accepts_loss) = match &source {
                Source::Existing(dir) => (self.store.committed_end(&topic, at), self.store.accepts_loss(dir)),
                Source::New | Source::Missing => (Offset::ZERO, false),
            };
            Some(ToOpen { at, topic, source, settings, config, committed, accepts_loss })
        });
        let to_open: Vec<ToOpen> = to_open.collect();
        let store = &self.store;
        let leaving = &logs.leaving;
        let name_conflicts = &logs.name_conflicts;
        let now = rt.now();
        let spare = store.reserve_descriptors(self.config.spare_descriptors);
        let results = rt.parallel(&to_open, threads, |it| {
            let free = !leaving.contains_key(&(it.topic.to_string(), it.at.partition))
                && !name_conflicts.contains_key(&it.at);
            free.then(|| store.open_log(&it.topic, it.at, &it.source, &it.config, now.wall))
        });
        drop(spare);

        let mut scanned = 0;
        let mut replicas = Vec::with_capacity(to_open.len());
        for (it, result) in to_open.iter().zip(results) {
            logs.unhealthy.insert(it.at, Condition::Unopened(it.source.clone()));
            // The first fetch must report what is set aside, or a leader without a log could pick a successor
            // that has less.
            let copying = logs.copying.get_mut(&it.at);
            let loaded = copying.map_or(Ok(()), |copying| self.load_set_aside(copying, &it.config, now.wall));
            let mut replica = match result.map(|opened| loaded.and(opened)) {
                Some(Ok(opened)) => {
                    scanned += usize::from(!matches!(opened, Opened::Healthy { scanned: false, .. }));
                    self.replica_of(rt, logs, it, opened)
                }
                Some(Err(error)) => {
                    self.directory_error(rt, &error);
                    Replica::offline(it.at, error.to_string())
                }
                None => {
                    let conflict = logs.name_conflicts.get(&it.at).map(String::as_str);
                    let reason = conflict.unwrap_or("an earlier log of this name cannot be renamed yet");
                    Replica::offline(it.at, reason.to_owned())
                }
            };
            let copying = logs.copying.get(&it.at);
            seeded_bug!(self.config, SetAsideLogForgotten => let copying = None);
            if let Some(copying) = copying {
                replica.report_set_aside(copying.set_aside.iter().filter_map(SetAside::restorable_end).max());
            }
            replicas.push(NewReplica {
                topic: Arc::clone(&it.topic),
                replica,
                settings: Arc::clone(&it.settings),
            });
        }
        for it in &to_open {
            // The directory may be a new one.
            logs.being_added.remove(&it.at);
        }
        logs.follow_assignments(to_open.iter().map(|it| it.at));
        for (ToOpen { at, topic, settings, source, .. }, handle) in to_open.into_iter().zip(rt.add(replicas))
        {
            let created_at = matches!(source, Source::New).then_some(now.mono);
            logs.hosted.insert(at, Hosted { at, topic, handle, settings, last_flush: now.mono, created_at });
        }
        scanned
    }

    fn replica_of(&self, rt: &impl Runtime, logs: &mut Logs<H>, it: &ToOpen, opened: Opened) -> Replica {
        let high_watermark =
            self.store.directory.checkpointed(Checkpoint::HighWatermark, &it.topic, it.at.partition);
        let is_older_copy = logs.is_older_copy(it.at) && matches!(it.source, Source::Existing(_));
        let is_superseded = logs.superseded.contains(it.at);
        let online = |log| {
            let config = it.settings.replica.clone();
            let mut replica = Replica::new(it.at, self.config.broker, log, high_watermark, config);
            if is_older_copy {
                replica.mark_older_copy();
            }
            if is_superseded {
                replica.mark_superseded(self.superseded_reason(&it.topic, it.at));
            }
            if self.continues_assignment(&it.topic, it.at) {
                replica.mark_assignment_unbroken();
            }
            replica.with_group_commit()
        };
        // Followers would truncate to it, although they may have kept more.
        let state = logs.image.partition(it.at);
        let leads_next = state.is_some_and(|state| self.leads_next(state));
        let misleads = leads_next && state.is_some_and(|state| state.replicas.len() > 1);
        let is_superseded_leader = misleads && is_superseded;

        let (log, severity, reason) = match opened {
            Opened::Healthy { log, change, cut_batches, .. } => {
                if let Some(reason) = change {
                    let topic = it.topic.to_string();
                    let partition = it.at.partition.0;
                    rt.emit(LogEvent::LogRecovered { topic, partition, reason });
                }
                let end = log.end_offset();
                let committed = high_watermark.unwrap_or(Offset::ZERO);
                let severity = misleads.then_some(Severity::Shortened);
                seeded_bug!(self.config, TornTailIsDamage => let severity = cut_batches.then_some(Severity::TailLost(committed)).or(severity));
                seeded_bug!(self.config, OlderCopyLeadsUnchecked => let misleads = false);
                seeded_bug!(self.config, OlderCopyCountsAsShortened => let misleads = misleads && end >= committed);
                if is_superseded_leader && it.accepts_loss {
                    (
                        log,
                        Severity::Outdated,
                        "it is in a former directory, and waits a few seconds for its followers".to_owned(),
                    )
                } else if is_superseded_leader {
                    (log, Severity::Superseded, self.superseded_reason(&it.topic, it.at))
                } else if is_older_copy && misleads {
                    (log, Severity::Outdated, "the log may be an older copy".to_owned())
                } else if logs.unverified.contains(&it.at) && !logs.copying.contains_key(&it.at) {
                    let severity = Severity::Outdated;
                    seeded_bug!(self.config, UnverifiedLogComparedByLength => let severity = Severity::Shortened);
                    (log, severity, UNVERIFIED.to_owned())
                } else if let Some(severity) = severity.filter(|_| end < committed) {
                    (log, severity, shortened_reason(end, committed))
                } else {
                    if leads_next && end < it.committed {
                        rt.emit(LogEvent::records_lost(
                            &it.topic,
                            it.at,
                            shortened_reason(end, it.committed),
                        ));
                    }
                    logs.unhealthy.remove(&it.at);
                    return online(log);
                }
            }
            // No follower that is behind may copy it and take over.
            Opened::Damaged { log, severity: Severity::ReadOnly, reason } if is_superseded_leader => {
                (log, Severity::TailLost(it.committed), format!("it is in a former directory, and {reason}"))
            }
            Opened::Damaged { log, severity, reason } => (log, severity, reason),
            Opened::Unusable { reason } => {
                self.record_damage(rt, logs, it.at, reason.clone(), None, None);
                return Replica::offline(it.at, reason);
            }
        };
        let mut replica = online(log);
        // Nothing waits on a new replica, so the effects do not matter.
        replica.mark_damaged(reason.clone(), severity, &mut Vec::new());
        self.record_damage(rt, logs, it.at, reason, Some(severity), None);
        replica
    }

    fn reconfigure(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        changed: &BTreeSet<ConfigResource>,
    ) {
        if changed.is_empty() {
            return;
        }
        self.settings_version.fetch_add(1, Ordering::AcqRel);
        let all = changed.contains(&ConfigResource::ClusterDefault)
            || changed.contains(&ConfigResource::Broker(self.config.broker));
        let mut resolved = BTreeMap::new();
        for hosted in logs.hosted.values_mut() {
            if !all && !changed.contains(&ConfigResource::Topic(hosted.at.topic)) {
                continue;
            }
            hosted.settings = self.settings(&mut resolved, &logs.image, hosted.at.topic);
            rt.configure(&hosted.handle, Arc::clone(&hosted.settings));
            let config = hosted.settings.log_config(rt.random());
            hosted.update(rt, ReplicaUpdate::Config(config, hosted.settings.replica.clone()));
        }
    }

    fn settings(
        &self,
        cache: &mut BTreeMap<TopicId, Arc<TopicSettings>>,
        image: &RegisteredImage,
        topic: TopicId,
    ) -> Arc<TopicSettings> {
        let resolve = || Arc::new(TopicSettings::resolve(&self.config, image, topic));
        Arc::clone(cache.entry(topic).or_insert_with(resolve))
    }
}

/// Adds the id that makes each directory's new name unique.
fn with_random_ids<'a>(
    rt: &impl Runtime,
    names: &'a [CheckpointName],
) -> Vec<(&'a str, PartitionIndex, Uuid)> {
    names.iter().map(|(topic, partition)| (topic.as_str(), *partition, Uuid(rt.random()))).collect()
}

impl<H: Clone> Logs<H> {
    /// A log that is being copied has its own rules for taking over.
    fn is_older_copy(&self, at: TopicPartition) -> bool {
        let has_stale_marker = self.older_copies.as_ref().is_some_and(|it| it.contains(&at));
        (has_stale_marker || self.superseded.contains(at)) && !self.copying.contains_key(&at)
    }

    pub(super) fn has_set_aside(&self, at: TopicPartition) -> bool {
        self.copying.get(&at).is_some_and(|copying| copying.paths().next().is_some())
    }

    /// Makes these replicas leaders or followers. Their epoch checkpoints are written together. A replica that
    /// has set its log aside leads only after [`LogManager::take_over`].
    pub(super) fn assign_roles<'a>(
        &self,
        rt: &impl Runtime<Handle = H>,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) {
        let brokers = Arc::new(brokers_of(&self.image));
        let effects = partitions.into_iter().filter_map(|at| {
            let handle = &self.hosted.get(at)?.handle;
            let state = self.image.partition(*at)?;
            if state.leader == Some(self.broker) && self.has_set_aside(*at) {
                return None;
            }
            let metadata = PartitionMetadata::from(&**state);
            let effects = rt.submit(handle, ReplicaUpdate::Role(metadata, Arc::clone(&brokers)));
            Some((handle.clone(), effects))
        });
        rt.perform(effects.collect());
    }
}

impl<H: Clone> Hosted<H> {
    fn update(&self, rt: &impl Runtime<Handle = H>, update: ReplicaUpdate) {
        let effects = rt.submit(&self.handle, update);
        if !effects.is_empty() {
            rt.perform(vec![(self.handle.clone(), effects)]);
        }
    }

    /// See [`take_log`].
    pub(super) fn take_log(&self, rt: &impl Runtime<Handle = H>) -> Option<Log> {
        rt.update(&self.handle, take_log)
    }
}
