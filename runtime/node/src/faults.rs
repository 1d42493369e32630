//! The table of injected faults, which tests and the lab control through `/v1/faults`.
//!
//! A fault can drop, delay, hold or rate-limit the traffic with a peer, stop the broker's fetchers, or slow
//! down or stall the disk. The affected code consults the table itself, for example with [`Faults::pass`] for
//! each message. Every fault expires. With no faults set, such a check costs one atomic load.

use std::num::NonZeroU64;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use minikafka_storage::Disk;
use parking_lot::{Condvar, Mutex};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::OsDisk;
use crate::disk_faults::{self, Volumes};
use crate::link_rate::{Direction, LinkRate};

/// The activity that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    /// The follower fetch stream.
    Replication,
    /// Heartbeats (and registration) between a broker and the controllers.
    Heartbeats,
    /// ISR proposals (AlterPartition).
    Isr,
    /// The metadata feed.
    Metadata,
    /// The fetcher threads of this broker; only with action `stop`.
    Fetching,
    /// The disk. `slow` affects this broker's appends, and `hold` every write and sync of this node.
    Disk,
}

impl FaultKind {
    /// The name used in HTTP requests.
    pub const fn word(self) -> &'static str {
        match self {
            FaultKind::Replication => "replication",
            FaultKind::Heartbeats => "heartbeats",
            FaultKind::Isr => "isr",
            FaultKind::Metadata => "metadata",
            FaultKind::Fetching => "fetching",
            FaultKind::Disk => "disk",
        }
    }
}

/// The effect of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Drops messages. The sender sees a broken connection or a timeout.
    Drop,
    /// Holds messages or disk operations until the fault ends.
    Hold,
    /// Delays messages by `delay_ms`.
    Delay,
    /// Stops the fetcher threads from sending requests.
    Stop,
    /// Each append takes `delay_ms` longer.
    Slow,
}

/// The definition of a fault, and the body of `POST /v1/faults`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultSpec {
    /// The affected activity.
    pub kind: FaultKind,
    /// The other side of the affected traffic: a node id, `*` for all nodes, `controllers`, or
    /// `controller-ID`. The last two match only peers that act as controllers. On a combined node, they
    /// therefore do not affect the requests that its own controller serves for other brokers.
    #[serde(default = "any_peer")]
    pub peer: String,
    /// The affected direction.
    #[serde(default)]
    pub direction: Direction,
    /// The effect of a fault.
    pub action: Action,
    /// The delay in milliseconds, for `delay` and `slow`.
    #[serde(default)]
    pub delay_ms: u64,
    /// Limits replication to this rate in each direction, for `delay`, whose `delay_ms` may then be 0. All streams
    /// that the fault affects share the rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_s: Option<u64>,
    /// How long the fault lasts, in milliseconds; at most an hour.
    pub for_ms: u64,
}

fn any_peer() -> String {
    "*".to_owned()
}

const CONTROLLERS: &str = "controllers";

/// The id in a peer of the form `controller-ID`.
fn named_controller(spec: &FaultSpec) -> Option<i32> {
    spec.peer.strip_prefix("controller-")?.parse().ok()
}

/// The bandwidth limit that a fault asks for.
fn link_rate(spec: &FaultSpec) -> Result<Option<LinkRate>, &'static str> {
    let Some(bytes_per_s) = spec.bytes_per_s else { return Ok(None) };
    if (spec.kind, spec.action) != (FaultKind::Replication, Action::Delay) {
        return Err("only the kind replication with the action delay takes bytes_per_s");
    }
    let bytes_per_s = NonZeroU64::new(bytes_per_s)
        .ok_or("bytes_per_s must be at least 1; to block a link, use the action hold")?;
    Ok(Some(LinkRate::new(bytes_per_s)))
}

/// The other side of a message.
#[derive(Clone, Copy)]
struct Peer {
    id: i32,
    is_controller: bool,
}

/// The longest a fault may last.
const MAX_DURATION: Duration = Duration::from_secs(3600);
/// How many faults may be set at a time.
const MAX_FAULTS: usize = 64;

