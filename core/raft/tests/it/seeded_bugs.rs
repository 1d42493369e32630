//! Disables each guard in turn and checks that a transcript changes or an invariant fails.

use std::path::Path;

use minikafka_raft::SeededBug;

use crate::world;

#[test]
fn without_a_guard_a_transcript_changes() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
    let mut transcripts: Vec<_> =
        std::fs::read_dir(&directory).expect("transcripts").map(|it| it.expect("one").path()).collect();
    transcripts.sort();
    let mut missed = Vec::new();
    for bug in SeededBug::ALL {
        let changed: Vec<_> = transcripts
            .iter()
            .filter(|path| {
                let transcript = std::fs::read_to_string(path).expect("a text");
                // A failed invariant also counts as caught.
                std::panic::catch_unwind(|| world::transcript::run(&transcript, Some(*bug)))
                    .map_or(true, |now| now != transcript)
            })
            .filter_map(|path| path.file_name())
            .collect();
        println!("{bug:?}: {changed:?}");
        if changed.is_empty() {
            missed.push(*bug);
        }
    }
    assert!(missed.is_empty(), "no transcript notices {missed:?}");
}
