//! The fields `key_checksum` and `value_checksum` in the output of `consume -o json`. When such a line is
//! passed to `produce`, they show which of its other fields were edited (see `edits.rs`).

use std::fmt;

use minikafka_codec::{Decoded, Fingerprint};
use minikafka_model::checksum::crc32c;

/// Hashes of what `consume` has printed for a key or value. The field joins them with hyphens.
#[derive(Clone, Copy)]
pub(super) struct Checksum {
    /// The CRC-32C of the stored bytes.
    bytes: u32,
    /// The fingerprint of the field `_decoded`.
    pub(super) decoded: Fingerprint,
    /// The fingerprint of the field `_branches`, which names the branch of each union. Equals `decoded` if no
    /// union has a choice of branches, and is then not printed.
    pub(super) branches: Fingerprint,
}

impl Checksum {
    pub(super) fn of(bytes: &[u8], decoded: &Decoded) -> Self {
        let plain = Fingerprint::of(&decoded.text);
        let branches = decoded.with_branches.as_deref().map_or(plain, Fingerprint::of);
        Self { bytes: crc32c(bytes), decoded: plain, branches }
    }

    /// Parses the field's value, a JSON string of two or three hashes. Returns `None` if it is malformed.
    pub(super) fn parse(json: &str) -> Option<Self> {
        let mut parts = json.trim_matches('"').split('-');
        let bytes = u32::from_str_radix(parts.next()?, 16).ok()?;
        let decoded = Fingerprint::parse(parts.next()?)?;
        let branches = parts.next().map_or(Some(decoded), Fingerprint::parse)?;
        Some(Self { bytes, decoded, branches })
    }

    /// Whether these are the bytes that `consume` printed.
    pub(super) fn matches_bytes(self, bytes: &[u8]) -> bool {
        self.bytes == crc32c(bytes)
    }
}

impl fmt::Display for Checksum {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:08x}-{}", self.bytes, self.decoded)?;
        if self.branches != self.decoded {
            write!(out, "-{}", self.branches)?;
        }
        Ok(())
    }
}