/// An active fault.
#[derive(Debug, Clone)]
pub struct Fault {
    /// The id for `DELETE /v1/faults?id=`.
    pub id: u64,
    /// The fault's definition.
    pub spec: FaultSpec,
    /// The state of the bandwidth limit, if the fault has one.
    rate: Option<LinkRate>,
    /// When the fault expires.
    until: Instant,
    /// The number of messages, appends or fetch rounds affected so far.
    hit_count: u64,
}

/// What the selected fault does to one message or operation.
struct Effect {
    action: Action,
    delay: Duration,
    /// When the fault expires.
    until: Instant,
}

/// A fault as `GET /v1/faults` lists it.
#[derive(Debug, Clone, Serialize)]
pub struct ListedFault {
    /// The id for `DELETE /v1/faults?id=`.
    pub id: u64,
    /// The fault's definition.
    #[serde(flatten)]
    pub spec: FaultSpec,
    /// Milliseconds until the fault expires.
    pub expires_in_ms: u64,
    /// The number of messages, appends or fetch rounds affected so far.
    pub bitten: u64,
}

/// A message was dropped by a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("dropped by an injected fault")]
pub struct Blocked;

/// The table of faults of one node.
#[derive(Debug, Default)]
pub struct Faults {
    /// Whether the table may hold a fault. It saves the lock when there is none.
    may_have_faults: AtomicBool,
    table: Mutex<Table>,
    changed: Notify,
    /// Wakes the threads whose disk operations are held.
    cleared: Condvar,
    volumes: Volumes,
}

#[derive(Debug, Default)]
struct Table {
    faults: Vec<Fault>,
    next_id: u64,
    /// The activity that panics when it is next performed.
    panic_in: Option<FaultKind>,
}

impl Table {
    fn is_active(&self) -> bool {
        !self.faults.is_empty() || self.panic_in.is_some()
    }

    /// The lowest bandwidth limit on replication with `peer`.
    fn slowest_link(&mut self, peer: i32, direction: Direction) -> Option<&mut LinkRate> {
        remove_expired(self);
        let peer = Some(Peer { id: peer, is_controller: false });
        let faults = self.faults.iter_mut();
        let on_link = faults.filter(|fault| applies_to(&fault.spec, FaultKind::Replication, peer, direction));
        on_link.filter_map(|fault| fault.rate.as_mut()).min_by_key(|rate| rate.bytes_per_s())
    }
}

impl Faults {
    /// Creates an empty table.
    pub fn new() -> Faults {
        Faults::default()
    }

    /// Returns the disk for a locked data directory: `disk` itself or, if fault injection is `enabled`, a
    /// layer around it that [`DiskFaults`](crate::DiskFaults) controls. `real` is the disk underneath.
    pub fn disk(&self, disk: Arc<dyn Disk>, real: &OsDisk, directory: &Path, enabled: bool) -> Arc<dyn Disk> {
        if enabled {
            match self.volumes.wrap(Arc::clone(&disk), real, directory) {
                Ok(layer) => return layer,
                Err(error) => {
                    tracing::warn!("disk faults are unavailable in {}: {error}", directory.display())
                }
            }
        }
        if let Err(error) = disk_faults::disable(real, directory) {
            tracing::warn!("cannot remove the disk faults of {}: {error}", directory.display());
        }
        disk
    }

    /// Activates a fault and returns its id.
    ///
    /// # Errors
    /// The definition is invalid, or too many faults are active.
    pub fn set(&self, spec: FaultSpec) -> Result<u64, String> {
        let rate = link_rate(&spec)?;
        if matches!(spec.action, Action::Delay | Action::Slow) && spec.delay_ms == 0 && rate.is_none() {
            return Err("delay_ms is missing".to_owned());
        }
        let is_valid_action = match spec.kind {
            FaultKind::Fetching => spec.action == Action::Stop,
            FaultKind::Disk => matches!(spec.action, Action::Slow | Action::Hold),
            _ => matches!(spec.action, Action::Drop | Action::Hold | Action::Delay),
        };
        if !is_valid_action {
            return Err(format!(
                "{:?} does not take the action {:?}: fetching takes stop, disk takes slow or hold, the others \
                 drop, hold or delay",
                spec.kind, spec.action
            ));
        }
        let names_node = spec.peer.parse::<i32>().is_ok() || named_controller(&spec).is_some();
        if spec.peer != "*" && spec.peer != CONTROLLERS && !names_node {
            return Err(format!(
                "peer '{}' is neither a node id nor * nor {CONTROLLERS} nor controller-ID",
                spec.peer
            ));
        }
        if spec.for_ms == 0 || Duration::from_millis(spec.for_ms) > MAX_DURATION {
            return Err(format!(
                "for_ms must lie between 1 and {}: every fault expires",
                MAX_DURATION.as_millis()
            ));
        }

        let mut table = self.table.lock();
        remove_expired(&mut table);
        if table.faults.len() == MAX_FAULTS {
            return Err(format!("{MAX_FAULTS} faults are set already; clear some first"));
        }
        table.next_id += 1;
        let id = table.next_id;
        table.faults.push(Fault {
            id,
            until: Instant::now() + Duration::from_millis(spec.for_ms),
            spec,
            rate,
            hit_count: 0,
        });
        self.may_have_faults.store(true, Ordering::Release);
        drop(table);
        self.changed.notify_waiters();
        Ok(id)
    }

