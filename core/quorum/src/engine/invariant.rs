//! Asserts, in debug builds, that Raft, the files, the image, the feed and the event queue agree.
//!
//! Raft changes its own state first, and the other components follow as its effects are performed. So they
//! are compared only when no effect is pending.

use minikafka_metadata::Image;
use minikafka_model::MetadataOffset;
use minikafka_raft::RaftLog;

use super::state::{Engine, Voter};

impl<R> Engine<R> {
    /// Checks the state at the end of [`Engine::sync`].
    pub(super) fn assert_round_is_complete(&self) {
        let is_stalled = self.stall.is_some();
        debug_assert_eq!(is_stalled, !self.tasks.is_empty(), "tasks wait in a stall, and only then");
        if is_stalled {
            let open_commands = self.queue.undecided() + self.queue.uncommitted();
            debug_assert_eq!(open_commands, 0, "no command waits on a stalled controller");
            return;
        }

        let Voter { store, raft, committed, .. } = &self.voter;
        let checkpoint = store.checkpoint.get();
        debug_assert_eq!(raft.log_end(), store.log.end(), "the log on disk ends where Raft's does");
        debug_assert_eq!(raft.term(), checkpoint.vote.term, "Raft's term is durable");
        debug_assert!(raft.status().durable <= checkpoint.synced_end, "Raft counts only synced entries");
        debug_assert!(checkpoint.synced_end <= store.log.end(), "the checkpoint claims no more than the log");

        debug_assert_eq!(committed.applied, raft.committed(), "exactly the committed entries are applied");
        debug_assert_eq!(self.feed.end(), committed.applied, "brokers get exactly the applied entries");
        debug_assert!(raft.leads() || !self.control().is_active(), "only Raft's leader is active");
    }

    /// Checks, before a decision, that the active controller's image ends where the log does. Otherwise it
    /// would build on records that were never appended, or overlook some that were.
    pub(super) fn assert_decisions_match_log(&self) {
        debug_assert!(self.tasks.is_empty(), "all effects are performed before the next decision");
        debug_assert_eq!(
            self.control().image().and_then(Image::offset).map(MetadataOffset::next),
            Some(self.raft().log_end()),
            "the active controller's image ends where the log does"
        );
    }
}

#[cfg(test)]
#[cfg(debug_assertions)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use minikafka_control::ControlConfig;
    use minikafka_metadata::Position;
    use minikafka_model::config::resolve;
    use minikafka_model::{ControllerId, Mono, Now, WallMs};
    use minikafka_raft::{Limits, Timers};
    use minikafka_storage::{Disk, SimDisk};

    use super::*;
    use crate::config::EngineConfig;

    const START: Now = Now { mono: Mono(0), wall: WallMs(1) };
    const LATER: Now = Now { mono: Mono(60_000_000), ..START };

    fn active_sole_voter() -> Engine<()> {
        let id = ControllerId(1);
        let config = EngineConfig {
            id,
            cluster_id: None,
            voters: [id].into(),
            directory: "/data".into(),
            shared_with_broker: false,
            timers: Timers::default(),
            limits: Limits::default(),
            snapshot_bytes: u64::MAX,
            snapshot_interval: Duration::ZERO,
            reserve_bytes: 0,
            control: ControlConfig::of(id, &Arc::new(resolve([]).resolved)),
        };
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());

        let mut engine = Engine::open(&disk, config, 1, START).unwrap();
        engine.poll(LATER).unwrap();
        engine.sync(LATER).unwrap();
        assert!(engine.is_active());
        engine
    }

    #[test]
    #[should_panic(expected = "Raft counts only synced entries")]
    fn a_checkpoint_behind_raft_is_noticed() {
        let mut engine = active_sole_voter();
        engine.voter.store.checkpoint.update(|stored| stored.synced_end = MetadataOffset::ZERO).unwrap();
        engine.sync(LATER).unwrap();
    }

    #[test]
    #[should_panic(expected = "brokers get exactly the applied entries")]
    fn a_feed_that_lost_entries_is_noticed() {
        let mut engine = active_sole_voter();
        engine.feed.reset(engine.log());
        engine.sync(LATER).unwrap();
    }

    #[test]
    #[should_panic(expected = "image ends where the log does")]
    fn a_decision_that_was_never_appended_is_noticed() {
        let mut engine = active_sole_voter();
        let next = Position { offset: engine.raft().log_end(), term: engine.raft().term() };
        engine.queue.control.advance(next);
        engine.poll(LATER).unwrap();
    }
}
