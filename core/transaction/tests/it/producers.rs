//! Epochs, fencing, timeouts and expiry.

use minikafka_model::ErrorCode::{InvalidProducerIdMapping, InvalidTxnState, ProducerFenced};
use minikafka_transaction::TransactionState::{Empty, Ongoing};
use minikafka_transaction::{Producer, Response};

use crate::fixture::{Fixture, init};

#[test]
fn kafka_19367_fencing_raises_the_epoch_once_for_the_marker_and_once_for_the_new_producer() {
    for v2 in [false, true] {
        let (mut f, old) = Fixture::new(v2);
        f.add(old, &[0]).unwrap();
        let call = f.send(init(None));
        assert_eq!((f.end(old, false), f.init(Some(old))), (Err(ProducerFenced), Err(ProducerFenced)));
        assert_eq!(f.mark(), (Producer::new(1, 1), false));
        let new = Producer::new(1, 2);
        assert_eq!(f.result(call), Ok(Response::Producer(new)));
        f.add(new, &[0]).unwrap();
        assert_eq!((f.add(old, &[0]), f.init(Some(old))), (Err(ProducerFenced), Err(ProducerFenced)));
        assert_eq!(f.state(), Some(Ongoing));
    }
}

#[test]
fn a_request_for_a_new_epoch_can_be_repeated_at_a_new_coordinator() {
    let (mut f, p) = Fixture::new(false);
    f.add(p, &[0]).unwrap();
    f.send(init(Some(p)));
    f.mark();
    f.fail_over();
    let next = Producer::new(1, 1);
    assert_eq!(f.init(Some(p)), Ok(next));
    f.add(next, &[0]).unwrap();
    assert_eq!(f.init(Some(p)), Err(ProducerFenced));
}

#[test]
fn the_timeout_counts_from_the_first_partition_across_a_failover() {
    for v2 in [false, true] {
        let (mut f, p) = Fixture::new(v2);
        f.advance(100);
        f.add(p, &[0]).unwrap();
        f.advance(30);
        f.fail_over();
        f.add(p, &[1]).unwrap();
        f.advance(29);
        assert_eq!(f.state(), Some(Ongoing));
        f.advance(1);
        assert_eq!(f.markers().map(|it| (it.marker.epoch.0, it.marker.commit)), [(1, false); 2]);
        let expected =
            if v2 { [Err(InvalidTxnState), Ok(Producer::new(1, 1))] } else { [Err(ProducerFenced); 2] };
        assert_eq!([f.end(p, true), f.end(p, false)], expected);
    }
}

#[test]
fn an_idle_id_expires() {
    let (mut f, p) = Fixture::new(true);
    f.advance(999);
    f.fail_over();
    assert_eq!(f.state(), Some(Empty));
    let end = f.log.end;
    f.advance(1);
    f.fail_over();
    assert_eq!((f.add(p, &[0]), f.log.end), (Err(InvalidProducerIdMapping), end + 1));
    assert_eq!(f.init(Some(p)), Ok(Producer::new(2, 0)));
}

#[test]
fn the_last_epoch_ends_with_a_new_producer_id() {
    let (mut f, _) = Fixture::new(true);
    let last = f.exhaust_epochs();
    let new = Producer::new(2, 0);
    f.add(last, &[0]).unwrap();
    assert_eq!(f.end(last, true), Ok(new));
    f.fail_over();
    assert_eq!(f.mark(), (Producer::new(1, i16::MAX), true));
    assert_eq!(
        (f.end(last, true), f.add(last, &[0]), f.add(new, &[0])),
        (Ok(new), Err(ProducerFenced), Ok(()))
    );
}

#[test]
fn kafka_20090_an_id_is_usable_after_a_timeout_in_the_last_epoch() {
    for v2 in [false, true] {
        let (mut f, _) = Fixture::new(v2);
        let last = f.exhaust_epochs();
        f.add(last, &[0]).unwrap();
        f.advance(60);
        let reserved = Producer::new(1, i16::MAX);
        assert_eq!((f.mark(), f.add(reserved, &[0])), ((reserved, false), Err(ProducerFenced)));
        assert_eq!(f.init(Some(last)), Ok(Producer::new(2, 0)));
    }
}
