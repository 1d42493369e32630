//! Converts between the follower's session types and the gRPC messages.

use minikafka_model::{ErrorCode, Offset, TopicPartition};
use minikafka_proto::replica::{FetchPartition, FetchRequest, PartitionData, PartitionKey};
use minikafka_proto::{Malformed, PartitionAsk};
use minikafka_replication::{Divergence, FetchResponse, FetchState, SessionRequest};

pub(super) fn message(request: &SessionRequest) -> FetchRequest {
    let narrow = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    FetchRequest {
        sequence: request.sequence,
        hello: None,
        partitions: request.partitions.iter().map(|(at, ask)| wanted(*at, ask)).collect(),
        forgotten: request.forgotten.iter().map(|at| PartitionKey::from(*at)).collect(),
        max_wait_ms: u32::try_from(request.max_wait.as_millis()).unwrap_or(u32::MAX),
        max_bytes: narrow(request.max_bytes),
        max_partition_bytes: narrow(request.max_partition_bytes),
        trace_parent: String::new(),
        max_outstanding: narrow(request.max_outstanding),
    }
}

fn wanted(partition: TopicPartition, ask: &FetchState) -> FetchPartition {
    let position = FetchPartition::from(&PartitionAsk {
        partition,
        leader_epoch: ask.leader_epoch,
        position: ask.position,
        last_epoch: ask.last_epoch,
        log_start: ask.log_start,
        set_aside: ask.set_aside,
        generation: ask.generation,
    });
    FetchPartition { cannot_append: ask.cannot_append, ..position }
}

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
