//! The configuration of a node after all sources are merged: one value per key, with its source.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::effect::{Scope, setting_warning};
use super::key::{KeyDef, items};
use super::source::{Note, Source};
use super::syntax::{ListenerKey, split_log_dirs};
use super::{HIDDEN, broker_key, broker_keys};

/// Values that were set while the cluster runs, by broker key.
#[derive(Debug, Clone, Copy, Default)]
pub struct Dynamic<'a> {
    /// The overrides for this broker.
    pub broker: Option<&'a BTreeMap<String, String>>,
    /// The cluster-wide defaults.
    pub all: Option<&'a BTreeMap<String, String>>,
}

/// A value and where it comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Value {
    text: Option<String>,
    source: Source,
}

impl Value {
    pub(super) fn default_of(key: &KeyDef) -> Value {
        Value { text: key.default.map(str::to_owned), source: Source::Default }
    }

    pub(super) fn given(text: String, source: Source) -> Value {
        Value { text: Some(text), source }
    }

    /// The value as text, or `None` for null.
    pub fn text(&self) -> Option<&str> {
        self.text.as_deref()
    }

    /// Where it comes from.
    pub fn source(&self) -> &Source {
        &self.source
    }
}

/// The validated configuration of a node.
///
/// Prefer [`Resolved::get`], whose keys are checked at compile time. The accessors that take a key as a
/// string are for names that are computed at run time. They panic if the key is unknown or has another type.
#[derive(Clone, PartialEq, Eq)]
pub struct Resolved {
    values: BTreeMap<&'static str, Value>,
    /// The `listener.name.*` settings by their full name in lower case.
    pub(super) per_listener: BTreeMap<String, Value>,
    /// The settings that are neither in the table of keys nor in `per_listener`, by their name as written.
    pub(super) ignored: BTreeMap<String, Value>,
    /// The directories of `log.dirs`, else of `log.dir`.
    pub(super) log_dirs: Vec<String>,
    /// For each key whose value a config provider supplied, the text as it was written, such as
    /// `${env:PORT}`.
    placeholders: BTreeMap<String, String>,
}

impl fmt::Debug for Resolved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.lines()).finish()
    }
}

impl Resolved {
    pub(super) fn new(values: BTreeMap<&'static str, Value>) -> Resolved {
        let directories = |key| split_log_dirs(values.get(key).and_then(Value::text).unwrap_or_default());
        let mut log_dirs = directories("log.dirs");
        if log_dirs.is_empty() {
            log_dirs = directories("log.dir");
        }
        Resolved {
            values,
            per_listener: BTreeMap::new(),
            ignored: BTreeMap::new(),
            log_dirs,
            placeholders: BTreeMap::new(),
        }
    }

    /// Records that a key was written with a config provider's placeholder, such as `${env:PORT}`.
    /// [`Resolved::lines`] then shows the text as it was `written`, instead of the substituted value.
    pub fn show_placeholder(&mut self, key: &str, written: String) {
        self.placeholders.insert(key.to_ascii_lowercase(), written);
    }

    pub(super) fn set(&mut self, key: &'static str, value: Value) {
        self.values.insert(key, value);
    }

    fn value(&self, key: &str) -> &Value {
        self.values.get(key).unwrap_or_else(|| panic!("{key} is not in the table of keys"))
    }

