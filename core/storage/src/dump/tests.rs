//! Reading past damage, and the export.

use std::ops::ControlFlow;

use minikafka_model::batch::{BatchBuilder, CompressionType, Marker, ProducerStamp};
use minikafka_model::{
    LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicId, Uuid, WallMs,
};

use super::*;
use crate::SimDisk;
use crate::checkpoint::partition_metadata_to_text;

const LIVE: &str = "/data/pay-3";
const STRAY: &str = "/data/pay-3.0000000000000000000000000000000a-stray";

fn data(offset: i64, epoch: i32, value: &[u8], producer: Option<(i64, i16)>) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder.push(1000, None, Some(value), &[]);
    if producer.is_some() {
        builder.set_transactional();
    }
    let stamp = producer.map(|(id, epoch)| ProducerStamp {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
        sequence: Sequence(0),
    });
    let mut bytes = builder.build(CompressionType::None, stamp).unwrap().to_vec();
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
    bytes
}

/// Batches of one record each, from `offset` on:
///
/// | Word | Meaning |
/// |---|---|
/// | `a` | A record with the value `a` |
/// | `a:7`, `a:7.1` | The same in a transaction of producer 7, in its epoch 0 or 1 |
/// | `COMMIT:7`, `ABORT:7.1` | A marker |
/// | `!a` | That batch with a wrong checksum |
/// | `?` | Zeros in place of a batch |
/// | `-` | An offset that compaction has removed |
/// | `/2` | The following batches have leader epoch 2 instead of 1 |
fn batches(mut offset: i64, words: &str) -> Vec<u8> {
    let mut leader_epoch = 1;
    let mut file = Vec::new();
    for word in words.split_whitespace() {
        if let Some(epoch) = word.strip_prefix('/') {
            leader_epoch = epoch.parse().unwrap();
            continue;
        }
        let (value, producer) = word.trim_start_matches('!').split_once(':').unzip();
        let producer = producer.map(|producer| {
            let (id, epoch) = producer.split_once('.').unwrap_or((producer, "0"));
            (id.parse().unwrap(), epoch.parse().unwrap())
        });
        file.extend(match (value.unwrap_or(word), producer) {
            ("-", _) => Vec::new(),
            ("?", _) => vec![0; 78],
            (kind @ ("COMMIT" | "ABORT"), Some((id, epoch))) => {
                let commit = kind == "COMMIT";
                let marker = Marker {
                    producer: ProducerId(id),
                    epoch: ProducerEpoch(epoch),
                    commit,
                    coordinator_epoch: 0,
                };
                marker
                    .to_batch(WallMs(1000))
                    .assign(Offset(offset), LeaderEpoch(leader_epoch), None)
                    .bytes()
                    .to_vec()
            }
            (value, producer) => data(offset, leader_epoch, value.as_bytes(), producer),
        });
        if word.starts_with('!') {
            *file.last_mut().unwrap() ^= 1;
        }
        offset += 1;
    }
    file
}

fn put(disk: &SimDisk, dir: &str, offset: i64, suffix: &str, words: &str) -> PathBuf {
    let path = Path::new(dir).join(format!("{offset:020}.{suffix}"));
    disk.create_dir(Path::new(dir)).unwrap();
    disk.put(&path, &batches(offset, words));
    path
}

fn exported(disk: &SimDisk, files: &[PathBuf]) -> (String, ExportCounts) {
    let mut values = String::new();
    let counts = export(disk, files, &mut drop, &mut |_, record| {
        values.push_str(str::from_utf8(record.value.as_ref().unwrap()).unwrap());
        ControlFlow::Continue(())
    });
    (values, counts.unwrap())
}

/// The positions of the intact batches. Checks that the parts cover the file.
fn intact_positions(bytes: &[u8]) -> Vec<usize> {
    let disk = SimDisk::new();
    let path = put(&disk, LIVE, 10, "0.torn", "");
    disk.put(&path, bytes);

    let mut reader = SalvageReader::open(&disk, &path).unwrap();
    let mut intact = Vec::new();
    let mut end = 0;
    while let Some(part) = reader.next_part().unwrap() {
        let (position, size) = match &part {
            Salvaged::Intact(batch) | Salvaged::Damaged(batch) => (batch.position, batch.header.size as u64),
            Salvaged::Invalid { position, bytes } => (*position, *bytes),
        };
        assert_eq!(position, end);
        end += size;
        if matches!(part, Salvaged::Intact(_)) {
            intact.push(position as usize);
        }
    }
    assert_eq!(end, bytes.len() as u64);
    intact
}

