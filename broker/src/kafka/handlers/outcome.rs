//! Converts the results of forwarded commands to Kafka error codes and messages.

use minikafka_model::ErrorCode;
use minikafka_proto::cluster::{Outcome, Outcomes};

use crate::controller_link::ForwardError;
use crate::error_code::HasErrorCode;

/// Kafka's default message for INVALID_REQUEST.
pub(super) const INVALID_REQUEST_MESSAGE: &str = "This most likely occurs because of a request being \
    malformed by the client library or the message was sent to an incompatible broker. See the broker logs \
    for more details.";

/// An error code, which may be NONE, and an optional message.
pub(crate) type ApiError = (ErrorCode, Option<String>);

/// Converts the failure of an entire command.
pub(crate) fn api_error(error: &ForwardError) -> ApiError {
    let message = match error {
        // Kafka sends no message in this case.
        ForwardError::ZeroTimeout => None,
        ForwardError::Refused { message, .. } => Some(message.clone()).filter(|text| !text.is_empty()),
        ForwardError::Call(call) => Some(call.to_string()),
    };
    (error.code(), message)
}

/// Converts a controller's error code. An unknown number becomes `UNKNOWN_SERVER_ERROR`.
pub(crate) fn code_of(number: i32) -> ErrorCode {
    i16::try_from(number).ok().and_then(ErrorCode::from_code).unwrap_or(ErrorCode::UnknownServerError)
}

/// Converts the result of one item.
pub(crate) fn of_item(outcome: Option<Outcome>) -> ApiError {
    outcome.map_or((ErrorCode::UnknownServerError, None), |it| (code_of(it.error_code), it.message))
}

/// Returns the results of `count` items in order. If the command failed, each item gets its error.
pub(crate) fn of_items(count: usize, response: Result<Outcomes, ForwardError>) -> Vec<ApiError> {
    match response {
        Ok(response) => {
            let mut outcomes = response.outcomes.into_iter();
            (0..count).map(|_| of_item(outcomes.next())).collect()
        }
        Err(error) => vec![api_error(&error); count],
    }
}
