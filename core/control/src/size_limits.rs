//! Keeps metadata small enough for every node to store, receive and read back.
//!
//! Only a decision that adds metadata is refused. Deletions, elections and the return of a broker always
//! pass, also in a cluster that an earlier release has let grow beyond the limits.

use minikafka_metadata::{Image, MAX_RECORD_BYTES, Record, encoded_len, snapshot_len};
use minikafka_model::ErrorCode;
use minikafka_model::config::GroupKey;

use crate::draft::Draft;
use crate::response::Refusal;

/// The longest string that Kafka's clients decode.
pub(crate) const MAX_STRING_BYTES: usize = i16::MAX as usize;
/// The records of one request. Raft, the metadata log's segments and the feed to brokers take four times that.
pub(crate) const MAX_ENTRY_BYTES: usize = MAX_RECORD_BYTES;
/// All metadata together. Nodes receive snapshots of eight times that, which leaves space for the changes
/// that are never refused.
const MAX_SNAPSHOT_BYTES: usize = 128 << 20;

/// Checks the length of a config that is being set.
pub(crate) fn check_config(key: &str, value: &str) -> Result<(), Refusal> {
    let name = GroupKey::group_of(key).filter(|group| key.len() - group.len() < 256).unwrap_or(key);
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
/// the first addition and near the limit.
#[derive(Debug, Default)]
pub(crate) struct SnapshotSize(Option<usize>);

impl SnapshotSize {
    /// Checks a decision that was drafted on top of `image`, and counts it if it passes.
    pub(crate) fn admit(&mut self, image: &Image, draft: &Draft<'_>) -> Result<(), Refusal> {
        draft.records.iter().try_for_each(check_registration)?;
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
        let bound = self.0.map(|size| size + entry).filter(|size| *size <= MAX_SNAPSHOT_BYTES);
        let size = bound.unwrap_or_else(|| snapshot_len(&draft.image));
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

/// Every Metadata response repeats a broker's host and rack, so one that is too long would break them all.
fn check_registration(record: &Record) -> Result<(), Refusal> {
    let Record::RegisterBroker(registration) = record else { return Ok(()) };
    match encoded_len(record) {
        ..=MAX_STRING_BYTES => Ok(()),
        size => Err(Refusal::new(
            ErrorCode::InvalidRegistration,
            format!(
                "the registration of broker {} has {size} bytes, and the limit is {MAX_STRING_BYTES}; shorten \
                 broker.rack or advertised.listeners",
                registration.broker
            ),
        )),
    }
}
