//! Native versions of Apache Kafka 4.4's command-line tools, with the same flags, output and exit codes.
//!
//! Run a tool as `minikafka kafka-topics.sh ...`, or through a link with the tool's name. Exceptions are
//! printed as in Java, without stack frames.

// The print macros panic on a closed pipe or a full disk.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod acls;
mod broker_api_versions;
mod cause;
mod cluster;
mod configs;
mod connect;
mod console_consumer;
mod console_producer;
mod console_share_consumer;
mod consumer_groups;
mod consumer_perf_test;
mod delete_records;
mod deserializer;
mod dump_log;
mod dump_text;
mod features;
mod formatter;
mod get_offsets;
mod groups;
mod internal_records;
mod java;
mod kafka_cli;
mod leader_election;
mod log_dirs;
pub mod metadata_dump;
mod metadata_quorum;
mod new_controller;
mod options;
mod producer_perf_test;
mod quota_configs;
mod reassign_partitions;
mod storage;
mod subcommands;
mod tool;
mod topic_filter;
mod topics;
mod transactions;
mod user_configs;
mod verifiable_producer;

use std::path::Path;
use std::process::ExitCode;

pub use broker_api_versions::api_name;
pub use connect::CLIENT_IDS;
pub use dump_log::dump_segment;
pub use dump_text::{RecordText, batch_json, batch_text, dump_text};
use tool::err;

/// Runs one tool with its arguments and returns its exit code.
type Main = fn(&[String]) -> u8;

/// The script name, Java class and entry point of each tool.
const TOOLS: &[(&str, &str, Main)] = &[
    ("kafka-acls", "AclCommand", acls::main),
    ("kafka-broker-api-versions", "BrokerApiVersionsCommand", broker_api_versions::main),
    ("kafka-cli", "KafkaCli", kafka_cli::main),
    ("kafka-cluster", "ClusterTool", cluster::main),
    ("kafka-configs", "ConfigCommand", configs::main),
    ("kafka-console-consumer", "ConsoleConsumer", console_consumer::main),
    ("kafka-console-producer", "ConsoleProducer", console_producer::main),
    ("kafka-console-share-consumer", "ConsoleShareConsumer", console_share_consumer::main),
    ("kafka-consumer-groups", "ConsumerGroupCommand", consumer_groups::main),
    ("kafka-consumer-perf-test", "ConsumerPerformance", consumer_perf_test::main),
    ("kafka-delete-records", "DeleteRecordsCommand", delete_records::main),
    ("kafka-dump-log", "DumpLogSegments", dump_log::main),
    ("kafka-features", "FeatureCommand", features::main),
    ("kafka-get-offsets", "GetOffsetShell", get_offsets::main),
    ("kafka-groups", "GroupsCommand", groups::main),
    ("kafka-leader-election", "LeaderElectionCommand", leader_election::main),
    ("kafka-log-dirs", "LogDirsCommand", log_dirs::main),
    ("kafka-metadata-quorum", "MetadataQuorumCommand", metadata_quorum::main),
    ("kafka-producer-perf-test", "ProducerPerformance", producer_perf_test::main),
    ("kafka-reassign-partitions", "ReassignPartitionsCommand", reassign_partitions::main),
    ("kafka-run-class", "RunClass", run_class),
    ("kafka-share-groups", "ShareGroupCommand", consumer_groups::share::main),
    ("kafka-storage", "StorageTool", storage::main),
    ("kafka-topics", "TopicCommand", topics::main),
    ("kafka-transactions", "TransactionsCommand", transactions::main),
    ("kafka-verifiable-producer", "VerifiableProducer", verifiable_producer::main),
];

/// Runs the tool named by the program name or the first argument. Returns `None` if neither names a tool.
pub fn run(words: impl IntoIterator<Item = String>) -> Option<ExitCode> {
    let words: Vec<String> = words.into_iter().collect();
    let (program, rest) = words.split_first()?;
    let program = Path::new(program).file_name()?.to_str()?;
    let (main, arguments) = match tool(program) {
        Some(main) => (main, rest),
        None => (tool(rest.first()?)?, &rest[1..]),
    };
    let code = main(arguments);
    if let Some(timeout) = cause::take_timeout() {
        connect::block_on(cause::print(timeout));
    }
    Some(ExitCode::from(code))
}

/// Runs a tool by its Java class, as in `kafka-run-class.sh org.apache.kafka.tools.TopicCommand ...`.
fn run_class(arguments: &[String]) -> u8 {
    match arguments.split_first().and_then(|(class, rest)| Some((tool(class)?, rest))) {
        Some((main, rest)) => main(rest),
        None => {
            err("only the classes of Kafka's command line tools are supported, for example \
                 org.apache.kafka.tools.TopicCommand");
            1
        }
    }
}

/// Finds a tool by its script name, with or without `.sh`, or by its Java class in any package.
fn tool(name: &str) -> Option<Main> {
    let script = name.strip_suffix(".sh").unwrap_or(name);
    let class = name.rsplit('.').next().unwrap_or(name);
    let found = TOOLS.iter().find(|(known, java, _)| *known == script || *java == class);
    found.map(|(_, _, main)| *main)
}
