//! Client errors and their classification as retriable or fatal.

use std::fmt;
use std::time::Duration;

use minikafka_model::{BrokerId, ErrorCode};
use minikafka_wire::{ApiKey, Versions};

use crate::config::{Address, ConfigError};

/// An error code returned by a broker, with its optional message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerError {
    /// The error code. A number that Kafka 4.4 does not define becomes `UnknownServerError`.
    pub code: ErrorCode,
    /// The number on the wire.
    pub number: i16,
    /// The broker's error message.
    pub message: Option<String>,
}

impl BrokerError {
    /// Creates the error that a broker would return.
    pub fn new(code: ErrorCode, message: Option<String>) -> BrokerError {
        BrokerError { code, number: code.code(), message }
    }

    /// Converts the error code and message of a response. Returns `None` for the code 0, which means success.
    pub(crate) fn from_wire(number: i16, message: Option<String>) -> Option<BrokerError> {
        if number == 0 {
            return None;
        }
        let code = ErrorCode::from_code(number).unwrap_or(ErrorCode::UnknownServerError);
        Some(BrokerError { code, number, message: message.filter(|text| !text.is_empty()) })
    }

    /// Like [`BrokerError::from_wire`], but returns a `Result`.
    pub(crate) fn check(number: i16, message: Option<String>) -> Result<(), BrokerError> {
        BrokerError::from_wire(number, message).map_or(Ok(()), Err)
    }
}

impl fmt::Display for BrokerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.code.name(), self.number)?;
        match &self.message {
            Some(message) => write!(f, ": {message}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for BrokerError {}

/// A failed attempt to connect to one address.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectAttempt {
    /// The address that was tried.
    pub address: Address,
    /// The step that failed.
    pub cause: ConnectFailure,
    /// The details, such as `connection refused`.
    pub reason: String,
}

/// The step at which connecting failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConnectFailure {
    /// Resolving the name, connecting, or a handshake that got no response.
    Network,
    /// No OAuth token is available for now. The broker was not contacted, and may well be running.
    TokenUnavailable,
}

