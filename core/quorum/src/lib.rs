//! A controller without its runtime: metadata log, snapshots, vote file and the engine that drives Raft.
