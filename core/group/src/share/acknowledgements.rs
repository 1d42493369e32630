//! Validates the acknowledgements that a request has for one partition.
//!
//! A batch on the wire has one type for all of its offsets, or one for each. Both forms become *runs*: the
//! offsets 3 to 5 with the types `[Gap, Gap, Release]` are the runs `3..5` and `5..6`. Whether the member
//! holds those records is for `window.rs` to check.

use std::ops::Range;

use minikafka_model::{ErrorCode, Offset};
use minikafka_wire::share_fetch::AcknowledgementBatch;

use crate::limits::MAX_SHARE_WINDOW;

/// The most runs for one partition, which bounds the work of a request. No member can hold that many records
/// of a partition.
const MAX_RUNS: usize = 2 * MAX_SHARE_WINDOW as usize;

/// What a member reports of an offset that it holds, with its code in the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AcknowledgeType {
    /// The offset has no record.
    Gap = 0,
    /// The record was processed.
    Accept = 1,
    /// The record should be delivered again.
    Release = 2,
    /// The record cannot be processed, and should not be delivered again.
    Reject = 3,
    /// The member needs more time.
    Renew = 4,
}

impl AcknowledgeType {
    fn parse(code: i8, is_renew: bool) -> Result<AcknowledgeType, ErrorCode> {
        match code {
            0 => Ok(AcknowledgeType::Gap),
            1 => Ok(AcknowledgeType::Accept),
            2 => Ok(AcknowledgeType::Release),
            3 => Ok(AcknowledgeType::Reject),
            4 if is_renew => Ok(AcknowledgeType::Renew),
            _ => Err(ErrorCode::InvalidRequest),
        }
    }
}

/// One or more consecutive offsets with the same type.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) offsets: Range<Offset>,
    pub(super) kind: AcknowledgeType,
}

/// Well-formed acknowledgements: ascending runs of offsets that do not overlap, each with one type.
#[derive(Debug)]
pub struct Acknowledgements(Vec<Run>);

impl Acknowledgements {
    /// Validates the batches of one partition. `is_renew` is the request's flag that allows renewals.
    ///
    /// # Errors
    /// Returns INVALID_REQUEST if the batches are malformed.
    pub fn new(batches: &[AcknowledgementBatch], is_renew: bool) -> Result<Acknowledgements, ErrorCode> {
        let mut runs = Vec::new();
        let mut next = Offset::ZERO;
        for batch in batches {
            let first = Offset(batch.first_offset);
            let end = Offset(batch.last_offset.checked_add(1).ok_or(ErrorCode::InvalidRequest)?);
            if first < next || end <= first {
                return Err(ErrorCode::InvalidRequest);
            }

            // A batch has either one type for all of its offsets, or one type per offset.
            let offsets_per_code = match batch.acknowledge_types.len() as i64 {
                1 => end.since(first),
                codes if codes == end.since(first) => 1,
                _ => return Err(ErrorCode::InvalidRequest),
            };

            next = first;
            for codes in batch.acknowledge_types.chunk_by(PartialEq::eq) {
                if runs.len() == MAX_RUNS {
                    return Err(ErrorCode::InvalidRequest);
                }
                let offsets = next..next.plus(codes.len() as i64 * offsets_per_code);
                next = offsets.end;
                runs.push(Run { offsets, kind: AcknowledgeType::parse(codes[0], is_renew)? });
            }
        }
        Ok(Acknowledgements(runs))
    }

    pub(super) fn runs(&self) -> &[Run] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::AcknowledgeType::{Accept, Gap, Reject, Release};
    use super::*;

    #[test]
    fn only_well_formed_batches_become_runs() {
        let batch = |first_offset, last_offset, codes: &[i8]| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: codes.to_vec(),
        };
        let run = |first, end, kind| Run { offsets: Offset(first)..Offset(end), kind };
        let alternating = [1, 2].repeat(MAX_RUNS);
        let cases = [
            ("one type for all", vec![batch(3, 5, &[1])], Some(vec![run(3, 6, Accept)])),
            ("one each", vec![batch(3, 5, &[0, 0, 2])], Some(vec![run(3, 5, Gap), run(5, 6, Release)])),
            (
                "adjacent",
                vec![batch(0, 1, &[1]), batch(2, 2, &[3])],
                Some(vec![run(0, 2, Accept), run(2, 3, Reject)]),
            ),
            ("overlapping", vec![batch(0, 2, &[1]), batch(2, 3, &[1])], None),
            ("negative", vec![batch(-1, 2, &[1])], None),
            ("reversed", vec![batch(3, 2, &[1])], None),
            ("the largest offset", vec![batch(0, i64::MAX, &[1])], None),
            ("no type", vec![batch(0, 0, &[])], None),
            ("too few types", vec![batch(0, 2, &[1, 1])], None),
            ("an unknown type", vec![batch(0, 0, &[5])], None),
            ("a renewal without the flag", vec![batch(0, 0, &[4])], None),
            ("too many runs", vec![batch(0, MAX_RUNS as i64, &alternating[..=MAX_RUNS])], None),
        ];
        for (name, batches, expected) in cases {
            let runs = Acknowledgements::new(&batches, false).map(|valid| valid.0);
            assert_eq!(runs, expected.ok_or(ErrorCode::InvalidRequest), "{name}");
        }
    }
}