/// Why a call failed.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// No broker could be reached.
    #[error("cannot connect to {}", list(attempts))]
    Unreachable {
        /// Each address that was tried, with the reason.
        attempts: Vec<ConnectAttempt>,
    },
    /// The metadata does not list a broker that the call needs. It may be down, or the metadata stale.
    #[error("broker {id} is not in the metadata")]
    #[non_exhaustive]
    UnknownBroker {
        /// The broker's id.
        id: BrokerId,
    },
    /// The connection was lost. The outcome of in-flight requests is unknown.
    #[error("connection to {address} lost: {reason}")]
    Disconnected {
        /// The broker's address.
        address: Address,
        /// The cause of the failure.
        reason: String,
    },
    /// A broker sent a malformed response.
    #[error("{address} sent a malformed response: {reason}")]
    Protocol {
        /// The broker's address.
        address: Address,
        /// What is wrong with the response.
        reason: String,
    },
    /// The broker and the client have no version of the API in common.
    #[error("{address} does not offer {api} {}", offered(*theirs, *ours))]
    Unsupported {
        /// The broker's address.
        address: Address,
        /// The requested API.
        api: ApiKey,
        /// The versions that this client supports.
        ours: Versions,
        /// The versions that the broker supports, if any.
        theirs: Option<Versions>,
    },
    /// A broker rejected the request.
    #[error("{subject}: {error}")]
    Broker {
        /// The subject of the request, for example `topic orders`.
        subject: String,
        /// The broker's error.
        error: BrokerError,
    },
    /// The call timed out. It may have taken effect, unless the last error rules that out.
    #[error("{what} took longer than {} ms{}", after.as_millis(), because(last.as_deref()))]
    TimedOut {
        /// The operation that timed out.
        what: String,
        /// How long the call waited.
        after: Duration,
        /// The last error before the timeout.
        last: Option<Box<Error>>,
    },
    /// The consumer's position is out of range and `auto.offset.reset` is `none`.
    #[error("{topic}-{partition}: offset {offset} is out of range{}", log_start_note(*log_start))]
    OffsetOutOfRange {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The consumer's position.
        offset: i64,
        /// The log start offset, if reported.
        log_start: Option<i64>,
    },
    /// Records that were already consumed have been truncated by an unclean election. The consumer resumes at
    /// `end_offset`. If that is -1, the point of divergence is unknown, and `auto.offset.reset` applies.
    #[error(
        "{topic}-{partition}: the log was truncated: read up to offset {offset}, but {}",
        divergence(*epoch, *end_offset)
    )]
    LogTruncation {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The consumer's position.
        offset: i64,
        /// The newest leader epoch that consumer and leader have in common.
        epoch: i32,
        /// The end offset of that epoch. Records consumed from this offset on no longer exist.
        end_offset: i64,
    },
    /// A batch was damaged in two fetches in a row. The consumer stays there, and keeps trying until a seek or
    /// [`Positions::skip_batch`](crate::Positions::skip_batch).
    #[error("{topic}-{partition}: the batch at offset {offset} is damaged: {reason}")]
    Corrupt {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The base offset of the batch, or the fetch offset if the batch's header cannot be trusted.
        offset: i64,
        /// What is wrong with it.
        reason: String,
    },
    /// Records in a message format from before Kafka 0.11. The consumer stays there until a seek or
    /// [`Positions::skip_batch`](crate::Positions::skip_batch).
    #[error("{topic}-{partition}: offsets {first} to {last} use a message format from before Kafka 0.11")]
    UnsupportedFormat {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The first unreadable offset.
        first: i64,
        /// The last unreadable offset.
        last: i64,
    },
    /// The group has no offset for an assigned partition and `auto.offset.reset` is `none`. The partition
    /// waits for a seek.
    #[error("{topic}-{partition}: the group has no committed offset, and auto.offset.reset is none")]
    NoCommittedOffset {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// The broker or this client rejected the other's certificate, credentials or security protocol.
    #[error("authentication with {address} failed: {reason}")]
    #[non_exhaustive]
    Authentication {
        /// The broker's address.
        address: Address,
        /// The cause of the failure.
        reason: String,
        /// The broker's error code, if SASL failed.
        code: Option<ErrorCode>,
    },
    /// The client was closed, or the runtime that ran its tasks has shut down.
    #[error("the client is closed")]
    Closed,
    /// A record's offset was neither stored nor committed, because its partition was revoked or rewound after
    /// the record was read. The partition's owner resumes at an earlier offset, so nothing is skipped.
    #[error(
        "{topic}-{partition}: offset {offset} was read before a rebalance, seek, truncation or close, \
         and cannot be stored; expect the record again, unless its topic was deleted"
    )]
    #[non_exhaustive]
    StaleRecord {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The record's offset.
        offset: i64,
    },
    /// A batch is intact but cannot be decompressed, usually because the program was built without its codec.
    /// The partition waits there for [`Positions::skip_batch`](crate::Positions::skip_batch) or a seek.
    #[error("{topic}-{partition}: stopped at offset {offset}, whose batch cannot be decompressed: {reason}")]
    #[non_exhaustive]
    UnsupportedBatch {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The base offset of the batch.
        offset: i64,
        /// Why the batch cannot be decompressed.
        reason: String,
    },
    /// A member has lost its partitions, because its heartbeats could not run. It joins again.
    #[error(
        "group {group}: the session expired after the tokio runtime was blocked, or the process suspended, for \
         {} ms; uncommitted records will be repeated. Move blocking work to spawn_blocking, or raise the \
         session timeout",
        blocked.as_millis()
    )]
    #[non_exhaustive]
    RuntimeBlocked {
        /// The group.
        group: String,
        /// The longest time in which no heartbeat could be sent.
        blocked: Duration,
    },
}

// The following functions format parts of the messages of `Error`.

