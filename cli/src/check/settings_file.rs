//! Reads the flags of `minikafka check` from a TOML file.
//!
//! Each entry is translated into command-line words, so `jobs = 2` becomes `--jobs=2`, and clap then parses
//! them together with the real arguments. A flag on the command line replaces the file's entry.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command};
use minikafka_codec::SchemaFile;
use minikafka_command::{Failure, Outcome, errln, printable, read_commented};
use minikafka_model::encoding::Comments;
use toml::{Table, Value};

use crate::args::Check;

const DEFAULT_FILE: &str = "minikafka-check.toml";
/// The key, and the clap id, of the application's command line.
const COMMAND: &str = "command";
/// The index of the word after `minikafka check`.
const FIRST_FLAG: usize = 2;
/// The keys whose values are paths. They are resolved against the directory of the settings file.
const PATH_KEYS: [&str; 4] = ["config-template", "junit", "report-dir", "schema-registry-ca"];

/// Inserts the flags from the settings file into the program's arguments. Returns the arguments unchanged
/// unless the subcommand is `check` and has a settings file.
pub(crate) fn with_settings(mut words: Vec<OsString>) -> Outcome<Vec<OsString>> {
    if words.get(1).is_none_or(|it| it != "check") {
        return Ok(words);
    }
    let check = Check::augment_args(Command::new("check"));
    // Parse leniently to see which flags were typed. Required ones may be missing, since the file can supply
    // them.
    let Ok(given) = check.clone().ignore_errors(true).try_get_matches_from(&words[1..]) else {
        return Ok(words);
    };
    let Some(path) = settings_path(&given) else { return Ok(words) };

    let invalid = |problem: String| Failure::usage(format!("{}: {problem}", path.display()));
    for (key, value) in read_table(&path).map_err(invalid)? {
        let argument = argument_for_key(&check, &key).map_err(invalid)?;
        let directory = path.parent().unwrap_or(&path);
        let file_words =
            to_words(argument, &value, directory).map_err(|problem| invalid(format!("{key}: {problem}")))?;

        // `--schedule` conflicts with `--only` and `--explore`. So `--schedule` on the command line also
        // overrides `only` and `explore` in the file, and vice versa.
        let is_overridden = match &*key {
            "only" | "explore" if is_given(&given, "schedule") => true,
            "schedule" if is_given(&given, "only") || is_given(&given, "explore") => true,
            _ => is_given(&given, argument.get_id().as_str()),
        };
        if !is_overridden {
            // The application's command follows `--`, so it must come last. Flags go right after `check`.
            let index = if key == COMMAND { words.len() } else { FIRST_FLAG };
            words.splice(index..index, file_words.into_iter().map(OsString::from));
        } else if key == "env" {
            warn_of_dropped_variables(&path, &file_words, &given);
        } else if key == "accept" {
            errln!(
                "warning: --accept replaces the accept table of {}",
                printable(&path.display().to_string())
            );
        }
    }
    Ok(words)
}

fn is_given(given: &ArgMatches, id: &str) -> bool {
    given.value_source(id) == Some(ValueSource::CommandLine)
}

/// Returns the path of `--file`. Without that flag, returns the default file if it exists and the command
/// line lacks the application's command or its input.
fn settings_path(given: &ArgMatches) -> Option<PathBuf> {
    let is_complete = is_given(given, COMMAND) && (is_given(given, "input") || is_given(given, "feed"));
    let default = (!is_complete && Path::new(DEFAULT_FILE).exists()).then(|| PathBuf::from(DEFAULT_FILE));
    given.get_one::<PathBuf>("file").cloned().or(default)
}

/// Warns about the variables of the file's `env` table that are lost because `--env` replaces that table.
/// Without the warning, an application that lacks its database address would fail much later, for no visible
/// reason.
fn warn_of_dropped_variables(path: &Path, in_file: &[String], given: &ArgMatches) {
    let is_given = |name: &str| {
        given.get_many::<(String, String)>("env").into_iter().flatten().any(|(it, _)| it == name)
    };
    let names = in_file.iter().filter_map(|word| word.strip_prefix("--env=")?.split('=').next());
    let dropped: Vec<_> = names.map(str::trim).filter(|name| !is_given(name)).collect();
    if !dropped.is_empty() {
        let problem =
            format!("--env replaces the env table of {}, and drops {}", path.display(), dropped.join(", "));
        errln!("warning: {}; repeat those that the application needs", printable(&problem));
    }
}

fn read_table(path: &Path) -> Result<Table, String> {
    let text = read_commented(path, Comments::Hash).map_err(|error| format!("cannot read it: {error}"))?;
    text.parse().map_err(|error: toml::de::Error| {
        let before = text.bytes().take(error.span().map_or(0, |it| it.start));
        format!("line {}: {}", before.filter(|it| *it == b'\n').count() + 1, error.message())
    })
}

/// Returns an argument's key in the file, which is its long flag. Only the application's command has none.
fn key_of(argument: &Arg) -> &str {
    argument.get_long().unwrap_or(COMMAND)
}

fn argument_for_key<'a>(check: &'a Command, key: &str) -> Result<&'a Arg, String> {
    let arguments = || check.get_arguments().filter(|it| key_of(it) != "file");
    arguments().find(|it| key_of(it) == key).ok_or_else(|| {
        format!("unknown key {key:?}; use {}", arguments().map(key_of).collect::<Vec<_>>().join(", "))
    })
}

fn to_text(value: &Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Integer(number) => Ok(number.to_string()),
        other => Err(format!(
            "expected a string in quotes or an integer, but found this type: {}",
            other.type_str()
        )),
    }
}

