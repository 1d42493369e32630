//! The settings of `minikafka check`, and their validation.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use minikafka_codec::{Codec, Encoder, Format};
use minikafka_request_rules::RecordIds;
use regex::Regex;

use crate::acceptance::Acceptance;
use crate::scenario::Scenario;
use crate::schedule::{MAX_OUTAGE, Schedule};

/// The environment variable with a directory that is empty at the start of each scenario.
pub const DIRECTORY_VARIABLE: &str = "MINIKAFKA_CHECK_DIR";
/// The placeholder for a port that no other instance of the application gets.
pub(crate) const FREE_PORT: &str = "{free-port}";
/// The placeholder for the first bootstrap address.
pub(crate) const FIRST_BROKER: &str = "{first-broker}";
/// The placeholder for the path of the filled `--config-template`.
pub(crate) const CONFIG_FILE: &str = "{config-file}";
/// The environment variable with the port of [`FREE_PORT`].
pub(crate) const PORT_VARIABLE: &str = "MINIKAFKA_CHECK_PORT";
const ID_PLACEHOLDERS: [&str; 3] = ["{id}", "{uuid}", "{int32}"];
const MAX_TEMPLATE_BYTES: usize = 100_000;

/// The settings of a check.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The `minikafka` executable that runs the nodes.
    pub program: PathBuf,
    /// The application and its arguments.
    pub command: Vec<String>,
    /// The topic that the application reads. Empty with `feed`.
    pub input: String,
    /// The topics that the application writes its results to.
    pub outputs: Vec<String>,
    /// The topics for records that the application gives up on.
    pub dead_letters: Vec<String>,
    /// Further topics to create, with their numbers of partitions.
    pub other_topics: Vec<(String, i32)>,
    /// The number of partitions of the input and of each output.
    pub partitions: i32,
    /// A shell command that prints results, one per line.
    pub results: Option<String>,
    /// A shell command to run before each scenario.
    pub setup: Option<String>,
    /// The shape of an input record.
    pub template: Template,
    /// Whether duplicates and aborted input break the guarantee.
    pub exactly_once: bool,
    /// Whether reordered records break the guarantee.
    pub ordered: bool,
    /// Whether the clusters are secured, and the application logs in with OAuth.
    pub oauth: bool,
    /// The scenarios after the baseline.
    pub scenarios: Vec<Scenario>,
    /// How many clusters run at once.
    pub jobs: usize,
    /// Varies the batches of the input and the moment of each fault.
    pub seed: u64,
    /// The limit on each wait for the application.
    pub timeout: Duration,
    /// The directory for the logs and recordings of runs that do not pass or have warnings.
    pub report_dir: PathBuf,
    /// A URL or shell command that hands each record to a producer.
    pub feed: Option<String>,
    /// Matches the responses of `feed` that acknowledge a record.
    pub acknowledged: Option<Regex>,
    /// Whether some input has no output by design.
    pub filter: bool,
    /// How long missing output may take to arrive.
    pub drain: Duration,
    /// How long an outage lasts.
    pub outage: Duration,
    /// The number of records in a backlog. By default it depends on the application's speed.
    pub backlog: Option<u32>,
    pub destination: Option<Destination>,
    /// A shell command that turns the value of an input record into bytes.
    pub encode: Option<String>,
    /// A shell command that turns the value of an output record into text.
    pub decode: Option<String>,
    pub formats: Formats,
    /// The port of the first broker. By default each cluster takes free ports.
    pub port: Option<u16>,
    /// Further variables for the user's commands, with placeholders.
    pub environment: Vec<(String, String)>,
    pub config_template: Option<ConfigTemplate>,
    /// Where the user's commands run, if not in the current directory.
    pub working_directory: Option<PathBuf>,
    /// A shell command that prints the ids which the application has stored and is still to send.
    pub pending: Option<String>,
    /// For how long to run random schedules of faults after the scenarios.
    pub explore: Option<Duration>,
    /// A schedule to run after the baseline.
    pub schedule: Option<Schedule>,
    /// The scenarios that the user has taken out of `scenarios`.
    pub skipped: Vec<Scenario>,
    /// The findings that do not fail the check.
    pub accepted: Vec<Acceptance>,
    pub fail_on_warning: bool,
    pub invocation: Invocation,
}

/// The command line of the check, quoted for a shell, without the flags that choose its runs.
#[derive(Debug, Clone, Default)]
pub struct Invocation {
    /// From the program's name to the last flag.
    pub flags: String,
    /// From `--` on, if the command line names the application.
    pub application: String,
}

