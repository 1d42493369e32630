//! Opens a metadata directory: formats a new one, verifies an existing one, and resets a damaged one.
//!
//! Raft is safe only if a voter keeps what it synced. A voter that lost any of it moves its files aside and
//! takes a new directory id, so that the quorum ignores it until a majority has admitted that id. No log
//! or vote is changed until verification has finished.
//!
//! The *checkpoint* (`quorum-checkpoint`) records what was synced, and so tells a loss from a harmless crash:
//!
//! ```text
//! The checkpoint says that the entries 0 to 4 are synced.
//! 0 1 2 3 4 5 ?    A torn tail. Entry 6 was never acknowledged, and is cut off.
//! 0 1 2 ?          Damage. A commit may have counted on the entries 3 and 4.
//! ```
//!
//! The checkpoint also has the *founding*, which tells this cluster from another with the same cluster id.
//! A directory of format version 1 has no checkpoint, and gets one when it is first opened.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use minikafka_model::{
    ClusterId, ControllerId, DirectoryId, Founding, MetadataOffset, Uuid, WallMs, seeded_bug,
};
use minikafka_raft::{HardState, Payload, RaftLog};
use minikafka_storage::{Disk, DiskOp, LogDirectory, LogError, META_PROPERTIES, MetaProperties};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::checkpoint::{CHECKPOINT_FILE, Checkpoint, CheckpointFile};
use crate::committed::replay;
use crate::config::EngineConfig;
use crate::error::{At, MetadataLogError, QuorumError, catch_damage};
use crate::event::QuorumEvent;
use crate::files::{self, FORCE_RECOVERY_FILE, LOG_DIR};
use crate::metadata_log::{MetadataLog, refuse_kafka_log};
use crate::scan::{Repair, Scan};
use crate::seeded::SeededBug;
use crate::store::Store;
use crate::vote_file::{VOTE_FILE, Vote, VoteDigest, VoteFile};

/// What the engine needs to open its metadata directory, at a start and after a failed read.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) config: EngineConfig,
    /// A seeded bug, set only in tests.
    pub(crate) bug: Option<SeededBug>,
}

/// The content of a directory that has passed verification.
struct Verified {
    checkpoint: Checkpoint,
    vote: Vote,
    scan: Scan,
}

