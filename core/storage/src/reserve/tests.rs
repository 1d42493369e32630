//! A reserve on a disk in memory.

use super::*;
use crate::{FileWrite, SimDisk, SimFault};

const BYTES: u64 = 3200;

struct Fixture {
    sim: SimDisk,
    reserve: Arc<Reserve>,
    segment: Arc<dyn File>,
    now: Mono,
}

impl Fixture {
    fn new() -> Fixture {
        let sim = SimDisk::new();
        sim.create_dir(Path::new("/data")).unwrap();
        let reserve = Reserve::for_logs(Arc::new(sim.clone()), Path::new("/data"), BYTES);
        assert!(reserve.restore());
        let segment = reserve.disk().open(Path::new("/data/0.log"), OpenMode::Create).unwrap();
        Fixture { sim, reserve, segment, now: Mono(0) }
    }

    fn leave(&self, free: u64) {
        self.sim.set_capacity(Some(self.sim.used() + free));
    }

    fn append(&self, bytes: usize) -> bool {
        let size = self.segment.size().unwrap();
        self.segment
            .write_at(&vec![1; bytes], size)
            .inspect_err(|_| self.segment.set_len(size).unwrap())
            .is_ok()
    }

    fn write(&self, name: &str, bytes: usize) -> bool {
        FileWrite { path: Path::new("/data").join(name), bytes: vec![1; bytes] }
            .run(&*self.reserve.disk())
            .is_ok()
    }

    fn held(&self) -> u64 {
        self.sim.content(&Path::new("/data").join(LOG_RESERVE_FILE)).unwrap().len() as u64
    }

    fn check(&mut self, times: usize) -> Option<Shortage> {
        for _ in 0..times {
            self.now = self.now.after(Duration::from_millis(250));
            self.reserve.check(self.now);
        }
        self.reserve.shortage()
    }
}

#[test]
fn checkpoints_are_written_although_another_program_takes_every_free_byte() {
    let it = Fixture::new();
    for _ in 0..10 {
        it.leave(0);
        assert!(it.write("replication-offset-checkpoint", 80));
    }
    assert!(it.held() >= BYTES / 2);
}

#[test]
fn nothing_else_takes_released_space() {
    let it = Fixture::new();
    assert!(it.write("replication-offset-checkpoint", 500));
    it.leave(0);
    assert!(it.write("replication-offset-checkpoint", 1000));
    assert!(!it.append(1) && !it.write("0.snapshot", 1) && it.segment.allocate(1).is_err());
    assert_eq!(it.held(), BYTES - 500, "the old checkpoint's space went back to the reserve");
}

#[test]
fn appends_resume_after_the_reserve_is_restored_and_a_delay() {
    let mut it = Fixture::new();
    it.leave(50);
    assert!(!it.append(100) && it.write("leader-epoch-checkpoint", 200));
    it.leave(BYTES / 4);
    assert_eq!((it.check(8), it.held()), (Some(Shortage::Space), BYTES));
    assert!(!it.append(1), "too little is free");
    it.leave(10 * BYTES);
    it.check(1);
    assert!(!it.append(1), "a controller may need the space first");
    assert_eq!(it.check(2), None);
    assert!(it.append(100));
}

#[test]
fn a_shortage_lasts_until_the_failed_append_fits() {
    let mut it = Fixture::new();
    it.leave(2 * BYTES);
    assert!(!it.append(3 * BYTES as usize) && it.append(1));
    assert_eq!(it.check(40), Some(Shortage::Space));
    it.leave(4 * BYTES);
    assert_eq!((it.check(1), it.held()), (None, BYTES));
}

#[test]
fn an_idle_disk_is_found_to_be_full() {
    let mut it = Fixture::new();
    assert_eq!(it.check(1), None);
    it.leave(100);
    assert_eq!(it.check(4), Some(Shortage::Space));
    assert!(it.append(50), "what fits is still accepted");
}

#[test]
fn a_lack_of_descriptors_counts_only_once_it_prevents_an_append() {
    let mut it = Fixture::new();
    it.sim.set_exhausted(Some(SimFault::NoDescriptors));
    assert!(!it.write("replication-offset-checkpoint", 1));
    assert_eq!(it.check(8), None);
    it.reserve.disk().open(Path::new("/data/1.log"), OpenMode::Create).unwrap_err();
    assert_eq!(it.check(8), Some(Shortage::Descriptors));
    it.sim.set_exhausted(None);
    assert_eq!(it.check(1), None);
}

#[test]
fn the_size_follows_the_extra_bytes() {
    let mut it = Fixture::new();
    for (extra, size) in [(BYTES - 1, BYTES), (2 * BYTES, 3 * BYTES), (0, BYTES)] {
        it.reserve.set_extra_bytes(extra);
        assert_eq!((it.check(1), it.held()), (None, size));
    }
}

#[test]
fn a_loan_is_for_the_compacted_copy_and_leaves_space_for_checkpoints() {
    let it = Fixture::new();
    let write = |name: &str, bytes: u64| {
        let file = it.reserve.disk().open(&Path::new("/data").join(name), OpenMode::Create);
        file.and_then(|file| file.write_at(&vec![1; bytes as usize], 0)).is_ok()
    };
    it.leave(0);
    assert!(!it.reserve.lend(Path::new("/other"), || write("cleaned.tmp", 100)));
    it.reserve.lend(Path::new("/data"), || {
        assert!(!write("0.index", 100) && !it.append(100));
        assert!(write("0.txnindex", 100) && write("cleaned.tmp", BYTES / 2));
        assert!(!write("cleaned.tmp", BYTES));
    });
    assert_eq!(it.held(), BYTES / 4);
}
