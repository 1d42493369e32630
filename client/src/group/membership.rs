//! The membership task: the lifecycle of a member under either protocol.
//!
//! A [`Protocol`] (classic or KIP-848) joins the group and sends heartbeats. It passes changes of the
//! assignment to the rebalancer task, which waits for the application, runs its callback and commits. This
//! file handles the ways in which a membership can end:
//!
//! | Cause | The partitions are | Then the member |
//! |---|---|---|
//! | The consumer is closed or dropped | Revoked | Leaves |
//! | The member is expelled, or its session expires | Lost | Joins again |
//! | No poll for `max.poll.interval.ms` | Lost | Leaves, and joins at the next poll |
//! | A fatal error, or a panic of the callback | Lost | Leaves, and ends the stream |
//!
//! Revoked partitions can still be committed. Lost ones cannot, because they may have another owner already.
//! A *worker* is a task of the application that reads one partition's own stream.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use minikafka_model::ErrorCode;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::handle::Group;
use super::rebalancer::{Command, Rebalancer};
use super::subscription::{Resolver, Topics};
use crate::connection::Connection;
use crate::coordinator::{Coordinator, Identity, Partitions};
use crate::deadline::CLOSE_TIMEOUT;
use crate::error::Error;
use crate::watch;

/// How long leaving is retried. It is short, because leaving only saves the group a session timeout.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// A rebalance protocol. All of its futures may be cancelled.
pub(super) trait Protocol: Send {
    /// Joins without partitions and follows the group's assignments until the membership ends.
    fn participate(&mut self, member: &Member) -> impl Future<Output = Result<Infallible, Error>> + Send;
    /// Sends heartbeats without accepting new assignments, until the membership ends.
    fn keep_alive(&mut self, member: &Member) -> impl Future<Output = Result<Infallible, Error>> + Send;
    /// The longest time for which the application may block the runtime without endangering the session. If
    /// the member is expelled after a longer block, the block is reported as the cause.
    fn tolerated_block(&self, member: &Member) -> Duration;
    /// Sends one request to leave the group.
    fn leave(
        member: &Member,
        identity: &Identity,
        connection: Arc<Connection>,
    ) -> impl Future<Output = Result<(), Error>> + Send;
}

/// A series of failed requests to the coordinator.
struct Failures {
    /// When the series began, or was last reported as a timeout.
    since: Instant,
    count: u32,
}

/// The state of the membership task, through which a [`Protocol`] reaches the coordinator and the rebalancer.
pub(super) struct Member {
    pub(super) group: Group,
    /// The connection for joins and heartbeats. Commits use the one in `group`, which no JoinGroup blocks.
    pub(super) coordinator: Coordinator,
    /// The subscription, resolved to topic names.
    pub(super) topics: watch::Sender<Topics>,
    rebalancer: AbortOnDropHandle<()>,
    /// Sends changes of the assignment to the rebalancer.
    commands: mpsc::UnboundedSender<Command>,
    /// Sends errors to the application's stream.
    errors: mpsc::Sender<Error>,
    /// `None` unless the last request has failed and is retried.
    failures: Mutex<Option<Failures>>,
}

impl Member {
    pub(super) fn new(group: Group, rebalancer: Rebalancer, errors: mpsc::Sender<Error>) -> Member {
        let coordinator = Coordinator::dedicated(&group.state().coordinator.shared);
        let (commands, receiver) = mpsc::unbounded_channel();
        Member {
            group,
            coordinator,
            topics: watch::Sender::default(),
            rebalancer: AbortOnDropHandle::new(tokio::spawn(rebalancer.run(receiver))),
            commands,
            errors,
            failures: Mutex::default(),
        }
    }

    /// Runs until `stop` or a fatal error, and returns that error or the result of the final commit. `stop`
    /// carries the time limit for closing.
    pub(super) async fn run<P: Protocol>(
        self,
        protocol: P,
        stop: oneshot::Receiver<Duration>,
    ) -> Result<(), Error> {
        let state = self.group.state();
        let is_busy = || state.coordinator.is_busy() || self.coordinator.is_busy();
        select! {
            // Poll `tick` first: it measures for how long the application has blocked the runtime. If the
            // member was expelled meanwhile, `join_and_leave` can then name the block as the cause.
            biased;
            never = state.session.tick(is_busy) => match never {},
            result = self.join_and_leave(protocol, stop) => result,
        }
    }

