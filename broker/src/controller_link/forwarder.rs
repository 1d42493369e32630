//! Forwards admin requests to the active controller. Request handlers queue them as *commands*, and the
//! controller link thread (`link.rs`) sends them.
//!
//! A command is sent again when the connection or the active controller is lost, although it may have taken
//! effect. All attempts carry the same request id, so that a controller can recognise the topics that an
//! earlier attempt has created.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_proto::cluster::admin_response::Answer;
use minikafka_proto::cluster::{AdminRequest, AdminResponse, QuotaClient, Status, admin_request};
use minikafka_proto::{AdminCommand, REQUEST_ID_HEADER};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::controllers::{CallError, Client, Controllers, decode_error_code, response_error, with_deadline};
use crate::diagnostics::Diagnostics;
use crate::error_code::HasErrorCode;
use crate::event::NodeEvent;

/// Maximum number of queued commands.
const QUEUE_CAPACITY: usize = 1024;
/// A client's timeout is capped at `request.timeout.ms` or at this value, whichever is longer. As in Kafka,
/// the broker may thus look for the active controller for a minute.
const MIN_TIMEOUT_CAP: Duration = Duration::from_secs(60);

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
    /// The command's name in logs and events.
    name: &'static str,
    command: admin_request::Command,
    /// Replaces `command` once an attempt may have taken effect.
    retry: Option<admin_request::Command>,
    /// The client whose `controller_mutation_rate` is charged.
    client: Option<QuotaClient>,
    /// The timeout for all attempts together.
    within: Duration,
    /// `None` if nobody waits for the result.
    reply: Option<oneshot::Sender<Result<Forwarded<AdminResponse>, CallError>>>,
}

/// The active controller's response to a command.
#[derive(Debug)]
pub(crate) struct Forwarded<T> {
    pub(crate) response: T,
    /// Whether an earlier attempt may have taken effect. An attempt that was redirected does not count.
    pub(crate) resent: bool,
    /// How long the client must wait for its `controller_mutation_rate`.
    pub(crate) throttle_time_ms: i32,
}

/// The sending side of the queue, used by request handlers.
#[derive(Debug, Clone)]
pub(crate) struct Forwarder {
    queue: mpsc::Sender<Forward>,
    /// The upper limit for a client's timeout.
    max_timeout: Duration,
    /// The client whose `controller_mutation_rate` is charged.
    client: Option<QuotaClient>,
}

/// The receiving side of the queue, used by the link thread.
pub(crate) type ForwardQueue = mpsc::Receiver<Forward>;

impl Forwarder {
    /// Creates the queue. Timeouts are capped at `request_timeout` or one minute, whichever is longer.
    pub(crate) fn pair(request_timeout: Duration) -> (Forwarder, ForwardQueue) {
        let (queue, receiver) = mpsc::channel(QUEUE_CAPACITY);
        (Forwarder { queue, max_timeout: request_timeout.max(MIN_TIMEOUT_CAP), client: None }, receiver)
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
    /// replaces `command` once an attempt may have taken effect.
    pub(crate) async fn forward_with_retry<C: AdminCommand>(
        &self,
        command: C,
        retry: Option<C>,
        timeout_ms: i32,
    ) -> Result<Forwarded<C::Answer>, ForwardError> {
        if timeout_ms <= 0 {
            return Err(ForwardError::ZeroTimeout);
        }
        let requested = Duration::from_millis(timeout_ms.unsigned_abs().into());
        self.forward_within(command, retry, requested.min(self.max_timeout)).await
    }

    /// Runs a command with the maximum timeout, for requests that specify none.
    pub(crate) async fn forward_with_max_timeout<C: AdminCommand>(
        &self,
        command: C,
    ) -> Result<C::Answer, ForwardError> {
        Ok(self.forward_within(command, None, self.max_timeout).await?.response)
    }

    /// Queues a command for the link thread, and waits for the active controller's response.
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

/// Forwards commands until the queue closes. Each runs in its own task, so that a slow command does not delay
/// the others.
pub(crate) async fn forward_all(
    mut queue: ForwardQueue,
    controllers: Arc<Controllers>,
    diagnostics: Arc<Diagnostics>,
) {
    while let Some(queued) = queue.recv().await {
        let controllers = Arc::clone(&controllers);
        let diagnostics = Arc::clone(&diagnostics);
        tokio::task::spawn_local(async move { forward(queued, &controllers, &diagnostics).await });
    }
}

/// Sends one command until the active controller responds or the timeout expires, and reports the outcome.
async fn forward(queued: Forward, controllers: &Controllers, diagnostics: &Diagnostics) {
    let Forward { name, command, retry, client: quota_client, within, reply } = queued;
    let timeout_ms = i64::try_from(within.as_millis()).unwrap_or(i64::MAX);
    let request_id = rand::random::<u64>();
    // Whether any completed attempt may have taken effect.
    let may_have_executed = Cell::new(false);
    // Whether an attempt before the latest one may have taken effect.
    let resent = Cell::new(false);

    let call = async |mut client: Client| {
        resent.set(may_have_executed.get());
        let command = match &retry {
            Some(retry) if resent.get() => Some(retry.clone()),
            _ => Some(command.clone()),
        };
        let message =
            AdminRequest { caller: controllers.caller(), timeout_ms, client: quota_client.clone(), command };
        let mut request = with_deadline(message, within);
        request.metadata_mut().insert(REQUEST_ID_HEADER, request_id.into());
        let response = client.administer(request).await.or_else(refuse_oversized);

        // The outcome is unknown unless the controller says that it did nothing.
        let status = response.as_ref().ok().and_then(|response| response.get_ref().status.as_ref());
        let had_no_effect = status.is_some_and(|status| status.not_executed);
        may_have_executed.set(resent.get() || !had_no_effect);
        response
    };
    // `None`: no kind of injected fault selects this call.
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

/// Reports the errors in the response to a command for which no client waits.
fn report_refusals(
    name: &str,
    command: &admin_request::Command,
    response: &AdminResponse,
    diagnostics: &Diagnostics,
) {
    match (response_error(response.status.as_ref()), command, &response.answer) {
        // The controller refused the command as a whole.
        (Some((_, message)), admin_request::Command::CreateTopics(request), _) => {
            request.topics.iter().for_each(|topic| diagnostics.topic_refused(&topic.name, message.clone()));
        }
        (Some((_, message)), ..) => tracing::warn!("The controller refused {name}: {message}"),

        // The controller ran the command, but may have refused some of its items.
        (None, _, Some(Answer::CreatedTopics(created))) => {
            for topic in &created.topics {
                if let Some(reason) = refusal_reason(topic.error_code, topic.message.as_deref()) {
                    diagnostics.topic_refused(&topic.name, reason);
                }
            }
        }
        (None, _, Some(Answer::Outcomes(results))) => {
            for outcome in &results.outcomes {
                if let Some(reason) = refusal_reason(outcome.error_code, outcome.message.as_deref()) {
                    tracing::warn!("The controller refused {name}: {reason}");
                }
            }
        }
        (None, ..) => {}
    }
}

/// Returns why the controller refused one item of a command, if it did. TOPIC_ALREADY_EXISTS does not count,
/// because several brokers may create the same topic at once.
fn refusal_reason(error_code: i32, message: Option<&str>) -> Option<String> {
    match decode_error_code(error_code) {
        ErrorCode::None | ErrorCode::TopicAlreadyExists => None,
        code => Some(message.map_or_else(|| code.to_string(), str::to_owned)),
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
