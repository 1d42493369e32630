//! A checksum beside `log-start-offset-checkpoint`, whose Kafka format has none.
//!
//! One wrong digit in that file would delete records on every replica, because followers adopt the leader's
//! log start offset.

use std::path::Path;

use minikafka_model::checksum::crc32c;

use crate::checkpoint::{FileWrite, read_small};
use crate::disk::Disk;
use crate::error::LogError;

const FILE: &str = "minikafka-log-start-checksum";

fn line(content: &[u8]) -> String {
    format!("{:08x}\n", crc32c(content))
}

/// Call before replacing the checkpoint. Lists the old content too, in case the process dies in between.
pub(super) fn record(disk: &dyn Disk, next: &FileWrite) -> Result<(), LogError> {
    let current = read_small(disk, &next.path)?.unwrap_or_default();
    let bytes = (line(&current) + &line(&next.bytes)).into_bytes();
    FileWrite { path: next.path.with_file_name(FILE), bytes }.run(disk)
}

/// Directories written by Kafka or in format version 1 have no checksum, and pass.
pub(super) fn verify(disk: &dyn Disk, checkpoint: &Path, content: &str) -> Result<(), LogError> {
    let expected = line(content.as_bytes());
    match read_small(disk, &checkpoint.with_file_name(FILE))? {
        Some(listed) if !listed.chunks(expected.len()).any(|it| it == expected.as_bytes()) => {
            let why = format!("the content does not match {FILE}");
            Err(LogError::Malformed { path: checkpoint.to_owned(), line: 1, why })
        }
        _ => Ok(()),
    }
}
