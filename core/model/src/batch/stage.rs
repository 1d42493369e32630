//! Batch typestates, which prevent an unvalidated batch from being appended.

use std::marker::PhantomData;

use bytes::{Bytes, BytesMut};

use crate::{LeaderEpoch, Offset, TraceId, WallMs};

use super::BatchError;
use super::header::{BatchHeader, TimestampType, set_max_timestamp, set_offset_and_epoch};

/// Exactly one version 2 batch from a client, not yet validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Received {}
/// Validated, but without an offset and epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checked {}
/// A batch with its offset and the leader's epoch, which is ready for the leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assigned {}
/// A batch from the leader whose checksum is verified, which is ready for a follower's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Replicated {}

/// The stages that may be appended to a log.
pub trait Stored: private::Sealed {}
impl Stored for Assigned {}
impl Stored for Replicated {}

mod private {
    pub trait Sealed {}
    impl Sealed for super::Assigned {}
    impl Sealed for super::Replicated {}
}

/// The bytes of one batch with its parsed header. `Stage` says which checks it has passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch<Stage> {
    pub(super) bytes: Bytes,
    pub(super) header: BatchHeader,
    pub(super) trace: Option<TraceId>,
    pub(super) needs_append_time: bool,
    pub(super) stage: PhantomData<Stage>,
}

impl<Stage> Batch<Stage> {
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Consumes the batch and returns its bytes.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    pub(super) fn from_parts(bytes: Bytes, header: BatchHeader) -> Batch<Stage> {
        Batch { bytes, header, trace: None, needs_append_time: false, stage: PhantomData }
    }
}

impl Batch<Checked> {
    /// The first sampled trace id among the records, if any.
    pub fn trace(&self) -> Option<TraceId> {
        self.trace
    }

    /// Whether the batch was checked for a topic with `LogAppendTime`. Its own timestamps are then unchecked,
    /// so it must get the broker's time, whatever the setting has become since.
    pub fn needs_append_time(&self) -> bool {
        self.needs_append_time
    }

    /// Assigns the offset and epoch, in place if the bytes are not shared. `log_append_time` replaces the
    /// producer's timestamp (`message.timestamp.type=LogAppendTime`).
    pub fn assign(
        self,
        base: Offset,
        epoch: LeaderEpoch,
        log_append_time: Option<WallMs>,
    ) -> Batch<Assigned> {
        let mut bytes = self.bytes.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
        let mut header = self.header;
        set_offset_and_epoch(&mut bytes, base, epoch);
        header.base_offset = base;
        header.leader_epoch = Some(epoch);
        if let Some(WallMs(now)) = log_append_time {
            set_max_timestamp(&mut bytes, TimestampType::LogAppendTime, now);
            header = BatchHeader::parse(&bytes).unwrap_or(header);
        }
        Batch::from_parts(bytes.freeze(), header)
    }
}

impl Batch<Replicated> {
    /// Parses exactly one batch from a leader.
    ///
    /// # Errors
    /// The framing or the checksum is invalid.
    pub fn from_leader(bytes: Bytes) -> Result<Batch<Replicated>, BatchError> {
        let header = BatchHeader::parse(&bytes)?;
        if header.size != bytes.len() {
            return Err(BatchError::CutShort { have: bytes.len(), want: header.size });
        }
        header.verify(&bytes)?;
        Ok(Batch::from_parts(bytes, header))
    }
}
