//! Checks that every seeded bug changes at least one transcript.

use minikafka_control::SeededBug;

use crate::world;

macro_rules! stories {
    ($($file:literal,)*) => { [$(($file, include_str!(concat!("../data/", $file))),)*] };
}

const STORIES: &[(&str, &str)] = &stories! {
    "registration.txt",
    "heartbeats.txt",
    "fencing.txt",
    "controlled-shutdown.txt",
    "alter-partition.txt",
    "topics.txt",
    "elections.txt",
    "elr.txt",
    "elr-examples.txt",
    "elr-leaderless.txt",
    "reassignment.txt",
    "configs.txt",
    "producer-ids.txt",
    "log-dirs.txt",
    "resignation.txt",
};

#[test]
fn every_seeded_bug_changes_a_transcript() {
    let mut missed = Vec::new();
    for bug in SeededBug::ALL {
        let changed: Vec<&str> = STORIES
            .iter()
            .filter(|(_, lines)| {
                // An invariant violation also counts as detection.
                std::panic::catch_unwind(|| world::run_with(lines, *bug)).map_or(true, |now| now != *lines)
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
