//! Skips the batches in which a search of keys or values cannot find anything.

use bytes::Bytes;
use memchr::memmem::{self, Finder};
use minikafka_codec::{Decoded, Format, schema_id};
use minikafka_model::batch::{Record, Records};

/// Whether `filter` may occur in the bytes or the decoded text of some record's `field`. That is far cheaper to test
/// than each record.
pub fn batch_may_match(
    records: &Records,
    field: fn(Record) -> Option<Bytes>,
    format: &Format,
    filter: &Finder<'_>,
) -> bool {
    if filter.find(records.plain()).is_some() {
        return true;
    }

    // Only text that differs from its bytes can still match.
    match format {
        Format::Raw => false,
        Format::Auto => {
            let has_json_escape = memmem::find(records.plain(), b"\\u").is_some();
            let is_binary = |it: Bytes| schema_id(&it).is_some() || Decoded::guess_integer(&it).is_some();
            has_json_escape || records.clone().without_headers().flatten().filter_map(field).any(is_binary)
        }
        _ => true,
    }
}
