//! The metadata cache. It refreshes after errors, on demand and every `metadata.max.age.ms`.
//!
//! One background task requests the metadata of the tracked topics, and publishes it as a [`ClusterView`].
//! Since the cache knows the brokers, it also picks one for each request that any broker can serve.

use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use minikafka_model::ErrorCode;
use minikafka_security::Resolver;
use minikafka_wire::metadata::{MetadataRequest, MetadataResponse, MetadataTopic, RequestTopic};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::tracked::{Interest, TrackedTopics};
use super::view::{Broker, ClusterView, LeaderHint};
use crate::backoff::Backoff;
use crate::config::{Address, ClientConfig};
use crate::connection::{Connection, Connector, Lane, Pool, Request};
use crate::error::{BrokerError, ConnectAttempt, ConnectFailure, Error};
use crate::watch;

/// How long to wait for one broker before trying another. A paused broker accepts connections but never
/// responds.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// The number of brokers that refreshes are spread over once the metadata may be stale.
const METADATA_SOURCES: usize = 3;

/// How long refreshes may fail before a warning is logged. Each outage logs one warning.
const OUTAGE_BEFORE_WARNING: Duration = Duration::from_secs(1);

/// How many of a response's broker host names are resolved in advance. Each DNS lookup takes a thread.
const PREFETCHED_NAMES: usize = 32;

/// The longest topic name that a request may contain. Kafka closes the connection on a longer string, so one
/// such name would make the refresh fail for all topics.
const MAX_STRING_BYTES: usize = i16::MAX as usize;

/// The first Metadata version whose leader epochs are used. Earlier versions report wrong epochs during a
/// reassignment.
const FIRST_WITH_RELIABLE_EPOCHS: i16 = 9;

/// An unknown leader epoch on the wire.
const NO_LEADER_EPOCH: i32 = -1;

/// How long an unknown topic or partition is retried, because new metadata takes time to reach every broker.
pub(crate) const METADATA_PROPAGATION: Duration = Duration::from_secs(1);

/// The cached metadata and the result of the last refresh.
#[derive(Debug, Clone, Default)]
pub(crate) struct CacheState {
    /// The latest metadata.
    pub(crate) view: Arc<ClusterView>,
    /// When it was requested.
    pub(crate) requested: Option<Instant>,
    /// The number of refresh attempts.
    pub(crate) tries: u64,
    /// The error of the last refresh, if it failed.
    pub(crate) error: Option<Error>,
}

/// The handle shared by everything that reads metadata.
pub(crate) struct MetadataCache {
    config: Arc<ClientConfig>,
    pool: Arc<Pool>,
    topics: Mutex<TrackedTopics>,
    /// Completed by the first call of [`MetadataCache::keep_idle_topics`].
    keeps_idle_topics: Once,
    /// Wakes the refresh loop.
    refresh_wanted: Notify,
    /// Ends the backoff after a successful refresh.
    topic_added: Notify,
    state: watch::Sender<CacheState>,
}

impl MetadataCache {
    pub(crate) fn new(config: Arc<ClientConfig>, pool: Arc<Pool>) -> Arc<MetadataCache> {
        Arc::new(MetadataCache {
            topics: Mutex::new(TrackedTopics::new(config.metadata_max_idle)),
            config,
            pool,
            keeps_idle_topics: Once::new(),
            refresh_wanted: Notify::new(),
            topic_added: Notify::new(),
            state: watch::Sender::new(CacheState::default()),
        })
    }

    /// The latest metadata.
    pub(crate) fn view(&self) -> Arc<ClusterView> {
        self.state.borrow().view.clone()
    }

    /// When the latest metadata was requested.
    pub(crate) fn requested(&self) -> Option<Instant> {
        self.state.borrow().requested
    }

    /// Returns the error of the last refresh if authentication failed or the refresh task has ended.
    pub(crate) fn lasting_failure(&self) -> Option<Error> {
        self.state
            .borrow()
            .error
            .clone()
            .filter(|error| matches!(error, Error::Authentication { .. } | Error::Closed))
    }

    /// Subscribes to metadata updates and failed refreshes.
    pub(crate) fn subscribe(&self) -> watch::Receiver<CacheState> {
        self.state.subscribe()
    }

    /// Requests a refresh, subject to the retry backoff.
    pub(crate) fn refresh(&self) {
        self.refresh_wanted.notify_one();
    }

