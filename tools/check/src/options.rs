//! What to check, and how.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use crate::scenario::Scenario;

/// The environment variable with a directory that is empty at the start of each scenario.
pub const DIRECTORY_VARIABLE: &str = "MINIKAFKA_CHECK_DIR";
const MAX_TEMPLATE_BYTES: usize = 100_000;

/// The settings of a check.
#[derive(Debug, Clone)]
pub struct Options {
    /// The `minikafka` executable that runs the nodes.
    pub program: PathBuf,
    /// The application and its arguments.
    pub command: Vec<String>,
    /// The topic that the application reads.
    pub input: String,
    /// The topics that it writes its results to.
    pub outputs: Vec<String>,
    /// The topics for records that it gives up on.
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
    /// Whether reordered records break it.
    pub ordered: bool,
    /// Whether the clusters are secured, and the application logs in with OAuth.
    pub oauth: bool,
    /// The scenarios after the baseline.
    pub scenarios: Vec<Scenario>,
    /// How many of them run at once.
    pub jobs: usize,
    /// Varies the batches of the input and the moment of each fault.
    pub seed: u64,
    /// The limit on each wait for the application.
    pub timeout: Duration,
    /// Receives the evidence of the scenarios that do not pass.
    pub report_dir: PathBuf,
}

/// The parts of an input record, with the placeholders `{id}` and `{key}`.
#[derive(Debug, Clone)]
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
    #[error("the records would carry no id; put {{id}} into --template, --key or a --header")]
    NoId,
    #[error("--key needs {{key}} or {{id}}, because the records are spread over partitions")]
    ConstantKey,
    #[error("--ordered needs keys that repeat; remove {{id}} from --key")]
    UniqueKeys,
    #[error("an input record may have at most {MAX_TEMPLATE_BYTES} bytes")]
    TooLarge,
    #[error("the scenario token-expired needs --oauth")]
    NoOAuth,
}

impl Options {
    /// Checks the options before anything is started.
    pub fn validate(&self) -> Result<(), InvalidOptions> {
        let others = self.other_topics.iter().map(|(name, _)| name);
        let mut seen = BTreeSet::new();
        for name in [&self.input].into_iter().chain(&self.outputs).chain(&self.dead_letters).chain(others) {
            let is_legal = |it: char| it.is_ascii_alphanumeric() || matches!(it, '.' | '_' | '-');
            if !(1..=249).contains(&name.len())
                || !name.chars().all(is_legal)
                || matches!(&**name, "." | "..")
            {
                return Err(InvalidOptions::TopicName(name.clone()));
            }
            if !seen.insert(name) {
                return Err(InvalidOptions::RepeatedTopic(name.clone()));
            }
        }
        let Template { key, value, headers } = &self.template;
        let parts = || [key, value].into_iter().chain(headers.iter().map(|(_, value)| value));
        if !parts().any(|part| part.contains("{id}")) {
            Err(InvalidOptions::NoId)
        } else if parts().map(String::len).sum::<usize>() > MAX_TEMPLATE_BYTES {
            Err(InvalidOptions::TooLarge)
        } else if !key.contains("{id}") && !key.contains("{key}") {
            Err(InvalidOptions::ConstantKey)
        } else if self.ordered && key.contains("{id}") {
            Err(InvalidOptions::UniqueKeys)
        } else if !self.oauth && self.scenarios.contains(&Scenario::TokenExpired) {
            Err(InvalidOptions::NoOAuth)
        } else {
            Ok(())
        }
    }

    /// The number of input keys. Each partition has two.
    pub(crate) fn keys(&self) -> u32 {
        2 * self.partitions.unsigned_abs()
    }
}
