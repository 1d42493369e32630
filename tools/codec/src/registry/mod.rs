//! Fetches the schemas of a registry with Confluent's API. It never changes the registry.
//!
//! Lookups run as tokio tasks, because their caller may be a blocking thread, where a timer would panic when
//! the runtime shuts down.

mod cache;
mod servers;
mod subjects;

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use prost_reflect::FileDescriptor;
use serde::Deserialize;

use crate::avro::{self, AvroType};
use crate::budget::SchemaBudget;
use crate::error::Error;
use crate::framing::SchemaId;
use crate::limits::{MAX_GUESS, MAX_LOOKUP};
use crate::protobuf;
use crate::schema::Schema;
use cache::Cache;
pub(crate) use cache::{Certainty, Lookup};
use servers::Servers;
use subjects::Evidence;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A schema as the registry returns it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    schema: String,
    /// The subject, including the context in which the registry found the schema.
    subject: Option<String>,
    schema_type: Option<Kind>,
    references: Option<Vec<Reference>>,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Kind {
    Avro,
    Protobuf,
    Json,
}

#[derive(PartialEq, Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

#[derive(Deserialize)]
struct Version {
    id: u32,
}

#[derive(Debug)]
pub(crate) struct Registry {
    servers: Servers,
    cache: Mutex<Cache>,
    /// What the registry has said about subjects, by the request's path, with the time at which it expires.
    evidence: Mutex<HashMap<String, (Evidence, Instant)>>,
    /// The `--schema` files whose messages an `Any` may hold.
    payloads: Vec<FileDescriptor>,
}

impl Registry {
    pub(crate) fn new(
        urls: &str,
        ca_file: Option<&Path>,
        payloads: Vec<FileDescriptor>,
    ) -> Result<Self, Error> {
        Ok(Self {
            servers: Servers::new(urls, ca_file)?,
            cache: Mutex::default(),
            evidence: Mutex::default(),
            payloads,
        })
    }

    pub(crate) async fn latest_id(self: &Arc<Self>, subject: &str) -> Result<u32, Error> {
        match self.servers.get(&version_path(subject, "latest"), &mut SchemaBudget::default()).await {
            Ok(Version { id }) => Ok(id),
            Err(error) => Err(match self.explain(error).await {
                Error::Registry(error) if error.is_not_found() => Error::UnknownSubject(error),
                other => other,
            }),
        }
    }

    pub(crate) async fn schema(
        self: &Arc<Self>,
        lookup: Lookup,
        certainty: Certainty,
    ) -> Result<Schema, Error> {
        if let Some(known) = self.cache.lock().get(&lookup, certainty, Instant::now()) {
            return known;
        }

        let registry = Arc::clone(self);
        let task = tokio::spawn(async move {
            let mut budget = SchemaBudget::default();
            let limit = if certainty == Certainty::GuessedKey { MAX_GUESS } else { MAX_LOOKUP };
            let fetched = tokio::time::timeout(limit, registry.fetch(&lookup, &mut budget)).await;
            let fetched = fetched.unwrap_or_else(|_| match certainty {
                Certainty::GuessedKey => Err(Error::GuessTimeout),
                Certainty::Framed | Certainty::GuessedValue => Err(registry.servers.timed_out()),
            });
            registry.cache.lock().insert(lookup, fetched, budget.bytes(), Instant::now())
        });
        task.await.map_err(Error::invalid)?
    }

    /// Turns a "not found" into [`Error::NoRegistryApi`] if there is no registry at the URL at all.
    async fn explain(self: &Arc<Self>, error: Error) -> Error {
        match error {
            Error::Registry(error) if error.is_not_found() && self.lacks_api().await => {
                Error::NoRegistryApi(error)
            }
            other => other,
        }
    }