    /// Includes a topic in future refreshes.
    pub(crate) fn track(&self, topic: &str, interest: Interest) {
        let is_new = self.topics().add(topic, interest);
        if is_new {
            self.refresh();
            self.topic_added.notify_waiters();
        }
    }

    /// Keeps all topics from now on, whatever `metadata.max.idle.ms` says. Only the first call takes a lock.
    pub(crate) fn keep_idle_topics(&self) {
        self.keeps_idle_topics.call_once(|| self.topics().keep_idle());
    }

    /// Whether a producer of this client has used the topic within `metadata.max.idle.ms`.
    pub(crate) fn is_written(&self, topic: &str) -> bool {
        self.topics().is_written(topic)
    }

    /// Stops tracking deleted topics, so that a refresh does not recreate them.
    pub(crate) fn forget<'a>(&self, gone: impl IntoIterator<Item = &'a str>) {
        let mut topics = self.topics();
        for topic in gone {
            topics.remove(topic);
        }
        drop(topics);
        self.state.send_modify(|state| self.evict_untracked(Arc::make_mut(&mut state.view)));
    }

    /// Evicts untracked topics. They would never be refreshed, and a recreated topic has a different id.
    fn evict_untracked(&self, view: &mut ClusterView) {
        let tracked = self.topics();
        view.topics.retain(|name, _| tracked.contains(name));
    }

    fn topics(&self) -> MutexGuard<'_, TrackedTopics> {
        self.topics.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies leader hints from a response.
    pub(crate) fn hint(&self, hints: &[LeaderHint]) {
        self.state.send_if_modified(|state| match state.view.hinted(hints) {
            Some(view) => {
                state.view = Arc::new(view);
                true
            }
            None => false,
        });
    }

    /// Runs `lookup` on the metadata, and refreshes until it succeeds, fails permanently, or `within` has
    /// passed since `started_at`. `lookup` returns `Err(None)` if it has not found its target but has no
    /// error to report yet. `what` describes the search in a timeout error.
    pub(crate) async fn find<T>(
        &self,
        what: impl Fn() -> String,
        started_at: Instant,
        within: Duration,
        mut lookup: impl FnMut(&ClusterView) -> Result<T, Option<Error>>,
    ) -> Result<T, Error> {
        let mut updates = self.subscribe();
        let deadline = started_at + within;
        let tries_before = updates.borrow().tries;

        let mut last_error: Option<Error>;
        loop {
            {
                let state = updates.borrow_and_update();
                let has_tried_since = state.tries > tries_before;
                let is_fresh = has_tried_since && state.error.is_none();
                match lookup(&state.view) {
                    Ok(value) => return Ok(value),
                    Err(Some(error)) if is_final(&error, is_fresh) => return Err(error),
                    Err(error) => last_error = state.error.clone().or(error),
                }
                if let Some(Error::Closed) = last_error {
                    return Err(Error::Closed);
                }
                if has_tried_since && let Some(error @ Error::Authentication { .. }) = &last_error {
                    return Err(error.clone());
                }
            }

            self.refresh();
            match tokio::time::timeout_at(deadline, updates.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(Error::Closed),
                Err(_) => {
                    return Err(Error::TimedOut {
                        what: what(),
                        after: within,
                        last: last_error.map(Box::new),
                    });
                }
            }
        }
    }

    /// Runs the refresh loop until the client is closed.
    pub(crate) fn run(self: Arc<MetadataCache>, stop: CancellationToken) -> impl Future<Output = ()> {
        let guard = RefreshTaskGuard(self);
        async move {
            stop.run_until_cancelled(guard.0.refresh_loop()).await;
        }
    }

    async fn refresh_loop(&self) {
        let backoff = Backoff::new(self.config.retry_backoff, self.config.retry_backoff_max);
        let mut failures = 0;
        // A failure after this time logs the outage warning, and sets this to `None`.
        let mut warn_at = None;
        loop {
            let expired = tokio::time::sleep(self.config.metadata_max_age);
            select! { () = self.refresh_wanted.notified() => {}, () = expired => {} }
            if failures == 0 {
                warn_at = Some(Instant::now() + OUTAGE_BEFORE_WARNING);
            }

            // Created before the request, so that a topic that the request lacks is not missed.
            let topic_added = self.topic_added.notified();
            let requested = Instant::now();
            let result = self.request().await;
            let pause = backoff.pause(failures);
            if let Err(error) = &result
                && warn_at.take_if(|moment| *moment <= Instant::now()).is_some()
            {
                tracing::warn!("no broker gives the metadata, and the client keeps trying: {error}");
            }
            failures = if result.is_err() { failures.saturating_add(1) } else { 0 };

            self.state.send_modify(|state| {
                state.tries += 1;
                match result {
                    Ok(newer) => {
                        let mut view = state.view.updated_by(newer);
                        // A topic may have been deleted while the request was in flight.
                        self.evict_untracked(&mut view);
                        if view == *state.view {
                            self.connect_to_others(&view);
                        }
                        state.view = Arc::new(view);
                        state.requested = Some(requested);
                        state.error = None;
                    }
                    Err(error) => {
                        tracing::debug!("metadata: {error}");
                        state.error = Some(error);
                        // Retry the failed refresh.
                        self.refresh();
                    }
                }
            });
            // As in the Java client, the first lookup of a topic does not wait for the backoff.
            select! { () = topic_added, if failures == 0 => {}, () = tokio::time::sleep(pause) => {} }
        }
    }

    /// Opens connections in the background until [`METADATA_SOURCES`] brokers are connected, so that later
    /// requests are spread over them.
    ///
    /// It is called after a refresh that has changed nothing. Such a response may come from a broker that is
    /// cut off from the controllers, and would keep returning the same stale metadata.
    fn connect_to_others(&self, view: &ClusterView) {
        let others = view.brokers.values().filter(|broker| !self.pool.has_broker(broker.id));
        let connected_count = view.brokers.len() - others.clone().count();
        let missing = METADATA_SOURCES.saturating_sub(connected_count);
        for Broker { id, address, .. } in shuffled(others.cloned().collect()).into_iter().take(missing) {
            let pool = self.pool.clone();
            tokio::spawn(async move { with_attempt_timeout(pool.broker(id, &address, Lane::Control)).await });
        }
    }

    /// Requests the metadata of the tracked topics. A second request auto-creates the missing ones that
    /// should be created.
    async fn request(&self) -> Result<ClusterView, Error> {
        let mut topics = self.topics().in_use();
        let too_long = Vec::from_iter(topics.extract_if(.., |name| name.len() > MAX_STRING_BYTES));
        let mut response = self.metadata(Some(topics), false).await?;
        response.topics.extend(too_long.into_iter().map(|name| MetadataTopic {
            name: Some(name),
            error_code: ErrorCode::InvalidTopicException.code(),
            ..MetadataTopic::default()
        }));

        let view = ClusterView::from_wire(&response);
        let missing = |name: &String| {
            view.topics.get(name).is_some_and(|topic| topic.error == Some(ErrorCode::UnknownTopicOrPartition))
        };
        let mut to_create = Vec::new();
        for (name, create) in self.topics().creations() {
            if *create && missing(name) {
                to_create.push(name.clone());
            } else if view.topic(name).is_some() {
                // The topic exists, so do not recreate it if it is deleted later.
                *create = false;
            }
        }
        if to_create.is_empty() || !self.config.allow_auto_create_topics {
            return Ok(view);
        }
        let created = self.metadata(Some(to_create), true).await?;
        Ok(view.updated_by(ClusterView::from_wire(&created)))
    }

    /// Sends a Metadata request to any available broker. `None` requests all topics.
    pub(crate) async fn metadata(
        &self,
        topics: Option<Vec<String>>,
        create: bool,
    ) -> Result<MetadataResponse, Error> {
        let topics = topics.map(|names| {
            names
                .into_iter()
                .map(|name| RequestTopic { name: Some(name), ..RequestTopic::default() })
                .collect()
        });
        let request =
            MetadataRequest { topics, allow_auto_topic_creation: create, ..MetadataRequest::default() };
        let (connection, mut response) = self.first_response(&request).await?;

        if response.error_code == ErrorCode::RebootstrapRequired.code() {
            // Without known brokers, the next request goes to the bootstrap servers (KIP-1102).
            self.state.send_modify(|state| Arc::make_mut(&mut state.view).brokers.clear());
            connection.close("the broker requires a new bootstrap");
        }
        BrokerError::check(response.error_code, None).map_err(|error| Error::broker("metadata", error))?;

        if connection.version_of::<MetadataRequest>(i16::MAX)? < FIRST_WITH_RELIABLE_EPOCHS {
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|partition| partition.leader_epoch = NO_LEADER_EPOCH);
        }
        for broker in response.brokers.iter().take(PREFETCHED_NAMES) {
            Resolver::system().prefetch(&broker.host);
        }
        Ok(response)
    }

    /// Sends a request to any broker. After every [`ATTEMPT_TIMEOUT`] without a result, it sends the request
    /// to one more broker as well. Returns the first response, with its connection.
    ///
    /// The earlier requests stay in flight, so a slow broker still gets the whole request timeout, while a
    /// paused broker causes only a short delay.
    pub(crate) async fn first_response<R: Request>(
        &self,
        request: &R,
    ) -> Result<(Arc<Connection>, R::Response), Error> {
        let call = |index: usize, connection: Arc<Connection>| async move {
            (index, connection.call(request, self.config.request_timeout).await)
        };
        let mut tried = vec![self.any().await?];
        let mut calls = FuturesUnordered::from_iter([call(0, tried[0].clone())]);

        loop {
            let another = async {
                tokio::time::sleep(ATTEMPT_TIMEOUT).await;
                self.any_except(&tried).await
            };
            select! {
                Some((index, result)) = calls.next() => match result {
                    Ok(response) => {
                        // Close the connections that got the request earlier and have still not responded.
                        tried[..index].iter().for_each(|slow| slow.close("a response is overdue"));
                        return Ok((tried.swap_remove(index), response));
                    }
                    Err(error) if calls.is_empty() => return Err(error),
                    Err(error) => tracing::debug!("{}: {error}", R::KEY),
                },
                connected = another => if let Ok(connection) = connected {
                    calls.push(call(tried.len(), connection.clone()));
                    tried.push(connection);
                },
            }
        }
    }

    /// Connects to any broker. Known brokers are preferred to bootstrap servers, and an open connection is
    /// preferred to a new one.
    pub(crate) async fn any(&self) -> Result<Arc<Connection>, Error> {
        self.any_except(&[]).await
    }

    /// Like [`Self::any`], on [`Lane::Admin`].
    pub(crate) async fn any_for_admin(&self) -> Result<Arc<Connection>, Error> {
        let address = self.any().await?.address().clone();
        with_attempt_timeout(self.pool.admin(&address)).await.map_err(|reason| {
            // If that broker is paused, a refresh closes its connection, and the next attempt goes elsewhere.
            self.refresh();
            no_connection(vec![(address, reason)])
        })
    }

    /// Like [`Self::any`], for a caller that does not retry. A broker that does not respond may only be
    /// stalled, so after a timeout all addresses are tried again, until `socket.connection.setup.timeout.ms`
    /// has passed. If all connections are refused, it fails at once.
    pub(crate) async fn connect(&self) -> Result<(), Error> {
        let limit = self.config.connection_setup_timeout;
        // A round over all addresses that fails faster than this had no timeout, so all were refused.
        let shortest_timeout = ATTEMPT_TIMEOUT.min(self.config.request_timeout);

        let started_at = Instant::now();
        let mut round_started_at = started_at;
        let mut result = self.any().await;
        while result.as_ref().is_err_and(Error::is_retriable)
            && round_started_at.elapsed() >= shortest_timeout
        {
            round_started_at = Instant::now();
            let Some(left) = limit.checked_sub(started_at.elapsed()) else { break };
            let Ok(next) = tokio::time::timeout(left, self.any()).await else { break };
            result = next;
        }
        result.map(drop)
    }

    /// Like [`Self::any`], but skips the addresses to which `tried` has an open connection.
    async fn any_except(&self, tried: &[Arc<Connection>]) -> Result<Arc<Connection>, Error> {
        let is_untried =
            |address: &Address| tried.iter().all(|open| open.is_closed() || open.address() != address);

        // First try the known brokers, beginning with those that are connected.
        let view = self.view();
        let (connected, others): (Vec<&Broker>, Vec<&Broker>) = view
            .brokers
            .values()
            .filter(|broker| is_untried(&broker.address))
            .partition(|broker| self.pool.has_broker(broker.id));
        let mut attempts = Vec::new();
        for broker in shuffled(connected).into_iter().chain(shuffled(others)) {
            if !self.pool.has_broker(broker.id) {
                // Get the OAuth token first, so that a slow token endpoint, which has its own timeouts, does
                // not use up the broker's attempt timeout.
                self.pool.await_token().await;
            }
            match with_attempt_timeout(self.pool.broker(broker.id, &broker.address, Lane::Control)).await {
                Ok(connection) => return Ok(connection),
                Err(reason) => attempts.push((broker.address.clone(), reason)),
            }

            // The pool goes on connecting after a timeout, so a slow broker may be connected by now.
            let has_connected = |slow: &&Broker| is_untried(&slow.address) && self.pool.has_broker(slow.id);
            if let Some(slow) = view.brokers.values().find(has_connected)
                && let Ok(connection) =
                    with_attempt_timeout(self.pool.broker(slow.id, &slow.address, Lane::Control)).await
            {
                return Ok(connection);
            }
        }

        // Then try the bootstrap servers in the same way.
        let (connected, others): (Vec<&Address>, Vec<&Address>) =
            self.config.bootstrap_servers.iter().partition(|address| self.pool.has_bootstrap(address));
        if connected.is_empty() {
            Connector::await_names(&self.config.bootstrap_servers, self.config.connection_setup_timeout)
                .await;
        }
        for address in connected.into_iter().chain(others).filter(|address| is_untried(address)) {
            if !self.pool.has_bootstrap(address) {
                self.pool.await_token().await;
            }
            match with_attempt_timeout(self.pool.bootstrap(address)).await {
                Ok(connection) => return Ok(connection),
                Err(reason) => attempts.push((address.clone(), reason)),
            }

            let has_connected = |slow: &&Address| is_untried(slow) && self.pool.has_bootstrap(slow);
            if let Some(slow) = self.config.bootstrap_servers.iter().find(has_connected)
                && let Ok(connection) = with_attempt_timeout(self.pool.bootstrap(slow)).await
            {
                return Ok(connection);
            }
        }
        Err(no_connection(attempts))
    }
}

