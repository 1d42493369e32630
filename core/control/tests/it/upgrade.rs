//! When `minikafka.version` may be finalized, and what waits for it.

use minikafka_control::{
    Command, Control, ControlConfig, Faults, FeatureUpdate, Heartbeat, Refusal, RegisterBroker, Response,
    UpdateFeatures, UpgradeType,
};
use minikafka_metadata::{Image, MAX_LEVEL, MINIKAFKA_VERSION};
use minikafka_model::{BrokerId, ControllerId, ErrorCode};

use crate::world::{World, config};

const BROKER: BrokerId = BrokerId(1);
const VOTER: ControllerId = ControllerId(102);

fn run(world: &mut World, command: Command) -> Result<(), Refusal> {
    match world.command(command).answer {
        Response::Refused(refusal) => Err(refusal),
        Response::AlteredClientQuotas(mut results) => results.remove(0),
        _ => Ok(()),
    }
}

fn heartbeat(world: &mut World, max_level: u16) -> Result<(), Refusal> {
    let heartbeat = Heartbeat { max_level, ..world.beat(BROKER) };
    run(world, Command::Heartbeat(heartbeat))
}

fn start_broker(world: &mut World, max_level: u16) -> Result<(), Refusal> {
    let registration = RegisterBroker { max_level, ..world.registration(BROKER, true) };
    run(world, Command::RegisterBroker(registration))?;
    heartbeat(world, max_level)
}

/// A cluster at level 0 whose nodes all run this release.
fn upgraded() -> World {
    let mut world = World::new(Faults::default());
    world.control.set_voter_level(VOTER, Some(MAX_LEVEL));
    start_broker(&mut world, MAX_LEVEL).unwrap();
    world
}

fn update(world: &mut World, level: u16, kind: UpgradeType) -> Result<(), Refusal> {
    let updates =
        vec![FeatureUpdate { name: MINIKAFKA_VERSION.to_owned(), level: level.cast_signed(), kind }];
    run(world, Command::UpdateFeatures(UpdateFeatures { updates, validate_only: false }))
}

fn finalize(world: &mut World) -> Result<(), Refusal> {
    update(world, MAX_LEVEL, UpgradeType::Upgrade)
}

#[track_caller]
fn assert_blocked_by(world: &mut World, reason: &str) {
    let refusal = finalize(world).unwrap_err();
    assert_eq!((refusal.code, world.image.level()), (ErrorCode::InvalidUpdateVersion, 0));
    let message = refusal.message.unwrap();
    assert!(message.contains(reason), "{message}");
}

#[test]
fn a_voter_that_is_old_or_down_prevents_finalizing() {
    let mut world = upgraded();
    world.control.set_voter_level(VOTER, None);
    assert_blocked_by(&mut world, "Controller 102 is down");
    world.control.set_voter_level(VOTER, Some(0));
    assert_blocked_by(&mut world, "Controller 102 only supports levels up to 0");
    world.control.set_voter_level(VOTER, Some(MAX_LEVEL + 1));
    finalize(&mut world).unwrap();
    assert!(world.image.tracks_directories());
}

#[test]
fn a_broker_counts_as_old_at_every_step_of_a_rollback() {
    let mut world = upgraded();
    assert_eq!(start_broker(&mut world, 0).unwrap_err().code, ErrorCode::DuplicateBrokerRegistration);
    assert_blocked_by(&mut world, "Broker 1 only supports");
    world.wait(11_000);
    assert_blocked_by(&mut world, "Broker 1 is down");
    start_broker(&mut world, 0).unwrap();
    assert_blocked_by(&mut world, "Broker 1 only supports");
    run(&mut world, Command::UnregisterBroker(BROKER)).unwrap();
    finalize(&mut world).unwrap();
}

#[test]
fn a_new_active_controller_waits_for_the_reports() {
    let mut world = upgraded();
    world.take_over();
    assert_blocked_by(&mut world, "Broker 1 is down or has not reported");
    heartbeat(&mut world, MAX_LEVEL).unwrap();
    finalize(&mut world).unwrap();
}

#[test]
fn a_finalized_level_is_never_lowered() {
    let mut world = upgraded();
    finalize(&mut world).unwrap();
    update(&mut world, 0, UpgradeType::SafeDowngrade).unwrap_err();
    update(&mut world, 0, UpgradeType::UnsafeDowngrade).unwrap_err();
    world.take_over();
    finalize(&mut world).expect("a retry needs no reports");
}

#[test]
fn an_old_broker_cannot_register_after_finalizing() {
    let mut world = upgraded();
    finalize(&mut world).unwrap();
    world.wait(11_000);
    let before = world.offset();
    assert_eq!(start_broker(&mut world, 0).unwrap_err().code, ErrorCode::UnsupportedVersion);
    assert_eq!(world.offset(), before);
}

#[test]
fn a_new_cluster_takes_the_highest_level_that_all_voters_support() {
    for (reported, level) in [(None, 0), (Some(0), 0), (Some(MAX_LEVEL + 1), MAX_LEVEL)] {
        let mut world = World::new(Faults::default());
        world.image = Image::empty(world.image.cluster().clone());
        world.control.set_voter_level(VOTER, reported);
        world.take_over();
        world.tick();
        assert_eq!(world.image.level(), level);
    }
}

#[test]
fn automatic_finalizing_is_optional_and_waits_for_every_node() {
    let mut world = upgraded();
    assert!(world.tick().is_empty());
    world.control = Control::new(ControlConfig { auto_finalize: true, ..config(Faults::default()) });
    world.take_over();
    assert!(world.tick().is_empty());
    heartbeat(&mut world, MAX_LEVEL).unwrap();
    world.tick();
    assert_eq!(world.image.level(), MAX_LEVEL);
}