impl Directory {
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.config.directory.join(name)
    }

    /// Whether the operator wants to restart a lost quorum from this directory (`recovery.rs`).
    pub(crate) fn recovery_requested(&self) -> Result<bool, MetadataLogError> {
        files::exists(&*self.disk, &self.path(FORCE_RECOVERY_FILE))
    }

    /// Opens the store, and returns it with the saved vote. Each repair is reported in `events`.
    pub(crate) fn open(
        &self,
        rng: &mut StdRng,
        now: WallMs,
        events: &mut Vec<QuorumEvent>,
    ) -> Result<(Store, HardState), QuorumError> {
        let disk = &*self.disk;
        let root = &self.config.directory;
        refuse_kafka_log(disk, root)?;

        // First check that the directory belongs to this node and cluster, because another node's directory
        // must not be reset as damaged. The ids come from the checkpoint or, if that is missing or damaged,
        // from `meta.properties`.
        let checkpoint = catch_damage(Checkpoint::read(disk, root))?.ok().flatten();
        let meta = match &checkpoint {
            Some(checkpoint) => Some(checkpoint.meta()),
            None => catch_damage(self.read_meta())?.ok().flatten(),
        };
        if let Some(meta) = &meta {
            self.check_owner(meta)?;
        }
        self.check_recovery_voters()?;

        let founding = checkpoint.as_ref().and_then(|checkpoint| checkpoint.founding);
        if let Some(unfinished) = checkpoint.filter(|checkpoint| checkpoint.formatting) {
            self.format(unfinished)?;
        } else if self.is_new()? {
            // A malformed `meta.properties` is an error here, and is not overwritten. A broker that shares
            // the directory may have no other record of its directory id.
            self.format(self.checkpoint_with_new_identity(self.read_meta()?, rng)?)?;
        }

        let verified = match catch_damage(self.verify())? {
            Ok(verified) => verified,
            Err(damage) => {
                events.push(self.reset(damage, meta, founding, rng)?);
                self.verify()?
            }
        };

        for Repair { reason, text } in verified.scan.repairs() {
            events.push(QuorumEvent::storage(self.config.id, reason, text));
        }
        self.open_verified(verified, now)
    }

    /// Repairs and syncs the log, and writes a checkpoint for what the files hold now.
    fn open_verified(&self, verified: Verified, now: WallMs) -> Result<(Store, HardState), QuorumError> {
        let Verified { mut checkpoint, vote, scan } = verified;

        // An older release has stored no commit offset, so only the snapshot is known to be committed.
        if checkpoint.committed_end.is_none() {
            checkpoint.committed_end = Some(scan.start());
            checkpoint.founding = founding_of_older_release(&scan, checkpoint.meta().cluster);
        }

        let log = MetadataLog::from_scan(&self.disk, scan, now)?;
        checkpoint.synced_end = log.end();
        checkpoint.vote = VoteDigest::of(&vote.state);
        let checkpoint = CheckpointFile::create(&*self.disk, &self.config.directory, checkpoint)?;
        let store = Store { log, vote: self.vote_file(), checkpoint };

        // Rewrite a vote file of format version 1 with a checksum. The checkpoint must exist first: after a
        // crash, `verify` would take a vote with a checksum but without a checkpoint for damage.
        if !vote.has_checksum {
            store.vote.save(&vote.state)?;
        }
        Ok((store, vote.state))
    }

    /// Returns the current voters according to the newest voter set in any intact file, because
    /// `controller.quorum.voters` may be outdated.
    fn known_voters(&self) -> Result<BTreeSet<ControllerId>, MetadataLogError> {
        let scan = Scan::salvage(&*self.disk, &self.config.directory)?;
        let mut sets = Vec::from_iter(scan.last_voters());
        // The best log may be one that was moved aside, with a vote file of its own.
        for directory in scan.dir.parent().into_iter().chain([&*self.config.directory]) {
            let vote = catch_damage(VoteFile::new(&self.disk, directory).load())?.unwrap_or_default();
            sets.extend(vote.voters);
        }

        // Only a dynamic set (KIP-853) can differ from the configuration.
        match sets.into_iter().max_by_key(|set| set.offset) {
            Some(newest) if newest.voters.is_dynamic() => Ok(newest.voters.ids().collect()),
            _ => Ok(self.config.voters.clone()),
        }
    }

    /// Refuses a forced recovery unless the configuration lists the current voters. The recovery waits only
    /// for the configured ones, so any others could still be running as a quorum.
    fn check_recovery_voters(&self) -> Result<(), QuorumError> {
        if !self.recovery_requested()? {
            return Ok(());
        }

        let known = self.known_voters()?;
        if known.is_empty() || known != self.config.voters {
            return Err(QuorumError::RecoveryNeedsVoters { known: known.iter().map(|id| id.0).collect() });
        }
        Ok(())
    }

    fn vote_file(&self) -> VoteFile {
        VoteFile::new(&self.disk, &self.config.directory)
    }

    /// Reads `meta.properties`; `None` if it is missing. A file that is not understood counts as damaged.
    fn read_meta(&self) -> Result<Option<MetaProperties>, MetadataLogError> {
        LogDirectory::read_meta(&*self.disk, &self.config.directory).map_err(|error| match error {
            LogError::Malformed { path, line, why } => {
                MetadataLogError::damaged(&path, format!("line {line}: {why}"))
            }
            // A newer release would also have written a newer checkpoint, which is refused before this file
            // is read. So a higher version in this file alone is damage.
            LogError::NewerFormat { path, found, known } => {
                let what = format!("it has format version {found}; this version reads up to {known}");
                MetadataLogError::damaged(&path, what)
            }
            other => other.into(),
        })
    }

    /// Refuses the directory of another cluster or node.
    fn check_owner(&self, meta: &MetaProperties) -> Result<(), QuorumError> {
        if let Some(configured) = self.config.cluster_id.clone().filter(|id| *id != meta.cluster.0) {
            return Err(QuorumError::OtherCluster { found: meta.cluster.clone(), configured });
        }
        if meta.node != self.config.id.0 {
            return Err(QuorumError::OtherNode { found: meta.node });
        }
        Ok(())
    }

    /// Whether the directory has none of a controller's files.
    fn is_new(&self) -> Result<bool, MetadataLogError> {
        let names = files::list(&*self.disk, &self.config.directory)?;
        Ok(!names.iter().any(|name| [CHECKPOINT_FILE, VOTE_FILE, LOG_DIR].contains(&name.as_str())))
    }

    /// Checks the files against each other. If synced state was lost, the error is
    /// [`MetadataLogError::Malformed`].
    fn verify(&self) -> Result<Verified, MetadataLogError> {
        let missing = |name| self.damaged(name, "the file is missing");
        let checkpoint = Checkpoint::read(&*self.disk, &self.config.directory)?;
        let meta = self.read_meta()?.ok_or_else(|| missing(META_PROPERTIES))?;
        let synced_end = checkpoint.as_ref().map_or(MetadataOffset::ZERO, |checkpoint| checkpoint.synced_end);
        let scan = Scan::read_reaching(&*self.disk, &self.path(LOG_DIR), synced_end)?;
        let vote = match self.vote_file().read()? {
            // A voter saves a term before it appends an entry.
            None if scan.end() > MetadataOffset::ZERO => return Err(missing(VOTE_FILE)),
            vote => vote.unwrap_or_default(),
        };

        let must_verify = true;
        seeded_bug!(self.bug, DamageCutAsTornTail => let must_verify = false);
        let (checkpoint, scan) = match checkpoint {
            Some(checkpoint) if !must_verify => (checkpoint, scan),
            Some(checkpoint) => {
                self.verify_meta(&meta, &checkpoint)?;
                self.verify_vote(&vote, &checkpoint)?;
                let scan = scan.require_entries_below(checkpoint.synced_end)?;
                (checkpoint, scan)
            }
            // A vote with a checksum is only ever written beside a checkpoint.
            None if vote.has_checksum => return Err(missing(CHECKPOINT_FILE)),
            None => {
                let scan = self.verify_version_1(&meta, &vote.state, scan)?;
                (Checkpoint::new(meta), scan)
            }
        };

        if scan.last_term() > vote.state.term {
            let what = format!("it has term {}, but the log has term {}", vote.state.term, scan.last_term());
            return Err(self.damaged(VOTE_FILE, &what));
        }
        Ok(Verified { checkpoint, vote, scan })
    }

    /// Checks that `meta.properties` matches its copy in the checkpoint.
    fn verify_meta(&self, meta: &MetaProperties, checkpoint: &Checkpoint) -> Result<(), MetadataLogError> {
        if *meta != checkpoint.meta() {
            let lines = checkpoint.meta().to_text().trim_end().replace('\n', ", ");
            return Err(self.damaged(META_PROPERTIES, &format!("the file was written with {lines}")));
        }
        Ok(())
    }

    /// Checks that the vote file holds the vote that the checkpoint records, or an intact later vote. The
    /// vote file is written first, so a crash can leave it one write ahead.
    fn verify_vote(&self, vote: &Vote, checkpoint: &Checkpoint) -> Result<(), MetadataLogError> {
        let found = VoteDigest::of(&vote.state);
        let synced = checkpoint.vote;
        let is_ahead = vote.has_checksum && found.is_newer_than(&synced);
        if found != synced && !is_ahead {
            let what = format!("it does not hold the vote that was synced in term {}", synced.term);
            return Err(self.damaged(VOTE_FILE, &what));
        }
        Ok(())
    }

    fn damaged(&self, name: &str, what: &str) -> MetadataLogError {
        MetadataLogError::damaged(&self.path(name), what)
    }

    /// Verifies a directory of format version 1. That format has no checkpoint, so the files are checked
    /// against each other.
    fn verify_version_1(
        &self,
        meta: &MetaProperties,
        vote: &HardState,
        scan: Scan,
    ) -> Result<Scan, MetadataLogError> {
        let scan = scan.require_plausible(&*self.disk)?;
        // An incomplete batch may have been synced. If other voters can supply the log, there is no need to
        // risk truncating it, so it counts as damage.
        if scan.defect.is_some() && !self.config.is_sole_voter() {
            return Err(scan.into_damage("the last batch is incomplete"));
        }

        // The vote file repeats a committed voter set, so the log or the snapshot must have the same one.
        let Some(set) = &vote.voters else { return Ok(scan) };
        let scan = scan.require_entries_below(MetadataOffset(set.offset.0.saturating_add(1)))?;
        let log_has_set = match scan.entries.iter().find(|entry| entry.offset == set.offset) {
            Some(entry) => entry.payload == Payload::Voters(set.voters.clone()),
            None => scan.snapshot.as_ref().is_some_and(|snapshot| snapshot.info.voters == *set),
        };
        let voted_for_non_voter = vote.voted_for.is_some_and(|id| set.voters.directory(id).is_none());
        if !log_has_set || voted_for_non_voter {
            let what = format!("it does not match the voters at offset {} of the log", set.offset);
            return Err(self.damaged(VOTE_FILE, &what));
        }

        // If there are several voters, a directory id that is not in the voter set may be that of a new disk,
        // which the leader has yet to admit. A sole voter has no leader to admit it, so a different id means
        // that `meta.properties` was altered.
        match set.voters.directory(self.config.id) {
            Some(known) if known != meta.directory && set.voters.0.len() == 1 => {
                let what = format!("the file was written with directory.id={known}");
                Err(self.damaged(META_PROPERTIES, &what))
            }
            _ => Ok(scan),
        }
    }

    /// Moves the damaged files aside and formats the directory with a new id. The founding is kept, so that
    /// the controller rejoins only the same cluster. Returns the event that reports this.
    fn reset(
        &self,
        damage: MetadataLogError,
        meta: Option<MetaProperties>,
        founding: Option<Founding>,
        rng: &mut StdRng,
    ) -> Result<QuorumEvent, QuorumError> {
        // A sole voter has nobody to copy from, so only the operator may accept the loss.
        let is_sole_voter = self.known_voters()? == [self.config.id].into();
        if is_sole_voter && !self.recovery_requested()? {
            let marker = self.path(FORCE_RECOVERY_FILE);
            return Err(QuorumError::SoleVoterDamaged { damage: Box::new(damage), marker });
        }

        let meta = match meta {
            Some(meta) => meta,
            None => self.reconstruct_meta(rng)?,
        };
        let last = files::damaged_dirs(&*self.disk, &self.config.directory)?.into_iter().max();
        let number = last.unwrap_or(0).saturating_add(1);
        let mut checkpoint = self.checkpoint_with_new_identity(Some(meta), rng)?;
        checkpoint.damaged_dir = Some(number);
        checkpoint.founding = founding;

        let text = format!(
            "the metadata is damaged: {damage}. Moved the files to {} and took the new directory id {}; this \
             controller does not vote until the quorum has admitted it again",
            files::damaged_dir(&self.config.directory, number).display(),
            checkpoint.voter_id
        );
        self.format(checkpoint)?;
        Ok(QuorumEvent::storage(self.config.id, QuorumEvent::DAMAGED, text))
    }

    /// Rebuilds the content of `meta.properties` after both that file and the checkpoint were lost.
    fn reconstruct_meta(&self, rng: &mut StdRng) -> Result<MetaProperties, QuorumError> {
        // In format version 1 the voter set has the id that a broker in this directory uses.
        let voters = catch_damage(self.vote_file().load())?.unwrap_or_default().voters;
        let known = voters.and_then(|set| set.voters.directory(self.config.id));

        Ok(MetaProperties {
            cluster: ClusterId(self.config.cluster_id.clone().ok_or(QuorumError::NoClusterId)?),
            node: self.config.id.0,
            directory: known.unwrap_or_else(|| DirectoryId(random_uuid(rng))),
        })
    }

    /// Builds the checkpoint with which to format the directory. An empty log always gets a new voter id,
    /// even if `meta.properties` has survived: under the old id, the quorum would rely on votes and entries
    /// that are gone.
    fn checkpoint_with_new_identity(
        &self,
        old: Option<MetaProperties>,
        rng: &mut StdRng,
    ) -> Result<Checkpoint, QuorumError> {
        let node = self.config.id.0;
        let directory = DirectoryId(random_uuid(rng));
        let mut checkpoint = Checkpoint::new(match old {
            // The broker's replicas are assigned to the old directory id, so only the voter id changes.
            Some(old) if self.config.shared_with_broker => old,
            Some(old) => MetaProperties { directory, ..old },
            None => {
                // Only a sole voter may generate a cluster id. Several voters would each get a different one.
                let drawn =
                    if self.config.is_sole_voter() { Some(random_uuid(rng).to_string()) } else { None };
                let cluster = self.config.cluster_id.clone().or(drawn).ok_or(QuorumError::NoClusterId)?;
                MetaProperties { cluster: ClusterId(cluster), node, directory }
            }
        });

        checkpoint.voter_id = directory;
        checkpoint.committed_end = Some(MetadataOffset::ZERO);
        checkpoint.formatting = true;
        Ok(checkpoint)
    }

    /// Gives the directory the identity in `checkpoint`, and moves the old files aside if `damaged_dir` is
    /// set.
    ///
    /// Writing the checkpoint commits the new identity. The steps after it can be repeated after a crash.
    fn format(&self, checkpoint: Checkpoint) -> Result<(), MetadataLogError> {
        let disk = &*self.disk;
        let root = &self.config.directory;
        disk.create_dir(root).at(DiskOp::CreateDir, root)?;
        if let Some(parent) = root.parent() {
            files::sync_dir(disk, parent)?;
        }

        let mut file = CheckpointFile::create(disk, root, checkpoint)?;
        if let Some(number) = file.get().damaged_dir {
            self.move_aside(number)?;
        }
        files::replace(disk, &self.path(META_PROPERTIES), file.get().meta().to_text().as_bytes())?;
        file.update(|checkpoint| checkpoint.formatting = false)
    }

    /// Moves the log and the vote to `metadata-damaged.NUMBER`, where a forced recovery can still find them.
    fn move_aside(&self, number: u32) -> Result<(), MetadataLogError> {
        let disk = &*self.disk;
        let root = &self.config.directory;
        let aside = files::damaged_dir(root, number);
        disk.create_dir(&aside).at(DiskOp::CreateDir, &aside)?;
        files::sync_dir(disk, root)?;

        for name in [LOG_DIR, VOTE_FILE] {
            let from = self.path(name);
            files::if_found(disk.rename(&from, &aside.join(name))).at(DiskOp::Rename, &from)?;
        }

        // A broker may share this file, so it is only copied. If these steps are repeated after a crash, the
        // file may already be the new one, so an existing copy is kept.
        let copy = aside.join(META_PROPERTIES);
        if let Some(bytes) = files::read(disk, &self.path(META_PROPERTIES))?
            && !files::exists(disk, &copy)?
        {
            files::replace(disk, &copy, &bytes)?;
        }
        files::sync_dir(disk, &aside)
    }
}

/// Recovers the founding from the log, after an older release has written the checkpoint. Such a release
/// drops the founding from the checkpoint, even if it then refuses to start.
///
/// The log's founding id is used only if the cluster was created with it. An id that an upgrade added later
/// may be in an uncommitted entry, and a new leader could replace it. The result is then
/// `Founding::WITHOUT_ID`.
fn founding_of_older_release(scan: &Scan, cluster: ClusterId) -> Option<Founding> {
    let founding = replay(scan, cluster).ok()?.founding()?;
    let began_with_id = founding.differs_from(Founding::WITHOUT_ID);
    Some(if began_with_id { founding } else { Founding::WITHOUT_ID })
}

/// Draws a random id, and tries again until it is one that Kafka would generate.
fn random_uuid(rng: &mut StdRng) -> Uuid {
    loop {
        if let Some(uuid) = Uuid::from_random(rng.random()) {
            return uuid;
        }
    }
}
