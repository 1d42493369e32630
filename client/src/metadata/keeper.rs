//! Keeps the picture of the cluster fresh: after an error, on demand, and when it has grown old.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_wire::metadata::{MetadataRequest, MetadataResponse, RequestTopic};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::view::{Broker, ClusterView, LeaderHint};
use crate::backoff::Backoff;
use crate::config::{Address, ClientConfig};
use crate::connection::{Connection, Lane, Pool};
use crate::error::{BrokerError, Error};

/// How long one broker may take to answer while others could be asked: a paused process takes connections, but never answers.
const PATIENCE: Duration = Duration::from_secs(3);

/// What is known, and how the last try to know more went.
#[derive(Debug, Clone, Default)]
pub(crate) struct Known {
    /// The newest picture.
    pub(crate) view: Arc<ClusterView>,
    /// Tries so far.
    pub(crate) tries: u64,
    /// Why the last try failed, if it did.
    pub(crate) error: Option<Error>,
}

/// Why a topic is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interest {
    /// Somebody wants to know about it; it is never created for that.
    Look,
    /// Somebody reads it; it is created if it was not there when he began (`allow.auto.create.topics`).
    Read,
    /// Somebody writes to it: it is created whenever it is not there.
    Write,
}

/// The handle shared by everything that reads metadata.
pub(crate) struct Keeper {
    config: Arc<ClientConfig>,
    pool: Arc<Pool>,
    /// The topics to ask for; true: to be created if it does not exist.
    topics: Mutex<BTreeMap<String, bool>>,
    wanted: Notify,
    known: watch::Sender<Known>,
}

impl Keeper {
    pub(crate) fn new(config: Arc<ClientConfig>, pool: Arc<Pool>) -> Arc<Keeper> {
        Arc::new(Keeper {
            config,
            pool,
            topics: Mutex::default(),
            wanted: Notify::new(),
            known: watch::Sender::new(Known::default()),
        })
    }

    /// The newest picture.
    pub(crate) fn view(&self) -> Arc<ClusterView> {
        self.known.borrow().view.clone()
    }

