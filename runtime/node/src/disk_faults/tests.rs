use std::sync::Arc;

use minikafka_storage::{Disk, File, OpenMode};

use super::*;
use crate::{DirLock, Faults, OsDisk};

const PAGE: usize = BLOCK as usize;

struct Node {
    directory: tempfile::TempDir,
    disk: Arc<dyn Disk>,
    faults: DiskFaults,
}

impl Node {
    fn new() -> Node {
        let directory = tempfile::tempdir().unwrap();
        let disk = Faults::new().disk(Arc::new(OsDisk::BY_PATH), &OsDisk::BY_PATH, directory.path(), true);
        Node { faults: DiskFaults::open(directory.path()).unwrap(), directory, disk }
    }

    fn restart(&mut self, enabled: bool) {
        self.disk =
            Faults::new().disk(Arc::new(OsDisk::BY_PATH), &OsDisk::BY_PATH, self.directory.path(), enabled);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn create(&self, name: &str, content: &[u8]) -> io::Result<Arc<dyn File>> {
        let file = self.disk.open(&self.path(name), OpenMode::Create)?;
        file.write_at(content, 0).map(|()| file)
    }

    fn create_durably(&self, name: &str, content: &[u8]) -> Arc<dyn File> {
        let file = self.create(name, content).unwrap();
        file.sync().unwrap();
        self.disk.sync_dir(self.path(name).parent().unwrap()).unwrap();
        file
    }

    fn read(&self, name: &str) -> Option<Vec<u8>> {
        fs::read(self.path(name)).ok()
    }
}

fn is_full<T>(result: io::Result<T>) -> bool {
    result.is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
}

#[test]
fn a_full_disk_refuses_growth_until_files_are_deleted_and_closed() {
    let mut node = Node::new();
    node.faults.set_capacity(Some(4 * BLOCK)).unwrap();
    node.restart(true);
    let old = node.create("old", &[1; 2 * PAGE]).unwrap();
    let new = node.create("new", b"x").unwrap();
    assert!(is_full(new.allocate(3 * BLOCK)));
    assert!(is_full(new.write_at(&[2; 2 * PAGE], 1)));
    assert_eq!(new.size().unwrap(), 2 * BLOCK, "the part that fits is written");
    assert!(is_full(node.create("empty", b"")) && is_full(node.disk.create_dir(&node.path("directory"))));
    assert_eq!(VolumeSpace::of(node.directory.path()).unwrap(), VolumeSpace { total: 4 * BLOCK, usable: 0 });
    new.write_at(b"overwritten", 0).unwrap();

    node.disk.remove_file(&node.path("old")).unwrap();
    assert!(is_full(new.write_at(b"x", 2 * BLOCK)));
    drop(old);
    new.allocate(4 * BLOCK).unwrap();
    assert!(is_full(node.create("empty", b"")));
    new.write_at(b"reserved", 3 * BLOCK).unwrap();
    new.set_len(1).unwrap();
    node.create("other", &[3; 3 * PAGE]).unwrap();
    node.faults.set_capacity(None).unwrap();
    node.create("large", &[4; 8 * PAGE]).unwrap();
}

#[test]
fn free_space_is_counted_from_what_the_node_holds() {
    let node = Node::new();
    let reserve = node.create("reserve", &[1; PAGE]).unwrap();
    // Invisible from outside, like a write in progress.
    let _open = node.create("removed", &[1; 4 * PAGE]).unwrap();
    node.disk.remove_file(&node.path("removed")).unwrap();
    node.faults.leave_free(BLOCK).unwrap();
    let file = node.create("file", b"x").unwrap();
    assert!(is_full(file.write_at(b"x", BLOCK)));
    reserve.set_len(0).unwrap();
    file.write_at(b"x", BLOCK).unwrap();
}

#[test]
fn both_roles_share_one_capacity() {
    let (directory, faults) = (tempfile::tempdir().unwrap(), Faults::new());
    let [broker, controller] =
        [(); 2].map(|()| faults.disk(Arc::new(OsDisk::BY_PATH), &OsDisk::BY_PATH, directory.path(), true));
    DiskFaults::open(directory.path()).unwrap().set_capacity(Some(BLOCK)).unwrap();
    let metadata = controller.open(&directory.path().join("metadata"), OpenMode::Create).unwrap();
    broker.open(&directory.path().join("records"), OpenMode::Create).unwrap().write_at(b"x", 0).unwrap();
    assert!(is_full(metadata.write_at(b"x", 0)));
}

#[test]
fn what_an_earlier_process_did_not_sync_is_lost() {
    let mut node = Node::new();
    node.create_durably("file", b"synced").write_at(b" first", 6).unwrap();
    node.restart(true);
    node.disk.open(&node.path("file"), OpenMode::ReadWrite).unwrap().write_at(b" second", 12).unwrap();
    let report = node.faults.lose_power(PowerLoss::All).unwrap();
    assert_eq!(report, PowerLossReport { files: 1, bytes: 13, names: 0 });
    assert_eq!(node.read("file").unwrap(), b"synced");
}

#[test]
fn a_sync_through_any_handle_covers_the_file() {
    let mut node = Node::new();
    node.create_durably("file", b"one").write_at(b" two", 3).unwrap();
    node.restart(true);
    node.disk.open(&node.path("file"), OpenMode::Read).unwrap().sync().unwrap();
    assert_eq!(node.faults.lose_power(PowerLoss::All).unwrap(), PowerLossReport::default());
}

#[test]
fn bytes_written_after_a_truncation_are_unsynced() {
    let node = Node::new();
    let file = node.create_durably("file", b"synced");
    file.set_len(4).unwrap();
    file.write_at(b"hronous", 4).unwrap();
    node.faults.lose_power(PowerLoss::All).unwrap();
    assert_eq!(node.read("file").unwrap(), b"sync");
}

#[test]
fn a_zeroed_page_leaves_later_pages() {
    let node = Node::new();
    node.create_durably("file", &[1; PAGE]).write_at(&[2; 3 * PAGE], BLOCK).unwrap();
    node.faults.lose_power(PowerLoss::ZeroedPage).unwrap();
    assert!(node.read("file").unwrap() == [[1; PAGE], [2; PAGE], [0; PAGE], [2; PAGE]].concat());
}

#[test]
fn unsynced_names_are_undone() {
    let node = Node::new();
    node.disk.create_dir(&node.path("log")).unwrap();
    node.create_durably("checkpoint", b"old");
    node.create_durably("removed", b"back");
    node.create_durably("log/segment", b"records");
    node.create("temporary", b"new").unwrap().sync().unwrap();
    node.disk.rename(&node.path("temporary"), &node.path("checkpoint")).unwrap();
    node.disk.remove_file(&node.path("removed")).unwrap();
    node.disk.rename(&node.path("log"), &node.path("aside")).unwrap();
    node.disk.create_dir(&node.path("log")).unwrap();
    node.create("log/segment", b"other").unwrap();
    node.faults.lose_power(PowerLoss::All).unwrap();
    let names = node.disk.list(node.directory.path()).unwrap().into_iter().map(|entry| entry.name);
    assert_eq!(names.collect::<Vec<_>>(), [".lock", "checkpoint", "log", "removed"]);
    let contents = ["checkpoint", "removed", "log/segment"].map(|name| node.read(name).unwrap());
    assert_eq!(contents, [&b"old"[..], b"back", b"records"]);
}

#[test]
fn no_power_loss_drops_what_was_synced() {
    for seed in 0..40 {
        let node = Node::new();
        node.create_durably("segment", &[1; 5000]).write_at(&[2; 9000], 5000).unwrap();
        node.create_durably("checkpoint", b"old");
        node.create("temporary", b"new").unwrap().sync().unwrap();
        node.disk.rename(&node.path("temporary"), &node.path("checkpoint")).unwrap();
        node.faults.lose_power(PowerLoss::Random { seed }).unwrap();
        assert!(node.read("segment").unwrap().starts_with(&[1; 5000]), "seed {seed}");
        assert!(matches!(&node.read("checkpoint").unwrap()[..], b"old" | b"new"), "seed {seed}");
    }
}

#[test]
fn spared_entries_keep_their_unsynced_changes() {
    let node = Node::new();
    node.disk.create_dir(&node.path("spared")).unwrap();
    node.create("spared/segment", b"records").unwrap();
    node.create("other", b"records").unwrap();
    node.faults.lose_power_except(PowerLoss::All, |name| name == "spared").unwrap();
    assert_eq!((node.read("spared/segment"), node.read("other")), (Some(b"records".to_vec()), None));
}

#[test]
fn a_running_node_cannot_lose_power() {
    let node = Node::new();
    let _lock = DirLock::take(node.directory.path()).unwrap();
    assert_eq!(node.faults.lose_power(PowerLoss::All).unwrap_err().kind(), io::ErrorKind::ResourceBusy);
}

#[test]
fn a_node_without_fault_injection_discards_the_faults() {
    let mut node = Node::new();
    node.faults.set_capacity(Some(0)).unwrap();
    node.restart(false);
    node.create("file", b"content").unwrap();
    assert!(DiskFaults::open(node.directory.path()).is_err());
}
