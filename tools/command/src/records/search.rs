//! A quick test that lets a search of keys or values skip batches without decoding their records.

use bytes::Bytes;
use memchr::memmem::{self, Finder};
use minikafka_codec::{Decoded, Format};
use minikafka_model::batch::{Record, Records};

/// Whether `filter` may occur in the bytes or the decoded text of some record's `field`. Testing the batch is
/// far cheaper than decoding each record. It may return `true` for a batch without a match.
pub fn batch_may_match(
    records: &Records,
    field: fn(Record) -> Option<Bytes>,
    format: &Format,
    filter: &Finder<'_>,
) -> bool {
    if filter.find(records.plain()).is_some() {
        return true;
    }

    // The raw bytes do not match, so a record can match only if its decoded text differs from its bytes.
    match format {
        Format::Raw => false,
        Format::Auto => {
            let contains = |text: &[u8]| memmem::find(records.plain(), text).is_some();
            // The text can differ if the batch has a JSON escape, a header that names a schema, or a binary
            // field. A schema id that is not in a header is part of a prefix that begins with a zero byte.
            let is_binary =
                |bytes: Bytes| bytes.starts_with(&[0]) || Decoded::guess_integer(&bytes).is_some();
            contains(b"\\u")
                || contains(b"_schema_id")
                || contains(b"apicurio.")
                || records.clone().without_headers().flatten().filter_map(field).any(is_binary)
        }
        _ => true,
    }
}
