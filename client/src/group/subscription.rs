//! Resolves a subscription to topic names and keeps them current.
//!
//! The [`Resolver`] runs on the membership task, and the rebalance protocol watches the names that it
//! publishes. A filter is evaluated here under both protocols, so the coordinator sees only names.

use std::collections::BTreeSet;
use std::sync::Arc;

use minikafka_model::ErrorCode;
use tokio::time::{sleep, timeout};

use crate::config::ConfigError;
use crate::error::Error;
use crate::metadata::{ClusterView, Interest, METADATA_PROPAGATION};
use crate::shared::{Shared, known_topic};
use crate::watch;

pub(super) type Topics = BTreeSet<String>;
type Filter = dyn Fn(&str) -> bool + Send + Sync;

/// The topics that the application wants to read: a fixed set, or all whose names pass a filter.
#[derive(Clone)]
pub(super) enum Subscription {
    Names(Topics),
    Filter(Arc<Filter>),
}

impl Subscription {
    pub(super) fn named(topics: impl IntoIterator<Item = impl Into<String>>) -> Result<Subscription, Error> {
        let topics: Topics = topics.into_iter().map(Into::into).collect();
        if topics.is_empty() {
            return Err(ConfigError::Conflict("a subscription needs at least one topic".to_owned()).into());
        }
        Ok(Subscription::Names(topics))
    }
}

/// Turns the current [`Subscription`] into topic names.
pub(super) struct Resolver<'a> {
    pub(super) shared: &'a Shared,
    /// Where the names are published.
    pub(super) topics: &'a watch::Sender<Topics>,
    /// Passes an error to the application.
    pub(super) report: &'a (dyn Fn(Error) + Sync),
}

impl Resolver<'_> {
    /// Publishes the topic names whenever they change. Returns only if a topic can never be read.
    pub(super) async fn run(&self, subscription: &watch::Sender<Subscription>) -> Error {
        let mut changes = subscription.subscribe();
        loop {
            let current = changes.borrow_and_update().clone();
            let follow = async {
                match &current {
                    Subscription::Names(names) => self.follow_names(names).await,
                    Subscription::Filter(filter) => self.follow_filter(&**filter).await,
                }
            };
            select! {
                error = follow => return error,
                _ = changes.changed() => {}
            }
        }
    }

    /// Publishes the names, and keeps checking their metadata. A missing topic is waited for, and an
    /// authorization failure is reported. Returns only if a topic can never be read, as with an invalid name.
    async fn follow_names(&self, names: &Topics) -> Error {
        let cache = &self.shared.metadata_cache;
        names.iter().for_each(|name| cache.track(name, Interest::Read));

        // Wait briefly for the topics' metadata before publishing the names, which makes the member join.
        // The request may auto-create a missing topic, which after the join would cause a second rebalance.
        let mut updates = cache.subscribe();
        let described =
            updates.wait_for(|state| names.iter().all(|name| state.view.topics.contains_key(name)));
        let _ = timeout(METADATA_PROPAGATION, described).await;

        loop {
            let view = cache.view();
            for problem in names.iter().filter_map(|name| known_topic(&view, name).err()) {
                cache.refresh();
                match problem {
                    Some(error) if error.ends_membership() => return error,
                    Some(error) if error.kafka_code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                        (self.report)(error);
                    }
                    _ => {}
                }
            }

            self.publish(names, Interest::Read);
            sleep(METADATA_PROPAGATION).await;
        }
    }

    /// Lists all topics, and publishes those that match. It repeats that after `metadata.max.age.ms`, or
    /// after a second if nothing matches or the request fails.
    async fn follow_filter(&self, filter: &Filter) -> ! {
        let config = &self.shared.config;
        loop {
            let mut pause = METADATA_PROPAGATION;
            match self.shared.metadata_cache.metadata(None, false).await {
                Ok(response) => {
                    let all = ClusterView::from_wire(&response).topics.into_values();
                    let matching = all.filter(|topic| !topic.is_internal && filter(&topic.name));
                    let names: Topics = matching.map(|topic| topic.name).collect();
                    // `Lookup` never creates a topic, so it does not bring back one that has just been
                    // deleted.
                    self.publish(&names, Interest::Lookup);
                    if !names.is_empty() {
                        pause = config.metadata_max_age.max(config.retry_backoff);
                    }
                }
                Err(error) if error.is_retriable() => {}
                Err(error) => (self.report)(error),
            }
            sleep(pause).await;
        }
    }

    /// Keeps the topics in the metadata cache, and publishes their names. The rebalance protocol is notified
    /// only if the names have changed, because each notification causes a rebalance.
    fn publish(&self, names: &Topics, interest: Interest) {
        names.iter().for_each(|name| self.shared.metadata_cache.track(name, interest));
        self.topics.send_if_modified(|current| {
            let previous = std::mem::replace(current, names.clone());
            previous != *names
        });
    }
}
