//! Arguments of `minikafka check`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, ValueEnum};
use minikafka_check::Scenario;
use minikafka_command::{Output, duration, key_and_value};

use super::values::topic_and_partitions;

/// Run an application through aimed failures, and report the records that it loses or duplicates
///
/// Each scenario starts a cluster and runs COMMAND with KAFKA_BOOTSTRAP_SERVERS set. In its arguments,
/// {bootstrap} is replaced by that address and {dir} by an empty directory. Every input record carries a
/// unique id, which the output must contain in its key, its value or a header.
#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("sink").args(["outputs", "results"]).required(true).multiple(true)),
    after_help = "Exit codes: 0 the guarantee held, 1 it was broken, 2 wrong usage, 3 inconclusive.

Examples:
  minikafka check --input in --output out -- python app.py
  minikafka check --input in --output out --guarantee exactly-once -- java -jar app.jar {bootstrap}
  minikafka check --input orders --template '{\"order\": {id}, \"total\": 5}' --output invoices -- ./billing
  minikafka check --input in --results 'cat $MINIKAFKA_CHECK_DIR/rows' -- ./sink --to {dir}/rows"
)]
pub(crate) struct Check {
    /// The topic that the application reads
    #[arg(long, value_name = "TOPIC")]
    pub(crate) input: String,
    /// A topic that the application writes its results to; may be repeated
    #[arg(long = "output", value_name = "TOPIC")]
    pub(crate) outputs: Vec<String>,
    /// A topic for records that the application gives up on, which then do not count as lost
    #[arg(long, value_name = "TOPIC")]
    pub(crate) dead_letter: Vec<String>,
    /// A shell command that prints the results from a file or database, one per line
    #[arg(long, value_name = "COMMAND")]
    pub(crate) results: Option<String>,
    /// A shell command to run before each scenario, for example to empty the database
    #[arg(long, value_name = "COMMAND")]
    pub(crate) setup: Option<String>,
    /// What the application promises
    #[arg(long, value_enum, default_value_t = Guarantee::AtLeastOnce)]
    pub(crate) guarantee: Guarantee,
    /// Also require that the records of each input key stay in order
    #[arg(long)]
    pub(crate) ordered: bool,
    /// Secure the clusters, make the application log in with OAuth, and add the scenario token-expired
    ///
    /// KAFKA_CLIENT_PROPERTIES and KAFKA_LIBRDKAFKA_PROPERTIES name files with all settings. The values are
    /// also in OAUTH_TOKEN_URL, OAUTH_CLIENT_ID, OAUTH_CLIENT_SECRET and KAFKA_CA_FILE.
    #[arg(long)]
    pub(crate) oauth: bool,
    /// The value of an input record; {id} is its id, and {key} a small number that repeats
    #[arg(long, value_name = "TEXT", default_value = r#"{"id": "{id}"}"#, help_heading = "Input")]
    pub(crate) template: String,
    /// The key of an input record, with the same placeholders
    #[arg(long, value_name = "TEXT", default_value = "key-{key}", help_heading = "Input")]
    pub(crate) key: String,
    /// A header of each input record, with the same placeholders in its value
    #[arg(short = 'H', long, value_name = "KEY=VALUE", value_parser = key_and_value, help_heading = "Input")]
    pub(crate) header: Vec<(String, String)>,
    /// The number of partitions of the input and output topics
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(i32).range(1..=24), help_heading = "Input")]
    pub(crate) partitions: i32,
    /// Another topic that the application needs; may be repeated
    #[arg(long, value_name = "NAME[:PARTITIONS]", value_parser = topic_and_partitions, help_heading = "Input")]
    pub(crate) topic: Vec<(String, i32)>,
    /// Run only these scenarios after the baseline
    #[arg(long, value_name = "SCENARIO,..", value_delimiter = ',', value_parser = scenario(), help_heading = "Run")]
    pub(crate) only: Vec<Scenario>,
    /// Seed of the input's batch sizes and of the moment of each fault [default: random]
    #[arg(long, value_name = "N", help_heading = "Run")]
    pub(crate) seed: Option<u64>,
    /// Scenarios to run at once [default: two per core, or 1 if --results reads outside $MINIKAFKA_CHECK_DIR]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=16), help_heading = "Run")]
    pub(crate) jobs: Option<u16>,
    /// How long to wait for each step of the application, such as its start or its commit
    #[arg(long, value_name = "TIME", default_value = "90s", value_parser = duration, help_heading = "Run")]
    pub(crate) timeout: Duration,
    /// Directory for the recordings and the application's output of scenarios that did not pass
    #[arg(long, value_name = "DIR", default_value = "minikafka-check", help_heading = "Report")]
    pub(crate) report_dir: PathBuf,
    /// Write the results to this file as JUnit XML
    #[arg(long, value_name = "FILE", help_heading = "Report")]
    pub(crate) junit: Option<PathBuf>,
    /// Format of the report
    #[arg(id = "format", short = 'o', long = "format", value_name = "FORMAT", value_enum, default_value_t = Output::Table, help_heading = "Report")]
    pub(crate) output: Output,
    /// The application and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(crate) command: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Guarantee {
    /// No record is lost
    AtLeastOnce,
    /// No record is lost or duplicated, and no aborted record is processed
    ExactlyOnce,
}

fn scenario() -> impl TypedValueParser<Value = Scenario> {
    let names = Scenario::ALL.map(|it| PossibleValue::new(it.name()).help(it.summary()));
    PossibleValuesParser::new(names)
        .map(|name| Scenario::ALL.into_iter().find(|it| it.name() == name).expect("a possible value"))
}
