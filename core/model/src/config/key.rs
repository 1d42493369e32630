//! The definition of a configuration key and the validation of its values. Error messages match Kafka's,
//! because clients and tools show them to users.

use std::collections::BTreeSet;
use std::fmt;

/// The type of a key's value (Kafka's names).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`.
    Boolean,
    /// A 32-bit integer.
    Int,
    /// A 16-bit integer.
    Short,
    /// A 64-bit integer.
    Long,
    /// A floating-point number.
    Double,
    /// A comma-separated list.
    List,
    /// Any text.
    String,
    /// The name of a Java class.
    Class,
    /// A secret: never shown.
    Password,
}

/// The constraint on a value, in addition to its type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Check {
    /// No constraint.
    Any,
    /// An inclusive lower bound.
    AtLeast(i64),
    /// An inclusive range of integers.
    Between(i64, i64),
    /// An inclusive range of floating-point numbers.
    Fraction(f64, f64),
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// One of these words, in any case.
    OneOfIgnoringCase(&'static [&'static str]),
    /// A list of these words.
    EachOf(&'static [&'static str]),
    /// A non-empty string.
    NonEmpty,
    /// 1 to 9, or -1.
    GzipLevel,
    /// `*`, or comma-separated `partition:broker` pairs.
    Throttled,
}

/// How a value can be changed while the node runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Update {
    /// Changing it requires a restart.
    ReadOnly,
    /// For one broker at a time.
    PerBroker,
    /// For each broker or for all of them.
    ClusterWide,
}

/// The definition of a key.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct KeyDef {
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// The default value, or `None` for null.
    pub default: Option<&'static str>,
    /// The constraint on a value, in addition to its type.
    pub check: Check,
    /// How it can be changed while the node runs.
    pub update: Update,
}

/// An invalid value. The message matches Kafka's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BadValue {
    /// The value has the wrong type or is out of range.
    Unfit {
        key: String,
        /// The rejected value, or `None` for a secret.
        value: Option<String>,
        /// Why the value was rejected.
        reason: String,
    },
    /// A list has an empty item, as in `compact,`.
    EmptyItem { key: String },
}

impl fmt::Display for BadValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BadValue::Unfit { key, value, reason } => {
                let value = value.as_deref().unwrap_or("[hidden]");
                write!(f, "Invalid value {value} for configuration {key}: {reason}")
            }
            BadValue::EmptyItem { key } => write!(f, "Configuration '{key}' values must not be empty."),
        }
    }
}

impl std::error::Error for BadValue {}

impl Kind {
    /// Kafka's name of the type.
    pub const fn name(self) -> &'static str {
        match self {
            Kind::Boolean => "BOOLEAN",
            Kind::Int => "INT",
            Kind::Short => "SHORT",
            Kind::Long => "LONG",
            Kind::Double => "DOUBLE",
            Kind::List => "LIST",
            Kind::String => "STRING",
            Kind::Class => "CLASS",
            Kind::Password => "PASSWORD",
        }
    }

    /// The type's number in DescribeConfigs.
    pub const fn code(self) -> i8 {
        match self {
            Kind::Boolean => 1,
            Kind::String => 2,
            Kind::Int => 3,
            Kind::Short => 4,
            Kind::Long => 5,
            Kind::Double => 6,
            Kind::List => 7,
            Kind::Class => 8,
            Kind::Password => 9,
        }
    }

    /// The lowest and highest value of an integer type.
    const fn range(self) -> Option<(i64, i64)> {
        match self {
            Kind::Int => Some((i32::MIN as i64, i32::MAX as i64)),
            Kind::Short => Some((i16::MIN as i64, i16::MAX as i64)),
            Kind::Long => Some((i64::MIN, i64::MAX)),
            _ => None,
        }
    }
}

impl KeyDef {
    /// Whether the value must not be shown.
    pub fn is_secret(&self) -> bool {
        self.kind == Kind::Password
    }

    /// Validates a value for this key.
    ///
    /// # Errors
    /// The value has the wrong type or violates the key's constraint.
    pub fn check(&self, text: &str) -> Result<(), BadValue> {
        let invalid_value = |value: String, reason| BadValue::Unfit {
            key: self.name.to_owned(),
            value: (!self.is_secret()).then_some(value),
            reason,
        };
        let value =
            self.parse_canonical(text.trim()).map_err(|reason| invalid_value(text.to_owned(), reason))?;

        // An empty list is valid, but an empty item in a list is not.
        let has_empty_item = || !text.trim().is_empty() && text.split(',').any(|item| item.trim().is_empty());
        match self.check {
            Check::EachOf(_) if has_empty_item() => Err(BadValue::EmptyItem { key: self.name.to_owned() }),
            Check::EachOf(words) => match items(&value).find(|item| !words.contains(item)) {
                Some(item) => Err(invalid_value(item.to_owned(), one_of(words))),
                None => Ok(()),
            },
            Check::Throttled if !is_replica_list(&value) => {
                let reason = format!(
                    "{} must be the literal '*' or a list of replicas in the following format: \
                     [partitionId]:[brokerId],[partitionId]:[brokerId],...",
                    self.name
                );
                Err(invalid_value(format!("[{}]", items(&value).collect::<Vec<_>>().join(", ")), reason))
            }
            _ => self.check_bounds(&value).map_err(|reason| invalid_value(value, reason)),
        }
    }

