//! The latest offset of each key, in a fixed amount of memory.
//!
//! Keys are stored and compared in full, so a hash collision cannot lose one. Everything lives in one zeroed
//! buffer: the operating system backs only the pages in use, and gets them all back at the end of the round.
//! A standard map would exceed the limit while growing and leave its small allocations with the allocator.

use std::fmt;
use std::hash::{DefaultHasher, Hasher};

use minikafka_model::Offset;

/// An entry is a link to the next entry of its bucket (u32), the key length (u32), the offset and the key.
const LENGTH_AT: usize = 4;
const OFFSET_AT: usize = 8;
const KEY_AT: usize = 16;
/// A link is an entry's position plus one, or 0 for none.
const LINK_BYTES: usize = 4;
const MAX_BYTES: usize = i32::MAX as usize;

/// A chained hash table. Entries grow from the start of the buffer and buckets from its end.
pub(super) struct KeyMap {
    buffer: Vec<u8>,
    entries_end: usize,
    entries: usize,
    buckets: usize,
    seed: u128,
}

impl fmt::Debug for KeyMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyMap").field("entries", &self.entries).finish_non_exhaustive()
    }
}

impl KeyMap {
    /// A random `seed` keeps producers from choosing keys that share a bucket.
    pub(super) fn new(bytes: usize, seed: u128) -> KeyMap {
        KeyMap {
            buffer: vec![0; bytes.clamp(LINK_BYTES, MAX_BYTES)],
            entries_end: 0,
            entries: 0,
            buckets: 1,
            seed,
        }
    }

    pub(super) fn bytes_used(&self) -> usize {
        self.entries_end + self.buckets * LINK_BYTES
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Offset> {
        self.find(key).map(|entry| Offset(i64::from_ne_bytes(self.read(entry + OFFSET_AT))))
    }

    /// Returns false if the map is full. The first key always fits, so that every round makes progress.
    pub(super) fn insert(&mut self, key: &[u8], offset: Offset) -> bool {
        let Some(entry) = self.find(key).or_else(|| self.add(key)) else { return false };
        self.write(entry + OFFSET_AT, &offset.0.to_ne_bytes());
        true
    }

    fn add(&mut self, key: &[u8]) -> Option<usize> {
        let needed = self.bytes_used() + KEY_AT + key.len();
        if needed > self.buffer.len() {
            if self.entries > 0 {
                return None;
            }
            self.buffer = vec![0; needed];
        }
        if self.entries == self.buckets && needed + self.buckets * LINK_BYTES <= self.buffer.len() {
            self.double_buckets();
        }
        let entry = self.entries_end;
        self.write(entry + LENGTH_AT, &(key.len() as u32).to_ne_bytes());
        self.write(entry + KEY_AT, key);
        self.link(entry);
        self.entries_end += KEY_AT + key.len();
        self.entries += 1;
        Some(entry)
    }

    fn double_buckets(&mut self) {
        self.buckets *= 2;
        let start = self.buffer.len() - self.buckets * LINK_BYTES;
        self.buffer[start..].fill(0);
        let mut entry = 0;
        while entry < self.entries_end {
            self.link(entry);
            entry += KEY_AT + self.key(entry).len();
        }
    }

    fn link(&mut self, entry: usize) {
        let bucket = self.bucket(self.key(entry));
        self.buffer.copy_within(bucket..bucket + LINK_BYTES, entry);
        self.write(bucket, &(entry as u32 + 1).to_ne_bytes());
    }

    fn find(&self, key: &[u8]) -> Option<usize> {
        let follow = |link: &usize| (u32::from_ne_bytes(self.read(*link)) as usize).checked_sub(1);
        std::iter::successors(follow(&self.bucket(key)), follow).find(|entry| self.key(*entry) == key)
    }

    fn bucket(&self, key: &[u8]) -> usize {
        let mut hasher = DefaultHasher::new();
        hasher.write_u128(self.seed);
        hasher.write(key);
        self.buffer.len() - (hasher.finish() as usize % self.buckets + 1) * LINK_BYTES
    }

    fn key(&self, entry: usize) -> &[u8] {
        &self.buffer[entry + KEY_AT..][..u32::from_ne_bytes(self.read(entry + LENGTH_AT)) as usize]
    }

    fn read<const N: usize>(&self, at: usize) -> [u8; N] {
        *self.buffer[at..].first_chunk().expect("entries and buckets lie inside the buffer")
    }

    fn write(&mut self, at: usize, bytes: &[u8]) {
        self.buffer[at..][..bytes.len()].copy_from_slice(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_map_stays_within_its_limit_and_distinguishes_colliding_keys() {
        for limit in (20..600).chain([100_000]) {
            let mut map = KeyMap::new(limit, 7);
            let key = |n: i64| if n == 0 { Vec::new() } else { n.to_string().into_bytes() };
            let count = (0..).take_while(|n| map.insert(&key(*n), Offset(*n))).count() as i64;
            assert!(map.buffer.len() == limit && count as usize >= limit / 28);
            // The absent keys outnumber the buckets, so they collide with present ones.
            for n in 0..count * 5 {
                assert_eq!(map.get(&key(n)), (n < count).then_some(Offset(n)));
            }
            assert!(map.insert(&key(0), Offset(77)), "an update needs no space");
            assert_eq!(map.get(&key(0)), Some(Offset(77)));
        }
    }
}
