//! Checks that every seeded bug changes at least one transcript, and the excerpts in the guide, which show
//! some of these bugs.

use std::fs;
use std::path::Path;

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
    "follower-removed.txt",
    "new-replica.txt",
    "straggler-returns.txt",
};

#[test]
fn every_seeded_bug_changes_a_transcript() {
    let mut missed = Vec::new();
    // The others need fetch sessions, disks or controllers, which transcripts lack. The simulator catches all.
    let in_replicas = [
        SeededBug::HighWatermarkOverCommittedIsr,
        SeededBug::HighWatermarkBelowMinIsr,
        SeededBug::JoinWithoutEpochStart,
        SeededBug::JoinWithoutBrokerEpoch,
        SeededBug::TruncateToHighWatermark,
        SeededBug::StaleAnswerApplied,
        SeededBug::FetchNotFenced,
        SeededBug::DivergingCounts,
        SeededBug::AckOnLeadershipLoss,
        SeededBug::AckOnAppend,
        SeededBug::ProgressKept,
        SeededBug::EpochNotAssigned,
        SeededBug::ReadAboveHighWatermark,
        SeededBug::SequenceNotChecked,
        SeededBug::EpochBumpResetsLeader,
        SeededBug::LeadershipContinuesOverGap,
        SeededBug::NewReplicaCreditedWithPast,
        SeededBug::StragglerShrinksBelowMinIsr,
        SeededBug::NeededStragglerStaysHeld,
    ];
    for bug in &in_replicas {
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

/// A block that starts with `text transcript=FILE [bug=NAME]` must be an excerpt of that transcript's output.
#[test]
fn the_guide_quotes_real_transcripts() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut excerpts = 0;
    for language in ["", "zh"] {
        let entries = fs::read_dir(root.join("../../docs/guide").join(language)).expect("the guide");
        for page in entries.map(|it| it.expect("an entry").path()).filter(|path| path.is_file()) {
            for block in fs::read_to_string(&page).expect("a page").split("```text transcript=").skip(1) {
                let (header, rest) = block.split_once('\n').expect("a block");
                let (file, bug) = header.split_once(" bug=").map_or((header, None), |(file, name)| {
                    let bug = SeededBug::ALL.iter().find(|bug| format!("{bug:?}") == name);
                    (file, Some(*bug.expect("a seeded bug")))
                });
                let script = fs::read_to_string(root.join("tests/data").join(file)).expect("a transcript");
                let excerpt = rest.split("\n```").next().unwrap_or(rest);
                let actual = world::run_with(&script, bug);
                assert!(is_excerpt(excerpt, &actual), "{}:\n{excerpt}\nis not in:\n{actual}", page.display());
                excerpts += 1;
            }
        }
    }
    assert!(excerpts > 0);
}

/// `...` stands for omitted lines, or for the rest of a line.
fn is_excerpt(excerpt: &str, output: &str) -> bool {
    let lines: Vec<&str> =
        output.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
    let equal = |(quoted, actual): (&str, &&str)| {
        quoted.strip_suffix(" ...").map_or(quoted == *actual, |start| actual.starts_with(start))
    };
    let mut rest = &lines[..];
    excerpt.split("\n...\n").all(|part| {
        let length = part.lines().count();
        let found =
            rest.windows(length).position(|window| part.lines().map(str::trim).zip(window).all(equal));
        found.inspect(|start| rest = &rest[start + length..]).is_some()
    })
}
