//! Checks that every seeded bug changes at least one transcript.

use minikafka_replication::SeededBug;

use crate::world;

macro_rules! transcripts {
    ($($file:literal,)*) => { [$(($file, include_str!(concat!("../data/", $file))),)*] };
}

const TRANSCRIPTS: &[(&str, &str)] = &transcripts! {
    "one-write.txt",
    "min-isr.txt",
    "isr-changes.txt",
    "kafka-7395-fencing.txt",
    "kip-101-no-truncation-to-high-watermark.txt",
    "kip-279-foreign-suffix.txt",
    "kafka-7415-empty-epoch.txt",
    "kafka-7128-epoch-start.txt",
    "kafka-7164-same-leader-new-epoch.txt",
    "kafka-18991-late-response.txt",
    "kafka-13141-diverging-does-not-count.txt",
    "kip-903-wiped-follower.txt",
    "kafka-15583-high-watermark-frozen.txt",
    "idempotence.txt",
    "consumers.txt",
    "split-brain.txt",
};

#[test]
fn every_seeded_bug_changes_a_transcript() {
    let mut missed = Vec::new();
    for bug in SeededBug::ALL {
        let changed: Vec<&str> = TRANSCRIPTS
            .iter()
            .filter(|(_, transcript)| {
                // An invariant violation also counts as detection.
                std::panic::catch_unwind(|| world::run_with(transcript, Some(*bug)))
                    .map_or(true, |actual| actual != *transcript)
            })
            .map(|(file, _)| *file)
            .collect();
        println!("{bug:?}: {changed:?}");
        if changed.is_empty() {
            missed.push(*bug);
        }
    }
    assert!(missed.is_empty(), "no transcript notices {missed:?}");
}
