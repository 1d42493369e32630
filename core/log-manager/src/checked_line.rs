//! The format of the small files that Kafka does not have, such as the metadata checkpoint.
//!
//! Each has three lines: the version `0`, the content, and the CRC-32 of both. These files decide whether
//! records are kept, so a damaged file must never be read as a different valid value.

use std::path::Path;

use minikafka_storage::{Disk, DiskOp, LogError, OpenMode};

/// How much of a file [`read`] reads. A longer file counts as damaged.
const MAX_BYTES: usize = 256;

/// Returns the bytes of a file whose content is `line`.
pub(crate) fn encode(line: &str) -> Vec<u8> {
    let body = format!("0\n{line}\n");
    format!("{body}{:08x}\n", crc32fast::hash(body.as_bytes())).into_bytes()
}

/// Returns the content, or `None` if the file is missing or damaged.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> Result<Option<String>, LogError> {
    read_up_to(disk, path, MAX_BYTES)
}

/// Like [`read`], for a line that may be long.
pub(crate) fn read_up_to(disk: &dyn Disk, path: &Path, max_bytes: usize) -> Result<Option<String>, LogError> {
    match disk.open(path, OpenMode::Read).and_then(|file| file.read_bytes_at(0, max_bytes)) {
        Ok(bytes) => Ok(decode(&bytes).map(str::to_owned)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(LogError::Io { op: DiskOp::Read, path: path.to_owned(), source }),
    }
}

/// Returns the content if encoding it again gives the same bytes, which checks the version and the CRC.
pub(crate) fn decode(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok()?.lines().nth(1).filter(|line| encode(line) == bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_flipped_bit_goes_unnoticed() {
        let bytes = encode("1234 7 false");
        assert_eq!(decode(&bytes), Some("1234 7 false"));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&flipped), None);
        }
    }
}
