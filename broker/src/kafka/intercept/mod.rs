//! Applies the lab's rules to client requests, before and after their handlers, and logs the requests.

mod partial;
mod refusal;
mod subject;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::ErrorCode;
use minikafka_node::Clock;
use minikafka_request_rules::{LAB_CLIENT_ID, LoggedRequest, RuleAction};
use minikafka_wire::{ApiKey, Frame, RequestFrame};

use super::client::Client;
use super::cluster_view::ClusterView;
use super::fetch_sessions::FetchSessions;
use super::reply::{CloseReason, Reply};
use super::response_budget::ResponseBudget;
use crate::diagnostics::Diagnostics;
use crate::metadata_cache::MetadataCache;
use crate::replica_manager::ReplicaManager;
use crate::request_faults::{Hit, RequestFaults};
use partial::Amendment;
use subject::Subject;

/// The requests that are logged even if they succeed.
const LOGGED: &[ApiKey] = &[
    ApiKey::Produce,
    ApiKey::OffsetCommit,
    ApiKey::TxnOffsetCommit,
    ApiKey::EndTxn,
    ApiKey::InitProducerId,
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::LeaveGroup,
];

#[derive(Debug)]
pub(crate) struct Interceptor {
    pub(crate) budget: ResponseBudget,
    pub(crate) broker: i32,
    pub(crate) clock: Clock,
    pub(crate) faults: Arc<RequestFaults>,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) sessions: Arc<FetchSessions>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) diagnostics: Arc<Diagnostics>,
}

pub(super) enum Interception {
    /// Runs the handler as usual.
    Pass(Bytes),
    /// Runs the handler on this frame, and then [`After::apply`].
    Execute(Bytes, Box<After>),
    /// The handler does not run.
    Replace(Result<Reply, CloseReason>),
}

/// What remains to be done when a request has its response.
pub(super) struct After {
    api: ApiKey,
    budget: ResponseBudget,
    clock: Clock,
    faults: Arc<RequestFaults>,
    entry: LoggedRequest,
    hit: Option<Hit>,
    amendment: Option<Amendment>,
}

impl Interceptor {
    pub(super) fn is_active(&self) -> bool {
        self.faults.is_active()
    }

    pub(super) async fn before(&self, client: &Client, frame: Bytes) -> Interception {
        // The handler rejects what cannot be read.
        let Ok(request) = RequestFrame::parse(frame.clone()) else { return Interception::Pass(frame) };
        if request.client_id.as_deref() == Some(LAB_CLIENT_ID) {
            return Interception::Pass(frame);
        }
        let image = self.metadata.image();
        let view = ClusterView { image: &image, listener: &client.listener };
        let Ok(subject) = Subject::read(&request, &view, &self.sessions, self.faults.logged_ids()) else {
            return Interception::Pass(frame);
        };
        let time_ms = self.clock.wall().0.unsigned_abs();
        let mut hit = self.faults.decide(self.broker, request.key, |rule| subject.matches(rule)).await;
        let fault = hit.as_ref().map(|hit| hit.rule.action);
        let released = match hit.take_if(|hit| hit.rule.action == RuleAction::Hold) {
            Some(mut held) => held.wait(None).await,
            None => true,
        };

        // As in Kafka, a connection has one slow fetch at a time. Each would keep its records for the delay.
        if is_fetch(request.key) && hit.as_ref().is_some_and(|hit| hit.rule.delay_ms.is_some()) {
            client.turn.wait().await;
        }

        let failure = hit.as_ref().and_then(|hit| Some((Arc::clone(&hit.rule), hit.rule.error_code()?)));
        let mut after = Box::new(After {
            api: request.key,
            budget: self.budget.clone(),
            clock: self.clock,
            faults: Arc::clone(&self.faults),
            entry: LoggedRequest { time_ms, broker: self.broker, fault, ..subject.log_entry() },
            hit,
            amendment: None,
        });
        if !released || fault == Some(RuleAction::Disconnect) {
            return Interception::Replace(after.apply(Err(CloseReason::Injected)));
        }
        let Some((rule, error)) = failure else {
            after.entry.executed = true;
            return Interception::Execute(frame, after);
        };
        let split = partial::split(&request, &rule, error, &view, &self.sessions);
        if !matches!(split, Ok(Some(_))) {
            client.count_request(&self.diagnostics.clients, &request, frame.len());
        }
        if request.key == ApiKey::Produce {
            for (topic, partition) in
                subject.partitions().filter(|(topic, index)| rule.selects(topic, *index))
            {
                let why = || "a rule of the lab injects this error".to_owned();
                client.activity.write_failed(topic, partition.unwrap_or(0), error, why);
            }
            // As after a real error, a producer's later batches must not overtake the failed one.
            for (at, stamp) in subject.idempotent_batches(&rule, &view) {
                self.replicas.batch_refused(at, stamp).await;
            }
        }
        let reply = match split {
            Ok(Some((rest, amendment))) => {
                after.amendment = Some(amendment);
                return Interception::Execute(rest, after);
            }
            // As after a real error, a producer without responses learns only that its connection closed.
            Ok(None) if after.entry.acks == Some(0) => Err(CloseReason::Injected),
            Ok(None) => {
                let brokers =
                    if request.key == ApiKey::Metadata { view.metadata_brokers() } else { Ok(Vec::new()) };
                brokers.and_then(|brokers| Ok(Reply::Now(refusal::refuse(&request, error, brokers)?)))
            }
            Err(error) => Err(error.into()),
        };
        after.entry.error = Some(error.name().to_owned());
        Interception::Replace(after.apply(reply))
    }
}

