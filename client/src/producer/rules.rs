//! The settings that control batching and retries.

use std::time::Duration;

use crate::backoff::Backoff;
use crate::config::{Acks, ClientConfig, Compression};
use crate::coordinator::TransactionProtocol;

/// The behaviour of a [`Producer`](super::Producer) for which Kafka's clients have no key.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProducerOptions {
    /// A record's `delivery.timeout.ms` starts again whenever an older record is delivered, and after the throttle time
    /// of that response. An import then slows down with the cluster, and fails only if that makes no progress.
    pub waits_in_line: bool,
    /// Even with `retries=0`, a record that was not sent waits for a reachable leader, as in the Java client.
    pub waits_for_leader: bool,
    /// A batch may exceed `batch.size` until it has this many records, up to a quarter of `max.request.size`. Large
    /// records would otherwise need one request each.
    pub min_batch_records: usize,
}

/// A copy of the producer's settings.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) acks: Acks,
    /// `require.min.insync.replicas`, or 0.
    pub(crate) required_isr: u16,
    pub(crate) idempotent: bool,
    /// The transaction protocol if a `TransactionalProducer` wraps this producer, and `None` otherwise.
    pub(crate) transactions: Option<TransactionProtocol>,
    pub(crate) compression: Compression,
    pub(crate) batch_size: usize,
    pub(crate) linger: Duration,
    pub(crate) delivery_timeout: Duration,
    pub(crate) request_timeout: Duration,
    pub(crate) retries: u32,
    pub(crate) max_in_flight: usize,
    pub(crate) max_request_size: usize,
    pub(crate) backoff: Backoff,
    pub(crate) options: ProducerOptions,
}

impl Rules {
    /// The size at which a batch of records of `record_size` is full.
    pub(crate) fn batch_size_for(&self, record_size: usize) -> usize {
        let for_records = record_size.saturating_mul(self.options.min_batch_records);
        self.batch_size.max(for_records.min(self.max_request_size / 4))
    }

    pub(crate) fn of(config: &ClientConfig) -> Rules {
        Rules {
            acks: config.acks,
            required_isr: config.require_min_insync_replicas.unwrap_or(0),
            idempotent: config.enable_idempotence,
            transactions: None,
            compression: config.compression,
            batch_size: config.batch_size,
            linger: config.linger,
            delivery_timeout: config.delivery_timeout,
            request_timeout: config.request_timeout,
            retries: config.retries,
            max_in_flight: config.max_in_flight,
            max_request_size: config.max_request_size,
            backoff: Backoff::new(config.retry_backoff, config.retry_backoff_max),
            options: ProducerOptions::default(),
        }
    }

    /// Whether several batches of a partition can be in flight without reordering. `established` means that
    /// the leader has stored a batch of this producer's epoch, and so refuses one that is out of sequence.
    /// With acks=0, no batch is sent twice.
    pub(crate) fn pipelines(&self, established: bool) -> bool {
        (self.idempotent && established) || self.acks == Acks::None
    }
}
