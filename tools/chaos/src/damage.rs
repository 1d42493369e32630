//! Wipes a node's directory, or damages one of its files.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use minikafka_cluster::Node;
use strum::VariantArray;

#[derive(Debug, Clone, Copy, PartialEq, Eq, VariantArray)]
pub(crate) enum Method {
    FlipBit,
    Truncate,
    Delete,
}

/// Damage to one file. The files are not known in advance, so `choice` selects among those that exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Damage {
    pub(crate) method: Method,
    /// The file's directory, relative to the node's data directory.
    pub(crate) directory: String,
    /// How the file's name ends.
    pub(crate) suffix: &'static str,
    /// Random numbers that select the file and the bit.
    pub(crate) choice: (u32, u64),
}

impl Damage {
    /// Applies the damage and returns a description of it, or `None` if no matching file has any content.
    pub(crate) fn apply(&self, data: &Path) -> io::Result<Option<String>> {
        let mut files = files_with_suffix(&data.join(&self.directory), self.suffix)?;
        files.retain(|path| path.metadata().is_ok_and(|metadata| metadata.len() > 0));
        let (file_choice, bit_choice) = self.choice;
        let Some(index) = (file_choice as usize).checked_rem(files.len()) else { return Ok(None) };
        let path = &files[index];

        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let size = file.metadata()?.len();
        let Some(position) = (bit_choice / 8).checked_rem(size) else { return Ok(None) };
        let name = path.strip_prefix(data).unwrap_or(path).display();
        Ok(Some(match self.method {
            Method::FlipBit => {
                let bit = bit_choice % 8;
                let mut byte = [0];
                file.read_exact_at(&mut byte, position)?;
                file.write_all_at(&[byte[0] ^ (1 << bit)], position)?;
                format!("bit {bit} of byte {position} of {name}, {size} bytes")
            }
            Method::Truncate => {
                file.set_len(position)?;
                format!("{name}, from {size} to {position} bytes")
            }
            Method::Delete => {
                fs::remove_file(path)?;
                format!("{name}, {size} bytes")
            }
        }))
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = match self.method {
            Method::FlipBit => "flip a bit in",
            Method::Truncate => "truncate",
            Method::Delete => "delete",
        };
        write!(f, "{verb} a {} file", self.suffix)
    }
}

/// Removes everything in a node's directory except its `server.log`.
pub(crate) fn wipe(node: &Node) -> io::Result<()> {
    for path in files_with_suffix(&node.data, "")? {
        if path.is_dir() {
            fs::remove_dir_all(path)?;
        } else if path != node.log() {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Lists the matching entries of a directory, sorted by name.
pub(crate) fn files_with_suffix(directory: &Path, suffix: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths =
        fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.to_string_lossy().ends_with(suffix));
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_method_changes_only_the_chosen_file() {
        let data = tempfile::tempdir().unwrap();
        let read = |name| fs::read_to_string(data.path().join(name)).ok();
        for (name, content) in [("0.log", ""), ("1.index", "index"), ("1.log", "aaaa")] {
            fs::write(data.path().join(name), content).unwrap();
        }
        let damage = |method| Damage { method, directory: String::new(), suffix: ".log", choice: (0, 17) };
        for (method, expected) in
            [(Method::FlipBit, Some("aaca")), (Method::Truncate, Some("aa")), (Method::Delete, None)]
        {
            assert!(damage(method).apply(data.path()).unwrap().unwrap().contains("1.log"));
            assert_eq!(read("1.log").as_deref(), expected);
        }
        assert_eq!(damage(Method::Delete).apply(data.path()).unwrap(), None);
        assert_eq!(read("1.index").as_deref(), Some("index"));
    }
}
