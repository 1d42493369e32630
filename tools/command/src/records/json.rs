//! Reads a line of `produce --input json`, such as one that `json_line.rs` has printed.

use std::borrow::{Borrow, Cow};
use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use minikafka_client::{Header, Record};
use minikafka_codec::{Encoder, Fingerprint, Likeness, any_schema_id};
use minikafka_model::{PartitionIndex, WallMs};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::checksum::Checksum;

/// The fields that describe a stored record, and mean nothing for a new one.
const IGNORED: [&str; 3] = ["topic", "offset", "leader_epoch"];
/// The fields that `consume` adds to a key or value that it decodes, such as `value_decoded`.
const DECODING_SUFFIXES: [&str; 9] =
    ["decoded", "branches", "message", "as_long", "format", "schema_id", "warning", "error", "checksum"];

/// Why a line of input cannot become a record.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidRecord {
    #[error(r#"expected an object such as {{"key": "k", "value": "v"}}: {0}"#)]
    Syntax(#[from] serde_json::Error),
    #[error(
        "it is not UTF-8; pipe Latin-1 through `iconv -f latin1 -t utf-8`, or give bytes as value_base64"
    )]
    NotText(#[from] std::str::Utf8Error),
    #[error("unknown field {0:?}; use key, key_base64, value, value_base64, headers, partition or timestamp")]
    UnknownField(String),
    #[error("{0} must be {1}")]
    Type(String, &'static str),
    #[error("give either {0} or {0}_base64")]
    Both(&'static str),
    #[error(
        "the header __{0}_schema_id already names the schema of the {0}; leave out the header or the format"
    )]
    FramedTwice(&'static str),
    #[error("a header needs a key")]
    HeaderKey,
    #[error("{0} and {1} were both edited, and disagree; remove one of them")]
    Disagreement(String, String),
    #[error(
        "the edit would also round the number {1:.60}, as jq before 1.7 does; use a tool that keeps all digits, \
         or remove {0} and {0}_base64 if you mean the rounded number"
    )]
    Rounded(&'static str, String),
    #[error("{0} is null, but there is a {0}_decoded; remove one of them")]
    DecodedNull(&'static str),
    #[error("{0}_decoded needs --{0}-format to be written")]
    NoFormat(&'static str),
    #[error("{0}_decoded does not say which branch of a union it means; edit {0}_branches instead")]
    NeedsBranches(&'static str),
    #[error("{0}_message is {1}, but --{0}-format writes another message; name it there")]
    OtherMessage(&'static str, String),
    #[error("the {0}: {1}")]
    Encoding(&'static str, minikafka_codec::Error),
}

/// A JSON object. Its values stay text, so that decoded JSON keeps its large numbers and its field order.
#[derive(Deserialize)]
struct Object<'a>(#[serde(borrow)] BTreeMap<Name<'a>, &'a RawValue>);

/// The name of a field. It is copied only if it has escapes.
#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl Borrow<str> for Name<'_> {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl Name<'_> {
    /// For `value_decoded` and the part `value`, returns `decoded`.
    fn suffix(&self, part: &str) -> Option<&str> {
        self.0.strip_prefix(part)?.strip_prefix('_')
    }
}

impl<'a> Object<'a> {
    /// Removes and parses a field. `expected` describes its type in the error message.
    fn take<T: Deserialize<'a>>(
        &mut self,
        name: &str,
        expected: &'static str,
    ) -> Result<Option<T>, InvalidRecord> {
        let Some(json) = self.0.remove(name) else { return Ok(None) };
        serde_json::from_str(json.get()).map_err(|_| InvalidRecord::Type(name.to_owned(), expected))
    }

    /// Removes the field `name` or `{name}_base64`, and returns the bytes to write. Base64 is only decoded.
    /// Any other value passes through the encoder, unless it is a string that already holds the stored bytes.
    fn take_bytes(
        &mut self,
        name: &'static str,
        encoder: &Encoder,
    ) -> Result<(Option<Bytes>, Given), InvalidRecord> {
        let base64_name = if name == "key" { "key_base64" } else { "value_base64" };
        let is_absent = !self.0.contains_key(name) && !self.0.contains_key(base64_name);
        let base64 = self.take::<String>(base64_name, "base64")?;
        let plain = self.0.remove(name).filter(|json| json.get() != "null");

        let (encoded, text) = match (plain, base64) {
            (None, None) => return Ok((None, if is_absent { Given::Nothing } else { Given::Null })),
            (Some(_), Some(_)) => return Err(InvalidRecord::Both(name)),
            (None, Some(base64)) => {
                let bytes = STANDARD
                    .decode(base64)
                    .map_err(|_| InvalidRecord::Type(base64_name.to_owned(), "base64"))?;
                return Ok((Some(bytes.into()), Given::StoredBytes));
            }
            (Some(json), None) if json.get().starts_with('"') => {
                let text: String = serde_json::from_str(json.get())
                    .map_err(|_| InvalidRecord::Type(name.to_owned(), "valid Unicode"))?;
                if self.is_stored_form(name, &text, encoder) {
                    return Ok((Some(text.into()), Given::StoredBytes));
                }
                (encoder.encode_string(text.clone()), text)
            }
            (Some(json), None) => (encoder.encode(json.to_string().into()), json.to_string()),
        };
        Ok((Some(encoded.map_err(|error| InvalidRecord::Encoding(name, error))?), Given::Text(text)))
    }

    /// Whether the string `text` already holds a record's stored bytes, and so must not be encoded again.
    ///
    /// `consume` prints any valid UTF-8 as a string, even if it is binary data. For example, with the format
    /// `int`, `"1234"` may be four stored bytes or a new number to encode. The other fields that `consume`
    /// printed on the line tell the two cases apart.
    fn is_stored_form(&self, name: &str, text: &str, encoder: &Encoder) -> bool {
        let field = |suffix: &str| {
            self.0.iter().find(|(key, _)| key.suffix(name) == Some(suffix)).map(|(_, json)| json.get())
        };
        // Stored bytes of a framed format start with the schema id that the line's `_schema_id` field gives.
        if encoder.is_framed() {
            return any_schema_id(text.as_bytes())
                .is_some_and(|id| field("schema_id") == Some(&id.to_string()));
        }

        let Some(decoded) = field("decoded") else { return false };
        let Some(text_decoded) = encoder.text_of(text.as_bytes()) else { return false };
        let is_binary = text.contains(|it: char| it.is_control() && !it.is_ascii_whitespace());
        let is_unedited =
            field("checksum").and_then(Checksum::parse).is_some_and(|it| it.matches_bytes(text.as_bytes()));
        // The string is also the stored form if it decodes to the line's `_decoded` field, or if it is not
        // valid input for the encoder.
        is_binary
            || is_unedited
            || Fingerprint::of(&text_decoded).compare(decoded) != Likeness::Different
            || encoder.encode_string(text.to_owned()).is_err()
    }

    /// Takes a key or value, with the fields that `consume` prints about it.
    fn take_part(&mut self, name: &'static str, encoder: &Encoder) -> Result<Part<'a>, InvalidRecord> {
        let (bytes, given) = self.take_bytes(name, encoder)?;
        let mut fields = BTreeMap::new();
        self.0.retain(|key, json| {
            let known =
                key.suffix(name).and_then(|suffix| DECODING_SUFFIXES.into_iter().find(|it| *it == suffix));
            fields.extend(known.map(|suffix| (suffix, *json)));
            known.is_none()
        });
        Ok(Part { name, bytes, given, fields })
    }

    /// Fails if a field remains that is not `ignored`. A misspelt `value` would otherwise write a tombstone.
    fn finish(self, ignored: &[&str]) -> Result<(), InvalidRecord> {
        let unknown = self.0.into_keys().find(|name| !ignored.contains(&&*name.0));
        unknown.map_or(Ok(()), |name| Err(InvalidRecord::UnknownField(name.0.into_owned())))
    }
}

/// How a line gives a key or value, apart from the fields of its decoding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Given {
    /// The line has no such field.
    Nothing,
    Null,
    /// The bytes as the log stores them, which bypass the encoder.
    StoredBytes,
    /// The text on the line, from which the encoder has made the bytes.
    Text(String),
}

/// The key or the value of a line.
pub(super) struct Part<'a> {
    /// `key` or `value`.
    pub(super) name: &'static str,
    pub(super) bytes: Option<Bytes>,
    pub(super) given: Given,
    /// The fields of its decoding, by their suffixes.
    fields: BTreeMap<&'static str, &'a RawValue>,
}

impl Part<'_> {
    /// The JSON of a field such as `value_decoded`, by its suffix.
    pub(super) fn field(&self, suffix: &str) -> Option<&str> {
        self.fields.get(suffix).map(|json| json.get())
    }
}

/// The key and the value of a parsed line.
pub(super) struct Line<'a> {
    pub(super) key: Part<'a>,
    pub(super) value: Part<'a>,
}

