//! Checks topics against `require.min.insync.replicas`, a client-side lower bound on their minimum ISR.
//!
//! Every Produce request carries the producer's `acks` (`worker.rs`), and a record counts as delivered only
//! when the leader has responded, unless `acks=0`. With `acks=all`, the leader rejects the write while its
//! ISR is smaller than the topic's `min.insync.replicas`.
//!
//! A topic whose minimum is 1 can thus acknowledge a record that only its leader has. The producer looks each
//! topic's minimum up (`durability.rs`), and logs a warning in that case. With
//! `require.min.insync.replicas=2`, it refuses the record instead, before sending it. A record is accepted
//! only if the lookup is at most `metadata.max.age.ms` old.
//!
//! A topic can be reconfigured or recreated while its records are in the buffer, so the sender checks again
//! before each request. If the topic has a new id, its batches wait for a lookup of the new topic. If its
//! effective minimum is now below the required one, they fail.
//!
//! A lookup is outdated as soon as someone lowers the minimum. So each request also carries the requirement,
//! and a minikafka leader enforces it (`core/replication/src/required_isr.rs`). Other brokers skip that field.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::time::{Instant, timeout_at};

use super::durability::{Durability, Lookups, MIN_LIFETIME, TopicEntry, fewest_replicas};
use super::enqueue_error::EnqueueError;
use super::failure::GaveUp;
use super::state::ProducerState;
use crate::error::Error;
use crate::metadata::{ClusterView, Interest, TopicView};

/// Whether a new record may be buffered under `require.min.insync.replicas`.
enum RecordCheck {
    Accepted,
    Refused(EnqueueError),
    /// No lookup is recent enough to decide, so a new one is needed. `refusal` is the error with which an
    /// older lookup would refuse the record, if any.
    Outdated {
        refusal: Option<EnqueueError>,
    },
}

/// What becomes of a topic's queued batches.
enum BatchCheck {
    /// The topic has passed the check, so they may be sent.
    Send,
    /// They stay queued until a new lookup has completed.
    AwaitLookup,
    /// They fail, because the topic's effective minimum is below the required one.
    TooWeak(GaveUp),
    /// They fail, because the lookup has failed permanently.
    LookupRefused(Error),
}

impl ProducerState {
    /// Returns a topic's lookups, and starts them on first use.
    pub(super) fn track_min_isr(self: &Arc<Self>, topic: &str) -> Arc<TopicEntry> {
        let (entry, is_new) = self.durability_cache.entry(topic);
        if is_new {
            let state = self.clone();
            let topic = topic.to_owned();
            let entry = entry.clone();
            self.runtime.spawn(self.stopped.clone().run_until_cancelled_owned(async move {
                let lookups = state.durability_cache.maintain(&topic, &entry, |value| {
                    if let Some((durability, requested)) = value {
                        state.record_min_isr(&topic, durability, requested);
                    }
                    // Batches may wait for this result.
                    state.wake.notify_one();
                });
                entry.forgotten.run_until_cancelled(lookups).await;
            }));
        }
        entry
    }

    /// Keeps the value for error messages, and warns if acks=all guarantees no more than acks=1.
    fn record_min_isr(&self, topic: &str, durability: Durability, requested: Instant) {
        let previous = self.accumulator().min_isr.insert(topic.into(), (durability.effective(), requested));

        let has_changed = previous.is_none_or(|(min_isr, _)| min_isr != durability.effective());
        let followers_are_optional = durability.effective() == 1 && durability.replicas > 1;
        if has_changed && followers_are_optional && self.shared.config.require_min_insync_replicas.is_none() {
            tracing::warn!(
                "topic {topic} has min.insync.replicas=1: acks=all may succeed with the leader as the only copy"
            );
        }
    }

    /// Fails the queued batches of topics that do not meet `require.min.insync.replicas`, and tells the
    /// accumulator which topics do. The accumulator's next plan must use the same `view`, so that it sends to
    /// the topic ids that were checked.
    pub(super) fn check_batches(self: &Arc<Self>, view: &ClusterView) {
        let Some(required) = self.shared.config.require_min_insync_replicas else { return };
        let busy = self.accumulator().busy_topics();
        let mut passed = BTreeSet::new();
        for name in busy {
            let Some(topic) = view.topic(&name) else { continue };
            let (why, cause) = match self.check_topic_batches(topic, required) {
                BatchCheck::Send => {
                    passed.insert(name);
                    continue;
                }
                BatchCheck::AwaitLookup => continue,
                BatchCheck::TooWeak(why) => (why, None),
                BatchCheck::LookupRefused(error) => (GaveUp::Refused, Some(error)),
            };

            let released = self.accumulator().fail_queued(Some(&name), &why, cause.as_ref(), view);
            self.release(released);
            self.resolved.notify_waiters();
        }
        self.accumulator().strong_topics = Some(passed);
    }

