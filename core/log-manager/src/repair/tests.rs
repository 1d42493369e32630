use minikafka_metadata::{PartitionState, Recovery};
use minikafka_model::{BrokerId, LeaderEpoch, Offset, PartitionEpoch};
use minikafka_replication::Severity;

use super::decision::Grounds;
use super::fate::Doubt;
use super::*;
use crate::metadata::Unelectable;
use crate::set_aside::tests::{lineage, set_aside};
use crate::set_aside::{Elections, Lineage, RepairCheckpoint};

const ME: BrokerId = BrokerId(1);
const OTHER: BrokerId = BrokerId(2);

/// The other broker leads, alone in the ISR.
fn partition(leader_epoch: i32, partition_epoch: i32) -> PartitionState {
    PartitionState {
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch: PartitionEpoch(partition_epoch),
        ..PartitionState::created(vec![ME, OTHER], vec![None, None], vec![OTHER])
    }
}

/// The old log has 100 records, of which 90 were committed. It is damaged at offset 40.
fn copying(progress: Progress) -> Copying {
    Copying { set_aside: vec![set_aside()], progress, ..Copying::default() }
}

fn behind() -> Copying {
    copying(Progress::Behind)
}

fn caught_up() -> Copying {
    copying(Progress::CaughtUp)
}

fn clean(copying: Copying) -> Copying {
    Copying { clean_until: Some(CleanUntil::of(&partition(2, 5))), ..copying }
}

fn with(mut copying: Copying, change: impl FnOnce(&mut RepairCheckpoint)) -> Copying {
    change(copying.set_aside[0].checkpoint.as_mut().unwrap());
    copying
}

fn without_checkpoint(mut copying: Copying) -> Copying {
    copying.set_aside[0].checkpoint = None;
    copying
}

/// A copy of the old log's records below `end`.
fn prefix(end: i64) -> Lineage {
    lineage(0, end, &[(1, 0)])
}

/// A copy of 120 records, which are those of another epoch from `offset` on.
fn diverged(epoch: i32, offset: i64) -> Lineage {
    lineage(0, 120, &[(1, 0), (epoch, offset)])
}

fn takeover(copying: &Copying, copy: Lineage, context: Context) -> Takeover {
    match decide(State::Elected { copying, copy }, context) {
        Step::Lead(takeover) => takeover,
        other => panic!("an elected replica must lead: {other:?}"),
    }
}

#[test]
fn only_an_unelectable_replica_gives_up_its_log() {
    use Severity::{Outdated, ReadOnly, Restored, Shortened};
    let damage = || "bad CRC".to_owned();
    let proof = Unelectable::of(ME, &partition(2, 5), None).unwrap();
    let alone = |severity| State::Irreplaceable { damage: damage(), severity, has_most_complete_log: false };
    let best = |severity| State::Irreplaceable { damage: damage(), severity, has_most_complete_log: true };
    let out =
        |severity| State::Unelectable { damage: damage(), severity, has_unverified_records: false, proof };
    let unverified =
        |severity| State::Unelectable { damage: damage(), severity, has_unverified_records: true, proof };
    let usual = Context::default();
    let in_isr = Context { in_isr: true, ..usual };
    let unclean = Context { unclean_elections: true, ..usual };
    for (state, context, expected) in [
        (State::Unopened { has_successor: true }, in_isr, Step::LeaveIsr),
        (State::Unopened { has_successor: true }, usual, Step::AwaitResources),
        (State::Unopened { has_successor: false }, in_isr, Step::AwaitResources),
        (alone(Some(Shortened)), unclean, Step::AwaitFollowers),
        (alone(Some(Outdated)), unclean, Step::AwaitFollowers),
        (best(Some(Shortened)), usual, Step::AcceptLogEnd(Ending::NoReplicaHasMore)),
        (best(Some(Outdated)), usual, Step::AcceptLogEnd(Ending::NoReplicaHasMore)),
        (best(Some(Restored)), usual, Step::AwaitSuccessor { damage: damage() }),
        (alone(Some(Restored)), unclean, Step::AcceptLogEnd(Ending::UncleanElectionsAllowed)),
        (best(Some(ReadOnly)), unclean, Step::AwaitSuccessor { damage: damage() }),
        (alone(None), unclean, Step::AwaitSuccessor { damage: damage() }),
        (State::Replaceable { damage: damage() }, in_isr, Step::Resign { damage: damage() }),
        (out(Some(Shortened)), usual, Step::AcceptLogEnd(Ending::FollowsMoreCompleteReplica)),
        (out(Some(Outdated)), usual, Step::AcceptLogEnd(Ending::FollowsMoreCompleteReplica)),
        (unverified(Some(Shortened)), usual, Step::SetAside { damage: damage(), proof }),
        (out(Some(Restored)), usual, Step::SetAside { damage: damage(), proof }),
        (out(None), usual, Step::SetAside { damage: damage(), proof }),
        (State::CaughtUp, in_isr, Step::Finish),
    ] {
        let case = format!("{state:?}, {context:?}");
        assert_eq!(decide(state, context), expected, "{case}");
    }
}

