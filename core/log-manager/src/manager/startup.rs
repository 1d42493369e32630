//! Matches the directories that were found at start-up with the first metadata, and opens the logs.
//!
//! | Assigned | Directory | Result |
//! |---|---|---|
//! | Yes | Present | The log is opened, and recovered after a crash |
//! | Yes | Absent | An empty log is created, unless the broker may have lost one. Then it is *missing* |
//! | No | Present | It is a *stray*: renamed to `*-stray`, and left for the operator |
//!
//! A missing log counts as damaged, so it takes no writes and no follower truncates to it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use minikafka_metadata::{DirectoryKind, PartitionState, Recovery};
use minikafka_model::{BrokerId, Offset, TopicPartition, seeded_bug};
use minikafka_storage::{Checkpoint, CheckpointName, DamagedCopy, PartitionDir};

use super::{Departure, LogManager, Logs, lock};
use crate::config::SeededBug;
use crate::event::{LogEvent, RepairStage};
use crate::metadata::RegisteredImage;
use crate::metadata_checkpoint::{MetadataWentBack, fingerprint};
use crate::repair::Copying;
use crate::runtime::Runtime;
use crate::set_aside::RepairCheckpoint;
use crate::store::{Inventory, Source};

/// What a starting broker does for each replica that is assigned to it.
#[derive(Default)]
struct LoadPlan {
    /// Where each log comes from.
    sources: Vec<(TopicPartition, Source)>,
    /// Entries of the high watermark checkpoint, for the missing logs with which this broker would be
    /// elected.
    wiped_leaders: Vec<(CheckpointName, Option<Offset>)>,
    /// The absent logs with which this broker would be elected, and which may be in another directory.
    awaited: BTreeSet<TopicPartition>,
    /// The repairs that the restart has interrupted.
    copying: BTreeMap<TopicPartition, Copying>,
}

