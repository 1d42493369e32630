//! What the fetcher needs to apply responses to the positions. The methods for Fetch are in `response.rs`,
//! and those for lookups in `validate.rs`.

use std::sync::Arc;

use super::position::Start;
use super::positions::Positions;
use crate::backoff::Backoff;
use crate::shared::Shared;

/// Applies fetch responses and offset lookups.
pub(super) struct ResponseHandler {
    pub(super) shared: Arc<Shared>,
    pub(super) positions: Positions,
    pub(super) backoff: Backoff,
    /// The number of successful fetch responses so far. It dates each partition's last turn (`last_served`).
    pub(super) responses: u64,
}

impl ResponseHandler {
    /// The reset target for an out-of-range position. `None` leaves it to the application.
    pub(super) fn reset_target(&self) -> Option<Start> {
        Start::of_policy(self.shared.config.auto_offset_reset)
    }
}