#[test]
fn a_follower_salvages_only_what_its_leader_cannot_read() {
    let usual = Context::default();
    for (case, copying, copy, context, expected) in [
        ("committed", behind(), prefix(50), usual, Some(Amount::Below(Offset(90)))),
        ("uncommitted", behind(), prefix(90), usual, Some(Amount::OneBatch)),
        ("compacted", behind(), prefix(50), Context { compacted: true, ..usual }, Some(Amount::OneBatch)),
        ("in the ISR", behind(), prefix(50), Context { in_isr: true, ..usual }, None),
        ("lost metadata", behind(), prefix(50), Context { origin: Origin::LostMetadata, ..usual }, None),
        ("nothing left", behind(), prefix(100), usual, None),
        ("diverged", behind(), lineage(0, 50, &[(1, 0), (3, 45)]), usual, None),
        ("of an unknown topic", without_checkpoint(behind()), prefix(50), usual, None),
    ] {
        let step = |leader_cannot_read| {
            decide(State::Copying { copying: &copying, copy: copy.clone(), leader_cannot_read }, context)
        };
        let salvage = expected.map(|amount| Salvage { from: set_aside().path, amount });
        assert_eq!(step(true), Step::Follow { log_start: copy.start, salvage }, "{case}");
        assert_eq!(step(false), Step::Follow { log_start: copy.start, salvage: None }, "{case}");
    }
}

#[test]
fn an_elected_replica_leads_with_its_most_complete_log() {
    let restored = || LeaderLog::Restored(set_aside().path);
    let completed =
        || LeaderLog::Completed(Salvage { from: set_aside().path, amount: Amount::Below(Offset(100)) });
    let mut two_logs = behind();
    two_logs.set_aside.push(set_aside());
    two_logs.set_aside[1].path = "shorter".into();
    two_logs.set_aside[1].lineage = prefix(60);
    for (case, copying, copy, expected) in [
        ("empty copy", behind(), Lineage::default(), restored()),
        ("two old logs", two_logs, prefix(10), restored()),
        ("at the damage", behind(), prefix(40), restored()),
        ("past the damage", behind(), prefix(41), completed()),
        ("copy of an older epoch", behind(), lineage(0, 50, &[(0, 0)]), restored()),
        ("copy of a newer epoch", behind(), lineage(0, 50, &[(1, 0), (3, 45)]), LeaderLog::Copy),
        ("tail may be committed", behind(), prefix(95), completed()),
        ("tail was not committed", caught_up(), prefix(95), LeaderLog::Copy),
        ("source had lost records", caught_up(), prefix(89), completed()),
        ("of an unknown topic", without_checkpoint(behind()), prefix(10), LeaderLog::Copy),
    ] {
        assert_eq!(takeover(&copying, copy, Context::default()).log, expected, "{case}");
    }
}

#[test]
fn writes_are_blocked_if_they_might_reuse_committed_offsets() {
    use Writes::{Allowed, Blocked};
    let usual = Context::default();
    let needed = Context { needed_to_commit: true, ..usual };
    let was_needed = || with(behind(), |checkpoint| checkpoint.needed_to_commit = true);
    for (copying, context, expected) in [
        (behind(), usual, Blocked),
        (copying(Progress::SyncFailed), usual, Blocked),
        (caught_up(), usual, Allowed(Grounds::CaughtUp)),
        (clean(behind()), usual, Allowed(Grounds::OnlyCleanElections)),
        (was_needed(), needed, Allowed(Grounds::NothingCommittedMeanwhile)),
        (was_needed(), usual, Blocked),
        (behind(), needed, Blocked),
        (without_checkpoint(behind()), needed, Blocked),
        (behind(), Context { unclean_elections: true, ..usual }, Allowed(Grounds::TopicAcceptsLoss)),
        (behind(), Context { origin: Origin::LostMetadata, ..usual }, Allowed(Grounds::OperatorAcceptedLoss)),
    ] {
        assert_eq!(takeover(&copying, prefix(50), context).writes, expected, "{copying:?}, {context:?}");
    }
}

