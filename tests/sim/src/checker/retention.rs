//! Works out which records retention may have deleted.

use std::time::Duration;

use minikafka_model::{Mono, WallMs};

use crate::context::wall_clock;

/// How long a broker may act on a replaced setting: its metadata lease of two seconds, plus the time for which
/// a confirmation can be under way or can come from a deposed controller.
pub(crate) const MAX_STALENESS: Duration = Duration::from_secs(5);

/// The finite values that a topic's `retention.ms` has had, and when each was replaced.
#[derive(Default, Clone)]
pub(super) struct Retention(Vec<(i64, Option<Mono>)>);

impl Retention {
    pub(super) fn set(&mut self, now: Mono, retention_ms: i64) {
        if let Some((_, replaced)) = self.0.last_mut() {
            replaced.get_or_insert(now);
        }
        if retention_ms >= 0 {
            self.0.push((retention_ms, None));
        }
    }

    /// Records with an older timestamp may be gone.
    pub(super) fn cutoff(&self, now: Mono) -> Option<WallMs> {
        let cutoffs = self.0.iter().map(|(retention_ms, replaced)| {
            let last_use = replaced.map_or(now, |at| at.after(MAX_STALENESS).min(now));
            WallMs(wall_clock(last_use).0 - retention_ms)
        });
        cutoffs.max()
    }
}
