//! Decides whether an old log is deleted or kept at the end of a repair.
//!
//! A damaged replica has set its *old* log aside, and fetched a new *copy* from the leader, its *source*. The
//! old log is kept if there is any doubt that the copy has all its committed records.

use minikafka_model::{LeaderEpoch, Offset};

use super::copying::{Copying, Progress};
use super::decision::Origin;
use crate::set_aside::{Elections, Lineage, SetAside};

/// Whether damage was found in the copy too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Health {
    Healthy,
    Damaged,
}

/// What becomes of an old log at the end of a repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Delete,
    /// The log is deleted only if the copy has its last batch byte for byte. Comparing leader epochs is not
    /// enough, because controllers that have lost metadata may have issued an epoch twice.
    DeleteIfLastBatchMatches,
    /// The log is renamed to `*-stray`, which only the operator removes.
    Keep(Doubt),
}

/// Why an old log may hold the last copy of a committed record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Doubt {
    CopyDamaged,
    CopyBehind,
    CopyNotSynced,
    CommittedRecordsMissing,
    CommittedRecordsDiffer,
    ElectionBeforeRepair,
    ElectionDuringRepair,
}

/// Decides the fate of `old`. It is deleted only if the copy is known to hold all its committed records.
pub(crate) fn fate(
    old: &SetAside,
    copying: &Copying,
    copy: &Lineage,
    health: Health,
    origin: Origin,
) -> Fate {
    if health == Health::Damaged {
        return Fate::Keep(Doubt::CopyDamaged);
    }

    let doubt = match copying.progress {
        Progress::Behind => Some(Doubt::CopyBehind),
        Progress::SyncFailed => Some(Doubt::CopyNotSynced),
        Progress::CaughtUp => {
            doubt_below_high_watermark(old, copy).or_else(|| doubt_about_tail(old, copy, copying.elections()))
        }
    };
    match (doubt, origin) {
        (Some(doubt), _) => Fate::Keep(doubt),
        (None, Origin::LostMetadata) => Fate::DeleteIfLastBatchMatches,
        (None, Origin::KnownMetadata) => Fate::Delete,
    }
}

/// Checks that the copy has the old log's records below its high watermark. Having caught up does not prove
/// that, because the leader itself may have lost records.
fn doubt_below_high_watermark(old: &SetAside, copy: &Lineage) -> Option<Doubt> {
    if copy.end < old.high_watermark() {
        Some(Doubt::CommittedRecordsMissing)
    } else if !copy.contains(&old.lineage, old.committed_end()) {
        Some(Doubt::CommittedRecordsDiffer)
    } else {
        None
    }
}

/// Checks the *tail*: the old log's records above its high watermark. That watermark is only a lower bound of
/// what was committed, so trusting it loses data:
///
/// 1. Record `x` is committed on brokers 1 and 2. Follower 1 has not learned that yet.
/// 2. Broker 2 loses its disk, and broker 3 wins an unclean election without `x`.
/// 3. Broker 1 is repaired from broker 3, and deletes the last copy of `x`.
///
/// A cleanly elected leader has every committed record. So a tail that the copy lacks was uncommitted,
/// provided that only clean elections led to the leader that the copy was made from. This is checked for two
/// periods:
///
/// - Before the repair, the source must have led the epoch of the old log's last record, or the next. An
///   election in between may have been unclean, and nothing shows that once the leader has recovered.
/// - During the repair, either all elections were seen to be clean, or the copy has a record of the source's
///   epoch, which proves that it continues the source's log.
fn doubt_about_tail(old: &SetAside, copy: &Lineage, elections: Elections) -> Option<Doubt> {
    let end = old.lineage.end;
    let copy_has_tail = copy.contains(&old.lineage, end);
    // `source_epoch` is `None` if the source's own election may have been unclean.
    let source_epoch = old.checkpoint.and_then(|checkpoint| checkpoint.source_epoch);
    let next_epoch = old.lineage.epoch_before(end).map(LeaderEpoch::next);
    let source_led_next = source_epoch.is_some() && source_epoch <= next_epoch;
    if !copy_has_tail && !source_led_next {
        return Some(Doubt::ElectionBeforeRepair);
    }

    let continues_source =
        copy.epochs.entries().iter().any(|entry| Some(entry.epoch) == source_epoch && entry.start < copy.end);
    // If the copy has the entire old log, the elections do not matter. But an old log that ends at 0 or below
    // its high watermark may have records that could not be read, and so could not be compared.
    let has_every_record = copy_has_tail && end > Offset::ZERO && end >= old.high_watermark();
    if elections == Elections::MaybeUnclean && !continues_source && !has_every_record {
        return Some(Doubt::ElectionDuringRepair);
    }
    None
}
