//! Crashes the metadata log at every disk operation.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use minikafka_controller::MetadataLog;
use minikafka_metadata::{Image, encode_snapshot};
use minikafka_model::{ClusterId, ControllerId, DirectoryId, MetadataOffset, Term, Uuid, WallMs};
use minikafka_raft::{Entry, Payload, RaftLog, VoterSet, VotersAt};
use minikafka_storage::{Disk, SimDisk, SimFault};

const NOW: WallMs = WallMs(1_700_000_000_000);
const DIR: &str = "/metadata";

fn log_with(disk: &SimDisk, entries: i64, term: i32) -> MetadataLog {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let mut log = MetadataLog::open(&disk, Path::new(DIR), NOW).expect("a new log");
    let entry = |at| Entry { offset: MetadataOffset(at), term: Term(term), payload: Payload::NoOp };
    log.append(&(0..entries).map(entry).collect::<Vec<_>>(), NOW).expect("written");
    log.sync().expect("durable");
    log
}

/// A voter with an uncommitted tail crashes while it installs a snapshot. If the snapshot survives, the tail
/// must not: it would be mistaken for entries of the snapshot's term and could win elections against voters
/// with committed entries.
#[test]
fn no_older_term_follows_a_snapshot_after_any_crash() {
    let mut leader = log_with(&SimDisk::new(), 100, 5);
    let directories = BTreeMap::from([(ControllerId(101), DirectoryId(Uuid(7)))]);
    let voters = VotersAt { offset: MetadataOffset(0), voters: VoterSet::new(directories) };
    let image = encode_snapshot(&Image::empty(ClusterId("c".to_owned())));
    leader.take_snapshot(MetadataOffset(100), Term(5), &voters, &image, NOW).expect("written");
    let info = leader.snapshot().expect("there is one");
    let bytes = leader.snapshot_chunk(info.end, 0, usize::MAX).expect("readable");

    let (mut died, mut with_snapshot) = (0, 0);
    for dies_at in 1.. {
        let disk = SimDisk::new();
        let mut log = log_with(&disk, 120, 3);
        disk.fail_op(dies_at, SimFault::Crash);
        let installed = log.install_snapshot(&info, bytes.clone(), NOW).is_ok();
        drop(log);
        disk.process_crash();
        let shared: Arc<dyn Disk> = Arc::new(disk);
        let log = MetadataLog::open(&shared, Path::new(DIR), NOW).expect("it opens after any crash");
        if log.snapshot().is_some() {
            with_snapshot += 1;
            assert_eq!((log.start(), log.end()), (info.end, info.end), "it died at operation {dies_at}");
        } else {
            assert_eq!((log.start().0, log.end().0), (0, 120), "it died at operation {dies_at}");
        }
        if installed {
            break;
        }
        died += 1;
    }
    assert!(died > with_snapshot && with_snapshot > 2, "both happened: {died}, {with_snapshot}");
}
