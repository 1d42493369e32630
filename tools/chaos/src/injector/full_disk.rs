//! Fills disks, and frees them with the steps that `docs/operating/full-disk.md` gives an operator.
//!
//! A full disk is simulated by limiting the capacity of a node's data directory. Beforehand, a topic that
//! exists only for this fault (the *scratch topic*) gets records that the operator can delete later: the
//! *ballast*.
//!
//! After the operator has deleted them, the limit stays in place, so the cluster must recover with only the
//! space that was freed. It is lifted once the cluster has recovered, or once the run's producers have filled
//! the disk again.

use std::time::Duration;

use minikafka_client::Offset;
use minikafka_cluster::Node;
use tokio::time::timeout;

use super::{Injector, on_disk, sleep_ms};
use crate::error::Error;
use crate::fault::{Fault, FullDisk, Remedy};
use crate::health::{Pending, poll};
use crate::scratch::{Records, Scratch};
use crate::topics::BROKERS;

/// The segment size of the scratch topic: a third of [`BALLAST`], and more than a batch of [`OVERFLOW`].
const SEGMENT_BYTES: &str = "820000";
/// The records in the scratch topic's first partition, which the operator can delete to free space.
const BALLAST: Records = Records { count: 500, bytes: 5000, per_batch: 40 };
const BALLAST_BYTES: u64 = BALLAST.count * BALLAST.bytes as u64;
/// The offset before which the operator deletes the ballast. It lies inside one of the last batches.
const DELETED_BEFORE: Offset = Offset(BALLAST.count as i64 - 21);
/// Batches for the second partition that are larger than the space that is left.
const OVERFLOW: Records = Records { count: 140, bytes: 10_000, per_batch: 70 };
/// The longest wait for a step that a full disk may block.
const STEP_TIMEOUT: Duration = Duration::from_millis(2500);
/// With less free space than this, a disk counts as full again. A broker may then be unable to recover,
/// because a batch of [`OVERFLOW`] has to fit.
const REFILLED_BYTES: u64 = 1 << 20;

impl Injector<'_> {
    /// Fills the disks of the plan's nodes, applies the remedy, and checks that the scratch topic has lost
    /// nothing.
    pub(super) async fn full_disk(&self, fault: &Fault, plan: &FullDisk) -> Result<(), Error> {
        let nodes = plan.nodes.iter().map(|id| self.cluster.node(*id)).collect::<Result<Vec<_>, _>>()?;
        // The second partition must not be led by the first full node, so that node comes last among its
        // replicas.
        let mut led_elsewhere = BROKERS;
        led_elsewhere.sort_by_key(|id| *id == nodes[0].id);
        let mut scratch = self
            .create_scratch_topic(&[&BROKERS, &led_elsewhere], &[("internal.segment.bytes", SEGMENT_BYTES)])
            .await?;
        scratch.fill(&[0], BALLAST).await?;
        scratch.wait_until_healthy().await?;

        self.record_fault(fault, Some(scratch.name.clone()));
        leave_free(&nodes, plan.free_bytes)?;
        if nodes.len() == 1 {
            // The full node follows partition 1, and falls behind because these batches do not fit. Deleting
            // all but the last record then moves the log start offset into the middle of a batch that it
            // lacks.
            let written = scratch.write(&[1], OVERFLOW, "all", STEP_TIMEOUT).await?;
            if let Some((_, last, _)) = written.last() {
                let _ = timeout(STEP_TIMEOUT / 5, self.monitor.admin.delete_records(&scratch.name, 1, *last))
                    .await;
            }
        }

        leave_free(&nodes, 0)?;
        // Request a large config change, which makes the metadata log need new blocks on the full disk.
        let replicas: Vec<String> = (1000..5000).map(|partition| format!("{partition}:1")).collect();
        let replicas = replicas.join(",");
        let change = scratch.try_configure("leader.replication.throttled.replicas", Some(&replicas));
        let _ = tokio::join!(timeout(Duration::from_millis(plan.full_ms), change), sleep_ms(plan.full_ms));
        if let Some(how) = plan.restart {
            self.shut_down(nodes[0], how).await?;
            self.start(nodes[0]).await?;
        }

        if plan.remedy != Remedy::AddSpace {
            self.apply_remedy(&mut scratch, &nodes, plan.remedy).await?;
        }
        for node in nodes {
            on_disk(node, |disk| disk.set_capacity(None))?;
        }
        if plan.remedy != Remedy::DeleteTopic {
            scratch.wait_until_healthy().await?;
            scratch.check_copies().await;
            let is_blocked = false;
            scratch.check_offsets(is_blocked).await?;
        }
        scratch.finish().await
    }

    /// Applies the remedy, and waits until every node has freed the space and the cluster has recovered.
    async fn apply_remedy(
        &self,
        scratch: &mut Scratch<'_>,
        nodes: &[&Node],
        remedy: Remedy,
    ) -> Result<(), Error> {
        scratch.forget_before(DELETED_BEFORE);
        let scratch = &*scratch;
        let monitor = self.monitor;

        let request = poll(monitor.timeout, async || match remedy {
            Remedy::DeleteRecords => {
                Ok(monitor.admin.delete_records(&scratch.name, 0, DELETED_BEFORE).await.map(drop)?)
            }
            Remedy::LowerRetention => scratch.try_configure("retention.bytes", Some("300000")).await,
            Remedy::DeleteTopic => scratch.try_delete().await,
            Remedy::AddSpace => Ok(()),
        });
        let freed = poll(monitor.timeout, async || {
            if remedy == Remedy::DeleteTopic {
                nodes.iter().for_each(|node| scratch.delete_strays(node));
            }
            nodes.iter().try_for_each(|node| scratch.check_size(node, BALLAST_BYTES / 2))
        });
        // Keep sending the request, but wait only for the space to be freed. It does not matter whether a
        // response arrives, so the second branch never completes.
        tokio::select! {
            result = freed => result?,
            _ = async { request.await.ok(); std::future::pending::<()>().await } => {}
        }

        let is_refilled = |node: &&Node| match on_disk(node, |disk| Ok(disk.space())) {
            Ok(Some(space)) => space.usable < REFILLED_BYTES,
            Ok(None) | Err(_) => false,
        };
        monitor
            .poll_for_full_isrs(async || -> Result<(), Pending> {
                if nodes.iter().any(is_refilled) { Ok(()) } else { monitor.check().await.map(drop) }
            })
            .await
    }
}

/// Limits each node's disk so that only `bytes` more fit.
fn leave_free(nodes: &[&Node], bytes: u64) -> Result<(), Error> {
    nodes.iter().try_for_each(|node| on_disk(node, |disk| disk.leave_free(bytes)))
}