    /// Makes the next thread or task that performs an activity of this kind panic, as a broken invariant
    /// would. Clearing all faults cancels it.
    pub fn inject_panic(&self, kind: FaultKind) {
        let mut table = self.table.lock();
        table.panic_in = Some(kind);
        self.may_have_faults.store(true, Ordering::Release);
    }

    /// Clears one fault, or all if `id` is `None`. Returns the number cleared.
    pub fn clear(&self, id: Option<u64>) -> usize {
        let mut table = self.table.lock();
        if id.is_none() {
            table.panic_in = None;
        }
        let before = table.faults.len();
        table.faults.retain(|fault| id.is_some_and(|id| id != fault.id));
        let ended = before - table.faults.len();
        self.may_have_faults.store(table.is_active(), Ordering::Release);
        drop(table);
        self.changed.notify_waiters();
        self.cleared.notify_all();
        ended
    }

    /// Lists the active faults.
    pub fn list(&self) -> Vec<ListedFault> {
        let mut table = self.table.lock();
        remove_expired(&mut table);
        let now = Instant::now();
        let listed = |fault: &Fault| ListedFault {
            id: fault.id,
            spec: fault.spec.clone(),
            expires_in_ms: fault.until.saturating_duration_since(now).as_millis() as u64,
            bitten: fault.hit_count,
        };
        table.faults.iter().map(listed).collect()
    }

    /// The bytes per second to which a fault limits replication with `peer`.
    pub fn link_rate(&self, peer: i32, direction: Direction) -> Option<u64> {
        if !self.is_active() {
            return None;
        }
        self.table.lock().slowest_link(peer, direction).map(|rate| rate.bytes_per_s())
    }

    /// Waits for as long as `bytes` of replication take at [`Faults::link_rate`], or until that limit ends.
    /// Meanwhile it adds the bytes that have passed to `progress`.
    pub async fn transmit(&self, peer: i32, direction: Direction, mut bytes: u64, progress: &AtomicU64) {
        while bytes > 0 {
            let now = tokio::time::Instant::now();
            let reserve = |rate: &mut LinkRate| rate.reserve(direction, bytes, now);
            let Some(turn) = self.table.lock().slowest_link(peer, direction).map(reserve) else { return };

            bytes -= turn.bytes;
            if turn.ends_at > now {
                tokio::time::sleep_until(turn.ends_at).await;
            }
            progress.fetch_add(turn.bytes, Ordering::Relaxed);
        }
    }

    /// Applies the active faults to one message exchanged with `peer`, waiting if it is delayed or held.
    ///
    /// The caller is a broker, so the peer is a broker for replication, and a controller for all other kinds.
    ///
    /// # Errors
    /// [`Blocked`] if the message is dropped.
    pub async fn pass(&self, kind: FaultKind, peer: i32, direction: Direction) -> Result<(), Blocked> {
        self.apply(kind, Peer { id: peer, is_controller: kind != FaultKind::Replication }, direction).await
    }

    /// Like [`Faults::pass`], for a message that a controller exchanges with `broker`.
    ///
    /// # Errors
    /// [`Blocked`] if the message is dropped.
    pub async fn pass_as_controller(
        &self,
        kind: FaultKind,
        broker: i32,
        direction: Direction,
    ) -> Result<(), Blocked> {
        self.apply(kind, Peer { id: broker, is_controller: false }, direction).await
    }

