//! Compiles the files of `--schema`, and indexes their schemas by id and their types by name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost_reflect::FileDescriptor;

use crate::avro::{AvroType, Document};
use crate::error::Error;
use crate::schema::{Schema, Type};
use crate::schema_text::read;
use crate::{json, protobuf};

/// A value of `--schema`: `[ID=]FILE`. With an id, the file stands in for that schema of a registry. A
/// directory is a root for Protobuf imports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaFile {
    pub id: Option<u32>,
    pub path: PathBuf,
}

impl SchemaFile {
    pub fn parse(text: &str) -> Self {
        let with_id = text.split_once('=').and_then(|(id, path)| Some((Some(id.parse().ok()?), path)));
        let (id, path) = with_id.unwrap_or((None, text));
        Self { id, path: path.into() }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Files {
    pub(crate) by_id: BTreeMap<u32, Schema>,
    pub(crate) by_name: BTreeMap<String, Type>,
    /// Names that stand for different types in different files, as with two versions of a schema.
    pub(crate) ambiguous: BTreeMap<String, Error>,
    /// The Protobuf files whose messages an `Any` may hold.
    pub(crate) payloads: Vec<FileDescriptor>,
}

impl Files {
    pub(crate) fn load(all: &[SchemaFile]) -> Result<Self, Error> {
        let compiled = compile_all(all)?;
        let mut files = Self { ambiguous: find_ambiguous(&compiled), ..Self::default() };
        for (_, schema) in &compiled {
            let is_unambiguous =
                schema.named_types().iter().all(|(name, _)| !files.ambiguous.contains_key(name));
            if let Schema::Protobuf(file) = schema
                && is_unambiguous
            {
                files.payloads.push(file.clone());
            }
        }

        for (file, mut schema) in compiled {
            if let Schema::Protobuf(descriptor) = schema {
                schema = Schema::Protobuf(protobuf::with_payloads(descriptor, &files.payloads));
            }
            files.by_name.extend(schema.named_types());
            if let Some(id) = file.id
                && files.by_id.insert(id, schema).is_some()
            {
                return Err(Error::invalid(format_args!("another file already has the id {id}"))
                    .at(file.path.display()));
            }
        }
        Ok(files)
    }
}

/// Compiles each file by its extension. A file may use the types of other files in the same language.
fn compile_all(all: &[SchemaFile]) -> Result<Vec<(&SchemaFile, Schema)>, Error> {
    let paths: Vec<&Path> = all.iter().map(|file| &*file.path).collect();
    let mut documents = Vec::new();
    for path in paths.iter().filter(|path| extension(path) == "avsc") {
        documents.push(avro_document(path).map_err(|error| error.at(path.display()))?);
    }

    let compile = |path: &Path| match extension(path).as_str() {
        "avsc" => AvroType::compile(&avro_document(path)?, &documents).map(Arc::new).map(Schema::Avro),
        "proto" => protobuf::compile_file(path, &paths).map(Schema::Protobuf),
        "json" => json::validate(read(path)?.as_bytes()).map(|_| Schema::Json),
        _ => Err(Error::invalid(
            "expected a file that ends in .avsc, .proto or .json, or a directory of imports",
        )),
    };
    let files = all.iter().filter(|file| file.id.is_some() || !file.path.is_dir());
    files
        .map(|file| Ok((file, compile(&file.path).map_err(|error| error.at(file.path.display()))?)))
        .collect()
}

fn extension(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_lowercase()
}

fn avro_document(path: &Path) -> Result<Document, Error> {
    Document::parse(path.display().to_string(), read(path)?)
}

/// Finds the type names whose meaning depends on the file, each with the error to report. If two files
/// disagree on one type, all types that they share are in doubt, because each may contain the disputed one.
fn find_ambiguous(compiled: &[(&SchemaFile, Schema)]) -> BTreeMap<String, Error> {
    let types_of = |(file, schema): &(&SchemaFile, Schema)| {
        let own = schema.named_types().into_iter().filter(|(name, _)| !is_built_in(name));
        (file.path.display().to_string(), own.collect::<BTreeMap<_, _>>())
    };
    let files: Vec<_> = compiled.iter().map(types_of).collect();

    let mut ambiguous = BTreeMap::new();
    for (index, (path, types)) in files.iter().enumerate() {
        for (earlier_path, earlier_types) in &files[..index] {
            let shared = types.keys().filter(|name| earlier_types.contains_key(*name));
            if shared.clone().any(|name| !types[name].has_definition_of(&earlier_types[name])) {
                ambiguous.extend(
                    shared.map(|name| (name.clone(), Error::disagreement(name, [earlier_path, path]))),
                );
            }
        }
    }
    ambiguous
}

pub(crate) fn is_built_in(name: &str) -> bool {
    name.starts_with("google.protobuf.") || name == "minikafka.Unknown"
}
