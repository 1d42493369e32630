//! Finds out what a fetch could return, without reading records.
//!
//! To *inspect* a partition is to let its replica check the fetch, count the bytes after the fetch offset,
//! and watch it for changes. A fetch that waits for `min_bytes` may be woken by every write, and reading each
//! time would read the same records again and again.
//!
//! The wait ends when the bytes of all partitions add up to `min_bytes`. A partition whose result must be
//! sent at once, such as an error, counts as [`ENDS_WAIT_BYTES`] bytes, which satisfies any `min_bytes`.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use minikafka_metadata::Image;
use minikafka_model::{ErrorCode, Offset, PartitionIndex, TopicId, TopicPartition};
use minikafka_replication::{AvailableBytes, NotServed, ReadLimit};
use minikafka_storage::ReadStop;
use minikafka_wire::fetch::PartitionResponse;

use super::request::{Fetch, authorize};
use super::response::{Responses, failed};
use crate::kafka::cluster_view::{ClusterView, TopicKey};
use crate::kafka::fetch_sessions::{RequestedPartition, SentOffsets};
use crate::kafka::watched_partitions::WatchedPartitions;
use crate::replica_manager::{Inspection, LogOffsets, ReadRequest, ReadResult};

/// The largest possible `min_bytes`. A partition that counts this much ends any wait.
pub(super) const ENDS_WAIT_BYTES: u64 = i32::MAX as u64;
/// The `preferred_read_replica` of a response that does not redirect the consumer.
const NO_REPLICA: i32 = -1;

/// The partitions of one request, in its order.
pub(super) struct Partitions {
    /// Tracks which partitions have changed, including changes since the connection's previous request.
    pub(super) watched: WatchedPartitions,
    /// The state of each partition. Change it only through [`Partitions::set`], which maintains `bytes`.
    pub(super) states: Vec<State>,
    /// The sum of [`State::bytes`].
    bytes: u64,
    /// The metadata with which the topics were resolved and authorized. Its address is compared with that of
    /// the current metadata, to detect a change.
    image: Weak<Image>,
}

/// What the last inspection of a partition has found.
pub(super) enum State {
    Uninspected,
    /// The partition does not exist, or the client may not read it.
    Unresolved(ErrorCode),
    /// There is nothing to read at the fetch offset.
    Idle(LogOffsets),
    /// There may be records to read.
    Readable(Box<Readable>),
    /// The fetch has reached the end of a damaged log from which committed records may be missing, so the
    /// replica returns an error. That state can last, and most clients retry the error without a pause. To
    /// avoid a busy loop, the fetch waits as if it had found nothing, and only then returns the error.
    EndUnknown(Box<PartitionResponse>),
    /// Another error, a diverging epoch or a preferred replica, which ends the wait.
    RespondNow(Box<PartitionResponse>),
}

/// A partition that may have records at the fetch offset.
#[derive(Clone)]
pub(super) struct Readable {
    pub(super) at: TopicPartition,
    /// How far the log has been counted, so that the next inspection adds only what is new.
    pub(super) available: AvailableBytes,
    /// What it counts towards `min_bytes`.
    pub(super) bytes: u64,
    /// The size of its records if they are recent, so that reading them should not wait for the disk.
    pub(super) recent_size: Option<usize>,
    /// What a background read has returned so far, for a partition with a slow disk. It is kept here, because
    /// the reads of other partitions may evict it from the replica manager.
    pub(super) read_in_background: Option<ReadResult>,
}

impl State {
    /// What the partition counts towards `min_bytes`.
    fn bytes(&self) -> u64 {
        match self {
            State::Uninspected | State::Idle(_) | State::EndUnknown(_) => 0,
            State::Readable(readable) => readable.bytes,
            State::Unresolved(_) | State::RespondNow(_) => ENDS_WAIT_BYTES,
        }
    }
}

/// What the result of a read counts towards `min_bytes`.
pub(super) fn counted_bytes(result: &ReadResult, wanted: &RequestedPartition) -> u64 {
    let ReadResult::Records { records, stop, .. } = result else { return ENDS_WAIT_BYTES };
    let bytes = records.iter().map(|chunk| chunk.len() as u64).sum();

    match stop {
        ReadStop::End => bytes,
        // A read does not continue into the next segment, so waiting would add nothing.
        ReadStop::OlderSegment => ENDS_WAIT_BYTES,
        // Kafka would fill the rest of the limit with a partial batch, so the full limit counts.
        ReadStop::SizeLimit => u64::try_from(wanted.params.partition_max_bytes).unwrap_or(0).max(bytes),
        // Only an empty batch is left, and some clients do not advance over one. If the response came before
        // their deadline, KafkaJS would fetch in a busy loop, and kafka-go would start again at offset 1.
        ReadStop::EmptyEnd => 0,
    }
}