    async fn apply(&self, kind: FaultKind, peer: Peer, direction: Direction) -> Result<(), Blocked> {
        if !self.may_have_faults.load(Ordering::Acquire) {
            return Ok(());
        }
        // A held message goes through the loop several times, but counts as one hit.
        let mut counts_hit = true;
        loop {
            let changed = self.changed.notified();
            match self.select_fault(kind, Some(peer), direction, std::mem::take(&mut counts_hit)) {
                None => return Ok(()),
                Some(Effect { action: Action::Drop, .. }) => return Err(Blocked),
                Some(Effect { action: Action::Delay, delay: Duration::ZERO, .. }) => return Ok(()),
                Some(Effect { action: Action::Delay, delay, .. }) => {
                    tokio::time::sleep(delay).await;
                    return Ok(());
                }
                // The message is held. Check again when the table changes or the fault expires.
                Some(Effect { until, .. }) => {
                    tokio::select! { () = changed => {} () = tokio::time::sleep_until(until.into()) => {} }
                }
            }
        }
    }

    /// Whether faults drop all kinds of traffic with the controller `id`. A broker then treats that
    /// controller as unreachable, and tries the other controllers.
    pub fn is_cut_from_controller(&self, id: i32) -> bool {
        if !self.may_have_faults.load(Ordering::Acquire) {
            return false;
        }
        let mut cuts = self.list();
        cuts.retain(|ListedFault { spec, .. }| {
            named_controller(spec) == Some(id)
                && spec.action == Action::Drop
                && spec.direction == Direction::Both
        });
        let kinds = [FaultKind::Heartbeats, FaultKind::Isr, FaultKind::Metadata];
        kinds.iter().all(|kind| cuts.iter().any(|cut| cut.spec.kind == *kind))
    }

    /// If a fault has stopped fetching, returns when it expires.
    pub fn fetching_stopped(&self) -> Option<Instant> {
        if !self.may_have_faults.load(Ordering::Acquire) {
            return None;
        }
        self.select_fault(FaultKind::Fetching, None, Direction::Both, true).map(|effect| effect.until)
    }

    /// Completes when the table of faults changes after this call, even if that is before the first poll.
    pub fn changed(&self) -> impl Future<Output = ()> {
        self.changed.notified()
    }

    /// Whether a fault of this kind is active. Unlike applying it, this counts no hit.
    pub fn has(&self, kind: FaultKind) -> bool {
        self.is_active() && self.list().iter().any(|fault| fault.spec.kind == kind)
    }

    /// Whether any fault may be set. If not, [`Faults::pass`] returns at once.
    pub fn is_active(&self) -> bool {
        self.may_have_faults.load(Ordering::Acquire)
    }

    /// The time that a `slow` disk fault adds to an append, if one is active.
    pub fn disk_delay(&self) -> Option<Duration> {
        if !self.may_have_faults.load(Ordering::Acquire) {
            return None;
        }
        let Effect { action, delay, .. } = self.select_fault(FaultKind::Disk, None, Direction::Both, true)?;
        (action == Action::Slow).then_some(delay)
    }

    /// Blocks the thread while a fault holds the disk.
    pub(crate) fn wait_for_disk(&self) {
        if !self.is_active() {
            return;
        }
        let holds_disk = |fault: &&Fault| {
            fault.spec.kind == FaultKind::Disk
                && fault.spec.action == Action::Hold
                && fault.until > Instant::now()
        };
        let mut table = self.table.lock();
        while let Some(until) = table.faults.iter().find(holds_disk).map(|fault| fault.until) {
            self.cleared.wait_until(&mut table, until);
        }
    }

