//! The fixes that several findings share.

pub(super) const COMMIT_AFTER_WRITE: &str = "commit an offset only after the writes of all records before it have succeeded, \
    and turn off automatic commits or store offsets by hand; a flush with a timeout can return before that";
pub(super) const CHECK_RESULTS: &str = "check delivery results before committing, timeouts included";
pub(super) const SEEK_BACK: &str =
    "after a failed write, seek back or exit: the next commit covers the failed record too";
pub(super) const COMMIT_BY_HAND: &str = "turn off automatic commits, or store each offset after its write";
pub(super) const SET_ACKS_ALL: &str = "set acks=all, and check delivery results before committing";
pub(super) const RETRY_OR_EXIT: &str =
    "retry a failed write until it succeeds, or exit, instead of logging it";
pub(super) const RESET_TO_EARLIEST: &str = "set auto.offset.reset=earliest (in KafkaJS, fromBeginning)";
pub(super) const FINISH_ON_SIGTERM: &str =
    "on SIGTERM, finish and flush all work and check the results, before committing or closing the consumer";
pub(super) const FINISH_ON_REVOKE: &str = "when partitions are revoked, write their buffered records before committing, or drop them without a commit";
pub(super) const ACKNOWLEDGE_AFTER_WRITE: &str =
    "acknowledge a record only when its write has succeeded with acks=all, or it is stored for a retry";
pub(super) const KEEP_IN_OUTBOX: &str = "keep a record in an outbox until its write has succeeded";
pub(super) const LATE_OUTBOX: &str =
    "if an outbox sends it later, as after a lease, list the stored ids with --pending, or raise --drain";
pub(super) const MARK_AFTER_WRITE: &str =
    "if it drops records that it has seen, mark each as seen only after its write has succeeded";
pub(super) const COMMIT_WRITTEN_ON_REVOKE: &str = "when partitions are revoked, commit only the offsets whose \
    writes have succeeded, and not the consumer's position: the last flush can fail or time out";
pub(super) const SEND_EACH_PARTITION_ALONE: &str = "give each send() the records of only one key or partition: \
    KafkaJS 2.2.4 reports success for a batch of several partitions after dropping those whose leader has moved";
