//! Kafka's standard deserializers, with the text that Java prints for their results.

use std::collections::BTreeSet;

use bytes::Buf;
use minikafka_codec::{Scalar, ScalarError, ScalarValue};

use crate::java::{Exception, decimal};
use crate::tool::Stop;

const PACKAGE: &str = "org.apache.kafka.common.serialization.";
/// The length of a serialized UUID, which Kafka stores as text.
const UUID_BYTES: usize = 36;

/// One of the deserializer classes in [`PACKAGE`].
#[derive(Debug, Clone, Default)]
pub(crate) enum Deserializer {
    /// Prints the bytes unchanged. Java would print the address of the array.
    #[default]
    ByteArray,
    Boolean,
    ByteBuffer,
    Bytes,
    List(Box<Deserializer>),
    Scalar(Scalar),
    String,
    Void,
}

/// The deserializers by class name, without the suffix `Deserializer`. `List` is handled separately.
const NAMES: &[(&str, Deserializer)] = &[
    ("Boolean", Deserializer::Boolean),
    ("ByteArray", Deserializer::ByteArray),
    ("ByteBuffer", Deserializer::ByteBuffer),
    ("Bytes", Deserializer::Bytes),
    ("Double", Deserializer::Scalar(Scalar::Double)),
    ("Float", Deserializer::Scalar(Scalar::Float)),
    ("Integer", Deserializer::Scalar(Scalar::Int)),
    ("Long", Deserializer::Scalar(Scalar::Long)),
    ("Short", Deserializer::Scalar(Scalar::Short)),
    ("String", Deserializer::String),
    ("UUID", Deserializer::Scalar(Scalar::Uuid)),
    ("Void", Deserializer::Void),
];

impl Deserializer {
    /// Returns the deserializer that a formatter's settings give for `key`, `value` or `headers`.
    pub(crate) fn of(part: &str, settings: &[(String, String)]) -> Result<Deserializer, Stop> {
        let get = |key: &str| settings.iter().rfind(|(it, _)| it == key).map(|(_, value)| value.trim());
        let named = |name: &str| NAMES.iter().find(|(it, _)| *it == name).map(|(_, it)| it.clone());

        let key = format!("{part}.deserializer");
        let Some(class) = get(&key) else { return Ok(Deserializer::default()) };
        let name = class.strip_prefix(PACKAGE).and_then(|name| name.strip_suffix("Deserializer"));
        if name == Some("List") {
            let key =
                format!("{key}.default.list.{}.serde.inner", if part == "key" { part } else { "value" });
            let inner = get(&key).and_then(|class| {
                class.strip_prefix(PACKAGE)?.strip_prefix("Serdes$")?.strip_suffix("Serde")
            });
            return inner.and_then(named).map(|inner| Deserializer::List(Box::new(inner))).ok_or_else(|| {
                Stop::Terse(format!(
                    "{key} must name one of Kafka's serdes, such as {PACKAGE}Serdes$LongSerde"
                ))
            });
        }

        name.and_then(named).ok_or_else(|| {
            let names: Vec<&str> = NAMES.iter().map(|(name, _)| *name).collect();
            Stop::Terse(format!(
                "{key}={class}: minikafka cannot load Java classes. It has {PACKAGE}NAMEDeserializer, where \
                 NAME is {} or List. For Avro, Protobuf and JSON Schema, use `minikafka consume`.",
                names.join(", ")
            ))
        })
    }

    /// Returns what Java prints for the deserialized bytes, or the exception that it throws.
    pub(crate) fn text(&self, bytes: &[u8]) -> Result<Vec<u8>, Exception> {
        let text = match self {
            Deserializer::ByteArray => return Ok(bytes.to_vec()),
            Deserializer::Boolean => match bytes {
                [byte @ (0 | 1)] => (*byte == 1).to_string(),
                [byte] => {
                    let byte = *byte as i8;
                    return Err(invalid(format!("Unexpected byte received by BooleanDeserializer: {byte}")));
                }
                _ => return Err(wrong_size("Boolean", 1)),
            },
            Deserializer::ByteBuffer => {
                format!("java.nio.HeapByteBuffer[pos=0 lim={0} cap={0}]", bytes.len())
            }
            Deserializer::Bytes => bytes.iter().copied().map(escaped).collect(),
            Deserializer::List(inner) => return inner.list_text(bytes),
            Deserializer::Scalar(scalar) => scalar_text(*scalar, bytes)?,
            Deserializer::String => String::from_utf8_lossy(bytes).into_owned(),
            Deserializer::Void => {
                return Err(Exception::illegal_argument("Data should be null for a VoidDeserializer."));
            }
        };
        Ok(text.into_bytes())
    }

