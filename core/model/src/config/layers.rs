//! Merges settings into one value per key (defaults < file < environment < command line) and collects all
//! problems.

use std::collections::BTreeMap;
use std::fmt;

use super::effect::{STANDARD_AUTHORIZER, Scope, no_effect, setting_warning};
use super::key::{BadValue, KeyDef};
use super::resolved::{Resolved, Value};
use super::source::{Note, Source};
use super::syntax::{ListenerKey, check_pem_value, is_key_like, misspelled_key};
use super::{broker_key, broker_keys, topic_keys, topic_row};

/// A setting before validation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Given {
    pub key: String,
    /// The value as written.
    pub value: String,
    /// Where it was set.
    pub source: Source,
}

/// Why a configuration cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Problem {
    /// No such key.
    UnknownKey {
        /// The key as written.
        key: String,
        /// Where it was set.
        source: Source,
        /// A suggested correction.
        hint: Option<String>,
    },
    /// An invalid value.
    BadValue {
        /// Why the value was rejected.
        error: BadValue,
        /// Where it was set.
        source: Source,
    },
    /// A required setting is missing, or settings contradict each other.
    Conflict(String),
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::UnknownKey { key, source, hint } => {
                write!(f, "{source}: unknown key {key}")?;
                hint.as_ref().map_or(Ok(()), |hint| write!(f, "; {hint}"))
            }
            Problem::BadValue { error, source } => write!(f, "{source}: {error}"),
            Problem::Conflict(text) => f.write_str(text),
        }
    }
}

/// The result of [`resolve`].
#[derive(Debug, Clone)]
pub struct Resolution {
    /// One value per key.
    pub resolved: Resolved,
    /// The errors in the configuration. It can be used only if this is empty.
    pub problems: Vec<Problem>,
    /// Warnings to show to the user.
    pub notes: Vec<Note>,
}

/// Keys that Kafka has renamed.
const RENAMED: &[(&str, &str)] = &[("broker.id", "node.id")];
/// The predecessors of the standard authorizer, which enforce the same ACLs.
const ZOOKEEPER_AUTHORIZERS: [&str; 2] =
    ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];
/// The prefix of per-listener settings.
const PER_LISTENER: &str = "listener.name.";

/// Merges and validates settings. The source with the higher precedence wins; within a source, the later
/// setting does.
pub fn resolve(given: impl IntoIterator<Item = Given>) -> Resolution {
    let mut merger = Merger::new();
    for setting in given {
        // If a multi-line PEM value lacks its line continuations, its remaining lines are parsed as separate
        // settings. Stop here, because reporting those as unknown keys could print a private key.
        if let Err(problem) = check_pem_value(&setting.key, &setting.value) {
            merger.problems.push(Problem::Conflict(format!("{}: {problem}", setting.source)));
            break;
        }
        merger.add(setting);
    }
    merger.finish()
}

/// The settings that [`resolve`] has seen so far.
#[derive(Default)]
struct Merger {
    /// The value of each broker key.
    values: BTreeMap<&'static str, Value>,
    /// The settings whose keys are not in the table of broker keys, by their name in lower case. These are
    /// the `listener.name.*` settings and those with an unknown key.
    unlisted: BTreeMap<String, Value>,
    /// The entries of `unlisted` that have no effect, by their name as written.
    ignored: BTreeMap<String, Value>,
    /// The last value given for each of `node.id` and its old name `broker.id`. If both are set, they must be
    /// equal.
    node_ids: BTreeMap<String, String>,
    problems: Vec<Problem>,
    notes: Vec<Note>,
}

impl Merger {
    fn new() -> Merger {
        let values = broker_keys().map(|key| (key.name, Value::default_of(key))).collect();
        Merger { values, ..Merger::default() }
    }

    /// Adds one setting, after translating an old key or authorizer class to its current name.
    fn add(&mut self, Given { key, mut value, source }: Given) {
        if key == "authorizer.class.name" && ZOOKEEPER_AUTHORIZERS.contains(&value.trim()) {
            let note = format!("{source}: {} needs ZooKeeper; using {STANDARD_AUTHORIZER}", value.trim());
            self.notes.push(Note(note));
            value = STANDARD_AUTHORIZER.to_owned();
        }

        let mut name = key.as_str();
        if let Some((old, new)) = RENAMED.iter().find(|(old, _)| *old == key) {
            self.notes.push(Note(format!("{source}: {old} is now called {new}")));
            name = new;
        }
        if name == "node.id" {
            self.node_ids.insert(key.clone(), value.trim().to_owned());
        }

        match broker_key(name) {
            Some(definition) => self.add_known(definition, &value, source),
            None => self.add_unlisted(name.to_ascii_lowercase(), Given { key, value, source }),
        }
    }

