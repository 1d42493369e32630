//! Splits a fetch response into messages of at most 1 MiB of records, unless a single batch is larger.

use bytes::Bytes;
use minikafka_model::batch::BatchHeader;
use minikafka_proto::replica::{FetchResponse, PartitionData};

use crate::fetch_codec::record_bytes;

/// Maximum record bytes per message.
pub(crate) const MAX_BYTES: usize = 1 << 20;

/// Splits a response, or a part of one, into messages. Only the final message keeps `last`. A partition whose
/// records span several messages appears in each of them, with the same offsets.
pub(crate) fn messages(response: FetchResponse) -> Vec<FetchResponse> {
    if record_bytes(&response) <= MAX_BYTES {
        return vec![response];
    }

    let FetchResponse { sequence, partitions, last, .. } = response;
    let empty = || FetchResponse { sequence, ..FetchResponse::default() };
    let mut complete = Vec::new();
    let mut current = empty();
    let mut current_bytes = 0;
    for mut partition in partitions {
        let batches = std::mem::take(&mut partition.batches);
        let without_records = PartitionData { batches: Vec::new(), ..partition };

        // `part` collects what the current message carries of this partition.
        let mut part = without_records.clone();
        for piece in batches.into_iter().flat_map(pieces) {
            let needs_new_message = current_bytes > 0 && current_bytes + piece.len() > MAX_BYTES;
            if needs_new_message {
                if !part.batches.is_empty() {
                    current.partitions.push(std::mem::replace(&mut part, without_records.clone()));
                }
                complete.push(std::mem::replace(&mut current, empty()));
                current_bytes = 0;
            }
            current_bytes += piece.len();
            part.batches.push(piece);
        }
        current.partitions.push(part);
    }

    current.last = last;
    complete.push(current);
    complete
}

/// Cuts a buffer between its batches into pieces that each fit a message.
fn pieces(mut buffer: Bytes) -> impl Iterator<Item = Bytes> {
    std::iter::from_fn(move || (!buffer.is_empty()).then(|| buffer.split_to(first_piece_len(&buffer))))
}

/// The length of the leading batches that fit one message, or of the first batch if that alone is too large.
/// If no batch header can be read at some point, the buffer is not cut.
fn first_piece_len(buffer: &[u8]) -> usize {
    if buffer.len() <= MAX_BYTES {
        return buffer.len();
    }

    let mut end = 0;
    while let Some(Ok(Some(batch_len))) = buffer.get(end..).map(BatchHeader::size_of) {
        if end > 0 && end + batch_len > MAX_BYTES {
            return end;
        }
        end += batch_len;
    }
    buffer.len()
}

#[cfg(test)]
mod tests {
    use minikafka_model::batch::{BatchBuilder, CompressionType};

    use super::*;

    fn messages(sequence: u64, partitions: Vec<PartitionData>) -> Vec<FetchResponse> {
        super::messages(FetchResponse { sequence, partitions, last: true, ..FetchResponse::default() })
    }

    fn partition(number: i32, sizes: &[usize]) -> PartitionData {
        let batches = sizes.iter().map(|size| Bytes::from(vec![0; *size])).collect();
        PartitionData { partition: number, batches, high_watermark: 7, ..PartitionData::default() }
    }

    #[test]
    fn batches_that_were_read_together_are_sent_apart() {
        let batches = [900_000, 900_000, 10, 2_000_000, 10].map(|size| {
            let mut builder = BatchBuilder::new();
            builder.push(1, None, Some(&vec![0; size]), &[]);
            builder.build(CompressionType::None, None).expect("a batch")
        });
        let read = PartitionData { batches: vec![batches.concat().into()], ..PartitionData::default() };
        let sizes: Vec<_> = messages(0, vec![read]).iter().map(record_bytes).collect();
        let [a, b, c, d, e] = batches.map(|batch| batch.len());
        assert_eq!(sizes, [a, b + c, d, e]);
    }

    #[test]
    fn no_message_is_larger_than_it_must_be() {
        let big = MAX_BYTES / 2 + 1;
        let result =
            vec![partition(0, &[big, big, 10]), partition(1, &[]), partition(2, &[5 * MAX_BYTES, 10])];
        let messages = messages(4, result);
        assert_eq!(messages.iter().map(record_bytes).collect::<Vec<_>>(), [big, big + 10, 5 * MAX_BYTES, 10]);
        assert_eq!(messages.iter().map(|m| m.last).collect::<Vec<_>>(), [false, false, false, true]);
        assert!(messages.iter().all(|m| m.sequence == 4));
        let parts: Vec<Vec<i32>> =
            messages.iter().map(|m| m.partitions.iter().map(|p| p.partition).collect()).collect();
        assert_eq!(parts, [vec![0], vec![0, 1], vec![2], vec![2]]);
        assert!(messages.iter().flat_map(|m| &m.partitions).all(|p| p.high_watermark == 7));
        let nothing = self::messages(5, vec![]);
        assert!(nothing.len() == 1 && nothing[0].last);
    }
}
