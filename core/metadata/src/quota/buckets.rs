//! The buckets of all clients, in bounded memory. Clients choose their ids, so there can be any number.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::Mono;

use super::bucket::Bucket;
use super::entity::QuotaEntity;
use super::table::{Quota, QuotaType};

/// The memory for the buckets of one quota type.
const MAX_BYTES: usize = 4 << 20;
/// The memory of a bucket, without the names.
const BUCKET_BYTES: usize = 200;
/// How often a full table is searched for unused buckets.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// One bucket for each group of clients and quota type.
///
/// An unused bucket equals a new one, and is dropped when memory is short. If all are in use, further clients
/// of a default quota share one bucket. A configured entity always gets its own, so the metadata bounds those.
#[derive(Debug)]
pub struct Buckets {
    burst: Duration,
    tables: [Table; QuotaType::ALL.len()],
}

#[derive(Debug, Default)]
struct Table {
    buckets: BTreeMap<QuotaEntity, Bucket>,
    bytes: usize,
    next_sweep: Mono,
}

fn size(group: &QuotaEntity) -> usize {
    BUCKET_BYTES + group.components().map(|(_, name)| name.map_or(0, str::len)).sum::<usize>()
}

impl Buckets {
    /// A client that has been idle may use `burst` times its quota at once.
    pub fn new(burst: Duration) -> Buckets {
        Buckets { burst, tables: Default::default() }
    }

    /// The number of buckets.
    pub fn count(&self) -> usize {
        self.tables.iter().map(|table| table.buckets.len()).sum()
    }

    /// Returns a client's bucket as it is at `now`. A changed quota starts afresh, so that raising a tiny one
    /// takes effect immediately.
    pub fn get(&mut self, quota: &Quota, now: Mono) -> &mut Bucket {
        let (table, new) = (&mut self.tables[quota.kind as usize], Bucket::new(quota.value, self.burst, now));
        let has_own = table.buckets.contains_key(&quota.group) || table.make_room(size(&quota.group), now);
        let group = if has_own { &quota.group } else { &quota.entity };
        if !table.buckets.contains_key(group) {
            table.bytes += size(group);
            table.buckets.insert(group.clone(), new);
        }
        let bucket = table.buckets.get_mut(group).expect("it exists or was just inserted");
        if bucket.rate != quota.value {
            *bucket = new;
        }
        bucket.drain(now);
        bucket
    }
}

impl Table {
    fn make_room(&mut self, bytes: usize, now: Mono) -> bool {
        if self.bytes + bytes > MAX_BYTES && now >= self.next_sweep {
            self.next_sweep = now.after(SWEEP_INTERVAL);
            self.buckets.retain(|_, bucket| {
                bucket.drain(now);
                !bucket.is_unused()
            });
            self.bytes = self.buckets.keys().map(size).sum();
        }
        self.bytes + bytes <= MAX_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::{EntityName, QuotaValue};

    /// The default quota of client ids, for one of them.
    fn quota(client_id: &str, rate: f64) -> Quota {
        let entity = |client_id| QuotaEntity { user: EntityName::Absent, client_id };
        let (entity, group) = (entity(EntityName::Default), entity(EntityName::Named(client_id.to_owned())));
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
        assert!(buckets.count() <= MAX_BYTES / 30_000 + 2, "{}", buckets.count());

        assert_eq!(charge(&mut buckets, &quota(&"new".repeat(10_000), 1.0), 2, 1.0), 0);
        assert_eq!(buckets.count(), 3, "the drained buckets are gone");
        assert_eq!(charge(&mut buckets, &quota("debtor", 1.0), 2, 0.0), 988);
    }
}
