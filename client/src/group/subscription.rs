//! Resolves a subscription to topic names and keeps them current.

use std::collections::BTreeSet;

use minikafka_model::ErrorCode;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::error::Error;
use crate::metadata::{ClusterView, Interest, METADATA_PROPAGATION};
use crate::shared::{Shared, known_topic};

pub(super) type Topics = BTreeSet<String>;

pub(super) enum Subscription {
    Names(Topics),
    Filter(Box<dyn Fn(&str) -> bool + Send + Sync>),
}

impl Subscription {
    /// Publishes the topic names whenever they change. Returns only if a topic can never be read.
    pub(super) async fn resolve(&self, shared: &Shared, topics: &watch::Sender<Topics>) -> Error {
        let (cache, config) = (&shared.metadata_cache, &shared.config);
        let publish = |names: &Topics, interest| {
            names.iter().for_each(|name| cache.track(name, interest));
            topics.send_if_modified(|current| std::mem::replace(current, names.clone()) != *names);
        };
        match self {
            Subscription::Names(names) => {
                names.iter().for_each(|name| cache.track(name, Interest::Read));
                let mut updates = cache.subscribe();
                // Joining after the first response avoids a second rebalance for an auto-created topic.
                let _ = tokio::time::timeout(
                    METADATA_PROPAGATION,
                    updates.wait_for(|state| names.iter().all(|name| state.view.topics.contains_key(name))),
                )
                .await;
                loop {
                    let view = cache.view();
                    for name in names {
                        match known_topic(&view, name) {
                            Ok(_) => {}
                            Err(Some(error)) if is_permanent(&error) => return error,
                            Err(_) => cache.refresh(),
                        }
                    }
                    publish(names, Interest::Read);
                    sleep(METADATA_PROPAGATION).await;
                }
            }
            Subscription::Filter(filter) => loop {
                let mut pause = METADATA_PROPAGATION;
                if let Ok(response) = cache.metadata(None, false).await {
                    let all = ClusterView::from_wire(&response).topics.into_values();
                    let names: Topics = all
                        .filter(|topic| !topic.is_internal && filter(&topic.name))
                        .map(|topic| topic.name)
                        .collect();
                    publish(&names, Interest::Lookup);
                    if !names.is_empty() {
                        pause = config.metadata_max_age.max(config.retry_backoff);
                    }
                }
                sleep(pause).await;
            },
        }
    }
}

fn is_permanent(error: &Error) -> bool {
    matches!(error.kafka_code(), Some(ErrorCode::InvalidTopicException | ErrorCode::TopicAuthorizationFailed))
}
