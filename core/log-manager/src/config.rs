//! Settings of the log manager.

use std::sync::Arc;
use std::time::Duration;

use minikafka_model::BrokerId;
use minikafka_model::config::Resolved;
use minikafka_replication::ReplicaConfig;
use strum::VariantArray;

/// Settings of a [`LogManager`](crate::LogManager).
#[derive(Debug, Clone)]
pub struct LogManagerConfig {
    pub broker: BrokerId,
    /// The broker's static configuration, which supplies the defaults of topic keys.
    pub defaults: Arc<Resolved>,
    /// Replica settings. Each topic overrides the minimum ISR and the timestamp type.
    pub replica: ReplicaConfig,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub high_watermark_checkpoint_interval: Duration,
    /// `log.flush.offset.checkpoint.interval.ms`.
    pub recovery_point_checkpoint_interval: Duration,
    /// `log.flush.scheduler.interval.ms`.
    pub flush_interval: Duration,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval: Duration,
    /// `log.initial.task.delay.ms`.
    pub initial_task_delay: Duration,
    /// `producer.id.expiration.ms`, unless it is set dynamically.
    pub producer_id_expiration: Duration,
    /// `producer.id.expiration.check.interval.ms`.
    pub producer_id_expiration_interval: Duration,
    /// `num.recovery.threads.per.data.dir`.
    pub recovery_threads: usize,
    /// `minikafka.log.scrub.interval.ms`.
    pub scrub_interval: Duration,
    /// `minikafka.log.scrub.bytes.per.second`; 0 disables the scrub.
    pub scrub_bytes_per_second: u64,
    /// How often idle indexes are evicted. A closed segment's indexes leave memory after one to two intervals
    /// without a read.
    pub index_eviction_interval: Duration,
    /// How many new logs one call of `apply` creates. Later metadata waits for that long.
    pub new_logs_per_step: usize,
    /// File descriptors that opening logs must leave free for connections and checkpoints.
    pub spare_descriptors: usize,
    /// The minimum disk space that is held back for checkpoints and deletion; 0 for none.
    pub reserve_bytes: u64,
    /// A bug for the simulator to find. Ignored without the `seeded-bugs` feature.
    pub seeded: Option<SeededBug>,
}

/// A rule that is broken on purpose, to show that the tests notice. To find the rule and its terms, search
/// for the variant's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, VariantArray)]
pub enum SeededBug {
    /// Retention runs with default settings before the first metadata arrives.
    RetentionBeforeMetadata,
    /// Retention runs on a broker that is cut off from the controllers.
    RetentionOnStaleMetadata,
    /// Retention and compaction run on a replica that has yet to get the latest metadata.
    DeletionBeforeQueuedUpdate,
    /// A replica gets the settings of an image before its role in that image.
    ConfigAppliedBeforeRole,
    /// A stalled replica's queued role is replaced by a newer one, which is applied after the queued settings.
    QueuedRoleMovesBehindConfig,
    /// A damaged replica never resigns.
    DamagedReplicaStays,
    /// A damaged replica sets its files aside while it can still be elected.
    RepairWhileElectable,
    /// Uncommitted records supersede committed ones (KAFKA-13194).
    CompactionAboveHighWatermark,
    /// Segments below the log start are deleted only while a controller confirms the metadata.
    DeletionNeedsLease,
    /// A replica under repair treats its ISR membership as proof that its copy is complete.
    SetAsideLogForgotten,
    /// A damaged replica resigns although no replica with every committed record is available.
    ResignsWithoutSuccessor,
    /// An unwritten page above the recovery point counts as damage.
    TornTailIsDamage,
    /// A clean shutdown marker without a checksum vouches for a directory without logs.
    EmptiedBrokerStaysEligible,
    /// The clean shutdown marker is not tied to the recovery points.
    MarkerWithoutChecksum,
    /// A stale shutdown marker does not last until the next start.
    StaleMarkerForgotten,
    /// A stale shutdown marker is removed before the followers among the logs are in sync.
    StaleMarkerRemovedBeforeCatchUp,
    /// An older copy of the last leader is not compared with its followers.
    OlderCopyLeadsUnchecked,
    /// An older copy that ends below its high watermark is compared as after a crash.
    OlderCopyCountsAsShortened,
    /// The last leader starts with an empty log where its older copy has none.
    OlderCopyLeadsWithNewLog,
    /// A `*-damaged` directory that a copy has kept makes a repaired replica count as behind again.
    FinishedRepairResumed,
    /// The history that a broker registers with is saved only for a new leader epoch.
    HistoryOmitsSettings,
    /// Under restored controllers, a leader yields only to a longer log.
    UnverifiedLogComparedByLength,
    /// Under restored controllers, a follower takes records from the log that it has set aside.
    UnverifiedLogSalvaged,
    /// The logs of a former directory lead like any others.
    FormerDirectoryTrusted,
    /// A broker forgets at its next start that its logs are superseded.
    SupersededLogsNotSaved,
    /// A broker on a former directory is unfenced although it could not save that.
    UnfencedBeforeMarkIsSaved,
    /// One quick probe write makes a disk count as healthy.
    SlowOperationsForgotten,
    /// A broker forgets at its next start that its logs are new.
    NewLogsNotSaved,
    /// A copy of the directory that has missed a run of its broker leads like any other.
    OutdatedDirectoryTrusted,
    /// A broker forgets at its next start that its directory has missed a run.
    OutdatedDirectoryForgotten,
    /// The checkpoints keep the entries of a lost log that is no longer assigned.
    UnassignedLogsRemembered,
    /// The marks of an empty start still apply after the previous directory was copied over it.
    MarksOutliveTheirDirectory,
    /// A broker ignores which of its replicas are displaced, and goes by its own files alone.
    DisplacementIgnored,
    /// A broker does not store its incarnation, so an older copy passes for its directory.
    IncarnationNotStored,
    /// A displaced leader does not send its release to the controllers.
    ReleaseNotRecorded,
    /// Every sole replica in a former directory is reported as a loss.
    FormerDirectoryReportedAsLoss,
}

impl SeededBug {
    /// Every bug.
    pub const ALL: &[Self] = Self::VARIANTS;
}

impl LogManagerConfig {
    /// Whether `bug` is switched on. Always false without the `seeded-bugs` feature.
    pub(crate) fn has(&self, bug: SeededBug) -> bool {
        cfg!(feature = "seeded-bugs") && self.seeded == Some(bug)
    }
}
