//! An option parser that behaves like jopt-simple, which most of Kafka's tools use.
//!
//! An option is its full name after one or two dashes. Its value follows an equals sign or is the next
//! argument, even if that starts with a dash. Other arguments are ignored. Values are validated on access.

use std::fmt::Write as _;
use std::str::FromStr;

use crate::java::{Exception, number_format};

/// One option of a tool.
#[derive(Debug)]
pub(crate) struct Opt {
    /// The name without dashes.
    pub(crate) name: &'static str,
    pub(crate) takes: Takes,
    pub(crate) help: &'static str,
}

/// Whether an option takes a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Takes {
    Nothing,
    /// A required value, with its label in the help.
    Value(&'static str),
    /// An optional value, with its label in the help.
    OptionalValue(&'static str),
}

/// An option that takes no value.
pub(crate) const fn flag(name: &'static str, help: &'static str) -> Opt {
    Opt { name, takes: Takes::Nothing, help }
}

/// An option with a value.
pub(crate) const fn value(name: &'static str, what: &'static str, help: &'static str) -> Opt {
    Opt { name, takes: Takes::Value(what), help }
}

/// Options that every tool accepts.
const COMMON_OPTIONS: &[Opt] = &[flag("help", "Print this text."), flag("version", "Print the version.")];

/// The options of one command line.
#[derive(Debug)]
pub(crate) struct ParsedOptions {
    table: &'static [Opt],
    /// The name and value of each option that was given, in order.
    found: Vec<(&'static str, Option<String>)>,
    /// Whether there were no arguments.
    pub(crate) is_empty: bool,
}

fn unrecognized(name: &str) -> Exception {
    Exception::new("joptsimple.UnrecognizedOptionException", format!("{name} is not a recognized option"))
}

fn looks_like_an_option(word: &str) -> bool {
    word.starts_with('-') && word != "-"
}

/// Looks up a word such as `--topic=orders`. Returns the option, and the value after `=` unless it is empty.
fn find_option<'a>(
    table: &'static [Opt],
    word: &'a str,
) -> Result<(&'static Opt, Option<&'a str>), Exception> {
    let long = word.strip_prefix("--");
    let body = long.unwrap_or(&word[1..]);
    let (name, inline) = body.split_once('=').map_or((body, None), |(name, value)| (name, Some(value)));

    match table.iter().chain(COMMON_OPTIONS).find(|option| option.name == name) {
        Some(option) => Ok((option, inline.filter(|value| !value.is_empty()))),
        None if long.is_some() => Err(unrecognized(name)),
        // After a single dash, the error names only the first letter.
        None => Err(unrecognized(&name.chars().next().map(String::from).unwrap_or_default())),
    }
}

impl ParsedOptions {
    /// Parses a command line. An unknown option or a missing value is an error.
    pub(crate) fn read(table: &'static [Opt], words: &[String]) -> Result<ParsedOptions, Exception> {
        let mut args = ParsedOptions { table, found: Vec::new(), is_empty: words.is_empty() };
        let mut words = words.iter().map(String::as_str).peekable();
        while let Some(word) = words.next() {
            if word == "--" {
                break;
            }
            if !looks_like_an_option(word) {
                continue;
            }

            let (option, inline) = find_option(table, word)?;
            let value = match (option.takes, inline) {
                (Takes::Nothing, _) => None,
                (_, Some(value)) => Some(value),
                (Takes::Value(_), None) => Some(words.next().ok_or_else(|| {
                    let text = format!("Option {} requires an argument", option.name);
                    Exception::new("joptsimple.OptionMissingRequiredArgumentException", text)
                })?),
                (Takes::OptionalValue(_), None) => words.next_if(|next| !looks_like_an_option(next)),
            };
            args.found.push((option.name, value.map(str::to_owned)));
        }
        Ok(args)
    }

    /// Whether the option was given.
    pub(crate) fn has(&self, name: &str) -> bool {
        debug_assert!(self.table.iter().chain(COMMON_OPTIONS).any(|option| option.name == name), "{name}");
        self.found.iter().any(|(found, _)| *found == name)
    }

    /// Every value of the option.
    pub(crate) fn values(&self, name: &str) -> Vec<&str> {
        debug_assert!(self.table.iter().any(|option| option.name == name), "{name}");
        self.found
            .iter()
            .filter(|(found, _)| *found == name)
            .filter_map(|(_, value)| value.as_deref())
            .collect()
    }

    /// Returns the value of an option. Multiple values are an error.
    pub(crate) fn value(&self, name: &str) -> Result<Option<&str>, Exception> {
        match self.values(name).as_slice() {
            [] => Ok(None),
            [value] => Ok(Some(value)),
            _ => {
                let text = format!("Found multiple arguments for option {name}, but you asked for only one");
                Err(Exception::new("joptsimple.MultipleArgumentsForOptionException", text))
            }
        }
    }

    /// Parses the single value of an option as a number.
    pub(crate) fn number<N: FromStr>(&self, name: &str) -> Result<Option<N>, Exception> {
        let Some(text) = self.value(name)? else { return Ok(None) };
        number(text).map(Some).ok_or_else(|| cannot_parse(text, name))
    }

    /// Returns the values of several options in the order of the command line. A flag has the empty value.
    pub(crate) fn values_in_order(&self, names: &[&str]) -> Vec<&str> {
        let given = self.found.iter().filter(|(found, _)| names.contains(found));
        given.map(|(_, value)| value.as_deref().unwrap_or_default()).collect()
    }

    /// The table of options, as `--help` prints it.
    pub(crate) fn table(&self) -> String {
        table(self.table)
    }
}

/// The exception for an invalid option value.
pub(crate) fn cannot_parse(text: &str, name: &str) -> Exception {
    let text = format!("Cannot parse argument '{text}' of option {name}");
    Exception::new("joptsimple.OptionArgumentConversionException", text)
}

/// Parses a number as Java does: a plus sign is allowed and whitespace is not.
fn number<N: FromStr>(text: &str) -> Option<N> {
    text.parse().ok()
}

/// Parses a delimited list with the errors of `Integer.parseInt`.
pub(crate) fn numbers(text: &str, between: char) -> Result<Vec<i32>, Exception> {
    text.split(between).map(|part| number(part).ok_or_else(|| number_format(part))).collect()
}

/// The column widths of the option table.
const LEFT: usize = 41;
const RIGHT: usize = 39;

/// Formats the options and their help in two columns, sorted by name.
fn table(options: &[Opt]) -> String {
    let mut options: Vec<&Opt> = options.iter().chain(COMMON_OPTIONS).collect();
    options.sort_by_key(|option| option.name);
    let mut text = format!("{:<LEFT$}Description\n{:<LEFT$}-----------\n", "Option", "------");
    for option in options {
        let name = match option.takes {
            Takes::Nothing => format!("--{}", option.name),
            Takes::Value(what) => format!("--{} <{what}>", option.name),
            Takes::OptionalValue(what) => format!("--{} [{what}]", option.name),
        };
        let left = wrapped(&name, LEFT - 2);
        let right = wrapped(option.help, RIGHT);
        for row in 0..left.len().max(right.len()) {
            let cell = |column: &[String]| column.get(row).cloned().unwrap_or_default();
            writeln!(text, "{:<LEFT$}{}", cell(&left), cell(&right))
                .expect("writing to a String cannot fail");
        }
    }
    text
}

/// Wraps text to `width` and indents continuation lines.
fn wrapped(text: &str, width: usize) -> Vec<String> {
    let options = textwrap::Options::new(width).subsequent_indent("  ").break_words(false);
    let lines = textwrap::wrap(text, options.word_splitter(textwrap::WordSplitter::NoHyphenation));
    lines.into_iter().map(String::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &[Opt] = &[
        flag("list", "List."),
        value("topic", "String: topic", "The topic to look at, or a long story about it that goes on."),
        Opt { name: "codec", takes: Takes::OptionalValue("String"), help: "A codec." },
    ];

    fn read(line: &str) -> Result<ParsedOptions, String> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        ParsedOptions::read(TABLE, &words).map_err(|error| error.to_string())
    }

    #[test]
    fn values_follow_whatever_they_look_like() {
        let args = read("stray -topic --list --codec --list --topic=x").expect("good");
        assert_eq!(args.values("topic"), ["--list", "x"]);
        assert!(args.has("list") && args.has("codec") && args.values("codec").is_empty());
        let error = args.value("topic").expect_err("two");
        assert_eq!(
            error.to_string(),
            "joptsimple.MultipleArgumentsForOptionException: Found multiple arguments for option topic, \
             but you asked for only one"
        );
    }

    #[test]
    fn option_prefixes_are_rejected() {
        for (line, name) in [("--top x", "top"), ("--nosuch=1", "nosuch"), ("-lst", "l")] {
            let error = read(line).expect_err("unknown");
            assert_eq!(
                error,
                format!("joptsimple.UnrecognizedOptionException: {name} is not a recognized option")
            );
        }
        assert!(read("--list -- --nosuch -").is_ok());
        let error = read("--topic").expect_err("nothing follows");
        assert!(error.ends_with("Option topic requires an argument"), "{error}");
    }

    #[test]
    fn the_table_fits_its_columns() {
        let text = table(TABLE);
        assert!(text.lines().all(|line| line.len() <= LEFT + RIGHT), "{text}");
        assert!(text.contains("\n--topic <String: topic>                  The topic to look at"), "{text}");
    }
}
