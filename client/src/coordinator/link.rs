//! Finds the coordinator of a group or transactional id and follows it when it moves.
//!
//! The caller passes a closure that sends its request over a connection. [`Coordinator::attempt`] runs it
//! once, and [`Coordinator::retry`] until it succeeds or the time is up. The results of FindCoordinator are
//! cached for the whole client, and dropped after an error that suggests a move.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_wire::find_coordinator::{self, FindCoordinatorRequest};
use tokio::time::{Instant, sleep, timeout};

use crate::backoff::Backoff;
use crate::connection::{Connection, Lane, OwnLane};
use crate::deadline::remaining;
use crate::error::{BrokerError, Error};
use crate::metadata::{Broker, METADATA_PROPAGATION, broker_from_wire};
use crate::shared::Shared;

/// How often the coordinator is looked up while a response is outstanding. A JoinGroup may take minutes, so
/// its timeout cannot detect a paused broker.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The cache of coordinators is emptied when it reaches this size. That costs only a new lookup for each key
/// that is still in use.
const MAX_CACHED_KEYS: usize = 10_000;
/// Divides the backoff after `CONCURRENT_TRANSACTIONS`. That error lasts until the previous transaction's
/// markers are written, which takes only milliseconds.
const MARKER_BACKOFF_DIVISOR: u32 = 8;

/// The key types of FindCoordinator.
#[derive(Clone, Copy)]
enum KeyType {
    Group = 0,
    Transaction = 1,
}

/// The outcome of one attempt within [`Coordinator::repeat`].
pub(crate) enum Attempted<T> {
    /// Success, or an error that is final.
    Done(Result<T, Error>),
    /// An error after which the attempt is repeated.
    Retry(Error),
}

/// A route to the coordinator of one group or transactional id: it looks the broker up, and chooses the
/// connection to it.
pub(crate) struct Coordinator {
    pub(crate) shared: Arc<Shared>,
    /// The group id or the transactional id.
    pub(crate) key: String,
    key_type: KeyType,
    /// The route's dedicated connections, or `None` to use the client's admin connections.
    lane: Option<Arc<OwnLane>>,
    /// Each attempt in progress holds a clone of this `Arc`, so a strong count above 1 means that the route
    /// is busy.
    busy: Arc<()>,
    /// The error of the last attempt, if it has failed.
    last_error: Mutex<Option<Error>>,
}

impl Coordinator {
    /// Returns a route to a group's coordinator over the client's admin connections.
    pub(crate) fn new(shared: &Arc<Shared>, group: &str) -> Coordinator {
        Coordinator {
            shared: shared.clone(),
            key: group.to_owned(),
            key_type: KeyType::Group,
            lane: None,
            busy: Arc::default(),
            last_error: Mutex::default(),
        }
    }

    /// Returns a route to the coordinator of `group.id` over a dedicated connection.
    pub(crate) fn dedicated(shared: &Arc<Shared>) -> Coordinator {
        Coordinator::new(shared, &shared.config.group_id).with_own_connection()
    }

    pub(crate) fn of_transaction(shared: &Arc<Shared>, id: &str) -> Coordinator {
        Coordinator { key_type: KeyType::Transaction, ..Coordinator::new(shared, id) }
    }

    pub(crate) fn with_own_connection(self) -> Coordinator {
        Coordinator { lane: Some(self.shared.pool.own_lane()), ..self }
    }

    /// Returns a route to a group's coordinator that shares this one's connections.
    pub(super) fn for_group(&self, group: &str) -> Coordinator {
        Coordinator { lane: self.lane.clone(), ..Coordinator::new(&self.shared, group) }
    }

    /// Makes the next request use a new connection, if this route has its own.
    pub(crate) fn disconnect(&self) {
        if let Some(lane) = &self.lane {
            lane.disconnect();
        }
    }

    /// Names the group or the transactional id in errors and logs.
    pub(crate) fn subject(&self) -> String {
        match self.key_type {
            KeyType::Group => format!("group {}", self.key),
            KeyType::Transaction => format!("transactional id {}", self.key),
        }
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        self.shared.config.request_timeout
    }

    pub(crate) fn backoff(&self, failures: u32) -> Duration {
        Backoff::new(self.shared.config.retry_backoff, self.shared.config.retry_backoff_max).pause(failures)
    }

    /// Makes [`Coordinator::is_busy`] true until the returned guard is dropped.
    pub(crate) fn mark_busy(&self) -> impl Sized {
        self.busy.clone()
    }

    /// Whether an attempt is in progress. If the application has blocked the runtime, a group consumer holds
    /// back further records while this is true, so that its heartbeats and commits can finish.
    pub(crate) fn is_busy(&self) -> bool {
        Arc::strong_count(&self.busy) > 1
    }

    /// Builds a timeout error that includes the error of the last attempt.
    pub(crate) fn timed_out(&self, what: &str, after: Duration) -> Error {
        let last = self.last_error.lock().unwrap_or_else(PoisonError::into_inner).clone();
        Error::TimedOut { what: format!("{what} {}", self.subject()), after, last: last.map(Box::new) }
    }

