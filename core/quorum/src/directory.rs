//! Opens a metadata directory: formats a new one, verifies an existing one, and resets a damaged one.
//!
//! Raft is safe only if a voter keeps what it synced. A voter that lost any of it moves its files aside and
//! takes a new directory id, so that the quorum ignores it until a majority has admitted that id. Nothing
//! is written until verification has finished.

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
use crate::scan::Scan;
use crate::seeded::SeededBug;
use crate::store::Store;
use crate::vote_file::{VOTE_FILE, Vote, VoteDigest, VoteFile};

#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) config: EngineConfig,
    pub(crate) bug: Option<SeededBug>,
}

/// The content of a directory that has lost nothing.
struct Verified {
    checkpoint: Checkpoint,
    vote: Vote,
    scan: Scan,
}

impl Directory {
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.config.directory.join(name)
    }

    pub(crate) fn recovery_requested(&self) -> Result<bool, MetadataLogError> {
        files::exists(&*self.disk, &self.path(FORCE_RECOVERY_FILE))
    }

    /// Opens the store and reports each repair in `events`.
    pub(crate) fn open(
        &self,
        rng: &mut StdRng,
        now: WallMs,
        events: &mut Vec<QuorumEvent>,
    ) -> Result<(Store, HardState), QuorumError> {
        let disk = &*self.disk;
        let root = &self.config.directory;
        refuse_kafka_log(disk, root)?;
        let checkpoint = catch_damage(Checkpoint::read(disk, root))?.ok().flatten();
        let meta = match &checkpoint {
            Some(checkpoint) => Some(checkpoint.meta()),
            None => catch_damage(self.read_meta())?.ok().flatten(),
        };
        meta.as_ref().map_or(Ok(()), |meta| self.check_owner(meta))?;
        self.check_recovery_voters()?;
        let founding = checkpoint.as_ref().and_then(|checkpoint| checkpoint.founding);
        if let Some(unfinished) = checkpoint.filter(|checkpoint| checkpoint.formatting) {
            self.format(unfinished)?;
        } else if self.is_new()? {
            // A malformed file may be a broker's only record of its directory id, so it is an error here.
            self.format(self.new_identity(self.read_meta()?, rng)?)?;
        }
        let Verified { mut checkpoint, vote, scan } = match catch_damage(self.verify())? {
            Ok(verified) => verified,
            Err(damage) => {
                events.push(self.reset(damage, meta, founding, rng)?);
                self.verify()?
            }
        };
        events
            .extend(scan.repairs().map(|(reason, text)| QuorumEvent::storage(self.config.id, reason, text)));
        if checkpoint.committed_end.is_none() {
            checkpoint.committed_end = Some(scan.start());
            checkpoint.founding = founding_of_older_release(&scan, checkpoint.meta().cluster);
        }
        let log = MetadataLog::from_scan(&self.disk, scan, now)?;
        checkpoint.synced_end = log.end();
        checkpoint.vote = VoteDigest::of(&vote.state);
        let checkpoint = CheckpointFile::create(disk, root, checkpoint)?;
        let store = Store { log, vote: self.vote_file(), checkpoint };
        if !vote.has_checksum {
            store.vote.save(&vote.state)?;
        }
        Ok((store, vote.state))
    }

    /// The voters according to whatever is intact. The configured ones may be outdated.
    fn known_voters(&self) -> Result<BTreeSet<ControllerId>, MetadataLogError> {
        let scan = Scan::salvage(&*self.disk, &self.config.directory)?;
        let mut sets = Vec::from_iter(scan.last_voters());
        for directory in scan.dir.parent().into_iter().chain([&*self.config.directory]) {
            sets.extend(
                catch_damage(VoteFile::new(&self.disk, directory).load())?.unwrap_or_default().voters,
            );
        }
        let dynamic = sets.into_iter().max_by_key(|set| set.offset).filter(|set| set.voters.is_dynamic());
        Ok(dynamic.map_or_else(|| self.config.voters.clone(), |set| set.voters.ids().collect()))
    }

    /// A forced recovery waits for the configured voters. Any others could still be running as a quorum.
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

    fn read_meta(&self) -> Result<Option<MetaProperties>, MetadataLogError> {
        LogDirectory::read_meta(&*self.disk, &self.config.directory).map_err(|error| match error {
            LogError::Malformed { path, line, why } => {
                MetadataLogError::damaged(&path, format!("line {line}: {why}"))
            }
            // A newer release would have written a newer checkpoint too.
            LogError::NewerFormat { path, found, known } => {
                let what = format!("it has format version {found}; this version reads up to {known}");
                MetadataLogError::damaged(&path, what)
            }
            other => other.into(),
        })
    }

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

    /// Checks the files against each other. Lost state is a [`MetadataLogError::Malformed`].
    fn verify(&self) -> Result<Verified, MetadataLogError> {
        let damaged = |name, what: &str| MetadataLogError::damaged(&self.path(name), what);
        let missing = |name| damaged(name, "the file is missing");
        let checkpoint = Checkpoint::read(&*self.disk, &self.config.directory)?;
        let meta = self.read_meta()?.ok_or_else(|| missing(META_PROPERTIES))?;
        let scan = Scan::read(&*self.disk, &self.path(LOG_DIR))?;
        let vote = match self.vote_file().read()? {
            None if scan.end() > MetadataOffset::ZERO => return Err(missing(VOTE_FILE)),
            vote => vote.unwrap_or_default(),
        };
        let verify = true;
        seeded_bug!(self.bug, DamageCutAsTornTail => let verify = false);
        let (checkpoint, scan) = match checkpoint {
            Some(checkpoint) if !verify => (checkpoint, scan),
            Some(checkpoint) => {
                if meta != checkpoint.meta() {
                    let lines = checkpoint.meta().to_text().trim_end().replace('\n', ", ");
                    return Err(damaged(META_PROPERTIES, &format!("the file was written with {lines}")));
                }
                // After a crash the vote file can be one write ahead of the checkpoint.
                let found = VoteDigest::of(&vote.state);
                let synced = checkpoint.vote;
                if found != synced && !(vote.has_checksum && found.is_newer_than(&synced)) {
                    let what = format!("it does not hold the vote that was synced in term {}", synced.term);
                    return Err(damaged(VOTE_FILE, &what));
                }
                let scan = scan.require(checkpoint.synced_end)?;
                (checkpoint, scan)
            }
            None if vote.has_checksum => return Err(missing(CHECKPOINT_FILE)),
            None => {
                let scan = self.verify_version_1(&meta, &vote.state, scan)?;
                (Checkpoint::new(meta), scan)
            }
        };
        if scan.last_term() > vote.state.term {
            let what = format!("it has term {}, but the log has term {}", vote.state.term, scan.last_term());
            return Err(damaged(VOTE_FILE, &what));
        }
        Ok(Verified { checkpoint, vote, scan })
    }

    /// Format version 1 has no checkpoint, so this relies on what the files say about each other.
    fn verify_version_1(
        &self,
        meta: &MetaProperties,
        vote: &HardState,
        scan: Scan,
    ) -> Result<Scan, MetadataLogError> {
        let scan = scan.require_plausible(&*self.disk)?;
        // An incomplete batch may have been synced. With other voters there is no need to take that risk.
        if scan.defect.is_some() && !self.config.is_sole_voter() {
            return Err(scan.into_damage("the last batch is incomplete"));
        }
        let Some(set) = &vote.voters else { return Ok(scan) };
        let scan = scan.require(MetadataOffset(set.offset.0.saturating_add(1)))?;
        let matches = match scan.entries.iter().find(|entry| entry.offset == set.offset) {
            Some(entry) => entry.payload == Payload::Voters(set.voters.clone()),
            None => scan.snapshot.as_ref().is_some_and(|snapshot| snapshot.info.voters == *set),
        };
        if !matches || vote.voted_for.is_some_and(|id| set.voters.directory(id).is_none()) {
            let what = format!("it does not match the voters at offset {} of the log", set.offset);
            return Err(MetadataLogError::damaged(&self.path(VOTE_FILE), what));
        }
        match set.voters.directory(self.config.id) {
            Some(known) if known != meta.directory && set.voters.0.len() == 1 => {
                let what = format!("the file was written with directory.id={known}");
                Err(MetadataLogError::damaged(&self.path(META_PROPERTIES), what))
            }
            _ => Ok(scan),
        }
    }

    /// Moves the damaged files aside and formats the directory with a new id.
    fn reset(
        &self,
        damage: MetadataLogError,
        meta: Option<MetaProperties>,
        founding: Option<Founding>,
        rng: &mut StdRng,
    ) -> Result<QuorumEvent, QuorumError> {
        if self.known_voters()? == [self.config.id].into() && !self.recovery_requested()? {
            let marker = self.path(FORCE_RECOVERY_FILE);
            return Err(QuorumError::SoleVoterDamaged { damage: Box::new(damage), marker });
        }
        let meta = match meta {
            Some(meta) => meta,
            None => {
                // In format version 1 the voter set has the id that a broker in this directory uses.
                let voters = catch_damage(self.vote_file().load())?.unwrap_or_default().voters;
                let known = voters.and_then(|set| set.voters.directory(self.config.id));
                MetaProperties {
                    cluster: ClusterId(self.config.cluster_id.clone().ok_or(QuorumError::NoClusterId)?),
                    node: self.config.id.0,
                    directory: known.unwrap_or_else(|| DirectoryId(random_uuid(rng))),
                }
            }
        };
        let last = files::damaged_dirs(&*self.disk, &self.config.directory)?.into_iter().max();
        let number = last.unwrap_or(0).saturating_add(1);
        let mut checkpoint = self.new_identity(Some(meta), rng)?;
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

    /// An empty log always gets a new voter id, even if `meta.properties` survived the loss of the rest.
    fn new_identity(&self, old: Option<MetaProperties>, rng: &mut StdRng) -> Result<Checkpoint, QuorumError> {
        let node = self.config.id.0;
        let directory = DirectoryId(random_uuid(rng));
        let mut checkpoint = Checkpoint::new(match old {
            Some(old) if self.config.shared_with_broker => old,
            Some(old) => MetaProperties { directory, ..old },
            None => {
                let drawn = self.config.is_sole_voter().then(|| random_uuid(rng).to_string());
                let cluster = self.config.cluster_id.clone().or(drawn).ok_or(QuorumError::NoClusterId)?;
                MetaProperties { cluster: ClusterId(cluster), node, directory }
            }
        });
        checkpoint.voter_id = directory;
        checkpoint.committed_end = Some(MetadataOffset::ZERO);
        checkpoint.formatting = true;
        Ok(checkpoint)
    }

    /// Writing the checkpoint commits the new identity. The steps after it can be repeated after a crash.
    fn format(&self, checkpoint: Checkpoint) -> Result<(), MetadataLogError> {
        let disk = &*self.disk;
        let root = &self.config.directory;
        disk.create_dir(root).at(DiskOp::CreateDir, root)?;
        if let Some(parent) = root.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            files::sync_dir(disk, parent)?;
        }
        let mut file = CheckpointFile::create(disk, root, checkpoint)?;
        if let Some(number) = file.get().damaged_dir {
            let aside = files::damaged_dir(root, number);
            disk.create_dir(&aside).at(DiskOp::CreateDir, &aside)?;
            files::sync_dir(disk, root)?;
            for name in [LOG_DIR, VOTE_FILE] {
                let from = self.path(name);
                files::if_found(disk.rename(&from, &aside.join(name))).at(DiskOp::Rename, &from)?;
            }
            let copy = aside.join(META_PROPERTIES);
            if let Some(bytes) = files::read(disk, &self.path(META_PROPERTIES))?
                && !files::exists(disk, &copy)?
            {
                files::replace(disk, &copy, &bytes)?;
            }
            files::sync_dir(disk, &aside)?;
        }
        files::replace(disk, &self.path(META_PROPERTIES), file.get().meta().to_text().as_bytes())?;
        file.update(|checkpoint| checkpoint.formatting = false)
    }
}

/// An older release drops the founding from the checkpoint, even if it then refuses to start. The log still shows how
/// the cluster began, but not whether an id that it got later was committed.
fn founding_of_older_release(scan: &Scan, cluster: ClusterId) -> Option<Founding> {
    let founding = replay(scan, cluster).ok()?.founding()?;
    Some(if founding.differs_from(Founding::WITHOUT_ID) { founding } else { Founding::WITHOUT_ID })
}

fn random_uuid(rng: &mut StdRng) -> Uuid {
    loop {
        if let Some(uuid) = Uuid::from_random(rng.random()) {
            return uuid;
        }
    }
}
