//! Finds the coordinator of a group and follows it when it moves.

use std::collections::HashMap;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_wire::find_coordinator::{self, FindCoordinatorRequest};
use tokio::time::{Instant, sleep, timeout};

use crate::backoff::Backoff;
use crate::connection::{Connection, Lane, OwnLane};
use crate::error::{BrokerError, Error};
use crate::metadata::{Broker, METADATA_PROPAGATION, broker_from_wire};
use crate::shared::Shared;

/// How often the coordinator is looked up while a response is outstanding. A JoinGroup may take minutes, so
/// its timeout cannot detect a paused broker.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
const MAX_CACHED_GROUPS: usize = 10_000;

/// A route to the coordinator of one group.
pub(crate) struct Coordinator {
    pub(crate) shared: Arc<Shared>,
    pub(crate) group: String,
    lane: Option<Arc<OwnLane>>,
}

impl Coordinator {
    /// Uses the client's control connections.
    pub(crate) fn new(shared: &Arc<Shared>, group: &str) -> Coordinator {
        Coordinator { shared: shared.clone(), group: group.to_owned(), lane: None }
    }

    /// Uses a dedicated connection to the coordinator of `group.id`.
    pub(crate) fn dedicated(shared: &Arc<Shared>) -> Coordinator {
        Coordinator {
            lane: Some(shared.pool.own_lane()),
            ..Coordinator::new(shared, &shared.config.group_id)
        }
    }

    pub(crate) fn subject(&self) -> String {
        format!("group {}", self.group)
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        self.shared.config.request_timeout
    }

    pub(crate) fn backoff(&self, failures: u32) -> Duration {
        Backoff::new(self.shared.config.retry_backoff, self.shared.config.retry_backoff_max).pause(failures)
    }

    /// Converts the error code of a response about this group.
    pub(crate) fn check(&self, code: i16, message: Option<String>) -> Result<(), Error> {
        BrokerError::check(code, message).map_err(|error| Error::broker(self.subject(), error))
    }

    /// Takes this group's entry from a batch response.
    pub(crate) fn single<T>(&self, results: Vec<T>) -> Result<T, Error> {
        let omitted =
            || Error::local(self.subject(), ErrorCode::UnknownServerError, "the response omits the group");
        results.into_iter().next().ok_or_else(omitted)
    }

    /// Returns the cached coordinator, or looks it up.
    pub(crate) async fn broker(&self) -> Result<Broker, Error> {
        if let Some(broker) = self.cache().get(&self.group) {
            return Ok(broker.clone());
        }
        let broker = self.look_up().await?;
        let mut cache = self.cache();
        if cache.len() >= MAX_CACHED_GROUPS {
            cache.clear();
        }
        cache.insert(self.group.clone(), broker.clone());
        Ok(broker)
    }

    /// Runs `call` once. After an error that suggests a move, the next attempt starts with a lookup.
    pub(crate) async fn attempt<T, F>(&self, call: impl FnOnce(Arc<Connection>) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let broker = self.broker().await?;
        let lane = self.lane.as_ref().map_or(Lane::Control, |lane| lane.lane());
        let request = async { call(self.shared.pool.broker(broker.id, &broker.address, lane).await?).await };
        let result = tokio::select! {
            result = Box::pin(request) => result,
            error = self.moved_from(&broker) => Err(error),
        };
        if let Err(error) = &result
            && error.is_retriable()
            && error.kafka_code() != Some(ErrorCode::CoordinatorLoadInProgress)
        {
            self.cache().remove(&self.group);
            // Repeated refreshes bring in other brokers, in case the one that is asked has stale metadata.
            self.shared.metadata_cache.refresh();
        }
        result
    }

    /// Runs `call` until it succeeds, fails permanently or `default.api.timeout.ms` has passed.
    pub(crate) async fn retry<T, F>(
        &self,
        what: &str,
        call: impl Fn(Arc<Connection>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let begun = Instant::now();
        let attempt = || async {
            let result = self.attempt(&call).await;
            let again = result.as_ref().is_err_and(|error| match error.kafka_code() {
                Some(ErrorCode::UnknownTopicOrPartition) => begun.elapsed() < METADATA_PROPAGATION,
                _ => error.is_retriable(),
            });
            (result, again)
        };
        self.repeat(what, attempt).await
    }

    /// Like [`Coordinator::retry`], but each attempt also returns whether its error should be retried.
    pub(crate) async fn repeat<T, F>(&self, what: &str, attempt: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = (Result<T, Error>, bool)>,
    {
        let (after, mut last) = (self.shared.config.default_api_timeout, None);
        let attempts = async {
            let mut failures = 0;
            loop {
                match attempt().await {
                    (Err(error), true) => last = Some(Box::new(error)),
                    (result, _) => return result,
                }
                sleep(self.backoff(failures)).await;
                failures += 1;
            }
        };
        let result = timeout(after, attempts).await;
        result.unwrap_or_else(|_| {
            self.cache().remove(&self.group);
            Err(Error::TimedOut { what: format!("{what} {}", self.subject()), after, last })
        })
    }

    fn cache(&self) -> MutexGuard<'_, HashMap<String, Broker>> {
        self.shared.coordinators.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn moved_from(&self, old: &Broker) -> Error {
        loop {
            sleep(RECHECK_INTERVAL).await;
            self.shared.metadata_cache.refresh();
            if let Ok(new) = self.look_up().await
                && new != *old
            {
                return Error::local(
                    self.subject(),
                    ErrorCode::NotCoordinator,
                    format!("moved to broker {}", new.id),
                );
            }
        }
    }

    async fn look_up(&self) -> Result<Broker, Error> {
        if i16::try_from(self.group.len()).is_err() {
            return Err(Error::local("the group id", ErrorCode::InvalidGroupId, "longer than 32767 bytes"));
        }
        let request = FindCoordinatorRequest {
            key: self.group.clone(),
            key_type: 0,
            coordinator_keys: vec![self.group.clone()],
        };
        let (_, mut response) = Box::pin(self.shared.metadata_cache.first_response(&request)).await?;
        // Versions before 4 have the fields at the top level.
        let found = response.coordinators.pop().unwrap_or(find_coordinator::Coordinator {
            key: request.key,
            node_id: response.node_id,
            host: response.host,
            port: response.port,
            error_code: response.error_code,
            error_message: response.error_message,
        });
        self.check(found.error_code, found.error_message)?;
        broker_from_wire(found.node_id, &found.host, found.port, None).ok_or_else(|| {
            Error::local(self.subject(), ErrorCode::CoordinatorNotAvailable, "the response has no address")
        })
    }
}