fn is_fetch(api: ApiKey) -> bool {
    matches!(api, ApiKey::Fetch | ApiKey::ShareFetch)
}

impl After {
    pub(super) fn apply(self: Box<Self>, reply: Result<Reply, CloseReason>) -> Result<Reply, CloseReason> {
        let closes = self.amendment.is_some() || self.entry.fault == Some(RuleAction::LoseResponse);
        match reply {
            Ok(Reply::Now(frame)) if self.hit.is_none() => {
                self.log(frame.error());
                Ok(Reply::Now(frame))
            }
            Ok(Reply::Now(frame)) => Ok(self.later(std::future::ready(Ok(frame)))),
            Ok(Reply::Later(response)) => Ok(self.later(response)),
            Ok(Reply::Nothing) if closes => self.apply(Err(CloseReason::Injected)),
            other => {
                self.log(None);
                other
            }
        }
    }

    fn later(
        self: Box<Self>,
        response: impl Future<Output = Result<Frame, CloseReason>> + Send + 'static,
    ) -> Reply {
        let is_write = LOGGED.contains(&self.api);
        let is_delayed = self.hit.as_ref().is_some_and(|hit| hit.rule.delay_ms.is_some());
        // A fetch stays with its connection, which changes threads for large reads and frees the records when
        // it sees the client leave. It cannot see that while a second fetch waits for its turn.
        let needs_task = is_write || (is_delayed && !is_fetch(self.api));
        let finish = self.finish(response);
        if !needs_task {
            return Reply::Later(Box::pin(finish));
        }

        // A connection polls its responses one after the other, which would add up their delays. It also drops
        // them when the client dies, and a write that is still replicating would not be logged.
        let task = tokio::spawn(finish);
        Reply::Later(Box::pin(async move { task.await.unwrap_or(Err(CloseReason::Injected)) }))
    }

    async fn finish(
        mut self: Box<Self>,
        response: impl Future<Output = Result<Frame, CloseReason>>,
    ) -> Result<Frame, CloseReason> {
        let mut frame = response.await?;
        if let Some(amend) = self.amendment.take() {
            frame = amend(&frame)?;
        }

        let hit = self.hit.take();
        let budget = self.budget.clone();
        self.log(frame.error());
        let Some(mut hit) = hit else { return Ok(frame) };

        // The connection counts the response only after the delay.
        let mut unsent = budget.reservation(0);
        unsent.keep(frame.len());
        let released = match hit.rule.delay_ms {
            Some(ms) => hit.wait(Some(Duration::from_millis(ms))).await,
            None => true,
        };
        if released && hit.rule.action != RuleAction::LoseResponse {
            Ok(frame)
        } else {
            Err(CloseReason::Injected)
        }
    }

    fn log(self: Box<Self>, error: Option<ErrorCode>) {
        let After { api, clock, faults, mut entry, .. } = *self;
        entry.error = entry.error.or_else(|| error.map(|code| code.name().to_owned()));
        entry.took_ms = clock.wall().0.unsigned_abs().saturating_sub(entry.time_ms);
        let changes_group = entry.rebalance_timeout_ms.is_some() || entry.leaves || !entry.commits.is_empty();
        if LOGGED.contains(&api) || changes_group || entry.error.is_some() || entry.fault.is_some() {
            faults.log(entry);
        }
    }
}