    /// Turns a response's error code, unless it is 0, into an error that names the group or transactional id.
    pub(crate) fn check(&self, code: i16, message: Option<String>) -> Result<(), Error> {
        BrokerError::check(code, message).map_err(|error| Error::broker(self.subject(), error))
    }

    /// Takes this key's entry from a batch response.
    pub(crate) fn single<T>(&self, results: Vec<T>) -> Result<T, Error> {
        let omitted = || Error::local(self.subject(), ErrorCode::UnknownServerError, "the response omits it");
        results.into_iter().next().ok_or_else(omitted)
    }

    /// Returns the cached coordinator, or looks it up.
    pub(crate) async fn broker(&self) -> Result<Broker, Error> {
        if let Some(broker) = self.cache().get(&self.key) {
            return Ok(broker.clone());
        }

        let broker = self.look_up().await?;
        let mut cache = self.cache();
        if cache.len() >= MAX_CACHED_KEYS {
            cache.clear();
        }
        cache.insert(self.key.clone(), broker.clone());
        Ok(broker)
    }

    /// Runs `call` once. After an error that suggests a move, the next attempt starts with a lookup.
    pub(crate) async fn attempt<T, F>(&self, call: impl FnOnce(Arc<Connection>) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let _busy = self.mark_busy();
        let result = self.find_and_call(call).await;
        *self.last_error.lock().unwrap_or_else(PoisonError::into_inner) = result.as_ref().err().cloned();
        result
    }

    /// Runs `call` at the coordinator, and cancels it if the coordinator moves meanwhile.
    async fn find_and_call<T, F>(&self, call: impl FnOnce(Arc<Connection>) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let broker = self.broker().await?;
        let lane = self.lane.as_ref().map_or(Lane::Admin, |lane| lane.lane());
        let request = async { call(self.shared.pool.broker(broker.id, &broker.address, lane).await?).await };
        let result = select! {
            result = Box::pin(request) => result,
            error = self.wait_for_move_from(&broker) => Err(error),
        };

        if result.as_ref().is_err_and(suggests_move) {
            self.cache().remove(&self.key);
            // The broker that serves the lookups may have stale metadata. A refresh that changes nothing
            // makes the cache connect to more brokers, so a later lookup can go to another one.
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
        let started_at = Instant::now();
        let should_retry = |error: &Error| match error.kafka_code() {
            // The coordinator may not know of a new topic yet. After a short while, the topic counts as
            // missing.
            Some(ErrorCode::UnknownTopicOrPartition) => started_at.elapsed() < METADATA_PROPAGATION,
            _ => error.is_retriable(),
        };

        let attempt = || async {
            match self.attempt(&call).await {
                Err(error) if should_retry(&error) => Attempted::Retry(error),
                result => Attempted::Done(result),
            }
        };
        self.repeat(what, attempt).await
    }

    /// Like [`Coordinator::retry`], but `attempt` itself decides whether its error is retried. `what` starts
    /// the message of a timeout, as in "committing the offsets of".
    pub(crate) async fn repeat<T, F>(&self, what: &str, attempt: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Attempted<T>>,
    {
        let mut last_error = None;
        let attempts = async {
            let mut failures = 0;
            loop {
                let code = match attempt().await {
                    Attempted::Done(result) => return result,
                    Attempted::Retry(error) => last_error.insert(Box::new(error)).kafka_code(),
                };

                let mut backoff = self.backoff(failures);
                if code == Some(ErrorCode::ConcurrentTransactions) {
                    backoff /= MARKER_BACKOFF_DIVISOR;
                }
                sleep(backoff).await;
                failures += 1;
            }
        };

        let limit = self.shared.config.default_api_timeout;
        let result = timeout(remaining(limit), attempts).await;
        result.unwrap_or_else(|_| {
            // The broker may be stalled, so the next call begins with a lookup.
            self.cache().remove(&self.key);
            Err(Error::TimedOut {
                what: format!("{what} {}", self.subject()),
                after: limit,
                last: last_error,
            })
        })
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<String, Broker>> {
        self.shared.coordinators[self.key_type as usize].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks the coordinator up periodically, and returns NOT_COORDINATOR once it is no longer `old`.
    async fn wait_for_move_from(&self, old: &Broker) -> Error {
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

    /// Sends FindCoordinator to any broker, without using the cache.
    async fn look_up(&self) -> Result<Broker, Error> {
        if i16::try_from(self.key.len()).is_err() {
            let (subject, code) = match self.key_type {
                KeyType::Group => ("the group id", ErrorCode::InvalidGroupId),
                KeyType::Transaction => ("the transactional id", ErrorCode::InvalidRequest),
            };
            return Err(Error::local(subject, code, "longer than 32767 bytes"));
        }

        let request = FindCoordinatorRequest {
            key: self.key.clone(),
            key_type: self.key_type as i8,
            coordinator_keys: vec![self.key.clone()],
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

/// Whether the error suggests that the coordinator has moved. Any retriable error does, except the two that
/// the right coordinator returns while it is busy.
fn suggests_move(error: &Error) -> bool {
    let is_busy = matches!(
        error.kafka_code(),
        Some(ErrorCode::CoordinatorLoadInProgress | ErrorCode::ConcurrentTransactions)
    );
    error.is_retriable() && !is_busy
}