    /// Stays in the group until the application closes or drops the consumer, or an error is fatal.
    async fn join_and_leave<P: Protocol>(
        &self,
        mut protocol: P,
        stop: oneshot::Receiver<Duration>,
    ) -> Result<(), Error> {
        let state = self.group.state();
        let resolver = Resolver {
            shared: &self.coordinator.shared,
            topics: &self.topics,
            report: &|error| self.report(error),
        };

        let stopped = select! {
            biased;
            limit = stop => Ok(limit.unwrap_or(CLOSE_TIMEOUT)),
            // The callback has panicked.
            () = self.commands.closed() => Err(Error::Closed),
            error = resolver.run(&state.subscription) => Err(error),
            error = Box::pin(self.stay_in_group(&mut protocol)) => Err(error),
        };

        match stopped {
            Ok(limit) => Box::pin(self.close(&mut protocol, limit)).await,
            Err(error) => {
                self.leave_and_lose_partitions::<P>().await;
                // Fails only if the application has stopped reading.
                let _ = self.errors.send(error.clone()).await;
                Err(error)
            }
        }
    }

    /// Revokes all partitions, with a final automatic commit, and leaves the group within `limit`.
    ///
    /// Each step has its own share of `limit`, so that a stuck one leaves time for the rest. With a limit of
    /// 30 s, the workers have 20 s to finish their records, the callback and the commit must be done 26 s
    /// after the start, and leaving the group gets another 3 s.
    async fn close<P: Protocol>(&self, protocol: &mut P, limit: Duration) -> Result<(), Error> {
        let state = self.group.state();
        let workers_limit = limit / 3 * 2;
        let revocation_limit = limit / 15 * 13;
        let leave_limit = limit / 10;

        // Any JoinGroup has been cancelled, so a commit must not wait for its generation.
        self.group.identity().rejoining = false;
        let expiry = state.session.expiry();

        // The final commit needs a live session, so keep sending heartbeats. `keep_alive` returns only when
        // the membership has ended, after which the member has no generation.
        let heartbeats = async {
            if self.group.member_id().is_some() {
                let _ = protocol.keep_alive(self).await;
                self.group.identity().generation = None;
            }
        };
        let abandon_workers = async {
            sleep(workers_limit).await;
            state.workers.abandon();
        };
        let background_work = async {
            tokio::join!(heartbeats, abandon_workers);
            std::future::pending().await
        };
        let revoked = select! {
            revoked = timeout(revocation_limit, self.retain(Partitions::new())) => revoked,
            never = background_work => never,
        };

        let result = match (revoked, expiry) {
            (Err(_), _) => {
                Err(state.coordinator.timed_out("the final revocation and commit of", revocation_limit))
            }
            // The partitions were lost earlier, without a commit.
            (_, Some(expiry)) if self.group.config().enable_auto_commit => Err(expiry),
            (Ok(committed), _) => committed.unwrap_or(Err(Error::Closed)),
        };

        state.workers.abandon();
        self.rebalancer.abort();
        let _ = timeout(leave_limit, self.leave::<P>(self.take_identity())).await;
        result
    }

    /// Takes part in the group, and joins again whenever the membership is lost. Returns only with a fatal
    /// error, after which joining again would be pointless.
    async fn stay_in_group<P: Protocol>(&self, protocol: &mut P) -> Error {
        let state = self.group.state();
        let config = self.group.config();
        loop {
            // There is no reason to join before the subscription has a topic.
            let _ = self.topics.subscribe().wait_for(|topics| !topics.is_empty()).await;
            let error = select! {
                Err(error) = protocol.participate(self) => error,
                // The coordinator may have given the partitions to another member.
                () = state.session.expired() => {
                    // The session may have expired because the connection has stopped responding. Open a new
                    // one, because a JoinGroup on the old one would wait for minutes.
                    self.coordinator.disconnect();
                    self.coordinator.timed_out("renewing the session in", config.session_timeout)
                }
                () = state.gate.stalled(config.max_poll_interval) => {
                    tracing::warn!("leaving {}: max.poll.interval.ms exceeded", self.coordinator.subject());
                    self.leave_and_lose_partitions::<P>().await;
                    state.gate.resumed().await;
                    continue;
                }
            };
            if error.ends_membership() {
                return error;
            }

            // After other errors, the coordinator may still know the id, so the member rejoins with it.
            if error.kafka_code() == Some(ErrorCode::UnknownMemberId) {
                self.group.identity().member_id.clear();
            }
            self.end_session(error, protocol.tolerated_block(self));
            let _ = self.lose_partitions().await;
            sleep(self.coordinator.backoff(0)).await;
        }
    }

    /// Records why the membership was lost. Reports an error if the likely cause is a blocked runtime.
    fn end_session(&self, error: Error, tolerated_block: Duration) {
        let session = &self.group.state().session;
        let blocked = session.longest_block();
        let is_caused_by_block = blocked > tolerated_block && self.group.member_id().is_some();
        let expiry = if is_caused_by_block {
            let cause = Error::RuntimeBlocked { group: self.coordinator.key.clone(), blocked };
            self.report(cause.clone());
            Some(cause)
        } else if matches!(error, Error::TimedOut { .. }) {
            Some(error.clone())
        } else {
            None
        };

        tracing::warn!("rejoining: {}", expiry.clone().unwrap_or(error));
        session.end(expiry);
    }

