//! Arguments that name schemas and the formats of keys and values.

use std::path::PathBuf;

use clap::Args;
use minikafka_codec::{Codec, Encoder, Format, SchemaFile, Sources};
use minikafka_command::{Failure, Outcome, errln};
use serde::{Deserialize, Serialize};

const HEADING: &str = "Record formats";

#[derive(Debug, Clone, Default, Args, Serialize, Deserialize)]
pub(crate) struct SchemaSources {
    /// Schema registry for Avro, Protobuf and JSON records: http(s)://USER:PASSWORD@HOST:PORT, where the login is optional
    #[arg(long, value_name = "URL", env = "MINIKAFKA_SCHEMA_REGISTRY", hide_env_values = true, help_heading = HEADING)]
    schema_registry: Option<String>,
    /// PEM file with the CA of an https registry [default: the system's]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    schema_registry_ca: Option<PathBuf>,
    /// An .avsc, .proto or .json file; with ID, it stands in for that schema of a registry; may be repeated
    #[arg(long, value_name = "[ID=]FILE", help_heading = HEADING)]
    schema: Vec<String>,
}

impl SchemaSources {
    pub(crate) fn codec(&self) -> Outcome<Codec> {
        self.load().map_err(Failure::usage)
    }

    pub(crate) fn load(&self) -> Result<Codec, minikafka_codec::Error> {
        let sources = Sources {
            registry: self.schema_registry.clone().filter(|it| !it.is_empty()),
            registry_ca: self.schema_registry_ca.clone(),
            files: self.schema.iter().map(|it| SchemaFile::parse(it)).collect(),
        };
        Codec::new(&sources)
    }
}

#[derive(Debug, Args)]
pub(crate) struct RecordFormats {
    /// Format of keys, like --value-format
    #[arg(long, value_name = "FORMAT", help_heading = HEADING)]
    pub(crate) key_format: Option<Format>,
    /// Format of values: raw, auto, short, int, long, float, double, uuid, subject, subject:NAME, id:N or type:NAME
    ///
    /// subject (TOPIC-value), subject:NAME and id:N use Confluent's framing; append #MESSAGE for a Protobuf message
    /// other than the first. type:NAME is a type of a --schema file, without framing. auto decodes whatever is
    /// framed. It is the default for reading with a registry or an ID=FILE; otherwise the default is raw.
    #[arg(long, value_name = "FORMAT", help_heading = HEADING)]
    pub(crate) value_format: Option<Format>,
    #[command(flatten)]
    pub(crate) schemas: SchemaSources,
}

impl RecordFormats {
    /// Warns of a `--schema` file that nothing selects. Only reading finds a schema by the id in a record.
    pub(crate) fn warn_of_unused_files(&self, is_reading: bool) {
        let files = &self.schemas.schema;
        let is_used = self.key_format.is_some()
            || self.value_format.is_some()
            || (is_reading && files.iter().any(|it| SchemaFile::parse(it).id.is_some()));
        if !files.is_empty() && !is_used {
            errln!("warning: --schema has no effect without a format; add --value-format type:NAME or id:N");
        }
    }

    /// The encoders of a topic's keys and values.
    pub(crate) async fn encoders(&self, codec: &Codec, topic: &str) -> Outcome<(Encoder, Encoder)> {
        let encoder = async |format: &Option<Format>, part: &str| {
            let encoder = codec.encoder(&format.clone().unwrap_or_default(), topic, part).await;
            encoder.map_err(|error| {
                let message = format!("--{part}-format: {error}");
                if error.is_from_registry() { Failure::error(message) } else { Failure::usage(message) }
            })
        };
        Ok((encoder(&self.key_format, "key").await?, encoder(&self.value_format, "value").await?))
    }
}
