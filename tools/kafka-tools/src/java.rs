//! Java behaviour that is visible in the tools' output: exceptions, parse errors and `HashMap` order.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{DecodeError, Engine as _};
use minikafka_client::{BrokerError, Error};
use minikafka_model::{ErrorCode, Uuid};

use crate::cause;

const ERRORS: &str = "org.apache.kafka.common.errors";
const TIMEOUT: &str = "org.apache.kafka.common.errors.TimeoutException";

/// The first line of a stack trace: a class and a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Exception {
    class: String,
    message: Option<String>,
}

/// The Java client's default messages, used when a response contains none.
const DEFAULT_MESSAGES: &[(ErrorCode, &str)] = &[
    (
        ErrorCode::UnknownServerError,
        "The server experienced an unexpected error when processing the request.",
    ),
    (ErrorCode::UnknownTopicOrPartition, "This server does not host this topic-partition."),
    (
        ErrorCode::OffsetOutOfRange,
        "The requested offset is not within the range of offsets maintained by the server.",
    ),
    (ErrorCode::RequestTimedOut, "The request timed out."),
    (
        ErrorCode::MessageTooLarge,
        "The request included a message larger than the max message size the server will accept.",
    ),
    (
        ErrorCode::NotEnoughReplicas,
        "Messages are rejected since there are fewer in-sync replicas than required.",
    ),
    (
        ErrorCode::NotEnoughReplicasAfterAppend,
        "Messages are written to the log, but to fewer in-sync replicas than required.",
    ),
    (ErrorCode::TopicAuthorizationFailed, "Topic authorization failed."),
    (ErrorCode::GroupAuthorizationFailed, "Group authorization failed."),
    (ErrorCode::ClusterAuthorizationFailed, "Cluster authorization failed."),
    (ErrorCode::NonEmptyGroup, "The group is not empty."),
    (ErrorCode::GroupIdNotFound, "The group id does not exist."),
    (
        ErrorCode::GroupSubscribedToTopic,
        "Deleting offsets of a topic is forbidden while the consumer group is actively subscribed to it.",
    ),
    (ErrorCode::UnsupportedVersion, "The version of API is not supported."),
    (ErrorCode::PreferredLeaderNotAvailable, "The preferred leader was not available."),
    (ErrorCode::EligibleLeadersNotAvailable, "Eligible topic partition leaders are not available."),
];

impl Exception {
    pub(crate) fn new(class: impl Into<String>, message: impl Into<String>) -> Exception {
        Exception { class: class.into(), message: Some(message.into()) }
    }

    /// Creates an exception without a message.
    pub(crate) fn without_message(class: impl Into<String>) -> Exception {
        Exception { class: class.into(), message: None }
    }

    /// Creates a `java.lang.IllegalArgumentException`.
    pub(crate) fn illegal_argument(message: impl Into<String>) -> Exception {
        Exception::new("java.lang.IllegalArgumentException", message)
    }

    /// Creates an exception from the package `org.apache.kafka.common.errors`. A `TimeoutException` is also
    /// recorded, so that the tool prints its cause.
    pub(crate) fn kafka(class: &str, message: impl Into<String>) -> Exception {
        let exception = Exception::new(format!("{ERRORS}.{class}"), message);
        if exception.is_timeout() {
            cause::record_timeout();
        }
        exception
    }

    /// Wraps the exception in an `ExecutionException`, as Java's `Future.get` does when an admin call fails.
    pub(crate) fn in_a_future(self) -> Exception {
        Exception::new("java.util.concurrent.ExecutionException", self.to_string())
    }

    /// Converts an error response from a broker.
    pub(crate) fn of_broker(error: &BrokerError) -> Exception {
        let default = DEFAULT_MESSAGES.iter().find(|(code, _)| *code == error.code).map(|(_, text)| *text);
        let message = error.message.as_deref().or(default).unwrap_or(error.code.name());
        Exception::kafka(&error.code.exception_class(), message)
    }

