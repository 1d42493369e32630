//! Rules that inject faults into client requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_wire::ApiKey;
use parking_lot::Mutex;

use crate::refusal;

/// The fault to apply to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Then {
    /// Returns this error for every item of the request, without forwarding it to the broker.
    Refuse(ErrorCode),
    /// Closes the connection before the broker receives the request.
    LoseRequest,
    /// Lets the broker handle the request, then closes the connection without a response.
    LoseAnswer,
    /// Delays the response, and therefore later responses on the same connection.
    AnswerLate(Duration),
}

/// Which matching requests a rule applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Calls {
    Every,
    /// Counted from 1.
    Only(u64),
}

#[derive(Debug)]
struct Rule {
    api: ApiKey,
    broker: Option<i32>,
    calls: Calls,
    then: Then,
    /// The number of matching requests since the rule was added.
    seen: u64,
    happened: Arc<AtomicU64>,
}

/// The rules of a cluster in creation order. The first match applies.
#[derive(Debug, Default)]
pub(crate) struct Script {
    rules: Mutex<Vec<Rule>>,
}

impl Script {
    /// Returns the fault for a request, if any.
    pub(crate) fn decide(&self, api: ApiKey, broker: i32) -> Option<Then> {
        let mut decided = None;
        for rule in self.rules.lock().iter_mut() {
            if rule.api != api || rule.broker.is_some_and(|wanted| wanted != broker) {
                continue;
            }
            rule.seen += 1;
            let is_meant = match rule.calls {
                Calls::Every => true,
                Calls::Only(call) => rule.seen == call,
            };
            if is_meant && decided.is_none() {
                rule.happened.fetch_add(1, Ordering::SeqCst);
                decided = Some(rule.then);
            }
        }
        decided
    }

    pub(crate) fn clear(&self) {
        self.rules.lock().clear();
    }
}

/// Selects the requests that a rule applies to.
#[derive(Debug)]
#[must_use = "call `then` to add the rule"]
pub struct When<'a> {
    script: &'a Script,
    api: ApiKey,
    broker: Option<i32>,
    calls: Calls,
}

impl<'a> When<'a> {
    pub(crate) fn new(script: &'a Script, api: ApiKey) -> When<'a> {
        When { script, api, broker: None, calls: Calls::Every }
    }

    /// Matches only requests to this broker.
    pub fn at(mut self, broker: i32) -> When<'a> {
        self.broker = Some(broker);
        self
    }

    /// Applies only to the n-th matching request from now on, counted from 1.
    pub fn call(mut self, number: u64) -> When<'a> {
        self.calls = Calls::Only(number);
        self
    }

    /// Adds the rule with the given fault.
    ///
    /// # Panics
    /// If [`Then::Refuse`] is used with an API for which no error response can be built.
    pub fn then(self, then: Then) -> Planned {
        let When { script, api, broker, calls } = self;
        assert!(
            !matches!(then, Then::Refuse(_)) || refusal::can_be_refused(api),
            "{api} cannot be refused by script, only lost or answered late"
        );
        let happened = Arc::new(AtomicU64::new(0));
        let rule = Rule { api, broker, calls, then, seen: 0, happened: Arc::clone(&happened) };
        script.rules.lock().push(rule);
        Planned { happened }
    }
}

/// A handle to an installed rule.
#[derive(Debug, Clone)]
pub struct Planned {
    happened: Arc<AtomicU64>,
}

impl Planned {
    /// Returns how many requests the rule has been applied to.
    pub fn happened(&self) -> u64 {
        self.happened.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_counts_matching_requests() {
        let script = Script::default();
        let second = When::new(&script, ApiKey::Produce).at(2).call(2).then(Then::LoseRequest);
        let all = When::new(&script, ApiKey::Produce).then(Then::LoseAnswer);
        assert_eq!(script.decide(ApiKey::Fetch, 2), None);
        assert_eq!(script.decide(ApiKey::Produce, 1), Some(Then::LoseAnswer), "another broker");
        assert_eq!(script.decide(ApiKey::Produce, 2), Some(Then::LoseAnswer), "its first call");
        assert_eq!(script.decide(ApiKey::Produce, 2), Some(Then::LoseRequest));
        assert_eq!((second.happened(), all.happened()), (1, 2));
        script.clear();
        assert_eq!(script.decide(ApiKey::Produce, 2), None);
    }

    #[test]
    #[should_panic(expected = "cannot be refused")]
    fn a_refusal_without_a_place_is_a_mistake() {
        let _ = When::new(&Script::default(), ApiKey::ApiVersions)
            .then(Then::Refuse(ErrorCode::NetworkException));
    }
}
