//! Forced recovery: an operator restarts a lost quorum from what one controller still has.
//!
//! That controller stays out of Raft until every other voter has reported an empty log, which shows that
//! no other quorum is running. It does not respond to such probes itself, so two recoveries block each
//! other. It then writes its intact metadata as a snapshot whose voter set has the reported directory ids,
//! and an ordinary election follows. The set is static until the new leader has stored the endpoints again.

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
use crate::directory::Directory;
use crate::error::QuorumError;
use crate::event::QuorumEvent;
use crate::files::{self, FORCE_RECOVERY_FILE};
use crate::scan::Scan;
use crate::snapshot::Snapshot;
use crate::store::Store;

#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// The voters that reported an empty log.
    empty: BTreeMap<ControllerId, DirectoryId>,
    pub(crate) next_probe: Mono,
    /// The operator has chosen a controller that never had metadata. Finishing would found a second cluster.
    pub(crate) has_nothing: bool,
}

impl Recovery {
    /// The recovery that the operator has requested, if any.
    pub(crate) fn requested(directory: &Directory, store: &Store) -> Result<Option<Recovery>, QuorumError> {
        if !directory.recovery_requested()? {
            return Ok(None);
        }
        let damaged = files::damaged_dirs(&*directory.disk, &directory.config.directory)?;
        let has_nothing = store.log.end() == MetadataOffset::ZERO && damaged.is_empty();
        Ok(Some(Recovery { has_nothing, ..Recovery::default() }))
    }

    /// A pre-vote that changes nothing. The refusal tells the voter's directory and whether it has a log.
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

    pub(crate) fn receive(&mut self, from: ControllerId, message: &Message) {
        match message {
            Message::VoteResponse(it) if it.log_is_empty => self.empty.insert(from, it.directory),
            Message::VoteRequest(it) if it.log.is_empty() && it.term > Term(0) => None,
            _ => self.empty.remove(&from),
        };
    }

    /// The other voters that have not reported an empty log.
    pub(crate) fn missing(&self, directory: &Directory) -> Vec<ControllerId> {
        let config = &directory.config;
        config.voters.iter().copied().filter(|id| *id != config.id && !self.empty.contains_key(id)).collect()
    }

    /// Replaces the log by the recovered snapshot. The request is removed last, so a crash repeats this.
    pub(crate) fn finish(
        &self,
        directory: &Directory,
        store: &mut Store,
        now: WallMs,
    ) -> Result<QuorumEvent, QuorumError> {
        let disk = &*directory.disk;
        let config = &directory.config;
        let best = Scan::salvage(disk, &config.directory)?;
        let checkpoint = store.checkpoint.get();
        let mut image = replay(&best, checkpoint.meta().cluster)?;
        let term = Term(checkpoint.vote.term.max(best.last_term()).0.saturating_add(SKIPPED_EPOCHS));
        let offset = best.end();
        let mut records = skip_epochs(&image);
        if !image.founding().is_some_and(Founding::has_id) {
            // The damage may have taken the entry with the id, which the brokers still have.
            records.extend(checkpoint.founding.filter(|it| it.has_id()).map(Record::Founding));
        }
        image.apply(Position { offset, term }, &records)?;
        let mut voters = VotersAt { offset, voters: VoterSet::new(self.empty.clone()) };
        voters.voters.0.retain(|id, _| config.voters.contains(id));
        voters.voters.0.insert(config.id, checkpoint.voter_id);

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
}

/// Records that raise all epochs and the next producer id. A change record adds only one to an epoch, so
/// each topic is created again under its id. Brokers receive only the resulting snapshot.
fn skip_epochs(image: &Image) -> Vec<Record> {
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
        let resource = ConfigResource::Topic(id);
        for (key, value) in image.configs(resource).into_iter().flat_map(|configs| configs.iter()) {
            records.push(Record::Config { resource, key: key.clone(), value: Some(value.clone()) });
        }
    }
    records
}
