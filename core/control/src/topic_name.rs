//! Topic name validation, with Kafka's error messages.

/// The longest name of a topic.
pub const MAX_TOPIC_NAME: usize = 249;
/// The name of Kafka's internal topic for the metadata log. Users may not create a topic with this name.
pub(crate) const METADATA_TOPIC: &str = "__cluster_metadata";

/// Validates a topic name.
///
/// # Errors
/// Returns Kafka's error message if the name is invalid.
pub fn check_topic_name(name: &str) -> Result<(), String> {
    let problem = if name.is_empty() {
        "the empty string is not allowed".to_owned()
    } else if name == "." || name == ".." {
        format!("'{name}' is not allowed")
    } else if name.chars().count() > MAX_TOPIC_NAME {
        format!("the length of '{name}' is longer than the max allowed length {MAX_TOPIC_NAME}")
    } else if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
        format!("'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'")
    } else {
        return Ok(());
    };
    Err(format!("Topic name is invalid: {problem}"))
}

/// A key shared by names that differ only in `.` and `_`, whose metric names would collide. `None` if the
/// name contains neither character.
pub(crate) fn collision_key(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}
