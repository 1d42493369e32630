//! Checks a history of writes and reads for lost, duplicated and reordered records.
