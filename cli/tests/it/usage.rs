//! Tests exit codes and the use of standard output and standard error.

use std::net::TcpListener;
use std::process::Output;

use crate::isolated::{BINARY, closed_address, minikafka, run};

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn the_version_names_the_commit_and_the_newest_data_format() {
    let formats = include_str!("../../../docs/internals/formats.md");
    let table = formats.lines().skip_while(|line| !line.starts_with("| Format version |"));
    let newest = table.take_while(|line| line.starts_with('|')).last().expect("the table of versions");
    let format = newest.split('|').nth(1).expect("a first column").trim();
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("MINIKAFKA_BUILT_FROM"));
    let build = if cfg!(debug_assertions) { " unoptimised" } else { "" };
    assert_eq!(
        String::from_utf8_lossy(&minikafka(&["--version"]).stdout),
        format!("minikafka {version} (commit {commit}, data format {format}){build}\n")
    );
}

#[test]
fn wrong_usage_is_2() {
    for words in [
        &["topic", "wander"][..],
        &["topic", "create"],
        &["topic", "create", "t", "--partitions", "three"],
        &["topic", "create", "t", "--partitions", "3", "--assignment", "1"],
        &["consume", "t", "--from", "middle"],
        &["consume", "t", "-f", "%q"],
        &["consume", "t", "--to", "beginning"],
        &["up", "--base-port=0", "--brokers", "0"],
        &["up", "--base-port=0", "-X", "nothing"],
        &["topic", "list", "--timeout", "soon"],
        &["topic", "list", "-b", "nowhere"],
        &["produce", "t", "--acks", "2"],
        &["produce", "t", "--acks", "1", "--idempotent"],
        &["topic", "list", "-X", "linger.msec=1"],
        &["broker"],
    ] {
        let output = minikafka(words);
        assert_eq!(output.status.code(), Some(2), "{words:?}: {}", stderr(&output));
        assert!(output.stdout.is_empty(), "{words:?}: diagnostics belong on standard error");
        assert!(!output.stderr.is_empty(), "{words:?}");
    }
}

#[test]
fn the_http_variable_does_not_require_trace() {
    let address = closed_address();
    let words = ["produce", "t", "-b", &address, "--timeout", "300ms"];
    let output = run(BINARY, &words, &[("KAFKA_MINIKAFKA_HTTP_LISTEN", &address)]);
    assert_ne!(output.status.code(), Some(2), "{}", stderr(&output));
}

#[test]
fn a_misspelled_client_key_gets_a_suggestion() {
    let output = minikafka(&["topic", "list", "-X", "linger.msec=1"]);
    assert!(stderr(&output).contains("did you mean linger.ms"), "{}", stderr(&output));
}

#[test]
fn an_unreachable_broker_is_4_and_names_the_address() {
    let address = closed_address();
    for command in [
        &["topic", "list"][..],
        &["consume", "t"],
        &["produce", "t"],
        &["cluster", "info"],
        &["api-versions"],
    ] {
        let words: Vec<&str> = command.iter().copied().chain(["-b", &address, "--timeout", "2s"]).collect();
        let output = minikafka(&words);
        assert_eq!(output.status.code(), Some(4), "{words:?}: {}", stderr(&output));
        assert!(stderr(&output).contains(&address), "{words:?}: {}", stderr(&output));
    }
}

#[test]
fn json_output_applies_to_errors() {
    let address = closed_address();
    let output = minikafka(&["topic", "list", "-b", &address, "-o", "json"]);
    let error: serde_json::Value = serde_json::from_str(&stderr(&output)).expect("one JSON object");
    assert_eq!(error["error"]["code"], 4);
    assert_eq!(error["error"]["retriable"], true);
}

#[test]
fn an_unresponsive_server_times_out() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    // The listener accepts connections but never responds.
    let output = minikafka(&["topic", "list", "-b", &address, "--timeout", "1s"]);
    assert_eq!(output.status.code(), Some(4), "{}", stderr(&output));
    assert!(stderr(&output).contains(&address), "{}", stderr(&output));
}

