//! Fetches and caches the schemas of a registry with Confluent's API. It never changes the registry.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_security::HttpService;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::avro::AvroType;
use crate::budget::SchemaBudget;
use crate::error::Error;
use crate::limits::MAX_LOOKUP;
use crate::protobuf;
use crate::schema::Schema;

/// A developer's registry may be emptied, and then assigns the same ids again.
const REFRESH_AFTER: Duration = Duration::from_secs(60);
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// Binary records that only look framed would otherwise cause one request each.
const MAX_FAILURES: usize = 100;
const MAX_CACHED_SCHEMAS: usize = 500;
const MAX_CACHED_BYTES: usize = 8 << 20;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    schema: String,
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

#[derive(Deserialize)]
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
    service: HttpService,
    cache: Mutex<Cache>,
}

impl Registry {
    pub(crate) fn new(url: &str, ca_file: Option<&Path>) -> Result<Self, Error> {
        let service = HttpService::new("--schema-registry", url, "--schema-registry-ca", ca_file)?;
        Ok(Self { service, cache: Mutex::default() })
    }

    pub(crate) async fn latest_id(&self, subject: &str) -> Result<u32, Error> {
        let path = version_path(subject, "latest");
        self.in_time(self.get::<Version>(&path, &mut SchemaBudget::default())).await.map(|it| it.id)
    }

    pub(crate) async fn schema(self: &Arc<Self>, id: u32) -> Result<Schema, Error> {
        if let Some(known) = self.cache.lock().get(id, Instant::now()) {
            return known;
        }
        // The caller may be a blocking thread, where a timer would panic when the runtime shuts down.
        let registry = Arc::clone(self);
        let lookup = tokio::spawn(async move {
            let mut budget = SchemaBudget::default();
            let fetched = registry.in_time(registry.fetch(id, &mut budget)).await;
            registry.cache.lock().insert(id, fetched, budget.bytes(), Instant::now())
        });
        lookup.await.map_err(Error::invalid)?
    }

    async fn in_time<T>(&self, lookup: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let result = tokio::time::timeout(MAX_LOOKUP, lookup).await;
        result.map_err(|_| Error::RegistryTimeout(self.service.url().to_owned()))?
    }

    async fn get<T: DeserializeOwned>(&self, path: &str, budget: &mut SchemaBudget) -> Result<T, Error> {
        let body = Box::pin(self.service.get(path)).await?;
        budget.spend(body.len()).map_err(|error| error.at("the schema"))?;
        serde_json::from_slice(&body).map_err(|error| {
            Error::invalid(error).at(format_args!("{}{path} did not return a schema", self.service.url()))
        })
    }

    async fn fetch(&self, id: u32, budget: &mut SchemaBudget) -> Result<Schema, Error> {
        let root: Document = self.get(&format!("/schemas/ids/{id}"), budget).await?;
        if root.schema_type == Some(Kind::Json) {
            return Ok(Schema::Json);
        }
        let references = self.references(root.references.unwrap_or_default(), budget).await?;
        let compile = tokio::task::spawn_blocking(move || {
            if root.schema_type == Some(Kind::Protobuf) {
                let texts: HashMap<_, _> = references.into_iter().collect();
                let import = move |name: &str| Ok(texts.get(name).cloned());
                protobuf::compile(&format!("schema-{id}.proto"), root.schema, import).map(Schema::Protobuf)
            } else {
                let texts: Vec<_> = references.into_iter().map(|(_, text)| text).collect();
                AvroType::compile(&root.schema, &texts).map(Arc::new).map(Schema::Avro)
            }
        });
        compile
            .await
            .map_err(Error::invalid)?
            .map_err(|error| error.at(format_args!("schema {id} is invalid")))
    }

