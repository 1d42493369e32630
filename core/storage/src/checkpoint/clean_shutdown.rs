//! `.kafka_cleanshutdown`: a marker written last in a clean shutdown and removed first at startup.
//!
//! It tells the controller that no record was lost. Because the file is hidden, it survives `rm -r DIR/*` and
//! would then vouch for an older copy of the logs. So it also has a checksum of the recovery points, which
//! are the log end offsets at the shutdown.

use std::path::Path;

use minikafka_model::BrokerEpoch;
use serde::{Deserialize, Serialize};

use super::text::malformed;
use crate::error::LogError;

/// Name of the file.
pub const CLEAN_SHUTDOWN_FILE: &str = ".kafka_cleanshutdown";
const VERSION: i64 = 0;
/// The stored epoch of a broker that had none.
const NO_BROKER_EPOCH: i64 = -1;

/// The content of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanShutdown {
    /// Epoch of the broker's previous incarnation, if it had one.
    pub broker_epoch: Option<BrokerEpoch>,
}

/// The marker as it is stored.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Json {
    version: i64,
    broker_epoch: i64,
    /// Absent in the markers of Kafka and of releases before 0.3.0.
    recovery_points_crc: Option<u32>,
}

impl CleanShutdown {
    /// Parses the text of the file. `path` is used only in errors.
    ///
    /// # Errors
    /// Returns an error if the file is malformed or has a newer version.
    pub fn from_text(path: &Path, text: &str) -> Result<CleanShutdown, LogError> {
        let json: Json =
            serde_json::from_str(text).map_err(|error| malformed(path, error.line(), error.to_string()))?;
        if json.version > VERSION {
            return Err(LogError::NewerFormat { path: path.to_owned(), found: json.version, known: VERSION });
        }
        Ok(CleanShutdown { broker_epoch: (json.broker_epoch >= 0).then_some(BrokerEpoch(json.broker_epoch)) })
    }

    /// Formats the marker with a checksum of `recovery_points`, the text of the recovery point checkpoint.
    pub(crate) fn to_text_for(self, recovery_points: &str) -> String {
        let json = Json {
            version: VERSION,
            broker_epoch: self.broker_epoch.map_or(NO_BROKER_EPOCH, |epoch| epoch.0),
            recovery_points_crc: Some(crc32fast::hash(recovery_points.as_bytes())),
        };
        serde_json::to_string(&json).expect("numbers can be serialized")
    }

    /// Whether the checksum in the marker `text` differs from that of `recovery_points`. A marker without a
    /// checksum is never stale.
    pub(crate) fn is_stale(text: &str, recovery_points: &str) -> bool {
        let crc = serde_json::from_str::<Json>(text).ok().and_then(|json| json.recovery_points_crc);
        crc.is_some_and(|crc| crc != crc32fast::hash(recovery_points.as_bytes()))
    }

    /// Formats the marker as Kafka writes it, without a checksum or a trailing newline.
    pub fn to_text(self) -> String {
        let broker_epoch = self.broker_epoch.map_or(NO_BROKER_EPOCH, |epoch| epoch.0);
        format!(r#"{{"version":{VERSION},"brokerEpoch":{broker_epoch}}}"#)
    }
}
