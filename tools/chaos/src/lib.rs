//! Applies a seeded schedule of faults to a local cluster and checks the result.
