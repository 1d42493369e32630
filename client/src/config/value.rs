//! Parses and formats configuration values.

use std::fmt;
use std::time::Duration;

use minikafka_model::batch::CompressionType;

use super::address::Address;

/// A type that a configuration value can have.
pub(crate) trait Value: Sized + Clone + PartialEq {
    /// Parses a value. The error describes the expected format.
    fn parse(text: &str) -> Result<Self, String>;
    /// Formats the value so that [`Value::parse`] accepts it.
    fn show(&self) -> String;
}

impl Value for String {
    fn parse(text: &str) -> Result<String, String> {
        Ok(text.to_owned())
    }

    fn show(&self) -> String {
        self.clone()
    }
}

/// `true` or `false`, or one of librdkafka's short forms.
impl Value for bool {
    fn parse(text: &str) -> Result<bool, String> {
        match text.to_ascii_lowercase().as_str() {
            "true" | "t" | "1" => Ok(true),
            "false" | "f" | "0" => Ok(false),
            _ => Err("expected true or false".to_owned()),
        }
    }

    fn show(&self) -> String {
        self.to_string()
    }
}

/// Implements [`Value`] for unsigned integer types.
macro_rules! unsigned_integer {
    ($($kind:ty),*) => { $(impl Value for $kind {
        fn parse(text: &str) -> Result<$kind, String> {
            text.parse().map_err(|_| format!("expected an integer from 0 to {}", <$kind>::MAX))
        }

        fn show(&self) -> String {
            self.to_string()
        }
    })* };
}
unsigned_integer!(u16, u32, usize);

/// Milliseconds, or a number with the unit `ms`, `s`, `m` or `h`.
impl Value for Duration {
    fn parse(text: &str) -> Result<Duration, String> {
        let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let millis_per_unit = match text[digits.len()..].trim() {
            "" | "ms" => 1,
            "s" => 1000,
            "m" => 60_000,
            "h" => 3_600_000,
            other => return Err(format!("the unit {other} is not one of ms, s, m, h")),
        };
        let number: u64 = digits
            .trim()
            .parse()
            .map_err(|_| "expected milliseconds, or a number with the unit ms, s, m or h".to_owned())?;
        number.checked_mul(millis_per_unit).map(Duration::from_millis).ok_or_else(|| "too long".to_owned())
    }

    fn show(&self) -> String {
        self.as_millis().to_string()
    }
}

impl Value for Vec<Address> {
    fn parse(text: &str) -> Result<Vec<Address>, String> {
        text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(str::parse).collect()
    }

    fn show(&self) -> String {
        self.iter().map(Address::to_string).collect::<Vec<String>>().join(",")
    }
}

/// An optional number. The empty string means that it is not set.
impl Value for Option<u16> {
    fn parse(text: &str) -> Result<Option<u16>, String> {
        if text.is_empty() { Ok(None) } else { u16::parse(text).map(Some) }
    }

    fn show(&self) -> String {
        self.map(|number| number.to_string()).unwrap_or_default()
    }
}

