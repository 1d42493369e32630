//! Keeps a controller's own pause, or a hang of its disk, from harming the brokers.
//!
//! In both cases the engine's thread does not run. There are two safeguards:
//!
//! - While the disk hangs, the request handlers keep running on their own threads. They read the engine's
//!   last [`Pulse`], a timestamp, and send the brokers to other controllers if it is too old.
//! - When the engine runs again, it sees that its poll is late. It extends the brokers' sessions, instead of
//!   fencing them for heartbeats that it could not receive.

use std::time::Duration;

use minikafka_model::{Mono, seeded_bug};

use super::state::Engine;
use crate::event::QuorumEvent;
use crate::seeded::SeededBug;

/// After this long without a pulse, the engine's thread counts as hung, usually in a disk operation.
const STALL_TIME: Duration = Duration::from_secs(3);

/// A timestamp that shows other threads when the engine last ran.
#[derive(Debug, Clone, Copy)]
pub struct Pulse {
    /// When the runtime took this pulse.
    at: Mono,
    /// Whether the quorum has voters that can go on without this controller.
    has_other_voters: bool,
}

impl Pulse {
    /// The runtime polls even an idle engine, and takes its pulse, at least this often.
    pub const INTERVAL: Duration = Duration::from_millis(500);

    /// How long the engine's thread has not run, or `None` if that is less than `STALL_TIME`.
    pub fn stalled_for(self, now: Mono) -> Option<Duration> {
        let age = now.since(self.at);
        if age >= STALL_TIME { Some(age) } else { None }
    }

    /// Whether brokers must be sent on to other controllers, because this one is stalled and the others can
    /// go on. Its last published state still says that it leads or is caught up, and a broker that trusted
    /// this would miss all elections until the disk recovers.
    pub fn may_be_left_behind(self, now: Mono) -> bool {
        self.has_other_voters && self.stalled_for(now).is_some()
    }
}

impl<R> Engine<R> {
    /// Returns a pulse, which tells other threads that the engine ran at `now`.
    pub fn pulse(&self, now: Mono) -> Pulse {
        let has_other_voters = !self.is_sole_voter();
        seeded_bug!(self.directory.bug, StalledControllerKeepsBrokers => let has_other_voters = false);
        Pulse { at: now, has_other_voters }
    }

    /// Records when the next poll is due, so that a late poll can be detected.
    pub(super) fn expect_next_poll(&mut self, now: Mono) {
        self.poll_due = self.next_wake().clamp(now, now.after(Pulse::INTERVAL));
    }

    /// Renews the brokers' sessions if this poll is at least half a session timeout late.
    ///
    /// A paused controller receives no heartbeats, so it restarts all sessions, as a newly active one does.
    /// Otherwise all brokers would be fenced when a paused virtual machine resumes. The delay is measured
    /// from when this poll was due, so it covers a pause anywhere between two polls, including one in a sync.
    ///
    /// If a broker has sent no heartbeat since an earlier pause, its session is only extended by the length
    /// of this one. Otherwise repeated pauses would keep a dead broker from ever being fenced.
    pub(super) fn renew_sessions_after_pause(&mut self, now: Mono) {
        let late = now.since(self.poll_due);
        let was_paused = late >= self.control().config().session_timeout / 2;
        seeded_bug!(self.directory.bug, OwnPauseCountsAsSilence => let was_paused = false);
        if !self.is_active() || !was_paused {
            return;
        }

        let text = format!(
            "controller {} was paused or waited for its disk for {} ms, which does not count as the brokers' silence",
            self.directory.config.id,
            late.as_millis()
        );
        self.report(QuorumEvent::PAUSED, text);

        seeded_bug!(self.directory.bug, EveryPauseRenewsSessions => let late = now.since(Mono::default()));
        self.queue.control.excuse_pause(now, late);
    }
}
