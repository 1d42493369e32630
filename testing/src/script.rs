//! Builds the rules that brokers apply to client requests.

use std::time::Duration;

use minikafka_broker::{RequestFaults, RuleHits};
use minikafka_model::ErrorCode;
use minikafka_request_rules::{Rule, RuleAction, can_fail};
use minikafka_wire::ApiKey;

/// The fault to apply to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Then {
    /// Returns this error for every item of the request, without executing it.
    Refuse(ErrorCode),
    /// Closes the connection without executing the request.
    LoseRequest,
    /// Lets the broker handle the request, then closes the connection without a response.
    LoseAnswer,
    /// Delays the response, and therefore later responses on the same connection.
    Delay(Duration),
}

/// Selects the requests that a rule applies to.
#[derive(Debug)]
#[must_use = "call `then` to add the rule"]
pub struct When<'a> {
    rules: &'a RequestFaults,
    api: ApiKey,
    /// The only broker at which the rule applies, or `None` for all.
    broker: Option<i32>,
    /// The only matching request to which the rule applies, counted from 1, or `None` for all.
    call: Option<u64>,
}

impl<'a> When<'a> {
    pub(crate) fn new(rules: &'a RequestFaults, api: ApiKey) -> When<'a> {
        When { rules, api, broker: None, call: None }
    }

    /// Matches only requests to this broker.
    pub fn at(mut self, broker: i32) -> When<'a> {
        self.broker = Some(broker);
        self
    }

    /// Applies only to the n-th matching request from now on, counted from 1.
    pub fn call(mut self, number: u64) -> When<'a> {
        self.call = Some(number);
        self
    }

    /// Adds the rule with the given fault.
    ///
    /// # Panics
    /// If [`Then::Refuse`] is used with an API for which no error response can be built.
    pub fn then(self, then: Then) -> RuleHandle {
        let When { rules, api, broker, call } = self;
        let rule = match then {
            Then::Refuse(error) => {
                assert!(can_fail(api), "{api} cannot be refused by a rule, only lost or delayed");
                Rule::error(api, error)
            }
            Then::LoseRequest => Rule::new(api, RuleAction::Disconnect),
            Then::LoseAnswer => Rule::new(api, RuleAction::LoseResponse),
            Then::Delay(delay) => {
                let delay_ms = Some(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
                Rule { delay_ms, ..Rule::new(api, RuleAction::Delay) }
            }
        };
        RuleHandle { hits: rules.add(Rule { broker, ..rule }, call) }
    }
}

/// A handle to an installed rule.
#[derive(Debug, Clone)]
pub struct RuleHandle {
    hits: RuleHits,
}

impl RuleHandle {
    /// Returns how many requests the rule has been applied to.
    pub fn hits(&self) -> u64 {
        self.hits.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "cannot be refused")]
    fn a_refusal_without_a_place_is_a_mistake() {
        let _ = When::new(&RequestFaults::default(), ApiKey::ApiVersions)
            .then(Then::Refuse(ErrorCode::NetworkException));
    }
}