    /// Hears of every new picture and every failed try.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Known> {
        self.known.subscribe()
    }

    /// Asks for a fresh picture soon (no more often than the backoff allows).
    pub(crate) fn refresh(&self) {
        self.wanted.notify_one();
    }

    /// From now on this topic is asked for.
    pub(crate) fn want(&self, topic: &str, interest: Interest) {
        let mut topics = self.topics();
        match topics.get_mut(topic) {
            Some(create) => *create |= interest == Interest::Write,
            None => {
                topics.insert(topic.to_owned(), interest != Interest::Look);
                drop(topics);
                self.refresh();
            }
        }
    }

    /// These topics are gone: asking for them could create them anew.
    pub(crate) fn forget<'a>(&self, gone: impl IntoIterator<Item = &'a str>) {
        let mut topics = self.topics();
        for topic in gone {
            topics.remove(topic);
        }
        drop(topics);
        self.known.send_modify(|known| self.keep_wanted(Arc::make_mut(&mut known.view)));
    }

    /// What nobody asks for any more would stay as it was for ever, and a topic made anew has another id.
    fn keep_wanted(&self, view: &mut ClusterView) {
        let wanted = self.topics();
        view.topics.retain(|name, _| wanted.contains_key(name));
    }

    fn topics(&self) -> MutexGuard<'_, BTreeMap<String, bool>> {
        self.topics.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes leaders named in an answer.
    pub(crate) fn hint(&self, hints: &[LeaderHint]) {
        self.known.send_if_modified(|known| match known.view.hinted(hints) {
            Some(view) => {
                known.view = Arc::new(view);
                true
            }
            None => false,
        });
    }

    /// Waits until `found` finds in the picture what it looks for, asking for fresh ones as long as it does not and may still do.
    pub(crate) async fn find<T>(
        &self,
        what: impl Fn() -> String,
        within: Duration,
        mut found: impl FnMut(&ClusterView) -> Result<T, Option<Error>>,
    ) -> Result<T, Error> {
        let mut known = self.subscribe();
        let deadline = Instant::now() + within;
        let tries = known.borrow().tries;
        let mut last: Option<Error>;
        loop {
            {
                let known = known.borrow_and_update();
                match found(&known.view) {
                    Ok(value) => return Ok(value),
                    Err(Some(why)) if is_final(&why, known.error.is_none() && known.tries > tries) => {
                        return Err(why);
                    }
                    Err(why) => last = known.error.clone().or(why),
                }
            }
            self.refresh();
            match tokio::time::timeout_at(deadline, known.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(Error::Closed),
                Err(_) => {
                    return Err(Error::TimedOut { what: what(), after: within, last: last.map(Box::new) });
                }
            }
        }
    }

    /// The task: runs until the client is closed.
    pub(crate) async fn keep(self: Arc<Keeper>, stop: CancellationToken) {
        tokio::select! {
            () = stop.cancelled() => {}
            () = self.keep_for_ever() => {}
        }
    }

    async fn keep_for_ever(&self) {
        let backoff = Backoff::new(self.config.retry_backoff, self.config.retry_backoff_max);
        let mut failures = 0;
        loop {
            let old = tokio::time::sleep(self.config.metadata_max_age);
            tokio::select! { () = self.wanted.notified() => {}, () = old => {} }
            let result = self.ask().await;
            let pause = backoff.pause(failures);
            failures = if result.is_err() { failures.saturating_add(1) } else { 0 };
            self.known.send_modify(|known| {
                known.tries += 1;
                match result {
                    Ok(newer) => {
                        let mut view = known.view.updated_by(newer);
                        // One may have been deleted while the question was under way.
                        self.keep_wanted(&mut view);
                        known.view = Arc::new(view);
                        known.error = None;
                    }
                    Err(error) => {
                        tracing::debug!("metadata: {error}");
                        known.error = Some(error);
                        // Whatever was asked for is still wanted.
                        self.refresh();
                    }
                }
            });
            tokio::time::sleep(pause).await;
        }
    }

    async fn ask(&self) -> Result<ClusterView, Error> {
        let topics: Vec<String> = self.topics().keys().cloned().collect();
        let answer = self.metadata(Some(topics), false).await?;
        let view = ClusterView::from_wire(&answer);
        let missing = |name: &String| {
            view.topics.get(name).is_some_and(|it| it.error == Some(ErrorCode::UnknownTopicOrPartition))
        };
        let mut to_create = Vec::new();
        for (name, create) in self.topics().iter_mut() {
            if *create && missing(name) {
                to_create.push(name.clone());
            } else if view.topic(name).is_some() {
                // Whoever deletes it from now on wants it to be gone.
                *create = false;
            }
        }
        if to_create.is_empty() || !self.config.allow_auto_create_topics {
            return Ok(view);
        }
        let created = self.metadata(Some(to_create), true).await?;
        Ok(view.updated_by(ClusterView::from_wire(&created)))
    }

    /// One Metadata request to whichever broker answers; `None` asks for all topics.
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
        let connection = self.any().await?;
        let answer = connection.call(&request, self.config.request_timeout.min(PATIENCE)).await?;
        BrokerError::check(answer.error_code, None).map_err(|error| Error::broker("metadata", error))?;
        Ok(answer)
    }

    /// A connection to any broker: to a known one, else to a bootstrap server, and among either to one that is connected already.
    pub(crate) async fn any(&self) -> Result<Arc<Connection>, Error> {
        let view = self.view();
        let (connected, others): (Vec<&Broker>, Vec<&Broker>) =
            view.brokers.values().partition(|broker| self.pool.has_broker(broker.id));
        let mut attempts = Vec::new();
        for broker in shuffled(connected).into_iter().chain(shuffled(others)) {
            match patiently(self.pool.broker(broker.id, &broker.address, Lane::Control)).await {
                Ok(connection) => return Ok(connection),
                Err(reason) => attempts.push((broker.address.clone(), reason)),
            }
        }
        let (connected, others): (Vec<&Address>, Vec<&Address>) =
            self.config.bootstrap_servers.iter().partition(|address| self.pool.has_bootstrap(address));
        for address in connected.into_iter().chain(others) {
            match patiently(self.pool.bootstrap(address)).await {
                Ok(connection) => return Ok(connection),
                Err(reason) => attempts.push((address.clone(), reason)),
            }
        }
        Err(Error::Unreachable { attempts })
    }
}

/// Whether patience cannot help, as the Java client has it: no topic can have this name, or a fresh answer says that this client may not
/// see it. All other trouble with a topic may pass.
fn is_final(why: &Error, is_fresh: bool) -> bool {
    match why.kafka_code() {
        Some(ErrorCode::InvalidTopicException) => true,
        Some(ErrorCode::TopicAuthorizationFailed) => is_fresh,
        _ => false,
    }
}

/// Waits no longer for one broker than another may be asked instead; the error is the reason alone.
async fn patiently(
    connecting: impl Future<Output = Result<Arc<Connection>, Error>>,
) -> Result<Arc<Connection>, String> {
    match tokio::time::timeout(PATIENCE, connecting).await {
        Ok(Ok(connection)) => Ok(connection),
        Ok(Err(Error::Unreachable { mut attempts })) if attempts.len() == 1 => Err(attempts.remove(0).1),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no answer within {} ms", PATIENCE.as_millis())),
    }
}

fn shuffled<T>(mut list: Vec<T>) -> Vec<T> {
    fastrand::shuffle(&mut list);
    list
}
