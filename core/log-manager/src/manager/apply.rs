//! Applies committed metadata to the local replicas. The broker calls it for each new image.
//!
//! The first image opens the logs (`startup.rs`). A later one is applied in this order: deletions, new logs,
//! the leaders whose partitions have changed, such followers, and then the replicas for which only a setting or
//! a registration has changed. Deletions come first, because a topic that was deleted and created again needs
//! the same directory names. Each replica gets the image in one step (`replica_update.rs`).
//!
//! Creating 10,000 logs takes seconds, and a failover must not wait for that. So one call creates only some of
//! them. The broker then applies any newer metadata, and otherwise an empty change, which creates the next ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use minikafka_metadata::{ConfigResource, Delta, LocalPlan, local_plan};
use minikafka_model::{TopicId, TopicPartition, seeded_bug};

use super::assignments::AssignedSince;
use super::{LogManager, Logs, State, lock};
use crate::config::SeededBug;
use crate::metadata::RegisteredImage;
use crate::metadata_checkpoint::MetadataWentBack;
use crate::runtime::Runtime;
use crate::store::Source;
use crate::topic_settings::TopicSettings;

impl<H: Clone> LogManager<H> {
    /// Brings the replicas in line with `image`. `delta` is the change since the previous call. The first
    /// call ignores it, and opens and recovers the logs with their topics' settings.
    ///
    /// # Errors
    /// Returns an error if the first image lacks metadata that an earlier run applied. The broker must exit.
    pub fn apply(
        &self,
        rt: &impl Runtime<Handle = H>,
        image: RegisteredImage,
        delta: &Delta,
    ) -> Result<(), MetadataWentBack> {
        let mut state = lock(&self.state);
        match &mut *state {
            State::AwaitingMetadata(inventory) => {
                let inventory = std::mem::take(&mut **inventory);
                // The manager stays closed if the metadata is refused.
                *state = State::Closed;
                *state = State::Running(Box::new(self.load(rt, image, inventory)?));
                lock(&self.awaiting_metadata).clear();
                *lock(&self.assigned_since) = AssignedSince::default();
            }
            State::Running(logs) => {
                logs.image = image;
                if delta.is_empty() && !logs.uncreated.is_empty() {
                    self.create_next_logs(rt, logs);
                } else {
                    self.apply_delta(rt, logs, delta);
                }
                self.has_uncreated_logs.store(!logs.uncreated.is_empty(), Ordering::Release);
            }
            State::Closed => {}
        }

        // A repair may have waited for this change, such as the replica's removal from the ISR.
        if let State::Running(logs) = &mut *state {
            self.advance_repairs(rt, logs, |at| delta.partitions.contains_key(&at));
        }
        Ok(())
    }

    /// Whether an earlier change has left logs to create. [`LogManager::apply`] with an empty delta goes on with them.
    pub fn has_uncreated_logs(&self) -> bool {
        self.has_uncreated_logs.load(Ordering::Acquire) && !self.has_failed()
    }

    /// Creates the next of the logs that an earlier change has left.
    fn create_next_logs(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>) {
        let next = std::iter::from_fn(|| logs.uncreated.pop_first()).take(self.config.new_logs_per_step);
        let next = Vec::from_iter(next);
        self.open_logs(rt, logs, next.iter().map(|at| (*at, Source::New)).collect());
        logs.update_replicas(rt, &next);
    }

