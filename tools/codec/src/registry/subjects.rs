//! Queries a registry's subjects, to decide whether bytes that look like a schema id really are one.
//!
//! An eight-byte long can look like a framed value. If the topic has no registered subject for its keys, for
//! example, such a key is more likely a number. The responses are summarised and cached.

use std::sync::Arc;
use std::time::Instant;

use serde_json::Value;
use tokio::time::timeout;

use super::cache::{REFRESH_AFTER, RETRY_AFTER};
use super::{Registry, version_path};
use crate::budget::SchemaBudget;
use crate::framing::SchemaId;
use crate::limits::MAX_GUESS;

const MAX_CACHED_RESPONSES: usize = 1000;

/// The cached summary of a response.
#[derive(Debug, Clone, Copy)]
pub(super) enum Evidence {
    /// The request succeeded. If the response is a list, the fields tell which kinds of subject it has.
    Found {
        has_key_subject: bool,
        has_value_subject: bool,
        has_other_subject: bool,
    },
    NotFound,
    Unavailable,
}

impl Registry {
    /// Whether the subject is registered, or `None` if the request fails or times out.
    pub(crate) async fn has_subject(self: &Arc<Self>, subject: &str) -> Option<bool> {
        match self.evidence(version_path(subject, "latest")).await {
            Evidence::Found { .. } => Some(true),
            Evidence::NotFound => Some(false),
            Evidence::Unavailable => None,
        }
    }

    /// Whether `/subjects` is not found, which means that the URL does not point to a registry's API.
    pub(super) async fn lacks_api(self: &Arc<Self>) -> bool {
        matches!(self.evidence("/subjects".to_owned()).await, Evidence::NotFound)
    }

    /// Whether the keys of a topic without a `-key` subject are unlikely to have this schema.
    pub(crate) async fn rules_out_key(self: &Arc<Self>, topic: &str, id: SchemaId) -> bool {
        match self.evidence(format!("/schemas/ids/{id}/versions")).await {
            // A subject that is named after its record type serves any topic.
            Evidence::Found { has_other_subject: true, .. } => false,
            Evidence::Found { has_value_subject: true, has_key_subject: false, .. } => true,
            // Otherwise go by the topic. If its values are registered but its keys are not, the keys have no
            // schema. If neither is, it may be a copy of another topic, whose keys may have one.
            _ => self.has_subject(&format!("{topic}-value")).await == Some(true),
        }
    }

    /// Requests `path`, unless a summary of its response is still cached.
    async fn evidence(self: &Arc<Self>, path: String) -> Evidence {
        if let Some((known, until)) = self.evidence.lock().get(&path)
            && Instant::now() < *until
        {
            return *known;
        }

        let registry = Arc::clone(self);
        let request = tokio::spawn(async move {
            let mut budget = SchemaBudget::default();
            let (evidence, lifetime) =
                match timeout(MAX_GUESS, registry.servers.get(&path, &mut budget)).await {
                    Ok(Ok(response)) => (summarize(&response), REFRESH_AFTER),
                    Ok(Err(error)) if error.is_not_found() => (Evidence::NotFound, RETRY_AFTER),
                    _ => (Evidence::Unavailable, REFRESH_AFTER),
                };
            let mut cached = registry.evidence.lock();
            if cached.len() >= MAX_CACHED_RESPONSES {
                cached.clear();
            }
            cached.insert(path, (evidence, Instant::now() + lifetime));
            evidence
        });
        request.await.unwrap_or(Evidence::Unavailable)
    }
}

fn summarize(response: &Value) -> Evidence {
    let subjects = || response.as_array().into_iter().flatten().filter_map(|it| it["subject"].as_str());
    Evidence::Found {
        has_key_subject: subjects().any(|it| it.ends_with("-key")),
        has_value_subject: subjects().any(|it| it.ends_with("-value")),
        has_other_subject: subjects().any(|it| !it.ends_with("-key") && !it.ends_with("-value")),
    }
}
