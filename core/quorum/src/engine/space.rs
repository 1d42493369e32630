//! Keeps a controller useful on a full disk. Deleting a topic makes space, but is itself a metadata write.
//!
//! The *reserve* is a file that holds disk space back. On a full disk, writes take their space from it, and
//! snapshots keep the log short (`snapshots.rs`).
//!
//! A write that still fails for lack of space or descriptors *stalls* the engine: that task and those after
//! it wait, and Raft gets no input, until a retry succeeds. To the other voters this looks like a pause, so
//! no vote or acknowledgement gets ahead of the disk.

use std::time::Duration;

use minikafka_control::{Command, Heartbeat, HeartbeatReply, Response};
use minikafka_model::{ErrorCode, Mono};

use super::state::{Engine, Stall};
use crate::error::QuorumError;
use crate::event_queue::{CommandError, Outcome};

/// The wait before a failed write is repeated, and between two checks of the reserve.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// The reserve grows by `reserve_bytes` for this many partitions, each of which may change a few times.
const PARTITIONS_PER_RESERVE: u64 = 512;

impl<R> Engine<R> {
    /// Resizes the reserve to suit the metadata. On top of its configured minimum, it gets space for changes
    /// to the partitions, and twice the size of the last snapshot. A new snapshot is written before the old
    /// one is deleted, so it needs space of its own. The factor of two is there because a snapshot may take
    /// at most half of the reserve.
    pub(super) fn resize_reserve(&mut self) {
        let partitions: usize = self.image().topics().values().map(|topic| topic.partitions.len()).sum();
        let changes = self.directory.config.reserve_bytes * partitions as u64 / PARTITIONS_PER_RESERVE;
        self.reserve.set_extra_bytes(changes + 2 * self.log().snapshot_size());
        self.sized_at = self.image().offset();
    }

    /// Tries to bring the reserve back to its size. The disk counts as full for as long as that fails.
    pub(super) fn restore_reserve(&mut self, now: Mono) {
        if now < self.next_restore {
            return;
        }
        self.next_restore = now.after(RETRY_BACKOFF);

        // Resizing visits every topic, so it is skipped while the metadata stays the same.
        if self.sized_at != self.image().offset() {
            self.resize_reserve();
        }

        let is_full = !self.reserve.is_complete() && !self.reserve.restore();
        if is_full == self.stats.disk_full {
            return;
        }

        self.stats.disk_full = is_full;
        if is_full && let Some(shortage) = self.shortage() {
            self.report("disk-full", shortage);
        } else {
            self.report("reserve-restored", "the reserved disk space is restored".to_owned());
        }
    }

    /// Begins a stall, or prolongs it after a failed retry. All open commands fail.
    pub(super) fn begin_stall(&mut self, now: Mono, error: &QuorumError) {
        let cause = format!("controller {} cannot write its metadata: {error}", self.directory.config.id);
        if self.stall.is_none() {
            self.report(
                "stalled",
                format!("{cause}; retrying until space or file descriptors are available"),
            );
        }

        // NOT_CONTROLLER sends a broker to the other voters, which helps only if there are any.
        let code = if self.is_sole_voter() { ErrorCode::RequestTimedOut } else { ErrorCode::NotController };
        self.queue.fail_all(code, &cause);
        self.stall = Some(Stall { cause, retry_at: now.after(RETRY_BACKOFF) });
    }

    /// The response to a command that arrives during a stall. If there are other voters, NOT_CONTROLLER sends
    /// the broker to them. A sole voter cannot be replaced, so it keeps responding to heartbeats.
    pub(super) fn stalled_outcome(&self, command: &Command, cause: &str) -> Outcome {
        if self.is_detached() {
            return Err(CommandError::not_executed(ErrorCode::NotController, cause));
        }

        let code = match command {
            Command::Heartbeat(heartbeat) => match self.read_only_heartbeat(heartbeat) {
                Some(reply) => return Ok(Response::Heartbeat(reply)),
                None => ErrorCode::RequestTimedOut,
            },
            // Brokers retry their own requests after this code.
            Command::RegisterBroker(_) | Command::AlterPartition(_) | Command::AllocateProducerIds(_) => {
                ErrorCode::RequestTimedOut
            }
            _ => ErrorCode::KafkaStorageError,
        };
        Err(CommandError::not_executed(code, cause))
    }

    /// Responds to a heartbeat from the committed metadata, and grants no change of state. `None` unless this
    /// controller is active and the sender's broker epoch is the registered one.
    fn read_only_heartbeat(&self, heartbeat: &Heartbeat) -> Option<HeartbeatReply> {
        let broker = self.image().broker(heartbeat.from.broker)?;
        if !self.is_active() || broker.epoch != heartbeat.from.epoch {
            return None;
        }

        Some(HeartbeatReply {
            caught_up: heartbeat.metadata_offset >= Some(broker.registered_at()),
            fenced: broker.fenced,
            should_shut_down: false,
            probe_request: None,
        })
    }
}
