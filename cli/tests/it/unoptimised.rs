//! An unoptimised build says so wherever someone might judge its speed, and a release build does not.

use std::io::{BufRead, BufReader};

use serde_json::Value;

use crate::isolated::minikafka;
use crate::local_cluster::{LocalCluster, command};

const IS_UNOPTIMISED: bool = cfg!(debug_assertions);
const RELEASE_COMMAND: &str = "cargo run --release --";
const RELEASE_RESULT: &str = include_str!("../../../docs/reference/performance/failover-fast.json");

fn names_the_release_build(line: &str) -> bool {
    line.contains("unoptimised") && line.contains(RELEASE_COMMAND)
}

#[test]
fn up_says_it_in_one_line() {
    let directory = tempfile::tempdir().expect("a directory");
    let line = "up --until-eof --base-port=0 --combined --brokers=1";
    let mut up = command(&directory, line).spawn().expect("`up` starts");

    let output = BufReader::new(up.stdout.take().expect("a pipe"));
    let is_starting = |line: &String| !line.starts_with("Ctrl-C stops the cluster");
    let printed: Vec<String> = output.lines().map_while(Result::ok).take_while(is_starting).collect();
    // This closes its input first.
    assert!(up.wait().expect("`up` ends").success(), "{printed:#?}");

    let mentions = printed.iter().filter(|line| names_the_release_build(line)).count();
    assert_eq!(mentions, usize::from(IS_UNOPTIMISED), "{printed:#?}");
}

#[test]
fn a_benchmark_warns_first_and_last_and_marks_its_json() {
    let cluster = LocalCluster::start(&["--combined", "--brokers=1"]);
    for command in ["produce --keep --replication-factor 1", "consume"] {
        let output = cluster.run(&format!("bench {command} --num-records 100 --json"), "");
        assert!(output.status.success(), "{output:?}");

        let result: Value = serde_json::from_slice(&output.stdout).expect("only JSON");
        assert_eq!(result["runs"][0]["records"], 100);
        assert_eq!(result.get("unoptimised"), IS_UNOPTIMISED.then_some(&Value::Bool(true)));

        let stderr = String::from_utf8_lossy(&output.stderr);
        let warnings: Vec<bool> = stderr.lines().map(names_the_release_build).collect();
        if IS_UNOPTIMISED {
            assert!(matches!(warnings[..], [true, .., true]), "{stderr}");
        } else {
            assert!(!warnings.contains(&true), "{stderr}");
        }
    }
}

#[test]
fn the_error_of_a_benchmark_stays_last() {
    let output = minikafka(&["bench", "fetchers", "--json", "--html", "missing/page.html"]);
    let stderr = String::from_utf8_lossy(&output.stderr);

    let error: Value = serde_json::from_str(stderr.lines().last().expect("a line")).expect("JSON");
    assert_eq!(error["error"]["code"], 2);
}

#[test]
fn a_report_shows_the_build_that_measured_and_not_its_own() {
    let report = |json: &str| {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, json).expect("written");
        let output = minikafka(&["bench", "report", &file.path().to_string_lossy()]);
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    assert!(!report(RELEASE_RESULT).contains("unoptimised"));

    let mut marked: Value = serde_json::from_str(RELEASE_RESULT).expect("JSON");
    marked["machine"]["unoptimised"] = true.into();
    let page = report(&marked.to_string());
    assert!(page.starts_with("# Performance\n\n**Results from an unoptimised build"), "{page}");
    assert!(page.contains("), unoptimised, on "), "{page}");
}