    /// Selects the strongest matching fault: a drop, then a hold, then the longest delay. With `counts_hit`,
    /// also increments that fault's hit count.
    ///
    /// Panics if [`Faults::inject_panic`] was called for this kind.
    fn select_fault(
        &self,
        kind: FaultKind,
        peer: Option<Peer>,
        direction: Direction,
        counts_hit: bool,
    ) -> Option<Effect> {
        let mut table = self.table.lock();
        remove_expired(&mut table);
        self.may_have_faults.store(table.is_active(), Ordering::Release);
        if table.panic_in.take_if(|wanted| *wanted == kind).is_some() {
            panic!("injected panic in {}", kind.word());
        }
        let strength = |fault: &&mut Fault| match fault.spec.action {
            Action::Drop => (2, 0),
            Action::Hold => (1, 0),
            Action::Delay | Action::Stop | Action::Slow => (0, fault.spec.delay_ms),
        };
        let fault = table
            .faults
            .iter_mut()
            .filter(|fault| applies_to(&fault.spec, kind, peer, direction))
            .max_by_key(strength)?;
        fault.hit_count += u64::from(counts_hit);
        let delay = Duration::from_millis(fault.spec.delay_ms);
        Some(Effect { action: fault.spec.action, delay, until: fault.until })
    }
}

fn remove_expired(table: &mut Table) {
    let now = Instant::now();
    table.faults.retain(|fault| fault.until > now);
}

