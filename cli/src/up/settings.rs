//! The settings that a cluster of `up` keeps from one start to the next.
//!
//! A setting such as `log.retention.ms=-1` protects records, so a start without it must not drop it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use minikafka_cluster::{Error, NodeSettings, Shape, config_directory, write_atomically};
use minikafka_command::{Failure, Outcome, read_text};
use minikafka_model::config::{keys, redacted};
use minikafka_model::properties;
use serde::{Deserialize, Serialize};

use crate::args::Up;

const FILE: &str = "up-settings.json";
/// With Kafka's own defaults, a write is acknowledged with a single copy.
const SAFE_DEFAULTS: [(&str, &str); 2] = [("default.replication.factor", "3"), ("min.insync.replicas", "2")];
const BROKERS_FOR_SAFE_DEFAULTS: u16 = 3;
/// The prefixes of the keys that decide when data is deleted.
const DELETION_KEYS: [&str; 4] = ["log.retention.", "log.cleanup.", "log.cleaner.", "offsets.retention."];

/// Values by `KEY` for all nodes, or by `ID:KEY` for one.
type Values = BTreeMap<String, String>;

/// The content of `config/up-settings.json`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// What the cluster got when it was new. `given` overrides it.
    defaults: Values,
    /// The settings of `-X`.
    given: Values,
}

impl Settings {
    /// Applies `--unset` and `-X` to the settings of the data directory.
    pub(crate) fn of(args: &Up, shape: Shape) -> Outcome<Self> {
        let unset = Vec::from_iter(args.unset.iter().map(|key| normalized(key)));
        let stored = if args.fresh { None } else { Self::load(&args.data_dir)? };
        let mut settings = stored.unwrap_or_else(|| Self::of_new_cluster(shape, &unset));

        settings.given.retain(|key, _| !unset.contains(key));
        settings.given.extend(args.set.iter().map(|(key, value)| (normalized(key), value.clone())));
        Ok(settings)
    }

    fn of_new_cluster(shape: Shape, unset: &[String]) -> Self {
        let mut defaults = Values::new();
        if shape.brokers >= BROKERS_FOR_SAFE_DEFAULTS {
            defaults.extend(SAFE_DEFAULTS.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        defaults.retain(|key, _| !unset.contains(key));
        Self { defaults, given: Values::new() }
    }

    /// Returns `None` if no node has run in the directory yet.
    fn load(directory: &Path) -> Outcome<Option<Self>> {
        let path = file(directory);
        let unreadable = |error: &dyn std::error::Error| {
            Failure::error(format!("cannot read the cluster's settings from {}: {error}", path.display()))
                .hint("repair that file, or delete it and pass every setting with -X again")
        };
        match read_text(&path) {
            Ok(text) => serde_json::from_str(&text).map(Some).map_err(|error| unreadable(&error)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::of_last_start(directory),
            Err(error) => Err(unreadable(&error)),
        }
    }

    /// For a directory without the file, as release 0.7.0 leaves it. The nodes' own files show the last start's
    /// settings, but not which came from `-X`. No flag sets the [`DELETION_KEYS`], so those are kept.
    fn of_last_start(directory: &Path) -> Outcome<Option<Self>> {
        let mut nodes = BTreeMap::new();
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let Some((_, id)) = name.split_once('-') else { continue };
            if entry.path().join("meta.properties").exists() {
                let path = config_directory(directory).join(format!("{name}.properties"));
                nodes.insert(id.to_owned(), deletion_settings(&path)?);
            }
        }

        let mut given = Values::new();
        for (id, values) in &nodes {
            for (key, value) in values {
                let is_on_all_nodes = nodes.values().all(|other| other.get(key) == Some(value));
                let key = if is_on_all_nodes { key.clone() } else { format!("{id}:{key}") };
                given.insert(key, value.clone());
            }
        }
        Ok((!nodes.is_empty()).then_some(Self { defaults: Values::new(), given }))
    }

    /// Writes the settings to a private file, except a forced registration, which is meant for one start.
    pub(super) fn save(&self, directory: &Path) -> Outcome {
        let mut kept = self.clone();
        kept.given.retain(|key, _| split(key).1 != keys::MINIKAFKA_FORCE_REGISTRATION_OVER.name());
        let text = serde_json::to_string_pretty(&kept).expect("all keys are strings") + "\n";
        Ok(write_atomically(&file(directory), &text)?)
    }

    /// The settings of `-X`, from this start and earlier ones.
    pub(crate) fn given(&self) -> &Values {
        &self.given
    }

    /// The settings for all nodes, and those for single nodes.
    pub(super) fn for_nodes(&self) -> (Vec<(String, String)>, NodeSettings) {
        let mut for_all = Vec::new();
        let mut for_one = NodeSettings::new();
        for (key, value) in self.in_effect() {
            match split(key) {
                (Some(id), key) => for_one.entry(id).or_default().push((key.to_owned(), value.to_owned())),
                (None, key) => for_all.push((key.to_owned(), value.to_owned())),
            }
        }
        (for_all, for_one)
    }

    /// The settings for output, without secrets.
    pub(super) fn shown(&self) -> BTreeMap<&str, &str> {
        self.in_effect().into_iter().map(|(key, value)| (key, redacted(split(key).1, value))).collect()
    }

    fn in_effect(&self) -> BTreeMap<&str, &str> {
        self.defaults.iter().chain(&self.given).map(|(key, value)| (key.as_str(), value.as_str())).collect()
    }
}

fn file(directory: &Path) -> PathBuf {
    config_directory(directory).join(FILE)
}

/// Splits `ID:KEY` into the node and the key.
fn split(key: &str) -> (Option<i32>, &str) {
    let with_node = key.split_once(':').and_then(|(id, key)| Some((id.trim().parse().ok()?, key.trim())));
    with_node.map_or((None, key.trim()), |(id, key)| (Some(id), key))
}

/// Gives all spellings of `ID:KEY` one form, so that a later one replaces an earlier one.
fn normalized(key: &str) -> String {
    match split(key) {
        (Some(id), key) => format!("{id}:{key}"),
        (None, key) => key.to_owned(),
    }
}

/// Reads the [`DELETION_KEYS`] from a node's `.properties` file, which need not exist.
fn deletion_settings(path: &Path) -> Outcome<Values> {
    let text = match read_text(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        text => text.map_err(Error::at(path))?,
    };
    let settings = properties::parse(&text).into_iter().map(|(_, key, value)| (key, value));
    Ok(settings.filter(|(key, _)| DELETION_KEYS.iter().any(|prefix| key.starts_with(prefix))).collect())
}
