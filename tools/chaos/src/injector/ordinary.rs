//! Performs everyday events, such as a laptop's sleep or a restart. Most hit all nodes at once.
//!
//! New clients start during each event, and the cluster must serve them. A sleep or a stalled disk must also
//! not move any leader: all nodes are affected alike, so a failover would not help.
//!
//! An overloaded machine moves leaders too. The run therefore fails only if a leader of the `archive` topic
//! moves in two of up to four attempts. An attempt does not count if a timer of this process fired 500 ms or
//! more late, which indicates overload.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::{try_join, try_join_all};
use minikafka_client::PartitionView;
use minikafka_cluster::{Node, Signal};
use minikafka_node::{Action, Clock, ClockOffset, Direction, FaultKind as Traffic, FaultSpec};
use serde::de::IgnoredAny;

use super::maintenance::{Attempt, MAX_BASELINE};
use super::{Injector, sleep_ms};
use crate::error::Error;
use crate::fault::{Fault, OrdinaryEvent, Shutdown};
use crate::health::{Monitor, poll};
use crate::topics::ARCHIVE;
use crate::workload::Newcomers;

/// A starved node runs for one slice of 100 ms in each period of ten slices.
const STARVED_SLICE_MS: u64 = 100;
const STARVED_SLICES: usize = 10;
/// The wait before leaders are compared. It is longer than a broker session, because a leader can also move
/// just after an event.
const SETTLE_MS: u64 = 1500;