    /// Returns the value as Kafka prints it: `007` becomes `7` and `FALSE` becomes `false`. Text that does
    /// not parse is returned unchanged.
    pub fn canonical(&self, text: &str) -> String {
        self.parse_canonical(text.trim()).unwrap_or_else(|_| text.to_owned())
    }

    /// Parses trimmed text as the key's type. Returns its canonical form, or Kafka's reason to reject it.
    fn parse_canonical(&self, text: &str) -> Result<String, String> {
        let not_a_number = || format!("Not a number of type {}", self.kind.name());
        if let Some((min, max)) = self.kind.range() {
            return match text.parse::<i64>() {
                Ok(number) if (min..=max).contains(&number) => Ok(number.to_string()),
                _ => Err(not_a_number()),
            };
        }

        match self.kind {
            Kind::Boolean => match text.to_ascii_lowercase() {
                word if word == "true" || word == "false" => Ok(word),
                _ => Err("Expected value to be either true or false".to_owned()),
            },
            Kind::Double => match text.parse::<f64>() {
                Ok(number) if !number.is_nan() => Ok(java_double(number)),
                _ => Err(not_a_number()),
            },
            Kind::List => {
                let mut parts: Vec<&str> = text.split(',').map(str::trim).collect();
                // Drop repeated words: `compact,delete,compact` becomes `compact,delete`.
                if let Check::EachOf(_) = self.check {
                    let mut seen = BTreeSet::new();
                    parts.retain(|part| seen.insert(*part));
                }
                Ok(parts.join(","))
            }
            _ => Ok(text.to_owned()),
        }
    }

    /// Checks a canonical value against the key's constraint. The error is Kafka's reason to reject it.
    fn check_bounds(&self, value: &str) -> Result<(), String> {
        // The value has already been parsed as the key's type, so a numeric key's value parses again here.
        let integer = || value.parse::<i64>().unwrap_or_default();
        let float = || value.parse::<f64>().unwrap_or_default();
        match self.check {
            Check::AtLeast(min) if self.kind == Kind::Double && float() < min as f64 => Err(at_least(min)),
            Check::AtLeast(_) if self.kind == Kind::Double => Ok(()),
            Check::Fraction(min, _) if float() < min => Err(at_least(min)),
            Check::Fraction(_, max) if float() > max => Err(at_most(max)),
            Check::AtLeast(min) | Check::Between(min, _) if integer() < min => Err(at_least(min)),
            Check::Between(_, max) if integer() > max => Err(at_most(max)),
            Check::GzipLevel if integer() != -1 && !(1..=9).contains(&integer()) => {
                Err("Value must be between 1 and 9 or equal to -1".to_owned())
            }
            Check::OneOf(words) if !words.contains(&value) => Err(one_of(words)),
            Check::OneOfIgnoringCase(words) if !words.iter().any(|word| word.eq_ignore_ascii_case(value)) => {
                Err(one_of(words))
            }
            Check::NonEmpty if value.is_empty() => Err("String must be non-empty".to_owned()),
            _ => Ok(()),
        }
    }
}

/// Splits a list into its trimmed, non-empty items.
pub(super) fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Whether a value is a valid list of throttled replicas: `*`, or `partition:broker` pairs.
fn is_replica_list(list: &str) -> bool {
    let is_number = |part: &str| part.parse::<u32>().is_ok();
    let is_replica = |item: &str| {
        item.split_once(':').is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
    };
    list == "*" || items(list).all(is_replica)
}

/// Formats a number like Java's `Double.toString`, which uses scientific notation below 0.001 and from
/// 10,000,000 on, and always writes a decimal point: `1.0E-5`.
fn java_double(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    match text.split_once('E') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        _ => text,
    }
}

fn at_least(min: impl fmt::Display) -> String {
    format!("Value must be at least {min}")
}

fn at_most(max: impl fmt::Display) -> String {
    format!("Value must be no more than {max}")
}

fn one_of(words: &[&str]) -> String {
    format!("String must be one of: {}", words.join(", "))
}
