//! Record batches, as a broker validates them and a consumer reads them.

use bytes::Bytes;
use minikafka_model::batch::{
    Batch, BatchBuilder, BatchHeader, CheckRules, Compression, CompressionType, PREFIX_BYTES, Record,
    Records, crc_of, split_batches,
};
use minikafka_model::{LeaderEpoch, Offset, WallMs};

use super::Target;
use super::fixtures::oracle;

/// One batch. Its length and CRC are corrected.
pub const RECORD_BATCH: Target = Target { check, seeds };

/// Corrects the CRC of every batch, so that mutations reach the code behind the check.
pub(super) fn with_batch_crcs(data: &[u8]) -> Vec<u8> {
    let (mut data, mut at) = (data.to_vec(), 0);
    while let Ok(header) = BatchHeader::parse(&data[at..]) {
        let crc = crc_of(&data[at..at + header.size]);
        data[at + 17..at + 21].copy_from_slice(&crc.to_be_bytes());
        at += header.size;
    }
    data
}

fn records(batch: &Bytes) -> Option<Vec<Record>> {
    Records::of(batch).ok()?.collect::<Result<_, _>>().ok()
}

fn check(data: &[u8]) -> Option<()> {
    let _ = Batch::from_client(Bytes::copy_from_slice(data));
    let mut data = data.to_vec();
    let length = data.len().checked_sub(PREFIX_BYTES)? as u32;
    data[8..12].copy_from_slice(&length.to_be_bytes());
    let bytes = Bytes::from(with_batch_crcs(&data));
    let sent = records(&bytes);
    let content =
        |records: &[Record]| Vec::from_iter(records.iter().cloned().map(|it| (it.key, it.value, it.headers)));

    for compression in [None, Some(Compression { codec: CompressionType::Snappy, level: None })] {
        let rules = CheckRules { compression, ..CheckRules::default() };
        let checked = Batch::from_client(bytes.clone()).ok()?.check(&rules, WallMs(1 << 41)).ok()?;
        let stored = checked.assign(Offset(7), LeaderEpoch(1), None).into_bytes();
        let header =
            *Batch::from_leader(stored.clone()).expect("a follower takes what a leader stores").header();
        let served = records(&stored).expect("a consumer can read what a leader stores");
        assert!(served.iter().map(|record| record.offset.0).eq(7..header.next_offset().0));
        if let Some(sent) = &sent {
            assert_eq!(content(&served), content(sent));
        }
        let mut builder = BatchBuilder::new();
        served.iter().for_each(|it| builder.push(0, it.key.as_deref(), it.value.as_deref(), &it.headers));
        let rebuilt = records(&builder.finish(CompressionType::None, None).unwrap()).unwrap();
        assert_eq!(content(&rebuilt), content(&served));
    }
    Some(())
}

fn seeds() -> Vec<Vec<u8>> {
    let segments = oracle("disk/clean/golden-0", ".log").into_iter();
    let batches = segments.flat_map(|segment| split_batches(segment.into()).map(Result::unwrap));
    // A client sends base offset 0.
    batches.map(|batch| [&[0; 8], &batch[8..]].concat()).collect()
}
