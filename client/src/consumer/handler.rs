//! The state needed to apply responses to the consumer's positions.

use std::sync::Arc;

use super::positions::{Positions, Start};
use super::walk::Fetched;
use crate::backoff::Backoff;
use crate::config::OffsetReset;
use crate::error::Error;
use crate::shared::Shared;

/// What the fetching task hands over.
#[derive(Debug)]
pub(super) enum Handed {
    Records(Box<Fetched>),
    Trouble(Error),
}

/// Applies fetch responses and offset lookups.
pub(super) struct ResponseHandler {
    pub(super) shared: Arc<Shared>,
    pub(super) positions: Positions,
    pub(super) backoff: Backoff,
}

impl ResponseHandler {
    /// Where to go when the position does not exist; `None` leaves that to the application.
    pub(super) fn reset(&self) -> Option<Start> {
        match self.shared.config.auto_offset_reset {
            OffsetReset::Earliest => Some(Start::Earliest),
            OffsetReset::Latest => Some(Start::Latest),
            OffsetReset::None => None,
        }
    }
}
