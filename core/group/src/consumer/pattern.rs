//! Matches a subscription's regular expression against the topics, a few new topics at a time.

use std::collections::BTreeSet;
use std::sync::Arc;

use minikafka_metadata::{Image, Requester};
use minikafka_model::acl::Operation::Describe;
use minikafka_model::acl::ResourceType::Topic;
use minikafka_model::{ErrorCode, TopicId, Uuid};
use minikafka_wire::consumer_offsets::ResolvedRegex;
use regex::bytes::{Regex, RegexBuilder};

use crate::limits::{MAX_COMPILED_REGEX_BYTES, MAX_REGEX_BYTES, MAX_UNICODE_REGEX_BYTES, REGEX_STEP_BYTES};
use crate::message::Rejection;
use crate::operation::Operation;
use crate::record::{Key, REGEX};

/// Compiles an expression that must match an entire name.
///
/// # Errors
/// The expression is invalid or too large.
pub fn compile(source: &str) -> Result<Regex, Rejection> {
    let invalid = |problem| (ErrorCode::InvalidRegularExpression, format!("SubscribedTopicRegex {problem}."));
    if source.len() > MAX_REGEX_BYTES {
        return Err(invalid(format!("is longer than {MAX_REGEX_BYTES} bytes")));
    }
    if source.len() > MAX_UNICODE_REGEX_BYTES && has_unicode_flag(source) {
        return Err(invalid(format!("has the flag u and is longer than {MAX_UNICODE_REGEX_BYTES} bytes")));
    }
    let build =
        |source: &str| RegexBuilder::new(source).unicode(false).size_limit(MAX_COMPILED_REGEX_BYTES).build();
    let expanded = expand_quotes(source);
    // The expression is first compiled alone, because `a)(b` would be valid inside the anchors.
    build(&expanded)
        .and_then(|_| build(&format!("^(?:{expanded})$")))
        .map_err(|error| invalid(format!("`{source}` is not a valid regular expression: {error}")))
}

/// Whether a group sets the flag `u`, as in `(?u)` or `(?iu:a)`. With the flag `x`, blanks and comments may
/// precede the question mark.
fn has_unicode_flag(source: &str) -> bool {
    source.split('?').skip(1).any(|rest| {
        let flags = rest.split_once([')', ':']).map_or("", |(flags, _)| flags);
        flags.contains('u') && flags.chars().all(|flag| "imsUuRx-".contains(flag))
    })
}

/// Rewrites RE2's `\Q...\E`, which Java's `Pattern.quote` produces and the regex crate lacks.
fn expand_quotes(mut rest: &str) -> String {
    let mut expanded = String::new();
    while let Some((before, after)) = rest.split_once(r"\Q") {
        let (literal, after) = after.split_once(r"\E").unwrap_or((after, ""));
        expanded.extend([before, &regex::escape(literal)]);
        rest = after;
    }
    expanded + rest
}

/// The topics that match one expression.
#[derive(Debug, Default)]
pub(crate) struct Pattern {
    pub(super) topics: BTreeSet<String>,
    /// The topics version and the metadata of the last complete pass.
    matched: Option<(u64, Image)>,
    pass: Option<Pass>,
    /// With an authorizer, the id and identity of the member whose permissions limit the matches. It is not
    /// stored, so after a load the topics stay as they are until a subscriber sends a heartbeat.
    pub(super) subscriber: Option<(String, Requester)>,
}

#[derive(Debug)]
struct Pass {
    /// `None` for a stored expression that does not compile, which matches nothing.
    regex: Option<Regex>,
    version: u64,
    image: Image,
    next: TopicId,
    found: BTreeSet<String>,
}

impl Pattern {
    pub(crate) fn from_record(record: ResolvedRegex) -> Pattern {
        Pattern { topics: record.topics.into_iter().collect(), ..Pattern::default() }
    }

    pub(crate) fn is_matching(&self) -> bool {
        self.pass.is_some()
    }

    pub(super) fn is_current(&self, op: &Operation) -> bool {
        (op.config.has_authorizer && self.subscriber.is_none())
            || self.matched.as_ref().is_some_and(|(version, _)| *version == op.topics_version)
    }

    pub(super) fn set_subscriber(&mut self, id: &str, requester: &Requester) {
        if self.subscriber.as_ref().is_none_or(|(_, old)| old != requester) {
            (self.matched, self.pass) = (None, None);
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
        let acls = pass.image.acls();
        let previous = self.matched.as_ref().filter(|(_, image)| Arc::ptr_eq(image.acls(), acls));
        let visible = |name: &str| {
            self.subscriber.iter().all(|(_, it)| acls.authorize(it, Describe, Topic, name).is_ok())
        };
        let mut cost = 0;
        for (id, topic) in pass.image.topics().range(pass.next..) {
            if cost >= REGEX_STEP_BYTES {
                pass.next = *id;
                self.pass = Some(pass);
                return false;
            }
            let matches = if previous.is_some_and(|(_, image)| image.topic(*id).is_some()) {
                self.topics.contains(&*topic.name)
            } else {
                cost += topic.name.len();
                pass.regex.as_ref().is_some_and(|regex| regex.is_match(topic.name.as_bytes()))
                    && visible(&topic.name)
            };
            if matches {
                pass.found.insert(topic.name.to_string());
            }
        }
        let changed = pass.found != self.topics;
        if changed {
            let record = ResolvedRegex {
                topics: pass.found.iter().cloned().collect(),
                version: pass.image.offset().map_or(-1, |offset| offset.0),
                timestamp: op.cx.now.wall.0,
            };
            op.write(Key::Item(REGEX, source), &record);
        }
        (self.topics, self.matched) = (pass.found, Some((pass.version, pass.image)));
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_expression_may_turn_on_unicode() {
        let classes = r"[\w\W]".repeat(30);
        assert!(compile(&format!("(?i)(a?users:){classes}")).is_ok() && compile(r"(?u)\d").is_ok());
        for flags in ["(?u)", "(?iu:a)", "(?x)( ?u)"] {
            assert!(compile(&format!("{flags}{classes}")).is_err_and(|(_, text)| text.contains("flag u")));
        }
    }
}
