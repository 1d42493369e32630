//! Reads and writes values with one format, as `consume` and `produce` do.

use std::fmt::{Debug, Display};
use std::path::{Path, PathBuf};

use minikafka_codec::{Codec, Decoded, Error, Format, Origin, SchemaFile, Sources};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

pub(crate) const TOPIC: &str = "orders";

/// A temporary directory for schema files.
pub(crate) struct Directory(TempDir);

impl Directory {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn save(&self, name: &str, schema: impl Display) -> PathBuf {
        let path = self.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, schema.to_string()).unwrap();
        path
    }
}

/// `--schema FILE`
pub(crate) fn file(path: impl Into<PathBuf>) -> SchemaFile {
    SchemaFile { id: None, path: path.into() }
}

/// `--schema ID=FILE`
pub(crate) fn file_with_id(id: u32, path: impl Into<PathBuf>) -> SchemaFile {
    SchemaFile { id: Some(id), path: path.into() }
}

pub(crate) fn load(files: &[SchemaFile]) -> Result<Codec, Error> {
    Codec::new(&Sources { files: files.to_vec(), ..Sources::default() })
}

pub(crate) struct Converter {
    codec: Codec,
    format: Format,
    runtime: Runtime,
}

impl Converter {
    pub(crate) fn new(codec: Codec, format: &str) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        Self { codec, format: format.parse().unwrap(), runtime }
    }

    pub(crate) fn of_files(files: &[SchemaFile], format: &str) -> Self {
        Self::new(load(files).unwrap(), format)
    }

    /// Uses one file, which stands in for schema 1. The extension of `name` gives its language.
    pub(crate) fn of_schema(name: &str, schema: impl Display, format: &str) -> Self {
        let directory = Directory::new();
        Self::of_files(&[file_with_id(1, directory.save(name, schema))], format)
    }

    pub(crate) fn read(&self, bytes: &[u8]) -> Result<Decoded, Error> {
        self.read_part("value", bytes)
    }

    pub(crate) fn read_key(&self, bytes: &[u8]) -> Result<Decoded, Error> {
        self.read_part("key", bytes)
    }

    fn read_part(&self, part: &'static str, bytes: &[u8]) -> Result<Decoded, Error> {
        let origin = Origin { topic: TOPIC, part, headers: &[] };
        let decoded = self.runtime.block_on(self.codec.decode(origin, &self.format, bytes))?;
        Ok(decoded.expect("the format leaves the bytes as they are"))
    }

    /// Returns what `consume` prints for a value.
    #[track_caller]
    pub(crate) fn text(&self, bytes: &[u8]) -> String {
        self.read(bytes).unwrap().exact_text().to_owned()
    }

    pub(crate) fn write(&self, text: &str) -> Result<Vec<u8>, Error> {
        let encoder = self.runtime.block_on(self.codec.encoder(&self.format, TOPIC, "value"))?;
        encoder.encode(text.to_owned().into()).map(Vec::from)
    }

    /// Writes what `consume` prints.
    #[track_caller]
    pub(crate) fn written_again(&self, bytes: &[u8]) -> Vec<u8> {
        self.write(&self.text(bytes)).unwrap()
    }
}

/// Asserts that `result` is an error whose message has all of `parts`.
#[track_caller]
pub(crate) fn assert_refused<T: Debug>(result: Result<T, Error>, parts: &[&str]) {
    let message = match result {
        Ok(value) => panic!("expected an error with {parts:?}, but got {value:?}"),
        Err(error) => error.to_string(),
    };
    assert!(parts.iter().all(|part| message.contains(part)), "expected {parts:?} in: {message}");
}