pub(super) fn encode(encoder: &Encoder, part: &'static str, text: Bytes) -> Result<Bytes, InvalidRecord> {
    encoder.encode(text).map_err(|error| InvalidRecord::Encoding(part, error))
}

/// Parses a line, with one encoder for the key and one for the value. Its other fields go into `record`.
pub(super) fn parse<'a>(
    record: &mut Record,
    line: &'a [u8],
    (key, value): &(Encoder, Encoder),
) -> Result<Line<'a>, InvalidRecord> {
    let mut object: Object<'_> = serde_json::from_str(str::from_utf8(line)?)?;
    let key = object.take_part("key", key)?;
    let value = object.take_part("value", value)?;

    record.partition = object.take("partition", "an integer")?.map(PartitionIndex);
    // A record without a timestamp is printed with -1.
    record.timestamp = object.take::<i64>("timestamp", "an integer")?.filter(|it| *it != -1).map(WallMs);
    for mut header in object
        .take::<Vec<Object<'_>>>("headers", "a list of objects with a key and a value")?
        .unwrap_or_default()
    {
        let (key, _) = header.take_bytes("key", &Encoder::default())?;
        let (value, _) = header.take_bytes("value", &Encoder::default())?;
        record.headers.push(Header { key: key.ok_or(InvalidRecord::HeaderKey)?, value });
        header.finish(&[])?;
    }

    object.finish(&IGNORED)?;
    Ok(Line { key, value })
}
