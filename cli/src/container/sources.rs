//! The settings of a container: what the user gave, and what the entry point has derived from it so far.
//!
//! A *key* is a Kafka config such as `log.dirs`, and a *variable* is an environment variable such as
//! `KAFKA_LOG_DIRS`. The node reads the variables too, and they override its properties file. So a variable
//! that the entry point has translated or overridden is *consumed*: it is removed from the node's
//! environment.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::{Path, PathBuf};

use minikafka_command::read_text;
use minikafka_model::config::{HIDDEN, SecurityProtocol};
use minikafka_model::properties;
use minikafka_node::key_of_variable;

pub(super) const ADVERTISED: &str = "advertised.listeners";
pub(super) const PROTOCOL_MAP: &str = "listener.security.protocol.map";
pub(super) const VOTERS: &str = "controller.quorum.voters";
pub(super) const SERVERS: &str = "controller.quorum.bootstrap.servers";
pub(super) const INTER_BROKER: &str = "inter.broker.listener.name";
pub(super) const HTTP_LISTEN: &str = "minikafka.http.listen";
/// Variables that set the cluster id, in order of precedence.
pub(super) const CLUSTER_ID_VARIABLES: [&str; 3] =
    ["CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID"];
/// The data volume, writable by any user.
pub(super) const DATA: &str = "/var/lib/kafka/data";

/// The three layers of settings. A derived value overrides the environment, which overrides the mounted file.
pub(super) struct Sources {
    pub(super) env: BTreeMap<String, String>,
    file: BTreeMap<String, String>,
    /// The root of the container's file system.
    root: PathBuf,
    /// The keys and values that the entry point has set.
    derived: Vec<(String, String)>,
    /// Variables that must not reach the node.
    pub(super) consumed: BTreeSet<String>,
    pub(super) warnings: Vec<String>,
    /// Whether the entry point has added the controller listener, which the user did not list.
    pub(super) derives_controller_listener: bool,
}

/// Splits a list of `NAME://host:port` entries into (name, host, port). Malformed entries are skipped.
pub(super) fn split_listeners(listeners: &str) -> impl Iterator<Item = (&str, &str, &str)> {
    listeners.split(',').filter_map(|entry| {
        let (name, address) = entry.trim().split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        Some((name, host, port))
    })
}

