//! Stores the [`BrokerHistory`]: the last metadata that the broker has applied, and the epochs and ids in use
//! by then. The broker registers with it, so that restored controllers notice their loss and reuse none of
//! them.
//!
//! It has a file of its own, because the operator deletes the metadata checkpoint to accept a loss, which is
//! just when the history is needed.

use std::path::{Path, PathBuf};

use minikafka_metadata::{BrokerHistory, MetadataLoss, Position, UsedIds};
use minikafka_model::{BrokerEpoch, Founding, MetadataOffset, PartitionEpoch, ProducerId, Term, WallMs};
use minikafka_storage::{Disk, FileWrite, LogError};

use crate::checked_line;

const FILE_NAME: &str = "minikafka-used-ids";

#[derive(Debug)]
pub(crate) struct HistoryFile {
    path: PathBuf,
    /// What the file holds, or `None` if it is missing or damaged.
    stored: Option<BrokerHistory>,
}

impl HistoryFile {
    /// A damaged file counts as missing.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<HistoryFile, LogError> {
        let path = dir.join(FILE_NAME);
        let stored = checked_line::read(disk, &path)?.and_then(|line| decode(&line));
        Ok(HistoryFile { path, stored })
    }

    pub(crate) fn get(&self) -> Option<BrokerHistory> {
        self.stored
    }

    pub(crate) fn save(&mut self, disk: &dyn Disk, history: BrokerHistory) -> Result<(), LogError> {
        if self.stored != Some(history) {
            FileWrite { path: self.path.clone(), bytes: checked_line::encode(&encode(history)) }.run(disk)?;
            self.stored = Some(history);
        }
        Ok(())
    }
}

fn encode(BrokerHistory { used, loss }: BrokerHistory) -> String {
    let UsedIds {
        applied: Position { offset, term }, broker_epoch, partition_epoch, next_producer_id, ..
    } = used;
    let checksum = used.checksum.map_or(-1, i64::from);
    let loss = match loss {
        MetadataLoss::Unknown => "none",
        MetadataLoss::Found => "found",
        MetadataLoss::Accepted => "accepted",
    };
    let founding =
        used.founding.map(|founding| format!(" {} {}", founding.id, founding.time.0)).unwrap_or_default();
    format!("{offset} {term} {checksum} {broker_epoch} {partition_epoch} {next_producer_id} {loss}{founding}")
}

fn decode(line: &str) -> Option<BrokerHistory> {
    let mut fields = line.split(' ');
    let mut used = UsedIds {
        applied: Position {
            offset: MetadataOffset(fields.next()?.parse().ok()?),
            term: Term(fields.next()?.parse().ok()?),
        },
        // An unknown checksum is stored as -1, which is no `u32`.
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

    // Releases before 0.4.0 store no founding.
    if let Some(id) = fields.next() {
        used.founding = Some(Founding::new(id.parse().ok()?, WallMs(fields.next()?.parse().ok()?)));
    }
    Some(BrokerHistory { used, loss })
}