    /// Applies the change that has led to `logs.image`.
    fn apply_delta(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>, delta: &Delta) {
        let plan = local_plan(&logs.image, delta, self.config.broker);
        let changed: BTreeSet<TopicPartition> = plan.lead.keys().chain(plan.follow.keys()).copied().collect();
        let not_hosted =
            changed.iter().filter(|at| !logs.hosted.contains_key(at) && !logs.uncreated.contains(at));
        let mut new_logs: Vec<_> = not_hosted.map(|at| (*at, Source::New)).collect();
        self.checkpoint_before_use(rt, logs, delta, &plan, &new_logs);

        self.remove_replicas(rt, logs, &plan.delete.keys().copied().collect::<Vec<_>>());
        let reconfigured = self.resolve_changed_settings(rt, logs, &delta.configs);
        let left = new_logs.split_off(new_logs.len().min(self.config.new_logs_per_step));
        logs.uncreated.extend(left.iter().map(|(at, _)| *at));
        self.open_logs(rt, logs, new_logs);
        let hosted = Vec::from_iter(changed.iter().copied().filter(|at| logs.hosted.contains_key(at)));
        logs.update_being_added(hosted);

        // Clients wait only for the leaders that have a log. As in Kafka, they see a large topic at once, and
        // retry a partition whose log has yet to be created.
        logs.update_replicas(rt, plan.lead.keys());
        rt.leaders_ready();
        logs.update_replicas(rt, plan.follow.keys());
        self.note_final_log_ends(rt, logs, plan.follow.keys());

        let affected =
            if delta.brokers.is_empty() { reconfigured } else { logs.hosted.keys().copied().collect() };
        logs.update_replicas(rt, affected.iter().filter(|at| !changed.contains(at)));
    }

    /// Records on disk that this metadata was applied, before any log depends on it. If the controllers are
    /// later restored from an older copy, the next start detects the loss. A change that only alters an ISR,
    /// for example, is left to the periodic checkpoint.
    fn checkpoint_before_use(
        &self,
        rt: &impl Runtime,
        logs: &Logs<H>,
        delta: &Delta,
        plan: &LocalPlan,
        new_logs: &[(TopicPartition, Source)],
    ) {
        let changes_what_is_kept =
            !new_logs.is_empty() || !plan.delete.is_empty() || !delta.configs.is_empty();
        if changes_what_is_kept {
            self.checkpoint_metadata(rt, &logs.image);
        }

        // The metadata checkpoint stores an offset, so it cannot reveal a loss once the log of the restored
        // controllers has grown past that offset. The history file (`history_file.rs`) can. It also stores
        // the entry's term and checksum, the epochs in use, and the *founding id*, which tells apart two
        // clusters that were created with the same cluster id.
        seeded_bug!(self.config, HistoryOmitsSettings => let changes_what_is_kept = false);
        let has_new_epoch =
            plan.lead.values().chain(plan.follow.values()).any(|replica| replica.leader_epoch_rose);
        let may_have_founding_id = !delta.features.is_empty();
        if changes_what_is_kept || has_new_epoch || may_have_founding_id {
            self.checkpoint_history(rt, logs);
        }
    }

    /// Resolves the settings of each partition whose topic, or whose broker's defaults, are among `changed`.
    /// Returns those partitions. Their replicas have yet to be updated.
    fn resolve_changed_settings(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        changed: &BTreeSet<ConfigResource>,
    ) -> Vec<TopicPartition> {
        let mut reconfigured = Vec::new();
        if changed.is_empty() {
            return reconfigured;
        }

        // Raise the version first, so that the cleaner does not go on with settings that it checked earlier.
        self.settings_version.fetch_add(1, Ordering::AcqRel);

        let defaults_changed = changed.contains(&ConfigResource::ClusterDefault)
            || changed.contains(&ConfigResource::Broker(self.config.broker));
        let mut resolved = BTreeMap::new();
        for hosted in logs.hosted.values_mut() {
            if !defaults_changed && !changed.contains(&ConfigResource::Topic(hosted.at.topic)) {
                continue;
            }
            hosted.settings = self.settings(&mut resolved, &logs.image, hosted.at.topic);
            hosted.log_config = hosted.settings.log_config(rt.random());
            rt.configure(&hosted.handle, Arc::clone(&hosted.settings));
            reconfigured.push(hosted.at);
        }
        reconfigured
    }

    /// Resolves a topic's settings, once for all partitions that share `cache`.
    pub(super) fn settings(
        &self,
        cache: &mut BTreeMap<TopicId, Arc<TopicSettings>>,
        image: &RegisteredImage,
        topic: TopicId,
    ) -> Arc<TopicSettings> {
        let resolve = || Arc::new(TopicSettings::resolve(&self.config, image, topic));
        Arc::clone(cache.entry(topic).or_insert_with(resolve))
    }
}
