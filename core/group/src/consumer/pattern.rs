//! Matches a subscription's regular expression against the topics, a few new topics at a time.
//!
//! A client chooses the expression, so matching can be slow, and all other groups of the coordinator's
//! partition wait while it runs. So a *pass* over all topics is divided into short *steps*, which the group
//! runs from its timer and its heartbeats. The result applies only when the pass is complete. A new pass is
//! needed whenever the topics or the ACLs change, which raises `Operation::topics_version`.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;

use minikafka_metadata::{Image, Requester};
use minikafka_model::acl::Operation::Describe;
use minikafka_model::acl::ResourceType::Topic;
use minikafka_model::pattern::{Dialect, translate};
use minikafka_model::{ErrorCode, TopicId, Uuid};
use minikafka_wire::consumer_offsets::ResolvedRegex;
use regex::bytes::{Regex, RegexBuilder};

use crate::limits::{MAX_COMPILED_REGEX_BYTES, MAX_REGEX_BYTES, REGEX_STEP_BYTES};
use crate::message::Rejection;
use crate::operation::Operation;
use crate::record::{Key, REGEX};

/// Compiles an expression in RE2's dialect that must match an entire name. Matching takes linear time.
///
/// # Errors
/// Returns INVALID_REGULAR_EXPRESSION if the expression is invalid or too large.
pub fn compile(source: &str) -> Result<Regex, Rejection> {
    let invalid = |problem| (ErrorCode::InvalidRegularExpression, format!("SubscribedTopicRegex {problem}."));
    if source.len() > MAX_REGEX_BYTES {
        return Err(invalid(format!("is longer than {MAX_REGEX_BYTES} bytes")));
    }

    let not_valid =
        |error: &dyn Error| invalid(format!("`{source}` is not a valid regular expression: {error}"));
    let translation = translate(source, Dialect::Re2).map_err(|error| not_valid(&error))?;

    let mut builder = RegexBuilder::new(&format!("^(?:{})$", translation.text));
    builder.size_limit(MAX_COMPILED_REGEX_BYTES).build().map_err(|error| match error {
        // Do not use this error's message: it would quote the translation and not the client's text.
        regex::Error::Syntax(_) => invalid(format!("`{source}` is nested too deeply")),
        other => not_valid(&other),
    })
}

/// The topics that match one expression.
#[derive(Debug, Default)]
pub(crate) struct Pattern {
    /// The result of the last complete pass, or the stored one after a load.
    pub(super) topics: BTreeSet<String>,
    /// The topics version and the metadata of the last complete pass.
    last_pass: Option<(u64, Image)>,
    /// The pass that is under way.
    pass: Option<Pass>,
    /// With an authorizer, the id and identity of the member whose permissions limit the matches. It is not
    /// stored, so after a load the topics stay as they are until a subscriber sends a heartbeat.
    pub(super) subscriber: Option<(String, Requester)>,
}

/// The state of a pass over all topics, between two of its steps.
#[derive(Debug)]
struct Pass {
    /// The compiled expression. It is `None` for a stored expression that does not compile, which matches
    /// nothing.
    regex: Option<Regex>,
    /// The topics version at the start of the pass.
    version: u64,
    /// The metadata at the start of the pass, which all its steps use.
    image: Image,
    /// The topic at which the next step begins.
    next: TopicId,
    /// The matches so far.
    found: BTreeSet<String>,
}

impl Pattern {
    pub(crate) fn from_record(record: ResolvedRegex) -> Pattern {
        Pattern { topics: record.topics.into_iter().collect(), ..Pattern::default() }
    }

    /// Whether a pass is under way, so that `topics` may be incomplete.
    pub(crate) fn is_matching(&self) -> bool {
        self.pass.is_some()
    }

    /// Whether there is no step to run. Either the matches are up to date, or ACLs apply and there is no
    /// `subscriber` yet whose permissions could be checked.
    pub(super) fn is_current(&self, op: &Operation) -> bool {
        (op.config.has_authorizer && self.subscriber.is_none())
            || self.last_pass.as_ref().is_some_and(|(version, _)| *version == op.topics_version)
    }

    /// Matches with this member's permissions from now on. Another identity may see other topics, so a change
    /// of identity discards the last pass and the running one.
    pub(super) fn set_subscriber(&mut self, id: &str, requester: &Requester) {
        if self.subscriber.as_ref().is_none_or(|(_, old)| old != requester) {
            self.last_pass = None;
            self.pass = None;
        }
        self.subscriber = Some((id.to_owned(), requester.clone()));
    }

    /// Matches some of the topics that are new since the last pass. Returns whether `topics` changed.
    pub(super) fn step(&mut self, op: &mut Operation, source: &str) -> bool {
        let mut pass = self.pass.take().unwrap_or_else(|| Pass {
            regex: compile(source).ok(),
            version: op.topics_version,
            image: op.cx.image.clone(),
            next: TopicId(Uuid::ZERO),
            found: BTreeSet::new(),
        });

        if self.advance(&mut pass) {
            self.finish(op, source, pass)
        } else {
            self.pass = Some(pass);
            false
        }
    }

    /// Continues a pass until it has matched [`REGEX_STEP_BYTES`] of names. Returns whether it is complete.
    fn advance(&self, pass: &mut Pass) -> bool {
        let acls = pass.image.acls();
        let is_visible = |name: &str| match &self.subscriber {
            Some((_, requester)) => acls.authorize(requester, Describe, Topic, name).is_ok(),
            None => true,
        };
        // If the ACLs have not changed, the result of the last pass still holds for the topics that existed
        // then, and only new topics need matching.
        let reusable = self.last_pass.as_ref().filter(|(_, image)| Arc::ptr_eq(image.acls(), acls));

        let mut matched_bytes = 0;
        for (id, topic) in pass.image.topics().range(pass.next..) {
            if matched_bytes >= REGEX_STEP_BYTES {
                pass.next = *id;
                return false;
            }

            let is_known = reusable.is_some_and(|(_, image)| image.topic(*id).is_some());
            let matches = if is_known {
                self.topics.contains(&*topic.name)
            } else {
                matched_bytes += topic.name.len();
                pass.regex.as_ref().is_some_and(|regex| regex.is_match(topic.name.as_bytes()))
                    && is_visible(&topic.name)
            };
            if matches {
                pass.found.insert(topic.name.to_string());
            }
        }
        true
    }

    /// Applies the result of a complete pass, and stores the topics if they changed. Returns whether they
    /// did.
    fn finish(&mut self, op: &mut Operation, source: &str, pass: Pass) -> bool {
        let changed = pass.found != self.topics;
        if changed {
            let record = ResolvedRegex {
                topics: pass.found.iter().cloned().collect(),
                version: pass.image.offset().map_or(-1, |offset| offset.0),
                timestamp: op.cx.now.wall.0,
            };
            op.write(Key::Item(REGEX, source), &record);
        }

        self.topics = pass.found;
        self.last_pass = Some((pass.version, pass.image));
        changed
    }
}
