//! The workloads of `bench compare`.

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::load::Values;

/// How a workload drives the cluster.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Mode {
    /// Writes as fast as the cluster acknowledges.
    FullSpeed,
    /// Writes at full speed from this many producers, whatever `--producers` says.
    Producers(u16),
    /// Writes at full speed with Kafka's `ProducerPerformance` as the generator.
    JavaProducer,
    /// Reads a topic from its beginning, repeatedly.
    Backlog,
    /// Writes single records while a consumer reads another topic from the disk.
    ColdRead,
    /// Writes at a fixed rate while consumers follow the end of every partition.
    Tail(Readers),
    /// Writes one record and waits for its acknowledgement.
    OneAtATime,
    /// Writes one record and waits until a consumer has it.
    EndToEnd,
    /// Writes this many records per second.
    Paced(f64),
    /// Writes at half of the rate that Kafka reaches in [`TOP_RATE`].
    HalfRate,
}

/// The consumers, the partitions and the write rate of a [`Mode::Tail`] workload.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Readers {
    pub(super) consumers: usize,
    pub(super) partitions: i32,
    pub(super) records_per_s: u32,
}

const fn tail(consumers: usize, partitions: i32, records_per_s: u32) -> Mode {
    Mode::Tail(Readers { consumers, partitions, records_per_s })
}

/// One benchmark of the comparison: what it does, and with which client settings.
#[derive(Debug, Clone, Copy)]
pub(super) struct Workload {
    /// The value for `--workloads`.
    pub(super) id: &'static str,
    /// The key in the JSON results.
    pub(super) name: &'static str,
    pub(super) mode: Mode,
    pub(super) record_bytes: usize,
    pub(super) client: Settings,
}

/// Configs as pairs of key and value.
pub(super) type Settings = &'static [(&'static str, &'static str)];

/// Client settings by batch size. A linger of 5 ms is the default of Kafka 4.
const BATCH_16K: Settings = &[("batch.size", "16384"), ("linger.ms", "5")];
const BATCH_64K: Settings = &[("batch.size", "65536"), ("linger.ms", "5")];
const BATCH_256K: Settings = &[("batch.size", "262144"), ("linger.ms", "5")];
const LZ4: Settings = &[("batch.size", "65536"), ("linger.ms", "5"), ("compression.type", "lz4")];
/// Client settings for reading a backlog. The fetch wait is short, because near the end of a pass a long poll
/// for a finished partition would delay the broker's other partition.
const BACKLOG: Settings = &[("batch.size", "65536"), ("linger.ms", "5"), ("fetch.max.wait.ms", "10")];
const UNBATCHED: Settings = &[("batch.size", "1"), ("linger.ms", "0")];
const NO_LINGER: Settings = &[("linger.ms", "0")];
const LEADER_ACK: Settings = &[("linger.ms", "0"), ("acks", "1")];
const PACED: Settings = &[("linger.ms", "1")];
const PACED_64K: Settings = &[("batch.size", "65536"), ("linger.ms", "1")];

/// How many records of 1 KiB fit into a batch of 16 KiB, and into one of 64 KiB, together with the headers.
pub(super) const RECORDS_PER_16K_BATCH: u64 = 15;
pub(super) const RECORDS_PER_64K_BATCH: u64 = 63;
/// How many different values a workload with compression draws from.
const DISTINCT_TEXTS: usize = 4096;

const fn row(
    id: &'static str,
    name: &'static str,
    mode: Mode,
    record_bytes: usize,
    client: Settings,
) -> Workload {
    Workload { id, name, mode, record_bytes, client }
}

pub(super) const SMALL_BATCHES: Workload =
    row("16k", "1 KiB records, batches of 16 KiB", Mode::FullSpeed, 1024, BATCH_16K);
pub(super) const TOP_RATE: Workload =
    row("64k", "1 KiB records, batches of 64 KiB", Mode::FullSpeed, 1024, BATCH_64K);
pub(super) const SINGLE: Workload =
    row("single", "one 1 KiB record at a time, acks=all", Mode::OneAtATime, 1024, NO_LINGER);