impl<H: Clone> LogManager<H> {
    /// Opens this broker's logs at start-up, and gives each its role.
    ///
    /// It fails, and changes no log, if `image` lacks metadata that this broker had applied before.
    pub(super) fn load(
        &self,
        rt: &impl Runtime<Handle = H>,
        image: RegisteredImage,
        found: Inventory,
    ) -> Result<Logs<H>, MetadataWentBack> {
        let Inventory {
            clean,
            is_older_copy: has_stale_marker,
            mut superseded,
            mut new_logs,
            mut restored,
            mut partitions,
            damaged,
            events,
            ..
        } = found;
        let started_at = rt.now().mono;
        for event in events {
            rt.emit(event);
        }

        // If there are logs but no checkpoint lists any, the operator has copied them into a new directory.
        // Such a directory still counts as wiped, because it lacks all other logs.
        let has_own_logs = !partitions.is_empty() && !self.store.directory.checkpointed_names().is_empty();
        // Decide this before `check`, which forgets the checkpoint if the operator has accepted a loss.
        let wiped = !has_own_logs && lock(&self.metadata_checkpoint).is_absent();
        lock(&self.metadata_checkpoint).check(
            &*self.store.disk,
            image.broker_epoch(),
            fingerprint(&image),
        )?;

        self.confirm_incarnation(rt, &image);
        self.report_displaced_logs(rt, &image);

        // The controllers say which replicas are displaced. Where they cannot tell, the broker goes by its own
        // evidence. `outdated_since` detects an older copy by a gap in the broker epochs. A former directory and lost
        // metadata leave such a gap too, but have stricter rules of their own.
        let is_tracked = self.is_tracked(&image);
        let is_verified = image.directory(self.config.broker).is_some_and(|directory| directory.is_verified);
        let is_on_former_directory = self.is_on_former_directory(&image);
        let accepts_loss = lock(&self.metadata_checkpoint).accepts_loss();
        let outdated_since = if is_verified || is_on_former_directory || accepts_loss {
            None
        } else {
            self.outdated_since(&image)
        };
        if let Some(last_run) = outdated_since {
            rt.emit(LogEvent::OutdatedDirectory { last_broker_epoch: last_run.0 });
        }
        let is_older_copy = has_stale_marker || outdated_since.is_some();
        let had_other_directory = wiped || (is_on_former_directory && !is_tracked);

        // An outdated directory can lack logs too, but cannot be told apart from an interrupted start. So its absent
        // logs are created empty, and wait a few seconds for their followers like its other logs.
        let may_lack_logs = had_other_directory || has_stale_marker;
        seeded_bug!(self.config, OlderCopyLeadsWithNewLog => let may_lack_logs = had_other_directory);
        self.reclaim_shared_directories(rt, &image, &mut partitions);
        let LoadPlan { sources, wiped_leaders, awaited, mut copying } =
            self.plan_load(&image, &mut partitions, &damaged, may_lack_logs);
        // A checkpoint entry without a directory means a lost log. With these entries, the next start also
        // treats the logs as missing instead of creating empty ones.
        if let Err(error) = self.store.directory.save(Checkpoint::HighWatermark, wiped_leaders) {
            self.directory_error(rt, &error);
        }
        self.forget_unassigned_logs(rt, &image, &partitions);

        // Mark the logs that must be compared with the other replicas before they are trusted. A log without
        // other replicas can only be new. There are four kinds of mark:
        //
        // - superseded: the broker has run on another directory since, and the metadata does not say more.
        // - new: the log is absent, but may exist in another directory.
        // - unverified: the controllers have lost the metadata that the log was written under.
        // - older copy: the files may have been restored from a backup.
        let is_replicated = |at| image.partition(at).is_some_and(|state| state.replicas.len() > 1);
        let replicated = || sources.iter().map(|(at, _)| *at).filter(|at| is_replicated(*at)).collect();
        self.mark_superseded_logs(rt, &image, &replicated(), &awaited, &mut superseded);
        // The "new" marks are obsolete if the operator has copied the previous directory over this one. A
        // changed directory id alone does not prove that: `meta.properties` may have been deleted, or be the
        // only file that was copied. So the broker epoch in the history file must be from an earlier run too.
        let has_earlier_files = self.outdated_since(&image).is_some();
        seeded_bug!(self.config, MarksOutliveTheirDirectory => let has_earlier_files = false);
        if has_earlier_files && is_tracked {
            // An older backup of the same directory has its id, and its files must not pass for restored logs.
            new_logs.retain(|_| false);
        } else if has_earlier_files {
            new_logs.drop_if_foreign();
        }
        let assigned = BTreeSet::from_iter(sources.iter().map(|(at, _)| *at));
        new_logs.extend(&awaited);
        if wiped && is_tracked {
            // Only the operator can have put logs into a directory that has never run, so they count as restored.
            let is_awaited =
                |state: &PartitionState| self.is_displaced(state) && state.leads_next(self.config.broker);
            new_logs.extend(
                &assigned
                    .iter()
                    .copied()
                    .filter(|at| image.partition(*at).is_some_and(|it| is_awaited(it)))
                    .collect(),
            );
        }
        if !is_tracked && new_logs.is_damaged() {
            new_logs.extend(&assigned);
        } else if !is_tracked && had_other_directory {
            let absent = sources.iter().filter(|(_, source)| !matches!(source, Source::Existing(_)));
            new_logs.extend(&absent.map(|(at, _)| *at).collect());
        }
        new_logs.retain(|at| assigned.contains(at));
        if restored.is_damaged() {
            restored.extend(&replicated());
        }
        let unverified = if accepts_loss { replicated() } else { BTreeSet::new() };
        let older_copies = if is_older_copy { Some(replicated()) } else { None };

        // Resume the repairs that the restart has interrupted.
        for (at, copying) in &mut copying {
            let is_displaced = image.partition(*at).is_some_and(|state| self.is_displaced(state));
            let is_trusted = clean && !accepts_loss && !is_displaced && !superseded.contains(*at);
            seeded_bug!(self.config, FinishedRepairResumed => let is_trusted = false);
            copying.stopped_in_sync = is_trusted
                && image.partition(*at).is_some_and(|state| is_eligible(self.config.broker, state));
            self.set_stage(rt, *at, RepairStage::Copying, "the damage was found before the last restart");
        }
        let strays = partitions.into_keys().map(|name| (name, Departure::Stray)).collect();
        let mut logs = Logs {
            orphaned_copies: orphaned_copies(damaged, &copying),
            copying,
            unverified,
            older_copies,
            outdated_since,
            superseded,
            new_logs,
            restored,
            leaving: strays,
            ..Logs::new(self.config.broker, image)
        };

        // The marks and the metadata position are saved first, unless the disk is full. The strays are
        // renamed before logs are created, which may need their names.
        self.save_marks(rt, &mut logs);
        self.checkpoint_history(rt, &logs);
        lock(&self.metadata_checkpoint).tail_ages_known_since(rt.now().wall);
        self.checkpoint_metadata(rt, &logs.image);
        self.rename_leaving(rt, &mut logs);

        let existing = sources.iter().filter(|(_, source)| matches!(source, Source::Existing(_))).count();
        let recovered = self.open_logs(rt, &mut logs, sources);
        let took_ms = u64::try_from(rt.now().mono.since(started_at).as_millis()).unwrap_or(u64::MAX);
        rt.emit(LogEvent::Recovery { logs: existing, recovered, clean, took_ms });
        self.report_compacted_topics(rt, &logs);

        logs.update_replicas(rt, logs.hosted.keys());
        rt.leaders_ready();
        Ok(logs)
    }