/// Fails all later lookups when the refresh task ends, as it does when its runtime shuts down.
struct RefreshTaskGuard(Arc<MetadataCache>);

impl Drop for RefreshTaskGuard {
    fn drop(&mut self) {
        self.0.state.send_modify(|state| state.error = Some(Error::Closed));
    }
}

/// Whether a topic's error is permanent: as in the Java client, an invalid name or an authorization failure.
pub(crate) fn is_topic_refused(error: &Error) -> bool {
    matches!(error.kafka_code(), Some(ErrorCode::InvalidTopicException | ErrorCode::TopicAuthorizationFailed))
}

/// Whether to stop waiting for a topic because of `error`. An authorization failure counts only if it comes
/// from a refresh during this wait (`is_fresh`), because the permission may have been granted since an
/// earlier refresh.
fn is_final(error: &Error, is_fresh: bool) -> bool {
    let is_invalid_name = error.kafka_code() == Some(ErrorCode::InvalidTopicException);
    is_invalid_name || (is_fresh && is_topic_refused(error))
}

/// Waits up to `ATTEMPT_TIMEOUT` for a connection. `Err(None)` means a timeout, after which the pool keeps
/// connecting in the background.
async fn with_attempt_timeout(
    connecting: impl Future<Output = Result<Arc<Connection>, Error>>,
) -> Result<Arc<Connection>, Option<Error>> {
    tokio::time::timeout(ATTEMPT_TIMEOUT, connecting).await.map_err(|_| None)?.map_err(Some)
}

/// Combines the failures of all addresses. An authentication failure wins, since retries cannot fix it.
fn no_connection(failures: Vec<(Address, Option<Error>)>) -> Error {
    let mut attempts = Vec::new();
    for (address, failure) in failures {
        let reason = match failure {
            Some(error @ Error::Authentication { .. }) => return error,
            Some(Error::Unreachable { attempts: failed }) => {
                attempts.extend(failed);
                continue;
            }
            Some(error) => error.to_string(),
            None => match Resolver::system().problem(&address.host) {
                Some(problem) => problem.to_string(),
                None => format!("no answer within {} ms", ATTEMPT_TIMEOUT.as_millis()),
            },
        };
        attempts.push(ConnectAttempt { address, cause: ConnectFailure::Network, reason });
    }
    Error::Unreachable { attempts }
}

fn shuffled<T>(mut list: Vec<T>) -> Vec<T> {
    fastrand::shuffle(&mut list);
    list
}