/// Whether the partition's session has sent these offsets already.
fn session_has_sent(wanted: &RequestedPartition, offsets: LogOffsets) -> bool {
    let current = SentOffsets { high_watermark: offsets.high_watermark.0, log_start: offsets.log_start.0 };
    wanted.sent_offsets == Some(current)
}

impl Partitions {
    /// Inspects every partition of a new request.
    pub(super) fn inspect(fetch: &Fetch, watched: WatchedPartitions) -> Partitions {
        let states = fetch.context.wanted().iter().map(|_| State::Uninspected).collect();
        let mut partitions = Partitions { watched, states, bytes: 0, image: Weak::new() };
        // The empty `image` differs from the current metadata, so this inspects every partition.
        partitions.inspect_changed(fetch);

        fetch.count_reads(partitions.states.iter().map(|state| !matches!(state, State::Unresolved(_))));
        partitions
    }

    pub(super) fn has_enough(&self, min_bytes: usize) -> bool {
        self.bytes >= min_bytes as u64
    }

    /// Replaces a partition's state, and updates the sum of the bytes.
    pub(super) fn set(&mut self, index: usize, state: State) {
        self.bytes = self.bytes - self.states[index].bytes() + state.bytes();
        self.states[index] = state;
    }

    /// Inspects the partitions that have changed. If the metadata has changed, it inspects all partitions,
    /// because an ACL or a topic may have been deleted.
    pub(super) fn inspect_changed(&mut self, fetch: &Fetch) {
        let changed = self.watched.take_changed();
        let image = fetch.handler.metadata.image();
        if self.image.as_ptr() == Arc::as_ptr(&image) {
            self.inspect_each(fetch, &image, changed);
        } else {
            self.image = Arc::downgrade(&image);
            self.inspect_each(fetch, &image, 0..self.states.len());
        }
    }

    /// Resolves, authorizes and inspects the partitions at `indexes`.
    fn inspect_each(&mut self, fetch: &Fetch, image: &Arc<Image>, indexes: impl IntoIterator<Item = usize>) {
        let view = ClusterView { image, listener: &fetch.listener };
        let access = fetch.access.as_ref().map(|access| access.in_image(image));
        let resolve =
            |key| authorize(access.as_ref(), fetch.follower, key).and_then(|()| Ok(view.topic(key)?.id));

        // The partitions of a topic are usually adjacent, so the result for the previous topic is reused.
        let mut last_topic: Option<(&TopicKey, Result<TopicId, ErrorCode>)> = None;
        for index in indexes {
            let key = &fetch.context.wanted()[index].topic;
            last_topic.take_if(|(last, _)| *last != key);
            let (_, resolved) = *last_topic.get_or_insert_with(|| (key, resolve(key)));

            let state = match resolved {
                Ok(topic) => self.inspect_partition(fetch, &view, topic, index),
                Err(code) => State::Unresolved(code),
            };
            self.set(index, state);
        }
    }

    /// Inspects a partition of a topic that the client may read. No bytes are counted if the consumer is
    /// redirected to its rack, or the partition is known to be idle.
    fn inspect_partition(
        &mut self,
        fetch: &Fetch,
        view: &ClusterView<'_>,
        topic: TopicId,
        index: usize,
    ) -> State {
        let wanted = &fetch.context.wanted()[index];
        let at = TopicPartition { topic, partition: PartitionIndex(wanted.params.partition) };
        let unlimited = ReadLimit { max_bytes: usize::MAX, at_least_one: true };
        let request = fetch.read_request(at, wanted, unlimited);

        if let Some(preferred) = fetch.preferred_replica(view, &request) {
            // An empty read validates the consumer's epoch and position.
            let no_records = ReadLimit { max_bytes: 0, at_least_one: false };
            let result = fetch.handler.replicas.read(&fetch.read_request(at, wanted, no_records));
            let preferred_read_replica =
                if matches!(result, ReadResult::Records { .. }) { preferred.0 } else { NO_REPLICA };
            return State::RespondNow(Box::new(PartitionResponse {
                preferred_read_replica,
                ..fetch.partition_response(at, result)
            }));
        }

        // Skip a partition that has not changed since an identical fetch found it idle. A fetch with a
        // replica id never skips, because the id must be checked against the current replica assignment.
        if fetch.follower.is_none()
            && let Some(offsets) = self.watched.still_idle(index, &request)
        {
            return State::Idle(offsets);
        }

        match view.partition(&wanted.topic, wanted.params.partition) {
            Ok(_) => self.inspect_replica(fetch, view.image, &request, index),
            Err(code) => State::Unresolved(code),
        }
    }

