//! The public share consumer. It fetches from every leader at once, and delivers one response per poll.
//!
//! The consumer has a share session with each leader. A session is *idle* while the application works on its
//! records and decides their acknowledgements. The next poll starts a fetch on the session, which also sends
//! those acknowledgements.
//!
//! The broker counts each time that it hands out a record, and archives the record at the group's delivery
//! limit. An application may exit at an error, which would waste a delivery of every record that it has not
//! seen. So a fetch error that no retry resolves is normally *deferred* until all acquired records have been
//! returned.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use minikafka_model::{BrokerId, ErrorCode, PartitionIndex, Uuid};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::fetches::{Fetches, Finished};
use super::heartbeat::{Assignment, Member};
use super::session::{AcknowledgeType, Afterwards, Key, Link, Session, ShareRecord};
use crate::coordinator::{Coordinator, Partitions};
use crate::deadline::{CLOSE_TIMEOUT, within};
use crate::error::Error;
use crate::group::random_id;
use crate::metadata::Interest;
use crate::shared::Shared;
use crate::watch;

/// The Java client's default of `max.poll.records`.
const DEFAULT_MAX_RECORDS: i32 = 500;
/// How much longer than `fetch.max.wait.ms` a deferred error waits for the fetches in flight. No records are
/// acquired meanwhile, so without this limit a hung broker would stall all partitions until its request times
/// out.
const LATE_FETCH_GRACE: Duration = Duration::from_secs(5);

/// Configures a [`ShareConsumer`].
pub struct ShareConsumerBuilder {
    shared: Arc<Shared>,
    max_records: i32,
}

impl fmt::Debug for ShareConsumerBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShareConsumerBuilder").field("max_records", &self.max_records).finish_non_exhaustive()
    }
}

impl ShareConsumerBuilder {
    pub(crate) fn new(shared: Arc<Shared>) -> ShareConsumerBuilder {
        ShareConsumerBuilder { shared, max_records: DEFAULT_MAX_RECORDS }
    }

    /// Sets how many records one poll acquires: 500 by default, and at least 1. A broker rounds it up to
    /// entire batches.
    #[must_use]
    pub fn max_records(self, count: u16) -> ShareConsumerBuilder {
        ShareConsumerBuilder { max_records: count.max(1).into(), ..self }
    }

    /// Joins the share group `group.id` in the background. If that fails, `poll` returns the error.
    pub fn subscribe(self, topics: impl IntoIterator<Item = impl Into<String>>) -> ShareConsumer {
        let ShareConsumerBuilder { shared, max_records } = self;
        let topics: Vec<String> = topics.into_iter().map(Into::into).collect();
        topics.iter().for_each(|topic| shared.metadata_cache.track(topic, Interest::Read));

        let id = Uuid(random_id()).to_string();
        let member =
            Arc::new(Member { coordinator: Coordinator::dedicated(&shared), id: id.clone(), topics });
        let (sender, assignment) = watch::channel(Ok(BTreeSet::new()));
        let mut heartbeats = JoinSet::new();
        let (error_sender, errors) = mpsc::channel(1);
        heartbeats.spawn(Arc::clone(&member).run(sender, error_sender));

        ShareConsumer {
            link: Arc::new(Link { lane: shared.pool.own_lane(), shared, member_id: id, max_records }),
            member,
            heartbeats,
            assignment,
            errors,
            stopped_partitions: Partitions::new(),
            deferred_errors: VecDeque::new(),
            defer_until: Instant::now(),
            has_reported_failure: false,
            idle: BTreeMap::new(),
            fetches: Fetches::default(),
            not_before: BTreeMap::new(),
        }
    }
}

/// A member of a share group. Dropping it releases its records.
///
/// ```no_run
/// # async fn example(client: minikafka_client::Client) -> Result<(), minikafka_client::Error> {
/// use minikafka_client::AcknowledgeType;
///
/// let mut consumer = client.share_consumer().subscribe(["jobs"]);
/// for job in consumer.poll().await? {
///     if job.record.value.is_none() {
///         consumer.acknowledge(&job, AcknowledgeType::Reject)?;
///     }
/// }
/// consumer.commit().await?; // accepts the others
/// consumer.close().await
/// # }
/// ```
pub struct ShareConsumer {
    link: Arc<Link>,
    member: Arc<Member>,
    /// The heartbeat task, which is aborted when this is dropped.
    heartbeats: JoinSet<()>,
    assignment: watch::Receiver<Assignment>,
    /// The heartbeat errors that do not end the membership.
    errors: mpsc::Receiver<Error>,
    /// Partitions that are no longer fetched, because they have a batch that this program cannot decompress.
    /// Each further fetch would count as a delivery of that batch's records, until the broker archives them
    /// unread.
    stopped_partitions: Partitions,
    /// Errors that are held back until the application has received all acquired records. No more records are
    /// acquired meanwhile. The module's comment gives the reason.
    deferred_errors: VecDeque<Error>,
    /// The time at which deferred errors are returned even if fetches are still in flight.
    defer_until: Instant,
    /// Whether a poll has returned an error that may recur with every fetch.
    has_reported_failure: bool,
    /// The sessions that are not in `fetches`.
    idle: BTreeMap<BrokerId, Session>,
    fetches: Fetches,
    /// The end of the backoff of each broker whose last fetch failed.
    not_before: BTreeMap<BrokerId, Instant>,
}