    /// Warns if the broker has changed to a directory that has logs, but not the newest ones.
    fn report_displaced_logs(&self, rt: &impl Runtime, image: &RegisteredImage) {
        let logs = image.partitions().filter(|(_, state)| self.is_displaced(state)).count();
        match image.directory(self.config.broker).map(|directory| directory.kind) {
            _ if logs == 0 => {}
            Some(DirectoryKind::Former) => rt.emit(LogEvent::LogsDisplaced { logs, is_copy: false }),
            Some(DirectoryKind::OlderCopy) => rt.emit(LogEvent::LogsDisplaced { logs, is_copy: true }),
            Some(DirectoryKind::Empty) | None => {}
        }
    }

    /// Drops the checkpoint entries of logs that have no directory and are no longer assigned. If a topic of
    /// the same name were assigned later, such an entry would make its log count as lost. The entries of
    /// `strays` are dropped when their directories are renamed.
    fn forget_unassigned_logs(
        &self,
        rt: &impl Runtime,
        image: &RegisteredImage,
        strays: &BTreeMap<CheckpointName, PartitionDir>,
    ) {
        seeded_bug!(self.config, UnassignedLogsRemembered => return);
        let is_assigned = |(topic, partition): &CheckpointName| {
            let state = image.topic_by_name(topic).and_then(|topic| topic.partitions.get(partition));
            state.is_some_and(|state| state.replicas.contains(&self.config.broker))
        };

        let listed = self.store.directory.checkpointed_names().into_iter();
        let gone = Vec::from_iter(listed.filter(|name| !is_assigned(name) && !strays.contains_key(name)));
        if !gone.is_empty()
            && let Err(error) = self.store.update_checkpoints(&gone)
        {
            self.directory_error(rt, &error);
        }
    }

    /// Decides where the log of each assigned replica comes from. It takes the directories that it uses out
    /// of `directories`, so those that remain are strays. `may_lack_logs` says that any absent log may be in
    /// another directory, although no checkpoint entry shows it.
    fn plan_load(
        &self,
        image: &RegisteredImage,
        directories: &mut BTreeMap<CheckpointName, PartitionDir>,
        damaged: &[DamagedCopy],
        may_lack_logs: bool,
    ) -> LoadPlan {
        let mut plan = LoadPlan::default();
        let assigned = image.partitions().filter(|(_, state)| state.replicas.contains(&self.config.broker));
        for (at, state) in assigned {
            let Some(topic) = image.topic_name(at.topic) else { continue };
            let name = (topic.to_string(), at.partition);

            // An empty log that is elected would make the other replicas truncate everything. A sole replica
            // would reuse the offsets of the records in its other directory.
            let is_awaited =
                (may_lack_logs || self.is_displaced(state)) && state.leads_next(self.config.broker);
            let source = match directories.get(&name).cloned() {
                Some(dir) if self.store.may_hold(&dir, at.topic) => {
                    directories.remove(&name);
                    Source::Existing(dir)
                }
                None if self.store.had_log(&name) => Source::Missing,
                // The directory is not this topic's, and the operator has agreed to start without a log.
                Some(dir) if self.store.accepts_loss(&dir) => Source::New,
                _ if is_awaited => {
                    plan.wiped_leaders.push((name, Some(Offset::ZERO)));
                    Source::Missing
                }
                _ => Source::New,
            };
            if is_awaited && !matches!(source, Source::Existing(_)) {
                plan.awaited.insert(at);
            }
            plan.sources.push((at, source));

            // A `*-damaged` directory means that the restart has interrupted a repair.
            for copy in damaged.iter().filter(|copy| copy.is_of(topic, at.partition)) {
                // The topic may have been deleted and created again.
                let checkpoint = RepairCheckpoint::read(&*self.store.disk, &copy.path).ok().flatten();
                if checkpoint.is_none_or(|checkpoint| checkpoint.topic == at.topic)
                    && !self.store.has_been_renamed(&copy.path)
                {
                    plan.copying.entry(at).or_default().unread.push(copy.path.clone());
                }
            }
        }
        plan
    }
}

/// Whether, according to the metadata, `broker` has every committed record.
fn is_eligible(broker: BrokerId, state: &PartitionState) -> bool {
    state.recovery == Recovery::Recovered && (state.isr.contains(&broker) || state.elr.contains(&broker))
}

/// The `*-damaged` directories that no repair continues with, because their replicas are not assigned.
fn orphaned_copies(damaged: Vec<DamagedCopy>, copying: &BTreeMap<TopicPartition, Copying>) -> Vec<PathBuf> {
    let is_in_use = |path: &PathBuf| copying.values().flat_map(Copying::paths).any(|used| used == path);
    damaged.into_iter().map(|copy| copy.path).filter(|path| !is_in_use(path)).collect()
}