#[test]
fn up_names_a_port_in_use_and_makes_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("data");
    let (base, _held) = base_with_second_broker_port_taken();
    let output = minikafka(&["up", "--base-port", &base.to_string(), "--data-dir", &data.to_string_lossy()]);
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    assert!(stderr(&output).contains(&(base + 2).to_string()), "{}", stderr(&output));
    assert!(!data.join("broker-1").exists() && !data.join("minikafka-up.json").exists());
}

/// Stays below the ephemeral range, where any connection could occupy another port of the cluster.
fn base_with_second_broker_port_taken() -> (u16, TcpListener) {
    let take = |base: u16| Some((base, TcpListener::bind(("127.0.0.1", base + 2)).ok()?));
    (31_000..32_000).step_by(10).find_map(take).expect("a free port")
}

#[test]
fn up_names_every_bad_setting_and_makes_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("data");
    let words = [
        "up",
        "--base-port=0",
        "--data-dir",
        &data.to_string_lossy(),
        "-X",
        "min.insync.replica=2",
        "-X",
        "num.partitions=x",
    ];
    let output = minikafka(&words);
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    assert!(stderr(&output).contains("did you mean min.insync.replicas?"), "{}", stderr(&output));
    assert!(
        stderr(&output).contains("Invalid value x for configuration num.partitions"),
        "{}",
        stderr(&output)
    );
    assert_eq!(stderr(&output).matches("num.partitions").count(), 1, "once, not once per node");
    assert!(!data.exists());
}

#[test]
fn up_leaves_unrelated_files_alone() {
    let directory = tempfile::tempdir().expect("a directory");
    let cat = directory.path().join("cat.jpg");
    std::fs::write(&cat, "a cat").expect("written");
    let output =
        minikafka(&["up", "--base-port=0", "--fresh", "--data-dir", &directory.path().to_string_lossy()]);
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    assert!(stderr(&output).contains("cat.jpg"), "{}", stderr(&output));
    assert!(cat.exists());
}

/// Checks cases 091 and 092 of `tests/oracle/cli`, as a subcommand and through a link.
#[test]
fn kafkas_tools_go_by_their_names() {
    let output = minikafka(&["kafka-topics.sh", "--list"]);
    assert_eq!(output.status.code(), Some(1));
    let text = "--bootstrap-server must be specified\njava.lang.IllegalArgumentException: \
        --bootstrap-server must be specified\n\n";
    assert_eq!(stderr(&output), text);
    let directory = tempfile::tempdir().expect("a directory");
    let link = directory.path().join("kafka-topics.sh");
    std::os::unix::fs::symlink(BINARY, &link).expect("a link");
    let output = run(&link, &["--list", "--nosuch"], &[]);
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).starts_with("nosuch is not a recognized option\n"), "{}", stderr(&output));
}

#[test]
fn tools_run_by_short_name_and_by_class() {
    let address = closed_address();
    let output = minikafka(&["kafka-cli.sh", "topics", "--create"]);
    assert!(stderr(&output).starts_with("Missing required argument \"[topic]\"\n"), "{}", stderr(&output));
    let output =
        minikafka(&["kafka-cli.sh", "leader", "--election-type", "WILD", "--topic", "t", "--partition", "0"]);
    assert!(stderr(&output).starts_with("Cannot parse argument 'WILD'"), "{}", stderr(&output));
    let class = "org.apache.kafka.tools.MetadataQuorumCommand";
    let output = minikafka(&[
        "kafka-run-class.sh",
        class,
        "--bootstrap-server",
        &address,
        "describe",
        "--stat",
        "--repl",
    ]);
    let text = "Only one of --status or --replication should be specified with describe sub-command\n";
    assert_eq!((output.status.code(), stderr(&output)), (Some(1), text.to_owned()));
}
