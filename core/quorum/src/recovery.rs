//! Forced recovery: an operator restarts a lost quorum from what one controller still has.
//!
//! The operator creates the file `force-recovery` on the controller with the most metadata, and starts the
//! other voters with empty directories. The chosen controller stays out of Raft, and *probes* the others
//! until each has reported an empty log, which shows that no other quorum is running. A recovering controller
//! does not answer probes, so two recoveries at once block each other.
//!
//! The controller then writes its intact metadata as a snapshot, with a voter set made of the directory ids
//! that the others have reported. An ordinary election follows. That voter set has no endpoints, so voters
//! cannot be added or removed until the new leader has stored the endpoints again.

use std::collections::BTreeMap;

use minikafka_metadata::{
    ConfigResource, Image, PartitionState, Position, Record, SKIPPED_EPOCHS, SKIPPED_PRODUCER_IDS,
    encode_snapshot,
};
use minikafka_model::{
    BrokerEpoch, BrokerId, ControllerId, DirectoryId, Founding, MetadataOffset, Mono, ProducerId, Term,
    TopicPartition, WallMs,
};
use minikafka_raft::{HardState, LogEnd, Message, RaftLog, VoteRequest, VoterSet, VotersAt};

use crate::committed::replay;
use crate::config::EngineConfig;
use crate::directory::Directory;
use crate::error::QuorumError;
use crate::event::QuorumEvent;
use crate::files::{self, FORCE_RECOVERY_FILE};
use crate::scan::Scan;
use crate::snapshot::Snapshot;
use crate::store::Store;

/// A recovery that was requested with the file `force-recovery`, and has not finished.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// The voters that reported an empty log, with their directory ids.
    empty: BTreeMap<ControllerId, DirectoryId>,
    /// When the engine next probes the other voters, or finishes.
    pub(crate) next_probe: Mono,
    /// Whether this controller never had any metadata. Finishing the recovery would then create a second
    /// cluster with the same cluster id.
    pub(crate) has_no_metadata: bool,
}

impl Recovery {
    /// The recovery that the operator has requested, if any.
    pub(crate) fn requested(directory: &Directory, store: &Store) -> Result<Option<Recovery>, QuorumError> {
        if !directory.recovery_requested()? {
            return Ok(None);
        }

        // The log is also empty if its files were moved aside as damaged. Their intact part can be recovered.
        let damaged = files::damaged_dirs(&*directory.disk, &directory.config.directory)?;
        let has_no_metadata = store.log.end() == MetadataOffset::ZERO && damaged.is_empty();
        Ok(Some(Recovery { has_no_metadata, ..Recovery::default() }))
    }

    /// Builds the message that probes another voter: a pre-vote in term 0, which changes nothing. The voter's
    /// refusal reports its directory id, and whether its log is empty.
    pub(crate) fn probe(directory: DirectoryId) -> Message {
        let term = Term(0);
        let log = LogEnd { last_term: Term(0), end: MetadataOffset::ZERO };
        Message::VoteRequest(VoteRequest {
            term,
            pre_vote: true,
            log,
            directory,
            expected: None,
            transfer: false,
        })
    }

    /// Notes whether the sender's log is empty.
    pub(crate) fn receive(&mut self, from: ControllerId, message: &Message) {
        match message {
            Message::VoteResponse(response) if response.log_is_empty => {
                self.empty.insert(from, response.directory);
            }
            // A voter that campaigns with an empty log is still empty. A request in term 0 is excluded,
            // because it is another recovery's probe.
            Message::VoteRequest(request) if request.log.is_empty() && request.term > Term(0) => {}
            // The sender may have a log by now, or be recovering too.
            _ => {
                self.empty.remove(&from);
            }
        }
    }

    /// The other voters that have not reported an empty log.
    pub(crate) fn missing(&self, directory: &Directory) -> Vec<ControllerId> {
        let config = &directory.config;
        config.voters.iter().copied().filter(|id| *id != config.id && !self.empty.contains_key(id)).collect()
    }

