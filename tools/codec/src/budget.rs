//! Enforces the limits while a record or a schema is read or written.

use std::io;

use serde::Serialize;

use crate::error::Error;
use crate::limits::{MAX_BYTES, MAX_DEPTH, MAX_NAME_BYTES, MAX_SCHEMA_BYTES, MAX_SCHEMA_FILES, MAX_VALUES};

/// The initial capacity for a record's bytes or text. A small one would otherwise be reallocated five times.
pub(crate) const SMALL_RECORD_BYTES: usize = 256;

pub(crate) fn check_size(bytes: usize, limit: usize) -> Result<(), Error> {
    if bytes > limit { Err(Error::TooLarge(limit)) } else { Ok(()) }
}

/// Refuses a name of more than [`MAX_NAME_BYTES`], because the schema parsers copy a namespace into each name
/// within it.
pub(crate) fn check_name(bytes: usize) -> Result<(), Error> {
    if bytes > MAX_NAME_BYTES {
        return Err(Error::invalid(format_args!(
            "a name is longer than the limit of {MAX_NAME_BYTES} bytes"
        )));
    }
    Ok(())
}

/// The work spent on one record. The record's size does not bound that, because an Avro value can take zero
/// bytes.
#[derive(Default)]
pub(crate) struct Budget {
    values: usize,
    bytes: usize,
}

impl Budget {
    /// Counts `count` values at the nesting level `depth`, and fails if either limit is exceeded.
    pub(crate) fn spend_values(&mut self, count: usize, depth: usize) -> Result<(), Error> {
        self.values += count;
        if depth > MAX_DEPTH {
            Err(Error::TooDeep)
        } else if self.values > MAX_VALUES {
            Err(Error::TooManyValues)
        } else {
            Ok(())
        }
    }

    pub(crate) fn spend_bytes(&mut self, count: usize) -> Result<(), Error> {
        self.bytes = self.bytes.saturating_add(count);
        check_size(self.bytes, MAX_BYTES)
    }
}

/// Counts the files and bytes of one schema together with its references.
#[derive(Default)]
pub(crate) struct SchemaBudget {
    files: usize,
    bytes: usize,
}

impl SchemaBudget {
    /// Counts one more file of this size. The schema itself and [`MAX_SCHEMA_FILES`] references are allowed.
    pub(crate) fn spend(&mut self, bytes: usize) -> Result<(), Error> {
        if self.files > MAX_SCHEMA_FILES {
            return Err(Error::TooManyReferences);
        }
        self.files += 1;
        self.bytes += bytes;
        check_size(self.bytes, MAX_SCHEMA_BYTES)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// JSON text that cannot outgrow [`MAX_BYTES`].
pub(crate) struct BoundedText(Vec<u8>);

impl Default for BoundedText {
    fn default() -> Self {
        Self(Vec::with_capacity(SMALL_RECORD_BYTES))
    }
}

impl BoundedText {
    #[inline]
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<(), Error> {
        check_size(self.0.len() + bytes.len(), MAX_BYTES)?;
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    pub(crate) fn push_json(&mut self, value: impl Serialize) -> Result<(), Error> {
        serde_json::to_writer(self, &value).map_err(|_| Error::TooLarge(MAX_BYTES))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn since(&self, start: usize) -> &[u8] {
        &self.0[start..]
    }

    /// Turns the text from `start` on into `{"NAME": text}`.
    pub(crate) fn wrap_since(&mut self, start: usize, name: &str) -> Result<(), Error> {
        let value = self.0.split_off(start);
        self.push(b"{")?;
        self.push_json(name)?;
        [b":", &value[..], b"}"].into_iter().try_for_each(|part| self.push(part))
    }

    pub(crate) fn finish(self) -> Result<String, Error> {
        String::from_utf8(self.0).map_err(Error::invalid)
    }
}

impl io::Write for BoundedText {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.push(bytes).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Splits off the first `count` bytes. The count comes from the record, so it may be negative or too large.
pub(crate) fn take<'a>(bytes: &mut &'a [u8], count: impl TryInto<usize>) -> Result<&'a [u8], Error> {
    count.try_into().ok().and_then(|count| bytes.split_off(..count)).ok_or(Error::Truncated)
}
