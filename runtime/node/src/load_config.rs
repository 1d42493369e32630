//! The configuration of a node: a file, the environment and the command line, merged over the defaults.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use minikafka_model::config::{Given, Note, Resolved, Source, broker_key, resolve};
use minikafka_model::encoding::{Comments, read_text};
use minikafka_model::properties;
use minikafka_security::sasl::JaasFile;

use crate::placeholders::Placeholders;

/// A validated configuration.
#[derive(Debug, Clone)]
pub struct LoadedConfig {
    /// One value per key.
    pub resolved: Resolved,
    /// Warnings about unknown keys and keys without effect.
    pub notes: Vec<Note>,
}

/// All problems found in a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigProblems(pub Vec<String>);

impl fmt::Display for ConfigProblems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("\n"))
    }
}

impl std::error::Error for ConfigProblems {}

/// Variables used by the official image and its scripts that are not configuration keys.
const NOT_KEYS: &[&str] = &[
    "KAFKA_DEBUG",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_OPTS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
];

/// Returns the process's environment. Unlike `std::env::vars`, it does not panic on invalid UTF-8.
pub fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned()))
}

/// Merges `file`, the environment (`KAFKA_*`, `KAFKA_CFG_*`, `CLUSTER_ID`) and `-X key=value` options, in
/// increasing precedence.
///
/// # Errors
/// All problems, each with its source (file and line, variable or command line).
pub fn load_config(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
    command_line: &[(String, String)],
) -> Result<LoadedConfig, ConfigProblems> {
    let Some(file) = file else { return load_config_text("", "", environment, command_line) };
    load_config_text(&file.display().to_string(), &read_config_file(file)?, environment, command_line)
}

pub(crate) fn read_config_file(file: &Path) -> Result<String, ConfigProblems> {
    std::fs::File::open(file)
        .and_then(|source| read_text(source, file, Comments::Properties))
        .map_err(|error| ConfigProblems(vec![format!("{} cannot be read: {error}", file.display())]))
}

/// Like [`load_config`], but takes the file's contents.
///
/// # Errors
/// All problems, each with its source.
pub fn load_config_text(
    name: &str,
    text: &str,
    environment: impl IntoIterator<Item = (String, String)>,
    command_line: &[(String, String)],
) -> Result<LoadedConfig, ConfigProblems> {
    load_config_texts(&[(name, text)], environment, command_line)
}

/// Like [`load_config_text`], for the names and contents of several files. Later files take precedence.
///
/// # Errors
/// All problems, each with its source.
pub fn load_config_texts(
    files: &[(&str, &str)],
    environment: impl IntoIterator<Item = (String, String)>,
    command_line: &[(String, String)],
) -> Result<LoadedConfig, ConfigProblems> {
    let mut given = Vec::new();
    for &(name, text) in files {
        let path: Arc<str> = name.into();
        for (line, key, value) in properties::parse(text) {
            given.push(Given { key, value, source: Source::File { path: path.clone(), line } });
        }
    }

    let mut environment: Vec<(String, String)> = environment.into_iter().collect();
    // `KAFKA_X` overrides `KAFKA_CFG_X`.
    environment.sort_by_key(|(name, _)| !name.starts_with("KAFKA_CFG_"));
    given.extend(environment.iter().cloned().filter_map(|(variable, value)| {
        let key = key_of_variable(&variable).filter(|key| !value.is_empty() || may_be_empty(key))?;
        Some(Given { key, value, source: Source::Environment { variable } })
    }));
    given.extend(command_line.iter().map(|(key, value)| Given {
        key: key.clone(),
        value: value.clone(),
        source: Source::CommandLine,
    }));
    remove_placeholder_variables(&mut given);

    let variables = BTreeMap::from_iter(environment);
    let variable = |name: &str| variables.get(name).cloned();
    let placeholders =
        Placeholders::replace(&mut given, &|name| variable(name).or_else(|| std::env::var(name).ok()));
    let mut found = resolve(given.clone());
    if let Some(file) = JaasFile::from_environment(&variable)
        && found.problems.is_empty()
    {
        given.extend(plain_users(&found.resolved, &file)?);
        found = resolve(given);
    }

    let problems = placeholders.report(&mut found);
    if problems.is_empty() {
        Ok(LoadedConfig { resolved: found.resolved, notes: found.notes })
    } else {
        Err(ConfigProblems(problems))
    }
}

/// Removes the unknown keys that come from a variable which a placeholder reads. If a value contains
/// `${env:KAFKA_PASSWORD}`, that variable holds a secret and is not meant to set the key `password`.
fn remove_placeholder_variables(given: &mut Vec<Given>) {
    let values: Vec<String> = given.iter().map(|setting| setting.value.clone()).collect();
    given.retain(|setting| match &setting.source {
        Source::Environment { variable } if broker_key(&setting.key).is_none() => {
            !values.iter().any(|value| value.contains(&format!(":{variable}}}")))
        }
        _ => true,
    });
}

/// Whether an empty variable sets this key. For other keys it is ignored, because Compose files often leave
/// variables empty.
pub fn may_be_empty(key: &str) -> bool {
    key.ends_with("ssl.endpoint.identification.algorithm")
}

