//! Opens or creates logs, and hosts a replica for each: at start-up, for a new assignment, and in a repair.
//!
//! Every assigned partition gets a replica, in one of three states:
//!
//! - *Healthy.*
//! - *Unopened*: space, file descriptors or the directory's name were not available. The replica is offline
//!   until a retry succeeds.
//! - *Damaged*: its repair begins. This includes an intact log that may lack committed records, which must
//!   be compared with the other replicas before it leads.
//!
//! An intact log may lack records after a crash, if it may have been restored from a backup (an *older
//! copy*), or if the broker has had a newer version in another directory (it is *superseded*).

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_model::{Offset, TopicPartition, WallMs, seeded_bug};
use minikafka_replication::{Replica, Severity};
use minikafka_storage::{Checkpoint, Log, LogConfig, LogError};

use super::logs::others_will_follow;
use super::lost_metadata::UNVERIFIED;
use super::{Condition, Hosted, LogManager, Logs};
use crate::config::SeededBug;
use crate::event::LogEvent;
use crate::runtime::{NewReplica, Runtime};
use crate::set_aside::{Lineage, SetAside};
use crate::store::{Opened, Source, shortened_reason};
use crate::topic_settings::TopicSettings;

/// How many logs are created in parallel. Creating a log takes several syncs, which the disk combines when
/// they arrive together.
const CREATION_THREADS: usize = 8;

/// A log that is about to be opened.
struct OpenPlan {
    at: TopicPartition,
    topic: Arc<str>,
    source: Source,
    settings: Arc<TopicSettings>,
    config: LogConfig,
    /// The checkpointed high watermark before the log is opened. Accepting a loss removes that entry.
    committed: Offset,
    /// Whether its directory has `accept-data-loss`, which opening the log removes.
    accepts_loss: bool,
    /// Where the log ended when the broker shut down cleanly.
    end_at_shutdown: Option<Offset>,
}

/// What the checkpoints and the metadata say about a log that has been opened.
#[derive(Clone, Copy)]
struct LogProvenance {
    /// The checkpointed high watermark. `None` for a new log, or after an accepted loss.
    high_watermark: Option<Offset>,
    /// The files may come from a backup, or from a former directory.
    is_older_copy: bool,
    /// The broker has had a newer version of the log in another directory.
    is_superseded: bool,
    /// The replica's newest log is in another directory (`displaced.rs`).
    is_displaced: bool,
    /// The operator has put this log in the place of one that the partition waited for.
    is_substitute: bool,
    /// The log has grown while its broker was stopped, so the operator has copied files over it.
    is_restored: bool,
    /// This broker will be elected even if its log has lost records, because it is the last known leader or
    /// the only member of the ISR.
    leads_next: bool,
    /// This broker leads next, and has followers. They would truncate to its log, although they may have kept
    /// more.
    others_will_follow: bool,
}

impl LogProvenance {
    /// Whether the partition would go on with a log that has been superseded.
    fn is_superseded_leader(self) -> bool {
        self.is_superseded && self.leads_next
    }
}

/// The reason why a log cannot be used as it is.
struct Defect {
    severity: Severity,
    reason: String,
}

impl<H: Clone> LogManager<H> {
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
            logs.update_replicas(rt, batch.iter().map(|(at, _)| at));

