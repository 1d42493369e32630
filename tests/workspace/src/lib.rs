//! This crate only holds tests; see `docs/internals/testing.md`.