#[test]
fn a_flipped_bit_costs_at_most_its_own_batch() {
    // With batches of 128 bytes, a wrong length can end exactly at a later batch.
    let file: Vec<u8> = (10..16).flat_map(|offset| data(offset, 1, &[b'x'; 59], None)).collect();
    assert_eq!(file.len(), 6 * 128);

    for (byte, bit) in (0..file.len()).flat_map(|byte| (0..8).map(move |bit| (byte, bit))) {
        let mut damaged = file.clone();
        damaged[byte] ^= 1 << bit;
        let own = byte / 128 * 128;
        let others =
            |positions: Vec<usize>| positions.into_iter().filter(|it| *it != own).collect::<Vec<_>>();
        assert_eq!(
            others(intact_positions(&damaged)),
            others(intact_positions(&file)),
            "bit {bit} of byte {byte}"
        );
    }
}

#[test]
fn a_file_may_begin_and_end_inside_a_batch() {
    let file = batches(10, "a b c d");
    let size = file.len() / 4;
    for cut in 1..size {
        assert_eq!(intact_positions(&file[cut..file.len() - cut]), [size - cut, 2 * size - cut]);
    }
}

#[test]
fn a_batch_is_found_wherever_a_long_search_ends() {
    for zeros in (1 << 16) - 70..(1 << 16) + 5 {
        assert_eq!(intact_positions(&[vec![0; zeros], batches(10, "a")].concat()), [zeros]);
    }
}

#[test]
fn a_value_that_is_a_batch_is_not_mistaken_for_one() {
    let mut outer = data(10, 1, &data(500, 1, b"inner", None), None);
    *outer.last_mut().unwrap() ^= 1;
    assert_eq!(intact_positions(&outer), [0; 0]);
    assert_eq!(intact_positions(&[outer.clone(), batches(11, "b")].concat()), [outer.len()]);
}

#[test]
fn a_wrong_offset_or_epoch_in_one_copy_repeats_at_most_its_neighbours() {
    let file = batches(10, "/4 a b c d e f");
    let size = file.len() / 6;
    let unchecked = (0..8).chain(12..16);

    for (batch, byte) in (0..6).flat_map(|batch| unchecked.clone().map(move |byte| (batch, byte))) {
        for bit in 0..8 {
            let disk = SimDisk::new();
            let files =
                [put(&disk, LIVE, 10, "0.torn", ""), put(&disk, STRAY, 10, "0.torn", "/4 a b c d e f")];
            let mut damaged = file.clone();
            damaged[batch * size + byte] ^= 1 << bit;
            disk.put(&files[0], &damaged);

            let (values, _) = exported(&disk, &files);
            let is_complete = "abcdef".chars().all(|value| values.contains(value));
            assert!(is_complete && values.len() <= 8, "bit {bit} of byte {byte} of batch {batch}: {values}");
            assert!(batch != 2 || values == "abcdef", "bit {bit} of byte {byte}: {values}");
        }
    }
}

#[test]
fn files_are_merged_in_the_order_of_writing_without_duplicates() {
    let disk = SimDisk::new();
    let files = [
        put(&disk, LIVE, 1, "1.torn", "/2 g h"),
        put(&disk, LIVE, 4, "0.torn", "e f"),
        put(&disk, "/other/pay-3", 1, "0.torn", "b c d e"),
        put(&disk, LIVE, 0, "0.torn", "a b !c d"),
        put(&disk, LIVE, 9, "0.torn", ""),
        put(&disk, LIVE, 8, "0.torn", "?"),
    ];
    let counts =
        ExportCounts { exported: 8, duplicates: 3, skipped_bytes: 70 + 78, ..ExportCounts::default() };
    assert_eq!(exported(&disk, &files), ("abcdefgh".to_owned(), counts));
}

