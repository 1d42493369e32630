//! The field `value_checksum` or `key_checksum`, from which `produce` learns which fields of a line were edited.

use std::fmt;

use minikafka_codec::{Decoded, Fingerprint};
use minikafka_model::checksum::crc32c;

/// What `consume` has printed for a key or value.
#[derive(Clone, Copy)]
pub(super) struct Checksum {
    bytes: u32,
    pub(super) decoded: Fingerprint,
    /// Equals `decoded` if there is no union with a choice.
    pub(super) branches: Fingerprint,
}

impl Checksum {
    pub(super) fn of(bytes: &[u8], decoded: &Decoded) -> Self {
        let plain = Fingerprint::of(&decoded.text);
        let branches = decoded.with_branches.as_deref().map_or(plain, Fingerprint::of);
        Self { bytes: crc32c(bytes), decoded: plain, branches }
    }

    /// Reads the JSON of the field.
    pub(super) fn parse(json: &str) -> Option<Self> {
        let mut parts = json.trim_matches('"').split('-');
        let bytes = u32::from_str_radix(parts.next()?, 16).ok()?;
        let decoded = Fingerprint::parse(parts.next()?)?;
        let branches = parts.next().map_or(Some(decoded), Fingerprint::parse)?;
        Some(Self { bytes, decoded, branches })
    }

    pub(super) fn fits(self, bytes: &[u8]) -> bool {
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
