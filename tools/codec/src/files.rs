//! Schemas from files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use minikafka_model::properties::read_text;

use crate::avro::AvroType;
use crate::budget::check_size;
use crate::error::Error;
use crate::limits::MAX_SCHEMA_BYTES;
use crate::schema::{Schema, Type};
use crate::{json, protobuf};

/// `[ID=]FILE`. With an id, the file stands in for that schema of a registry.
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
    pub(crate) ambiguous: BTreeSet<String>,
}

impl Files {
    /// An Avro file may use the types of any other, so one that fails is tried again after the rest.
    pub(crate) fn load(all: &[SchemaFile]) -> Result<Self, Error> {
        let mut files = Self::default();
        let mut avro_texts = Vec::new();
        let mut pending: Vec<_> = all.iter().collect();
        while !pending.is_empty() {
            let mut failed = Vec::new();
            for file in &pending {
                let added = compile(&file.path, all, &mut avro_texts).and_then(|it| files.add(file.id, it));
                failed.extend(added.err().map(|error| (*file, error.at(file.path.display()))));
            }
            if failed.len() == pending.len() {
                // The file at fault may be any of them.
                let problems: Vec<_> = failed.iter().map(|(_, error)| error.to_string()).collect();
                return Err(Error::Invalid(problems.join("; ")));
            }
            pending = failed.into_iter().map(|(file, _)| file).collect();
        }
        Ok(files)
    }

    fn add(&mut self, id: Option<u32>, schema: Schema) -> Result<(), Error> {
        let types = schema.named_types();
        let redefined = types.iter().filter_map(|(name, new)| Some((name, self.by_name.get(name)?, new)));
        // A type with the same definition may contain the one that differs.
        if redefined.clone().any(|(_, old, new)| !old.has_definition_of(new)) {
            self.ambiguous.extend(redefined.map(|(name, ..)| name.clone()));
        }
        self.by_name.extend(types);
        if let Some(id) = id
            && self.by_id.insert(id, schema).is_some()
        {
            return Err(Error::invalid(format_args!("another file already has the id {id}")));
        }
        Ok(())
    }
}

fn read(path: &Path) -> Result<String, Error> {
    let text = File::open(path).and_then(read_text).map_err(Error::invalid)?;
    check_size(text.len(), MAX_SCHEMA_BYTES).map(|()| text)
}

fn compile(path: &Path, all: &[SchemaFile], avro_texts: &mut Vec<String>) -> Result<Schema, Error> {
    match path.extension().and_then(|it| it.to_str()) {
        Some("avsc") => {
            let text = read(path)?;
            let avro = AvroType::compile(&text, &[]).or_else(|_| AvroType::compile(&text, avro_texts))?;
            avro_texts.push(text);
            Ok(Schema::Avro(Arc::new(avro)))
        }
        Some("proto") => {
            let paths = [path].into_iter().chain(all.iter().map(|it| &*it.path));
            let paths: Vec<_> = paths.filter_map(|it| std::path::absolute(it).ok()).collect();
            // An import is relative to a root that the file does not name.
            let import = move |name: &str| {
                let roots = paths.iter().flat_map(|it| it.ancestors().skip(1));
                roots.map(|root| root.join(name)).find(|it| it.is_file()).map(|it| read(&it)).transpose()
            };
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            protobuf::compile(&name, read(path)?, import).map(Schema::Protobuf)
        }
        Some("json") => json::validate(read(path)?.as_bytes()).map(|_| Schema::Json),
        _ => Err(Error::invalid("a schema file must end in .avsc, .proto or .json")),
    }
}