    /// Returns the exception that Java's client throws for `error`. `call` names the call in a timeout.
    pub(crate) fn of_call(call: &str, error: &Error) -> Exception {
        match error {
            Error::Broker { error, .. } if error.code == ErrorCode::BrokerNotAvailable => no_node(call),
            Error::Broker { error, .. } => Exception::of_broker(error),
            Error::Authentication { code: Some(_), reason, .. } => {
                Exception::kafka("SaslAuthenticationException", reason)
            }
            Error::Authentication { reason, .. } => Exception::kafka("SslAuthenticationException", reason),
            Error::Unreachable { .. } | Error::UnknownBroker { .. } => no_node(call),
            Error::TimedOut { last: Some(last), .. } if is_unreachable(last) => no_node(call),
            // The Java client retries after a disconnect until it times out.
            Error::TimedOut { .. } | Error::Disconnected { .. } => timed_out(call),
            Error::Unsupported { api, .. } => {
                // Java writes `DescribeQuorum` as `DESCRIBE_QUORUM`.
                let mut name = String::new();
                for letter in api.name().chars() {
                    if letter.is_ascii_uppercase() && !name.is_empty() {
                        name.push('_');
                    }
                    name.push(letter.to_ascii_uppercase());
                }
                Exception::kafka("UnsupportedVersionException", format!("The node does not support {name}"))
            }
            _ => Exception::new("org.apache.kafka.common.KafkaException", error.to_string()),
        }
    }

    /// Whether the class is Kafka's `TimeoutException`.
    pub(crate) fn is_timeout(&self) -> bool {
        self.class == TIMEOUT
    }

    pub(crate) fn class(&self) -> &str {
        &self.class
    }

    /// Returns the message, or `null` as in Java.
    pub(crate) fn message(&self) -> &str {
        self.message.as_deref().unwrap_or("null")
    }
}

impl fmt::Display for Exception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{}: {message}", self.class),
            None => f.write_str(&self.class),
        }
    }
}

/// The exception for a call that could not reach any broker.
pub(crate) fn no_node(call: &str) -> Exception {
    Exception::kafka("TimeoutException", format!("Timed out waiting for a node assignment. Call: {call}"))
}

/// The exception for a call that timed out after its request was sent, so that its result is unknown.
pub(crate) fn timed_out(call: &str) -> Exception {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let text = format!(
        "Call(callName={call}, deadlineMs={now}, tries=1, nextAllowedTryMs={}) timed out at \
             {now} after 1 attempt(s)",
        now + 100
    );
    Exception::kafka("TimeoutException", text)
}

fn is_unreachable(error: &Error) -> bool {
    match error {
        Error::Unreachable { .. } | Error::UnknownBroker { .. } => true,
        Error::Broker { error, .. } => error.code == ErrorCode::BrokerNotAvailable,
        Error::TimedOut { last: Some(last), .. } => is_unreachable(last),
        _ => false,
    }
}

/// The exception of `Integer.parseInt` and `Long.parseLong`.
pub(crate) fn number_format(text: &str) -> Exception {
    Exception::new("java.lang.NumberFormatException", format!("For input string: \"{text}\""))
}

/// Formats a number as `Double.toString` and `Float.toString` do.
pub(crate) fn decimal<N: Copy + Into<f64> + fmt::Display + fmt::UpperExp>(value: N) -> String {
    let wide: f64 = value.into();
    if !wide.is_finite() {
        return wide.to_string().replace("inf", "Infinity");
    }
    let text = if wide == 0.0 || (1e-3..1e7).contains(&wide.abs()) {
        value.to_string()
    } else {
        format!("{value:E}")
    };
    let (digits, exponent) = text.split_at(text.find('E').unwrap_or(text.len()));
    format!("{digits}{}{exponent}", if digits.contains('.') { "" } else { ".0" })
}

/// A base64 decoder that, like Java's, ignores trailing bits and does not need padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// The maximum length of an encoded UUID, including padding.
const UUID_TEXT: usize = 24;

/// Parses a base64 UUID with the error messages of Kafka's `Uuid.fromString`.
pub(crate) fn uuid(text: &str) -> Result<Uuid, Exception> {
    if text.len() > UUID_TEXT {
        let prefix: String = text.chars().take(UUID_TEXT).collect();
        let text = format!("Input string with prefix `{prefix}` is too long to be decoded as a base64 UUID");
        return Err(Exception::illegal_argument(text));
    }
    let bytes = BASE64.decode(text).map_err(|error| {
        Exception::illegal_argument(match error {
            DecodeError::InvalidByte(_, byte) => format!("Illegal base64 character {byte:x}"),
            _ if text.len() == 1 => "Input byte[] should at least have 2 bytes for base64 bytes".to_owned(),
            _ => "Last unit does not have enough valid bits".to_owned(),
        })
    })?;
    let bytes: [u8; 16] = bytes.try_into().map_err(|bytes: Vec<u8>| {
        Exception::illegal_argument(format!(
            "Input string `{text}` decoded as {} bytes, which is not equal to the expected 16 bytes of a \
             base64-encoded UUID",
            bytes.len()
        ))
    })?;
    Ok(Uuid(u128::from_be_bytes(bytes)))
}