fn list(attempts: &[ConnectAttempt]) -> String {
    let described = attempts.iter().map(|attempt| format!("{} ({})", attempt.address, attempt.reason));
    described.collect::<Vec<String>>().join(", ")
}

fn offered(theirs: Option<Versions>, ours: Versions) -> String {
    match theirs {
        Some(theirs) => format!("in a version of {ours}, only {theirs}"),
        None => "at all".to_owned(),
    }
}

fn log_start_note(log_start: Option<i64>) -> String {
    log_start.map_or_else(String::new, |offset| format!(" (the log begins at {offset})"))
}

fn divergence(epoch: i32, end_offset: i64) -> String {
    match end_offset {
        0.. => format!("epoch {epoch} ends at {end_offset}"),
        _ => "the leader does not know its epoch".to_owned(),
    }
}

fn because(last: Option<&Error>) -> String {
    last.map_or_else(String::new, |last| format!("; the last error was: {last}"))
}

impl Error {
    /// Returns [`Error::Unreachable`] for one address.
    pub fn unreachable(address: &Address, cause: ConnectFailure, reason: impl Into<String>) -> Error {
        let attempt = ConnectAttempt { address: address.clone(), cause, reason: reason.into() };
        Error::Unreachable { attempts: vec![attempt] }
    }

    /// An error that the client detects itself and for which Kafka has a code.
    pub(crate) fn local(subject: impl fmt::Display, code: ErrorCode, message: impl Into<String>) -> Error {
        Error::broker(subject, BrokerError::new(code, Some(message.into())))
    }

    pub(crate) fn broker(subject: impl fmt::Display, error: BrokerError) -> Error {
        Error::Broker { subject: subject.to_string(), error }
    }

    /// Returns the broker's error code, if any. For a timeout, this is the code of the last error.
    pub fn kafka_code(&self) -> Option<ErrorCode> {
        match self {
            Error::Broker { error, .. } => Some(error.code),
            Error::UnknownBroker { .. } => Some(ErrorCode::BrokerNotAvailable),
            Error::Authentication { code, .. } => *code,
            Error::TimedOut { last: Some(last), .. } => last.kafka_code(),
            Error::OffsetOutOfRange { .. } => Some(ErrorCode::OffsetOutOfRange),
            _ => None,
        }
    }

    /// Whether a retry may succeed.
    pub fn is_retriable(&self) -> bool {
        match self {
            Error::Unreachable { .. }
            | Error::UnknownBroker { .. }
            | Error::Disconnected { .. }
            | Error::TimedOut { .. }
            | Error::RuntimeBlocked { .. } => true,
            Error::Broker { error, .. } => is_retriable(error.code),
            _ => false,
        }
    }

    /// Whether connecting failed because no OAuth token is available for now. The brokers may well be
    /// running. For a timeout, this describes the last error. Rejected credentials are an
    /// [`Error::Authentication`] instead.
    pub fn is_token_unavailable(&self) -> bool {
        match self {
            Error::Unreachable { attempts } => {
                attempts.iter().any(|attempt| attempt.cause == ConnectFailure::TokenUnavailable)
            }
            Error::TimedOut { last: Some(last), .. } => last.is_token_unavailable(),
            _ => false,
        }
    }

    /// Whether the error is likely to recur, so that repeating a lookup soon is useless.
    /// UNKNOWN_SERVER_ERROR, which also stands for unknown codes, is not retriable but may well be temporary.
    pub(crate) fn is_permanent(&self) -> bool {
        !self.is_retriable() && self.kafka_code() != Some(ErrorCode::UnknownServerError)
    }

