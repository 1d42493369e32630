//! `meta.properties`, which records the cluster, node and directory id of a log directory.
//!
//! The file has the format of Java properties: its lines may come in any order, and comments are allowed.

use std::collections::BTreeMap;
use std::path::Path;

use minikafka_model::{ClusterId, DirectoryId};

use super::text::{malformed, parse_int};
use crate::error::LogError;

/// Name of the file.
pub const META_PROPERTIES: &str = "meta.properties";
const VERSION: i64 = 1;

/// The content of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetaProperties {
    pub cluster: ClusterId,
    /// `node.id`.
    pub node: i32,
    pub directory: DirectoryId,
}

impl MetaProperties {
    /// Parses the text of the file. `path` is used only in errors.
    ///
    /// # Errors
    /// Returns an error if the file is malformed, lacks a key, or has a newer version.
    pub fn from_text(path: &Path, text: &str) -> Result<MetaProperties, LogError> {
        let properties = parse_properties(path, text)?;
        let required = |key: &str| {
            properties
                .get(key)
                .cloned()
                .ok_or_else(|| malformed(path, text.lines().count().max(1), format!("{key} is missing")))
        };

        let (line, version) = required("version")?;
        let version: i64 = parse_int(path, line, &version, "version")?;
        if version > VERSION {
            return Err(LogError::NewerFormat { path: path.to_owned(), found: version, known: VERSION });
        }
        if version < VERSION {
            return Err(malformed(
                path,
                line,
                format!("version {version} was never written by a KRaft broker"),
            ));
        }

        let (line, node) = required("node.id")?;
        let node = parse_int(path, line, &node, "node id")?;
        let (line, directory) = required("directory.id")?;
        let directory = directory.parse().map_err(|error| malformed(path, line, format!("{error}")))?;
        let (_, cluster) = required("cluster.id")?;
        Ok(MetaProperties { cluster: ClusterId(cluster), node, directory: DirectoryId(directory) })
    }

    /// Formats the properties as the text of the file.
    pub fn to_text(&self) -> String {
        let MetaProperties { cluster, node, directory } = self;
        format!("version={VERSION}\ncluster.id={cluster}\nnode.id={node}\ndirectory.id={directory}\n")
    }
}

/// Maps each key to its line number and value. If a key is repeated, its last line counts.
fn parse_properties(path: &Path, text: &str) -> Result<BTreeMap<String, (usize, String)>, LogError> {
    let mut properties = BTreeMap::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let (key, value) = split(line).ok_or_else(|| malformed(path, index + 1, "expected key=value"))?;
        properties.insert(key, (index + 1, value));
    }
    Ok(properties)
}

/// Splits a line into key and value at `=`, `:` or blanks. A backslash escapes the next character.
fn split(line: &str) -> Option<(String, String)> {
    let mut key = String::new();
    let mut chars = line.chars();
    let rest = loop {
        match chars.next()? {
            '\\' => key.push(chars.next()?),
            '=' | ':' => break chars.as_str(),
            c if c.is_whitespace() => break chars.as_str().trim_start().trim_start_matches(['=', ':']),
            c => key.push(c),
        }
    };

    let mut value = String::new();
    let mut chars = rest.trim_start().chars();
    while let Some(c) = chars.next() {
        value.push(if c == '\\' { chars.next()? } else { c });
    }
    (!key.is_empty()).then_some((key, value))
}
