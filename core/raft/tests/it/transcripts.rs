//! Replays the scenarios in `tests/data/*.txt` and compares the output line by line. `UPDATE_STORIES=1`
//! rewrites the files; review the diff before committing it.

#![allow(clippy::disallowed_methods, reason = "the transcripts are read from the disk")]

use std::path::Path;

use crate::world;

#[test]
fn every_transcript_matches() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
    let mut transcripts: Vec<_> =
        std::fs::read_dir(&directory).expect("transcripts").map(|it| it.expect("one").path()).collect();
    transcripts.sort();
    assert!(transcripts.len() >= 9, "transcripts are missing: {transcripts:?}");
    let mut changed = Vec::new();
    for path in transcripts {
        let transcript = std::fs::read_to_string(&path).expect("a text");
        let now = world::transcript::run(&transcript, None);
        if now == transcript {
            continue;
        }
        if std::env::var_os("UPDATE_STORIES").is_some() {
            std::fs::write(&path, &now).expect("written");
        } else {
            let first = transcript.lines().zip(now.lines()).find(|(a, b)| a != b);
            changed.push(format!("{}: {first:?}", path.display()));
        }
    }
    assert!(changed.is_empty(), "transcripts go another way: {changed:#?}");
}
