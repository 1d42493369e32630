//! Tables from a fault and the requests around it to the advice that comes first.

use minikafka_request_rules::RuleAction;

use super::*;
use crate::observation::{Ending, Instance};

const NOT_LEADER: &str = "NOT_LEADER_OR_FOLLOWER";

fn failed(request: LoggedRequest, error: &str) -> LoggedRequest {
    LoggedRequest { error: Some(error.to_owned()), ..request }
}

fn injected(request: LoggedRequest) -> LoggedRequest {
    LoggedRequest { fault: Some(RuleAction::Error), ..request }
}

fn finding_of(case: &Case, change: impl FnOnce(&mut Observation)) -> Finding {
    let mut observation = case.observation();
    change(&mut observation);
    report(&case.evidence(&observation, &case.reference(2))).findings.remove(0)
}

/// The finding for an instance that is stuck after these requests. Its predecessors ended during the step.
fn stuck(step: &str, predecessors: &[Ending], requests: &[LoggedRequest]) -> Finding {
    let Step { fault, interruption, .. } = step.parse().unwrap();
    let ends = predecessors.iter().map(|ending| Some((*ending, 0))).chain([None]);
    finding_of(&case(requests, BOTH).during(fault), |run| {
        run.steps = vec![BegunStep { fault, interruption, began_ms: 0, first_record: 0, has_hit: true }];
        run.instances = ends.map(|end| Instance { started_ms: 0, end }).collect();
        run.stall = Some(Stall { until_ms: 10_000, ..Stall::default() });
    })
}

#[test]
fn the_first_advice_for_a_stall_fits_its_fault() {
    use Ending::{Exited, Killed, Terminated};
    for (step, predecessors, advice) in [
        ("aborted-input", &[][..], "consecutive offsets"),
        ("cluster-outage:with=start", &[Terminated], "first connection"),
        ("cluster-outage:with=start", &[Terminated, Exited], "a lock"),
        ("broker-down-at-start", &[Terminated], "first connection"),
        ("partitions-added", &[Terminated], "any assigned partition"),
        ("kill-before-commit", &[Killed], "a lock"),
        ("backlog", &[Killed], "fewer records"),
        ("rebalance", &[], "each assignment"),
        ("outage:with=rebalance", &[], "each assignment"),
        ("outage", &[], "failed write"),
        ("destination-failed", &[], "reconnect"),
        ("commit-failed", &[], "thread or task"),
    ] {
        let finding = stuck(step, predecessors, &[]);
        assert!(finding.mistake == "stuck" && finding.candidates[0].contains(advice), "{step}: {finding:?}");
    }
}

#[test]
fn a_member_that_never_joined_again_is_told_so() {
    let of_group = |api| LoggedRequest { group: Some("g".to_owned()), ..request(api) };
    let join = || LoggedRequest { rebalance_timeout_ms: Some(60_000), ..of_group(ApiKey::JoinGroup) };
    let leave = || LoggedRequest { leaves: true, ..of_group(ApiKey::LeaveGroup) };
    let rebalance = || failed(of_group(ApiKey::Heartbeat), "REBALANCE_IN_PROGRESS");
    let other_join = LoggedRequest { group: Some("other".to_owned()), ..join() };

    for (requests, evidence, advice) in [
        (&[join(), rebalance(), commit(2)][..], "group g rebalanced", "in a loop"),
        (&[rebalance(), leave(), other_join], "group g rebalanced", "in a loop"),
        (&[join(), leave()], "it left group g", "thread or task"),
        (&[rebalance(), join()], "none of", "thread or task"),
        (&[injected(failed(commit(2), "ILLEGAL_GENERATION"))], "none of", "thread or task"),
    ] {
        let finding = stuck("coordinator-moved", &[], requests);
        assert!(
            finding.evidence.starts_with(evidence) && finding.candidates[0].contains(advice),
            "{finding:?}"
        );
    }
}

#[test]
fn commits_that_end_at_a_gap_are_explained_without_a_stall_too() {
    let case = Case { committed: 1, ..case(&[], BOTH) }.during(Scenario::AbortedInput);
    assert!(case.evaluate().reason.unwrap().ends_with(OFFSET_GAPS));
}

#[test]
fn a_write_that_a_leader_move_lost_gets_its_cure_in_any_kind_of_application() {
    let plain = [failed(write(&[0]), NOT_LEADER), write(&[1]), commit(2)];
    let end = LoggedRequest { transactional_id: Some("t".to_owned()), ..request(ApiKey::EndTxn) };
    let transaction = [failed(txn_write(&[0]), NOT_LEADER), txn_write(&[1]), end];

    for (requests, tracking) in [
        (&plain, Tracking::Offsets),
        (&plain, Tracking::Acknowledgements),
        (&plain, Tracking::Output),
        (&transaction, Tracking::Offsets),
    ] {
        let finding = finding_of(&case(requests, &[1]), |run| run.profile.tracking = tracking);
        assert!(finding.evidence.contains("client library"), "{finding:?}");
        assert!(finding.candidates[0].contains("one key or partition"), "{finding:?}");
    }
}

#[test]
fn the_client_library_is_suspected_only_if_it_left_out_a_retry() {
    let moved = || failed(write(&[0]), NOT_LEADER);
    let killed = Some((Ending::Killed, 1000));
    for (what, requests, end, is_suspected) in [
        ("no retry", &[failed(write(&[0]), "NOT_ENOUGH_REPLICAS"), write(&[1])][..], None, true),
        ("a final error", &[rejected(write(&[0])), write(&[1])], None, false),
        ("retries that ran out", &[injected(moved()), injected(moved()), write(&[1])], None, false),
        ("a kill", &[moved(), write(&[1])], killed, false),
        ("no later write", &[write(&[1]), moved()], None, false),
        ("an abort", &[failed(txn_write(&[0]), NOT_LEADER), abort(), txn_write(&[1])], None, false),
    ] {
        let finding =
            finding_of(&case(requests, &[1]), |run| run.instances = vec![Instance { started_ms: 0, end }]);
        assert_eq!(finding.evidence.contains("client library"), is_suspected, "{what}");
    }
}

#[test]
fn only_a_commit_during_the_rebalance_is_blamed_on_it() {
    let case = case(&[rejected(write(BOTH)), commit(2)], &[]);
    for (rebalance_ms, mistake) in [(50..150, "dropped-in-rebalance"), (150..250, "delivery-error-ignored")] {
        assert_eq!(finding_of(&case, |run| run.rebalances_ahead_ms.push(rebalance_ms)).mistake, mistake);
    }
}
