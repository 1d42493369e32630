//! The files of a controller.

use std::path::Path;
use std::sync::Arc;

use minikafka_metadata::{Image, Position, decode_records, decode_snapshot, encode_records, encode_snapshot};
use minikafka_model::{ClusterId, WallMs};
use minikafka_quorum::MetadataLog;
use minikafka_raft::{Payload, RaftLog};
use minikafka_storage::{Disk, SimDisk};

use super::Target;
use super::batches::with_batch_crcs;
use super::fixtures::controller_file;

/// A snapshot file. Its checksum and that of the image in it are corrected.
pub const METADATA_SNAPSHOT: Target = Target { check: snapshot, seeds: || vec![controller_file(SNAPSHOT)] };
/// A segment of the metadata log. Its CRCs are corrected.
pub const METADATA_LOG: Target = Target { check: log, seeds: || vec![controller_file(SEGMENT)] };

const IMAGE_MAGIC: &[u8] = b"mkimage\n";
const SEGMENT: &str = "__cluster_metadata-0/00000000000000000000.log";
const SNAPSHOT: &str = "__cluster_metadata-0/00000000000000000023-0000000001.checkpoint";

fn open(name: &str, content: &[u8]) -> Option<MetadataLog> {
    let (disk, dir) = (SimDisk::new(), Path::new("/data"));
    disk.put(&dir.join(name), content);
    MetadataLog::open(&(Arc::new(disk) as Arc<dyn Disk>), dir, WallMs(0)).ok()
}

fn with_trailing_crc(data: &[u8]) -> Option<Vec<u8>> {
    let (covered, _) = data.split_last_chunk::<4>()?;
    Some([covered, &crc32fast::hash(covered).to_be_bytes()].concat())
}

fn snapshot(data: &[u8]) -> Option<()> {
    let (covered, checksum) = data.split_last_chunk::<4>()?;
    let image_at = covered.windows(IMAGE_MAGIC.len()).position(|bytes| bytes == IMAGE_MAGIC).unwrap_or(0);
    let data = [&covered[..image_at], &with_trailing_crc(&covered[image_at..])?, checksum].concat();
    let log = open(SNAPSHOT, &with_trailing_crc(&data)?)?;
    let image = decode_snapshot(&log.snapshot_image()?.1).ok()?;
    let encoded = encode_snapshot(&image);
    assert_eq!(encode_snapshot(&decode_snapshot(&encoded).unwrap()), encoded);
    Some(())
}

fn log(data: &[u8]) -> Option<()> {
    let log = open(SEGMENT, &with_batch_crcs(data))?;
    let mut image = Image::empty(ClusterId("fuzz".to_owned()));
    for entry in log.entries(log.start(), usize::MAX).expect("a log that opens can be read") {
        assert_eq!(
            Payload::from_parts(entry.payload.kind(), entry.payload.content()).unwrap(),
            entry.payload
        );
        if let Payload::Command(bytes) = &entry.payload {
            let records = decode_records(bytes).ok()?;
            assert_eq!(decode_records(&encode_records(&records)).unwrap(), records);
            image.apply(Position { offset: entry.offset, term: entry.term }, &records).ok()?;
        }
    }
    image.position().map(drop)
}
