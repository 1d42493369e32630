//! Tests of the broker lifecycle.

use super::*;

fn at(ms: u64) -> Mono {
    Mono(ms * 1000)
}

const EPOCH: BrokerEpoch = BrokerEpoch(17);

struct Fixture {
    lifecycle: BrokerLifecycle,
    out: Vec<LifecycleEffect>,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture { lifecycle: BrokerLifecycle::new(LifecycleConfig::default(), at(0)), out: Vec::new() }
    }

    fn took(&mut self) -> Vec<LifecycleEffect> {
        std::mem::take(&mut self.out)
    }

    /// Registered at 10 ms, caught up at 20 ms, ready at 30 ms, unfenced.
    fn unfenced() -> Fixture {
        let mut it = Fixture::new();
        it.lifecycle.tick(at(0), &mut it.out);
        it.lifecycle.registered(at(10), 1, Ok(EPOCH), &mut it.out);
        it.lifecycle.handle_heartbeat_response(at(15), Ok(response(true, false)), &mut it.out);
        let own = OwnRegistration { broker_epoch: EPOCH, fenced: true };
        it.lifecycle.metadata(at(20), MetadataOffset(17), Some(own), &mut it.out);
        it.lifecycle.handle_heartbeat_response(at(25), Ok(response(true, false)), &mut it.out);
        it.lifecycle.ready(at(30), &mut it.out);
        it.lifecycle.handle_heartbeat_response(at(35), Ok(response(false, false)), &mut it.out);
        assert!(!it.lifecycle.fenced() && it.lifecycle.sees_itself());
        it
    }
}

fn response(fenced: bool, should_shut_down: bool) -> HeartbeatResponse {
    HeartbeatResponse { caught_up: true, fenced, should_shut_down }
}

fn wants(effect: Option<&LifecycleEffect>) -> (bool, bool) {
    match effect {
        Some(LifecycleEffect::SendHeartbeat(heartbeat)) => (heartbeat.want_fence, heartbeat.want_shut_down),
        other => panic!("a heartbeat was due, not {other:?}"),
    }
}

#[test]
fn registration_is_tried_each_interval_and_given_up_after_a_minute() {
    let mut it = Fixture::new();
    it.lifecycle.tick(at(0), &mut it.out);
    assert_eq!(it.took(), [LifecycleEffect::Register { attempt: 1 }]);
    let code = Some(ErrorCode::DuplicateBrokerRegistration);
    it.lifecycle.registered(at(5), 1, Err(code), &mut it.out);
    assert_eq!(it.took(), [LifecycleEffect::RegistrationFailed { attempt: 1, code }]);
    assert_eq!(it.lifecycle.next_wake(), Some(at(2000)));
    it.lifecycle.tick(at(2000), &mut it.out);
    assert_eq!(it.took(), [LifecycleEffect::Register { attempt: 2 }]);
    it.lifecycle.tick(at(60_000), &mut it.out);
    assert_eq!(it.took(), [LifecycleEffect::GiveUp { last: code }]);
    assert_eq!(it.lifecycle.next_wake(), None);
}

#[test]
fn registration_is_not_given_up_while_a_controller_is_too_old() {
    let mut it = Fixture::new();
    it.lifecycle.controller_is_too_old(at(58_000));
    it.lifecycle.tick(at(60_000), &mut it.out);
    assert_eq!(it.took(), [LifecycleEffect::Register { attempt: 1 }]);
    it.lifecycle.tick(at(118_000), &mut it.out);
    assert_eq!(it.took(), [LifecycleEffect::GiveUp { last: None }]);
}