/// Generates a UUID like Kafka's `Uuid.randomUuid`: its text never starts with a dash.
pub(crate) fn random_uuid() -> Uuid {
    std::iter::repeat_with(rand::random).find_map(Uuid::from_random).unwrap_or_default()
}

/// Java's `String.hashCode`, with the high bits folded into the low ones as `HashMap` does.
fn hash(text: &str) -> u32 {
    let hash = text.encode_utf16().fold(0u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    hash ^ (hash >> 16)
}

/// Sorts items into the iteration order of a Java `HashMap`: by bucket, then by insertion.
pub(crate) fn hash_order<T>(items: &mut [T], name: impl Fn(&T) -> &str) {
    // A `HashMap` starts with 16 buckets, and doubles them when it is more than three quarters full.
    let mut buckets = 16;
    while items.len() * 4 > buckets * 3 {
        buckets *= 2;
    }
    bucket_order(items, buckets, name);
}

/// Like [`hash_order`], with a given number of buckets.
pub(crate) fn bucket_order<T>(items: &mut [T], buckets: usize, name: impl Fn(&T) -> &str) {
    items.sort_by_key(|item| hash(name(item)) as usize % buckets);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_are_called_as_in_kafka() {
        assert_eq!(ErrorCode::NotEnoughReplicas.exception_class(), "NotEnoughReplicasException");
        assert_eq!(ErrorCode::InvalidTopicException.exception_class(), "InvalidTopicException");
        let error = BrokerError::new(ErrorCode::RequestTimedOut, None);
        let text = Exception::of_broker(&error).in_a_future().to_string();
        assert_eq!(
            text,
            "java.util.concurrent.ExecutionException: org.apache.kafka.common.errors.TimeoutException: The \
             request timed out."
        );
    }

    #[test]
    fn a_timeout_is_known_by_its_class() {
        assert!(no_node("electLeaders").is_timeout());
        assert!(
            !Exception::kafka("InvalidTopicException", "Invalid topics: [TimeoutException]").is_timeout()
        );
    }

    #[test]
    fn doubles_are_formatted_as_in_java() {
        let texts = [1024.0, 0.5, 9_999_999.0, 1e7, 10_485_760.0, 1e-4].map(decimal::<f64>);
        assert_eq!(texts, ["1024.0", "0.5", "9999999.0", "1.0E7", "1.048576E7", "1.0E-4"]);
    }

    #[test]
    fn invalid_ids_have_javas_messages() {
        let wrong = |text: &str| uuid(text).expect_err(text).message().to_owned();
        assert_eq!(wrong("%%%"), "Illegal base64 character 25");
        assert_eq!(wrong("x"), "Input byte[] should at least have 2 bytes for base64 bytes");
        assert!(wrong("xyz").starts_with("Input string `xyz` decoded as 2 bytes"));
        assert!(wrong(&"A".repeat(34)).ends_with("is too long to be decoded as a base64 UUID"));
        assert_eq!(uuid("AAAAAAAAAAAAAAAAAAAABA"), Ok(Uuid(1 << 2)));
    }

    /// The expected order is that of case 019 in `tests/oracle/cli`.
    #[test]
    fn topics_come_in_the_order_of_a_hash_map() {
        let mut names = [
            "defaults",
            "lone",
            "my.topic",
            "orders",
            "pairs",
            "payments",
            "solo",
            "strict",
            "trio",
            "under_score",
            "wide",
        ];
        hash_order(&mut names, |name| name);
        assert_eq!(
            names,
            [
                "trio",
                "defaults",
                "wide",
                "payments",
                "under_score",
                "lone",
                "my.topic",
                "orders",
                "solo",
                "strict",
                "pairs"
            ]
        );
    }
}
