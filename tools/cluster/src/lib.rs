//! Starts and supervises a local cluster of real processes.