#[test]
fn a_state_change_triggers_a_heartbeat() {
    let mut it = Fixture::new();
    it.lifecycle.tick(at(0), &mut it.out);
    it.lifecycle.registered(at(10), 1, Ok(EPOCH), &mut it.out);
    assert_eq!(wants(it.took().last()), (true, false));
    assert!(!it.lifecycle.sees_itself(), "the image is older than the registration");
    // The broker becomes ready during the first heartbeat, so the second follows its response.
    it.lifecycle.ready(at(12), &mut it.out);
    assert!(it.took().is_empty());
    it.lifecycle.handle_heartbeat_response(at(15), Ok(response(true, false)), &mut it.out);
    assert_eq!(wants(it.took().last()), (false, false));
    it.lifecycle.handle_heartbeat_response(at(20), Ok(response(true, false)), &mut it.out);
    // Applying its own registration triggers another heartbeat.
    let own = OwnRegistration { broker_epoch: EPOCH, fenced: true };
    it.lifecycle.metadata(at(30), MetadataOffset(18), Some(own), &mut it.out);
    assert_eq!(wants(it.took().last()), (false, false));
    it.lifecycle.handle_heartbeat_response(at(33), Ok(response(false, false)), &mut it.out);
    assert_eq!(it.took(), [LifecycleEffect::Unfenced]);
    assert_eq!(it.lifecycle.next_wake(), Some(at(2030)));
}

#[test]
fn a_previous_registration_is_ignored() {
    let mut it = Fixture::new();
    it.lifecycle.tick(at(0), &mut it.out);
    let older = OwnRegistration { broker_epoch: BrokerEpoch(3), fenced: false };
    it.lifecycle.metadata(at(5), MetadataOffset(9), Some(older), &mut it.out);
    it.lifecycle.registered(at(10), 1, Ok(EPOCH), &mut it.out);
    assert!(!it.lifecycle.sees_itself());
}

#[test]
fn a_controlled_shutdown_hands_over_first() {
    let mut it = Fixture::unfenced();
    it.took();
    it.lifecycle.shut_down(at(1000), &mut it.out);
    assert_eq!(wants(it.took().last()), (false, true));
    it.lifecycle.handle_heartbeat_response(at(1010), Ok(response(false, false)), &mut it.out);
    assert_eq!(it.lifecycle.next_wake(), Some(at(1060)));
    it.lifecycle.tick(at(1060), &mut it.out);
    assert_eq!(wants(it.took().last()), (false, true));
    it.lifecycle.handle_heartbeat_response(at(1070), Ok(response(true, true)), &mut it.out);
    assert_eq!(it.took(), [LifecycleEffect::Fenced, LifecycleEffect::ShutDownNow(ShutDown::Granted)]);
}

#[test]
fn without_a_quorum_the_shutdown_is_bounded() {
    let mut it = Fixture::unfenced();
    it.took();
    it.lifecycle.shut_down(at(1000), &mut it.out);
    for n in 0..80 {
        it.lifecycle.handle_heartbeat_response(at(1000 + n * 100), Err(None), &mut it.out);
        it.lifecycle.tick(at(1100 + n * 100), &mut it.out);
    }
    assert!(it.took().iter().all(|effect| matches!(effect, LifecycleEffect::SendHeartbeat(_))));
    it.lifecycle.tick(at(10_000), &mut it.out);
    assert_eq!(it.took().last(), Some(&LifecycleEffect::ShutDownNow(ShutDown::NoController)));
}

#[test]
fn an_unregistered_broker_exits_immediately() {
    let mut it = Fixture::new();
    it.lifecycle.tick(at(0), &mut it.out);
    it.lifecycle.registered(at(1), 1, Err(None), &mut it.out);
    it.took();
    it.lifecycle.shut_down(at(5), &mut it.out);
    assert_eq!(it.took(), [LifecycleEffect::ShutDownNow(ShutDown::NotRegistered)]);
}

#[test]
fn a_shutdown_waits_for_the_registration_in_flight() {
    let stopping = || {
        let mut it = Fixture::new();
        it.lifecycle.tick(at(0), &mut it.out);
        it.took();
        it.lifecycle.shut_down(at(5), &mut it.out);
        assert_eq!(it.took(), []);
        it
    };
    let not_registered = LifecycleEffect::ShutDownNow(ShutDown::NotRegistered);

    let mut it = stopping();
    it.lifecycle.registered(at(10), 1, Ok(EPOCH), &mut it.out);
    assert_eq!(wants(it.took().last()), (true, true));

    let mut it = stopping();
    it.lifecycle.registered(at(10), 1, Err(None), &mut it.out);
    assert_eq!(it.took().last(), Some(&not_registered));

    let mut it = stopping();
    assert_eq!(it.lifecycle.next_wake(), Some(at(2000)));
    it.lifecycle.tick(at(2000), &mut it.out);
    assert_eq!(it.took(), [not_registered], "no other attempt follows");
}

