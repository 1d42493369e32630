//! What an unclean start cuts off, keeps and syncs.

use super::*;
use crate::OpenMode;

fn torn_files(disk: &SimDisk) -> Vec<Vec<u8>> {
    let files = disk.files().into_iter().filter(|(path, _)| path.extension().is_some_and(|it| it == "torn"));
    files.map(|(path, _)| disk.content(&path).unwrap()).collect()
}

/// Twenty unsynced batches in several segments, with zeros in place of the second one's header.
fn with_unwritten_page() -> (SimDisk, Vec<Bytes>) {
    let disk = new_disk();
    let (mut log, _) = open(&disk, unclean(0));
    fill(&mut log, 0, 20, 30);
    let batches = read_all(&log);
    let file = disk.open(&log.segments[0].path, OpenMode::ReadWrite).unwrap();
    file.write_at(&[0; 70], batches[0].len() as u64).unwrap();
    disk.process_crash();
    (disk, batches)
}

#[test]
fn batches_after_an_unwritten_page_are_cut_and_kept_whatever_the_high_watermark() {
    let (disk, batches) = with_unwritten_page();
    let (log, report) = open(&disk, Opening { high_watermark: Some(Offset(60)), ..unclean(0) });
    assert_eq!(log.end_offset(), Offset(3));
    assert!(report.torn.unwrap().to_string().contains("00000000000000000003.0.torn"));
    disk.power_loss(Unsynced::Lost);
    assert!(torn_files(&disk)[0].starts_with(&[0; 70]), "the copy is synced");

    let (disk, _) = with_unwritten_page();
    open(&disk, unclean(0));
    assert!(torn_files(&disk).concat().ends_with(&batches[2..].concat()));
}

#[test]
fn an_incomplete_last_batch_is_not_kept() {
    let disk = new_disk();
    let (mut log, _) = open(&disk, unclean(0));
    fill(&mut log, 0, 2, 30);
    disk.cut_file(&log.newest().path, log.size() - 1).unwrap();
    disk.process_crash();
    assert_eq!(open(&disk, unclean(0)).0.end_offset(), Offset(3));
    assert!(torn_files(&disk).is_empty());
}

#[test]
fn a_torn_log_opens_on_a_full_disk() {
    let (disk, _) = with_unwritten_page();
    disk.set_exhausted(Some(SimFault::NoSpace));
    assert_eq!(open(&disk, unclean(0)).0.end_offset(), Offset(3));
}

#[test]
fn a_recovered_tail_is_synced_if_flush_messages_requires_it() {
    for (flush_messages, survives) in [(Some(1), 3), (Some(4), 0), (None, 0)] {
        let disk = new_disk();
        fill(&mut open(&disk, unclean(0)).0, 0, 1, 30);
        disk.process_crash();
        open_with(&disk, LogConfig { flush_messages, ..small() }, unclean(0)).unwrap();
        disk.power_loss(Unsynced::Lost);
        assert_eq!(open(&disk, unclean(0)).0.end_offset(), Offset(survives), "{flush_messages:?}");
    }
}

#[test]
fn the_log_start_survives_a_crash_and_follows_a_truncation() {
    let disk = new_disk();
    let (mut log, _) = open(&disk, unclean(0));
    log.enable_start_file();
    fill(&mut log, 0, 4, 10);
    log.advance_start(Offset(7)).unwrap();
    disk.process_crash();

    let (mut log, _) = open(&disk, unclean(0));
    assert_eq!(log.start_offset(), Offset(7));
    log.enable_start_file();
    let _ = log.truncate_fully_at(Offset(3), now()).unwrap();
    fill(&mut log, 1, 4, 10);
    disk.process_crash();
    let (log, _) = open(&disk, Opening { start_offset: Some(Offset(7)), ..unclean(0) });
    assert_eq!(log.start_offset(), Offset(3), "the checkpoint is stale");
}

#[test]
fn moved_files_replace_none_and_outlast_a_power_loss() {
    let disk = new_disk();
    let old = Path::new("/data/old");
    for (dir, content) in [(old, b"old"), (Path::new(DIR), b"new")] {
        disk.create_dir(dir).unwrap();
        for name in ["7.0.torn", "7.1.torn", "7.0.unconfirmed.torn", "7.log"] {
            disk.put(&dir.join(name), content);
        }
    }
    disk.sync_dir(Path::new("/data")).unwrap();

    move_torn_files(&disk, old, Path::new(DIR)).unwrap();
    disk.remove_dir(old).unwrap();
    disk.power_loss(Unsynced::Lost);
    for name in ["7.0.torn", "7.1.torn", "7.0.unconfirmed.torn", "7.log"] {
        assert_eq!(disk.content(&Path::new(DIR).join(name)).unwrap(), b"new");
    }
    for name in ["7.2.torn", "7.3.torn", "7.1.unconfirmed.torn"] {
        assert_eq!(disk.content(&Path::new(DIR).join(name)).unwrap(), b"old");
    }
}
