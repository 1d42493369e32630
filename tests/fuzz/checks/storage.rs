//! The files of a broker's log directory.

use std::path::Path;
use std::sync::Arc;

use minikafka_model::batch::{Batch, BatchBuilder, CompressionType, ProducerStamp};
use minikafka_model::{Offset, ProducerEpoch, ProducerId, Sequence, WallMs};
use minikafka_storage::{
    self as storage, CleanShutdown, Disk, Log, LogConfig, LogError, MetaProperties, Opening, SimDisk,
    snapshot_from_bytes, snapshot_to_bytes,
};

use super::Target;
use super::batches::with_batch_crcs;
use super::fixtures::oracle;

/// A segment to recover. Its CRCs are corrected.
pub const LOG_SEGMENT: Target = Target { check: segment, seeds: || oracle("disk/clean", SEGMENT) };
/// A byte that selects a checkpoint or index file, and the content of that file.
pub const CHECKPOINT: Target = Target { check: checkpoint, seeds: checkpoint_seeds };
/// A producer snapshot or its window file. The CRC is corrected.
pub const PRODUCER_SNAPSHOT: Target = Target {
    check: producer_snapshot,
    seeds: || {
        [oracle("disk", ".snapshot"), vec![closed_log().content(&Path::new(DIR).join(WINDOW)).unwrap()]]
            .concat()
    },
};

const DIR: &str = "/data/t-0";
const END: Offset = Offset(6);
const NOW: WallMs = WallMs(1000);
const SEGMENT: &str = "00000000000000000000.log";
const SNAPSHOT: &str = "00000000000000000006.snapshot";
const WINDOW: &str = "00000000000000000006.window";
const FILES: [&str; 8] = [
    storage::LEADER_EPOCH_CHECKPOINT,
    storage::RECOVERY_POINT_CHECKPOINT,
    storage::PARTITION_METADATA,
    storage::META_PROPERTIES,
    storage::CLEAN_SHUTDOWN_FILE,
    "minikafka-truncation-checkpoint",
    "00000000000000000000.index",
    "00000000000000000000.timeindex",
];

fn open(disk: &SimDisk, clean: bool, recovery_point: Option<Offset>) -> Result<Log, LogError> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let config = LogConfig { index_interval_bytes: 100, segment_index_bytes: 240, ..LogConfig::default() };
    let opening = Opening { clean, recovery_point, start_offset: None, high_watermark: None, now: NOW };
    Log::open(&disk, Path::new(DIR), config, opening).map(|(log, _)| log)
}

/// Six records of one producer in two leader epochs, with timestamps equal to their offsets.
fn closed_log() -> SimDisk {
    let disk = SimDisk::new();
    let mut log = open(&disk, false, None).unwrap();
    for offset in 0..END.0 as u8 {
        let mut builder = BatchBuilder::new();
        builder.push(offset.into(), None, Some(b"value"), &[]);
        let stamp =
            ProducerStamp { id: ProducerId(1), epoch: ProducerEpoch(0), sequence: Sequence(offset.into()) };
        let mut batch = builder.finish(CompressionType::None, Some(stamp)).unwrap().to_vec();
        batch[7] = offset;
        batch[12..16].copy_from_slice(&[0, 0, 0, offset / 3]);
        log.append(&[Batch::from_leader(batch.into()).unwrap()], NOW).unwrap();
    }
    log.close().unwrap();
    disk
}

/// Whatever a file other than the segment holds, the records stay readable.
fn open_with_file(disk: &SimDisk, name: &str, content: &[u8]) {
    disk.put(&Path::new(DIR).join(name), content);
    for clean in [true, false] {
        let reader = match open(&disk.copy(), clean, Some(END)) {
            // If one batch contradicts the checkpoint, either may be wrong.
            Err(LogError::Damaged { .. }) if name == storage::LEADER_EPOCH_CHECKPOINT => continue,
            opened => opened.unwrap().reader(),
        };
        for offset in 0..END.0 {
            assert_eq!(reader.verify(Offset(offset), 1).unwrap().next, Offset(offset + 1));
            assert_eq!(reader.lookup_time(WallMs(offset)).unwrap().unwrap().offset, Offset(offset));
        }
    }
}

fn segment(data: &[u8]) -> Option<()> {
    let disk = SimDisk::new();
    disk.put(&Path::new(DIR).join(SEGMENT), &with_batch_crcs(data));
    let log = open(&disk, false, None).expect("recovery cuts what is invalid");
    let verified = log.reader().verify(Offset::ZERO, usize::MAX).unwrap();
    assert_eq!((verified.next, verified.bytes), (log.end_offset(), log.size()));
    let _ = log.reader().max_timestamp();
    let before = (log.epochs().clone(), log.producers().entries().clone());
    let end = log.close().unwrap();
    let log = open(&disk, true, Some(end)).unwrap();
    assert_eq!(log.epochs(), &before.0);
    assert!(log.producers().entries().keys().eq(before.1.keys()));
    (end > Offset::ZERO).then_some(())
}

fn checkpoint(data: &[u8]) -> Option<()> {
    let (selector, content) = data.split_first()?;
    let name = FILES[usize::from(*selector) % FILES.len()];
    let (disk, path, text) = (closed_log(), Path::new(DIR).join(name), String::from_utf8_lossy(content));
    open_with_file(&disk, name, content);
    if let Ok(meta) = MetaProperties::from_text(&path, &text) {
        assert_eq!(MetaProperties::from_text(&path, &meta.to_text()).unwrap(), meta);
    }
    if let Ok(mark) = CleanShutdown::from_text(&path, &text) {
        assert_eq!(CleanShutdown::from_text(&path, &mark.to_text()).unwrap(), mark);
    }
    storage::dump::dump_file(&disk, &path, false).ok().map(drop)
}

fn checkpoint_seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (selector, name) in (0..).zip(FILES) {
        let own = closed_log().content(&Path::new(DIR).join(name)).unwrap_or_else(|_| b"0\n1\n3\n".to_vec());
        let contents = oracle("disk/clean", name).into_iter().chain([own]);
        seeds.extend(contents.map(|content| [vec![selector], content].concat()));
    }
    seeds
}

fn producer_snapshot(data: &[u8]) -> Option<()> {
    let _ = snapshot_from_bytes(data);
    let disk = closed_log();
    let snapshot = disk.content(&Path::new(DIR).join(SNAPSHOT)).unwrap();
    let crc = crc32c::crc32c(&[&snapshot, data.get(4..)?].concat());
    open_with_file(&disk, WINDOW, &[&crc.to_be_bytes(), &data[4..]].concat());

    let crc = crc32c::crc32c(data.get(6..)?);
    let snapshot = [&data[..2], &crc.to_be_bytes(), &data[6..]].concat();
    open_with_file(&disk, SNAPSHOT, &snapshot);
    let entries = snapshot_from_bytes(&snapshot).ok()?;
    assert_eq!(snapshot_from_bytes(&snapshot_to_bytes(&entries)).unwrap(), entries);
    Some(())
}
