//! Runs the real client on one thread, with a paused clock and connections in memory. A run depends only on its seed.
//!
//! The brokers are a model (`log.rs`, `produce.rs`, `requests.rs`), with the real group coordinator (`groups.rs`), transaction
//! coordinator (`transactions.rs`) and share partitions (`shares.rs`). The seed draws the applications with their
//! features (`applications/`), and the events (`events.rs`). `checker.rs` has what the manual promises.
//! The runs of `acks/` have only a producer, and check what it says about each record.
//!
//! `MINIKAFKA_TEST_SEED=N` repeats one seed, and `MINIKAFKA_CAMPAIGN=10000` runs that many.

mod acks;
mod applications;
mod checker;
mod events;
mod groups;
mod log;
mod network;
mod produce;
mod requests;
mod scenarios;
mod shares;
mod transactions;
pub(crate) mod watch;
mod world;

use std::cell::Cell;
use std::sync::Once;
use std::time::Duration;

pub(crate) use network::connect;
use tokio::time::{Instant, sleep};
use world::{INPUT, Sim};

const SEEDS: u64 = 40;
/// For how long events happen.
const STORM: Duration = Duration::from_secs(40);
/// How soon after the last event every record is processed and committed. A silent connection costs one request
/// timeout of 30 s, and a member may meet several in turn.
const RECOVERY: Duration = Duration::from_secs(150);
/// A JoinGroup on a silent connection waits for `max.poll.interval.ms` and one request timeout, as in Java.
const JOIN_TIMEOUT: Duration = Duration::from_secs(330);
const IDLE: Duration = Duration::from_secs(10);
const HISTORY_LINES: usize = 60;

/// A random time below this many milliseconds.
fn millis(limit: u64) -> Duration {
    Duration::from_millis(fastrand::u64(..limit))
}

fn chance(percent: u32) -> bool {
    fastrand::u32(..100) < percent
}

fn pick<T: Copy>(items: &[T]) -> T {
    items[fastrand::usize(..items.len())]
}

#[derive(Debug, PartialEq)]
struct Outcome {
    violation: Option<String>,
    /// Every event, commit and error, with its time.
    history: Vec<String>,
    /// The CRC-32 of all requests' times, senders and kinds.
    hash: u32,
}

thread_local! {
    static PANIC: Cell<Option<String>> = const { Cell::new(None) };
}

/// tokio catches the panic of a task, such as a failed assertion in the client.
fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            PANIC.set(Some(info.to_string()));
            print(info);
        }));
    });
    PANIC.set(None);
}

fn run(seed: u64, scenario: impl AsyncFnOnce(&Sim)) -> Outcome {
    fastrand::seed(seed);
    record_panics();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime");
    runtime.block_on(async {
        let sim = Sim::start();
        let _installed = network::install(&sim);
        scenario(&sim).await;

        let world = sim.lock();
        Outcome {
            violation: PANIC.take().or(world.violation.clone()),
            history: world.history.clone(),
            hash: world.hash.clone().finalize(),
        }
    })
}

async fn storm_and_recover(sim: &Sim) {
    let members = applications::start(sim);
    let mix = events::draw_mix(sim.lock().checker.application);
    let end = Instant::now() + STORM;
    let mut next_event = Instant::now() + millis(5000);
    while Instant::now() < end && sim.lock().violation.is_none() {
        sleep(millis(600)).await;
        sim.lock().append_input(fastrand::usize(..8));
        if Instant::now() >= next_event {
            events::perform(sim, pick(&mix), &members);
            next_event = Instant::now() + millis(6000);
        }
    }

    sim.lock().heal();
    if await_recovery(sim).await {
        let before = sim.lock().usage();
        sleep(IDLE).await;
        sim.lock().check_idle(before, IDLE);
    }
}

/// Appends a record to each partition of the input whenever the group has caught up, until it has processed them.
async fn await_recovery(sim: &Sim) -> bool {
    let healed = Instant::now();
    loop {
        sleep(Duration::from_secs(2)).await;
        let mut world = sim.lock();
        if world.violation.is_some() {
            return false;
        }
        let Err(missing) = world.has_recovered() else { return true };

        let limit = RECOVERY + JOIN_TIMEOUT * world.silent_joins;
        if healed.elapsed() > limit {
            world.fail(format!("{} s after the last event, {missing}", limit.as_secs()));
        }
        world.probe(INPUT);
    }
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

#[test]
fn the_client_keeps_its_promises() {
    run_seeds(storm_and_recover);
}

#[test]
fn the_producer_keeps_its_promises() {
    run_seeds(acks::write_through_faults);
}

fn run_seeds(scenario: impl AsyncFn(&Sim) + Copy) {
    let seeds = match variable("MINIKAFKA_TEST_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..variable("MINIKAFKA_CAMPAIGN").unwrap_or(SEEDS),
    };

    let mut failures = Vec::new();
    for seed in seeds {
        let Outcome { violation: Some(violation), history, .. } = run(seed, scenario) else {
            continue;
        };
        if failures.is_empty() {
            let end = history.len().saturating_sub(HISTORY_LINES).max(1);
            println!("{}\n...\n{}", history[0], history[end..].join("\n"));
        }
        failures.push(format!("seed {seed}: {violation}"));
    }
    assert!(failures.is_empty(), "repeat one with MINIKAFKA_TEST_SEED:\n{}", failures.join("\n"));
}

/// In these runs, a record fits the buffer exactly, just after a larger one has given up waiting for it.
#[test]
fn a_send_gets_the_memory_that_the_one_before_it_has_given_up() {
    for seed in [164, 4976] {
        assert_eq!(run(seed, acks::write_through_faults).violation, None, "seed {seed}");
    }
}

#[test]
fn a_run_depends_only_on_its_seed() {
    for seed in 0..5 {
        let elsewhere = std::thread::spawn(move || run(seed, storm_and_recover));
        assert_eq!(run(seed, storm_and_recover), elsewhere.join().expect("no panic"), "seed {seed}");
        assert_eq!(
            run(seed, acks::write_through_faults),
            run(seed, acks::write_through_faults),
            "seed {seed}"
        );
    }
}
