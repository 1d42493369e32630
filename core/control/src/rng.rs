//! Deterministic randomness: the same seed produces the same decisions.

use fastrand::Rng;

/// A random number generator for replica placement and topic ids. Not cryptographically secure.
#[derive(Debug, Clone)]
pub struct SeededRng {
    // An `Rng` has 64 bits of state. Two are needed so that topic ids depend on all 128 bits of the seed.
    low: Rng,
    high: Rng,
}

impl SeededRng {
    /// Creates a generator from random bits supplied by the runtime.
    pub fn new(seed: u128) -> SeededRng {
        SeededRng { low: Rng::with_seed(seed as u64), high: Rng::with_seed((seed >> 64) as u64) }
    }

    /// Returns 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.low.u64(..)
    }

    /// Returns 128 random bits.
    pub fn wide(&mut self) -> u128 {
        self.low.u128(..).wrapping_add(self.high.u128(..).rotate_left(32))
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: usize) -> usize {
        if bound == 0 { 0 } else { self.low.usize(..bound) }
    }

    /// Shuffles `list` in place.
    pub fn shuffle<T>(&mut self, list: &mut [T]) {
        self.low.shuffle(list);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::SeededRng;

    #[test]
    fn every_seed_bit_affects_a_topic_id() {
        let ids: BTreeSet<u128> = (0..128).map(|bit| SeededRng::new(1 << bit).wide()).collect();
        assert_eq!(ids.len(), 128);
    }
}