#[test]
fn an_old_log_is_deleted_only_if_the_copy_has_all_its_committed_records() {
    use Fate::{Delete, DeleteIfLastBatchMatches, Keep};
    let late_source =
        || clean(with(caught_up(), |checkpoint| checkpoint.source_epoch = Some(LeaderEpoch(3))));
    let lost_tail = with(caught_up(), |checkpoint| checkpoint.high_watermark = Offset(110));
    for (copying, copy, expected) in [
        (caught_up(), prefix(100), Delete),
        (clean(caught_up()), prefix(100), Delete),
        (caught_up(), lineage(110, 120, &[(3, 110)]), Delete),
        (behind(), prefix(100), Keep(Doubt::CopyBehind)),
        (copying(Progress::SyncFailed), prefix(100), Keep(Doubt::CopyNotSynced)),
        (caught_up(), prefix(89), Keep(Doubt::CommittedRecordsMissing)),
        (clean(caught_up()), prefix(89), Keep(Doubt::CommittedRecordsMissing)),
        (caught_up(), diverged(3, 89), Keep(Doubt::CommittedRecordsDiffer)),
        (clean(caught_up()), diverged(3, 89), Keep(Doubt::CommittedRecordsDiffer)),
        (clean(caught_up()), prefix(90), Delete),
        (caught_up(), prefix(95), Keep(Doubt::ElectionDuringRepair)),
        (caught_up(), diverged(2, 95), Delete),
        (caught_up(), diverged(3, 95), Keep(Doubt::ElectionDuringRepair)),
        (clean(caught_up()), diverged(3, 95), Delete),
        (lost_tail, diverged(3, 100), Keep(Doubt::ElectionDuringRepair)),
        (late_source(), diverged(3, 95), Keep(Doubt::ElectionBeforeRepair)),
        (late_source(), diverged(3, 100), Delete),
    ] {
        let case = format!("{copying:?}, {copy:?}");
        let fate = |health, origin| fate(&copying.set_aside[0], &copying, &copy, health, origin);
        assert_eq!(fate(Health::Healthy, Origin::KnownMetadata), expected, "{case}");
        assert_eq!(fate(Health::Damaged, Origin::KnownMetadata), Keep(Doubt::CopyDamaged), "{case}");
        let unverified = if expected == Delete { DeleteIfLastBatchMatches } else { expected };
        assert_eq!(fate(Health::Healthy, Origin::LostMetadata), unverified, "{case}");
    }
}

#[test]
fn an_election_that_was_not_seen_may_have_been_unclean() {
    for (next, expected) in [
        (partition(2, 9), Elections::AllClean),
        (partition(3, 6), Elections::AllClean),
        (partition(3, 7), Elections::MaybeUnclean),
        (PartitionState { leader: None, ..partition(3, 6) }, Elections::MaybeUnclean),
        (PartitionState { recovery: Recovery::Recovering, ..partition(3, 6) }, Elections::MaybeUnclean),
    ] {
        let mut copying = clean(behind());
        copying.observe(&next);
        assert_eq!(copying.elections(), expected, "{next:?}");
        copying.observe(&partition(next.leader_epoch.0, 10));
        assert_eq!(copying.elections(), expected, "after {next:?}");
    }
}

#[test]
fn an_election_alone_does_not_prove_that_the_copy_has_caught_up() {
    for (isr, recovery, without_lag_in, expected) in [
        (vec![ME, OTHER], Recovery::Recovered, None, Progress::CaughtUp),
        (vec![ME], Recovery::Recovered, Some(LeaderEpoch(2)), Progress::CaughtUp),
        (vec![ME], Recovery::Recovered, Some(LeaderEpoch(1)), Progress::Behind),
        (vec![ME], Recovery::Recovered, None, Progress::Behind),
        (vec![ME], Recovery::Recovering, Some(LeaderEpoch(2)), Progress::Behind),
    ] {
        let elected = PartitionState { leader: Some(ME), isr, recovery, ..partition(3, 6) };
        let mut copying = behind();
        copying.elected(&elected, without_lag_in);
        assert_eq!(copying.progress, expected, "{elected:?}, {without_lag_in:?}");
    }
}
