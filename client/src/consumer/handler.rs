//! The handler with which the fetcher applies responses to the positions. Its methods for Fetch are in
//! `response.rs`, and those for lookups in `validate.rs`.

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
    /// The number of successful fetch responses so far. `Position::last_served` holds a value of this count.
    pub(super) responses: u64,
}

impl ResponseHandler {
    /// Returns where `auto.offset.reset` moves an invalid position, or `None` if the application must seek.
    pub(super) fn reset_target(&self) -> Option<Start> {
        Start::of_policy(self.shared.config.auto_offset_reset)
    }
}