impl Injector<'_> {
    /// Performs an event on a healthy cluster.
    pub(super) async fn ordinary_event(&self, fault: &Fault, event: OrdinaryEvent) -> Result<(), Error> {
        self.monitor.wait_until_healthy().await?;
        self.record_fault(fault, None);

        match event {
            OrdinaryEvent::Sleep { .. } | OrdinaryEvent::StallDisk { .. } => self
                .repeat_if_disrupted(async || Box::pin(self.perform_and_watch_leaders(event)).await)
                .await
                .map(drop),
            _ => Box::pin(self.perform_event(event)).await,
        }
    }

    /// Performs an event once, and judges whether it has moved a leader of `archive`.
    async fn perform_and_watch_leaders(&self, event: OrdinaryEvent) -> Result<Attempt, Error> {
        let mut before = self.archive_partitions().await?;
        // Watch only the partitions that are on their preferred leader. The controller may move the others at
        // any time.
        before.retain(|_, it| it.leader == it.replicas.first().copied());

        let work = async {
            self.perform_event(event).await?;
            sleep_ms(SETTLE_MS).await;
            self.archive_partitions().await
        };
        let mut longest_delay = Duration::ZERO;
        let after = tokio::select! {
            after = work => after?,
            () = measure_timer_delay(&mut longest_delay) => unreachable!("it measures until it is dropped"),
        };

        let mut moved = before;
        moved.retain(|index, old| after.get(index).is_none_or(|now| now.leader_epoch != old.leader_epoch));
        Ok(if moved.is_empty() {
            Attempt::Unnoticed
        } else if longest_delay < MAX_BASELINE {
            let describe = |index| format!("{ARCHIVE}-{index} lost its leader: {event}");
            Attempt::Disrupted(moved.into_keys().map(describe).collect())
        } else {
            Attempt::Overloaded
        })
    }

    async fn archive_partitions(&self) -> Result<BTreeMap<i32, PartitionView>, Error> {
        let Monitor { admin, timeout, .. } = self.monitor;
        let view = poll(*timeout, async || Ok(admin.describe_all_topics().await?)).await?;
        let partitions = view.topics.get(ARCHIVE).into_iter().flat_map(|topic| topic.partitions.values());
        Ok(partitions.map(|it| (it.index.0, it.clone())).collect())
    }

    /// Performs an event while new clients start. Returns when the event has ended, the clients were served
    /// and the cluster is healthy.
    async fn perform_event(&self, event: OrdinaryEvent) -> Result<(), Error> {
        let number = self.scratch_topics.replace(self.scratch_topics.get() + 1);
        let newcomers = &Newcomers::new(self.monitor.workload, format!("new-{number}"));

        match event {
            OrdinaryEvent::Sleep { for_ms } => {
                self.with_new_clients(newcomers, self.simulate_sleep(for_ms)).await?;
            }
            OrdinaryEvent::PauseAll { for_ms } => {
                self.with_new_clients(newcomers, self.pause_all(for_ms)).await?;
            }
            OrdinaryEvent::StarveCpu { for_ms } => {
                self.with_new_clients(newcomers, self.starve(for_ms)).await?;
            }
            OrdinaryEvent::StallDisk { for_ms } => {
                self.hold_all_disks(for_ms).await?;
                let stall = async {
                    sleep_ms(for_ms).await;
                    Ok(())
                };
                self.with_new_clients(newcomers, stall).await?;
            }
            OrdinaryEvent::StopOne { node, stays_down } => {
                let node = self.cluster.node(node)?;
                self.shut_down(node, Shutdown::Stop).await?;
                if stays_down {
                    self.with_new_clients(newcomers, async { Ok(()) }).await?;
                    self.start(node).await?;
                } else {
                    self.with_new_clients(newcomers, self.start(node)).await?;
                }
            }
            OrdinaryEvent::StopAll => {
                let order: Vec<_> = self.cluster.nodes().iter().map(|node| (node.id, 0)).collect();
                self.with_new_clients(newcomers, self.restart_all(Shutdown::Stop, &order)).await?;
            }
        }

        self.monitor.wait_until_healthy().await?;
        poll(self.monitor.timeout, async || newcomers.delete_topic().await).await
    }

    /// Runs the new clients concurrently with `event`, and fails unless they are served within the recovery
    /// timeout after its end.
    async fn with_new_clients(
        &self,
        newcomers: &Newcomers<'_>,
        event: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        let served = async {
            event.await?;
            poll(self.monitor.timeout, async || newcomers.check_served()).await
        };
        try_join(Box::pin(served), Box::pin(newcomers.run())).await.map(drop)
    }

    /// Simulates a suspend of the machine by moving all wall clocks ahead. That takes no time: nothing runs
    /// during a suspend and the monotonic clock stands still, so a process can only observe the jump of the
    /// wall clock.
    async fn simulate_sleep(&self, for_ms: u64) -> Result<(), Error> {
        let sync_all = || try_join_all(self.cluster.nodes().iter().map(|node| self.sync_clock(node)));
        // First send the unchanged offset. If a node cannot move its clock, this fails before the clock of
        // this process has moved.
        sync_all().await?;

        // Move the clock of this process first. If it were behind a broker's, the broker could expire a
        // record that the checker still requires, which would count as a loss.
        Clock::set_offset(ClockOffset { ahead_ms: Clock::offset().ahead_ms + for_ms as i64 });
        sync_all().await.map(drop)
    }

    /// Gives a node the wall clock of this process.
    pub(super) async fn sync_clock(&self, node: &Node) -> Result<(), Error> {
        let offset = Clock::offset();
        let post = async || self.cluster.http(node).post::<IgnoredAny>("/v1/faults/clock", &offset).await;
        self.until_response(post).await.map(drop)
    }

    async fn pause_all(&self, for_ms: u64) -> Result<(), Error> {
        self.signal_all(Signal::STOP);
        sleep_ms(for_ms).await;
        self.signal_all(Signal::CONT);
        Ok(())
    }

    /// Starves the nodes of CPU with SIGSTOP and SIGCONT. They take turns, and no two run at the same time.
    async fn starve(&self, for_ms: u64) -> Result<(), Error> {
        for slice in (0..STARVED_SLICES).cycle().take((for_ms / STARVED_SLICE_MS) as usize) {
            self.signal_all(Signal::STOP);
            if let Some(node) = self.cluster.nodes().get(slice) {
                self.cluster.signal(node, Signal::CONT);
            }
            sleep_ms(STARVED_SLICE_MS).await;
        }
        self.signal_all(Signal::CONT);
        Ok(())
    }

    fn signal_all(&self, signal: Signal) {
        self.cluster.nodes().iter().for_each(|node| self.cluster.signal(node, signal));
    }

    async fn hold_all_disks(&self, for_ms: u64) -> Result<(), Error> {
        let hold = FaultSpec {
            kind: Traffic::Disk,
            peer: "*".to_owned(),
            direction: Direction::Both,
            action: Action::Hold,
            delay_ms: 0,
            bytes_per_s: None,
            for_ms,
        };
        try_join_all(self.cluster.nodes().iter().map(|node| self.inject(node, &hold))).await.map(drop)
    }
}

/// Runs a timer forever, and stores in `longest` the most that it was late. That shows the machine's load.
async fn measure_timer_delay(longest: &mut Duration) {
    const INTERVAL: Duration = Duration::from_millis(50);
    loop {
        let due = Instant::now() + INTERVAL;
        tokio::time::sleep(INTERVAL).await;
        *longest = due.elapsed().max(*longest);
    }
}
