//! Controllers as they run: over real sockets and files, in this process and as processes of their own.

mod cluster;
mod processes;
mod quorum;
mod snapshots;
mod usage;
