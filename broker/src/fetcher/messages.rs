//! Converts between the follower's session types and the gRPC messages.

use minikafka_explain::LeaderTimes;
use minikafka_model::{ErrorCode, Offset, TopicPartition};
use minikafka_proto::replica::{self, FetchPartition, FetchRequest, PartitionData, PartitionKey};
use minikafka_proto::{Malformed, PartitionFetch};
use minikafka_replication::{Divergence, FetchResponse, FetchState, SessionRequest};

/// Builds the gRPC request. A limit that exceeds its 32-bit field is capped.
pub(super) fn request_message(request: &SessionRequest) -> FetchRequest {
    let capped = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    FetchRequest {
        sequence: request.sequence,
        hello: None,
        partitions: request.partitions.iter().map(|(at, fetch)| encode_partition(*at, fetch)).collect(),
        forgotten: request.forgotten.iter().map(|at| PartitionKey::from(*at)).collect(),
        max_wait_ms: u32::try_from(request.max_wait.as_millis()).unwrap_or(u32::MAX),
        max_bytes: capped(request.max_bytes),
        max_partition_bytes: capped(request.max_partition_bytes),
        trace_parent: String::new(),
        max_outstanding: capped(request.max_outstanding),
    }
}

fn encode_partition(partition: TopicPartition, fetch: &FetchState) -> FetchPartition {
    let position = FetchPartition::from(&PartitionFetch {
        partition,
        leader_epoch: fetch.leader_epoch,
        position: fetch.position,
        last_epoch: fetch.last_epoch,
        log_start: fetch.log_start,
        set_aside: fetch.set_aside,
        generation: fetch.generation,
    });
    FetchPartition { cannot_append: fetch.cannot_append, is_new_log: fetch.is_displaced, ..position }
}

/// Decodes one partition of a response: an error, the point at which the logs diverge, or records.
pub(super) fn decode_partition(data: PartitionData) -> Result<FetchResponse, Malformed> {
    if data.error_code != 0 {
        let code = i16::try_from(data.error_code).ok().and_then(ErrorCode::from_code);
        return Ok(FetchResponse::Error(code.unwrap_or(ErrorCode::UnknownServerError)));
    }
    if let Some((epoch, end_offset)) = data.divergence()? {
        return Ok(FetchResponse::Diverging(Divergence { epoch, end_offset }));
    }

    Ok(FetchResponse::Data {
        high_watermark: Offset(data.high_watermark),
        log_start: Offset(data.log_start_offset),
        records: data.batches,
    })
}

/// Whether the message only marks the beginning of a response.
pub(super) fn is_announcement(message: &replica::FetchResponse) -> bool {
    !message.last && message.partitions.is_empty() && message.error_code == 0
}

pub(super) fn leader_times(times: replica::LeaderTimes) -> LeaderTimes {
    let replica::LeaderTimes { waited_us, read_us, throttled_us, is_throttled, held_us, is_full } = times;
    LeaderTimes { waited_us, read_us, throttled_us, is_throttled, held_us, is_full }
}