    /// Lets the replica check the fetch and count its bytes, and turns the result into the partition's state.
    fn inspect_replica(
        &mut self,
        fetch: &Fetch,
        image: &Image,
        request: &ReadRequest,
        index: usize,
    ) -> State {
        let wanted = &fetch.context.wanted()[index];
        let at = request.at;

        // The count goes on from where the last inspection has left it.
        let mut available = match &self.states[index] {
            State::Idle(_) => AvailableBytes::Counted { bytes: 0, end: Offset(wanted.params.fetch_offset) },
            State::Readable(readable) => readable.available,
            State::Uninspected | State::Unresolved(_) | State::EndUnknown(_) | State::RespondNow(_) => {
                AvailableBytes::Uncounted
            }
        };
        let mut found = self.watched.inspect(index, request, &mut available);

        // A new epoch under the same leader does not fail a fetch that was already waiting.
        if fetch.has_waited
            && let Inspection::Read(result) = &found
            && let Some(request) = fetch.retry_in_current_epoch(*request, result)
        {
            found = self.watched.inspect(index, &request, &mut available);
        }

        // Check the request's replica id, unless the local replica has already refused the fetch. That error
        // takes precedence.
        let is_refused = matches!(found, Inspection::Read(ReadResult::Refused(_) | ReadResult::NotHosted));
        if !is_refused && let Err(refusal) = fetch.check_follower(image, request) {
            found = Inspection::Read(ReadResult::Refused(refusal));
        }

        let has_negative_limit = fetch.request.max_bytes.min(wanted.params.partition_max_bytes) < 0;
        match found {
            Inspection::Idle(offsets) => State::Idle(offsets),
            Inspection::Readable { .. } if has_negative_limit => {
                State::RespondNow(Box::new(failed(ErrorCode::UnknownServerError)))
            }
            Inspection::Readable { recent_size } => State::Readable(Box::new(Readable {
                at,
                available,
                // If the size cannot be known without reading, end the wait so that the fetch reads now.
                bytes: available.bytes().map_or(ENDS_WAIT_BYTES, |bytes| bytes as u64),
                recent_size,
                read_in_background: None,
            })),
            Inspection::Read(result @ ReadResult::Records { .. }) => State::Readable(Box::new(Readable {
                at,
                available,
                bytes: counted_bytes(&result, wanted),
                // The records are in memory already.
                recent_size: Some(0),
                read_in_background: Some(result),
            })),
            Inspection::Read(result @ ReadResult::Refused(NotServed::Offline))
                if fetch.handler.replicas.has_lost_tail(at) =>
            {
                State::EndUnknown(Box::new(fetch.partition_response(at, result)))
            }
            Inspection::Read(result) => State::RespondNow(Box::new(fetch.partition_response(at, result))),
        }
    }

    /// Returns the responses in the request's order. `reads` has the responses of the readable partitions, by
    /// index. An idle partition is left out if its session has sent the same offsets before.
    pub(super) fn into_responses(
        self,
        fetch: &Fetch,
        mut reads: BTreeMap<usize, PartitionResponse>,
    ) -> (Responses<'_>, WatchedPartitions) {
        debug_assert_eq!(
            self.bytes,
            self.states.iter().map(State::bytes).sum::<u64>(),
            "the bytes of a fetch are the sum of its partitions'"
        );

        let mut responses = Vec::with_capacity(self.states.len());
        for (index, (wanted, state)) in fetch.context.wanted().iter().zip(self.states).enumerate() {
            let mut response = match state {
                State::Idle(offsets) if session_has_sent(wanted, offsets) => continue,
                State::Idle(offsets) => fetch.without_records(offsets),
                State::Readable(_) => reads.remove(&index).expect("every readable partition was read"),
                State::Unresolved(code) => {
                    PartitionResponse { aborted_transactions: Some(Vec::new()), ..failed(code) }
                }
                State::EndUnknown(response) | State::RespondNow(response) => *response,
                State::Uninspected => unreachable!("a request starts with an inspection"),
            };
            response.partition_index = wanted.params.partition;
            responses.push((wanted, response));
        }

        debug_assert!(reads.is_empty(), "all that was read goes into the response");
        (responses, self.watched)
    }
}
