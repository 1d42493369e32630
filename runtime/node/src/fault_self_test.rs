//! A start-up check that fault injection works.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use crate::{Action, Blocked, Direction, FaultKind, FaultSpec, Faults};

const PEER: i32 = 2;
const OTHER_PEER: i32 = 3;
const DELAY: Duration = Duration::from_millis(2);
const NETWORK_KINDS: [FaultKind; 4] =
    [FaultKind::Replication, FaultKind::Heartbeats, FaultKind::Isr, FaultKind::Metadata];

/// Checks that each kind of fault affects its target, affects nothing else and can end. It takes about 20 ms.
///
/// The test uses its own [`Faults`] table, so it does not touch the node's traffic. To see whether a fault
/// has affected real traffic, read its hit count, [`ListedFault::bitten`](crate::ListedFault::bitten).
///
/// # Errors
/// Describes the fault that failed the check.
pub async fn fault_self_test() -> Result<(), String> {
    let faults = Faults::new();
    for kind in NETWORK_KINDS {
        for action in [Action::Drop, Action::Delay, Action::Hold] {
            let failure = |what: &str| format!("the fault {kind:?} {action:?} {what}");
            ensure(faults.pass(kind, PEER, Direction::Out).await.is_ok(), || {
                failure("applies before it is set")
            })?;
            let id = faults.set(spec(kind, action))?;
            let spares_others = faults.pass(kind, OTHER_PEER, Direction::Out).await.is_ok()
                && faults.pass(kind, PEER, Direction::In).await.is_ok();
            ensure(spares_others, || failure("affects another peer or the other direction"))?;
            if action == Action::Hold {
                let mut message = pin!(faults.pass(kind, PEER, Direction::Out));
                let held = poll_once(message.as_mut()).is_pending();
                clear_after_one_hit(&faults, id, || failure("records no hit"))?;
                ensure(held && message.await.is_ok(), || failure("does not hold, or holds beyond its end"))?;
            } else {
                ensure(is_dropped_or_delayed(&faults, kind, action).await, || failure("has no effect"))?;
                clear_after_one_hit(&faults, id, || failure("records no hit"))?;
            }
            ensure(faults.pass(kind, PEER, Direction::Out).await.is_ok(), || {
                failure("applies after it was cleared")
            })?;
        }
    }
    faults.set(spec(FaultKind::Fetching, Action::Stop))?;
    ensure(faults.fetching_stopped().is_some(), || "fetching does not stop".to_owned())?;
    faults.set(spec(FaultKind::Disk, Action::Slow))?;
    ensure(faults.disk_delay() == Some(DELAY), || "the disk does not slow down".to_owned())?;
    faults.clear(None);
    let ended = faults.fetching_stopped().is_none() && faults.disk_delay().is_none();
    ensure(ended, || "fetching stays stopped, or the disk slow".to_owned())?;
    check_expiry(&faults).await
}

/// Checks that a fault ends by itself.
async fn check_expiry(faults: &Faults) -> Result<(), String> {
    faults.set(FaultSpec { for_ms: 1, ..spec(FaultKind::Replication, Action::Drop) })?;
    tokio::time::sleep(2 * DELAY).await;
    let has_expired =
        faults.pass(FaultKind::Replication, PEER, Direction::Out).await.is_ok() && faults.list().is_empty();
    ensure(has_expired, || "a fault does not expire".to_owned())
}

/// Fails with `message` unless the condition holds.
fn ensure(holds: bool, message: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(message()) }
}

/// Clears a fault, and fails unless it has affected exactly one message.
fn clear_after_one_hit(faults: &Faults, id: u64, message: impl FnOnce() -> String) -> Result<(), String> {
    let was_hit = faults.list().iter().any(|fault| fault.id == id && fault.bitten == 1);
    faults.clear(Some(id));
    ensure(was_hit, message)
}

/// Sends one message, and returns whether it was dropped or delayed as `action` demands.
async fn is_dropped_or_delayed(faults: &Faults, kind: FaultKind, action: Action) -> bool {
    let started = Instant::now();
    let passed = faults.pass(kind, PEER, Direction::Out).await;
    match action {
        Action::Drop => passed == Err(Blocked),
        _ => passed == Ok(()) && started.elapsed() >= DELAY,
    }
}

fn poll_once<F: Future>(future: std::pin::Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// A fault on the traffic to [`PEER`] that outlasts the test.
fn spec(kind: FaultKind, action: Action) -> FaultSpec {
    FaultSpec {
        kind,
        peer: PEER.to_string(),
        direction: Direction::Out,
        action,
        delay_ms: u64::try_from(DELAY.as_millis()).unwrap_or(u64::MAX),
        bytes_per_s: None,
        for_ms: 60_000,
    }
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn the_self_test_passes() {
        assert_eq!(super::fault_self_test().await, Ok(()));
    }
}
