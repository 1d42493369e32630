//! Verdicts and diagnoses on histories of the applications in `examples/check/*/mistakes`.
//!
//! To add one, compress the `SCENARIO.history.json` that a check leaves in its report directory into `histories/`.

use std::fs::File;
use std::io::BufReader;

use flate2::read::GzDecoder;

use super::*;
use crate::scenario::Scenario;

fn evaluate(application: &str, scenario: Scenario) -> ScenarioReport {
    let file = File::open(format!("{}/histories/{application}.json.gz", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let (observation, reference) = &serde_json::from_reader(BufReader::new(GzDecoder::new(file))).unwrap();
    let options = &Options {
        input: "in".to_owned(),
        outputs: vec!["out".to_owned()],
        partitions: 3,
        ..Options::default()
    };
    let mut report = ScenarioReport::default();
    report.evaluate(&Evidence { options, scenario, observation, reference }, &[]);
    report
}

#[test]
fn each_recorded_mistake_gets_its_verdict_and_a_remedy_only_with_proof() {
    use Scenario as S;
    let proven = |mistake| format!("[{mistake}]\n");
    let possible = |mistake| format!("possible fixes [{mistake}]:");
    for (application, scenario, result, advice, words) in [
        (
            "auto_commit_pool",
            S::Backlog,
            "BROKEN",
            proven("commit-before-write"),
            "turn off automatic commits",
        ),
        ("sink_commits_async", S::Backlog, "BROKEN", proven("commit-before-write"), "only after the writes"),
        (
            "queues_in_memory",
            S::KillWhileBlocked,
            "BROKEN",
            proven("commit-before-write"),
            "only after the writes",
        ),
        (
            "swallows_error",
            S::DestinationFailed,
            "BROKEN",
            possible("destination-error-ignored"),
            "instead of logging",
        ),
        (
            "fan_out_unchecked",
            S::WriteRejected,
            "BROKEN",
            possible("delivery-error-ignored"),
            "a part of record",
        ),
        ("no_seek", S::WriteRejected, "BROKEN", possible("delivery-error-ignored"), "seek back"),
        ("stops_in_finally", S::WriteRejected, "BROKEN", proven("commit-on-exit"), "commit manually"),
        ("no_flush_on_sigterm", S::Sigterm, "BROKEN", proven("commit-on-exit"), "after SIGTERM"),
        ("highest_offset", S::WriteHeld, "BROKEN", proven("commit-skips-unfinished"), "lowest offset"),
        ("ignores_timeout", S::Outage, "BROKEN", possible("delivery-error-ignored"), "timeouts included"),
        (
            "reset_latest",
            S::PartitionsAdded,
            "BROKEN",
            proven("reset-to-latest"),
            "auto.offset.reset=earliest",
        ),
        ("random_group", S::KillBeforeWrite, "BROKEN", proven("group-id-changes"), "the same group.id"),
        (
            "marks_before_write",
            S::KillBeforeWrite,
            "BROKEN",
            possible("skipped-after-restart"),
            "the next instance did not write it",
        ),
        ("starts_at_end", S::KillBeforeWrite, "BROKEN", possible("position-not-stored"), "use a group.id"),
        (
            "share_unchecked",
            S::WriteRejected,
            "BROKEN",
            possible("settled-without-output"),
            "before acknowledging",
        ),
        (
            "sends-batches",
            S::LeaderMoved,
            "BROKEN",
            possible("delivery-error-ignored"),
            "one key or partition",
        ),
        ("commits_on_revoke", S::Outage, "BROKEN", possible("dropped-in-rebalance"), "the last flush"),
        (
            "sink_commits_on_revoke",
            S::DestinationFailed,
            "BROKEN",
            possible("dropped-in-rebalance"),
            "while the output was failing",
        ),
        ("logs-failed-start", S::ClusterOutage, "STUCK", possible("stuck"), "first connection"),
        ("consecutive_offsets", S::AbortedInput, "STUCK", possible("stuck"), "gaps in the offsets"),
        ("slow_batch", S::Backlog, "STUCK", proven("poll-interval-exceeded"), "a restart does not cure it"),
        ("dead_thread", S::CommitFailed, "STUCK", possible("stuck"), "a restart cures it"),
        ("one_token", S::TokenExpired, "STUCK", proven("token-not-refreshed"), "asked for no new one"),
        ("poison", S::Tombstone, "held, WARNING", proven("halts-on-bad-input"), "dead-letter topic"),
        (
            "one_bootstrap",
            S::BrokerDownAtStart,
            "held, WARNING",
            proven("single-bootstrap-server"),
            "tried no other broker",
        ),
    ] {
        let report = evaluate(application, scenario);
        let details = report.details().join("\n") + "\n";
        assert_eq!(
            (&*report.result(), report.findings.len() + report.warnings.len()),
            (result, 1),
            "{details}"
        );
        assert!(details.contains(&advice) && details.contains(words), "{application}: {details}");
    }
}

#[test]
fn a_stuck_application_is_broken_in_json_and_shows_its_last_requests() {
    let report = serde_json::to_value(evaluate("dead_thread", Scenario::CommitFailed)).unwrap();
    assert_eq!((&report["status"], &report["lost"]), (&"broken".into(), &0.into()));
    let requests = report["stuck"]["last_requests"].to_string();
    assert!(
        requests.contains("OffsetCommit billing at broker 2: UNKNOWN_SERVER_ERROR (the fault)"),
        "{requests}"
    );
}
