//! Randomized tests. Nodes crash (losing unsynced data), are wiped one at a time, restart and are
//! partitioned; messages are delayed, dropped, duplicated and reordered. `world` checks invariants after
//! every step, and the quorum must make progress once the faults end.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::time::Duration;
use std::{panic, thread};

use crate::world::World;
use minikafka_model::ControllerId;
use minikafka_raft::{Input, Payload, Raft, VoterChange, Waiting};

const SEEDS: u64 = 300;
const SEEDS_WITH_VOTER_CHANGES: u64 = 150;

fn disturb(world: &mut World) {
    let size = world.nodes.len() as u64;
    let one = |world: &mut World| ControllerId(1 + world.rng.below(size) as i32);
    let id = one(world);
    let other = one(world);
    let running = world.nodes[&id].raft.is_some();
    match world.rng.below(16) {
        0 | 1 => world.crash(id, false),
        2 => world.crash(id, true),
        3..=5 if !running => world.start(id),
        // The fault budget allows one wiped voter at a time, with all others available to restore it.
        3 if world.founders.len() == world.nodes.len()
            && world.all_admitted()
            && world.nodes.values().all(|n| n.raft.is_some()) =>
        {
            world.crash(id, false);
            world.wipe(id);
        }
        6 => drop(world.cut.insert((id, other))),
        7 => world.cut_off(id),
        8 | 9 => world.cut.clear(),
        10 => world.lossy = !world.lossy,
        11 => world.compact(id),
        12 => world.input(id, Input::TransferLeadership { to: None }),
        13 if running => world.input(id, Input::PeerClosed(other)),
        _ => world.propose(),
    }
}

/// Asks every node, because one that is cut off may still take itself for the leader.
fn change_voters(world: &mut World) {
    for leader in world.ids() {
        let id = ControllerId(1 + world.rng.below(world.nodes.len() as u64) as i32);
        world.change_voters(leader, VoterChange::Add { id, directory: None });
        world.change_voters(leader, VoterChange::Remove { id, directory: None });
    }
}

fn campaign(size: i32, seed: u64) -> World {
    let mut world = World::new(size, seed, None);
    let is_dynamic = seed > SEEDS;
    if is_dynamic {
        world.founders.pop_last();
    }
    world.start_all();
    world.run_until("a first leader", Duration::from_secs(20), |w| w.leader().is_some());
    if is_dynamic {
        world.run_until("a first commit", Duration::from_secs(5), World::agreed);
        world.make_dynamic(world.leader().expect("leads"));
    }
    for _ in 0..100 {
        if is_dynamic {
            change_voters(&mut world);
        }
        disturb(&mut world);
        let span = Duration::from_micros(1_000 + world.rng.below(300_000));
        world.run_for(span);
        world.check_logs();
    }
    world.heal();
    world.run_until("a leader after healing", Duration::from_secs(20), |w| w.leader().is_some());
    world.run_until("agreement after healing", Duration::from_secs(30), World::agreed);
    // A proposal during a hand-over is refused, so a client tries again.
    let last = world.history.keys().last().copied();
    for _ in 0..10 {
        world.propose();
        world.run_for(Duration::from_millis(300));
    }
    let new = |w: &World| {
        w.history.iter().any(|(o, e)| Some(*o) > last && matches!(e.payload, Payload::Command(_)))
    };
    world.run_until("progress after healing", Duration::from_secs(20), |w| new(w) && w.agreed());
    world.check_logs();
    world
}

#[test]
fn many_seeds() {
    // A failure names the seed: run it alone by narrowing the range.
    let seeds = Vec::from_iter(1..=SEEDS + SEEDS_WITH_VOTER_CHANGES);
    let run = |&seed: &u64| {
        let size = if seed % 4 == 0 { 5 } else { 3 };
        panic::catch_unwind(|| campaign(size, seed).seen).unwrap_or_else(|_| panic!("seed {seed} failed"))
    };
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let mut seen: BTreeMap<&'static str, u64> = BTreeMap::new();
    thread::scope(|scope| {
        let threads: Vec<_> = seeds
            .chunks(seeds.len().div_ceil(cores))
            .map(|seeds| scope.spawn(move || Vec::from_iter(seeds.iter().flat_map(run))))
            .collect();
        for (what, times) in threads.into_iter().flat_map(|it| it.join().expect("every seed passes")) {
            *seen.entry(what).or_default() += times;
        }
    });
    println!("{seen:?}");
    // A run in which too little happened shows nothing.
    for what in ["elected", "truncated", "installed", "wiped", "voters changed"] {
        assert!(seen.get(what).copied().unwrap_or(0) > 50, "too little happened: {seen:?}");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let trace = |seed| {
        let mut world = World::new(3, seed, None);
        world.transcript = Some(Vec::new());
        world.record_messages = true;
        world.start_all();
        for _ in 0..40 {
            disturb(&mut world);
            world.run_for(Duration::from_millis(50));
        }
        world.transcript.expect("told")
    };
    assert_eq!(trace(5), trace(5));
    assert_ne!(trace(5), trace(6));
}

#[test]
fn the_first_start_needs_every_voter() {
    let mut world = World::new(3, 7, None);
    world.start(ControllerId(1));
    world.start(ControllerId(2));
    world.run_for(Duration::from_secs(10));
    assert_eq!(world.leader(), None);
    let waiting = world.nodes[&ControllerId(1)].raft.as_ref().expect("runs").status().waiting;
    assert!(matches!(waiting, Some(Waiting::FirstStart { missing }) if missing.contains(&ControllerId(3))));
    world.start(ControllerId(3));
    world.run_until("a leader", Duration::from_secs(5), World::agreed);
}

#[test]
fn a_killed_leader_is_replaced_within_a_second_and_a_silent_one_within_two_and_a_half() {
    for seed in 1..60 {
        let mut world = World::new(3, seed, None);
        world.start_all();
        world.run_until("a leader", Duration::from_secs(5), World::agreed);
        let old = world.leader().expect("leads");
        world.crash(old, false);
        world.run_until("a new leader after kill -9", Duration::from_secs(1), |w| {
            w.leader().is_some_and(|l| l != old)
        });
        world.start(old);
        world.run_until("whole", Duration::from_secs(5), World::agreed);
        let old = world.leader().expect("leads");
        world.cut_off(old);
        let term = world.nodes[&old].raft.as_ref().expect("runs").term();
        world.run_until("a new leader after silence", Duration::from_millis(2500), |w| {
            w.leaders.keys().last().is_some_and(|t| *t > term)
        });
        let leads = |w: &World| w.nodes[&old].raft.as_ref().is_some_and(Raft::leads);
        world.run_until("the cut off leader steps down", Duration::from_millis(2500), |w| !leads(w));
    }
}
