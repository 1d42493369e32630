//! The latest offset of each key, in a fixed amount of memory.
//!
//! Keys are stored and compared in full, so a hash collision cannot lose one. Everything lives in one zeroed
//! buffer: the operating system backs only the pages in use, and gets them all back at the end of the round.
//! A standard map would exceed the limit while growing and leave its small allocations with the allocator.

use std::fmt;
use std::hash::Hasher;

use foldhash::SharedSeed;
use foldhash::fast::FoldHasher;
use minikafka_model::Offset;

// The positions of the fields within an entry. It consists of a link to the next entry of its bucket (u32),
// the key length (u32), the offset (i64) and the key.
const LENGTH_AT: usize = 4;
const OFFSET_AT: usize = 8;
const KEY_AT: usize = 16;
/// A link is an entry's position plus one, or 0 for none.
const LINK_BYTES: usize = 4;
/// The largest buffer, which keeps every position within the range of a link.
const MAX_BYTES: usize = i32::MAX as usize;

/// A chained hash table. Entries grow from the start of the buffer and buckets from its end.
pub(super) struct KeyMap {
    buffer: Vec<u8>,
    /// The position in the buffer after the last entry. An entry is identified by its position.
    entries_end: usize,
    /// The number of keys.
    entries: usize,
    /// The number of buckets, which is a power of two. Each is a link to the first entry of its chain.
    buckets: usize,
    /// Both of the hash function's seeds are secret. With a known `SharedSeed`, some keys collide whatever the other.
    seeds: (u64, SharedSeed),
}

impl fmt::Debug for KeyMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyMap").field("entries", &self.entries).finish_non_exhaustive()
    }
}

impl KeyMap {
    /// Creates an empty map in a buffer of `bytes`. A random `seed` keeps producers from choosing keys that
    /// share a bucket.
    pub(super) fn new(bytes: usize, seed: u128) -> KeyMap {
        KeyMap {
            buffer: vec![0; bytes.clamp(LINK_BYTES, MAX_BYTES)],
            entries_end: 0,
            entries: 0,
            buckets: 1,
            seeds: (seed as u64, SharedSeed::from_u64((seed >> 64) as u64)),
        }
    }

    pub(super) fn bytes_used(&self) -> usize {
        self.entries_end + self.buckets * LINK_BYTES
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Offset> {
        self.find(key).map(|entry| Offset(i64::from_ne_bytes(self.read(entry + OFFSET_AT))))
    }

    /// Sets the offset of a key. Returns false if the key is new and the map is full. The first key always
    /// fits, so that every round makes progress.
    pub(super) fn insert(&mut self, key: &[u8], offset: Offset) -> bool {
        let Some(entry) = self.find(key).or_else(|| self.add(key)) else { return false };
        self.write(entry + OFFSET_AT, &offset.0.to_ne_bytes());
        true
    }

    /// Appends an entry for a new key, without its offset. Returns its position, or `None` if the map is
    /// full.
    fn add(&mut self, key: &[u8]) -> Option<usize> {
        let needed = self.bytes_used() + KEY_AT + key.len();
        if needed > self.buffer.len() {
            if self.entries > 0 {
                return None;
            }

            // The first key alone exceeds the limit.
            self.buffer = vec![0; needed];
        }

        // Without space for more buckets, the chains grow longer instead.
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

    /// Doubles the number of buckets, and rehashes every entry.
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

    /// Puts an entry at the head of its bucket's chain.
    fn link(&mut self, entry: usize) {
        let bucket = self.bucket(self.key(entry));
        self.buffer.copy_within(bucket..bucket + LINK_BYTES, entry);
        self.write(bucket, &(entry as u32 + 1).to_ne_bytes());
    }

    /// The position of the key's entry.
    fn find(&self, key: &[u8]) -> Option<usize> {
        let mut entry = self.follow(self.bucket(key))?;
        while self.key(entry) != key {
            entry = self.follow(entry)?;
        }
        Some(entry)
    }

    /// The entry that the link at this position points to, or `None` at the end of a chain.
    fn follow(&self, link: usize) -> Option<usize> {
        (u32::from_ne_bytes(self.read(link)) as usize).checked_sub(1)
    }

    /// The position of the key's bucket. Bucket 0 is the last in the buffer.
    fn bucket(&self, key: &[u8]) -> usize {
        let mut hasher = FoldHasher::with_seed(self.seeds.0, &self.seeds.1);
        hasher.write(key);
        let index = hasher.finish() as usize & (self.buckets - 1);
        self.buffer.len() - (index + 1) * LINK_BYTES
    }

    fn key(&self, entry: usize) -> &[u8] {
        let length = u32::from_ne_bytes(self.read(entry + LENGTH_AT)) as usize;
        &self.buffer[entry + KEY_AT..][..length]
    }

    fn read<const N: usize>(&self, position: usize) -> [u8; N] {
        *self.buffer[position..].first_chunk().expect("entries and buckets lie inside the buffer")
    }

    fn write(&mut self, position: usize, bytes: &[u8]) {
        self.buffer[position..][..bytes.len()].copy_from_slice(bytes);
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
