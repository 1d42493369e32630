//! The lifecycle of a member under either protocol: join, retry, rejoin after fencing or a stall, and leave.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use minikafka_model::ErrorCode;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::handle::Group;
use super::rebalancer::{Command, Rebalancer};
use super::subscription::{Resolver, Topics};
use crate::connection::Connection;
use crate::coordinator::{Coordinator, Identity, Partitions};
use crate::deadline::CLOSE_TIMEOUT;
use crate::error::Error;

/// Leaving only saves the group a session timeout, so it is not retried for long.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// A rebalance protocol. All of its futures may be cancelled.
pub(super) trait Protocol: Send {
    /// Joins without partitions and follows the group's assignments until the membership ends.
    fn participate(&mut self, member: &Member) -> impl Future<Output = Result<Infallible, Error>> + Send;
    /// Sends heartbeats without accepting new assignments, until the membership ends.
    fn keep_alive(&mut self, member: &Member) -> impl Future<Output = Result<Infallible, Error>> + Send;
    /// For how long the runtime may be blocked without being the likely cause of an expulsion.
    fn tolerated_block(&self, member: &Member) -> Duration;
    /// Sends one request to leave the group.
    fn leave(
        member: &Member,
        identity: &Identity,
        connection: Arc<Connection>,
    ) -> impl Future<Output = Result<(), Error>> + Send;
}

pub(super) struct Member {
    pub(super) group: Group,
    pub(super) coordinator: Coordinator,
    pub(super) topics: watch::Sender<Topics>,
    rebalancer: AbortOnDropHandle<()>,
    commands: mpsc::UnboundedSender<Command>,
    errors: mpsc::Sender<Error>,
    /// The start of the current series of failed requests, and their number.
    failures: Mutex<Option<(Instant, u32)>>,
}

impl Member {
    pub(super) fn new(group: Group, rebalancer: Rebalancer, errors: mpsc::Sender<Error>) -> Member {
        let coordinator = Coordinator::dedicated(&group.0.coordinator.shared);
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

    /// Runs until `stop` or a fatal error, and returns that error or the result of the final commit.
    pub(super) async fn run<P: Protocol>(
        self,
        protocol: P,
        stop: oneshot::Receiver<Duration>,
    ) -> Result<(), Error> {
        let state = &self.group.0;
        let is_busy = || state.coordinator.is_busy() || self.coordinator.is_busy();
        tokio::select! {
            // A block is measured before its consequences are handled.
            biased;
            never = state.session.tick(is_busy) => match never {},
            result = self.join_and_leave(protocol, stop) => result,
        }
    }

    async fn join_and_leave<P: Protocol>(
        &self,
        mut protocol: P,
        stop: oneshot::Receiver<Duration>,
    ) -> Result<(), Error> {
        let state = &self.group.0;
        let resolver = Resolver {
            shared: &self.coordinator.shared,
            topics: &self.topics,
            report: &|error| self.report(error),
        };
        let stopped = tokio::select! {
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

    /// Of 30 s, the workers may take the first 20, the callback and the commit the first 26, and leaving 3.
    async fn close<P: Protocol>(&self, protocol: &mut P, limit: Duration) -> Result<(), Error> {
        let state = &self.group.0;
        let workers_limit = limit / 3 * 2;
        let revocation_limit = limit / 15 * 13;
        let leave_limit = limit / 10;

        self.group.identity().rejoining = false;
        let expiry = state.session.expiry();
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
        let meanwhile = async {
            tokio::join!(heartbeats, abandon_workers);
            std::future::pending().await
        };
        let revoked = tokio::select! {
            revoked = timeout(revocation_limit, self.retain(Partitions::new())) => revoked,
            never = meanwhile => never,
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

    /// Joins again whenever the membership is lost, and returns the error that rules that out.
    async fn stay_in_group<P: Protocol>(&self, protocol: &mut P) -> Error {
        let state = &self.group.0;
        let config = self.group.config();
        loop {
            let _ = self.topics.subscribe().wait_for(|topics| !topics.is_empty()).await;
            let error = tokio::select! {
                Err(error) = protocol.participate(self) => error,
                // The coordinator may have given the partitions to another member.
                () = state.session.expired() => {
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

            if error.kafka_code() == Some(ErrorCode::UnknownMemberId) {
                self.group.identity().member_id.clear();
            }
            self.end_session(error, protocol.tolerated_block(self));
            let _ = self.lose_partitions().await;
            sleep(self.coordinator.backoff(0)).await;
        }
    }

    /// Records why the membership was lost, and reports it if the application is the likely cause.
    fn end_session(&self, error: Error, tolerated_block: Duration) {
        let session = &self.group.0.session;
        let blocked = session.longest_block();
        let expiry = if blocked > tolerated_block && self.group.member_id().is_some() {
            let cause = Error::RuntimeBlocked { group: self.coordinator.key.clone(), blocked };
            self.report(cause.clone());
            Some(cause)
        } else {
            matches!(error, Error::TimedOut { .. }).then(|| error.clone())
        };

        tracing::warn!("rejoining: {}", expiry.clone().unwrap_or(error));
        session.end(expiry);
    }

    /// Stops delivery before it leaves: the coordinator may reassign the partitions before its response arrives.
    async fn leave_and_lose_partitions<P: Protocol>(&self) {
        let identity = self.take_identity();
        self.group.0.session.end(None);
        let lost = self.lose_partitions();
        self.leave::<P>(identity).await;
        let _ = lost.await;
    }

    fn lose_partitions(&self) -> oneshot::Receiver<Result<(), Error>> {
        self.group.identity().generation = None;
        self.group.0.workers.abandon();
        self.retain(Partitions::new())
    }

    /// Passes an error to the application, unless many are unread.
    fn report(&self, error: Error) {
        self.group.0.positions.count_error();
        let _ = self.errors.try_send(error);
    }

    fn take_identity(&self) -> Identity {
        let mut current = self.group.identity();
        let outside = Identity { instance_id: current.instance_id.clone(), ..Identity::default() };
        std::mem::replace(&mut *current, outside)
    }

    async fn leave<P: Protocol>(&self, identity: Identity) {
        if !identity.member_id.is_empty() {
            let leave =
                self.group.0.coordinator.retry("leaving", |connection| P::leave(self, &identity, connection));
            let result = timeout(LEAVE_TIMEOUT, leave).await;
            tracing::debug!("left {}: {result:?}", self.coordinator.subject());
        }
    }

    /// Starts consuming the partitions that are new.
    pub(super) fn assign(&self, partitions: Partitions, generation: i32) {
        // `run` notices if the rebalancer has exited.
        let _ = self.commands.send(Command::Assign { partitions, generation });
    }

    /// Revokes all other partitions. A failed commit is logged and does not prevent the revocation.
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
        // The retry is as urgent as the request, so the backoff counts too.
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

    /// Reports an unexpected error at once, and retriable ones whenever they have lasted for
    /// `default.api.timeout.ms`. Returns the number of failures in a row before this one.
    fn record_failure(&self, error: Error) -> u32 {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let (since, count) = failures.get_or_insert((Instant::now(), 0));

        let limit = self.group.config().default_api_timeout;
        if !error.is_retriable() {
            self.report(error);
        } else if since.elapsed() >= limit {
            self.report(self.coordinator.timed_out("reaching the coordinator of", limit));
            *since = Instant::now();
        }
        std::mem::replace(count, count.saturating_add(1))
    }
}
