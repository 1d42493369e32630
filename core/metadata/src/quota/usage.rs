//! Tracks the quota usage of all clients in bounded memory. Clients choose their own ids, so there can be any
//! number of them. A *group* is the set of clients that share one quota (`Quota::group`).

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::Mono;

use super::entity::QuotaEntity;
use super::table::{Quota, QuotaType, QuotaValue};

/// The longest throttle time that a response can state, in seconds.
pub(super) const MAX_THROTTLE_SECONDS: f64 = i32::MAX as f64 / 1000.0;
/// How often a full table is searched for unused entries.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Converts seconds to a throttle time, rounded down to milliseconds. A negative time becomes zero.
pub(super) fn throttle_time(seconds: f64) -> Duration {
    Duration::from_millis((seconds.min(MAX_THROTTLE_SECONDS) * 1000.0) as u64)
}

/// What the clients that share a quota have used of it.
pub(super) trait Usage {
    /// The memory budget for the entries of one quota type.
    const TABLE_BYTES: usize;
    /// The memory of an entry, without the names.
    const ENTRY_BYTES: usize;

    /// The quota against which the usage was counted.
    fn rate(&self) -> QuotaValue;

    /// Forgets the usage that no longer counts at `now`.
    fn advance(&mut self, now: Mono);

    /// Whether the entry holds no usage, so that it may be dropped.
    fn is_unused(&self) -> bool;
}

/// One entry for each group of clients and quota type.
///
/// Unused entries are dropped when the table is full. If all entries are in use, further clients that fall
/// under a default quota share a single entry. An entity with a quota of its own always gets an entry, even
/// in a full table. That is safe because only an administrator can add such entities, and the metadata's size
/// is limited.
#[derive(Debug)]
pub(super) struct UsageTable<U>([Groups<U>; QuotaType::ALL.len()]);

/// The usage of one quota type, by the group of clients that shares the quota.
#[derive(Debug)]
struct Groups<U> {
    entries: BTreeMap<QuotaEntity, U>,
    /// The estimated memory of `entries`.
    bytes: usize,
    /// The earliest time of the next search for unused entries.
    next_sweep: Mono,
}

/// Estimates the memory of the entry for a group of clients.
fn entry_bytes<U: Usage>(group: &QuotaEntity) -> usize {
    U::ENTRY_BYTES + group.components().map(|(_, name)| name.map_or(0, str::len)).sum::<usize>()
}

impl<U: Usage> UsageTable<U> {
    pub(super) fn new() -> Self {
        UsageTable(QuotaType::ALL.map(|_| Groups { entries: BTreeMap::new(), bytes: 0, next_sweep: Mono(0) }))
    }

    pub(super) fn count(&self) -> usize {
        self.0.iter().map(|groups| groups.entries.len()).sum()
    }

    /// Returns a client's usage as it is at `now`. If the quota's value has changed, the usage is reset, so
    /// that nobody is throttled for what the old value allowed. `new` creates an empty entry.
    pub(super) fn get(&mut self, quota: &Quota, now: Mono, new: impl Fn() -> U) -> &mut U {
        let groups = &mut self.0[quota.kind as usize];

        // When the table is full, the clients of a default quota share the entry of the default entity.
        let has_own_entry = groups.entries.contains_key(&quota.group)
            || groups.make_space(entry_bytes::<U>(&quota.group), now);
        let group = if has_own_entry { &quota.group } else { &quota.entity };
        if !groups.entries.contains_key(group) {
            groups.bytes += entry_bytes::<U>(group);
            groups.entries.insert(group.clone(), new());
        }

        let usage = groups.entries.get_mut(group).expect("it exists or was just inserted");
        if usage.rate() != quota.value {
            *usage = new();
        }
        usage.advance(now);
        usage
    }
}

impl<U: Usage> Groups<U> {
    /// Returns whether an entry of `bytes` fits. A full table first drops its unused entries, but at most
    /// once per [`SWEEP_INTERVAL`], because that visits every entry.
    fn make_space(&mut self, bytes: usize, now: Mono) -> bool {
        let is_full = self.bytes + bytes > U::TABLE_BYTES;
        if is_full && now >= self.next_sweep {
            self.next_sweep = now.after(SWEEP_INTERVAL);
            self.entries.retain(|_, usage| {
                usage.advance(now);
                !usage.is_unused()
            });
            self.bytes = self.entries.keys().map(entry_bytes::<U>).sum();
        }
        self.bytes + bytes <= U::TABLE_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::{Bucket, Buckets, EntityName};

    /// The default quota of client ids, for one of them.
    fn quota(client_id: &str, rate: f64) -> Quota {
        let entity = |client_id| QuotaEntity { user: EntityName::Absent, client_id };
        let group = entity(EntityName::Named(client_id.to_owned()));
        let entity = entity(EntityName::Default);
        Quota { kind: QuotaType::Produce, value: QuotaValue(rate), entity, group }
    }

    fn charge(buckets: &mut Buckets, quota: &Quota, second: u64, amount: f64) -> u64 {
        buckets.get(quota, Mono(second * 1_000_000)).charge(amount).as_secs()
    }

    #[test]
    fn groups_and_types_are_separate_and_a_new_value_clears_the_debt() {
        let mut buckets = Buckets::new(Duration::from_secs(10));
        assert_eq!(charge(&mut buckets, &quota("a", 1.0), 0, 100.0), 90);
        assert_eq!(charge(&mut buckets, &quota("b", 1.0), 0, 1.0), 0);
        assert_eq!(charge(&mut buckets, &Quota { kind: QuotaType::Request, ..quota("a", 1.0) }, 0, 1.0), 0);
        assert_eq!(charge(&mut buckets, &quota("a", 1.0), 50, 1.0), 41);
        assert_eq!(charge(&mut buckets, &quota("a", 2.0), 50, 1.0), 0);
    }

    #[test]
    fn a_flood_of_client_ids_neither_grows_the_table_nor_clears_a_debt() {
        let mut buckets = Buckets::new(Duration::from_secs(10));
        assert_eq!(charge(&mut buckets, &quota("debtor", 1.0), 0, 1000.0), 990);
        let flood = (0..1000).map(|id| charge(&mut buckets, &quota(&format!("{id:30000}"), 1.0), 0, 1.0));
        assert!(flood.last() > Some(800), "the clients without a bucket share one");
        assert!(buckets.count() <= Bucket::TABLE_BYTES / 30_000 + 2, "{}", buckets.count());

        assert_eq!(charge(&mut buckets, &quota(&"new".repeat(10_000), 1.0), 2, 1.0), 0);
        assert_eq!(buckets.count(), 3, "the drained buckets are gone");
        assert_eq!(charge(&mut buckets, &quota("debtor", 1.0), 2, 0.0), 988);
    }
}
