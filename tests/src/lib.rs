//! This crate only holds tests; see `docs/testing.md`.
