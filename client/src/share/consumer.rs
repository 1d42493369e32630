//! Fetches from every leader at once, and delivers one response at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use minikafka_model::{BrokerId, ErrorCode, PartitionIndex, Uuid};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::heartbeat::{Assignment, Member};
use super::session::{AcknowledgeType, Acquired, Key, Link, Session, ShareRecord};
use crate::coordinator::{Coordinator, Partitions};
use crate::deadline::{CLOSE_TIMEOUT, within};
use crate::error::Error;
use crate::group::random_id;
use crate::metadata::Interest;
use crate::shared::Shared;

/// The Java client's default of `max.poll.records`.
const DEFAULT_MAX_RECORDS: i32 = 500;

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

    /// Joins the share group `group.id`. The first poll reports a failure.
    pub fn subscribe(self, topics: impl IntoIterator<Item = impl Into<String>>) -> ShareConsumer {
        let ShareConsumerBuilder { shared, max_records } = self;
        let (topics, id): (Vec<String>, _) =
            (topics.into_iter().map(Into::into).collect(), Uuid(random_id()).to_string());
        topics.iter().for_each(|topic| shared.metadata_cache.track(topic, Interest::Read));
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
            stopped: Partitions::new(),
            unreported: None,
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
    heartbeats: JoinSet<()>,
    assignment: watch::Receiver<Assignment>,
    /// Errors of heartbeats after which the membership goes on.
    errors: mpsc::Receiver<Error>,
    /// Partitions with a batch that this program cannot decompress. Each fetch would use up a delivery of its
    /// records, until the broker archives them.
    stopped: Partitions,
    /// Why a partition has just stopped.
    unreported: Option<Error>,
    idle: BTreeMap<BrokerId, Session>,
    fetches: Fetches,
    /// The end of the backoff of each broker whose last fetch failed.
    not_before: BTreeMap<BrokerId, Instant>,
}

/// The sessions whose fetch is in flight, or has a response that the application has not seen.
#[derive(Default)]
struct Fetches {
    /// Whether each broker owes the result of acknowledgements.
    busy: BTreeMap<BrokerId, bool>,
    running: JoinSet<(Fetch, Result<(), Error>)>,
    finished: VecDeque<Fetch>,
    /// The first failure of acknowledgements since the last commit.
    failure: Option<Error>,
}

type Fetch = (Session, Result<Acquired, Error>);

impl Fetches {
    /// Waits for the next response. Returns `None` if no fetch is in flight.
    async fn finish_one(&mut self) -> Option<()> {
        let Ok((fetch, acknowledged)) = self.running.join_next().await? else {
            // Its runtime has shut down.
            self.failure = Some(Error::Closed);
            self.busy.clear();
            return Some(());
        };
        self.failure = self.failure.take().or(acknowledged.err());
        self.busy.insert(fetch.0.broker, false);
        self.finished.push_back(fetch);
        Some(())
    }
}

impl fmt::Debug for ShareConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShareConsumer").field("member_id", &self.member.id).finish_non_exhaustive()
    }
}

impl ShareConsumer {
    /// Sends the acknowledgements of the previous poll, and waits for records. A record of that poll that was
    /// not acknowledged is accepted. Cancelling it loses nothing.
    ///
    /// # Errors
    /// The group cannot be joined, or a partition cannot be read for a reason that no retry resolves.
    pub async fn poll(&mut self) -> Result<Vec<ShareRecord>, Error> {
        let mut metadata = self.link.shared.metadata_cache.subscribe();
        loop {
            let is_complete = self.start_fetches()?;
            if let Some(error) = self.unreported.take() {
                return Err(error);
            }
            if let Some((session, result)) = self.fetches.finished.pop_front() {
                match self.receive(session, result)? {
                    records if records.is_empty() => continue,
                    records => return Ok(records),
                }
            }
            tokio::select! {
                Some(()) = self.fetches.finish_one() => {}
                Some(error) = self.errors.recv() => return Err(error),
                changed = self.assignment.changed() => changed.map_err(|_| Error::Closed)?,
                _ = metadata.changed() => {}
                () = sleep(self.link.shared.config.retry_backoff), if !is_complete => {
                    self.link.shared.metadata_cache.refresh();
                }
            }
        }
    }

    /// Decides what happens to a record of the last poll. The next poll or commit sends it.
    ///
    /// # Errors
    /// `INVALID_RECORD_STATE` if its acknowledgement has been sent already.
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
    /// The first failure since the last commit. Such records may be delivered again. `INVALID_RECORD_STATE`
    /// means that a lock had ended.
    pub async fn commit(&mut self) -> Result<(), Error> {
        let limit = self.link.shared.config.default_api_timeout;
        within("sending the acknowledgements", limit, self.flush(false)).await?
    }