/// Whether a fault applies to an activity. `peer` is `None` for activities that have no other side.
fn applies_to(spec: &FaultSpec, kind: FaultKind, peer: Option<Peer>, direction: Direction) -> bool {
    let matches_direction =
        spec.direction == Direction::Both || direction == Direction::Both || spec.direction == direction;
    let matches_peer = peer.is_none_or(|peer| {
        spec.peer == "*"
            || spec.peer == peer.id.to_string()
            || (peer.is_controller && (spec.peer == CONTROLLERS || named_controller(spec) == Some(peer.id)))
    });
    spec.kind == kind && matches_direction && matches_peer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn cutting_a_combined_node_from_the_controllers_spares_other_brokers() {
        let faults = Faults::new();
        let cut = r#"{"kind": "heartbeats", "peer": "controllers", "action": "drop", "for_ms": 60000}"#;
        faults.set(serde_json::from_str(cut).unwrap()).unwrap();
        assert_eq!(faults.pass(FaultKind::Heartbeats, 2, Direction::Out).await, Err(Blocked));
        assert_eq!(faults.pass_as_controller(FaultKind::Heartbeats, 2, Direction::In).await, Ok(()));
    }

    #[tokio::test]
    async fn a_cut_from_one_controller_spares_the_others_and_the_broker_of_that_node() {
        let faults = Faults::new();
        for kind in [FaultKind::Heartbeats, FaultKind::Isr, FaultKind::Metadata] {
            assert!(!faults.is_cut_from_controller(2));
            let peer = "controller-2".to_owned();
            faults.set(FaultSpec { peer, direction: Direction::Both, ..spec(kind, Action::Drop) }).unwrap();
            assert_eq!(faults.pass(kind, 2, Direction::Out).await, Err(Blocked));
            assert_eq!(faults.pass(kind, 3, Direction::Out).await, Ok(()));
            assert_eq!(faults.pass_as_controller(kind, 2, Direction::In).await, Ok(()));
        }
        assert!(faults.is_cut_from_controller(2) && !faults.is_cut_from_controller(3));
    }

    fn spec(kind: FaultKind, action: Action) -> FaultSpec {
        FaultSpec {
            kind,
            peer: "2".to_owned(),
            direction: Direction::Out,
            action,
            delay_ms: 30,
            bytes_per_s: None,
            for_ms: 60_000,
        }
    }

    #[tokio::test]
    async fn each_fault_affects_only_its_target() {
        let faults = Faults::new();
        assert_eq!(faults.pass(FaultKind::Replication, 2, Direction::Out).await, Ok(()));
        faults.set(spec(FaultKind::Replication, Action::Drop)).expect("fits");
        assert_eq!(faults.pass(FaultKind::Replication, 2, Direction::Out).await, Err(Blocked));
        assert_eq!(faults.pass(FaultKind::Replication, 3, Direction::Out).await, Ok(()));
        assert_eq!(faults.pass(FaultKind::Replication, 2, Direction::In).await, Ok(()));
        assert_eq!(faults.pass(FaultKind::Heartbeats, 2, Direction::Out).await, Ok(()));
        assert_eq!(faults.clear(None), 1);
        assert_eq!(faults.pass(FaultKind::Replication, 2, Direction::Out).await, Ok(()));
    }

    #[tokio::test]
    async fn a_delay_delays_and_a_hold_lasts_until_it_is_lifted() {
        let faults = Arc::new(Faults::new());
        faults.set(spec(FaultKind::Metadata, Action::Delay)).expect("fits");
        let begun = Instant::now();
        assert_eq!(faults.pass(FaultKind::Metadata, 2, Direction::Out).await, Ok(()));
        assert!(begun.elapsed() >= Duration::from_millis(30));
        faults.clear(None);
        faults.set(spec(FaultKind::Metadata, Action::Hold)).expect("fits");
        let waiting = tokio::spawn({
            let faults = faults.clone();
            async move { faults.pass(FaultKind::Metadata, 2, Direction::Out).await }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        faults.clear(None);
        assert_eq!(waiting.await.expect("the task lives"), Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn streams_share_the_lowest_rate_of_their_link_and_direction() {
        let faults = Faults::new();
        let link = FaultSpec { direction: Direction::Both, ..spec(FaultKind::Replication, Action::Delay) };
        for rate in [1000, 5000] {
            faults.set(FaultSpec { delay_ms: 0, bytes_per_s: Some(rate), ..link.clone() }).expect("fits");
        }

        let begun = tokio::time::Instant::now();
        let seconds = async |peer, direction, bytes| {
            faults.transmit(peer, direction, bytes, &AtomicU64::default()).await;
            begun.elapsed().as_secs_f64().round()
        };
        let took = tokio::join!(
            seconds(2, Direction::In, 9000),
            seconds(2, Direction::In, 1000),
            seconds(2, Direction::Out, 3000),
            seconds(3, Direction::In, 9000),
        );
        assert_eq!(took, (10.0, 2.0, 3.0, 0.0));
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_of_a_limit_releases_the_message_that_it_transmits() {
        let faults = Faults::new();
        faults
            .set(FaultSpec { bytes_per_s: Some(100), ..spec(FaultKind::Replication, Action::Delay) })
            .expect("fits");

        let begun = tokio::time::Instant::now();
        let clear = async {
            tokio::time::sleep(Duration::from_secs(3)).await;
            faults.clear(None);
        };
        let progress = AtomicU64::default();
        tokio::join!(faults.transmit(2, Direction::Out, 1 << 20, &progress), clear);
        assert!((300..=305).contains(&progress.into_inner()));
        assert_eq!(begun.elapsed().as_secs(), 3);
    }

    #[test]
    fn only_a_delay_of_replication_takes_a_rate() {
        let faults = Faults::new();
        let refusal = |kind, action, rate| {
            faults.set(FaultSpec { bytes_per_s: Some(rate), ..spec(kind, action) }).unwrap_err()
        };
        assert!(refusal(FaultKind::Heartbeats, Action::Delay, 1).contains("only the kind replication"));
        assert!(refusal(FaultKind::Replication, Action::Drop, 1).contains("the action delay"));
        assert!(refusal(FaultKind::Replication, Action::Delay, 0).contains("at least 1"));
    }

    #[test]
    fn a_change_before_the_first_poll_is_not_missed() {
        let faults = Faults::new();
        let changed = faults.changed();
        faults.clear(None);
        assert_eq!(futures::FutureExt::now_or_never(changed), Some(()));
    }

    #[test]
    fn faults_expire_by_themselves() {
        let faults = Faults::new();
        faults.set(FaultSpec { for_ms: 1, ..spec(FaultKind::Disk, Action::Slow) }).expect("fits");
        let begun = Instant::now();
        while faults.disk_delay().is_some() {
            assert!(begun.elapsed() < Duration::from_secs(5), "a fault of 1 ms is still in force");
            std::thread::yield_now();
        }
        assert!(faults.list().is_empty());
    }

    #[test]
    fn invalid_faults_are_rejected() {
        let faults = Faults::new();
        assert!(faults.set(spec(FaultKind::Fetching, Action::Drop)).unwrap_err().contains("stop"));
        assert!(
            faults
                .set(FaultSpec { for_ms: 0, ..spec(FaultKind::Disk, Action::Slow) })
                .unwrap_err()
                .contains("expires")
        );
        assert!(
            faults
                .set(FaultSpec { peer: "b".into(), ..spec(FaultKind::Isr, Action::Drop) })
                .unwrap_err()
                .contains("'b'")
        );
    }
}