    /// Decides whether a topic's queued batches are sent, wait or fail. The newest lookup is used whatever
    /// its age, because the records were already checked against a recent lookup when they were accepted.
    fn check_topic_batches(self: &Arc<Self>, topic: &TopicView, required: u16) -> BatchCheck {
        let entry = self.track_min_isr(&topic.name);
        let lookups = entry.lookups.borrow();
        match (lookups.value_for(topic), &lookups.failure) {
            (Some(durability @ Durability { configured, replicas, .. }), _)
                if durability.effective() < required =>
            {
                BatchCheck::TooWeak(GaveUp::PromiseTooWeak { configured, replicas, required })
            }
            // The metadata may show a reassignment to fewer replicas before a lookup does.
            (Some(_), _) if fewest_replicas(topic) >= required => BatchCheck::Send,
            (_, Some((error, _))) if error.is_permanent() => BatchCheck::LookupRefused(error.clone()),
            _ => {
                entry.wanted.notify_waiters();
                BatchCheck::AwaitLookup
            }
        }
    }

    /// Checks a topic against `require.min.insync.replicas` without waiting. If no lookup is recent enough,
    /// it fails, and starts the lookup that a later call needs.
    pub(super) fn check_min_isr(self: &Arc<Self>, topic: &TopicView) -> Result<(), EnqueueError> {
        let Some(required) = self.shared.config.require_min_insync_replicas else { return Ok(()) };
        let entry = self.track_min_isr(&topic.name);
        match self.check_record(&entry, &entry.lookups.borrow(), topic, required, Instant::now()) {
            RecordCheck::Accepted => Ok(()),
            RecordCheck::Refused(error) | RecordCheck::Outdated { refusal: Some(error) } => Err(error),
            RecordCheck::Outdated { refusal: None } => {
                Err(EnqueueError::NotKnownYet { topic: topic.name.clone() })
            }
        }
    }

    /// Like [`Self::check_min_isr`], but waits until `deadline` for a lookup that is recent enough to decide.
    pub(super) async fn await_min_isr(
        self: &Arc<Self>,
        topic: &TopicView,
        deadline: Instant,
    ) -> Result<(), EnqueueError> {
        let Some(required) = self.shared.config.require_min_insync_replicas else { return Ok(()) };
        let called_at = Instant::now();
        let entry = self.track_min_isr(&topic.name);
        let mut lookups = entry.lookups.subscribe();
        loop {
            // The topic may be recreated meanwhile.
            let view = self.shared.metadata_cache.view();
            let topic = view.topic(&topic.name).unwrap_or(topic);
            let refusal =
                match self.check_record(&entry, &lookups.borrow_and_update(), topic, required, called_at) {
                    RecordCheck::Accepted => return Ok(()),
                    RecordCheck::Refused(error) => return Err(error),
                    RecordCheck::Outdated { refusal } => refusal,
                };

            if timeout_at(deadline, lookups.changed()).await.is_err() {
                let error = Error::TimedOut {
                    what: format!("fetching min.insync.replicas of topic {}", topic.name),
                    after: self.shared.config.max_block,
                    last: lookups.borrow().failure.clone().map(|(error, _)| Box::new(error)),
                };
                return Err(refusal.unwrap_or(EnqueueError::Metadata { topic: topic.name.clone(), error }));
            }
        }
    }

    /// Checks a record whose `send` was called at `called_at`, and requests a new lookup if one is due.
    fn check_record(
        &self,
        entry: &TopicEntry,
        lookups: &Lookups,
        topic: &TopicView,
        required: u16,
        called_at: Instant,
    ) -> RecordCheck {
        let config = &self.shared.config;
        let lifetime = config.metadata_max_age.max(MIN_LIFETIME);
        let value_within = |max_age| lookups.value_at(called_at, max_age, topic);

        let verdict = match (value_within(lifetime), &lookups.failure) {
            (Some(durability), failure) if durability.effective() >= required => {
                // Renew the value after half of its lifetime, so that later writes need not wait.
                if failure.is_none() && value_within(lifetime / 2).is_none() {
                    entry.wanted.notify_waiters();
                }
                RecordCheck::Accepted
            }
            (_, Some((error, requested))) if error.is_permanent() => {
                let refusal = EnqueueError::Metadata { topic: topic.name.clone(), error: error.clone() };
                let is_recent = *requested + config.retry_backoff_max >= called_at;
                RecordCheck::of_refusal(refusal, is_recent)
            }
            (Some(durability @ Durability { configured, replicas, .. }), _) => {
                let effective = durability.effective();
                let refusal = EnqueueError::PromiseTooWeak {
                    topic: topic.name.clone(),
                    effective,
                    configured,
                    replicas,
                    required,
                };
                // Someone may have added replicas to repair the topic, which only newer metadata shows.
                self.shared.metadata_cache.refresh();
                RecordCheck::of_refusal(refusal, value_within(config.retry_backoff).is_some())
            }
            (None, _) => RecordCheck::Outdated { refusal: None },
        };

        if !matches!(verdict, RecordCheck::Accepted) {
            // Appending a record normally marks its topic as in use. This record is not appended, so mark the
            // topic here, or its metadata and lookups could be dropped as idle.
            self.shared.metadata_cache.track(&topic.name, Interest::KeepWriting);
        }
        if let RecordCheck::Outdated { .. } = verdict {
            entry.wanted.notify_waiters();
        }
        verdict
    }
}

impl RecordCheck {
    /// Makes a refusal final only if it comes from a lookup that `is_recent`, meaning at most one retry
    /// backoff old. An older refusal needs a new lookup, because an operator may have fixed its cause since.
    fn of_refusal(refusal: EnqueueError, is_recent: bool) -> RecordCheck {
        if is_recent {
            RecordCheck::Refused(refusal)
        } else {
            RecordCheck::Outdated { refusal: Some(refusal) }
        }
    }
}
