//! Many legal changes cannot add up to a snapshot that nodes refuse.

use crate::world::World;
use minikafka_control::{
    Command, ConfigOp, ControlEvent, Decision, Faults, IncrementalAlterConfigs, NamedResource, Response,
};
use minikafka_metadata::{encode_snapshot, snapshot_len};
use minikafka_model::{BrokerId, ErrorCode};

fn alter(world: &mut World, broker: i32, op: &ConfigOp) -> Result<(), ErrorCode> {
    let ops = (0..500).map(|index| (format!("key{index}"), op.clone())).collect();
    let resources = vec![(NamedResource::Broker(BrokerId(broker)), ops)];
    let command = IncrementalAlterConfigs { resources, validate_only: false };
    match world.command(Command::IncrementalAlterConfigs(command)).answer {
        Response::Refused(refusal) => Err(refusal.code),
        Response::AlteredConfigs(results) => results[0].outcome.clone().map_err(|refusal| refusal.code),
        other => panic!("{other:?}"),
    }
}

#[test]
fn full_metadata_refuses_only_what_makes_it_grow() {
    let mut world = World::new(Faults::default());
    let set = |letter: &str| ConfigOp::Set(Some(letter.repeat(32_000)));
    assert_eq!(alter(&mut world, 0, &set("a")), Ok(()));
    assert_eq!(snapshot_len(&world.image), encode_snapshot(&world.image).len());
    for broker in 1..8 {
        assert_eq!(alter(&mut world, broker, &set("a")), Ok(()));
    }
    assert_eq!(alter(&mut world, 8, &set("a")), Err(ErrorCode::PolicyViolation));
    world.take_over();
    assert_eq!(alter(&mut world, 8, &set("a")), Err(ErrorCode::PolicyViolation));
    assert_eq!(alter(&mut world, 0, &set("b")), Ok(()), "a replacement of the same size");
    let registration = world.registration(BrokerId(1), true);
    assert!(matches!(world.command(Command::RegisterBroker(registration)).answer, Response::Registered(_)));
    assert_eq!(alter(&mut world, 0, &ConfigOp::Delete), Ok(()));
    assert_eq!(alter(&mut world, 8, &set("a")), Ok(()));
}

#[test]
fn a_broker_is_fenced_although_its_successor_has_an_oversized_registration() {
    let mut world = World::new(Faults::default());
    let broker = BrokerId(1);
    let registration = world.registration(broker, true);
    world.command(Command::RegisterBroker(registration));
    world.command(Command::Heartbeat(world.beat(broker)));
    assert!(world.image.is_active(broker));

    // The session has expired, but the controller has not checked the sessions since.
    world.now = world.now.after(2 * world.control.config().session_timeout);
    let mut oversized = world.registration(broker, true);
    oversized.rack = Some("r".repeat(40_000));
    let Decision { answer: response, events, .. } = world.command(Command::RegisterBroker(oversized));
    assert!(matches!(response, Response::Refused(refusal) if refusal.code == ErrorCode::InvalidRegistration));
    assert!(matches!(events[..], [ControlEvent::RegistrationRefused { .. }]), "{events:?}");

    world.tick();
    assert!(!world.image.is_active(broker));
}
