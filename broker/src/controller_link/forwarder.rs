//! Forwards admin requests to the active controller. Handlers queue them and the link thread sends them.
//!
//! A command is sent again when the connection or the active controller is lost, although it may have taken
//! effect. All attempts carry one request id, by which controllers recognise the topics that it created.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_model::error_text::is_not_executed;
use minikafka_proto::cluster::admin_response::Answer;
use minikafka_proto::cluster::{AdminRequest, AdminResponse, QuotaClient, Status, admin_request};
use minikafka_proto::{AdminCommand, REQUEST_ID_HEADER};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::controllers::{CallError, Client, Controllers, response_error, with_deadline};
use crate::diagnostics::Diagnostics;
use crate::error_code::HasErrorCode;
use crate::event::NodeEvent;

/// Maximum number of queued commands.
const QUEUE: usize = 1024;
/// As in Kafka, the broker may look for the active controller this long even if `request.timeout.ms` is less.
const MINUTE: Duration = Duration::from_secs(60);

/// A failure of an entire command.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ForwardError {
    /// The active controller rejected the command.
    #[error("{message}")]
    Refused { code: ErrorCode, message: String },
    /// The client's timeout was zero or negative.
    #[error("The request timed out.")]
    ZeroTimeout,
    /// No controller responded.
    #[error(transparent)]
    Call(#[from] CallError),
}

/// A queued command.
#[derive(Debug)]
pub(crate) struct Forward {
    name: &'static str,
    command: admin_request::Command,
    /// Replaces `command` once an attempt may have taken effect.
    retry: Option<admin_request::Command>,
    client: Option<QuotaClient>,
    within: Duration,
    /// `None` if nobody waits for the result.
    reply: Option<oneshot::Sender<Result<Forwarded<AdminResponse>, CallError>>>,
}

/// The active controller's response to a command.
#[derive(Debug)]
pub(crate) struct Forwarded<T> {
    pub(crate) response: T,
    /// An earlier attempt may have taken effect. A redirect to the active controller does not count.
    pub(crate) resent: bool,
    /// How long the client must wait for its `controller_mutation_rate`.
    pub(crate) throttle_time_ms: i32,
}

/// The sending side of the queue, used by request handlers.
#[derive(Debug, Clone)]
pub(crate) struct Forwarder {
    queue: mpsc::Sender<Forward>,
    max_timeout: Duration,
    client: Option<QuotaClient>,
}

/// The receiving side of the queue, used by the link thread.
pub(crate) type ForwardQueue = mpsc::Receiver<Forward>;

impl Forwarder {
    /// Creates the queue. Timeouts are capped at `request_timeout` or one minute, whichever is longer.
    pub(crate) fn pair(request_timeout: Duration) -> (Forwarder, ForwardQueue) {
        let (queue, receiver) = mpsc::channel(QUEUE);
        (Forwarder { queue, max_timeout: request_timeout.max(MINUTE), client: None }, receiver)
    }

    /// Returns a forwarder whose commands count towards the client's `controller_mutation_rate`.
    pub(crate) fn on_behalf_of(&self, client: QuotaClient) -> Forwarder {
        Forwarder { client: Some(client), ..self.clone() }
    }

    /// Runs a command on the active controller within the client's timeout.
    pub(crate) async fn forward<C: AdminCommand>(
        &self,
        command: C,
        timeout_ms: i32,
    ) -> Result<C::Answer, ForwardError> {
        Ok(self.forward_with_retry(command, None, timeout_ms).await?.response)
    }

    /// Like [`Forwarder::forward`], for a command whose result depends on whether it was sent before. `retry`
    /// replaces it in the attempts after the first.
    pub(crate) async fn forward_with_retry<C: AdminCommand>(
        &self,
        command: C,
        retry: Option<C>,
        timeout_ms: i32,
    ) -> Result<Forwarded<C::Answer>, ForwardError> {
        let requested =
            u64::try_from(timeout_ms).ok().filter(|ms| *ms > 0).ok_or(ForwardError::ZeroTimeout)?;
        self.forward_within(command, retry, Duration::from_millis(requested).min(self.max_timeout)).await
    }

    /// Runs a command with the maximum timeout, for requests that specify none.
    pub(crate) async fn forward_with_max_timeout<C: AdminCommand>(
        &self,
        command: C,
    ) -> Result<C::Answer, ForwardError> {
        Ok(self.forward_within(command, None, self.max_timeout).await?.response)
    }

    async fn forward_within<C: AdminCommand>(
        &self,
        command: C,
        retry: Option<C>,
        within: Duration,
    ) -> Result<Forwarded<C::Answer>, ForwardError> {
        let (reply, receiver) = oneshot::channel();
        self.send(Forward {
            name: C::NAME,
            command: command.wrap(),
            retry: retry.map(C::wrap),
            client: self.client.clone(),
            within,
            reply: Some(reply),
        })?;
        let Forwarded { response, resent, throttle_time_ms } =
            receiver.await.map_err(|_| CallError::Stopping)??;
        if let Some((code, message)) = response_error(response.status.as_ref()) {
            return Err(ForwardError::Refused { code, message });
        }
        let response = response.answer.and_then(C::unwrap).ok_or_else(|| ForwardError::Refused {
            code: ErrorCode::UnknownServerError,
            message: format!("the active controller sent the wrong response type for {}", C::NAME),
        })?;
        Ok(Forwarded { response, resent, throttle_time_ms })
    }

