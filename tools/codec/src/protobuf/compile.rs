//! Compiles the text of a `.proto` file with its imports.

use std::cell::RefCell;
use std::str::Chars;

use prost_reflect::FileDescriptor;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use protox::Compiler;
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::any;
use super::built_in::{self, CONFLUENT_META};
use super::descriptor::{self, NO_EDITIONS};
use crate::budget::{SchemaBudget, check_name};
use crate::error::Error;
use crate::limits::MAX_DEPTH;

/// Compiles `text` as the file `name`. `import` returns the text of an imported file, or `None`.
pub(crate) fn compile(
    name: &str,
    text: String,
    import: impl Fn(&str) -> Result<Option<String>, Error> + 'static,
) -> Result<FileDescriptor, Error> {
    let root = name.to_owned();
    let find = move |name: &str| if name == root { Ok(Some(text.clone())) } else { import(name) };
    let mut compiler = Compiler::with_file_resolver(Resolver { find, budget: RefCell::default() });
    compiler.open_file(name).map_err(|error| match error.file() {
        // Only the `Debug` output has the line and column.
        Some(_) => Error::invalid(format_args!("{error:?}")),
        None => Error::invalid(error),
    })?;

    if any::is_used(&compiler.descriptor_pool()) {
        compiler.open_files(any::IMPLIED_FILES).map_err(Error::invalid)?;
    }
    compiler
        .descriptor_pool()
        .get_file_by_name(name)
        .ok_or_else(|| Error::invalid("the file name is invalid"))
}

/// Supplies files to the compiler: Google's standard ones, then those of `find`, then the registry's built-in
/// ones.
struct Resolver<F> {
    find: F,
    budget: RefCell<SchemaBudget>,
}

impl<F: Fn(&str) -> Result<Option<String>, Error>> FileResolver for Resolver<F> {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        if let Ok(standard) = GoogleFileResolver::new().open_file(name) {
            return Ok(standard);
        }
        let text = (self.find)(name).map_err(protox::Error::new)?.or_else(|| built_in::source(name));
        let text = text.ok_or_else(|| protox::Error::file_not_found(name))?;
        self.budget.borrow_mut().spend(text.len()).map_err(protox::Error::new)?;
        let file = match descriptor::from_base64(name, &text).map_err(protox::Error::new)? {
            Some(compiled) => File::from_file_descriptor_proto(compiled),
            None => parse(name, &text)?,
        };
        let parsed = file.file_descriptor_proto();
        check_package(parsed)
            .and_then(|()| check_map_entries(&parsed.message_type))
            .map_err(protox::Error::new)?;
        Ok(file)
    }
}

fn parse(name: &str, text: &str) -> Result<File, protox::Error> {
    check_limits(text).map_err(protox::Error::new)?;
    let file = File::from_source(name, text).map_err(|error| {
        if !is_caused_by_edition(&error) {
            return error;
        }
        protox::Error::new(Error::invalid(NO_EDITIONS).at(name))
    })?;

    // Confluent's registry accepts its own options without their import.
    let uses_meta = text.contains("(confluent.") || text.contains("(.confluent.");
    let imports_meta = file.file_descriptor_proto().dependency.iter().any(|it| it.ends_with(CONFLUENT_META));
    if uses_meta && !imports_meta && file.file_descriptor_proto().package() != "confluent" {
        return File::from_source(name, &format!("{text}\nimport \"{CONFLUENT_META}\";"));
    }
    Ok(file)
}

/// Whether the parser stopped at the keyword `edition`. protox keeps the kind of a syntax error private, so only the
/// text names the token.
fn is_caused_by_edition(error: &protox::Error) -> bool {
    error.to_string().ends_with("found 'edition'")
}

/// Refuses a file that defines types in `google.protobuf`, or whose package name is too long. prost-reflect
/// relies on the shapes of the standard types, and panics if a schema defines them differently.
fn check_package(file: &FileDescriptorProto) -> Result<(), Error> {
    let defines = |name| file.message_type.iter().any(|it| it.name() == name);
    let is_standard = match file.package() {
        "" => defines("google"),
        "google" => defines("protobuf"),
        package => package == "google.protobuf",
    };
    if is_standard {
        return Err(Error::invalid("the package google.protobuf is built in; import its files instead"));
    }
    check_name(file.package().len())
}

/// Refuses a map entry that does not consist of a valid key and a value. A schema may declare the entry
/// itself, as a message with `option map_entry`, and prost-reflect panics if it has another shape.
fn check_map_entries(messages: &[DescriptorProto]) -> Result<(), Error> {
    let is_key = |it: &FieldDescriptorProto| {
        it.type_name.is_none()
            && !matches!(
                it.r#type(),
                Type::Float | Type::Double | Type::Bytes | Type::Enum | Type::Message | Type::Group
            )
    };
    messages.iter().try_for_each(|message| {
        let options = message.options.iter().flat_map(|it| &it.uninterpreted_option);
        let is_entry = options.flat_map(|it| &it.name).any(|it| it.name_part == "map_entry")
            || message.options.as_ref().is_some_and(|it| it.map_entry());
        let field =
            |number| message.field.iter().find(|it| it.number() == number && it.label() != Label::Repeated);
        let is_pair = message.field.len() == 2 && field(1).is_some_and(is_key) && field(2).is_some();
        if is_entry && !is_pair {
            return Err(Error::invalid(
                "a map entry needs a key of an integer, bool or string type, and a value",
            )
            .at(message.name()));
        }
        check_map_entries(&message.nested_type)
    })
}

/// Refuses names that are too long and nesting that is too deep, before the compiler sees them.
///
/// The compiler recurses into the value of an option, which nests with brackets and with each dot of its name.
fn check_limits(text: &str) -> Result<(), Error> {
    let mut closers = Vec::new();
    let mut dots = 0;
    let mut name_bytes = 0;
    let mut chars = text.chars();
    while let Some(next) = chars.next() {
        let rest = chars.as_str();
        match next {
            '/' if rest.starts_with('*') => chars = text_after(&rest[1..], "*/").chars(),
            '/' if rest.starts_with('/') => chars = text_after(rest, "\n").chars(),
            '#' => chars = text_after(rest, "\n").chars(),
            '"' | '\'' => skip_string(&mut chars, next),
            '{' => closers.push('}'),
            '[' => closers.push(']'),
            '<' => closers.push('>'),
            '.' => dots += 1,
            '=' | ';' | ':' | ',' => dots = 0,
            _ if closers.last() == Some(&next) => {
                closers.pop();
                if next == '}' {
                    dots = 0;
                }
            }
            _ => {}
        }

        name_bytes = if next.is_ascii_alphanumeric() || next == '_' { name_bytes + 1 } else { 0 };
        check_name(name_bytes)?;
        if closers.len() + dots > MAX_DEPTH {
            return Err(Error::TooDeep);
        }
    }
    Ok(())
}

/// What follows the first `end`, or nothing if there is none.
fn text_after<'a>(text: &'a str, end: &str) -> &'a str {
    text.split_once(end).map_or("", |(_, after)| after)
}

/// Skips the rest of a string literal, up to its closing `quote` or the end of the line.
fn skip_string(chars: &mut Chars<'_>, quote: char) {
    while let Some(next) = chars.next() {
        if next == quote || next == '\n' {
            return;
        }
        if next == '\\' {
            chars.next();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edition_is_told_from_other_syntax_errors() {
        let error = |text| File::from_source("a.proto", text).expect_err("a syntax error");
        assert!(is_caused_by_edition(&error(r#"edition = "2023";"#)));
        assert!(!is_caused_by_edition(&error(r#"version = "2023";"#)));
    }
}
