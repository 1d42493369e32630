//! Sends a request to whichever of a registry's URLs responds.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use minikafka_security::HttpService;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::budget::SchemaBudget;
use crate::error::Error;
use crate::limits::MAX_LOOKUP;

#[derive(Debug)]
pub(super) struct Servers {
    /// At least one.
    services: Vec<HttpService>,
    /// The index of the one that responded last.
    preferred: AtomicUsize,
}

impl Servers {
    pub(super) fn new(list: &str, ca_file: Option<&Path>) -> Result<Self, Error> {
        // A password can contain a comma too.
        let mut urls: Vec<String> = Vec::new();
        for part in list.trim_end_matches([',', ' ']).split(',') {
            match urls.last_mut() {
                Some(url) if !part.contains("://") && list.contains('@') => *url += &format!(",{part}"),
                _ => urls.push(part.to_owned()),
            }
        }

        let service =
            |url: &String| HttpService::new("--schema-registry", url.trim(), "--schema-registry-ca", ca_file);
        Ok(Self {
            services: urls.iter().map(service).collect::<Result<_, _>>()?,
            preferred: AtomicUsize::new(0),
        })
    }

    pub(super) fn timed_out(&self) -> Error {
        Error::RegistryTimeout(Vec::from_iter(self.services.iter().map(HttpService::url)).join(","))
    }

    /// The servers share the time of one lookup, so that a silent one leaves some for the next.
    pub(super) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        budget: &mut SchemaBudget,
    ) -> Result<T, Error> {
        let count = self.services.len();
        let first = self.preferred.load(Ordering::Relaxed);
        let mut failure = self.timed_out();
        for index in (first..count).chain(0..first) {
            let service = &self.services[index];
            let response = match timeout(MAX_LOOKUP / count as u32, Box::pin(service.get(path))).await {
                Err(_) => continue,
                Ok(Err(error)) if error.is_retriable() => {
                    failure = error.into();
                    continue;
                }
                Ok(response) => response,
            };
            self.preferred.store(index, Ordering::Relaxed);

            let body = response?;
            budget.spend(body.len()).map_err(|error| error.at("the schema"))?;
            return serde_json::from_slice(&body).map_err(|error| {
                Error::invalid(error).at(format_args!("{}{path} did not return a schema", service.url()))
            });
        }
        Err(failure)
    }
}
