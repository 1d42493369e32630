//! A broker's log directory: start-up, retention, deletion, checkpoints and self-repair.
