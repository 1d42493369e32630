//! The second phase of a transaction, and the requests that arrive during it.

use minikafka_model::ErrorCode;
use minikafka_transaction::TransactionState::{CompleteCommit, Ongoing, PrepareCommit};
use minikafka_transaction::{AddMode, Body, Producer, Response};

use crate::fixture::{Fixture, add};

fn committing(v2: bool, partitions: &[i32]) -> (Fixture, Producer) {
    let (mut f, p) = Fixture::new(v2);
    f.add(p, partitions).unwrap();
    let next = f.end(p, true).unwrap();
    (f, next)
}

#[test]
fn nothing_is_sent_before_the_outcome_is_committed() {
    let (mut f, producer) = Fixture::new(true);
    f.add(producer, &[0]).unwrap();
    f.log.frozen_at = Some(f.log.end);
    for _ in 0..2 {
        let end = f.send(Body::End { producer, commit: true, v2: true });
        f.send(add(Producer::new(1, 1), AddMode::Implicit, &[0]));
        f.advance(2);
        assert!(f.is_waiting(end));
        let [] = f.markers();
        f.fail_over();
    }
    f.log.frozen_at = None;
    f.advance(0);
    assert_eq!((f.mark(), f.state()), ((Producer::new(1, 1), true), Some(CompleteCommit)));
}

#[test]
fn the_next_transaction_waits_for_every_marker_for_a_limited_time() {
    let (mut f, p) = committing(true, &[0, 1]);
    let early = f.send(add(p, AddMode::Implicit, &[0]));
    f.advance(1);
    assert_eq!(f.result(early), Err(ErrorCode::ConcurrentTransactions));
    let next = f.send(add(p, AddMode::Implicit, &[0]));
    for write in f.markers::<2>() {
        assert!(f.is_waiting(next));
        f.report(&write, ErrorCode::None);
    }
    assert_eq!((f.result(next), f.state()), (Ok(Response::Codes(vec![ErrorCode::None])), Some(Ongoing)));
}

#[test]
fn a_repeated_commit_does_not_end_the_waiting_transaction() {
    let (mut f, p) = committing(false, &[0]);
    f.send(add(p, AddMode::Explicit, &[1]));
    assert_eq!((f.end(p, true), f.end(p, false)), (Ok(p), Err(ErrorCode::InvalidTxnState)));
    f.mark();
    assert_eq!(f.state(), Some(Ongoing));
}

#[test]
fn a_marker_is_sent_again_after_an_error_a_loss_or_a_leader_change() {
    let (mut f, _) = committing(false, &[0]);
    let [failed] = f.markers();
    f.report(&failed, ErrorCode::NotEnoughReplicas);
    f.advance(1);
    let [lost] = f.markers();
    f.advance(10);
    let [_] = f.markers();
    f.report(&lost, ErrorCode::None);
    f.set_leaders(&[None]);
    f.advance(2000);
    assert_eq!((f.markers(), f.state()), ([], Some(PrepareCommit)));
    f.set_leaders(&[Some(1)]);
    f.set_leaders(&[Some(2)]);
    assert_eq!(f.markers().map(|it| it.leader.0), [1, 2]);
    f.set_leaders(&[]);
    assert_eq!(f.state(), Some(CompleteCommit));
}

#[test]
fn kafka_16352_results_of_earlier_coordinators_and_transactions_are_ignored() {
    let (mut f, p) = committing(false, &[0]);
    let [first] = f.markers();
    f.fail_over();
    f.report(&first, ErrorCode::None);
    assert_eq!(f.state(), Some(PrepareCommit));
    let [second] = f.markers();
    f.report(&second, ErrorCode::None);
    f.add(p, &[0]).unwrap();
    f.end(p, true).unwrap();
    f.report(&second, ErrorCode::None);
    assert_eq!(f.state(), Some(PrepareCommit));
    assert_eq!((f.mark(), f.state()), ((p, true), Some(CompleteCommit)));
}

#[test]
fn kafka_19999_a_refused_repetition_completes_the_transaction() {
    let (mut f, _) = committing(true, &[0]);
    f.fail_over();
    let [write] = f.markers();
    assert_eq!((write.v2, write.marker.epoch.0, write.marker.coordinator_epoch), (true, 1, 1));
    f.report(&write, ErrorCode::InvalidProducerEpoch);
    assert_eq!(f.state(), Some(CompleteCommit));
}

#[test]
fn kafka_14561_only_committed_partitions_of_an_ongoing_transaction_are_confirmed() {
    let (mut f, p) = committing(false, &[0]);
    let late = f.send(add(p, AddMode::Verify, &[0]));
    f.mark();
    assert_eq!(f.result(late), Ok(Response::Codes(vec![ErrorCode::TransactionAbortable])));
    f.log.frozen_at = Some(f.log.end);
    f.send(add(p, AddMode::Explicit, &[0]));
    let early = f.send(add(p, AddMode::Verify, &[0, 1]));
    assert!(f.is_waiting(early));
    f.log.frozen_at = None;
    f.advance(0);
    assert_eq!(f.result(early), Ok(Response::Codes(vec![ErrorCode::None, ErrorCode::TransactionAbortable])));
}

#[test]
fn a_coordinator_with_old_metadata_confirms_nothing() {
    let (mut f, producer) = Fixture::new(false);
    assert_eq!(f.add(producer, &[0, 2]), Err(ErrorCode::UnknownTopicOrPartition));
    let body =
        Body::Add { producer, partitions: Vec::new(), mode: AddMode::Verify, min_coordinator_epoch: 1 };
    assert_eq!(f.call(body), Err(ErrorCode::NotCoordinator));
}

#[test]
fn a_replaced_coordinator_runs_no_held_request() {
    for (is_replaced, error) in [(false, None), (true, Some(ErrorCode::NotCoordinator))] {
        // An empty transaction has no markers, so it completes as soon as its abort is committed.
        let (mut f, producer) = Fixture::new(true);
        f.log.frozen_at = Some(f.log.end);
        f.send(Body::End { producer, commit: false, v2: true });
        let held = f.send(add(Producer::new(1, 1), AddMode::Implicit, &[0]));
        assert!(f.is_waiting(held));

        if is_replaced {
            f.elect_successor();
        }
        f.log.frozen_at = None;
        f.advance(0);
        assert_eq!(f.result(held).err(), error);
    }
}