    /// Validates the value of a broker key, and stores it unless a source with higher precedence has set the
    /// key.
    fn add_known(&mut self, definition: &KeyDef, value: &str, source: Source) {
        if let Err(error) = definition.check(value) {
            self.problems.push(Problem::BadValue { error, source });
        } else if let Some(known) = self.values.get_mut(definition.name)
            && takes_precedence(&source, known.source())
        {
            *known = Value::given(value.trim().to_owned(), source);
        }
    }

    /// Adds a per-listener setting or one with an unknown key. `name` is the key in lower case.
    fn add_unlisted(&mut self, name: String, Given { key, value, source }: Given) {
        if name.starts_with(PER_LISTENER) {
            self.notes.extend(no_effect_note(&name, &value, &source));
        } else {
            report_unknown(key.clone(), source.clone(), &mut self.problems, &mut self.notes);
        }

        if self.unlisted.get(&name).is_none_or(|known| takes_precedence(&source, known.source())) {
            let value = Value::given(value.trim().to_owned(), source);
            if no_effect(&name).is_some() {
                self.ignored.insert(key, value.clone());
            }
            self.unlisted.insert(name, value);
        }
    }

    /// Runs the checks that need the final values.
    fn finish(self) -> Resolution {
        let Merger { values, unlisted, ignored, node_ids, mut problems, mut notes } = self;
        let mut resolved = Resolved::new(values);
        resolved.ignored = ignored;
        let with_effect = unlisted.clone().into_iter().filter(|(key, _)| no_effect(key).is_none());
        resolved.per_listener.extend(with_effect);

        for (key, value) in resolved.entries().filter(|(key, _)| resolved.is_given(key.name)) {
            notes.extend(no_effect_note(key.name, value.text().unwrap_or_default(), value.source()));
        }
        if let (Some(old), Some(new)) = (node_ids.get("broker.id"), node_ids.get("node.id"))
            && old != new
        {
            problems.push(Problem::Conflict(format!(
                "broker.id ({old}) and node.id ({new}) must be equal; remove broker.id"
            )));
        }

        // A rejected setting was not applied, so checking the settings against each other could report false
        // conflicts.
        if problems.is_empty() {
            if let Some(voter) = resolved.implied_sole_voter() {
                let source = resolved.source("controller.quorum.bootstrap.servers").clone();
                resolved.set("controller.quorum.voters", Value::given(voter.to_string(), source));
            }
            problems.extend(resolved.conflicts().into_iter().map(Problem::Conflict));
            check_security(&resolved, &unlisted, &mut problems, &mut notes);
        }
        Resolution { resolved, problems, notes }
    }
}

/// Reports the security settings that the node would ignore.
///
/// On a node that uses TLS, SASL or ACLs, an invalid or unsupported setting is a problem, which stops the
/// start: ignoring it could admit clients that the operator meant to refuse. A supported setting that this
/// node has no use for only causes a warning.
fn check_security(
    resolved: &Resolved,
    unlisted: &BTreeMap<String, Value>,
    problems: &mut Vec<Problem>,
    notes: &mut Vec<Note>,
) {
    let is_secured = resolved.is_secured();
    let known = resolved.entries().map(|(key, value)| (key.name, value));
    let given = known.filter(|(key, _)| resolved.is_given(key));
    for (key, value) in given.chain(unlisted.iter().map(|(key, value)| (key.as_str(), value))) {
        let text = value.text().unwrap_or_default();
        let source = value.source();
        // `Merger::add_unlisted` does not validate the value of `listener.name.NAME.KEY`, so check it here
        // against the definition of `KEY`.
        let base_key = ListenerKey::parse(key).and_then(|prefixed| broker_key(prefixed.key));
        if is_secured && let Some(Err(error)) = base_key.map(|definition| definition.check(text)) {
            problems.push(Problem::BadValue { error, source: source.clone() });
        } else if is_secured && let Some(reason) = resolved.unsupported_security(key, text) {
            problems.push(Problem::Conflict(format!(
                "{source}: the security setting {key} cannot be applied: {reason}; correct or remove it"
            )));
        } else if let Some(reason) = resolved.unused_security(key, text) {
            notes.push(Note(format!("{source}: {key} has no effect: {reason}")));
        }
    }
}

fn no_effect_note(key: &str, value: &str, source: &Source) -> Option<Note> {
    setting_warning(Scope::Static, key, value).map(|warning| Note(format!("{source}: {warning}")))
}

/// Whether a value from `new` replaces one from `current`. Between sources of the same kind, the new value
/// wins.
fn takes_precedence(new: &Source, current: &Source) -> bool {
    let rank = |source: &Source| match source {
        Source::Default => 0,
        Source::File { .. } => 1,
        Source::Environment { .. } => 2,
        Source::CommandLine => 3,
    };
    rank(new) >= rank(current)
}

