//! Reads and writes the *message indexes* of Confluent's framing, which say which of a file's messages a
//! record holds. They are a count, then an index for each level of nesting. A count of zero means the first
//! message.
//!
//! Writers disagree on the index of a nested message, because protoc declares a hidden message for each map:
//!
//! ```text
//! message Outer {                       Java    Python
//!   map<string, string> labels = 1;                0
//!   message A {}                          0        1
//!   message B {}                          1        2
//! }
//! ```
//!
//! A registry also moves the maps to the top, so its text does not show how many a writer has counted.

use prost_reflect::{FileDescriptor, MessageDescriptor};

use super::read::{decode, fits};
use crate::error::Error;
use crate::varint;

/// Whether a written index counts the hidden entry message that protoc declares for each map.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum MapEntries {
    /// As in the code that protoc generates from a file.
    Counted,
    /// As in Confluent's registry.
    Skipped,
}

/// Consumes the indexes at the start of `bytes`, and returns the one or more messages that they may mean.
pub(crate) fn read_indexes(
    file: &FileDescriptor,
    bytes: &mut &[u8],
) -> Result<Vec<MessageDescriptor>, Error> {
    if let Some(message) = read_apicurio_name(file, bytes) {
        return Ok(vec![message]);
    }

    let missing = || Error::invalid("the record names a message that the schema does not have");
    let mut next = || usize::try_from(varint::read(bytes)?).map_err(|_| missing());
    let count = next()?;
    let top_level_index = if count == 0 { 0 } else { next()? };
    let mut messages = vec![file.messages().nth(top_level_index).ok_or_else(missing)?];
    for _ in 1..count {
        let index = next()?;
        messages = messages.iter().flat_map(|parent| children_at(parent, index)).collect();
        if messages.is_empty() {
            return Err(missing());
        }
    }
    Ok(messages)
}

/// The nested messages that `index` may mean, depending on how many of the maps the writer has counted.
fn children_at(parent: &MessageDescriptor, index: usize) -> Vec<MessageDescriptor> {
    let declared = parent.child_messages().enumerate().filter(|(_, child)| !child.is_map_entry());
    let mut children = Vec::new();
    for (without_maps, (with_maps, child)) in declared.enumerate() {
        if (without_maps..=with_maps).contains(&index) {
            children.push(child);
        }
    }
    children
}

/// Consumes a type name at the start of `bytes`, if there is one. Apicurio's serializer writes a small
/// message instead of indexes, whose field 1 is the name of the type.
fn read_apicurio_name(file: &FileDescriptor, bytes: &mut &[u8]) -> Option<MessageDescriptor> {
    // The key of field 1 with the wire type "length-delimited".
    const NAME_KEY: u8 = 0x0a;
    let [size, NAME_KEY, name_size, rest @ ..] = *bytes else { return None };
    if size.checked_sub(2) != Some(*name_size) {
        return None;
    }
    let (name, rest) = rest.split_at_checked(usize::from(*name_size))?;
    let message = find(file, str::from_utf8(name).ok()?)?;
    *bytes = rest;
    Some(message)
}

/// Picks the message that the user has named, or else the only one that the payload fits.
pub(crate) fn choose(
    mut messages: Vec<MessageDescriptor>,
    name: Option<&str>,
    payload: &[u8],
) -> Result<MessageDescriptor, Error> {
    let file = messages[0].parent_file();
    if let Some(named) = name.and_then(|it| find(&file, it)).filter(|it| messages.contains(it)) {
        return Ok(named);
    }
    if messages.len() > 1 && messages.iter().any(|message| fits(message, payload)) {
        messages.retain(|message| fits(message, payload));
    }

    let reading = |it: &MessageDescriptor| {
        Ok::<_, Error>(format!("{} {:.50}", it.full_name(), decode(it, payload)?.text))
    };
    match &messages[..] {
        [one, other, ..] => Err(Error::invalid(format_args!(
            "it may be {} or {}, because writers count a nested message differently beside a map; choose with \
             the format subject#MESSAGE or id:N#MESSAGE",
            reading(one)?,
            reading(other)?
        ))),
        only => Ok(only[0].clone()),
    }
}

/// Looks up a message of this file by its name, with or without the package.
fn find(file: &FileDescriptor, name: &str) -> Option<MessageDescriptor> {
    let get =
        |name: &str| file.parent_pool().get_message_by_name(name).filter(|it| it.parent_file() == *file);
    get(name).or_else(|| get(&format!("{}.{name}", file.package_name())))
}

/// Writes the indexes of the message with this name, or else of the first.
pub(crate) fn write_indexes(
    file: &FileDescriptor,
    name: Option<&str>,
    map_entries: MapEntries,
    out: &mut Vec<u8>,
) -> Result<MessageDescriptor, Error> {
    let message = match name {
        Some(name) => find(file, name).ok_or_else(|| Error::UnknownMessage(name.to_owned()))?,
        None => file.messages().next().ok_or_else(|| Error::invalid("the schema has no message"))?,
    };

    let mut indexes = Vec::new();
    let mut current = message.clone();
    while let Some(parent) = current.parent_message() {
        let earlier = parent.child_messages().take_while(|it| *it != current);
        indexes.push(earlier.filter(|it| map_entries == MapEntries::Counted || !it.is_map_entry()).count());
        current = parent;
    }
    indexes.push(file.messages().take_while(|it| *it != current).count());
    if indexes == [0] {
        indexes.clear();
    }

    varint::write(indexes.len() as i64, out);
    indexes.into_iter().rev().for_each(|index| varint::write(index as i64, out));
    Ok(message)
}
