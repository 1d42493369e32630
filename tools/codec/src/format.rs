//! The formats that users name in flags and in the web UI.

use std::str::FromStr;

use serde::Deserialize;

use crate::error::Error;
use crate::scalar::Scalar;

/// How the bytes of a key or value correspond to text.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum Format {
    /// The bytes as they are.
    #[default]
    Raw,
    /// For reading: decodes Confluent's framing and `\u` escapes in JSON, and leaves other bytes unchanged.
    Auto,
    Scalar(Scalar),
    /// Confluent's framing: a schema id before the payload.
    ///
    /// Each record names its own schema. So for reading, `schema` only selects the registry's context, and
    /// `message` only decides between the Protobuf messages that the framing fits.
    Framed {
        schema: SchemaChoice,
        message: Option<String>,
    },
    /// An Avro type or Protobuf message from a file, without framing.
    Type(String),
}

/// Which schema a framed format writes with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SchemaChoice {
    /// The latest version of `TOPIC-key` or `TOPIC-value`.
    TopicSubject,
    /// The latest version of this subject.
    Subject(String),
    Id(u32),
}

impl FromStr for Format {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (head, message) = text.rsplit_once('#').map_or((text, None), |(head, it)| (head, Some(it)));
        let framed = |schema| Self::Framed { schema, message: message.map(str::to_owned) };
        let format = match head.split_once(':') {
            Some((_, "")) => None,
            Some(("subject", name)) => Some(framed(SchemaChoice::Subject(name.to_owned()))),
            Some(("id", id)) => id.parse().ok().map(SchemaChoice::Id).map(framed),
            Some(("type", name)) if message.is_none() => Some(Self::Type(name.to_owned())),
            _ if head == "subject" => Some(framed(SchemaChoice::TopicSubject)),
            _ if text == "raw" => Some(Self::Raw),
            _ if text == "auto" => Some(Self::Auto),
            _ => Scalar::ALL.into_iter().find(|it| it.name() == text).map(Self::Scalar),
        };
        format.ok_or(Error::UnknownFormat)
    }
}

impl TryFrom<String> for Format {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        text.parse()
    }
}
