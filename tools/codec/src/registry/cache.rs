//! Caches the schemas of a registry, and pauses lookups after failures.
//!
//! Failures are counted separately for each subject. Failed lookups for a topic's keys (`TOPIC-key`)
//! therefore never pause the lookups for its values (`TOPIC-value`).

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::error::Error;
use crate::framing::SchemaId;
use crate::schema::Schema;

/// How long a schema is cached. A developer's registry may be emptied, and then assigns the same ids again.
pub(super) const REFRESH_AFTER: Duration = Duration::from_secs(60);
/// How long a failed lookup is remembered.
pub(super) const RETRY_AFTER: Duration = Duration::from_secs(10);
const MAX_CACHED_SCHEMAS: usize = 500;
const MAX_CACHED_BYTES: usize = 8 << 20;

/// Identifies a schema. An id is unique only within a context of the registry, which the subject selects.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Lookup {
    pub(crate) id: SchemaId,
    pub(crate) subject: String,
}

/// How likely the bytes are to have a schema at all.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Certainty {
    /// The bytes are assumed to come with a schema id.
    Framed,
    /// The bytes are a value that may well be a number.
    GuessedValue,
    /// The bytes are a key that may well be a number. Its lookup must not hold up the record's value.
    GuessedKey,
}

impl Certainty {
    /// How many recent failures pause a subject's lookups. Binary records that only look framed would
    /// otherwise cause one request each.
    fn max_failures(self) -> usize {
        match self {
            Self::Framed => 100,
            Self::GuessedKey | Self::GuessedValue => 3,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    /// The fetched schemas, each with the time at which it expires.
    schemas: HashMap<Lookup, (Schema, Instant)>,
    /// The size of the responses that were cached since the cache was last emptied.
    bytes: usize,
    failures: Vec<Failure>,
}

#[derive(Debug)]
struct Failure {
    lookup: Lookup,
    error: Error,
    until: Instant,
}

impl Cache {
    /// Returns the cached schema or error, or `None` if the schema must be requested. An expired schema is
    /// still used while the registry fails.
    pub(super) fn get(
        &self,
        lookup: &Lookup,
        certainty: Certainty,
        now: Instant,
    ) -> Option<Result<Schema, Error>> {
        let pause = || self.pause(lookup, certainty, now);
        match self.schemas.get(lookup) {
            Some((schema, until)) if now < *until || pause().is_some() => Some(Ok(schema.clone())),
            _ => pause().map(Err),
        }
    }

    /// Returns the error to report instead of sending a request, if recent failures have paused this lookup.
    ///
    /// A registry timeout pauses all lookups for the subject, and the shorter timeout of a guessed key pauses
    /// only other such guesses. Any other failure pauses its own id, until the subject has too many failures.
    fn pause(&self, lookup: &Lookup, certainty: Certainty, now: Instant) -> Option<Error> {
        let recent = self.failures.iter().filter(|it| now < it.until && it.lookup.subject == lookup.subject);
        let would_recur = |failure: &&Failure| match failure.error {
            Error::RegistryTimeout(_) => true,
            Error::GuessTimeout => certainty == Certainty::GuessedKey,
            _ => failure.lookup.id == lookup.id,
        };
        if let Some(failure) = recent.clone().find(would_recur) {
            return Some(failure.error.clone());
        }
        (recent.count() >= certainty.max_failures()).then_some(Error::TooManyFailures)
    }

    /// Records the result of a lookup that has read `bytes`, and returns the result to use. After a failure,
    /// that is the expired schema if there is one. A full cache is emptied first.
    pub(super) fn insert(
        &mut self,
        lookup: Lookup,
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
                self.schemas.insert(lookup, (schema.clone(), now + REFRESH_AFTER));
                Ok(schema)
            }
            Err(error) => {
                let expired = self.schemas.get(&lookup).map(|(schema, _)| schema.clone());
                self.failures.retain(|failure| now < failure.until);
                let pause = if matches!(error, Error::GuessTimeout) { REFRESH_AFTER } else { RETRY_AFTER };
                self.failures.push(Failure { lookup, error: error.clone(), until: now + pause });
                expired.ok_or(error)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Certainty::{Framed, GuessedKey};
    use super::*;

    fn key(id: u32) -> Lookup {
        Lookup { id: SchemaId::Number(id), subject: "t-key".to_owned() }
    }

    fn value(id: u32) -> Lookup {
        Lookup { subject: "t-value".to_owned(), ..key(id) }
    }

    #[test]
    fn a_timeout_pauses_its_subject_and_known_schemas_still_serve() {
        let mut cache = Cache::default();
        let start = Instant::now();
        let later = start + REFRESH_AFTER;
        assert!(cache.insert(key(1), Ok(Schema::Json), 2, start).is_ok());
        assert!(cache.get(&key(1), Framed, start).is_some() && cache.get(&key(1), Framed, later).is_none());
        assert!(cache.insert(key(1), Err(Error::RegistryTimeout(String::new())), 0, later).is_ok());
        assert!(matches!(cache.get(&key(1), Framed, later), Some(Ok(_))));
        assert!(matches!(cache.get(&key(2), Framed, later), Some(Err(Error::RegistryTimeout(_)))));
        assert!(cache.get(&value(2), Framed, later).is_none());
        assert!(cache.get(&key(2), Framed, later + RETRY_AFTER).is_none());
    }

    #[test]
    fn many_failures_pause_their_subject_and_a_few_pause_guesses() {
        let mut cache = Cache::default();
        let now = Instant::now();
        for id in 0..100 {
            assert!(cache.get(&key(id), Framed, now).is_none());
            assert_eq!(cache.get(&key(id), GuessedKey, now).is_none(), id < 3);
            assert!(cache.insert(key(id), Err(Error::TooDeep), 0, now).is_err());
        }
        assert!(matches!(cache.get(&key(0), Framed, now), Some(Err(Error::TooDeep))));
        assert!(matches!(cache.get(&key(1000), Framed, now), Some(Err(Error::TooManyFailures))));
        assert!(cache.get(&value(0), Framed, now).is_none());
    }
}
