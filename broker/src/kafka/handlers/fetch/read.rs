//! Reads the partitions that have records. Only a small read near the log end stays on the network thread. A
//! larger or older read would delay the writes of that thread's other connections.
//!
//! Besides the request's own limits, a response is limited to its *share* of the broker's memory budget for
//! unsent responses (`response_budget.rs`). If the share is below the request's `max_bytes`, the last
//! partitions of the request might never get any records. The partitions are then read in another order, with
//! the one that has waited longest first (`read_order.rs`).

use std::collections::BTreeMap;

use minikafka_model::TopicPartition;
use minikafka_replication::{AvailableBytes, ReadLimit};
use minikafka_wire::fetch::PartitionResponse;

use super::inspect::{Partitions, Readable, State, counted_bytes};
use super::request::Fetch;
use crate::kafka::offload::Offload;
use crate::kafka::response_budget::Reservation;
use crate::replica_manager::{LogOffsets, ReadRequest, ReadResult};

/// The most bytes that a fetch reads on the network thread. Reading and sending this much takes about as long
/// as a write.
const MAX_INLINE_BYTES: usize = 256 << 10;

/// What was read for one response.
pub(super) struct Reads<'a> {
    /// The response of each partition that was read, by its index in the request.
    pub(super) responses: BTreeMap<usize, PartitionResponse>,
    /// Whether the budget has kept out records that the request allowed.
    pub(super) is_shortened: bool,
    /// Whether the partitions were read in the connection's order instead of the request's.
    pub(super) is_reordered: bool,
    /// The partitions that returned records, and so move to the back of the read order. A partition that the
    /// budget cut short is listed only if it was the first with records, because a later one got only the
    /// leftover bytes.
    pub(super) served: Vec<TopicPartition>,
    /// Counts the records against the budget until it is dropped.
    reservation: Reservation<'a>,
}

impl Partitions {
    /// Reads every readable partition, on the blocking pool unless all reads together are small and recent.
    pub(super) async fn read<'a>(&mut self, fetch: &'a Fetch, offload: &Offload) -> Reads<'a> {
        let readable =
            Vec::from_iter(self.states.iter().enumerate().filter_map(|(index, state)| match state {
                State::Readable(readable) => Some((index, Readable::clone(readable))),
                State::Uninspected
                | State::Idle(_)
                | State::Unresolved(_)
                | State::EndUnknown(_)
                | State::RespondNow(_) => None,
            }));

        // The sum is `None` if any partition may have to wait for the disk.
        let recent_size: Option<usize> = readable.iter().map(|(_, partition)| partition.recent_size).sum();
        if recent_size.is_some_and(|size| size <= MAX_INLINE_BYTES) {
            return self.read_each(fetch, readable);
        }
        offload.run_large_reads(|| self.read_each(fetch, readable)).await
    }

    /// Reads within the size limits and the budget. The first batch may exceed them (KIP-74).
    fn read_each<'a>(&mut self, fetch: &'a Fetch, mut readable: Vec<(usize, Readable)>) -> Reads<'a> {
        let budget = &fetch.handler.budget;
        let max_bytes = usize::try_from(fetch.request.max_bytes).unwrap_or(0).min(fetch.handler.max_bytes);
        let is_reordered = budget.share(fetch.min_bytes()) < max_bytes;
        if is_reordered {
            fetch.read_order.lock().sort(&mut readable, |(_, partition)| partition.at);
        }

        let mut reads = Reads {
            responses: BTreeMap::new(),
            is_shortened: false,
            is_reordered,
            served: Vec::new(),
            reservation: budget.reservation(fetch.min_bytes()),
        };
        let mut bytes = 0;
        let mut is_share_used_up = false;

        for (index, readable) in readable {
            let is_first = bytes == 0;
            let remaining = ReadLimit { max_bytes: max_bytes.saturating_sub(bytes), at_least_one: is_first };
            let mut request = fetch.read_request(readable.at, &fetch.context.wanted()[index], remaining);

            // A partition that is granted nothing is still read, because its response needs the offsets.
            let allowed = request.params.limit.max_bytes;
            let granted = if is_share_used_up { 0 } else { reads.reservation.reserve(allowed) };
            request.params.limit.max_bytes = granted;

            let result = self.read_partition(fetch, index, readable, request);
            let is_shortened = granted < allowed && result.has_more();
            let response = fetch.partition_response(request.at, result);
            let size = response.records.len();
            reads.reservation.keep(size);
            reads.responses.insert(index, response);
            bytes += size;

            reads.is_shortened |= is_shortened;
            // If the rest of the share was too small for this partition's next batch, treat it as used up.
            // Searching the other partitions for a smaller batch would cost more than it adds.
            is_share_used_up |= is_shortened && size == 0 && !is_first;
            let was_served = size > 0 && (is_first || !is_shortened);
            if was_served {
                reads.served.push(request.at);
            }
        }
        reads
    }

    /// Reads one partition, and replaces its estimated bytes by those that the read has found.
    fn read_partition(
        &mut self,
        fetch: &Fetch,
        index: usize,
        mut readable: Readable,
        request: ReadRequest,
    ) -> ReadResult {
        let wanted = &fetch.context.wanted()[index];
        let mut result = match readable.read_in_background.take() {
            Some(result) => result.within(request.params.limit),
            None => fetch.handler.replicas.read(&request),
        };
        // The replica has accepted the fetch before, so a new epoch under the same leader does not fail it.
        if let Some(request) = fetch.retry_in_current_epoch(request, &result) {
            result = fetch.handler.replicas.read(&request);
        }

        // If the fetch goes on waiting, the next inspection adds only the bytes after this read. A partition
        // with a slow disk is read in the background, and its result may be incomplete, so its bytes are
        // counted from the fetch offset again.
        readable.bytes = counted_bytes(&result, wanted);
        readable.available = match result {
            ReadResult::Records { bounds, last_stable, .. }
                if !self.watched.watcher.poll_if_read_in_background(readable.at) =>
            {
                let end = LogOffsets::new(bounds, last_stable).readable_end(request.isolation);
                AvailableBytes::Counted { bytes: readable.bytes as usize, end }
            }
            _ => AvailableBytes::Uncounted,
        };
        self.set(index, State::Readable(Box::new(readable)));
        result
    }
}