    /// Sends a command without waiting for its result, as automatic topic creation does. A refusal is logged.
    pub(crate) fn forward_detached<C: AdminCommand>(&self, command: C, within: Duration) {
        // If the queue is full, the client's next request triggers the command again.
        let _full = self.send(Forward {
            name: C::NAME,
            command: command.wrap(),
            retry: None,
            client: self.client.clone(),
            within,
            reply: None,
        });
    }

    fn send(&self, forward: Forward) -> Result<(), CallError> {
        self.queue.try_send(forward).map_err(|_| CallError::Stopping)
    }
}

/// Forwards commands until the queue closes. Each has its own task, so a slow one delays no other.
pub(crate) async fn forward_all(
    mut queue: ForwardQueue,
    controllers: Arc<Controllers>,
    diagnostics: Arc<Diagnostics>,
) {
    while let Some(it) = queue.recv().await {
        let (controllers, diagnostics) = (Arc::clone(&controllers), Arc::clone(&diagnostics));
        tokio::task::spawn_local(async move { forward(it, &controllers, &diagnostics).await });
    }
}

async fn forward(it: Forward, controllers: &Controllers, diagnostics: &Diagnostics) {
    let Forward { name, command, retry, client: quota_client, within, reply } = it;
    let timeout_ms = i64::try_from(within.as_millis()).unwrap_or(i64::MAX);
    let request_id = rand::random::<u64>();
    // Whether any attempt so far, and any attempt before the latest one, may have taken effect.
    let (executed, resent) = (Cell::new(false), Cell::new(false));
    let call = async |mut client: Client| {
        resent.set(executed.get());
        let command = Some(retry.as_ref().filter(|_| resent.get()).unwrap_or(&command).clone());
        let message =
            AdminRequest { caller: controllers.caller(), timeout_ms, client: quota_client.clone(), command };
        let mut request = with_deadline(message, within);
        request.metadata_mut().insert(REQUEST_ID_HEADER, request_id.into());
        let response = client.administer(request).await.or_else(refuse_oversized);
        let status = response.as_ref().ok().and_then(|response| response.get_ref().status.as_ref());
        executed.set(resent.get() || !status.is_some_and(|status| is_not_executed(&status.message)));
        response
    };
    let outcome = controllers.call(None, Instant::now() + within, call).await;
    if let Err(CallError::TimedOut { last }) = &outcome {
        diagnostics.emit(NodeEvent::ForwardTimeout { request: name, reason: last.clone() });
    }
    let Some(reply) = reply else {
        if let Ok(response) = &outcome {
            report_refusals(name, &command, response, diagnostics);
        }
        return;
    };
    let forwarded = |response: AdminResponse| Forwarded {
        throttle_time_ms: response.throttle_time_ms,
        response,
        resent: resent.get(),
    };
    let _client_gone = reply.send(outcome.map(forwarded));
}

/// Reports what the controller has refused of a command for which no client waits.
fn report_refusals(
    name: &str,
    command: &admin_request::Command,
    response: &AdminResponse,
    diagnostics: &Diagnostics,
) {
    let reason = |code: i32, message: &Option<String>| {
        let code =
            i16::try_from(code).ok().and_then(ErrorCode::from_code).unwrap_or(ErrorCode::UnknownServerError);
        // Several brokers may create a topic at once.
        let is_refusal = !matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists);
        is_refusal.then(|| message.clone().unwrap_or_else(|| code.to_string()))
    };
    match (response_error(response.status.as_ref()), command, &response.answer) {
        (Some((_, message)), admin_request::Command::CreateTopics(request), _) => {
            request.topics.iter().for_each(|topic| diagnostics.topic_refused(&topic.name, message.clone()));
        }
        (Some((_, message)), ..) => tracing::warn!("The controller refused {name}: {message}"),
        (None, _, Some(Answer::CreatedTopics(created))) => {
            for topic in &created.topics {
                if let Some(reason) = reason(topic.error_code, &topic.message) {
                    diagnostics.topic_refused(&topic.name, reason);
                }
            }
        }
        (None, _, Some(Answer::Outcomes(results))) => {
            for reason in results.outcomes.iter().filter_map(|it| reason(it.error_code, &it.message)) {
                tracing::warn!("The controller refused {name}: {reason}");
            }
        }
        (None, ..) => {}
    }
}

/// Turns a message that exceeds the gRPC limit into a refusal. A retry would fail too, and would drop the
/// connection that the heartbeats share.
fn refuse_oversized(error: tonic::Status) -> Result<tonic::Response<AdminResponse>, tonic::Status> {
    if error.code() != tonic::Code::OutOfRange {
        return Err(error);
    }
    let status = Status {
        error_code: ErrorCode::PolicyViolation.code().into(),
        message: "The request or its result is too large. It may have been applied. Split it.".to_owned(),
        ..Status::default()
    };
    Ok(tonic::Response::new(AdminResponse { status: Some(status), ..AdminResponse::default() }))
}

impl HasErrorCode for ForwardError {
    fn code(&self) -> ErrorCode {
        match self {
            ForwardError::Refused { code, .. } => *code,
            ForwardError::ZeroTimeout => ErrorCode::RequestTimedOut,
            ForwardError::Call(error) => HasErrorCode::code(error),
        }
    }
}
