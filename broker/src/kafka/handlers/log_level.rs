//! The BROKER_LOGGER resource of IncrementalAlterConfigs. The process has one log level, named `root`.

use minikafka_model::{BrokerId, ErrorCode};
use minikafka_node::set_log_level;
use minikafka_proto::cluster::{ConfigChange, ConfigOperation};
use tracing::level_filters::LevelFilter;

use super::outcome::ApiError;

const ROOT: &str = "root";

/// Changes the log level of this process immediately. The level is not stored in the metadata.
pub(crate) fn change(name: &str, changes: &[ConfigChange], validate_only: bool, me: BrokerId) -> ApiError {
    let level = match check_id(name, me).and_then(|()| last_level(changes)) {
        Ok(level) => level,
        Err(error) => return error,
    };
    if !validate_only && let Some(level) = level {
        let changed = set_log_level(level);
        tracing::info!(
            "set the log level to {level} ({})",
            if changed { "changed" } else { "logging is not initialized" }
        );
    }
    (ErrorCode::None, None)
}

/// Checks that the resource name is this broker's id.
fn check_id(name: &str, me: BrokerId) -> Result<(), ApiError> {
    let error = match name.parse::<i32>() {
        Ok(id) if id == me.0 => return Ok(()),
        Ok(id) => format!("Unexpected node id. Expected {me}, but received {id}"),
        Err(_) => format!("Node id must be an integer, but it is: {name}"),
    };
    Err((ErrorCode::InvalidRequest, Some(error)))
}

/// Validates all changes, and returns the level that the last one sets.
fn last_level(changes: &[ConfigChange]) -> Result<Option<LevelFilter>, ApiError> {
    let mut last = None;
    for change in changes {
        last = Some(level(change)?);
    }
    Ok(last)
}

/// Validates one change, and returns the level that it sets.
fn level(change: &ConfigChange) -> Result<LevelFilter, ApiError> {
    let refused = |code, text: String| Err((code, Some(text)));
    let key = &change.key;
    let value = change.value.as_deref();

    let word = match change.operation() {
        ConfigOperation::Set => value.unwrap_or_default(),
        ConfigOperation::Delete if key == ROOT => {
            let text = "Removing the log level of the root logger is not allowed";
            return refused(ErrorCode::InvalidRequest, text.to_owned());
        }
        ConfigOperation::Delete => "INFO",
        operation @ (ConfigOperation::Append | ConfigOperation::Subtract) => {
            let word = operation.as_str_name();
            let text = format!("{word} operation is not allowed for the BROKER_LOGGER resource");
            return refused(ErrorCode::InvalidRequest, text);
        }
    };

    if key != ROOT {
        return refused(ErrorCode::InvalidConfig, format!("Logger {key} does not exist!"));
    }
    if value.is_none() {
        return refused(ErrorCode::InvalidRequest, format!("Null value not supported for : {key}"));
    }

    match word {
        "TRACE" => Ok(LevelFilter::TRACE),
        "DEBUG" => Ok(LevelFilter::DEBUG),
        "INFO" => Ok(LevelFilter::INFO),
        "WARN" => Ok(LevelFilter::WARN),
        "ERROR" | "FATAL" => Ok(LevelFilter::ERROR),
        _ => refused(
            ErrorCode::InvalidConfig,
            format!(
                "Cannot set the log level of {key} to {word} as it is not a supported log level. Valid \
                 log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN"
            ),
        ),
    }
}
