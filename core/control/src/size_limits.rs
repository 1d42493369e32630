//! Keeps metadata small enough for every node to store, receive and read back.
//!
//! Only a decision that adds metadata is refused. Deletions, elections and the return of a broker are always
//! accepted, even if an earlier release has let the cluster's metadata grow beyond the limits.

use minikafka_metadata::{Image, MAX_RECORD_BYTES, Record, RegisterBroker, encoded_len, snapshot_len};
use minikafka_model::ErrorCode;
use minikafka_model::config::GroupKey;

use crate::draft::Draft;
use crate::response::Refusal;

/// The longest string that Kafka's clients decode.
pub(crate) const MAX_STRING_BYTES: usize = i16::MAX as usize;
/// The limit for the records of one request. Raft, the metadata log's segments and the feed to brokers accept
/// four times as much.
pub(crate) const MAX_ENTRY_BYTES: usize = MAX_RECORD_BYTES;
/// The limit for all metadata together. Nodes accept snapshots of eight times that size, which leaves space
/// for the changes that are never refused.
const MAX_SNAPSHOT_BYTES: usize = 128 << 20;
/// A group's config is stored as `group/GROUP/KEY`. The text around the group id is shorter than this.
const GROUP_KEY_OVERHEAD_BYTES: usize = 256;

/// Checks the length of a config that is being set.
pub(crate) fn check_config(key: &str, value: &str) -> Result<(), Refusal> {
    // For a group's config, the limit applies to the group id and not to the longer stored name.
    let name = match GroupKey::group_of(key) {
        Some(group) if key.len() - group.len() < GROUP_KEY_OVERHEAD_BYTES => group,
        _ => key,
    };

    let text = if name.len() > MAX_STRING_BYTES {
        format!("A configuration name has {} bytes; the limit is {MAX_STRING_BYTES}.", name.len())
    } else if value.len() > MAX_STRING_BYTES {
        format!("The value of {key:.255} has {} bytes; the limit is {MAX_STRING_BYTES}.", value.len())
    } else {
        return Ok(());
    };
    Err(Refusal::new(ErrorCode::InvalidConfig, text))
}

/// An upper bound on the size of the image's snapshot. Measuring visits all metadata, so it is done only for
/// the first addition and near the limit. The value is in bytes, and `None` until it is first measured.
#[derive(Debug, Default)]
pub(crate) struct SnapshotSize(Option<usize>);

impl SnapshotSize {
    /// Refuses a decision that adds too much metadata, and otherwise adds its size to the bound. `image` is
    /// the metadata before the decision.
    pub(crate) fn admit(&mut self, image: &Image, draft: &Draft<'_>) -> Result<(), Refusal> {
        if !draft.records.iter().any(adds_metadata) {
            return Ok(());
        }

        let refused = |text| Err(Refusal::new(ErrorCode::PolicyViolation, text));
        let entry: usize = draft.records.iter().map(encoded_len).sum();
        if entry > MAX_ENTRY_BYTES {
            return refused(format!(
                "The request needs {entry} bytes of metadata; the limit is {MAX_ENTRY_BYTES}. Split it."
            ));
        }

        let size = match self.0 {
            Some(bound) if bound + entry <= MAX_SNAPSHOT_BYTES => bound + entry,
            // The bound is unknown, or may be too high because it ignores deletions.
            _ => snapshot_len(&draft.image),
        };
        // Above the limit, a decision still passes if it does not make the metadata larger.
        if size > MAX_SNAPSHOT_BYTES && size > snapshot_len(image) {
            return refused(format!(
                "The cluster's metadata would grow to {size} bytes; the limit is {MAX_SNAPSHOT_BYTES}. Delete \
                 topics, configs, ACLs, credentials or quotas first."
            ));
        }
        self.0 = Some(size);
        Ok(())
    }
}

/// Whether a record creates or sets something, and is therefore subject to the size limits.
fn adds_metadata(record: &Record) -> bool {
    matches!(
        record,
        Record::Topic { .. }
            | Record::Partition { .. }
            | Record::Config { value: Some(_), .. }
            | Record::Acl(_)
            | Record::ScramCredential { .. }
            | Record::ClientQuota { value: Some(_), .. }
    )
}

/// Refuses an oversized broker registration. Every Metadata response repeats a broker's host and rack, so one
/// that is too long would break them all.
pub(crate) fn check_registration_size(registration: RegisterBroker) -> Result<(), Refusal> {
    let broker = registration.broker;
    match encoded_len(&Record::RegisterBroker(registration)) {
        ..=MAX_STRING_BYTES => Ok(()),
        size => Err(Refusal::new(
            ErrorCode::InvalidRegistration,
            format!(
                "the registration of broker {broker} has {size} bytes, and the limit is {MAX_STRING_BYTES}; \
                 shorten broker.rack or advertised.listeners"
            ),
        )),
    }
}
