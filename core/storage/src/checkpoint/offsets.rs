//! The three checkpoints of a log directory that hold an offset per partition. Each entry is a line `topic
//! partition offset`, and the lines may come in any order.

use std::collections::BTreeMap;
use std::path::Path;

use minikafka_model::{Offset, PartitionIndex};

use super::text::{entries, malformed, parse_int, text_of};
use crate::error::LogError;

/// The name of the file with the high watermarks.
pub const REPLICATION_CHECKPOINT: &str = "replication-offset-checkpoint";
/// The name of the file with the recovery points. Everything below a log's recovery point was synced.
pub const RECOVERY_POINT_CHECKPOINT: &str = "recovery-point-offset-checkpoint";
/// The name of the file with the log start offsets that lie above their first segment's base offset.
pub const LOG_START_CHECKPOINT: &str = "log-start-offset-checkpoint";

/// Topic and partition, as the checkpoints and the directories name them.
pub type CheckpointName = (String, PartitionIndex);

/// Parses the text of any of the three checkpoints. `path` is used only in errors.
///
/// # Errors
/// Returns an error if the file is malformed or has a newer version.
pub(crate) fn offsets_from_text(
    path: &Path,
    text: &str,
) -> Result<BTreeMap<CheckpointName, Offset>, LogError> {
    let entries = entries(path, text, |line, fields| {
        let [topic, partition, offset] = fields else {
            return Err(malformed(path, line, "expected a topic, a partition and an offset"));
        };
        let partition = PartitionIndex(parse_int(path, line, partition, "partition")?);
        let offset: i64 = parse_int(path, line, offset, "offset")?;
        if offset < 0 || partition.0 < 0 {
            return Err(malformed(path, line, "partition and offset must not be negative"));
        }
        Ok((line, ((*topic).to_owned(), partition), Offset(offset)))
    })?;

    let mut offsets = BTreeMap::new();
    for (line, name, offset) in entries {
        if offsets.insert(name, offset).is_some() {
            return Err(malformed(path, line, "duplicate partition"));
        }
    }
    Ok(offsets)
}

/// Formats offsets as the text of any of the three checkpoints.
pub(crate) fn offsets_to_text(offsets: &BTreeMap<CheckpointName, Offset>) -> String {
    text_of(offsets.iter().map(|((topic, partition), offset)| format!("{topic} {partition} {offset}")))
}