    /// Formats a serialized list as `[a, null, b]`. `self` is the deserializer of its entries.
    fn list_text(&self, bytes: &[u8]) -> Result<Vec<u8>, Exception> {
        let entries = self.list_entries(bytes).ok_or_else(|| {
            Exception::new("org.apache.kafka.common.KafkaException", "Unable to deserialize into a List")
        })?;
        let texts = entries.into_iter().map(|it| it.map_or_else(|| Ok(b"null".to_vec()), |it| self.text(it)));
        let joined = texts.collect::<Result<Vec<_>, _>>()?.join(&b", "[..]);
        Ok([&b"["[..], &joined, b"]"].concat())
    }

    /// Splits a serialized list (KIP-466) into its entries, or returns `None` if it is malformed.
    ///
    /// The first byte selects the layout. After 0 come the indexes of the nulls, and the entries have a fixed
    /// size. After 1, each entry has a length, which is -1 for null.
    fn list_entries<'a>(&self, mut bytes: &'a [u8]) -> Option<Vec<Option<&'a [u8]>>> {
        let has_lengths = match bytes.try_get_u8().ok()? {
            0 => false,
            1 => true,
            _ => return None,
        };
        let null_count = if has_lengths { 0 } else { bytes.try_get_i32().ok()? };
        let nulls: BTreeSet<i32> =
            (0..null_count).map(|_| bytes.try_get_i32().ok()).collect::<Option<_>>()?;
        let mut entries = Vec::new();
        for index in 0..bytes.try_get_i32().ok()? {
            let size = if has_lengths { bytes.try_get_i32().ok()? } else { self.fixed_size()? };
            let is_null = size == -1 || nulls.contains(&index);
            entries.push(if is_null { None } else { Some(bytes.split_off(..usize::try_from(size).ok()?)?) });
        }
        Some(entries)
    }

    /// The size of each serialized value in bytes, for the types that have one.
    fn fixed_size(&self) -> Option<i32> {
        let Deserializer::Scalar(scalar) = self else { return None };
        Some(match scalar {
            Scalar::Short => 2,
            Scalar::Int | Scalar::Float => 4,
            Scalar::Long | Scalar::Double => 8,
            Scalar::Uuid => UUID_BYTES as i32,
        })
    }
}

fn scalar_text(scalar: Scalar, bytes: &[u8]) -> Result<String, Exception> {
    match scalar.decode(bytes) {
        Ok(ScalarValue::Integer(number)) => Ok(number.to_string()),
        Ok(ScalarValue::Float(number)) => Ok(decimal(number)),
        Ok(ScalarValue::Double(number)) => Ok(decimal(number)),
        // minikafka's codec accepts several forms of UUID, but Kafka's deserializer only the text form.
        Ok(uuid) if bytes.len() == UUID_BYTES => Ok(uuid.to_string()),
        Err(ScalarError::Size { expected, .. }) => Err(match scalar {
            Scalar::Short => wrong_size("Short", expected),
            Scalar::Int => wrong_size("Integer", expected),
            Scalar::Long => wrong_size("Long", expected),
            _ => wrong_size("", expected),
        }),
        _ => Err(invalid("Error parsing data into UUID")),
    }
}

/// Formats a byte as Kafka's `Bytes.toString` does: printable ASCII stays, and the rest becomes `\xNN`.
fn escaped(byte: u8) -> String {
    match byte {
        b' '..=b'~' if byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\x{byte:02X}"),
    }
}

fn wrong_size(name: &str, expected: usize) -> Exception {
    invalid(format!("Size of data received by {name}Deserializer is not {expected}"))
}

fn invalid(message: impl Into<String>) -> Exception {
    Exception::kafka("SerializationException", message)
}
