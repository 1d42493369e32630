//! Invariants of the controller quorum.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_metadata::{Delta, Image, Position, decode_records};
use minikafka_model::{ControllerId, DirectoryId, MetadataOffset, Term};
use minikafka_raft::{Entry, Payload, Raft, VoterSet, VotersAt};

use crate::context::{Checked, Context};
use crate::controller::Controller;
use crate::coverage::Event;
use crate::setup::cluster_id;

/// What a voter had promised after its last step.
#[derive(Clone, Copy)]
struct Voter {
    directory: DirectoryId,
    /// The end of the entries that it had synced and that are committed.
    synced: MetadataOffset,
    applied: Option<MetadataOffset>,
}

#[derive(Clone)]
pub(crate) struct QuorumChecker {
    /// The newest committed metadata.
    pub(crate) image: Image,
    /// The newest committed voter set.
    pub(crate) voter_set: VoterSet,
    /// The latest voter set of each term's leader.
    leaders_voters: BTreeMap<Term, VotersAt>,
    /// Every committed entry, with the image that it results in.
    log: Vec<(Entry, Image)>,
    leaders: BTreeMap<Term, ControllerId>,
    voters: BTreeMap<ControllerId, Voter>,
    /// The controllers whose files were damaged or wiped.
    pub(crate) damaged: BTreeSet<ControllerId>,
}

impl QuorumChecker {
    pub(super) fn new() -> QuorumChecker {
        QuorumChecker {
            image: Image::empty(cluster_id()),
            voter_set: VoterSet::default(),
            leaders_voters: BTreeMap::new(),
            log: Vec::new(),
            leaders: BTreeMap::new(),
            voters: BTreeMap::new(),
            damaged: BTreeSet::new(),
        }
    }

    pub(crate) fn end(&self) -> MetadataOffset {
        MetadataOffset(self.log.len() as i64)
    }

    /// A committed entry never changes. Returns its effect if it is new.
    pub(super) fn committed(&mut self, entry: Entry) -> Checked<Delta> {
        let offset = entry.offset;
        if let Some((known, _)) = self.log.get(offset.0 as usize) {
            ensure!(*known == entry, "two different metadata entries were committed at offset {offset}");
            return Ok(Delta::default());
        }
        ensure!(offset == self.end(), "metadata entry {offset} was committed before entry {}", self.end());
        let records = match &entry.payload {
            Payload::Command(bytes) => decode_records(bytes).map_err(|error| error.to_string())?,
            Payload::NoOp | Payload::Voters(_) => Vec::new(),
        };
        if let Payload::Voters(set) = &entry.payload {
            self.voter_set = set.clone();
        }
        let delta = self.image.apply(Position { offset, term: entry.term }, &records);
        self.log.push((entry, self.image.clone()));
        delta.map_err(|error| format!("committed metadata entry {offset} does not apply: {error}"))
    }

    /// An image is the same whether it was built from entries or from a snapshot.
    pub(crate) fn check_image(&self, image: &Image) -> Checked {
        let Some(offset) = image.offset() else { return Ok(()) };
        let committed = self.log.get(offset.0 as usize).map(|(_, image)| image);
        ensure!(committed == Some(image), "the metadata at offset {offset} is not what was committed");
        Ok(())
    }

    /// A leader changes one voter of a committed set, and only after a commit in its own term.
    fn check_voter_change(&mut self, cx: &Context, id: ControllerId, leader: &Raft) -> Checked {
        let Some(latest) = leader.latest_voters() else { return Ok(()) };
        let Some(before) = self.leaders_voters.insert(leader.term(), latest.clone()) else { return Ok(()) };
        let after = leader.voters();
        let changed = after.symmetric_difference(&before.voters.ids().collect()).count();
        if changed == 0 {
            return Ok(());
        }
        ensure!(leader.is_caught_up(), "it changed the voters before a commit in its term");
        ensure!(changed == 1 && before.offset < leader.committed(), "two changes of the voters overlap");
        cx.count(match after.len() > before.voters.ids().len() {
            true => Event::VoterAdded,
            false if after.contains(&id) => Event::VoterRemoved,
            false => Event::ActiveVoterRemoved,
        });
        Ok(())
    }

    pub(crate) fn inspect(&mut self, cx: &Context, id: ControllerId, controller: &Controller) -> Checked {
        let (engine, status) = (&controller.engine, controller.engine.raft().status());
        if engine.raft().leads() {
            match self.leaders.insert(status.term, id) {
                Some(other) => ensure!(other == id, "controller {other} also leads term {}", status.term),
                None => cx.count(Event::QuorumElection),
            }
            self.check_voter_change(cx, id, engine.raft())?;
        }
        if engine.stats().stalled {
            cx.count(Event::ControllerStalled);
        }
        let now = Voter {
            directory: engine.directory_id(),
            synced: status.durable.min(status.committed),
            applied: engine.image().offset(),
        };
        let Some(before) = self.voters.insert(id, now) else { return Ok(()) };
        if before.directory == now.directory {
            ensure!(
                status.log_end >= before.synced,
                "it kept its vote, but lost synced entries {}..{}",
                status.log_end,
                before.synced
            );
        } else {
            cx.count(Event::VoterReplaced);
            ensure!(self.damaged.contains(&id), "it gave up its vote although its files were intact");
        }
        if before.applied == now.applied { Ok(()) } else { self.check_image(engine.image()) }
    }
}
