//! `partition.metadata`: the topic id of a partition directory. The file has no trailing newline.

use std::path::Path;

use minikafka_model::TopicId;

use super::text::malformed;
use crate::error::LogError;

/// Name of the file.
pub const PARTITION_METADATA: &str = "partition.metadata";
const VERSION: i64 = 0;

/// Parses the text of the file, and returns the topic id. `path` is used only in errors.
///
/// # Errors
/// Returns an error if the file is malformed or has a newer version.
pub(crate) fn partition_metadata_from_text(path: &Path, text: &str) -> Result<TopicId, LogError> {
    let mut version = None;
    let mut topic = None;
    for (index, line) in text.lines().enumerate() {
        let line_number = index + 1;
        match line.split_once(':').map(|(key, value)| (key.trim(), value.trim())) {
            Some(("version", value)) => version = Some(parse_version(path, line_number, value)?),
            Some(("topic_id", value)) => {
                let id = value.parse().map_err(|error| malformed(path, line_number, format!("{error}")))?;
                topic = Some(TopicId(id));
            }
            _ => {
                let why = format!("'{line}' is neither version nor topic_id");
                return Err(malformed(path, line_number, why));
            }
        }
    }

    match (version, topic) {
        (Some(VERSION), Some(topic)) => Ok(topic),
        _ => Err(malformed(path, 1, "expected version 0 and a topic_id")),
    }
}

/// Parses the value of the `version` line, and refuses a newer format.
fn parse_version(path: &Path, line: usize, value: &str) -> Result<i64, LogError> {
    let version = value.parse().map_err(|_| malformed(path, line, format!("invalid version '{value}'")))?;
    if version > VERSION {
        return Err(LogError::NewerFormat { path: path.to_owned(), found: version, known: VERSION });
    }
    Ok(version)
}

/// Formats a topic id as the text of the file.
pub(crate) fn partition_metadata_to_text(topic: TopicId) -> String {
    format!("version: {VERSION}\ntopic_id: {topic}")
}