/// Returns a `sasl.jaas.config` from the JAAS file for each listener that offers PLAIN and has none.
fn plain_users(config: &Resolved, file: &JaasFile) -> Result<Vec<Given>, ConfigProblems> {
    let names = config.listeners().unwrap_or_default().into_iter().map(|listener| listener.name);
    let lacks_users = |name: &String| {
        let mechanisms = config.listener_text(name, "sasl.enabled.mechanisms").unwrap_or_default();
        config.listener_protocol(name).uses_sasl()
            && !config.controller_listeners().contains(name)
            && mechanisms.split(',').any(|mechanism| mechanism.trim() == "PLAIN")
            && config.listener_override(name, "plain.sasl.jaas.config").is_none()
            && config.listener_text(name, "sasl.jaas.config").is_none()
    };
    let given = |name: String| {
        let name = name.to_ascii_lowercase();
        let module = file.module(&[&format!("{name}.KafkaServer"), "KafkaServer"], "PlainLoginModule");
        Ok(Given {
            key: format!("listener.name.{name}.plain.sasl.jaas.config"),
            value: module.map_err(|error| ConfigProblems(vec![error.to_string()]))?,
            source: Source::File { path: file.path.as_str().into(), line: 1 },
        })
    };
    names.filter(lacks_users).map(given).collect()
}

/// Maps an environment variable to its key, if any: `_` is a dot, `__` an underscore and `___` a dash.
#[must_use]
pub fn key_of_variable(variable: &str) -> Option<String> {
    if variable == "CLUSTER_ID" {
        return Some("minikafka.cluster.id".to_owned());
    }
    if NOT_KEYS.contains(&variable) {
        return None;
    }
    let name = variable.strip_prefix("KAFKA_CFG_").or_else(|| variable.strip_prefix("KAFKA_"))?;
    let key = name.to_ascii_lowercase().replace("___", "-").replace("__", "\0").replace('_', ".");
    let mut key = key.replace('\0', "_");
    if variable.starts_with("KAFKA_CFG_") {
        key = restore_sasl_listener_name(key);
    }
    Some(key).filter(|key| !key.is_empty())
}

/// Turns `listener.name.sasl.ssl.*` into `listener.name.sasl_ssl.*`, and likewise for `SASL_PLAINTEXT`.
/// Bitnami's image accepts these two listener names with a single underscore.
fn restore_sasl_listener_name(mut key: String) -> String {
    for name in ["ssl", "plaintext"] {
        let rest = key.strip_prefix(&format!("listener.name.sasl.{name}."));
        // A key such as `listener.name.sasl.ssl.client.auth` stays: it is `ssl.client.auth` of a listener
        // named SASL.
        if let Some(rest) = rest.filter(|rest| broker_key(&format!("{name}.{rest}")).is_none()) {
            key = format!("listener.name.sasl_{name}.{rest}");
        }
    }
    key
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn file(text: &str) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        file.write_all(text.as_bytes()).expect("written");
        file
    }

    const BROKER: &str = "process.roles=broker\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:9092\n\
        controller.listener.names=CONTROLLER\ncontroller.quorum.voters=101@127.0.0.1:9093\n";

    fn pair(key: &str, value: &str) -> (String, String) {
        (key.to_owned(), value.to_owned())
    }

    #[test]
    fn file_environment_and_command_line_are_merged() {
        let file =
            file(&format!("{BROKER}num.partitions=2\nnum.replica.fetchers=2\nmin.insync.replicas=2\n"));
        let environment = [
            pair("KAFKA_NUM_PARTITIONS", "3"),
            pair("KAFKA_CFG_NUM_REPLICA_FETCHERS", "3"),
            pair("KAFKA_HEAP_OPTS", "-Xmx1g"),
            pair("KAFKA_MESSAGE_MAX_BYTES", ""),
            pair("HOME", "/root"),
        ];
        let loaded =
            load_config(Some(file.path()), environment, &[pair("num.partitions", "4")]).expect("good");
        assert_eq!(loaded.resolved.int("num.partitions"), 4);
        assert_eq!(loaded.resolved.int("num.replica.fetchers"), 3);
        assert_eq!(loaded.resolved.int("min.insync.replicas"), 2);
        assert_eq!(loaded.resolved.int("message.max.bytes"), 1_048_588, "an empty variable is not set");
        assert_eq!(loaded.notes, []);
    }

    #[test]
    fn all_problems_name_their_source() {
        let file = file(&format!("{BROKER}\nmin.insync.replica=2\n"));
        let problems =
            load_config(Some(file.path()), [], &[pair("num.partitions", "x")]).expect_err("two problems");
        assert_eq!(problems.0.len(), 2);
        assert!(problems.0[0].contains(&format!("{}:7: unknown key", file.path().display())), "{problems}");
        assert!(problems.0[1].starts_with("command line: Invalid value x"), "{problems}");
    }

    #[test]
    fn a_missing_file_is_named() {
        let problems = load_config(Some(Path::new("/no/such.properties")), [], &[]).expect_err("missing");
        assert!(problems.to_string().contains("/no/such.properties"));
    }

    #[test]
    fn variables_become_keys() {
        assert_eq!(
            key_of_variable("KAFKA_LISTENER_NAME_A__B_X___Y").as_deref(),
            Some("listener.name.a_b.x-y")
        );
        assert_eq!(key_of_variable("CLUSTER_ID").as_deref(), Some("minikafka.cluster.id"));
        assert_eq!(key_of_variable("KAFKA_OPTS"), None);
        assert_eq!(key_of_variable("PATH"), None);
    }
}