            // The remaining logs would most likely meet the same shortage.
            let all_failed = batch.iter().all(|(at, _)| logs.unhealthy.contains_key(at));
            if all_failed {
                break;
            }
        }
    }

    /// Hosts a replica for each partition, offline if its log cannot be opened. Returns how many logs were
    /// scanned by recovery. The caller assigns the roles.
    pub(super) fn open_logs(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        sources: Vec<(TopicPartition, Source)>,
    ) -> usize {
        if sources.is_empty() {
            return 0;
        }

        // A jump of the clock is noticed only between two readings, so take one before any record can expire.
        self.expiry_time(rt);
        self.find_name_conflicts(rt, logs, &sources);

        let recovers = sources.iter().any(|(_, source)| matches!(source, Source::Existing(_)));
        let threads = if recovers { self.config.recovery_threads } else { CREATION_THREADS };
        let plans = self.plan_opens(rt, logs, sources);
        let now = rt.now();
        let results = self.open_in_parallel(rt, logs, &plans, threads, now.wall);
        debug_assert_eq!(results.len(), plans.len(), "each log has a result");

        let mut scanned = 0;
        let mut replicas = Vec::with_capacity(plans.len());
        for (plan, result) in plans.iter().zip(results) {
            // A repair that was interrupted cannot go on without the logs that it has set aside.
            let copying = logs.copying.get_mut(&plan.at);
            let loaded = match copying {
                Some(copying) => self.load_set_aside(copying, &plan.config, now.wall),
                None => Ok(()),
            };
            let result = result.map(|opened| loaded.and(opened));
            if matches!(&result, Some(Ok(opened)) if opened.was_scanned()) {
                scanned += 1;
            }
            if let Some(Ok(Opened::Healthy { log, .. })) = &result
                && let Some(copying) = logs.copying.get_mut(&plan.at)
            {
                copying.opened(&Lineage::of(log));
            }
            replicas.push(self.new_replica(rt, logs, plan, result));
        }

        if !logs.restored.is_durable() {
            self.save_marks(rt, logs);
        }

        // The directories may be new ones, so their assignment checkpoints must be written again.
        for plan in &plans {
            logs.being_added.remove(&plan.at);
        }
        logs.update_being_added(plans.iter().map(|plan| plan.at));

        let handles = rt.add(replicas);
        debug_assert_eq!(handles.len(), plans.len(), "each replica has a handle");
        for (OpenPlan { at, topic, settings, config, source, .. }, handle) in plans.into_iter().zip(handles) {
            let created_at = if matches!(source, Source::New) { Some(now.mono) } else { None };
            let hosted =
                Hosted { at, topic, handle, settings, log_config: config, last_flush: now.mono, created_at };
            logs.hosted.insert(at, hosted);
            self.assert_consistent(logs, at);
        }
        scanned
    }

    /// Resolves each log's settings. It also reads the checkpointed high watermark and looks for
    /// `accept-data-loss`, because opening the log may remove both.
    fn plan_opens(
        &self,
        rt: &impl Runtime,
        logs: &Logs<H>,
        sources: Vec<(TopicPartition, Source)>,
    ) -> Vec<OpenPlan> {
        let mut resolved = BTreeMap::new();
        let plans = sources.into_iter().filter_map(|(at, source)| {
            let topic = Arc::clone(logs.image.topic_name(at.topic)?);
            let settings = self.settings(&mut resolved, &logs.image, at.topic);
            let config = settings.log_config(rt.random());

            let mut plan = OpenPlan {
                at,
                topic,
                source,
                settings,
                config,
                committed: Offset::ZERO,
                accepts_loss: false,
                end_at_shutdown: None,
            };
            if let Source::Existing(dir) = &plan.source {
                plan.committed = self.store.committed_end(&plan.topic, at);
                plan.accepts_loss = self.store.accepts_loss(dir);
                plan.end_at_shutdown = self.store.directory.end_at_shutdown(dir);
            }
            Some(plan)
        });
        plans.collect()
    }

    /// Opens the logs on up to `threads` threads. A result is `None` if another log still has the directory's
    /// name.
    fn open_in_parallel(
        &self,
        rt: &impl Runtime,
        logs: &Logs<H>,
        plans: &[OpenPlan],
        threads: usize,
        now: WallMs,
    ) -> Vec<Option<Result<Opened, LogError>>> {
        let store = &self.store;
        let leaving = &logs.leaving;
        let name_conflicts = &logs.name_conflicts;

        // Even if the logs take every other descriptor, these are left for connections and checkpoints.
        let spare = store.reserve_descriptors(self.config.spare_descriptors);
        let results = rt.parallel(plans, threads, |plan| {
            let is_name_taken = leaving.contains_key(&(plan.topic.to_string(), plan.at.partition))
                || name_conflicts.contains_key(&plan.at);
            if is_name_taken {
                return None;
            }
            Some(store.open_log(&plan.topic, plan.at, &plan.source, &plan.config, now))
        });
        drop(spare);
        results
    }

    /// Builds the replica for one result of `open_in_parallel`. Without a log it is offline and unopened.
    fn new_replica(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        plan: &OpenPlan,
        result: Option<Result<Opened, LogError>>,
    ) -> NewReplica {
        logs.unhealthy.insert(plan.at, Condition::Unopened(plan.source.clone()));
        let mut replica = match result {
            Some(Ok(opened)) => self.replica_for_opened_log(rt, logs, plan, opened),
            Some(Err(error)) => {
                self.directory_error(rt, &error);
                Replica::offline(plan.at, error.to_string())
            }
            None => {
                let conflict = logs.name_conflicts.get(&plan.at).map(String::as_str);
                let reason = conflict.unwrap_or("an earlier log of this name cannot be renamed yet");
                Replica::offline(plan.at, reason.to_owned())
            }
        };

        // A leader that has lost its log picks its successor by what the followers report in their fetches.
        // So even the first fetch must report the log that a repair has set aside, or the leader could pick a
        // follower with fewer records.
        let copying = logs.copying.get(&plan.at);
        seeded_bug!(self.config, SetAsideLogForgotten => let copying = None);
        if let Some(copying) = copying {
            replica.report_set_aside(copying.set_aside.iter().filter_map(SetAside::restorable_end).max());
        }
        NewReplica { topic: Arc::clone(&plan.topic), replica, settings: Arc::clone(&plan.settings) }
    }

    /// Builds the replica of an opened log, and records it as healthy or damaged.
    fn replica_for_opened_log(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        plan: &OpenPlan,
        opened: Opened,
    ) -> Replica {
        if let Opened::Healthy { log, .. } | Opened::Damaged { log, .. } = &opened
            && plan.end_at_shutdown.is_some_and(|end| log.end_offset() > end)
        {
            logs.restored.extend(&[plan.at].into());
        }

        let provenance = self.provenance(logs, plan);
        let (log, Defect { severity, reason }) = match opened {
            Opened::Healthy { log, change, leftovers, cut_batches, .. } => {
                if !leftovers.is_empty() {
                    rt.emit(LogEvent::leftovers_found(&plan.topic, plan.at.partition, &leftovers));
                }
                if let Some(reason) = change {
                    let topic = plan.topic.to_string();
                    rt.emit(LogEvent::LogRecovered { topic, partition: plan.at.partition.0, reason });
                }

                let end = log.end_offset();
                let Some(defect) = self.defect_of_intact_log(logs, plan, provenance, end, cut_batches) else {
                    // A shortened log gets here as the next leader only if no follower could have the missing
                    // records, or the operator has accepted their loss.
                    if provenance.leads_next && end < plan.committed {
                        let reason = shortened_reason(end, plan.committed);
                        rt.emit(LogEvent::records_lost(&plan.topic, plan.at, reason));
                    }
                    logs.unhealthy.remove(&plan.at);
                    return self.online_replica(plan, provenance, log);
                };
                (log, defect)
            }
            // `ReadOnly` promises that the log is complete, so a follower that is behind could copy it and
            // take over. A superseded log may lack records at its end, so it gets `TailLost`
            // instead.
            Opened::Damaged { log, severity: Severity::ReadOnly, reason }
                if provenance.is_superseded_leader() =>
            {
                let reason = format!("it has had a newer version in another directory, and {reason}");
                (log, Defect { severity: Severity::TailLost(plan.committed), reason })
            }
            Opened::Damaged { log, severity, reason } => (log, Defect { severity, reason }),
            Opened::Unusable { reason } => {
                self.record_damage(rt, logs, plan.at, reason.clone(), None, None);
                return Replica::offline(plan.at, reason);
            }
        };

        let mut replica = self.online_replica(plan, provenance, log);
        // Nothing waits on a new replica, so the effects do not matter.
        replica.mark_damaged(reason.clone(), severity, &mut Vec::new());
        self.record_damage(rt, logs, plan.at, reason, Some(severity), None);
        replica
    }

    /// Builds the [`LogProvenance`] of a log that has just been opened.
    fn provenance(&self, logs: &Logs<H>, plan: &OpenPlan) -> LogProvenance {
        let directory = &self.store.directory;
        let state = logs.image.partition(plan.at);
        let others_will_follow = state.is_some_and(|state| others_will_follow(self.config.broker, state));

        // An outdated copy of the log directory may lack a log altogether. The empty log that is created in
        // its place counts as an older copy too, so that the followers do not truncate to it unchecked.
        let has_files = matches!(plan.source, Source::Existing(_));
        let replaces_absent_log = logs.outdated_since.is_some() && others_will_follow;
        let leads_next = state.is_some_and(|state| state.leads_next(self.config.broker));
        let is_listed_as_displaced = state.is_some_and(|state| self.is_displaced(state));
        let is_new = logs.new_logs.contains(plan.at);
        // The operator has copied a backup here, or asked for an empty log. The backup may be incomplete.
        let is_substitute = is_new
            && leads_next
            && !logs.copying.contains_key(&plan.at)
            && (has_files || (is_listed_as_displaced && matches!(plan.source, Source::New)));

        LogProvenance {
            high_watermark: directory.checkpointed(Checkpoint::HighWatermark, &plan.topic, plan.at.partition),
            is_older_copy: is_substitute
                || (logs.is_older_copy(plan.at) && (has_files || replaces_absent_log)),
            is_superseded: logs.superseded.contains(plan.at) || (is_listed_as_displaced && !is_substitute),
            is_displaced: is_listed_as_displaced || is_new,
            is_substitute,
            is_restored: logs.restored.contains(plan.at),
            leads_next,
            others_will_follow,
        }
    }

    /// Decides whether a log with intact files, which ends at `end`, must be compared with the other replicas
    /// before it takes writes. Returns the reason if so. Without the comparison:
    ///
    /// 1. Brokers 1 and 2 have 100 committed records. Broker 2 stops, so broker 1 is the last leader.
    /// 2. Broker 1 returns with 80 records, after a power loss or from a backup, and is elected.
    /// 3. Broker 2 returns, and truncates the last copy of 20 records.
    ///
    /// Only a seeded bug reads `cut_batches`.
    fn defect_of_intact_log(
        &self,
        logs: &Logs<H>,
        plan: &OpenPlan,
        provenance: LogProvenance,
        end: Offset,
        cut_batches: bool,
    ) -> Option<Defect> {
        if provenance.is_superseded_leader() {
            // `Superseded` waits for every follower without a time limit, `Outdated` only briefly.
            if plan.accepts_loss {
                let reason = "its loss is accepted, and it waits a few seconds for its followers";
                return Some(Defect { severity: Severity::Outdated, reason: reason.to_owned() });
            }
            let reason = self.superseded_reason(&plan.topic, plan.at);
            return Some(Defect { severity: Severity::Superseded, reason });
        }

        let committed = provenance.high_watermark.unwrap_or(Offset::ZERO);
        let is_older_leader =
            provenance.is_substitute || (provenance.is_older_copy && provenance.others_will_follow);
        seeded_bug!(self.config, OlderCopyLeadsUnchecked => let is_older_leader = false);
        seeded_bug!(self.config, OlderCopyCountsAsShortened => let is_older_leader = is_older_leader && end >= committed);
        if is_older_leader {
            let reason = "the log may be an older copy".to_owned();
            return Some(Defect { severity: Severity::Outdated, reason });
        }

        // Controllers that have lost metadata may elect any replica, so this applies to followers too.
        if logs.unverified.contains(&plan.at) && !logs.copying.contains_key(&plan.at) {
            let severity = Severity::Outdated;
            seeded_bug!(self.config, UnverifiedLogComparedByLength => let severity = Severity::Shortened);
            return Some(Defect { severity, reason: UNVERIFIED.to_owned() });
        }

        if end >= committed {
            return None;
        }
        // A crash has cut off committed records. A follower simply fetches them again.
        let severity = if provenance.others_will_follow { Some(Severity::Shortened) } else { None };
        seeded_bug!(self.config, TornTailIsDamage => let severity = cut_batches.then_some(Severity::TailLost(committed)).or(severity));
        severity.map(|severity| Defect { severity, reason: shortened_reason(end, committed) })
    }

    /// Wraps a log in a replica that has no role yet, and passes the log's provenance on to that replica.
    fn online_replica(&self, plan: &OpenPlan, provenance: LogProvenance, log: Log) -> Replica {
        let config = plan.settings.replica.clone();
        let is_shortened = log.end_offset() < plan.committed;
        let mut replica = Replica::new(plan.at, self.config.broker, log, provenance.high_watermark, config);

        if is_shortened {
            replica.mark_shortened();
        }
        if provenance.is_substitute || (provenance.leads_next && plan.accepts_loss) {
            replica.mark_records_given_up();
        }
        if provenance.is_restored
            || provenance.is_displaced
            || provenance.is_older_copy
            || provenance.is_superseded
        {
            replica.mark_records_restored();
        }
        if provenance.is_older_copy {
            replica.mark_older_copy();
        }
        if provenance.is_superseded {
            replica.mark_superseded(self.superseded_reason(&plan.topic, plan.at));
        }
        if provenance.is_displaced {
            replica.mark_displaced();
        }
        if self.continues_assignment(&plan.topic, plan.at) {
            replica.mark_assignment_unbroken();
        }
        replica.with_group_commit()
    }
}
