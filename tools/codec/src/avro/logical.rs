//! Formats and parses the Avro types that JSON lacks: times, decimals, UUIDs and bytes.

use apache_avro::Schema;
use apache_avro::schema::DecimalSchema;
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::{BigInt, Sign};
use jiff::civil::DateTime;
use jiff::{SignedDuration, Timestamp};
use uuid::Uuid;

/// The size of a decimal is limited, because converting it takes quadratic time.
const MAX_DECIMAL_BYTES: usize = 512;
const MAX_DECIMAL_DIGITS: usize = 1000;
/// The Unix epoch as a civil `DateTime`. jiff's `Timestamp` ends before 9999-12-31, which is a common value.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const SECOND_NANOS: i128 = 1_000_000_000;
const DAY_NANOS: i128 = 86_400_000_000_000;

/// What a count of time stands for: a date, a time of day, an instant in UTC, or a date and time without a
/// zone.
#[derive(Clone, Copy)]
enum Calendar {
    Date,
    Time,
    Instant,
    Local,
}

/// An Avro logical type that stores a date or time as an integer count of some unit.
pub(super) struct Temporal {
    calendar: Calendar,
    unit_nanos: i128,
}

impl Temporal {
    pub(super) fn of(schema: &Schema) -> Option<Self> {
        let (calendar, unit_nanos) = match schema {
            Schema::Date => (Calendar::Date, DAY_NANOS),
            Schema::TimeMillis => (Calendar::Time, 1_000_000),
            Schema::TimeMicros => (Calendar::Time, 1000),
            Schema::TimestampMillis => (Calendar::Instant, 1_000_000),
            Schema::TimestampMicros => (Calendar::Instant, 1000),
            Schema::TimestampNanos => (Calendar::Instant, 1),
            Schema::LocalTimestampMillis => (Calendar::Local, 1_000_000),
            Schema::LocalTimestampMicros => (Calendar::Local, 1000),
            Schema::LocalTimestampNanos => (Calendar::Local, 1),
            _ => return None,
        };
        Some(Self { calendar, unit_nanos })
    }

    /// Formats a count in ISO 8601. Returns `None` if it is out of the type's range.
    pub(super) fn format(&self, count: i64) -> Option<String> {
        let nanos = i128::from(count) * self.unit_nanos;
        let seconds = i64::try_from(nanos / SECOND_NANOS).ok()?;
        let civil = EPOCH.checked_add(SignedDuration::new(seconds, (nanos % SECOND_NANOS) as i32)).ok()?;
        match self.calendar {
            Calendar::Date => Some(civil.date().to_string()),
            Calendar::Time => (0..DAY_NANOS).contains(&nanos).then(|| civil.time().to_string()),
            Calendar::Instant => Some(format!("{civil}Z")),
            Calendar::Local => Some(civil.to_string()),
        }
    }

    /// Converts ISO 8601 to a count. Returns `None` if the text is invalid, or more precise than the type.
    pub(super) fn parse(&self, text: &str) -> Option<i64> {
        let instant = match self.calendar {
            Calendar::Date => format!("{text}T00:00Z"),
            Calendar::Time => format!("1970-01-01T{text}Z"),
            Calendar::Instant => text.to_owned(),
            Calendar::Local => format!("{text}Z"),
        };
        let nanos = match instant.strip_prefix("9999-12-") {
            // jiff's instants end within this month. So the same day of October, which also has 31 days, is
            // parsed instead, and the 61 days of October and November are added.
            Some(rest) => {
                format!("9999-10-{rest}").parse::<Timestamp>().ok()?.as_nanosecond() + 61 * DAY_NANOS
            }
            None => instant.parse::<Timestamp>().ok()?.as_nanosecond(),
        };
        if nanos % self.unit_nanos != 0 {
            return None;
        }
        i64::try_from(nanos / self.unit_nanos).ok()
    }
}

/// The text of a type that is stored as `bytes` or `fixed`. Plain bytes are one character each, as in Avro's JSON.
pub(super) fn format_bytes(schema: &Schema, bytes: &[u8]) -> Option<String> {
    match schema {
        Schema::Decimal(decimal) => {
            let is_small = bytes.len() <= MAX_DECIMAL_BYTES && decimal.scale <= MAX_DECIMAL_DIGITS;
            let unscaled = is_small.then(|| BigInt::from_signed_bytes_be(bytes))?;
            Some(BigDecimal::new(unscaled, decimal.scale as i64).to_plain_string())
        }
        Schema::Uuid(_) => Uuid::from_slice(bytes).ok().map(|it| it.to_string()),
        _ => Some(bytes.iter().copied().map(char::from).collect()),
    }
}

/// The inverse of [`format_bytes`]. Returns `None` if the text does not fit the type.
pub(super) fn parse_bytes(schema: &Schema, text: &str) -> Option<Vec<u8>> {
    match schema {
        Schema::Decimal(decimal) => parse_decimal(decimal, super::fixed(schema).map(|it| it.size), text),
        Schema::Uuid(_) => Uuid::try_parse(text).ok().map(|it| it.as_bytes().to_vec()),
        _ => text.chars().map(|it| u8::try_from(it).ok()).collect(),
    }
}

/// Returns the unscaled value in big-endian two's complement, padded to the `size` of a `fixed`. It never
/// rounds: a number that does not fit the precision and scale gives `None`.
fn parse_decimal(decimal: &DecimalSchema, size: Option<usize>, text: &str) -> Option<Vec<u8>> {
    if text.len().max(decimal.scale) > MAX_DECIMAL_DIGITS || size > Some(MAX_DECIMAL_BYTES) {
        return None;
    }
    let number: BigDecimal = text.parse().ok()?;
    if number.fractional_digit_count().unsigned_abs() > MAX_DECIMAL_DIGITS as u64 {
        return None;
    }
    let scaled = number.with_scale(decimal.scale as i64);
    if scaled != number || scaled.digits() > decimal.precision.get() as u64 {
        return None;
    }
    let (unscaled, _) = scaled.into_bigint_and_exponent();
    let bytes = unscaled.to_signed_bytes_be();
    let padding = size.unwrap_or(bytes.len()).checked_sub(bytes.len())?;
    let sign = if unscaled.sign() == Sign::Minus { 0xff } else { 0 };
    Some([vec![sign; padding], bytes].concat())
}
