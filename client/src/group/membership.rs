//! The lifecycle of a member under either protocol: join, retry, rejoin after fencing or a stall, and leave.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use minikafka_model::ErrorCode;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::handle::Group;
use super::rebalancer::Command;
use super::subscription::{Subscription, Topics};
use crate::connection::Connection;
use crate::coordinator::{Coordinator, Identity, Partitions};
use crate::error::Error;

/// Leaving only saves the group a session timeout, so it is not retried for long.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// A rebalance protocol. All of its futures may be cancelled.
pub(super) trait Protocol: Send {
    /// Joins without partitions and follows the group's assignments until the membership ends.
    fn participate(&mut self, member: &Member) -> impl Future<Output = Result<Infallible, Error>> + Send;
    /// Sends heartbeats without accepting new assignments, until the membership ends.
    fn keep_alive(&mut self, member: &Member) -> impl Future<Output = Result<Infallible, Error>> + Send;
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
    commands: mpsc::UnboundedSender<Command>,
    errors: mpsc::Sender<Error>,
    /// The start of the current series of failed requests, and their number.
    failures: Mutex<Option<(Instant, u32)>>,
}

impl Member {
    pub(super) fn new(
        group: Group,
        commands: mpsc::UnboundedSender<Command>,
        errors: mpsc::Sender<Error>,
    ) -> Member {
        let coordinator = Coordinator::dedicated(&group.0.coordinator.shared);
        Member {
            group,
            coordinator,
            topics: watch::Sender::default(),
            commands,
            errors,
            failures: Mutex::default(),
        }
    }

    /// Runs until `stop` or a fatal error, and returns that error or the result of the final commit.
    pub(super) async fn run<P: Protocol>(
        self,
        mut protocol: P,
        subscription: Subscription,
        stop: CancellationToken,
    ) -> Result<(), Error> {
        let fatal = tokio::select! {
            () = stop.cancelled() => None,
            error = Box::pin(self.stay_in_group(&mut protocol)) => Some(error),
            error = subscription.resolve(&self.coordinator.shared, &self.topics) => Some(error),
            // The callback has panicked.
            () = self.commands.closed() => Some(Error::Closed),
        };
        if let Some(error) = fatal {
            self.leave_and_lose_partitions::<P>().await;
            // Fails only if the application has stopped reading.
            let _ = self.errors.send(error.clone()).await;
            return Err(error);
        }
        self.group.identity().rejoining = false;
        let mut revoked = self.retain(Partitions::new());
        let committed = tokio::select! {
            result = &mut revoked => result,
            _ = protocol.keep_alive(&self), if self.group.member_id().is_some() => {
                self.group.identity().generation = None;
                revoked.await
            }
        };
        self.leave::<P>(self.take_identity()).await;
        committed.unwrap_or(Err(Error::Closed))
    }

    async fn stay_in_group<P: Protocol>(&self, protocol: &mut P) -> Error {
        let (gate, limit) = (&self.group.0.gate, self.group.config().max_poll_interval);
        loop {
            let _ = self.topics.subscribe().wait_for(|topics| !topics.is_empty()).await;
            let error = tokio::select! {
                Err(error) = protocol.participate(self) => error,
                () = gate.stalled(limit) => {
                    tracing::warn!("leaving {}: max.poll.interval.ms exceeded", self.coordinator.subject());
                    self.leave_and_lose_partitions::<P>().await;
                    gate.resumed().await;
                    continue;
                }
            };
            match error.kafka_code() {
                Some(ErrorCode::UnknownMemberId) => self.group.identity().member_id.clear(),
                Some(ErrorCode::IllegalGeneration | ErrorCode::FencedMemberEpoch) => {}
                // The group was deleted after it had removed this member.
                Some(ErrorCode::GroupIdNotFound) if self.group.member_id().is_some() => {}
                _ => return error,
            }
            tracing::warn!("rejoining: {error}");
            self.group.identity().generation = None;
            let _ = self.retain(Partitions::new()).await;
            sleep(self.coordinator.backoff(0)).await;
        }
    }

    /// Stops delivery before it leaves: the coordinator may reassign the partitions before its response arrives.
    async fn leave_and_lose_partitions<P: Protocol>(&self) {
        let identity = self.take_identity();
        let lost = self.retain(Partitions::new());
        self.leave::<P>(identity).await;
        let _ = lost.await;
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

    /// Runs `call` at the coordinator. After a retriable error it backs off and returns `None`, and it tells
    /// the application whenever errors have lasted for `default.api.timeout.ms`.
    pub(super) async fn attempt<T, F>(
        &self,
        call: impl FnOnce(Arc<Connection>) -> F,
    ) -> Result<Option<T>, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let result = self.coordinator.attempt(call).await;
        let count = {
            let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
            let (mut since, count) = failures.take().unwrap_or((Instant::now(), 0));
            let last = match result {
                Err(error) if error.is_retriable() => Some(Box::new(error)),
                result => return result.map(Some),
            };
            let after = self.group.config().default_api_timeout;
            if since.elapsed() >= after {
                let what = format!("reaching the coordinator of {}", self.coordinator.subject());
                let _ = self.errors.try_send(Error::TimedOut { what, after, last });
                since = Instant::now();
            }
            *failures = Some((since, count.saturating_add(1)));
            count
        };
        sleep(self.coordinator.backoff(count)).await;
        Ok(None)
    }
}