/// Every workload, in the order of the report.
pub(super) const WORKLOADS: &[Workload] = &[
    SMALL_BATCHES,
    TOP_RATE,
    row("256k", "1 KiB records, batches of 256 KiB", Mode::FullSpeed, 1024, BATCH_256K),
    row("one-record", "1 KiB records, one per batch", Mode::FullSpeed, 1024, UNBATCHED),
    row("64-producers", "1 KiB records, one per batch, 64 producers", Mode::Producers(64), 1024, UNBATCHED),
    row("100b-16k", "100 B records, batches of 16 KiB", Mode::FullSpeed, 100, BATCH_16K),
    row("100b", "100 B records, batches of 64 KiB", Mode::FullSpeed, 100, BATCH_64K),
    row("lz4", "1 KiB records of text, lz4", Mode::FullSpeed, 1024, LZ4),
    row("java", "Kafka's ProducerPerformance", Mode::JavaProducer, 1024, BATCH_64K),
    row("java-defaults", "the Java client with its default settings", Mode::JavaProducer, 1024, &[]),
    row("backlog", "consuming a backlog", Mode::Backlog, 1024, BACKLOG),
    row("cold-read", "writes beside a cold read", Mode::ColdRead, 1024, BACKLOG),
    row("tail-readers", "50 readers at the log end, 16 KiB records", tail(50, 6, 100), 16384, NO_LINGER),
    row("quiet-6", "ten readers of 6 quiet partitions", tail(10, 6, 100), 1024, NO_LINGER),
    row("quiet-1200", "ten readers of 1,200 quiet partitions", tail(10, 1200, 100), 1024, NO_LINGER),
    SINGLE,
    row("single-acks1", "one 1 KiB record at a time, acks=1", Mode::OneAtATime, 1024, LEADER_ACK),
    row("end-to-end", "one record from producer to consumer", Mode::EndToEnd, 1024, NO_LINGER),
    row("half-rate", "half of the top rate, linger 1 ms", Mode::HalfRate, 1024, PACED_64K),
    row("50mb", "50 MB/s of 1000 B records, linger 1 ms", Mode::Paced(50e3), 1000, PACED),
    row("100mb", "100 MB/s of 1000 B records, linger 1 ms", Mode::Paced(100e3), 1000, PACED),
];

/// The ids of the workloads that run by default, in order. Those with many small requests gain most from JIT
/// compilation, so they come last.
pub(super) const DEFAULT: [&str; 13] = [
    "lz4",
    "java",
    "java-defaults",
    "backlog",
    "256k",
    "100b",
    "64k",
    "half-rate",
    "16k",
    "one-record",
    "64-producers",
    "end-to-end",
    "single",
];

impl Workload {
    /// Whether the workload has its own topic to read.
    pub(super) fn reads(&self) -> bool {
        matches!(self.mode, Mode::Backlog | Mode::ColdRead | Mode::Tail(_))
    }

    pub(super) fn is_compressed(&self) -> bool {
        self.client.iter().any(|(key, _)| *key == "compression.type")
    }

    /// Returns the record values: constant filler, or log-like text if the workload compresses.
    pub(super) fn values(&self) -> Values {
        if !self.is_compressed() {
            return Values::filler(self.record_bytes);
        }
        let mut rng = StdRng::seed_from_u64(0);
        Values::Drawn((0..DISTINCT_TEXTS).map(|_| log_lines(&mut rng, self.record_bytes)).collect())
    }
}

/// Returns text with fixed field names and random values, which compresses like an application's log.
fn log_lines(rng: &mut StdRng, bytes: usize) -> Bytes {
    let mut text = String::new();
    while text.len() < bytes {
        let trace: u64 = rng.random();
        let user: u32 = rng.random();
        let item: u16 = rng.random();
        text.push_str(&format!(
            "level=info event=page_view trace={trace:x} user={user} path=/items/{item}\n"
        ));
    }
    text.truncate(bytes);
    text.into()
}
