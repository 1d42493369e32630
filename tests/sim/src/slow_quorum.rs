//! A run in which the controllers are slow throughout, with the timers of a deployment.
//!
//! Their links take up to 900 ms each way, their syncs up to 600 ms, and they are paused again and again. Meanwhile
//! a partition's leader dies silently. It must be fenced and replaced, a topic must be created, and no live broker
//! may be fenced. The quorum must hold no election, because each one starts all sessions again.

use std::rc::Rc;
use std::time::Duration;

use minikafka_model::{BrokerId, Term};

use crate::admin::{self, ARCHIVE};
use crate::cluster::Cluster;
use crate::context::{Checked, Context};
use crate::coverage::Event;
use crate::faults::{Injector, Slowness};
use crate::message::Node;
use crate::setup::ms;

const POLL_INTERVAL: Duration = ms(100);
/// The time to replace a dead leader: its session, the wait for the check of sessions, a commit, and a pause.
const FAILOVER: Duration = ms(15_000);
/// The same for a sole controller that is paused for longer than it runs.
const FAILOVER_BETWEEN_PAUSES: Duration = ms(60_000);
/// A leader steps down if no request of the last 3 s has been answered. A round trip, two syncs and a pause may
/// come between them, and the rest is left for the heartbeat interval.
const MAX_RESPONSE_MS: u64 = 2700;
/// A follower waits 2 s for its leader, which may be paused and then sync.
const MAX_SILENCE_MS: u64 = 1700;

pub(crate) fn run(injector: &mut Injector) -> Checked {
    let cx = Rc::clone(&injector.cluster.cx);
    cx.log(format_args!("=== a new cluster, with a slow quorum"));
    injector.heal()?;
    injector.recover()?;

    let is_sole_voter = injector.cluster.controller_ids.len() == 1;
    let slowness = if is_sole_voter { draw_for_sole_voter(&cx) } else { draw_for_quorum(&cx) };
    let limit = if is_sole_voter { FAILOVER_BETWEEN_PAUSES } else { FAILOVER };
    lose_leader(injector, slowness, limit).map_err(|violation| format!("with {slowness:?}, {violation}"))?;
    cx.count(Event::SlowQuorumFencedBroker);

    injector.heal()?;
    injector.recover()?;
    injector.wake_idle_producers()?;
    injector.finish()
}

/// Draws as much as three voters must bear without an election, often at the limit of one cause.
fn draw_for_quorum(cx: &Context) -> Slowness {
    let up_to = |max_ms: u64| cx.pick(&[0, cx.range(0..max_ms + 1), max_ms]);
    let delay_ms = cx.pick(&[0, cx.range(0..900), 500, 900]);
    let sync_ms = up_to(600.min((MAX_RESPONSE_MS - 2 * delay_ms) / 2));
    let pause_ms = up_to((MAX_RESPONSE_MS - 2 * delay_ms - 2 * sync_ms).min(MAX_SILENCE_MS - 2 * sync_ms));
    Slowness {
        delay: ms(delay_ms),
        sync: ms(sync_ms),
        pause: ms(pause_ms),
        between_pauses: cx.millis(3000..6000),
    }
}

/// Nobody can replace a sole voter, so its pauses may outlast a session.
fn draw_for_sole_voter(cx: &Context) -> Slowness {
    Slowness {
        delay: Duration::ZERO,
        sync: cx.millis(0..600),
        pause: cx.millis(1000..10_000),
        between_pauses: cx.millis(4000..8000),
    }
}

fn lose_leader(injector: &mut Injector, slowness: Slowness, limit: Duration) -> Checked {
    let cx = Rc::clone(&injector.cluster.cx);
    let term = newest_term(&injector.cluster);
    injector.slow_down_quorum(slowness);
    injector.wait(cx.millis(0..5000))?;

    let cluster = &mut injector.cluster;
    let at = admin::partition(cluster.image(), ARCHIVE, 0).ok_or("the topic is missing")?;
    let leader = |cluster: &Cluster| cluster.image().partition(at).and_then(|state| state.leader);
    let dead = leader(cluster).ok_or("the partition has lost its leader")?;
    if cx.chance(50) {
        cluster.kill(Node::Broker(dead));
    } else {
        cluster.pause(Node::Broker(dead));
    }
    let live: Vec<BrokerId> = cluster.broker_ids.iter().copied().filter(|id| *id != dead).collect();

    let deadline = cx.now().after(limit);
    let mut is_requested = false;
    loop {
        let cluster = &mut injector.cluster;
        if !is_requested {
            is_requested = cluster.submit(admin::create_second_topic(live.clone()))?;
        }
        ensure!(newest_term(cluster) == term, "the quorum holds an election");
        ensure!(live.iter().all(|id| cluster.image().is_active(*id)), "a live broker is fenced");

        let is_replaced = !cluster.image().is_active(dead) && leader(cluster).is_some_and(|id| id != dead);
        let is_created = cluster.image().topic_id(admin::EVENTS).is_some();
        if is_replaced && is_created {
            return Ok(());
        }
        ensure!(is_replaced || cx.now() < deadline, "dead broker {dead} still leads after {limit:?}");
        ensure!(is_created || cx.now() < deadline, "the topic is not created after {limit:?}");
        injector.wait(POLL_INTERVAL)?;
    }
}

fn newest_term(cluster: &Cluster) -> Option<Term> {
    cluster.controller_ids.iter().filter_map(|id| Some(cluster.controller(*id)?.engine.raft().term())).max()
}
