//! Sends a request to whichever of a registry's URLs responds.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use minikafka_security::HttpService;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};

use crate::budget::SchemaBudget;
use crate::error::Error;
use crate::limits::MAX_LOOKUP;

/// The wait after the first busy response. It doubles after each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Servers {
    /// One service for each URL. There is at least one.
    services: Vec<HttpService>,
    /// The index of the service that responded last, which is tried first.
    preferred: AtomicUsize,
}

impl Servers {
    /// Parses a comma-separated list of URLs.
    pub(super) fn new(list: &str, ca_file: Option<&Path>) -> Result<Self, Error> {
        // A password can contain a comma too, so a part without a scheme may continue the previous URL.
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

    /// Requests `path` and parses the JSON response. It retries while a server is busy, as long as a fifth of
    /// the lookup's time is left for the response.
    pub(super) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        budget: &mut SchemaBudget,
    ) -> Result<T, Error> {
        let started = Instant::now();
        let mut backoff = FIRST_BACKOFF;
        loop {
            let mut is_busy = false;
            let result = self.try_each(path, budget, &mut is_busy).await;
            if result.is_ok() || !is_busy || started.elapsed() + backoff > MAX_LOOKUP * 4 / 5 {
                return result;
            }
            sleep(backoff).await;
            backoff *= 2;
        }
    }

    /// Tries each server once, until one responds. The servers share the time of one lookup, so that an
    /// unresponsive server leaves time for the next. `is_busy` is set if all have failed and one of them was
    /// busy.
    async fn try_each<T: DeserializeOwned>(
        &self,
        path: &str,
        budget: &mut SchemaBudget,
        is_busy: &mut bool,
    ) -> Result<T, Error> {
        let count = self.services.len();
        let first = self.preferred.load(Ordering::Relaxed);
        let mut failure = self.timed_out();
        for index in (first..count).chain(0..first) {
            let service = &self.services[index];
            let response = match timeout(MAX_LOOKUP / count as u32, Box::pin(service.get(path))).await {
                Err(_) => continue,
                Ok(Err(error)) if error.is_retriable() => {
                    *is_busy |= error.is_busy();
                    failure = error.into();
                    continue;
                }
                Ok(response) => response,
            };
            *is_busy = false;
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