    /// The value as text, or `None` if it is null or empty.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.value(key).text().filter(|text| !text.is_empty())
    }

    /// Where a value comes from.
    pub fn source(&self, key: &str) -> &Source {
        self.value(key).source()
    }

    /// Whether the key was set explicitly.
    pub fn is_given(&self, key: &str) -> bool {
        *self.source(key) != Source::Default
    }

    /// The value of an INT, SHORT or LONG key that has a default.
    pub fn int(&self, key: &str) -> i64 {
        self.maybe_int(key).unwrap_or_else(|| panic!("{key} has no default"))
    }

    /// The value of an integer key, or `None` if it is null or empty.
    pub fn maybe_int(&self, key: &str) -> Option<i64> {
        self.text(key).map(|text| text.parse().unwrap_or_else(|_| panic!("{key} is not a number")))
    }

    /// The value of an integer key as a size. A negative value becomes 0.
    pub fn size(&self, key: &str) -> usize {
        usize::try_from(self.int(key).max(0)).unwrap_or(usize::MAX)
    }

    /// The value of an integer key, read as milliseconds. A negative value becomes 0.
    pub fn millis(&self, key: &str) -> Duration {
        Duration::from_millis(u64::try_from(self.int(key)).unwrap_or(0))
    }

    /// The value of an integer key, read as seconds. A negative value becomes 0.
    pub fn seconds(&self, key: &str) -> Duration {
        Duration::from_secs(u64::try_from(self.int(key)).unwrap_or(0))
    }

    /// The value of a BOOLEAN key.
    pub fn flag(&self, key: &str) -> bool {
        match self.text(key) {
            Some(text) if text.eq_ignore_ascii_case("true") => true,
            Some(text) if text.eq_ignore_ascii_case("false") => false,
            _ => panic!("{key} is not a BOOLEAN"),
        }
    }

    /// The value of a DOUBLE key.
    pub fn fraction(&self, key: &str) -> f64 {
        let text = self.text(key).unwrap_or_else(|| panic!("{key} has no default"));
        text.parse().unwrap_or_else(|_| panic!("{key} is not a number"))
    }

    /// The items of a LIST.
    pub fn list(&self, key: &str) -> Vec<&str> {
        self.text(key).map(items).into_iter().flatten().collect()
    }

    /// The effective value of a numeric key: the per-broker value, else the cluster default, else the static
    /// value. A dynamic value that does not parse is skipped.
    pub fn int_now(&self, key: &str, dynamic: Dynamic<'_>) -> i64 {
        let texts = [dynamic.broker, dynamic.all].into_iter().flatten().filter_map(|values| values.get(key));
        texts.filter_map(|text| text.trim().parse().ok()).next().unwrap_or_else(|| self.int(key))
    }

    /// Returns a warning for each static setting that a different dynamic value overrides.
    pub fn overridden(&self, dynamic: Dynamic<'_>) -> Vec<Note> {
        self.entries()
            .filter(|(key, _)| self.is_given(key.name) && !key.is_secret())
            .filter_map(|(key, value)| override_warning(key, value, dynamic))
            .collect()
    }

    /// Every key with its value, in the order of the tables.
    pub fn entries(&self) -> impl Iterator<Item = (&'static KeyDef, &Value)> {
        broker_keys().map(|key| (key, self.value(key.name)))
    }

    /// The `listener.name.*` settings in effect, each with the definition of the key that it overrides.
    pub fn listener_entries(&self) -> impl Iterator<Item = (&str, &'static KeyDef, &Value)> {
        let entries = self.per_listener.iter();
        entries.filter_map(|(name, value)| Some((&**name, broker_key(ListenerKey::parse(name)?.key)?, value)))
    }

    /// The names and values of all explicit settings, including unknown keys and secrets.
    pub fn explicit(&self) -> impl Iterator<Item = (&str, &str)> {
        let known = self.values.iter().map(|(name, value)| (*name, value));
        let others = self.per_listener.iter().chain(&self.ignored).map(|(name, value)| (&**name, value));
        let given = known.chain(others).filter(|(_, value)| value.source != Source::Default);
        given.filter_map(|(name, value)| Some((name, value.text()?)))
    }

    /// The name, printable value and source of each explicit setting.
    fn printable_settings(&self) -> impl Iterator<Item = (&str, &str, &Source)> {
        let all = self.entries().map(|(key, value)| (key.name, key, value)).chain(self.listener_entries());
        all.filter(|(.., value)| value.source != Source::Default).map(|(name, key, value)| {
            let text = if key.is_secret() { HIDDEN } else { value.text().unwrap_or("null") };
            (name, text, &value.source)
        })
    }

    /// The explicitly set values of the known broker keys, including secrets. Unlike [`Resolved::explicit`],
    /// this leaves out per-listener settings and unknown keys.
    pub fn given(&self) -> BTreeMap<String, String> {
        let given = self.values.iter().filter(|(_, value)| value.source != Source::Default);
        given.filter_map(|(key, value)| Some(((*key).to_owned(), value.text.clone()?))).collect()
    }

    /// The explicitly set values by key, including those of listeners. Secrets are hidden.
    pub fn given_redacted(&self) -> BTreeMap<String, String> {
        self.printable_settings().map(|(name, text, _)| (name.to_owned(), text.to_owned())).collect()
    }

    /// The lines that a node logs at start: each explicitly set value with its source. Secrets are hidden.
    pub fn lines(&self) -> Vec<String> {
        let line = |(name, text, source): (&str, &str, _)| {
            let placeholder = if text == HIDDEN { None } else { self.placeholders.get(name) };
            format!("{name} = {} ({source})", placeholder.map_or(text, String::as_str))
        };
        self.printable_settings().map(line).collect()
    }

    /// The built-in default of a key.
    pub fn default_of(key: &str) -> Option<&'static str> {
        broker_key(key).and_then(|key| key.default)
    }
}

/// Returns a warning if a dynamic value replaces the static `value` of a key with a different one.
fn override_warning(key: &KeyDef, value: &Value, dynamic: Dynamic<'_>) -> Option<Note> {
    let name = key.name;
    let effective =
        [dynamic.broker, dynamic.all].into_iter().flatten().find_map(|values| values.get(name))?;
    // A dynamic value that minikafka ignores overrides nothing.
    let takes_effect = setting_warning(Scope::ClusterDefault, name, effective).is_none();
    let configured = key.canonical(value.text()?);
    let effective = key.canonical(effective);
    (takes_effect && configured != effective).then(|| {
        Note(format!(
            "{}: {name}={configured} has no effect: the dynamic value {effective} overrides it; \
             change that with `minikafka configs set`",
            value.source
        ))
    })
}
