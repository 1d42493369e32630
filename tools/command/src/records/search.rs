//! Skips the batches in which a search of keys or values cannot find anything.

use bytes::Bytes;
use memchr::memmem::{self, Finder};
use minikafka_codec::{Decoded, Format};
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
            let contains = |text: &[u8]| memmem::find(records.plain(), text).is_some();
            // Every framing begins with a zero, unless it is in a header.
            let is_binary = |it: Bytes| it.starts_with(&[0]) || Decoded::guess_integer(&it).is_some();
            contains(b"\\u")
                || contains(b"_schema_id")
                || contains(b"apicurio.")
                || records.clone().without_headers().flatten().filter_map(field).any(is_binary)
        }
        _ => true,
    }
}