#[test]
fn only_committed_transactions_are_exported() {
    for (words, expected, aborted, undecided) in [
        ("a:7 b c:8 d:7 ABORT:8 COMMIT:7 e:8 f:7 COMMIT:8", "abde", 1, 1),
        ("a:7 ABORT:7 b:7 COMMIT:7 c:7 ABORT:7.5", "b", 2, 0),
        ("COMMIT:7 a:7", "", 0, 1),
        ("a:7 - - b:7 COMMIT:7", "ab", 0, 0),
        ("a:7 !b:7 c:7 COMMIT:7", "ac", 0, 0),
        // The damage may hide the marker of `a`.
        ("a:7 !ABORT:7 b:7 COMMIT:7", "b", 0, 1),
        ("a:7 ? b:7 COMMIT:7", "b", 0, 1),
        ("a:7 ? ? COMMIT:7", "", 0, 1),
        ("a:7 b:7.1 COMMIT:7.1", "b", 0, 1),
    ] {
        let disk = SimDisk::new();
        let file = put(&disk, LIVE, 10, "0.torn", words);
        for files in [vec![file.clone()], vec![file.clone(), file]] {
            let (values, counts) = exported(&disk, &files);
            assert_eq!(
                (&*values, counts.aborted, counts.undecided),
                (expected, aborted, undecided),
                "{words}"
            );
        }
    }
}

#[test]
fn a_marker_in_a_later_file_counts_unless_offsets_are_missing() {
    for (offset, is_given) in [(12, true), (12, false), (13, true), (13, false)] {
        let disk = SimDisk::new();
        let mut files = vec![put(&disk, LIVE, 10, "0.torn", "a:7 b:8")];
        let later = put(&disk, LIVE, offset, "0.torn", "ABORT:8 COMMIT:7");
        if is_given {
            files.push(later);
        }

        let (values, counts) = exported(&disk, &files);
        let expected = if offset == 12 { ("a", 1, 0) } else { ("", 0, 2) };
        assert_eq!((&*values, counts.aborted, counts.undecided), expected);
        assert_eq!(counts.control, if is_given { 2 } else { 0 });
    }
}

#[test]
fn the_live_log_decides_a_cut_transaction_only_with_its_producers_first_batch() {
    for (live, expected, aborted, undecided) in [
        ("y z:8 COMMIT:7", "ab", 0, 0),
        ("COMMIT:7.1", "ab", 0, 0),
        ("ABORT:7.1 y:7.1 COMMIT:7.1", "b", 1, 0),
        ("y:7 COMMIT:7", "b", 0, 1),
        ("COMMIT:7.2", "b", 0, 1),
        ("y - COMMIT:7", "b", 0, 1),
        ("y ? COMMIT:7", "b", 0, 1),
        ("COMMIT:8", "b", 0, 1),
    ] {
        let disk = SimDisk::new();
        put(&disk, LIVE, 0, "log", "v:7 ABORT:7");
        put(&disk, LIVE, 2, "log", &format!("w:7 ABORT:7 x:7 /2 {live}"));
        let (values, counts) = exported(&disk, &[put(&disk, LIVE, 5, "0.torn", "a:7 b")]);
        assert_eq!((&*values, counts.aborted, counts.undecided), (expected, aborted, undecided), "{live}");
    }
}

#[test]
fn a_stray_is_decided_by_the_live_log_of_the_same_topic() {
    for (live_id, first, second, expected) in [
        (1, "a b:7 c:7", "COMMIT:7", "ab"),
        (2, "a b:7 c:7", "COMMIT:7", "a"),
        (1, "a b:7 c:7", "- COMMIT:7", "ab"),
        // Compaction has removed `b` with its marker, which may have been an abort.
        (1, "a - - d:7", "COMMIT:7", "a"),
    ] {
        let disk = SimDisk::new();
        put(&disk, STRAY, 0, "log", "a b:7");
        put(&disk, LIVE, 0, "log", first);
        put(&disk, LIVE, first.split(' ').count() as i64, "log", second);
        for (dir, id) in [(STRAY, 1), (LIVE, live_id)] {
            let text = partition_metadata_to_text(TopicId(Uuid(id)));
            disk.put(&Path::new(dir).join(PARTITION_METADATA), text.as_bytes());
        }
        assert_eq!(exported(&disk, &batch_files(&disk, Path::new(STRAY)).unwrap()).0, expected);
    }
}

#[test]
fn a_directory_names_its_partition() {
    let partition = |name: &str| partition_of(Path::new(name));
    for name in ["/d/a.b-3", &STRAY.replace("pay", "a.b"), "a.b-3.0000000000000000000000000000000a-damaged"] {
        assert_eq!(partition(name), Some(("a.b".to_owned(), PartitionIndex(3))), "{name}");
    }
    assert_eq!([partition("/tmp"), partition("/"), partition("__cluster_metadata-0")], [None, None, None]);
}