    /// Returns the names and texts of direct and indirect references, each after those that it uses.
    async fn references(
        &self,
        direct: Vec<Reference>,
        budget: &mut SchemaBudget,
    ) -> Result<Vec<(String, String)>, Error> {
        let mut ordered = Vec::new();
        let mut seen = HashSet::new();
        let mut stack = vec![(None, direct.into_iter())];
        while let Some((named_text, unvisited)) = stack.last_mut() {
            let Some(Reference { name, subject, version }) = unvisited.next() else {
                ordered.extend(named_text.take());
                stack.pop();
                continue;
            };
            if seen.insert(name.clone()) {
                let found: Document = self.get(&version_path(&subject, &version.to_string()), budget).await?;
                stack.push((Some((name, found.schema)), found.references.unwrap_or_default().into_iter()));
            }
        }
        Ok(ordered)
    }
}

fn version_path(subject: &str, version: &str) -> String {
    format!("/subjects/{}/versions/{version}", utf8_percent_encode(subject, ESCAPED))
}

/// Each entry has the time at which it expires.
#[derive(Debug, Default)]
struct Cache {
    schemas: HashMap<u32, (Schema, Instant)>,
    bytes: usize,
    failures: HashMap<u32, (Error, Instant)>,
    /// Why nothing is requested for now.
    pause: Option<(Error, Instant)>,
}

impl Cache {
    /// Returns `None` if the registry should be asked. An expired schema serves while the registry fails.
    fn get(&self, id: u32, now: Instant) -> Option<Result<Schema, Error>> {
        let failure = self.failures.get(&id).into_iter().chain(&self.pause).find(|(_, until)| now < *until);
        match self.schemas.get(&id) {
            Some((schema, until)) if now < *until || failure.is_some() => Some(Ok(schema.clone())),
            _ => failure.map(|(error, _)| Err(error.clone())),
        }
    }

    fn insert(
        &mut self,
        id: u32,
        fetched: Result<Schema, Error>,
        bytes: usize,
        now: Instant,
    ) -> Result<Schema, Error> {
        match fetched {
            Ok(schema) => {
                self.bytes += bytes;
                if self.schemas.len() >= MAX_CACHED_SCHEMAS || self.bytes > MAX_CACHED_BYTES {
                    self.schemas.clear();
                    self.bytes = bytes;
                }
                self.schemas.insert(id, (schema.clone(), now + REFRESH_AFTER));
                Ok(schema)
            }
            Err(error) => {
                self.failures.retain(|_, (_, until)| now < *until);
                self.failures.insert(id, (error.clone(), now + RETRY_AFTER));
                if matches!(error, Error::RegistryTimeout(_)) {
                    self.pause = Some((error.clone(), now + RETRY_AFTER));
                } else if self.failures.len() >= MAX_FAILURES {
                    self.pause = Some((Error::TooManyFailures, now + RETRY_AFTER));
                }
                self.schemas.get(&id).map(|(schema, _)| schema.clone()).ok_or(error)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_pauses_all_lookups_and_known_schemas_still_serve() {
        let mut cache = Cache::default();
        let start = Instant::now();
        let later = start + REFRESH_AFTER;
        assert!(cache.insert(1, Ok(Schema::Json), 2, start).is_ok());
        assert!(cache.get(1, start).is_some() && cache.get(1, later).is_none());
        assert!(cache.insert(1, Err(Error::RegistryTimeout(String::new())), 0, later).is_ok());
        assert!(matches!(cache.get(1, later), Some(Ok(_))));
        assert!(matches!(cache.get(2, later), Some(Err(Error::RegistryTimeout(_)))));
        assert!(cache.get(2, later + RETRY_AFTER).is_none());
    }

    #[test]
    fn many_failures_pause_lookups() {
        let mut cache = Cache::default();
        let now = Instant::now();
        for id in 0..MAX_FAILURES as u32 {
            assert!(cache.get(id, now).is_none());
            assert!(cache.insert(id, Err(Error::TooDeep), 0, now).is_err());
        }
        assert!(matches!(cache.get(0, now), Some(Err(Error::TooDeep))));
        assert!(matches!(cache.get(1000, now), Some(Err(Error::TooManyFailures))));
    }
}
