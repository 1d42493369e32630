//! Explains why an application has produced no output since its start, and which flag may fix that.
//!
//! The cause is usually in the check's settings: a wrong address or topic, or output without the id by which
//! the check matches it to an input record. The explanation is inferred from the brokers' client lists and
//! request logs.

use std::collections::BTreeSet;
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_report::ClientActivity;
use minikafka_request_rules::LoggedRequest;

use crate::options::Options;
use crate::profile::is_commit;
use crate::supervisor::MAX_FAILED_STARTS;

const MAX_NAMES: usize = 5;
/// The baseline (the first run, without faults) gives up after `--timeout` divided by this, if a slow start
/// cannot explain the lack of output. Examples are a wrong topic and output without ids.
const EARLY_END_DIVISOR: u32 = 9;
const ADDRESS_ADVICE: &str = "it gets a list of brokers in KAFKA_BOOTSTRAP_SERVERS; for another variable use --env \
    'NAME={bootstrap}', for one address {first-broker}, for a file --config-template, and for a fixed address --port";

/// What the brokers and the check have seen since the application's start.
pub(crate) struct Startup<'a> {
    pub(crate) options: &'a Options,
    pub(crate) clients: Vec<ClientActivity>,
    pub(crate) requests: Vec<LoggedRequest>,
    /// How many output records and result lines have had no id.
    pub(crate) anonymous: u32,
    pub(crate) results_error: Option<String>,
    /// With `--feed`: why the last record was not acknowledged. `None` once any record has been.
    pub(crate) refusal: Option<String>,
    pub(crate) lacks_token: bool,
}

/// The likely reason why there is no output yet.
pub(crate) struct Obstacle {
    pub(crate) advice: String,
    /// How long the obstacle must persist before the check gives up early. `None` if an application that is
    /// merely slow to start looks the same, so that it must get all of `--timeout`.
    pub(crate) certain_after: Option<Duration>,
}

/// Joins the first few distinct names with commas. Returns `None` if there is none.
fn join_names<'a>(names: impl Iterator<Item = &'a String>) -> Option<String> {
    let names: BTreeSet<&str> = names.map(String::as_str).filter(|it| !it.is_empty()).collect();
    (!names.is_empty()).then(|| Vec::from_iter(names.into_iter().take(MAX_NAMES)).join(", "))
}