/// Formats settings as lines of a `.properties` file.
pub(super) fn properties_text<'a>(settings: impl IntoIterator<Item = &'a (String, String)>) -> String {
    settings.into_iter().fold(String::new(), |mut text, (key, value)| {
        let _ =
            writeln!(text, "{key}={}", value.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r"));
        text
    })
}

impl Sources {
    pub(super) fn new(env: &BTreeMap<String, String>, file: &str, root: &Path) -> Sources {
        let file = properties::parse(file).into_iter().map(|(_, key, value)| (key, value));
        Sources {
            env: env.clone(),
            // The file may be saved output of `container --print`, which has `[hidden]` in place of secrets.
            // Treat those entries as unset, so that they are derived again.
            file: file.filter(|(_, value)| !value.trim().is_empty() && value != HIDDEN).collect(),
            root: root.to_owned(),
            derived: Vec::new(),
            consumed: BTreeSet::new(),
            warnings: Vec::new(),
            derives_controller_listener: false,
        }
    }

    /// Returns a variable unless it is unset or empty.
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        self.env.get(name).map(|value| value.trim()).filter(|value| !value.is_empty()).map(str::to_owned)
    }

    /// Returns a variable like [`Sources::variable`], and keeps it from reaching the node.
    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.consumed.insert(name.to_owned());
        self.variable(name)
    }

    /// The variables that set a key, in order of precedence.
    fn variables(&self, key: &str) -> Vec<String> {
        let mut names: Vec<String> =
            self.env.keys().filter(|name| key_of_variable(name).as_deref() == Some(key)).cloned().collect();
        // `KAFKA_X` takes precedence over Bitnami's `KAFKA_CFG_X`.
        names.sort_by_key(|name| name.starts_with("KAFKA_CFG_"));
        names
    }

    /// Returns the value of a config key, from the first layer that has it.
    pub(super) fn key(&self, key: &str) -> Option<String> {
        let derived = self.derived.iter().find(|(name, _)| name == key).map(|(_, value)| value.clone());
        derived
            .or_else(|| self.variables(key).iter().find_map(|name| self.variable(name)))
            .or_else(|| self.file.get(key).cloned())
    }

    /// Returns a value like [`Sources::key`], and keeps its variables from reaching the node, which does not
    /// know the key.
    pub(super) fn take_key(&mut self, key: &str) -> Option<String> {
        self.consumed.extend(self.variables(key));
        self.key(key)
    }

    /// Returns the values of all keys that end in `ending`, including keys with a listener's prefix.
    pub(super) fn values_of_keys_ending(&self, ending: &str) -> Vec<String> {
        let given = self.env.keys().filter_map(|name| key_of_variable(name)).chain(self.file.keys().cloned());
        let keys = given.chain(self.derived.iter().map(|(key, _)| key.clone()));
        keys.filter(|key| key.ends_with(ending)).filter_map(|key| self.key(&key)).collect()
    }

    /// Whether the node uses TLS, SASL or ACLs. `listeners` may not have been derived yet.
    pub(super) fn is_secured(&self) -> bool {
        let has_secured_listener =
            ["listeners", ADVERTISED].into_iter().filter_map(|key| self.key(key)).any(|list| {
                split_listeners(&list).any(|(name, ..)| self.protocol(name) != SecurityProtocol::Plaintext)
            });
        has_secured_listener || self.key("authorizer.class.name").is_some()
    }

    /// Whether the entry point has set this key.
    pub(super) fn is_derived(&self, key: &str) -> bool {
        self.derived.iter().any(|(name, _)| name == key)
    }

    /// Overrides a key.
    pub(super) fn set(&mut self, key: &str, value: impl Into<String>) {
        self.consumed.extend(self.variables(key));
        self.derived.retain(|(name, _)| name != key);
        self.derived.push((key.to_owned(), value.into()));
    }

    /// Returns a key's value, after setting it to `default` if it has none.
    pub(super) fn get_or_set(&mut self, key: &str, default: &str) -> String {
        self.key(key).unwrap_or_else(|| {
            self.set(key, default);
            default.to_owned()
        })
    }

    pub(super) fn derived_text(&self) -> String {
        properties_text(&self.derived)
    }

    /// Resolves an absolute path in the container.
    pub(super) fn path(&self, path: &str) -> String {
        self.root.join(path.trim_start_matches('/')).display().to_string()
    }

    /// Returns the first of the paths that exists.
    pub(super) fn find(&self, paths: impl IntoIterator<Item = String>) -> Option<String> {
        paths.into_iter().map(|path| self.path(&path)).find(|path| Path::new(path).exists())
    }

    /// Whether a node has used the default data directory before.
    pub(super) fn has_default_data(&self) -> bool {
        self.find([format!("{DATA}/meta.properties")]).is_some()
    }

    /// Reads the file that a variable names, without its final line break.
    pub(super) fn secret(variable: &str, path: &str) -> Result<String, String> {
        let text = read_text(path).map_err(|error| format!("{variable}: cannot read {path}: {error}"))?;
        Ok(text.trim_end_matches(['\r', '\n']).to_owned())
    }

    /// Whether a listener is in `controller.listener.names`.
    pub(super) fn is_controller(&self, listener: &str) -> bool {
        let names = self.key("controller.listener.names").unwrap_or_default();
        names.split(',').any(|name| name.trim().eq_ignore_ascii_case(listener))
    }

    /// Returns a listener's protocol from the protocol map. A listener that is not in the map uses the
    /// protocol with the same name, or else PLAINTEXT.
    pub(super) fn protocol(&self, listener: &str) -> SecurityProtocol {
        let map = self.key(PROTOCOL_MAP).unwrap_or_default();
        let mut entries = map.split(',').filter_map(|entry| entry.split_once(':'));
        let mapped = entries.find(|(name, _)| name.trim().eq_ignore_ascii_case(listener));
        SecurityProtocol::from_name(mapped.map_or(listener, |(_, protocol)| protocol)).unwrap_or_default()
    }

    /// Returns the names of this node's listeners whose protocol satisfies `wanted`.
    pub(super) fn listeners_with(&self, wanted: fn(SecurityProtocol) -> bool) -> Vec<String> {
        let listeners = self.key("listeners").unwrap_or_default();
        split_listeners(&listeners)
            .filter(|(name, ..)| wanted(self.protocol(name)))
            .map(|(name, ..)| name.to_owned())
            .collect()
    }
}
