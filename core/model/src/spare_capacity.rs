//! Frees the unused capacity that a long-lived collection keeps after a burst.

use std::collections::VecDeque;

/// A collection may always keep space for this many items, so that steady traffic allocates nothing.
const KEPT_ITEMS: usize = 64;

/// Returns the capacity to shrink a collection to, if it is less than a quarter full. At least half of the
/// new capacity stays free, so calling this after each removal has a constant amortized cost.
pub fn reduced_capacity(len: usize, capacity: usize) -> Option<usize> {
    let is_mostly_empty = capacity > 2 * KEPT_ITEMS && len < capacity / 4;
    is_mostly_empty.then_some(KEPT_ITEMS.max(2 * len))
}

/// Releases the unused memory of a collection that never shrinks by itself.
pub trait SpareCapacity {
    /// Shrinks the collection to its [`reduced_capacity`], if it is mostly empty.
    fn release_spare_capacity(&mut self);
}

impl<T> SpareCapacity for Vec<T> {
    fn release_spare_capacity(&mut self) {
        if let Some(capacity) = reduced_capacity(self.len(), self.capacity()) {
            self.shrink_to(capacity);
        }
    }
}

impl<T> SpareCapacity for VecDeque<T> {
    fn release_spare_capacity(&mut self) {
        if let Some(capacity) = reduced_capacity(self.len(), self.capacity()) {
            self.shrink_to(capacity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_and_mostly_empty_collection_shrinks() {
        assert_eq!(reduced_capacity(0, 128), None);
        assert_eq!(reduced_capacity(1000, 4000), None);
        assert_eq!(reduced_capacity(999, 4000), Some(1998));
        assert_eq!(reduced_capacity(0, 4000), Some(64));
    }
}