    /// Commits the explicit acknowledgements, releases all other records and leaves the group, within 30 s.
    ///
    /// # Errors
    /// As for [`ShareConsumer::commit`].
    pub async fn close(self) -> Result<(), Error> {
        self.close_within(CLOSE_TIMEOUT).await
    }

    /// Like [`ShareConsumer::close`], with another time limit.
    ///
    /// # Errors
    /// As for [`ShareConsumer::commit`].
    pub async fn close_within(mut self, limit: Duration) -> Result<(), Error> {
        let result = within("sending the last acknowledgements", limit / 5 * 4, self.flush(true)).await;
        self.heartbeats.shutdown().await;
        self.member.leave(limit / 6).await;
        result?
    }

    async fn flush(&mut self, is_last: bool) -> Result<(), Error> {
        let holders = self.idle.values_mut().filter(|session| session.holds_records());
        let sent = join_all(holders.map(|session| session.acknowledge(is_last))).await;
        while self.fetches.busy.values().any(|is_acknowledging| *is_acknowledging) {
            self.fetches.finish_one().await;
        }
        self.fetches.failure.take().map_or_else(|| sent.into_iter().collect(), Err)
    }

    /// Starts a fetch on every session that has none. Returns whether all partitions have a known leader.
    fn start_fetches(&mut self) -> Result<bool, Error> {
        let (view, mut assignment) =
            (self.link.shared.metadata_cache.view(), self.assignment.borrow_and_update().clone()?);
        let names: BTreeMap<Uuid, &str> =
            view.topics.values().filter_map(|it| Some((it.id?.0, &*it.name))).collect();
        assignment.retain(|(id, index)| {
            !self
                .stopped
                .iter()
                .any(|(topic, stopped)| stopped == index && names.get(id) == Some(&topic.as_str()))
        });

        let mut wanted: BTreeMap<BrokerId, BTreeSet<Key>> = BTreeMap::new();
        for key in &assignment {
            if let Some(leader) = names.get(&key.0).and_then(|name| view.leader(name, PartitionIndex(key.1)))
            {
                wanted.entry(leader.id).or_default().insert(*key);
            }
        }
        let is_complete = wanted.values().map(BTreeSet::len).sum::<usize>() == assignment.len();
        self.idle
            .values()
            .filter(|it| !it.is_unused())
            .for_each(|it| _ = wanted.entry(it.broker).or_default());
        wanted.retain(|broker, _| !self.fetches.busy.contains_key(broker));
        for (broker, partitions) in wanted {
            let mut session =
                self.idle.remove(&broker).unwrap_or_else(|| Session::new(Arc::clone(&self.link), broker));
            self.fetches.busy.insert(broker, session.holds_records());
            let not_before = self.not_before.remove(&broker);
            self.fetches.running.spawn(async move {
                if let Some(end) = not_before {
                    sleep_until(end).await;
                }
                let (acknowledged, acquired) = session.fetch(partitions).await;
                ((session, acquired), acknowledged)
            });
        }
        Ok(is_complete)
    }

    fn receive(
        &mut self,
        mut session: Session,
        result: Result<Acquired, Error>,
    ) -> Result<Vec<ShareRecord>, Error> {
        let (records, result) = result.map_or_else(|error| (Vec::new(), Err(error)), |it| session.hold(it));
        let broker = session.broker;
        self.fetches.busy.remove(&broker);
        self.idle.insert(broker, session);
        let Err(error) = result else { return Ok(records) };
        if let Error::UnsupportedBatch { topic, partition, .. } = &error {
            self.stopped.insert((topic.clone(), *partition));
            self.unreported = Some(error);
            return Ok(records);
        }

        self.link.shared.metadata_cache.refresh();
        if records.is_empty() {
            self.not_before.insert(broker, Instant::now() + self.link.shared.config.retry_backoff);
        }
        let is_session_error = matches!(
            error.kafka_code(),
            Some(
                ErrorCode::ShareSessionNotFound
                    | ErrorCode::InvalidShareSessionEpoch
                    | ErrorCode::ShareSessionLimitReached
                    | ErrorCode::UnknownTopicId
            )
        );
        let may_pass = error.is_retriable() && error.kafka_code() != Some(ErrorCode::CorruptMessage);
        // With records, a lasting error waits for the next fetch to repeat it.
        if may_pass || is_session_error || !records.is_empty() { Ok(records) } else { Err(error) }
    }
}
