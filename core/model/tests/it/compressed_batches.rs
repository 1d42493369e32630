//! Compares the check of compressed batches with Kafka 4.4's responses, which
//! `tests/harness/record_compressed_batches.py` has recorded.

use std::collections::BTreeMap;

use bytes::Bytes;
use minikafka_model::WallMs;
use minikafka_model::batch::{
    Batch, BatchBuilder, CheckRules, Compression, CompressionType, Filtered, HEADER_BYTES, Received,
    RecordRef, Records, Verdict, filter_batch,
};

const NOW: WallMs = WallMs(1_700_000_000_000);

/// Our error codes where they are not Kafka's. `docs/reference/differences.md` gives the reasons.
const DIFFERENCES: &[(&str, i16)] = &[
    // Bytes after the compressed data.
    ("gzip: a trailing byte", -1),
    ("gzip: trailing zeros", -1),
    ("snappy: xerial and a trailing byte", -1),
    ("snappy: two xerial streams", -1),
    // The data breaks a rule of its format that Kafka does not check.
    ("gzip: a reserved flag", -1),
    ("lz4: a content size that is too small", -1),
    ("lz4: a content size that is too large", -1),
    ("lz4: a content size of zero", -1),
    ("lz4: a wrong content checksum", -1),
    ("lz4: 4 literals after the last match", -1),
    ("lz4: a match with offset zero", -1),
    ("zstd: a content size that is too large, and an empty block last", -1),
    // Kafka refuses this window too, unless the frame declares its size and is small.
    ("zstd: a window of 28 bits and a content size", -1),
    // Both refuse this.
    ("zstd: nothing", -1),
    // Finding this would take a second pass over each full block.
    ("lz4: a full block whose last match starts 11 bytes before its end", 0),
];

struct Case {
    name: &'static str,
    kafka_code: i16,
    batch: Bytes,
}

fn cases() -> impl Iterator<Item = Case> {
    include_str!("../data/compressed-batches.tsv").lines().skip(1).map(|line| {
        let cells: Vec<_> = line.split('\t').collect();
        let hex = cells[4];
        let batch =
            (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex"));
        Case { name: cells[0], kafka_code: cells[1].parse().expect("a number"), batch: batch.collect() }
    })
}

fn error_code(batch: Bytes, compression: Option<Compression>) -> i16 {
    let rules = CheckRules { compression, ..CheckRules::default() };
    let checked = Batch::<Received>::from_client(batch).and_then(|batch| batch.check(&rules, NOW));
    checked.map_or_else(|refusal| refusal.code().code(), |_| 0)
}

fn records(batch: &Bytes) -> Records {
    Records::of(batch).expect("readable")
}

/// Returns the batch that the cleaner writes when it removes the first record.
fn without_first_record(batch: &Bytes) -> Bytes {
    let decide = |record: &RecordRef<'_>| if record.offset.0 == 0 { Verdict::Remove } else { Verdict::Keep };
    match filter_batch(&records(batch), decide).expect("readable") {
        Filtered::Rewritten(_, bytes) => bytes,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_producer_gets_kafkas_response_except_as_listed() {
    let recompress = Compression { codec: CompressionType::None, level: None };
    for compression in [None, Some(recompress)] {
        let differences: BTreeMap<_, _> = cases()
            .map(|case| (case.name, error_code(case.batch, compression), case.kafka_code))
            .filter(|(_, ours, kafka)| ours != kafka)
            .map(|(name, ours, _)| (name, ours))
            .collect();
        assert_eq!(differences, DIFFERENCES.iter().copied().collect::<BTreeMap<_, _>>());
    }
}

#[test]
fn stored_frames_that_producers_may_not_send_are_read_and_compacted() {
    const STORED: [&str; 4] = [
        "lz4: linked blocks",
        "lz4: no end mark",
        "lz4: the legacy format",
        "lz4: 0 literals after the last match",
    ];

    for name in STORED {
        let Case { batch, .. } = cases().find(|case| case.name == name).expect("recorded");
        assert_eq!(error_code(batch.clone(), None), -1, "{name}");

        let stored: Vec<_> = records(&batch).map(|record| record.expect("readable")).collect();
        let compacted = without_first_record(&batch);
        let kept: Vec<_> = records(&compacted).map(|record| record.expect("readable")).collect();
        assert_eq!((stored.len(), &kept[..]), (2, &stored[1..]), "{name}");

        // The cleaner's frame is the one that our producer writes for the same bytes.
        let frame = CompressionType::Lz4.compress(records(&compacted).plain()).expect("compressed");
        assert_eq!(compacted[HEADER_BYTES..], frame, "{name}");
    }
}

#[test]
fn our_own_lz4_frames_pass_the_check() {
    // Around the sizes of lz4's blocks, with values that compress well and not at all.
    let sizes = (0..40).chain(65_500..65_560).chain([300_000, 900_000]);
    for size in sizes {
        let noise = (0..size).map(|at: u32| crc32c::crc32c(&at.to_le_bytes()) as u8).collect();
        for value in [vec![0; size as usize], noise] {
            let mut builder = BatchBuilder::new();
            builder.push(NOW.0, None, Some(&value), &[]);
            let batch = builder.build(CompressionType::Lz4, None).expect("built");
            assert_eq!(error_code(batch, None), 0, "{size}");
        }
    }
}
