//! Counts the bytes that a fetch could read while it waits for `fetch.min.bytes`.
//!
//! Each time the fetch is woken, the size of the new batches is computed from their positions in the segment.
//! Reading all the records again each time would make the work grow with the square of the wait.

use minikafka_model::Offset;

use crate::read::{Plan, ReadPlan};

/// The bytes that one partition contributes to one fetch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AvailableBytes {
    /// The log has not been looked at yet.
    #[default]
    Uncounted,
    /// The fetch could read `bytes` between its fetch offset and `end`.
    Counted { bytes: usize, end: Offset },
    /// Only a read can tell: the records are old, continue in another segment, or are damaged.
    Unknown,
}

impl AvailableBytes {
    /// Adds what has become readable since the last call. Every `plan` must be for the same fetch.
    pub fn update(&mut self, plan: &ReadPlan) {
        *self = self.count(plan).unwrap_or(AvailableBytes::Unknown);
    }

    /// The count up to the end of `plan`, or `None` if only a read can tell.
    fn count(self, plan: &ReadPlan) -> Option<AvailableBytes> {
        let Plan::Consumer { ref reader, from, upto, limit } = plan.0 else { return None };

        let bytes = match self {
            // The first count is not capped by the read limit, because a first batch that exceeds the limit
            // counts in full, as in Kafka.
            AvailableBytes::Uncounted => plan.recent_size()?,
            AvailableBytes::Counted { end, .. } if end == upto => return Some(self),
            // Loading an index reads the disk, and the caller may be a network thread that must not block.
            AvailableBytes::Counted { .. } if reader.must_load_indexes(from) => return None,
            AvailableBytes::Counted { bytes, end } if end < upto && reader.is_in_one_segment(from..upto) => {
                let total = bytes + reader.size_of(end..upto).ok()?;
                // A read returns at least one batch, so available records count for at least one byte even
                // with a limit of zero.
                let within_limit = total.min(limit.max_bytes.max(1));
                // The first count may have exceeded the limit, and a count never decreases.
                within_limit.max(bytes)
            }
            AvailableBytes::Counted { .. } | AvailableBytes::Unknown => return None,
        };
        Some(AvailableBytes::Counted { bytes, end: upto })
    }

    /// The count, if there is one.
    pub fn bytes(self) -> Option<usize> {
        match self {
            AvailableBytes::Counted { bytes, .. } => Some(bytes),
            AvailableBytes::Uncounted | AvailableBytes::Unknown => None,
        }
    }
}