impl fmt::Debug for ShareConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShareConsumer").field("member_id", &self.member.id).finish_non_exhaustive()
    }
}

impl ShareConsumer {
    /// Sends the acknowledgements of the previous poll, and waits for records. Records of the previous poll
    /// that were not acknowledged are accepted. This method is cancel safe.
    ///
    /// # Errors
    /// Fails if the group cannot be joined, or a partition cannot be read for a reason that no retry
    /// resolves.
    pub async fn poll(&mut self) -> Result<Vec<ShareRecord>, Error> {
        let mut metadata = self.link.shared.metadata_cache.subscribe();
        loop {
            let has_all_leaders = self.start_fetches()?;
            if self.fetches.is_empty() {
                self.return_deferred_error()?;
            }

            if let Some(finished) = self.fetches.take_finished() {
                let records = self.receive(finished)?;
                if records.is_empty() {
                    continue;
                }
                return Ok(records);
            }

            select! {
                // A response that arrived while the application was busy comes before an overdue error.
                biased;
                Some(error) = self.errors.recv() => return Err(error),
                Some(()) = self.fetches.finish_one() => {}
                () = sleep_until(self.defer_until), if !self.deferred_errors.is_empty() => {
                    self.return_deferred_error()?;
                }
                changed = self.assignment.changed() => changed.map_err(|_| Error::Closed)?,
                _ = metadata.changed() => {}
                () = sleep(self.link.shared.config.retry_backoff), if !has_all_leaders => {
                    self.link.shared.metadata_cache.refresh();
                }
            }
        }
    }

    /// Accepts, releases or rejects a record of the last poll. The next poll or commit tells the broker.
    ///
    /// # Errors
    /// Returns `INVALID_RECORD_STATE` if the record's acknowledgement has already been sent.
    pub fn acknowledge(&mut self, record: &ShareRecord, kind: AcknowledgeType) -> Result<(), Error> {
        if self.idle.values_mut().any(|session| session.mark(record, kind)) {
            return Ok(());
        }

        let ShareRecord { record, .. } = record;
        let subject = format!("offset {} of {}-{}", record.offset, record.topic, record.partition);
        Err(Error::local(
            subject,
            ErrorCode::InvalidRecordState,
            "it is not from the last poll, or was committed",
        ))
    }

    /// Sends the acknowledgements of the last poll, accepting records that have none, and waits until these
    /// and all earlier ones are stored.
    ///
    /// # Errors
    /// Returns the first failure of an acknowledgement since the last commit. The affected records may be
    /// delivered again. `INVALID_RECORD_STATE` means that this member no longer held a record's lock.
    pub async fn commit(&mut self) -> Result<(), Error> {
        let limit = self.link.shared.config.default_api_timeout;
        within("sending the acknowledgements", limit, self.flush(Afterwards::Continue)).await?
    }

    /// Commits the explicit acknowledgements, releases all other records and leaves the group, within 30 s.
    ///
    /// # Errors
    /// Fails as [`ShareConsumer::commit`] does. Even if the acknowledgements are stored, it returns a fetch
    /// error that no poll has returned yet, such as an unreadable batch.
    pub async fn close(self) -> Result<(), Error> {
        self.close_within(CLOSE_TIMEOUT).await
    }

    /// Like [`ShareConsumer::close`], with another time limit.
    ///
    /// # Errors
    /// As for [`ShareConsumer::close`].
    pub async fn close_within(mut self, limit: Duration) -> Result<(), Error> {
        // With a limit of 30 s, the acknowledgements get 24 s and leaving the group gets 5 s.
        let result =
            within("sending the last acknowledgements", limit / 5 * 4, self.flush(Afterwards::Close)).await;
        self.heartbeats.shutdown().await;
        self.member.leave(limit / 6).await;
        result??;

        // Return an error that is still deferred. Each run of the application uses up a delivery of an
        // unreadable batch, so even a run that ends after one poll must see the error.
        self.return_deferred_error()
    }

    /// Sends the acknowledgements of the idle sessions, and waits for those that went out with a fetch. If
    /// both fail, the fetch's error is returned, because its acknowledgements are older.
    async fn flush(&mut self, afterwards: Afterwards) -> Result<(), Error> {
        let sessions_with_records = self.idle.values_mut().filter(|session| session.holds_records());
        let sent = join_all(sessions_with_records.map(|session| session.acknowledge(afterwards))).await;

        self.fetches.wait_for_acknowledgements().await?;
        sent.into_iter().collect()
    }

