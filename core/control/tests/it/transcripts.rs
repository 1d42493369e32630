//! Runs the commands in `tests/data/*.txt` and compares the output with the indented lines.

use crate::world;

macro_rules! transcripts {
    ($($name:ident: $file:literal,)*) => { $(
        #[test]
        fn $name() {
            let lines = include_str!(concat!("../data/", $file));
            let actual = world::run(lines);
            assert!(lines == actual, "{} does not match. Actual transcript:\n{actual}", $file);
        }
    )* };
}

transcripts! {
    registration: "registration.txt",
    heartbeats: "heartbeats.txt",
    fencing: "fencing.txt",
    fast_failover: "fast-failover.txt",
    controlled_shutdown: "controlled-shutdown.txt",
    alter_partition: "alter-partition.txt",
    topics: "topics.txt",
    placement: "placement.txt",
    elections: "elections.txt",
    elr: "elr.txt",
    elr_examples: "elr-examples.txt",
    elr_leaderless: "elr-leaderless.txt",
    reassignment: "reassignment.txt",
    configs: "configs.txt",
    producer_ids: "producer-ids.txt",
    full_disks: "full-disks.txt",
    hung_disks: "hung-disks.txt",
    log_dirs: "log-dirs.txt",
    resignation: "resignation.txt",
}
