//! Fails only the topic or partition that a fault injection rule selects. The handler gets the rest of the
//! request, and the errors are added to its response.

use bytes::Bytes;
use minikafka_model::{ErrorCode, Uuid};
use minikafka_request_rules::Rule;
use minikafka_wire::fetch::{self, FetchRequest};
use minikafka_wire::list_offsets::ListOffsetsRequest;
use minikafka_wire::metadata::MetadataRequest;
use minikafka_wire::offset_commit::OffsetCommitRequest;
use minikafka_wire::produce::ProduceRequest;
use minikafka_wire::txn_offset_commit::TxnOffsetCommitRequest;
use minikafka_wire::{
    ApiKey, Frame, Request, RequestFrame, WireError, decode_response, encode_request, encode_response,
};

use super::refusal;
use super::subject::{decode, name_of};
use crate::kafka::cluster_view::{ClusterView, TopicKey, topic_key};
use crate::kafka::fetch_sessions::{FetchSessions, by_topic};

/// Adds the injected errors to the handler's encoded response.
pub(super) type Amendment = Box<dyn FnOnce(&Frame) -> Result<Frame, WireError> + Send + Sync>;
/// The request for the handler and the amendment of its response, or `None` if the entire request fails.
type Split = Result<Option<(Bytes, Amendment)>, WireError>;

/// The size of a frame's length prefix.
const PREFIX: usize = 4;

/// The first version of Fetch that names topics by id.
const FETCH_BY_ID: i16 = 13;

/// Splits off the partitions that `rule` selects. Returns `None` if the entire request fails.
pub(super) fn split(
    request: &RequestFrame,
    rule: &Rule,
    error: ErrorCode,
    view: &ClusterView<'_>,
    sessions: &FetchSessions,
) -> Split {
    if rule.topic.is_none() {
        return Ok(None);
    }
    let code = error.code();

    // Copies the request into two halves: `failed` with the selected partitions, and `rest` with the others.
    // The request types have no common trait for this, so the macro takes their field names:
    //
    // - `$topics.$partitions.$index` is the path from the request to a partition's index.
    // - `$id` is a function that returns a topic's id.
    // - `$refuse.$results` is the function in `refusal` that builds the error response, and the field of that
    //   response that lists the topics.
    macro_rules! by_partition {
        ($type:ty, $topics:ident . $partitions:ident . $index:ident, $id:expr, $refuse:ident . $results:ident) => {{
            let mut rest: $type = decode(request)?;
            let mut failed = rest.clone();
            for (half, is_selected) in [(&mut failed, true), (&mut rest, false)] {
                half.$topics.retain_mut(|topic| {
                    let name = view.topic_name(&topic.name, $id(&*topic));
                    topic.$partitions.retain(|it| rule.selects(name, Some(it.$index)) == is_selected);
                    !topic.$partitions.is_empty()
                });
            }
            if rest.$topics.is_empty() {
                return Ok(None);
            }

            let errors = refusal::$refuse(&failed, code).$results;
            encode_with_amendment(request, &rest, move |response| response.$results.extend(errors))
        }};
    }

    match request.key {
        ApiKey::Produce => {
            let id = |it: &minikafka_wire::produce::TopicData| it.topic_id;
            by_partition!(ProduceRequest, topic_data.partition_data.index, id, produce_error.responses)
        }
        ApiKey::ListOffsets => {
            by_partition!(
                ListOffsetsRequest,
                topics.partitions.partition_index,
                |_| Uuid::ZERO,
                list_offsets_error.topics
            )
        }
        ApiKey::OffsetCommit => {
            let id = |it: &minikafka_wire::offset_commit::CommitTopic| it.topic_id;
            by_partition!(
                OffsetCommitRequest,
                topics.partitions.partition_index,
                id,
                offset_commit_error.topics
            )
        }
        ApiKey::TxnOffsetCommit => {
            let id = |it: &minikafka_wire::txn_offset_commit::CommitTopic| it.topic_id;
            by_partition!(
                TxnOffsetCommitRequest,
                topics.partitions.partition_index,
                id,
                txn_offset_commit_error.topics
            )
        }
        ApiKey::Fetch => split_fetch(request, rule, code, view, sessions),
        ApiKey::Metadata => {
            let topic = rule.topic.clone();
            encode_with_amendment(request, &decode::<MetadataRequest>(request)?, move |response| {
                for failed in response.topics.iter_mut().filter(|it| it.name == topic) {
                    failed.error_code = code;
                    failed.partitions = Vec::new();
                }
            })
        }
        _ => Ok(None),
    }
}

/// Fails the selected partitions of a Fetch. The handler still gets the entire request, so that the session
/// stays in step. That is harmless, because a read has no other effect.
fn split_fetch(
    request: &RequestFrame,
    rule: &Rule,
    error_code: i16,
    view: &ClusterView<'_>,
    sessions: &FetchSessions,
) -> Split {
    let fetch: FetchRequest = decode(request)?;
    let by_id = request.version >= FETCH_BY_ID;

    let mut failed = sessions.peek(request.version, &fetch);
    failed.retain(|it| rule.selects(name_of(view, &it.topic), Some(it.params.partition)));
    let failed: Vec<(TopicKey, i32)> = failed.into_iter().map(|it| (it.topic, it.params.partition)).collect();

    encode_with_amendment(request, &fetch, move |response| {
        if response.error_code != ErrorCode::None.code() {
            return;
        }

        // Replace whatever the handler has read for the failed partitions with the error.
        let mut partitions = Vec::new();
        for topic in std::mem::take(&mut response.responses) {
            let key = topic_key(by_id, &topic.topic, topic.topic_id);
            let read = topic.partitions.into_iter();
            let kept = read.filter(|it| !failed.contains(&(key.clone(), it.partition_index)));
            partitions.extend(kept.map(|it| (key.clone(), it)));
        }
        partitions.extend(failed.into_iter().map(|(key, partition_index)| {
            let response = fetch::PartitionResponse {
                partition_index,
                error_code,
                high_watermark: refusal::NO_OFFSET,
                ..Default::default()
            };
            (key, response)
        }));

        partitions.sort_by(|one, other| one.0.cmp(&other.0));
        response.responses = by_topic(partitions);
    })
}

/// Encodes `rest` as the request for the handler, and returns it with an amendment that runs `amend`.
fn encode_with_amendment<R: Request>(
    request: &RequestFrame,
    rest: &R,
    amend: impl FnOnce(&mut R::Response) + Send + Sync + 'static,
) -> Split {
    let id = request.correlation_id;
    let version = request.version;
    let rest = encode_request(id, request.client_id.as_deref(), version, rest)?.to_bytes().slice(PREFIX..);
    let amendment = move |frame: &Frame| {
        let mut response = decode_response::<R>(&frame.to_bytes().slice(PREFIX..), id, version)?;
        amend(&mut response);
        encode_response(id, version, &response)
    };
    Ok(Some((rest, Box::new(amendment))))
}