/// Defines an enum that is a [`Value`]. Each variant lists its spellings, of which the first is displayed.
macro_rules! choice {
    ($(#[$doc:meta])* $visibility:vis enum $name:ident {
        $($(#[$variant_doc:meta])* $variant:ident = $first:literal $(| $other:literal)*,)*
    }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        $visibility enum $name { $($(#[$variant_doc])* $variant,)* }

        impl Value for $name {
            fn parse(text: &str) -> Result<$name, String> {
                match text.to_ascii_lowercase().as_str() {
                    $($first $(| $other)* => Ok($name::$variant),)*
                    _ => Err(format!("expected one of {}", [$($first),*].join(", "))),
                }
            }

            fn show(&self) -> String {
                self.to_string()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $($name::$variant => $first,)* })
            }
        }
    };
}

choice! {
    /// The acknowledgement that a producer waits for.
    pub enum Acks {
        /// Every in-sync replica has the record, so it is below the high watermark.
        All = "all" | "-1",
        /// The leader has appended the record.
        Leader = "1",
        /// No acknowledgement. The broker sends no response.
        None = "0",
    }
}

impl Acks {
    /// The value of `acks` in a Produce request.
    pub(crate) const fn code(self) -> i16 {
        match self {
            Acks::All => -1,
            Acks::Leader => 1,
            Acks::None => 0,
        }
    }
}

choice! {
    /// How batches are compressed.
    #[non_exhaustive]
    pub enum Compression {
        /// No compression.
        None = "none",
        /// gzip.
        Gzip = "gzip",
        /// Snappy.
        Snappy = "snappy",
        /// LZ4 frames.
        Lz4 = "lz4",
        /// Zstandard.
        Zstd = "zstd",
    }
}

impl Compression {
    /// The corresponding compression type of a record batch.
    pub(crate) const fn codec(self) -> CompressionType {
        match self {
            Compression::None => CompressionType::None,
            Compression::Gzip => CompressionType::Gzip,
            Compression::Snappy => CompressionType::Snappy,
            Compression::Lz4 => CompressionType::Lz4,
            Compression::Zstd => CompressionType::Zstd,
        }
    }
}

choice! {
    /// Which records a consumer sees (Kafka's `isolation.level`).
    pub enum IsolationLevel {
        /// Everything below the high watermark.
        ReadUncommitted = "read_uncommitted",
        /// Everything below the last stable offset, without the records of aborted transactions.
        ReadCommitted = "read_committed",
    }
}

impl IsolationLevel {
    /// The number on the wire.
    pub(crate) const fn code(self) -> i8 {
        match self {
            IsolationLevel::ReadUncommitted => 0,
            IsolationLevel::ReadCommitted => 1,
        }
    }
}

choice! {
    /// Where a consumer resumes when its position is out of range.
    #[non_exhaustive]
    pub enum OffsetReset {
        /// At the log start offset.
        Earliest = "earliest" | "smallest" | "beginning",
        /// At the end of the committed records.
        Latest = "latest" | "largest" | "end",
        /// No reset. The application receives an error and must seek.
        None = "none" | "error",
    }
}

choice! {
    /// How the members of a group agree on an assignment.
    #[non_exhaustive]
    pub enum GroupProtocol {
        /// JoinGroup and SyncGroup. One member computes the assignment.
        Classic = "classic",
        /// ConsumerGroupHeartbeat (KIP-848). The coordinator computes the assignment.
        Consumer = "consumer",
    }
}

choice! {
    /// librdkafka's partitioners. "Spread" records fill a batch for one partition, and then go to another.
    #[non_exhaustive]
    pub enum Partitioner {
        /// Spreads all records.
        Random = "random",
        /// Hashes the key with CRC-32.
        Consistent = "consistent",
        /// Like `Consistent`, but spreads empty and null keys. The default of librdkafka.
        ConsistentRandom = "consistent_random",
        /// Hashes the key with murmur2.
        Murmur2 = "murmur2",
        /// Like `Murmur2`, but spreads null keys. The default of the Java client.
        Murmur2Random = "murmur2_random",
        /// Hashes the key with FNV-1a.
        Fnv1a = "fnv1a",
        /// Like `Fnv1a`, but spreads null keys.
        Fnv1aRandom = "fnv1a_random",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_milliseconds_unless_a_unit_is_named() {
        assert_eq!(Duration::parse("250"), Ok(Duration::from_millis(250)));
        assert_eq!(Duration::parse("2s"), Ok(Duration::from_secs(2)));
        assert_eq!(Duration::parse("3 m"), Ok(Duration::from_secs(180)));
        assert!(Duration::parse("-1").is_err());
        assert!(Duration::parse("1 week").is_err());
        assert!(Duration::parse("99999999999999999999").is_err());
        assert!(Duration::parse("9999999999999999h").is_err());
    }

    #[test]
    fn choices_take_their_synonyms() {
        assert_eq!(Acks::parse("-1"), Ok(Acks::All));
        assert_eq!(Acks::All.show(), "all");
        assert!(Acks::parse("2").is_err_and(|text| text.contains("all, 1, 0")));
    }
}