/// Translates one entry of the file into words of the command line.
fn to_words(argument: &Arg, value: &Value, directory: &Path) -> Result<Vec<String>, String> {
    let key = key_of(argument);
    if key == COMMAND {
        return command_words(value);
    }
    if key == "accept" && has_nested_table(value) {
        return Err(r#"expected one table with quoted keys, such as accept."outage/acks-0" = "the reason""#
            .to_owned());
    }

    let values: Vec<String> = match (argument.get_action(), value) {
        (ArgAction::SetTrue, Value::Boolean(true)) => return Ok(vec![format!("--{key}")]),
        (ArgAction::SetTrue, Value::Boolean(false)) => return Ok(Vec::new()),
        (ArgAction::SetTrue, _) => return Err("expected true or false".to_owned()),
        (ArgAction::Append, Value::Array(items)) => items.iter().map(to_text).collect::<Result<_, _>>()?,
        (ArgAction::Append, Value::Table(table)) => table
            .iter()
            .map(|(name, it)| match to_text(it) {
                Ok(text) => Ok(format!("{name}={text}")),
                Err(problem) => Err(format!("{name}: {problem}; a flag must stand above the line [{key}]")),
            })
            .collect::<Result<_, _>>()?,
        _ if PATH_KEYS.contains(&key) => vec![directory.join(to_text(value)?).display().to_string()],
        _ => vec![to_text(value)?],
    };

    let values =
        values.into_iter().map(|it| if key == "schema" { resolve_schema(directory, &it) } else { it });
    values.map(|value| validate(argument, &value).map(|()| format!("--{key}={value}"))).collect()
}

/// The application's command line, after `--`.
fn command_words(value: &Value) -> Result<Vec<String>, String> {
    let Value::Array(items) = value else {
        return Err(r#"expected a list such as ["python", "app.py"]"#.to_owned());
    };
    let mut words = vec!["--".to_owned()];
    for item in items {
        words.push(to_text(item)?);
    }
    Ok(words)
}

fn has_nested_table(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(Value::is_table),
        Value::Table(table) => table.values().any(Value::is_table),
        _ => false,
    }
}

/// Resolves the path in `[ID=]FILE` against `directory`.
fn resolve_schema(directory: &Path, text: &str) -> String {
    let SchemaFile { id, path } = SchemaFile::parse(text);
    format!("{}{}", id.map(|id| format!("{id}=")).unwrap_or_default(), directory.join(path).display())
}

/// Checks one value with its flag's parser. The later parse of the whole command line would find the same
/// mistake, but its error could not name the settings file.
fn validate(argument: &Arg, value: &str) -> Result<(), String> {
    let alone = Arg::new("value")
        .value_parser(argument.get_value_parser().clone())
        .value_delimiter(argument.get_value_delimiter());
    Command::new("check").arg(alone).try_get_matches_from(["check", "--", value]).map(drop).map_err(|error| {
        let names =
            || argument.get_possible_values().iter().map(|it| it.get_name().to_owned()).collect::<Vec<_>>();
        std::error::Error::source(&error)
            .map_or_else(|| format!("{value:?} is none of {}", names().join(", ")), ToString::to_string)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(settings: &str, given: &str) -> String {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("c.toml");
        std::fs::write(&path, settings).expect("it is writable");
        let words = format!("minikafka check -f {} {given}", path.display());
        let text = match with_settings(words.split_whitespace().map(OsString::from).collect()) {
            Ok(words) => words[2..].join(" ".as_ref()).display().to_string(),
            Err(failure) => failure.message().to_owned(),
        };
        text.replace(&directory.path().display().to_string(), "D")
    }

    #[test]
    fn keys_become_flags_unless_the_command_line_has_them() {
        for (settings, given, expected) in [
            ("\u{feff}input = 'a'\r\ncommand = ['app', '-v']", "", "--input=a -f D/c.toml -- app -v"),
            (
                "output = ['a', 'b']\ncommand = ['app']",
                "--output c -- other",
                "-f D/c.toml --output c -- other",
            ),
            ("ordered = true\nfilter = false\njobs = 2", "", "--ordered --jobs=2 -f D/c.toml"),
            ("junit = 'j.xml'\n[env]\nA = '{dir}'", "", "--junit=D/j.xml --env=A={dir} -f D/c.toml"),
            ("schema = ['a.avsc', '7=b.proto']", "", "--schema=D/a.avsc --schema=7=D/b.proto -f"),
            (
                "skip = ['zombie']\naccept.'outage/acks-0' = 'a=b'",
                "",
                "--skip=zombie --accept=outage/acks-0=a=b",
            ),
            ("accept.acks-0 = ''", "", "D/c.toml: accept: \"acks-0\" needs a reason"),
            ("[[accept]]\nmistake = 'acks-0'", "", "D/c.toml: accept: expected one table"),
            ("schedule = 'outage'", "--only zombie", "-f D/c.toml --only zombie"),
            ("explore = '5m'", "--schedule zombie", "-f D/c.toml --schedule zombie"),
            ("inptu = 'a'", "", "D/c.toml: unknown key \"inptu\"; use input,"),
            ("\ninput = a", "", "D/c.toml: line 2:"),
            ("drain = '3 laps'", "", "D/c.toml: drain: expected a duration"),
            ("only = ['quake']", "", "D/c.toml: only: \"quake\" is none of write-rejected,"),
            ("input = ['a', 'b']", "", "D/c.toml: input: expected a string"),
            ("command = 'app -v'", "", "D/c.toml: command: expected a list"),
        ] {
            let found = expand(settings, given);
            assert!(found.starts_with(expected), "{settings}: {found}");
        }
    }
}
