//! Turns the check's own command line into the one that repeats a run. Reports end up in CI logs, so it has no secrets.

use std::path::Path;

use minikafka_check::Invocation;

use crate::shell::quoted;

/// The repeat has its own values for these.
const REPLACED: [&str; 5] = ["--only", "--skip", "--explore", "--schedule", "--seed"];
const SECRET_NAMES: [&str; 6] = ["PASS", "SECRET", "TOKEN", "CREDENTIAL", "_KEY", "JAAS"];

pub(super) fn of(words: impl IntoIterator<Item = String>) -> Invocation {
    let mut words = words.into_iter();
    let mut flags = Vec::new();
    while let Some(word) = words.next().filter(|word| word != "--") {
        let (flag, attached) =
            word.split_once('=').map_or((&*word, None), |(flag, value)| (flag, Some(value)));
        let mut value = || attached.map(str::to_owned).or_else(|| words.next()).unwrap_or_default();
        match flag {
            _ if REPLACED.contains(&flag) => drop(value()),
            "--env" => flags.push(format!("--env {}", variable(&value()))),
            "--schema-registry" => flags.push(format!("{flag} {}", registry(&value()))),
            _ => flags.push(quote(&word)),
        }
    }

    let application: Vec<_> = words.map(|word| quote(&word)).collect();
    let application =
        if application.is_empty() { String::new() } else { format!("-- {}", application.join(" ")) };
    Invocation { flags: flags.join(" "), application }
}

fn quote(word: &str) -> String {
    match word.split_once('=') {
        _ if word.is_empty() => "''".to_owned(),
        Some((flag, value)) if flag.starts_with("--") => {
            format!("{}={}", quote(flag), quoted(Path::new(value)))
        }
        _ => quoted(Path::new(word)),
    }
}

fn has_password(url: &str) -> bool {
    let user = url.split_once("://").and_then(|(_, rest)| rest.split_once('@'));
    user.is_some_and(|(user, _)| user.contains(':'))
}

/// A secret comes from the shell's variable of the same name. The shell complains if that is not set.
fn variable(setting: &str) -> String {
    let (name, value) = setting.split_once('=').unwrap_or_default();
    let is_secret = has_password(value) || SECRET_NAMES.iter().any(|it| name.to_uppercase().contains(it));
    if !is_secret {
        return quote(setting);
    }
    let in_shell = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
    format!("{}=\"${{{in_shell}?}}\"", quote(name))
}

fn registry(url: &str) -> String {
    if url.contains('@') { r#""${MINIKAFKA_SCHEMA_REGISTRY?}""#.to_owned() } else { quote(url) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_repeat_keeps_text_as_text_and_has_no_secret() {
        for (given, flags, application) in [
            ("mk|check|--only|outage|--seed=4|-f|c.toml", "mk check -f c.toml", ""),
            ("mk|--results=cat $D|--|a||--seed|it's", "mk --results='cat $D'", r"-- a '' --seed 'it'\''s'"),
            (
                "mk|--env|A={dir}|--env=PGPASSWORD=x",
                r#"mk --env 'A={dir}' --env PGPASSWORD="${PGPASSWORD?}""#,
                "",
            ),
            ("mk|--env|DB=pg://me:x@db", r#"mk --env DB="${DB?}""#, ""),
            (
                "mk|--schema-registry=http://me:x@r",
                r#"mk --schema-registry "${MINIKAFKA_SCHEMA_REGISTRY?}""#,
                "",
            ),
        ] {
            let found = of(given.split('|').map(str::to_owned));
            assert_eq!((&*found.flags, &*found.application), (flags, application));
        }
    }
}