/// Reports an unknown key, as an error if it is probably a mistake, and otherwise as a warning.
///
/// A key is probably a mistake if it resembles a known key, starts with `minikafka.`, or does not look like a
/// key at all. Any other key may belong to a vendor or to an older Kafka. A key from the environment is never
/// an error, because the variable may be meant for another program.
fn report_unknown(key: String, source: Source, problems: &mut Vec<Problem>, notes: &mut Vec<Note>) {
    let hint = match topic_row(&key) {
        Some(row) => {
            let primary = row.broker_defaults.first();
            primary.map(|(broker, _)| format!("it is a topic key; set its default with {broker}"))
        }
        None => nearest_key(&key).map(|nearest| format!("did you mean {nearest}?")),
    };
    let is_mistake = hint.is_some() || key.starts_with("minikafka.") || !is_key_like(&key);
    let is_error = is_mistake && !matches!(source, Source::Environment { .. });
    let problem = Problem::UnknownKey { key, source, hint };
    if is_error {
        problems.push(problem);
    } else {
        notes.push(Note(format!("{problem} (ignored)")));
    }
}

/// Returns the broker or topic key with the most similar name, if any is close.
pub fn nearest_key(name: &str) -> Option<&'static str> {
    misspelled_key(name, broker_keys().chain(topic_keys()).map(|key| key.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(settings: &[(&str, &str, Source)]) -> Resolution {
        let base = [
            ("process.roles", "broker"),
            ("node.id", "1"),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", "101@h:9093"),
        ];
        let base = base.iter().map(|(key, value)| (*key, *value, file(1)));
        resolve(base.chain(settings.iter().cloned()).map(|(key, value, source)| Given {
            key: key.to_owned(),
            value: value.to_owned(),
            source,
        }))
    }

    fn file(line: usize) -> Source {
        Source::File { path: "b.properties".into(), line }
    }

    fn environment() -> Source {
        Source::Environment { variable: "KAFKA_X".to_owned() }
    }

    #[test]
    fn the_command_line_overrides_environment_and_file() {
        let found = given(&[
            ("num.partitions", "9", Source::CommandLine),
            ("num.partitions", "7", environment()),
            ("num.partitions", "5", file(3)),
        ]);
        assert_eq!(found.problems, []);
        assert_eq!(found.resolved.int("num.partitions"), 9);
        assert_eq!(found.resolved.source("num.partitions"), &Source::CommandLine);
        assert_eq!(found.resolved.int("num.replica.fetchers"), 1);
    }

    #[test]
    fn every_problem_is_reported_with_its_source() {
        let found = given(&[
            ("min.insync.replica", "2", file(4)),
            ("num.partitions", "many", file(5)),
            ("retention.ms", "5", Source::CommandLine),
        ]);
        let texts: Vec<String> = found.problems.iter().map(Problem::to_string).collect();
        assert_eq!(
            texts,
            [
                "b.properties:4: unknown key min.insync.replica; did you mean min.insync.replicas?",
                "b.properties:5: Invalid value many for configuration num.partitions: Not a number of type \
                 INT",
                "command line: unknown key retention.ms; it is a topic key; set its default with \
                 log.retention.ms",
            ]
        );
    }

    #[test]
    fn an_unknown_key_of_the_environment_is_only_noted() {
        let found = given(&[("url", "http://x", environment())]);
        assert_eq!(found.problems, []);
        assert_eq!(found.notes, [Note("KAFKA_X: unknown key url (ignored)".to_owned())]);
    }

    #[test]
    fn keys_without_effect_and_old_names_are_noted() {
        let found = given(&[
            ("num.io.threads", "4", file(2)),
            ("broker.id", "1", file(3)),
            ("num.io.threads", "8", file(4)),
        ]);
        assert_eq!(found.problems, []);
        assert_eq!(found.notes.len(), 2, "one warning per key: {:?}", found.notes);
        assert_eq!(found.resolved.int("node.id"), 1);
        let found = given(&[("broker.id", "7", file(3))]);
        assert!(
            found.problems[0].to_string().contains("broker.id (7) and node.id (1)"),
            "{:?}",
            found.problems
        );
    }

    #[test]
    fn foreign_keys_warn_and_misspelled_keys_fail() {
        for key in ["inter.broker.protocol.version", "zookeeper.connect", "confluent.license", "port"] {
            let found = given(&[(key, "1", file(2))]);
            assert_eq!(found.problems, []);
            assert_eq!(found.notes, [Note(format!("b.properties:2: unknown key {key} (ignored)"))]);
        }
        for key in ["log.dris", "NUM_PARTITIONS", "replica.lag.time.max", "minikafka.other", "{", ""] {
            assert_eq!(given(&[(key, "1", file(2))]).problems.len(), 1, "{key}");
        }
    }
}
