//! The settings that a cluster of `up` keeps from one start to the next.
//!
//! A setting such as `log.retention.ms=-1` protects records, so a start without it must not drop it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use minikafka_cluster::{Error, NodeSettings, Shape, config_directory, write_atomically};
use minikafka_command::{Failure, Outcome, read_commented, read_text};
use minikafka_model::config::{broker_key, keys, redacted};
use minikafka_model::encoding::Comments;
use minikafka_model::properties;
use serde::{Deserialize, Serialize};

use crate::args::Up;

pub(super) const MIN_ISR: &str = "min.insync.replicas";
const FILE: &str = "up-settings.json";
/// With Kafka's own defaults, a write is acknowledged with a single copy.
const SAFE_DEFAULTS: [(&str, &str); 2] = [("default.replication.factor", "3"), (MIN_ISR, "2")];
const BROKERS_FOR_SAFE_DEFAULTS: u16 = 3;
/// The prefixes of the keys that decide when data is deleted.
const DELETION_KEYS: [&str; 4] = ["log.retention.", "log.cleanup.", "log.cleaner.", "offsets.retention."];

/// Keys that differ only in these endings set the same time, and the smallest unit wins.
const TIME_UNITS: [&str; 3] = [".ms", ".minutes", ".hours"];

/// Values by `KEY` for all nodes, or by `ID:KEY` for one.
type Values = BTreeMap<String, String>;

/// The content of `config/up-settings.json`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// What the cluster got when it was new. `given` overrides it.
    defaults: Values,
    /// The settings of `-X`.
    given: Values,
    /// Whether no node has run yet.
    #[serde(skip)]
    is_new: bool,
    /// The keys of `--unset` that have changed nothing.
    #[serde(skip)]
    not_unset: Vec<String>,
    /// The keys that the environment sets for this start.
    #[serde(skip)]
    overridden: Vec<String>,
}

impl Settings {
    /// Applies `--unset` and `-X` to the settings of the data directory.
    pub(crate) fn of(args: &Up, shape: Shape) -> Outcome<Self> {
        let unset = Vec::from_iter(args.unset.iter().map(|key| normalized(key)));
        let stored = if args.fresh { None } else { Self::load(&args.data_dir)? };
        let mut settings = stored.unwrap_or_else(|| Self::of_new_cluster(shape));

        for key in unset {
            let drops_default = settings.is_new && settings.defaults.remove(&key).is_some();
            let count = settings.given.len();
            settings.given.retain(|old, _| *old != key && split(old).1 != key);
            if settings.given.len() == count && !drops_default {
                settings.not_unset.push(key);
            }
        }

        // A variable applies to this start only, unless forgetting it could delete records.
        let (mut new, for_this_start): (Values, Values) =
            inherited().into_iter().partition(|(key, _)| decides_deletion(key) && broker_key(key).is_some());
        new.extend(args.set.iter().map(|(key, value)| (normalized(key), value.clone())));
        settings.overridden = for_this_start.into_keys().filter(|key| !new.contains_key(key)).collect();

        settings.given.retain(|old, _| !new.keys().any(|key| replaces(key, old)));
        settings.given.extend(new);
        Ok(settings)
    }

    fn of_new_cluster(shape: Shape) -> Self {
        let mut defaults = Values::new();
        if shape.brokers >= BROKERS_FOR_SAFE_DEFAULTS {
            defaults.extend(SAFE_DEFAULTS.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        Self { defaults, is_new: true, ..Self::default() }
    }

    /// Returns `None` if the directory has no settings, and no node has run in it yet.
    fn load(directory: &Path) -> Outcome<Option<Self>> {
        let path = file(directory);
        let unreadable = |error: &dyn std::error::Error| {
            Failure::error(format!("cannot read the cluster's settings from {}: {error}", path.display()))
                .hint("repair that file, or delete it and pass every setting with -X again")
        };
        let last_start = last_deletion_settings(directory)?;
        let mut settings: Self = match read_text(&path) {
            Ok(text) => serde_json::from_str(&text).map_err(|error| unreadable(&error))?,
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(unreadable(&error)),
            Err(_) if last_start.is_empty() => return Ok(None),
            Err(_) => Self::default(),
        };
        settings.adopt(&last_start);
        Ok(Some(settings))
    }

    /// Takes over the values with which the nodes last ran, where they differ. They do if that start was by
    /// release 0.7.0, which saves no settings.
    fn adopt(&mut self, last_start: &BTreeMap<String, Values>) {
        for (id, values) in last_start {
            for (key, value) in values {
                let of_node = format!("{id}:{key}");
                if self.given.get(&of_node).or(self.given.get(key)) == Some(value) {
                    continue;
                }
                if last_start.values().all(|other| other.get(key) == Some(value)) {
                    self.given.retain(|old, _| !replaces(key, old) || values.contains_key(old));
                    self.given.insert(key.clone(), value.clone());
                } else {
                    self.given.insert(of_node, value.clone());
                }
            }
        }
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
        // After its first start the cluster has stored its minimum, where `configs set` may have changed it.
        let is_current = |key: &str| key != MIN_ISR || self.is_new || self.given.contains_key(key);
        let current = self.in_effect().into_iter().filter(|(key, _)| is_current(key));
        current.map(|(key, value)| (key, redacted(split(key).1, value))).collect()
    }

    /// The keys of `--unset` that no `-X` had set.
    pub(super) fn not_unset(&self) -> &[String] {
        &self.not_unset
    }

    fn in_effect(&self) -> BTreeMap<&str, &str> {
        let all = self.defaults.iter().chain(&self.given).filter(|(key, _)| !self.overridden.contains(key));
        all.map(|(key, value)| (key.as_str(), value.as_str())).collect()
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

/// Whether a new setting takes the place of an earlier one, which could otherwise hide it: `log.retention.ms`
/// would hide `log.retention.hours`, and `1:KEY` would hide `KEY`.
fn replaces(new: &str, old: &str) -> bool {
    let ((new_node, new), (old_node, old)) = (split(new), split(old));
    (new_node.is_none() || new_node == old_node) && without_unit(new) == without_unit(old)
}

fn without_unit(key: &str) -> &str {
    TIME_UNITS.iter().find_map(|unit| key.strip_suffix(unit)).unwrap_or(key)
}

fn decides_deletion(key: &str) -> bool {
    DELETION_KEYS.iter().any(|prefix| key.starts_with(prefix))
}

/// The settings in this process's environment.
pub(super) fn inherited() -> Values {
    let variables = minikafka_node::environment().filter(|(_, value)| !value.is_empty());
    variables.filter_map(|(name, value)| Some((minikafka_node::key_of_variable(&name)?, value))).collect()
}

/// Returns the [`DELETION_KEYS`] of each node that has run, by its id. The nodes' `.properties` files do not
/// show which settings came from `-X`, but no flag sets these.
fn last_deletion_settings(directory: &Path) -> Outcome<BTreeMap<String, Values>> {
    let mut nodes = BTreeMap::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some((_, id)) = name.split_once('-') else { continue };
        if !entry.path().join("meta.properties").exists() {
            continue;
        }

        let path = config_directory(directory).join(format!("{name}.properties"));
        let text = match read_commented(&path, Comments::Properties) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            text => text.map_err(Error::at(&path))?,
        };
        let mut values =
            Values::from_iter(properties::parse(&text).into_iter().map(|(_, key, value)| (key, value)));
        values.retain(|key, _| decides_deletion(key));
        nodes.insert(id.to_owned(), values);
    }
    Ok(nodes)
}