    /// Gives up all partitions as lost, and leaves the group. Delivery is stopped first, because the
    /// coordinator may reassign the partitions before its response arrives.
    async fn leave_and_lose_partitions<P: Protocol>(&self) {
        let identity = self.take_identity();
        self.group.state().session.end(None);
        let lost = self.lose_partitions();
        self.leave::<P>(identity).await;
        let _ = lost.await;
    }

    /// Has the rebalancer remove all partitions, without waiting for the workers. Since the generation is
    /// gone, the callback sees them as lost, and nothing is committed.
    fn lose_partitions(&self) -> oneshot::Receiver<Result<(), Error>> {
        self.group.identity().generation = None;
        self.group.state().workers.abandon();
        self.retain(Partitions::new())
    }

    /// Passes an error to the application's stream. The error is dropped if the queue of unread errors is
    /// full.
    fn report(&self, error: Error) {
        self.group.state().positions.count_error();
        let _ = self.errors.try_send(error);
    }

    /// Makes this consumer a non-member, and returns the identity with which it can still leave.
    fn take_identity(&self) -> Identity {
        let mut current = self.group.identity();
        let non_member = Identity { instance_id: current.instance_id.clone(), ..Identity::default() };
        std::mem::replace(&mut *current, non_member)
    }

    /// Tries to leave the group, if the member has an id. It uses the connection for commits, because the
    /// membership's own connection may still be blocked by a cancelled JoinGroup.
    async fn leave<P: Protocol>(&self, identity: Identity) {
        if !identity.member_id.is_empty() {
            let leave = self
                .group
                .state()
                .coordinator
                .retry("leaving", |connection| P::leave(self, &identity, connection));
            let result = timeout(LEAVE_TIMEOUT, leave).await;
            tracing::debug!("left {}: {result:?}", self.coordinator.subject());
        }
    }

    /// Has the rebalancer add those of `partitions` that are not assigned yet.
    pub(super) fn assign(&self, partitions: Partitions, generation: i32) {
        // `join_and_leave` notices if the rebalancer has exited.
        let _ = self.commands.send(Command::Assign { partitions, generation });
    }

    /// Has the rebalancer revoke everything except `partitions`. The receiver then gets the result of the
    /// automatic commit, whose failure does not prevent the revocation.
    pub(super) fn retain(&self, partitions: Partitions) -> oneshot::Receiver<Result<(), Error>> {
        let (done, result) = oneshot::channel();
        let _ = self.commands.send(Command::Retain { partitions, done });
        result
    }

    /// Runs `call` at the coordinator. After an error that does not affect the membership, it backs off and
    /// returns `None`.
    pub(super) async fn attempt<T, F>(
        &self,
        call: impl FnOnce(Arc<Connection>) -> F,
    ) -> Result<Option<T>, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        // If the application has blocked the runtime, `Session` holds back records while the coordinator is
        // marked busy, so that this request can finish. A retry is just as urgent, so the mark is kept during
        // the backoff too.
        let _busy = self.coordinator.mark_busy();
        match self.coordinator.attempt(call).await {
            Err(error) if !self.affects_membership(&error) => {
                let failures = self.record_failure(error);
                sleep(self.coordinator.backoff(failures)).await;
                Ok(None)
            }
            result => {
                *self.failures.lock().unwrap_or_else(PoisonError::into_inner) = None;
                result.map(Some)
            }
        }
    }

    /// Whether the member must rejoin or give up after this error, instead of repeating the request.
    fn affects_membership(&self, error: &Error) -> bool {
        match error.kafka_code() {
            Some(
                ErrorCode::RebalanceInProgress
                | ErrorCode::MemberIdRequired
                | ErrorCode::UnknownMemberId
                | ErrorCode::IllegalGeneration
                | ErrorCode::FencedMemberEpoch,
            ) => true,
            // The group was deleted after it had removed this member.
            Some(ErrorCode::GroupIdNotFound) => self.group.member_id().is_some(),
            _ => error.ends_membership(),
        }
    }

    /// Reports a non-retriable error at once, and retriable errors whenever they have lasted for
    /// `default.api.timeout.ms`. Returns the number of failures in a row before this one.
    fn record_failure(&self, error: Error) -> u32 {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let Failures { since, count } = failures.get_or_insert(Failures { since: Instant::now(), count: 0 });

        let limit = self.group.config().default_api_timeout;
        if !error.is_retriable() {
            self.report(error);
        } else if since.elapsed() >= limit {
            self.report(self.coordinator.timed_out("reaching the coordinator of", limit));
            *since = Instant::now();
        }

        let earlier_failures = *count;
        *count = count.saturating_add(1);
        earlier_failures
    }
}
