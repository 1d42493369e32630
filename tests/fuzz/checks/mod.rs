//! What the fuzz targets check. `tests/workspace/tests/it/fuzz_checks.rs` runs the same code on seeded mutations.

mod batches;
mod fixtures;
mod metadata;
mod storage;
mod wire;

pub use batches::RECORD_BATCH;
pub use metadata::{METADATA_LOG, METADATA_SNAPSHOT};
pub use storage::{CHECKPOINT, LOG_SEGMENT, PRODUCER_SNAPSHOT};
pub use wire::{REQUEST, RESPONSE};

/// A parser under test.
pub struct Target {
    /// Panics if a property is violated. Returns `None` if the parser rejected the input.
    pub check: fn(&[u8]) -> Option<()>,
    /// Inputs to start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

impl Target {
    /// Writes the seeds to the directory in `FUZZ_CORPUS`, if that is set.
    pub fn write_seeds(&self) {
        let Some(corpus) = std::env::var_os("FUZZ_CORPUS") else { return };
        for (number, seed) in (self.seeds)().iter().enumerate() {
            std::fs::write(std::path::Path::new(&corpus).join(format!("seed-{number}")), seed).unwrap();
        }
    }
}
