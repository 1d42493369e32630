//! Finds the definition of each name that a schema uses. The order of the documents never matters.
//!
//! A name is looked up in its own document, then among the top-level types of the other documents, and then
//! among their nested types. Two different definitions at the same step are an error.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::document::{Document, absolute, full_name, inner_schemas, namespace_of};
use crate::error::Error;

const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

/// Returns the root of `main` and all the definitions that it needs, with absolute names throughout.
pub(super) fn link(main: &Document, others: &[Document]) -> Result<(Value, Vec<Value>), Error> {
    let mut linker =
        Linker { all: others.iter().chain([main]).collect(), pending: Vec::new(), seen: BTreeSet::new() };
    let mut root = main.root.clone();
    linker.resolve_names(&mut root, "", main)?;

    let mut chosen: BTreeMap<String, (Value, &Document)> = BTreeMap::new();
    while let Some((name, document)) = linker.pending.pop() {
        let mut definition = document.definitions[&name].clone();
        linker.resolve_names(&mut definition, namespace_of(&name), document)?;
        if let Some((rival, rival_document)) = chosen.get(&name)
            && *rival != definition
        {
            return Err(Error::disagreement(&name, [&rival_document.origin, &document.origin]));
        }
        chosen.insert(name, (definition, document));
    }
    Ok((root, chosen.into_values().map(|(definition, _)| definition).collect()))
}

struct Linker<'a> {
    /// Every document, including the main one.
    all: Vec<&'a Document>,
    /// The definitions that are used, and whose own names are not resolved yet.
    pending: Vec<(String, &'a Document)>,
    /// The name and origin of each definition that has been pending.
    seen: BTreeSet<(String, &'a str)>,
}

impl<'a> Linker<'a> {
    /// Makes each type name in `schema` absolute, and queues its definition. `user` is the document that
    /// contains `schema`.
    fn resolve_names(
        &mut self,
        schema: &mut Value,
        namespace: &str,
        user: &'a Document,
    ) -> Result<(), Error> {
        match schema {
            Value::String(name) if PRIMITIVES.contains(&name.as_str()) => {}
            Value::String(name) => *name = absolute(&self.resolve(name, namespace, user)?),
            _ => {
                for inner in inner_schemas(schema) {
                    self.resolve_names(inner, namespace, user)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the full name that `written` means, and queues its definitions.
    ///
    /// As in Avro for Java, `Item` in the namespace `shop` means `shop.Item`, or else an `Item` without a
    /// namespace. If `user` itself defines either, no other document is searched.
    fn resolve(&mut self, written: &str, namespace: &str, user: &'a Document) -> Result<String, Error> {
        let meanings = [full_name(written, namespace), full_name(written, "")];
        let own = meanings.iter().find(|name| user.definitions.contains_key(*name));
        let found = match own {
            Some(name) => Some((name, vec![user])),
            None => meanings.iter().map(|name| (name, self.definers(name))).find(|(_, all)| !all.is_empty()),
        };
        let Some((name, definers)) = found else {
            return Err(Error::invalid(format_args!(
                "the type {} is not defined; it needs a --schema file or a reference",
                meanings[0]
            )));
        };

        for document in definers {
            if self.seen.insert((name.clone(), &document.origin)) {
                self.pending.push((name.clone(), document));
            }
        }
        Ok(name.clone())
    }

    /// The documents that define `name`, and so must agree on it. Documents that have it as their top-level
    /// type take precedence. Copies nested in other types count only if there is no such document.
    fn definers(&self, name: &str) -> Vec<&'a Document> {
        let definers = self.all.iter().copied().filter(|document| document.definitions.contains_key(name));
        let (dedicated, containing): (Vec<_>, Vec<_>) =
            definers.partition(|document| document.root == absolute(name));
        if dedicated.is_empty() { containing } else { dedicated }
    }
}