impl Startup<'_> {
    fn read_topics(&self) -> impl Iterator<Item = &String> {
        self.clients.iter().flat_map(|it| &it.consumes_from)
    }

    pub(crate) fn is_reading(&self) -> bool {
        self.options.input_topic().is_some_and(|input| self.read_topics().any(|it| it == input))
    }

    /// Whether no flag names this topic.
    fn is_undeclared(&self, topic: &String) -> bool {
        let options = self.options;
        *topic != options.input
            && !options.is_destination(topic)
            && options.other_topics.iter().all(|(name, _)| name != topic)
    }

    /// Lists the topics that are probably outputs which the user forgot to name: the application has written
    /// records with ids to them, and neither it nor the check reads them.
    fn unread_outputs(&self) -> Option<String> {
        let written = self.requests.iter().filter(|it| !it.records.is_empty()).flat_map(|it| &it.topics);
        let is_unread =
            |topic: &&String| !topic.ends_with("-changelog") && self.read_topics().all(|it| it != *topic);
        join_names(written.filter(|it| self.is_undeclared(it)).filter(is_unread))
    }

    fn has_committed(&self) -> bool {
        self.requests.iter().any(|request| {
            is_commit(request, self.options) && request.commits.iter().any(|commit| commit.offset > 0)
        })
    }

    /// Lists the topics that no flag names, and that the application reads or has requested without success
    /// because they do not exist.
    fn other_inputs(&self) -> Option<String> {
        let is_unknown =
            |it: &&LoggedRequest| it.error.as_deref() == Some(ErrorCode::UnknownTopicOrPartition.name());
        let missing = self.requests.iter().filter(is_unknown).flat_map(|it| &it.topics);
        join_names(self.read_topics().chain(missing).filter(|it| self.is_undeclared(it)))
    }

    /// Returns the first explanation that fits what has been seen.
    pub(crate) fn obstacle(&self) -> Obstacle {
        let Options { input, template, timeout, drain, feed, .. } = self.options;
        let early_limit = Some(*timeout / EARLY_END_DIVISOR);
        let has_input = self.is_reading() || feed.is_some();
        let has_committed = self.has_committed();
        let after_drain = has_committed.then_some(*drain);

        if let Some(refusal) = &self.refusal {
            let advice = format!(
                "nothing was acknowledged, and the last feed {refusal}; check --feed, --template and --acknowledged"
            );
            Obstacle { advice, certain_after: None }
        } else if self.anonymous >= self.options.keys() && has_input {
            let advice = "the output contains no input id; it must appear as text in the key, the value or a header, \
                or use --decode";
            Obstacle { advice: advice.to_owned(), certain_after: early_limit }
        } else if let Some(topics) = self.unread_outputs() {
            let advice = format!("the application writes its records to {topics}; name that with --output");
            Obstacle { advice, certain_after: early_limit }
        } else if self.lacks_token {
            let advice = "the application got no token; it must use KAFKA_CLIENT_PROPERTIES or \
                KAFKA_LIBRDKAFKA_PROPERTIES";
            Obstacle { advice: advice.to_owned(), certain_after: None }
        } else if self.clients.is_empty() {
            let advice = format!("no client has connected; unless it is still starting: {ADDRESS_ADVICE}");
            Obstacle { advice, certain_after: None }
        } else if !has_input && let Some(topics) = self.other_inputs() {
            let advice = format!(
                "the application asks for {topics:?}, and does not read {input:?}; correct --input, or add --topic"
            );
            Obstacle { advice, certain_after: early_limit }
        } else if !has_input {
            let advice = format!(
                "the application has connected, but does not read {input:?} yet; if --input is right, it is slow or hangs"
            );
            Obstacle { advice, certain_after: None }
        } else if let Some(error) = &self.results_error {
            Obstacle { advice: error.clone(), certain_after: after_drain }
        } else {
            let verb = if has_committed { "commits" } else { "takes" };
            let advice = format!(
                "the application {verb} its input, {}, without output; change that with --template or --encode, flush the output, or raise \
                 {} if it is slow",
                template.value,
                if has_committed { "--drain" } else { "--timeout" }
            );
            Obstacle { advice, certain_after: after_drain }
        }
    }

    /// Explains why the application keeps exiting at its start. `printed` is its own output.
    pub(crate) fn explain_exits(&self, printed: &str) -> String {
        let printed = printed.to_lowercase();
        let advice = if ["eaddrinuse", "already in use"].iter().any(|it| printed.contains(it)) {
            "a port or name that it needs is in use; give it {free-port}, or use -j 1".to_owned()
        } else if self.is_reading() || (self.options.feed.is_some() && !self.clients.is_empty()) {
            format!("its input is {} (--template)", self.options.template.value)
        } else if self.clients.is_empty() {
            format!("see its output below. If that is about the address: {ADDRESS_ADVICE}")
        } else {
            self.obstacle().advice
        };
        format!("the application exited {MAX_FAILED_STARTS} times before it had processed a record: {advice}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_follows_what_the_brokers_saw() {
        let options = &Options {
            input: "in".to_owned(),
            outputs: vec!["out".to_owned()],
            partitions: 1,
            ..Options::default()
        };
        let reading = |topics: &[&str]| Startup {
            options,
            clients: topics
                .iter()
                .map(|it| ClientActivity { consumes_from: [(*it).to_owned()].into(), ..Default::default() })
                .collect(),
            requests: Vec::new(),
            anonymous: 0,
            results_error: None,
            refusal: None,
            lacks_token: false,
        };
        let write = || {
            vec![LoggedRequest { topics: vec!["bills".to_owned()], records: vec![1], ..Default::default() }]
        };
        for (startup, advice, ends_early) in [
            (reading(&[]), "--env", false),
            (reading(&["orders"]), "asks for \"orders\"", true),
            (reading(&["in"]), "--template", false),
            (Startup { anonymous: 2, ..reading(&["in"]) }, "--decode", true),
            (Startup { requests: write(), ..reading(&["in"]) }, "to bills; name that with --output", true),
            (Startup { requests: write(), ..reading(&["in", "bills"]) }, "--template", false),
            (Startup { refusal: Some("got 404".to_owned()), ..reading(&[]) }, "got 404", false),
        ] {
            let obstacle = startup.obstacle();
            assert!(obstacle.advice.contains(advice), "{advice}: {}", obstacle.advice);
            assert_eq!(obstacle.certain_after.is_some(), ends_early, "{advice}");
        }
        for (topics, printed, advice) in [
            (&[][..], "bad port", "{first-broker}"),
            (&["in"], "Address already in use", "-j 1"),
            (&["in"], "KeyError", "--template"),
        ] {
            let text = reading(topics).explain_exits(printed);
            assert!(
                text.contains(advice) && (advice == "--template" || !text.contains("(--template)")),
                "{text}"
            );
        }
    }
}
