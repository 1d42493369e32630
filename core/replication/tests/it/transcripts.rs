//! Runs the commands in `tests/data/*.txt` and compares the output with the indented lines. Files named after
//! a KAFKA issue or a KIP reproduce bugs that Kafka once had.

use crate::world;

macro_rules! transcripts {
    ($($name:ident: $file:literal,)*) => { $(
        #[test]
        fn $name() {
            let transcript = include_str!(concat!("../data/", $file));
            let actual = world::run(transcript);
            assert!(transcript == actual, "{} does not match. Actual transcript:\n{actual}", $file);
        }
    )* };
}

transcripts! {
    one_write: "one-write.txt",
    min_isr: "min-isr.txt",
    required_isr: "required-isr.txt",
    isr_changes: "isr-changes.txt",
    fencing: "kafka-7395-fencing.txt",
    kip_101_restart: "kip-101-no-truncation-to-high-watermark.txt",
    kip_279_foreign_suffix: "kip-279-foreign-suffix.txt",
    kafka_7415_empty_epoch: "kafka-7415-empty-epoch.txt",
    kafka_7128_epoch_start: "kafka-7128-epoch-start.txt",
    kafka_7164_same_leader: "kafka-7164-same-leader-new-epoch.txt",
    kafka_18991_late_response: "kafka-18991-late-response.txt",
    kafka_14704_high_watermark: "kafka-14704-high-watermark-after-truncation.txt",
    kafka_13141_diverging: "kafka-13141-diverging-does-not-count.txt",
    kafka_13091_shrink: "kafka-13091-shrink-completes-writes.txt",
    kafka_14010_retry: "kafka-14010-isr-change-tried-again.txt",
    moved_between_streams: "moved-between-streams.txt",
    idle_follower_joins: "idle-follower-joins.txt",
    kip_497_maximal_isr: "kip-497-maximal-isr.txt",
    kip_841_fenced: "kip-841-fenced-follower.txt",
    kip_903_wiped: "kip-903-wiped-follower.txt",
    kafka_15583_min_isr: "kafka-15583-high-watermark-frozen.txt",
    kip_207_latest: "kip-207-latest-offset.txt",
    kafka_7414_out_of_range: "kafka-7414-out-of-range.txt",
    kafka_10778_offline: "kafka-10778-offline.txt",
    kafka_7152_idle: "kafka-7152-idle.txt",
    kafka_18723_newer_epoch: "kafka-18723-newer-epoch.txt",
    kafka_13837_not_assigned: "kafka-13837-not-assigned.txt",
    idempotence: "idempotence.txt",
    full_followers: "full-followers.txt",
    follower_removed: "follower-removed.txt",
    new_replica: "new-replica.txt",
    held_epochs: "held-epochs.txt",
    log_start: "kafka-5634-log-start.txt",
    consumers: "consumers.txt",
    replica_selector: "replica-selector.txt",
    group_commit: "group-commit.txt",
    split_brain: "split-brain.txt",
    straggler: "straggler.txt",
    straggler_returns: "straggler-returns.txt",
    no_straggler: "no-straggler.txt",
    older_copy: "older-copy.txt",
}

#[test]
fn an_unclean_election_empties_a_compacted_log_only_if_a_superseding_record_is_lost() {
    // Broker 1 compacts, broker 3 copies the result, and broker 2 is elected with two or three records.
    for (early, late, kept) in [("fetch 2", "", 0), ("", "fetch 2", 3)] {
        let script = format!(
            "min-isr 1; eligible 2 no; lead 1 epoch=1 isr=1; produce 1 a.1; produce 1 b.1; {early};
             produce 1 a.2; {late}; restart 1 epoch=500; lead 1 epoch=2 isr=1; compact 1; fetch 3;
             produce 1 c.1; fetch 3; fetch 3; lead 2 epoch=3 isr=2; produce 2 d.1; fetch 1; fetch 3"
        );
        let output = world::run(&script.split(';').map(str::trim).collect::<Vec<_>>().join("\n"));
        for broker in [1, 3] {
            assert!(output.contains(&format!("{broker}: Truncating to offset {kept} from 4")), "{output}");
        }
    }
}

#[test]
fn the_leader_notices_that_a_follower_has_started_its_copy_again() {
    let script = "min-isr 1; eligible 2 no; lead 1 epoch=1 isr=1; produce 1 a.1; fetch 2; produce 1 b.1;
                  produce 1 b.2; compact 1; older-copy 2; fetch 2; progress 1; send-fetch 2; progress 1";
    let output = world::run(&script.split(';').map(str::trim).collect::<Vec<_>>().join("\n"));
    let (_, after) = output.split_once("because compaction may have removed").expect(&output);
    let reports =
        Vec::from_iter(after.lines().filter_map(|line| line.trim().strip_prefix("2 has acknowledged ")));
    assert_eq!(reports, ["Some(1)", "Some(0)"], "{output}");
}