    /// Whether a group member gives up after this error, for example because another instance has its id or
    /// its settings cannot work. `docs/reference/client.md` has the same list.
    pub(crate) fn ends_membership(&self) -> bool {
        matches!(self, Error::Unsupported { .. } | Error::Closed)
            || matches!(
                self.kafka_code(),
                Some(
                    ErrorCode::FencedInstanceId
                        | ErrorCode::UnreleasedInstanceId
                        | ErrorCode::InvalidGroupId
                        | ErrorCode::InvalidSessionTimeout
                        | ErrorCode::InvalidTopicException
                        | ErrorCode::InconsistentGroupProtocol
                        | ErrorCode::UnsupportedAssignor
                        | ErrorCode::UnsupportedVersion
                )
            )
    }

    /// Whether the client is unusable after this error.
    pub fn is_fatal(&self) -> bool {
        matches!(self, Error::Closed | Error::Config(_))
    }

    /// Whether the error suggests that the cached metadata is stale.
    pub fn refreshes_metadata(&self) -> bool {
        match self {
            Error::Unreachable { .. } | Error::UnknownBroker { .. } | Error::Disconnected { .. } => true,
            Error::Broker { error, .. } => refreshes_metadata(error.code),
            _ => false,
        }
    }
}

/// Whether a request that failed with this code may be retried.
pub(crate) fn is_retriable(code: ErrorCode) -> bool {
    refreshes_metadata(code)
        || matches!(
            code,
            ErrorCode::CorruptMessage
                | ErrorCode::RequestTimedOut
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::NotEnoughReplicasAfterAppend
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator
                | ErrorCode::NotController
                | ErrorCode::UnknownLeaderEpoch
                | ErrorCode::OffsetNotAvailable
                | ErrorCode::ConcurrentTransactions
                | ErrorCode::FetchSessionIdNotFound
                | ErrorCode::InvalidFetchSessionEpoch
                | ErrorCode::FetchSessionTopicIdError
                | ErrorCode::ThrottlingQuotaExceeded
                | ErrorCode::UnstableOffsetCommit
                | ErrorCode::ShareSessionNotFound
                | ErrorCode::InvalidShareSessionEpoch
                | ErrorCode::ShareSessionLimitReached
        )
}

/// Whether this code indicates that the leader or the topic has changed.
pub(crate) fn refreshes_metadata(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::NetworkException
            | ErrorCode::KafkaStorageError
            | ErrorCode::ListenerNotFound
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::PreferredLeaderNotAvailable
            | ErrorCode::EligibleLeadersNotAvailable
            | ErrorCode::ElectionNotNeeded
            | ErrorCode::UnknownTopicId
            | ErrorCode::InconsistentTopicId
            | ErrorCode::RebootstrapRequired
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_out_does_not_hide_the_brokers_code() {
        let error = BrokerError::from_wire(19, Some("2 of 3".to_owned())).expect("an error");
        let last = Box::new(Error::broker("topic orders", error));
        let error = Error::TimedOut {
            what: "creating a topic".to_owned(),
            after: Duration::from_secs(2),
            last: Some(last),
        };
        assert_eq!(error.kafka_code(), Some(ErrorCode::NotEnoughReplicas));
        assert!(error.is_retriable());
        let text = error.to_string();
        assert_eq!(
            text,
            "creating a topic took longer than 2000 ms; the last error was: topic orders: \
             NOT_ENOUGH_REPLICAS (19): 2 of 3"
        );
    }

    #[test]
    fn every_code_that_moves_leaders_is_retriable() {
        for code in ErrorCode::ALL.iter().copied().filter(|code| refreshes_metadata(*code)) {
            assert!(is_retriable(code), "{code}");
        }
        assert!(!is_retriable(ErrorCode::MessageTooLarge));
        for (number, expected) in
            [(8, false), (60, false), (102, false), (108, false), (88, true), (122, true)]
        {
            let error = Error::broker("x", BrokerError::from_wire(number, None).expect("an error"));
            assert_eq!(error.is_retriable(), expected, "{error}");
        }
        assert!(Error::UnknownBroker { id: BrokerId(1) }.is_retriable());
        assert!(!is_retriable(ErrorCode::OutOfOrderSequenceNumber), "the producer decides that one itself");
    }
}