#[test]
fn only_a_later_registration_replaces_the_broker() {
    assert_eq!(Fixture::new().lifecycle.check_not_replaced(Some(EPOCH)), Ok(()), "it is its predecessor's");
    let it = Fixture::unfenced();
    for (registered, is_replaced) in [(None, false), (Some(16), false), (Some(17), false), (Some(18), true)] {
        assert_eq!(it.lifecycle.check_not_replaced(registered.map(BrokerEpoch)).is_err(), is_replaced);
    }
}

#[test]
fn a_successor_is_noticed_after_a_shutdown_has_timed_out() {
    let mut it = Fixture::unfenced();
    it.lifecycle.shut_down(at(40), &mut it.out);
    it.lifecycle.tick(at(20_000), &mut it.out);
    assert_eq!(it.took().last(), Some(&LifecycleEffect::ShutDownNow(ShutDown::NoController)));
    assert!(it.lifecycle.check_not_replaced(Some(BrokerEpoch(18))).is_err());
}

#[test]
fn after_a_freeze_responses_wait_for_a_new_heartbeat() {
    let fine = Ok(response(false, false));
    for (outcome, responds) in
        [(fine, true), (Err(None), true), (Err(Some(ErrorCode::StaleBrokerEpoch)), false)]
    {
        let mut it = Fixture::unfenced();
        it.lifecycle.tick(at(3000), &mut it.out);
        it.lifecycle.handle_heartbeat_response(at(20_000), fine, &mut it.out);
        it.lifecycle.tick(at(20_000), &mut it.out);
        assert!(it.lifecycle.responds_until() < at(20_000), "that heartbeat was sent before the freeze");
        it.lifecycle.handle_heartbeat_response(at(20_001), outcome, &mut it.out);
        assert_eq!(it.lifecycle.responds_until() > at(20_001), responds);
    }
}

#[test]
fn a_frozen_broker_responds_no_longer_than_the_controller_keeps_its_session() {
    let session_end = at(30).after(LifecycleConfig::default().session_timeout);
    // It freezes between two heartbeats, or with one that never leaves the process.
    for frozen_at in [2000, 2030] {
        let mut it = Fixture::unfenced();
        it.lifecycle.tick(at(frozen_at), &mut it.out);
        assert_eq!(it.lifecycle.responds_until(), session_end);
        if it.lifecycle.heartbeat_in_flight {
            it.lifecycle.handle_heartbeat_response(session_end, Err(None), &mut it.out);
            assert_eq!(it.lifecycle.responds_until(), session_end);
        }
    }
}

#[test]
fn responses_do_not_wait_while_the_controllers_are_down() {
    let mut it = Fixture::unfenced();
    for sent in (3000..60_000).step_by(4600) {
        it.lifecycle.tick(at(sent), &mut it.out);
        assert!(it.lifecycle.responds_until() > at(sent + 4600));
        it.lifecycle.handle_heartbeat_response(at(sent + 4500), Err(None), &mut it.out);
    }
}

#[test]
fn a_late_heartbeat_times_out_before_responses_wait() {
    for sent in [2030, 4530, 8000].map(at) {
        let mut it = Fixture::unfenced();
        it.lifecycle.tick(sent, &mut it.out);
        assert!(sent.after(it.lifecycle.heartbeat_timeout()) < it.lifecycle.responds_until());
    }
}

#[test]
fn an_unregistered_broker_is_fenced_and_retries_slowly() {
    let mut it = Fixture::unfenced();
    it.lifecycle.tick(at(3000), &mut it.out);
    it.lifecycle.handle_heartbeat_response(
        at(3001),
        Err(Some(ErrorCode::BrokerIdNotRegistered)),
        &mut it.out,
    );
    assert_eq!(it.took().last(), Some(&LifecycleEffect::Fenced));
    assert_eq!(it.lifecycle.next_wake(), Some(at(5000)));
}