    /// Starts a fetch on every session that has none. Returns whether all partitions have a known leader.
    fn start_fetches(&mut self) -> Result<bool, Error> {
        let view = self.link.shared.metadata_cache.view();
        let assignment = self.assignment.borrow_and_update().clone()?;
        let to_acquire = if self.deferred_errors.is_empty() { assignment } else { BTreeSet::new() };
        let names: BTreeMap<Uuid, &str> =
            view.topics.values().filter_map(|topic| Some((topic.id?.0, &*topic.name))).collect();

        let mut wanted: BTreeMap<BrokerId, BTreeSet<Key>> = BTreeMap::new();
        let mut has_all_leaders = true;
        for (topic_id, index) in to_acquire {
            let name = names.get(&topic_id);
            if name.is_some_and(|name| self.is_stopped(name, index)) {
                continue;
            }
            if let Some(leader) = name.and_then(|name| view.leader(name, PartitionIndex(index))) {
                wanted.entry(leader.id).or_default().insert((topic_id, index));
            } else {
                has_all_leaders = false;
            }
        }

        // A session without wanted partitions gets one more fetch, which acknowledges its records and removes
        // its partitions.
        for session in self.idle.values().filter(|session| !session.is_unused()) {
            wanted.entry(session.broker).or_default();
        }

        wanted.retain(|broker, _| !self.fetches.is_busy(*broker));
        for (broker, partitions) in wanted {
            let session =
                self.idle.remove(&broker).unwrap_or_else(|| Session::new(Arc::clone(&self.link), broker));
            self.fetches.start(session, partitions, self.not_before.remove(&broker));
        }
        Ok(has_all_leaders)
    }

    fn is_stopped(&self, topic: &str, partition: i32) -> bool {
        self.stopped_partitions.iter().any(|(name, index)| *index == partition && name == topic)
    }

    /// Decodes a response, and makes its session idle. Returns its records, which may be none, or an error
    /// that a retry will not resolve.
    fn receive(&mut self, finished: Finished) -> Result<Vec<ShareRecord>, Error> {
        let Finished { mut session, acquired } = finished;
        let (records, errors) = match acquired {
            Ok(acquired) => session.hold(acquired),
            Err(error) => (Vec::new(), vec![error]),
        };
        let broker = session.broker;
        self.idle.insert(broker, session);

        let mut other_error = None;
        for error in errors {
            match &error {
                Error::UnsupportedBatch { topic, partition, .. } => {
                    self.stopped_partitions.insert((topic.clone(), *partition));
                    self.defer_error(error);
                }
                // Defer the error instead of dropping it. The unreadable batch may arrive together with
                // readable records every time, until the broker archives it, and would then never be
                // reported.
                Error::Corrupt { .. } | Error::UnsupportedFormat { .. } if !records.is_empty() => {
                    self.defer_error(error);
                }
                _ => {
                    other_error.get_or_insert(error);
                }
            }
        }
        let Some(error) = other_error else { return Ok(records) };

        self.link.shared.metadata_cache.refresh();
        if records.is_empty() {
            self.not_before.insert(broker, Instant::now() + self.link.shared.config.retry_backoff);
        }

        // The records must reach the application, or the next poll would accept them unseen. A persistent
        // error will recur with a later fetch.
        if is_transient(&error) || !records.is_empty() {
            return Ok(records);
        }

        // If the application has kept polling after an earlier error, return this one at once. The error may
        // recur with every fetch, and deferring it each time would keep stopping the fetches from the other
        // brokers.
        if self.has_reported_failure {
            return Err(error);
        }
        self.defer_error(error);
        Ok(records)
    }

    /// Holds an error back until the fetches in flight have been delivered, or are overdue.
    fn defer_error(&mut self, error: Error) {
        if self.deferred_errors.is_empty() {
            self.defer_until = Instant::now() + self.link.shared.config.fetch_max_wait + LATE_FETCH_GRACE;
        }
        self.deferred_errors.push_back(error);
    }

    /// Fails with the oldest deferred error, if there is one.
    fn return_deferred_error(&mut self) -> Result<(), Error> {
        let Some(error) = self.deferred_errors.pop_front() else { return Ok(()) };
        // An unsupported batch stops its partition, so that error does not recur.
        self.has_reported_failure |= !matches!(error, Error::UnsupportedBatch { .. });
        Err(error)
    }
}

/// Whether a later fetch may succeed, possibly with a new session or new metadata.
fn is_transient(error: &Error) -> bool {
    match error.kafka_code() {
        Some(
            ErrorCode::ShareSessionNotFound
            | ErrorCode::InvalidShareSessionEpoch
            | ErrorCode::ShareSessionLimitReached
            | ErrorCode::UnknownTopicId,
        ) => true,
        // This is retriable for a write, but a damaged log stays damaged.
        Some(ErrorCode::CorruptMessage) => false,
        _ => error.is_retriable(),
    }
}