impl Invocation {
    /// The command that runs one schedule again.
    pub(crate) fn repeat(&self, schedule: &Schedule, seed: u64) -> String {
        let Self { flags, application } = self;
        format!("{flags} --seed {seed} --schedule '{schedule}' {application}").trim().to_owned()
    }
}

/// How the filled template becomes bytes, and how the output becomes text.
#[derive(Debug, Clone, Default)]
pub struct Formats {
    pub input_key: Encoder,
    pub input_value: Encoder,
    pub codec: Codec,
    pub output_key: Format,
    pub output_value: Format,
}

/// The shell commands that make the application's destination fail, and work again.
#[derive(Debug, Clone)]
pub struct Destination {
    pub break_command: String,
    pub repair_command: String,
}

/// A configuration file of the application, with placeholders.
#[derive(Debug, Clone)]
pub struct ConfigTemplate {
    pub file_name: PathBuf,
    pub text: String,
}

/// The parts of an input record, with the placeholders `{id}`, `{uuid}`, `{int32}` and `{key}`.
#[derive(Debug, Clone, Default)]
pub struct Template {
    pub key: String,
    pub value: String,
    /// The name and value of each header.
    pub headers: Vec<(String, String)>,
}

/// A combination of options that cannot work.
#[derive(Debug, thiserror::Error)]
pub enum InvalidOptions {
    #[error("topic {0:?} is named twice; the input and all outputs must differ")]
    RepeatedTopic(String),
    #[error("{0:?} is not a valid topic name; use up to 249 letters, digits, dots, dashes and underscores")]
    TopicName(String),
    #[error(
        "the records would carry no id; put {{id}}, {{uuid}} or {{int32}} into --template, --key or a --header"
    )]
    NoId,
    #[error("--key needs {{key}} or {{id}}, because the records are spread over partitions")]
    ConstantKey,
    #[error("--ordered needs keys that repeat; remove the id from --key")]
    UniqueKeys,
    #[error("an input record may have at most {MAX_TEMPLATE_BYTES} bytes")]
    TooLarge,
    #[error("the scenario token-expired needs --oauth")]
    NoOAuth,
    #[error("the scenario {0} needs --break and --repair")]
    NoDestination(&'static str),
    #[error("--outage may be at most 30m")]
    LongOutage,
    #[error("only one cluster at a time can have the fixed --port; remove --jobs")]
    SharedPort,
    #[error("{CONFIG_FILE} needs --config-template")]
    NoConfigTemplate,
    #[error("--feed cannot post to an https URL; use http, or a command such as `curl -fsS --json @- URL`")]
    Https,
    #[error("{0} does not fit its format: {1}")]
    Encoding(&'static str, minikafka_codec::Error),
}

fn has_id(text: &str) -> bool {
    ID_PLACEHOLDERS.iter().any(|it| text.contains(it))
}

/// Kafka's rule for the name of a topic.
fn is_legal_topic_name(name: &str) -> bool {
    const MAX_BYTES: usize = 249;
    let is_legal = |it: char| it.is_ascii_alphanumeric() || matches!(it, '.' | '_' | '-');
    (1..=MAX_BYTES).contains(&name.len()) && name.chars().all(is_legal) && !matches!(name, "." | "..")
}

impl Options {
    /// Checks the options before anything is started.
    pub fn validate(&self) -> Result<(), InvalidOptions> {
        let mut seen = BTreeSet::new();
        for (name, _) in self.topics() {
            if !is_legal_topic_name(name) {
                return Err(InvalidOptions::TopicName(name.clone()));
            }
            if !seen.insert(name) {
                return Err(InvalidOptions::RepeatedTopic(name.clone()));
            }
        }

        let key = &self.template.key;
        let faults = || self.scenarios.iter().copied().chain(self.schedule.iter().flat_map(Schedule::faults));
        if !self.record_texts().any(has_id) {
            Err(InvalidOptions::NoId)
        } else if self.record_texts().map(str::len).sum::<usize>() > MAX_TEMPLATE_BYTES {
            Err(InvalidOptions::TooLarge)
        } else if !has_id(key) && !key.contains("{key}") {
            Err(InvalidOptions::ConstantKey)
        } else if self.ordered && has_id(key) {
            Err(InvalidOptions::UniqueKeys)
        } else if !self.oauth && faults().any(|it| it == Scenario::TokenExpired) {
            Err(InvalidOptions::NoOAuth)
        } else if let Some(scenario) = faults().find(|it| it.flag() == Some("--break"))
            && self.destination.is_none()
        {
            Err(InvalidOptions::NoDestination(scenario.name()))
        } else if self.outage > MAX_OUTAGE {
            Err(InvalidOptions::LongOutage)
        } else if self.port.is_some() && self.jobs > 1 {
            Err(InvalidOptions::SharedPort)
        } else if self.uses(CONFIG_FILE) && self.config_template.is_none() {
            Err(InvalidOptions::NoConfigTemplate)
        } else if self.feed.as_ref().is_some_and(|it| it.starts_with("https://")) {
            Err(InvalidOptions::Https)
        } else {
            self.try_encoding("--key", &self.formats.input_key, key)?;
            self.try_encoding("--template", &self.formats.input_value, &self.template.value)
        }
    }

    /// Checks that a part of the template fits its format, by encoding it for the first record.
    fn try_encoding(&self, flag: &'static str, encoder: &Encoder, text: &str) -> Result<(), InvalidOptions> {
        let example = self.fill(text, self.new_ids(), 0);
        encoder.encode(example.into()).map(drop).map_err(|error| InvalidOptions::Encoding(flag, error))
    }

    /// Replaces the placeholders in a part of the template for one record.
    pub(crate) fn fill(&self, text: &str, ids: RecordIds, number: u32) -> String {
        text.replace("{id}", &ids.id(number))
            .replace("{uuid}", &ids.uuid(number))
            .replace("{int32}", &ids.int32(number))
            .replace("{key}", &(number % self.keys().max(1)).to_string())
    }

    /// Whether the output must be decoded before record ids can be found in it.
    pub(crate) fn decodes_output(&self) -> bool {
        self.decode.is_some()
            || self.formats.output_key != Format::Raw
            || self.formats.output_value != Format::Raw
    }

    /// Whether concurrent scenarios would interfere with each other through a shared port, file or database.
    ///
    /// Each scenario has its own directory and port. A command that refers to neither is assumed to use
    /// something that all scenarios share.
    pub fn shares_state(&self) -> bool {
        let uses_own_directory = |text: &str| text.contains(DIRECTORY_VARIABLE);
        let feeds_own_instance = |feed: &str| {
            uses_own_directory(feed)
                || feed.contains(PORT_VARIABLE)
                || feed.contains(FREE_PORT)
                || feed.contains("{dir}")
        };
        let breaking = self.destination.iter().map(|it| &it.break_command);
        self.port.is_some()
            || self
                .results
                .iter()
                .chain(&self.setup)
                .chain(&self.pending)
                .chain(breaking)
                .any(|it| !uses_own_directory(it))
            || self.feed.as_deref().is_some_and(|it| !feeds_own_instance(it))
    }

    /// The input topic, or `None` if the application is a producer that gets its records through `--feed`.
    pub(crate) fn input_topic(&self) -> Option<&String> {
        self.feed.is_none().then_some(&self.input)
    }

    /// The topics that the check creates, with their numbers of partitions.
    pub(crate) fn topics(&self) -> impl Iterator<Item = (&String, i32)> {
        let named = self.input_topic().into_iter().chain(&self.outputs).chain(&self.dead_letters);
        let others = self.other_topics.iter().map(|(name, partitions)| (name, *partitions));
        named.map(|name| (name, self.partitions)).chain(others)
    }

    pub(crate) fn creates(&self, topic: &str) -> bool {
        self.topics().any(|(name, _)| name == topic)
    }

    /// Whether the check reads this topic.
    pub(crate) fn is_destination(&self, topic: &String) -> bool {
        self.outputs.contains(topic) || self.dead_letters.contains(topic)
    }

    /// Whether the application's arguments, variables or configuration contain a placeholder.
    pub(crate) fn uses(&self, placeholder: &str) -> bool {
        let values = self.environment.iter().map(|(_, value)| value);
        let config = self.config_template.iter().map(|it| &it.text);
        self.command.iter().chain(values).chain(config).any(|it| it.contains(placeholder))
    }

    /// The parts of an input record that may contain placeholders, and the URL or command of `--feed`.
    fn record_texts(&self) -> impl Iterator<Item = &str> {
        let Template { key, value, headers } = &self.template;
        let headers = headers.iter().map(|(_, value)| value);
        [key, value].into_iter().chain(headers).chain(&self.feed).map(String::as_str)
    }

    /// Draws the ids for a run's records. They do not come from the seed, because a file or database may
    /// still hold the ids of an earlier check.
    pub(crate) fn new_ids(&self) -> RecordIds {
        let ids = RecordIds::new(rand::random());
        if self.record_texts().any(|it| it.contains("{int32}")) { ids.with_int32() } else { ids }
    }

    /// The number of input keys. Each partition has two.
    pub(crate) fn keys(&self) -> u32 {
        2 * self.partitions.unsigned_abs()
    }
}