    /// Downloads a schema with its references, and compiles it on a blocking thread.
    async fn fetch(self: &Arc<Self>, lookup: &Lookup, budget: &mut SchemaBudget) -> Result<Schema, Error> {
        let root = match self.document(lookup, budget).await {
            Ok(root) if root.schema_type == Some(Kind::Json) => return Ok(Schema::Json),
            Ok(root) => root,
            Err(error) => return Err(self.explain(error).await),
        };
        let context = root.subject.as_deref().and_then(context_of).or(context_of(&lookup.subject));
        let references = self.references(in_context(root.references, context), budget).await?;

        let id = lookup.id;
        let payloads = self.payloads.clone();
        let compile = tokio::task::spawn_blocking(move || {
            if root.schema_type == Some(Kind::Protobuf) {
                // If an import has several versions, take the latest. It has the most fields, and field
                // numbers do not change.
                let import = move |name: &str| {
                    let versions = references.iter().filter(|(reference, _)| reference.name == name);
                    Ok(versions.max_by_key(|(reference, _)| reference.version).map(|(_, text)| text.clone()))
                };
                let file = protobuf::compile(&format!("schema-{id}.proto"), root.schema, import)?;
                return Ok(Schema::Protobuf(protobuf::with_payloads(file, &payloads)));
            }
            let parse = |(Reference { subject, version, .. }, text)| {
                avro::Document::parse(format!("version {version} of {subject}"), text)
            };
            let others: Vec<_> = references.into_iter().map(parse).collect::<Result<_, _>>()?;
            let main = avro::Document::parse(format!("schema {id}"), root.schema)?;
            AvroType::compile(&main, &others).map(Arc::new).map(Schema::Avro)
        });
        compile
            .await
            .map_err(Error::invalid)?
            .map_err(|error| error.at(format_args!("schema {id} is invalid")))
    }

    /// Downloads the schema of a lookup, without its references.
    async fn document(
        &self,
        Lookup { id, subject }: &Lookup,
        budget: &mut SchemaBudget,
    ) -> Result<Document, Error> {
        if let SchemaId::Guid(guid) = id {
            return self.servers.get(&format!("/schemas/guids/{guid}"), budget).await;
        }

        let path = format!("/schemas/ids/{id}");
        let path_with_subject = format!("{path}?subject={}", utf8_percent_encode(subject, ESCAPED));
        match self.servers.get(&path_with_subject, budget).await {
            // The schema may belong to another subject, or access to this subject may be denied. Retry
            // without a subject, which makes the registry look in its default context.
            Err(Error::Registry(error)) if !error.is_retriable() && context_of(subject).is_none() => {
                self.servers.get(&path, budget).await
            }
            result => result,
        }
    }

    /// Returns the direct and indirect references with their texts, depth first.
    async fn references(
        &self,
        mut pending: Vec<Reference>,
        budget: &mut SchemaBudget,
    ) -> Result<Vec<(Reference, String)>, Error> {
        let mut texts = Vec::new();
        pending.reverse();
        while let Some(reference) = pending.pop() {
            if texts.iter().any(|(known, _)| *known == reference) {
                continue;
            }
            // Include soft-deleted versions, because old records may still use them.
            let path =
                format!("{}?deleted=true", version_path(&reference.subject, &reference.version.to_string()));
            let found: Document = self.servers.get(&path, budget).await?;
            pending.extend(in_context(found.references, context_of(&reference.subject)).into_iter().rev());
            texts.push((reference, found.schema));
        }
        Ok(texts)
    }
}

/// The context that a subject names, such as `team` for `:.team:orders-value`.
fn context_of(subject: &str) -> Option<&str> {
    Some(subject.strip_prefix(":.")?.split_once(':')?.0)
}

/// Gives each reference that names no context the `context` of the schema that refers to it.
fn in_context(references: Option<Vec<Reference>>, context: Option<&str>) -> Vec<Reference> {
    let mut references = references.unwrap_or_default();
    if let Some(context) = context {
        for reference in references.iter_mut().filter(|it| context_of(&it.subject).is_none()) {
            reference.subject = format!(":.{context}:{}", reference.subject);
        }
    }
    references
}

fn version_path(subject: &str, version: &str) -> String {
    format!("/subjects/{}/versions/{version}", utf8_percent_encode(subject, ESCAPED))
}
