//! Builds the command line that a report of `minikafka check` prints for repeating one run.
//!
//! It is made from the check's own arguments. Reports end up in CI logs, so a shell variable replaces each
//! password in a URL, and each `--env` or `--header` value whose name suggests a secret. For example,
//! `--env PGPASSWORD=x` becomes `--env PGPASSWORD="${PGPASSWORD?}"`.

use std::path::Path;
use std::sync::LazyLock;

use minikafka_check::Invocation;
use regex::Regex;

use crate::shell::quoted;

/// The flags that are left out. The repeating command selects its own run, and must not overwrite the JUnit
/// report in which it is printed.
const OMITTED_FLAGS: [&str; 6] = ["--junit", "--only", "--skip", "--explore", "--schedule", "--seed"];
/// The names of variables and headers whose values are secret.
static SECRET_NAME: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        "(?i)password|pass$|secret|token$|credential|(api|access|private).?key|jaas|authorization|cookie",
    )
    .expect("it is valid")
});
/// Captures the password in `scheme://user:password@host`, unless it contains a shell variable.
static URL_PASSWORD: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"://[^/\s:@]*:([^/\s$]+)@").expect("it is valid"));

/// Splits a command line at `--` into the check's flags and the application, both quoted for a shell.
pub(super) fn from_args(words: impl IntoIterator<Item = String>) -> Invocation {
    let mut words = words.into_iter();
    let mut flags = Vec::new();
    while let Some(word) = words.next().filter(|word| word != "--") {
        let (flag, attached) = split_flag(&word);
        let mut value = || attached.map(str::to_owned).or_else(|| words.next()).unwrap_or_default();
        if OMITTED_FLAGS.contains(&flag) {
            // Skip the flag's value too, which may be the next word.
            drop(value());
        } else if matches!(flag, "--env" | "--header" | "-H") {
            flags.push(format!("{flag} {}", quote_setting(&value())));
        } else if attached.is_some() {
            flags.push(format!("{}={}", quote(flag), quote(&value())));
        } else {
            flags.push(quote(&word));
        }
    }

    let application: Vec<_> = words.map(|word| quote(&word)).collect();
    let application =
        if application.is_empty() { String::new() } else { format!("-- {}", application.join(" ")) };
    Invocation { flags: flags.join(" "), application }
}

/// Splits `--flag=value` or `-Hvalue` into the flag and its value. Any other word has no attached value.
fn split_flag(word: &str) -> (&str, Option<&str>) {
    match (word.strip_prefix("-H"), word.split_once('=')) {
        (Some(header), _) if !header.is_empty() => ("-H", Some(header.trim_start_matches('='))),
        (_, Some((flag, value))) if flag.starts_with("--") => (flag, Some(value)),
        _ => (word, None),
    }
}

/// Returns `"${NAME?}"`, which a shell replaces by the variable's value, or rejects if the variable is not
/// set.
fn shell_variable(name: &str) -> String {
    format!("\"${{{}?}}\"", name.replace(|it: char| !it.is_ascii_alphanumeric(), "_"))
}

/// Quotes a word for a shell, and replaces the password of any URL in it by `$PASSWORD`.
fn quote(word: &str) -> String {
    match URL_PASSWORD.captures(word).and_then(|url| url.get(1)) {
        Some(password) => {
            [quote(&word[..password.start()]), shell_variable("PASSWORD"), quote(&word[password.end()..])]
                .concat()
        }
        None => quoted(Path::new(word)),
    }
}

/// Quotes `NAME=VALUE`. If the name suggests a secret, the value is replaced by the shell variable of that
/// name.
fn quote_setting(text: &str) -> String {
    match text.split_once('=') {
        Some((name, _)) if SECRET_NAME.is_match(name) => format!("{}={}", quote(name), shell_variable(name)),
        _ => quote(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_repeat_keeps_text_as_text_and_has_no_secret() {
        for (given, flags, application) in [
            ("mk|check|--only|outage|--seed=4|-f|c.toml", "mk check -f c.toml", ""),
            ("mk|--results=cat $D|--|a||--seed|it's", "mk --results='cat $D'", r#"-- a '' --seed "it's""#),
            (
                "mk|--env|A={dir}|--env=PGPASSWORD=x",
                r#"mk --env 'A={dir}' --env PGPASSWORD="${PGPASSWORD?}""#,
                "",
            ),
            ("mk|--results|psql pg://me:x@db", r#"mk --results 'psql pg://me:'"${PASSWORD?}"@db"#, ""),
            (
                "mk|-HX-Api-Key=x|--env=PARTITION_KEY=id",
                r#"mk -H X-Api-Key="${X_Api_Key?}" --env 'PARTITION_KEY=id'"#,
                "",
            ),
        ] {
            let found = from_args(given.split('|').map(str::to_owned));
            assert_eq!((&*found.flags, &*found.application), (flags, application));
        }
    }
}
