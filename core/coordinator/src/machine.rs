//! The interface between a coordinator's logic and the shard (`shard.rs`) that runs it on one partition.
//!
//! For each load, the shard calls `replay` with every record of the log, and then `activate`. The other
//! methods run until the leadership ends or a write fails. The shard then drops the state machine, which
//! therefore never has to undo a change.

use minikafka_model::batch::{BatchHeader, Record};
use minikafka_model::{ErrorCode, Mono, Offset, Ticket};

use crate::context::{Context, Outcome};

/// The in-memory state of one partition. Replaying the records that it writes must rebuild it.
pub trait StateMachine: Sized {
    /// Static settings.
    type Config;
    /// Accumulates the replayed records.
    type Loader: Default;
    /// Why a record cannot be replayed.
    type ReplayError: std::error::Error + Send + Sync + 'static;
    /// An operation.
    type Request;
    /// The result of an operation.
    type Response;
    /// Something to log or count.
    type Event;

    /// Replays one record. Compaction may have removed all but the latest record of each key.
    ///
    /// # Errors
    /// The record is malformed or too new, which fails the load.
    fn replay(
        loader: &mut Self::Loader,
        batch: &BatchHeader,
        record: Record,
    ) -> Result<(), Self::ReplayError>;

    /// Builds the state after the last record, and starts its timers. `seed` differs for each load.
    fn activate(
        loader: Self::Loader,
        config: &Self::Config,
        seed: u64,
        cx: &mut Context<'_, Self::Response, Self::Event>,
    ) -> Self;

    /// Runs an operation. If it returns [`Outcome::Parked`], the state machine must respond later, by passing
    /// `ticket` to [`Context::complete`].
    ///
    /// # Errors
    /// The operation is rejected. The error is returned without waiting for any write.
    fn handle(
        &mut self,
        ticket: Ticket,
        request: Self::Request,
        cx: &mut Context<'_, Self::Response, Self::Event>,
    ) -> Result<Outcome<Self::Response>, ErrorCode>;

    /// Handles expired timers and new metadata. It is called often, and must be cheap when it has no work.
    fn tick(&mut self, cx: &mut Context<'_, Self::Response, Self::Event>);

    /// Returns the approximate size of a response if its kind can be far larger than the request, and zero
    /// otherwise. The shard limits the total size of the responses that wait for the high watermark.
    fn response_bytes(response: &Self::Response) -> usize;

    /// When the next timer expires.
    fn next_wake(&self) -> Mono;

    /// Reports that all records below `high_watermark` are committed.
    fn committed(&mut self, high_watermark: Offset);
}
