//! Stores the [`BrokerHistory`]: the last metadata that the broker has applied, and the epochs and ids in use
//! by then. The broker registers with it, so that restored controllers notice their loss and reuse none of
//! them.
//!
//! The history is not part of the metadata checkpoint, because the operator deletes that file to accept a
//! loss, which is exactly when the history is needed.

use std::path::{Path, PathBuf};

use minikafka_metadata::{BrokerHistory, MetadataLoss, Position, UsedIds};
use minikafka_model::{BrokerEpoch, Founding, MetadataOffset, PartitionEpoch, ProducerId, Term, WallMs};
use minikafka_storage::{Disk, FileWrite, LogError};

use crate::checked_line;

const FILE_NAME: &str = "minikafka-used-ids";
/// Stored in place of an unknown checksum.
const NO_CHECKSUM: i64 = -1;

/// The file `minikafka-used-ids`, with a cache of its content.
#[derive(Debug)]
pub(crate) struct HistoryFile {
    path: PathBuf,
    /// What the file holds, or `None` if it is missing or damaged.
    stored: Option<BrokerHistory>,
}

impl HistoryFile {
    /// Reads the file from the log directory `dir`. A damaged file counts as missing.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<HistoryFile, LogError> {
        let path = dir.join(FILE_NAME);
        let stored = checked_line::read(disk, &path)?.and_then(|line| decode(&line));
        Ok(HistoryFile { path, stored })
    }

    pub(crate) fn get(&self) -> Option<BrokerHistory> {
        self.stored
    }

    /// Writes `history`, unless the file holds it already.
    pub(crate) fn save(&mut self, disk: &dyn Disk, history: BrokerHistory) -> Result<(), LogError> {
        if self.stored != Some(history) {
            FileWrite { path: self.path.clone(), bytes: checked_line::encode(&encode(history)) }.run(disk)?;
            self.stored = Some(history);
        }
        Ok(())
    }
}

/// Formats the history as one line of fields that are separated by spaces.
fn encode(BrokerHistory { used, loss }: BrokerHistory) -> String {
    let UsedIds {
        applied: Position { offset, term }, broker_epoch, partition_epoch, next_producer_id, ..
    } = used;
    let checksum = used.checksum.map_or(NO_CHECKSUM, i64::from);
    let loss = match loss {
        MetadataLoss::Unknown => "none",
        MetadataLoss::Found => "found",
        MetadataLoss::Accepted => "accepted",
    };
    let founding =
        used.founding.map(|founding| format!(" {} {}", founding.id, founding.time.0)).unwrap_or_default();
    format!("{offset} {term} {checksum} {broker_epoch} {partition_epoch} {next_producer_id} {loss}{founding}")
}

/// Parses the line that [`encode`] writes. Returns `None` if it is malformed.
fn decode(line: &str) -> Option<BrokerHistory> {
    let mut fields = line.split(' ');
    let mut used = UsedIds {
        applied: Position {
            offset: MetadataOffset(fields.next()?.parse().ok()?),
            term: Term(fields.next()?.parse().ok()?),
        },
        // `NO_CHECKSUM` does not parse as a `u32`, so it becomes `None`.
        checksum: fields.next()?.parse().ok(),
        broker_epoch: BrokerEpoch(fields.next()?.parse().ok()?),
        partition_epoch: PartitionEpoch(fields.next()?.parse().ok()?),
        next_producer_id: ProducerId(fields.next()?.parse().ok()?),
        founding: None,
    };

    let loss = match fields.next()? {
        "none" => MetadataLoss::Unknown,
        "found" => MetadataLoss::Found,
        "accepted" => MetadataLoss::Accepted,
        _ => return None,
    };

    // Releases before 0.4.0 store no founding, which tells apart two clusters with the same cluster id.
    if let Some(id) = fields.next() {
        used.founding = Some(Founding::new(id.parse().ok()?, WallMs(fields.next()?.parse().ok()?)));
    }
    Some(BrokerHistory { used, loss })
}