    /// Replaces the log by the recovered snapshot. The file `force-recovery` is removed last, so the recovery
    /// runs again after a crash.
    pub(crate) fn finish(
        &self,
        directory: &Directory,
        store: &mut Store,
        now: WallMs,
    ) -> Result<QuorumEvent, QuorumError> {
        debug_assert!(
            self.missing(directory).is_empty(),
            "a recovery waits until all other voters are empty"
        );

        let disk = &*directory.disk;
        let config = &directory.config;
        let best = Scan::salvage(disk, &config.directory)?;
        let checkpoint = store.checkpoint.get();
        let mut image = replay(&best, checkpoint.meta().cluster)?;

        // The lost entries may have used higher terms, epochs and producer ids. So one more entry is applied,
        // which raises all of them by a margin to keep them from being used twice.
        let term = Term(checkpoint.vote.term.max(best.last_term()).0.saturating_add(SKIPPED_EPOCHS));
        let offset = best.end();
        let mut records = records_to_skip_lost_ids(&image);
        if !image.founding().is_some_and(Founding::has_id) {
            // The founding id distinguishes this cluster from others with the same cluster id, and the
            // brokers remember it. If its entry was lost to the damage, it is restored from the checkpoint.
            records.extend(checkpoint.founding.filter(|founding| founding.has_id()).map(Record::Founding));
        }
        image.apply(Position { offset, term }, &records)?;
        let voters = VotersAt { offset, voters: self.new_voters(config, checkpoint.voter_id) };

        // Until the snapshot is installed the vote keeps its old voter set.
        store.save_vote(&HardState { term, voted_for: None, ..store.vote.load()? })?;
        store.install(Snapshot::new(offset.next(), term, &voters, &encode_snapshot(&image)), now)?;
        store.save_vote(&HardState { term, voted_for: Some(config.id), voters: Some(voters) })?;
        store.checkpoint.update(|checkpoint| checkpoint.founding = image.founding())?;

        files::remove(disk, &directory.path(FORCE_RECOVERY_FILE))?;
        files::sync_dir(disk, &config.directory)?;

        let text = format!(
            "forced recovery kept the metadata below offset {offset} from {} ({} topics); any later change \
             is lost. A broker that applied later metadata exits, and says how to accept the loss",
            best.dir.display(),
            image.topics().len()
        );
        Ok(QuorumEvent::storage(config.id, "forced-recovery", text))
    }

    /// The configured voters, with the directory ids that they have now.
    fn new_voters(&self, config: &EngineConfig, own_directory: DirectoryId) -> VoterSet {
        let mut directories = self.empty.clone();
        directories.retain(|id, _| config.voters.contains(id));
        directories.insert(config.id, own_directory);
        VoterSet::new(directories)
    }
}

/// Returns records that raise all leader and partition epochs, and the next producer id, by a margin.
///
/// At the lowest feature level, a record that changes a partition can add only one to an epoch. So each topic
/// is removed and created again with the same id and higher epochs. Brokers receive only the resulting
/// snapshot, and never see the removal.
fn records_to_skip_lost_ids(image: &Image) -> Vec<Record> {
    let next = ProducerId(image.next_producer_id().0.saturating_add(SKIPPED_PRODUCER_IDS));
    let mut records = vec![Record::ProducerIds { broker: BrokerId(0), epoch: BrokerEpoch(0), next }];

    for (&id, topic) in image.topics() {
        records.extend([Record::RemoveTopic { id }, Record::Topic { id, name: topic.name.to_string() }]);
        for (&partition, state) in &topic.partitions {
            let mut state = PartitionState::clone(state);
            state.leader_epoch.0 = state.leader_epoch.0.saturating_add(SKIPPED_EPOCHS);
            state.partition_epoch.0 = state.partition_epoch.0.saturating_add(SKIPPED_EPOCHS);
            records.push(Record::Partition { at: TopicPartition { topic: id, partition }, state });
        }

        // Removing the topic has removed its configs too.
        let resource = ConfigResource::Topic(id);
        for (key, value) in image.configs(resource).into_iter().flat_map(|configs| configs.iter()) {
            records.push(Record::Config { resource, key: key.clone(), value: Some(value.clone()) });
        }
    }
    records
}
