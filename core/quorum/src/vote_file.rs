//! `quorum-state`: the term, the vote and the committed voter set, as JSON that is replaced atomically.
//!
//! A voter that forgot its vote could vote twice in a term, and so elect two leaders. A checksum shows damage
//! to the file. An intact but older copy is detected by comparing it with the [`VoteDigest`] in
//! `quorum-checkpoint`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use minikafka_model::{ControllerId, DirectoryId, MetadataOffset, Term};
use minikafka_raft::{Endpoints, HardState, VoterSet, VotersAt};
use minikafka_storage::Disk;
use serde::{Deserialize, Serialize};

use crate::error::MetadataLogError;
use crate::files;

/// The format version that is written. Version 1 has no checksum. Version 2 is only written next to a
/// checkpoint.
const VERSION: u16 = 2;
const VERSION_WITHOUT_CHECKSUM: u16 = 1;
/// Stands for the candidate's id in the checksum, if no vote was cast.
const NO_VOTE: i32 = -1;
/// The name of the vote file.
pub const VOTE_FILE: &str = "quorum-state";

/// The JSON in the file. Unknown fields are refused, because a damaged name would turn an optional field into
/// `None`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    version: u16,
    term: Term,
    voted_for: Option<ControllerId>,
    voters: Option<StoredVoters>,
    checksum: Option<u32>,
}

#[derive(Debug, Serialize, Deserialize)]
struct StoredVoters {
    /// The offset of the entry with this set.
    offset: MetadataOffset,
    /// The directory id of each voter, by node id.
    directories: BTreeMap<i32, DirectoryId>,
    /// Empty while the set is static.
    #[serde(default, skip_serializing_if = "Endpoints::is_empty")]
    endpoints: Endpoints,
}

/// A summary of the vote file's content, which can detect both an altered file and an older copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoteDigest {
    pub(crate) term: Term,
    /// Whether a vote was cast in that term.
    voted: bool,
    /// The offset of the committed voter set.
    voters_offset: Option<MetadataOffset>,
    /// The CRC-32 of the term, the vote and the voter set.
    checksum: u32,
}

impl VoteDigest {
    pub(crate) fn of(state: &HardState) -> VoteDigest {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&state.term.0.to_be_bytes());
        hasher.update(&state.voted_for.map_or(NO_VOTE, |id| id.0).to_be_bytes());
        if let Some(set) = &state.voters {
            hasher.update(&set.offset.0.to_be_bytes());
            hasher.update(&set.voters.encode());
        }

        VoteDigest {
            term: state.term,
            voted: state.voted_for.is_some(),
            voters_offset: state.voters.as_ref().map(|set| set.offset),
            checksum: hasher.finalize(),
        }
    }

    /// Whether this state was saved after `other`. The term only rises. Within a term, a vote is never taken
    /// back and the voter set only advances.
    pub(crate) fn is_newer_than(&self, other: &VoteDigest) -> bool {
        (self.term, self.voted, self.voters_offset) > (other.term, other.voted, other.voters_offset)
    }
}

/// The content of a vote file.
#[derive(Debug, Default)]
pub(crate) struct Vote {
    pub(crate) state: HardState,
    /// False for a file of version 1, and in place of a missing file.
    pub(crate) has_checksum: bool,
}

/// The vote file of one metadata directory.
#[derive(Debug)]
pub struct VoteFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl VoteFile {
    /// Refers to the vote file in this directory.
    pub fn new(disk: &Arc<dyn Disk>, directory: &Path) -> VoteFile {
        VoteFile { disk: Arc::clone(disk), path: directory.join(VOTE_FILE) }
    }

    /// Reads the file. A missing file gives the state of a new voter.
    ///
    /// # Errors
    /// The file cannot be read, is damaged, or has an unknown version.
    pub fn load(&self) -> Result<HardState, MetadataLogError> {
        Ok(self.read()?.unwrap_or_default().state)
    }

    /// Reads and verifies the file; `None` if it is missing.
    pub(crate) fn read(&self) -> Result<Option<Vote>, MetadataLogError> {
        let Some(bytes) = files::read(&*self.disk, &self.path)? else { return Ok(None) };
        let stored: Stored =
            serde_json::from_slice(&bytes).map_err(|error| MetadataLogError::damaged(&self.path, error))?;

        let voters = stored.voters.map(|set| VotersAt {
            offset: set.offset,
            voters: VoterSet(
                set.directories.into_iter().map(|(id, dir)| (ControllerId(id), dir)).collect(),
                set.endpoints,
            ),
        });
        let state = HardState { term: stored.term, voted_for: stored.voted_for, voters };

        let expected = match stored.version {
            VERSION_WITHOUT_CHECKSUM => None,
            VERSION => Some(VoteDigest::of(&state).checksum),
            other => {
                let what = format!("version {other} is not known, this program reads {VERSION}");
                return Err(MetadataLogError::damaged(&self.path, what));
            }
        };
        if stored.checksum != expected {
            return Err(MetadataLogError::damaged(&self.path, "the content does not match its checksum"));
        }
        Ok(Some(Vote { state, has_checksum: expected.is_some() }))
    }

    /// Makes this state durable.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn save(&self, state: &HardState) -> Result<(), MetadataLogError> {
        let voters = state.voters.as_ref().map(|set| StoredVoters {
            offset: set.offset,
            directories: set.voters.0.iter().map(|(id, dir)| (id.0, *dir)).collect(),
            endpoints: set.voters.endpoints().clone(),
        });
        let checksum = Some(VoteDigest::of(state).checksum);
        let stored =
            Stored { version: VERSION, term: state.term, voted_for: state.voted_for, voters, checksum };

        let bytes =
            serde_json::to_vec(&stored).map_err(|error| MetadataLogError::unsupported(&self.path, error))?;
        files::replace(&*self.disk, &self.path, &bytes)
    }
}
