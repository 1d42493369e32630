//! Validation shared by AlterConfigs and IncrementalAlterConfigs.

use std::collections::BTreeSet;

/// The error message for a resource that appears twice in one request.
pub const EACH_ONCE: &str = "Each resource must appear at most once.";

/// Rejects duplicate keys and missing values. Each item is a key and whether its value is missing.
///
/// # Errors
/// Kafka's message for INVALID_REQUEST.
pub fn check_changed_keys<'a>(keys: impl IntoIterator<Item = (&'a str, bool)>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    let mut lacking = Vec::new();
    for (key, lacks) in keys {
        if !seen.insert(key) {
            return Err("Error due to duplicate config keys".to_owned());
        }
        lacking.extend(lacks.then_some(key));
    }
    if lacking.is_empty() {
        return Ok(());
    }
    Err(format!("Null value not supported for : {}", lacking.join(", ")))
}

/// Checks that a topic's own compaction lags agree. `value` looks up an override.
///
/// # Errors
/// The minimum exceeds the maximum. The message is Kafka's.
pub fn check_compaction_lags<'a>(value: impl Fn(&str) -> Option<&'a String>) -> Result<(), String> {
    const MIN: &str = "min.compaction.lag.ms";
    const MAX: &str = "max.compaction.lag.ms";
    match [MIN, MAX].map(|key| value(key)?.trim().parse::<i64>().ok()) {
        [Some(min), Some(max)] if min > max => {
            Err(format!("conflict topic config setting {MIN} ({min}) > {MAX} ({max})"))
        }
        _ => Ok(()),
    }
}
