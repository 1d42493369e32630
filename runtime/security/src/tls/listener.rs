//! Reloads the stores of a node's listener when their files or dynamic settings change.
//!
//! Open connections are not affected. Stores that fail to load or to pass the checks are not used.

use std::collections::BTreeMap;
use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_model::config::{Resolved, STORE_KEYS, keys};
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::X509Certificate;

use super::certificate::{parse, subject};
use super::settings::TlsSettings;
use crate::error::SetupError;

/// A broker's dynamic settings by key.
type Values = BTreeMap<String, String>;
/// The inode, size and ctime (seconds and nanoseconds) of the files of [`LOCATIONS`]. A difference shows that
/// a file has changed.
type FileVersions = [Option<(u64, u64, i64, i64)>; 2];

/// How soon stores that were rejected are tried again. A certificate may have become valid meanwhile.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const LOCATIONS: [&str; 2] = ["ssl.keystore.location", "ssl.truststore.location"];

/// The current TLS settings of a listener.
pub struct ListenerTls {
    /// `None` for settings that never change.
    source: Option<Source>,
    state: Mutex<State>,
}

/// The static configuration from which a listener's stores are loaded.
struct Source {
    config: Resolved,
    listener: String,
}

struct State {
    settings: Arc<TlsSettings>,
    /// The certificate before the last renewal.
    previous: Option<CertificateDer<'static>>,
    /// The listener's dynamic settings, without its prefix.
    overrides: Values,
    /// The versions of the files at the last attempt to load them.
    versions: FileVersions,
    /// The time and the error of the last attempt, if it failed.
    failure: Option<(Instant, String)>,
}

impl fmt::Debug for ListenerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListenerTls").finish_non_exhaustive()
    }
}

impl From<TlsSettings> for ListenerTls {
    fn from(settings: TlsSettings) -> ListenerTls {
        let state = State {
            settings: settings.into(),
            previous: None,
            overrides: Values::new(),
            versions: [None; 2],
            failure: None,
        };
        ListenerTls { source: None, state: Mutex::new(state) }
    }
}

impl ListenerTls {
    /// Loads the static settings of a listener.
    ///
    /// # Errors
    /// As [`TlsSettings::load`].
    pub fn load(config: &Resolved, listener: &str) -> Result<ListenerTls, SetupError> {
        let source = Source { config: config.clone(), listener: listener.to_owned() };
        let versions = source.versions(&Values::new());
        let mut loaded = ListenerTls::from(TlsSettings::of_listener(config, listener)?);
        loaded.source = Some(source);
        loaded.state.get_mut().versions = versions;
        Ok(loaded)
    }

    /// Returns the settings for a new connection, after loading the files again if they have changed.
    pub fn current(&self) -> Arc<TlsSettings> {
        let mut state = self.state.lock();
        if let Some(source) = &self.source
            && (source.versions(&state.overrides) != state.versions
                || state.failure.as_ref().is_some_and(|(failed_at, _)| failed_at.elapsed() >= RETRY_INTERVAL))
        {
            // Nothing has validated the changed files, so compare them with the current stores.
            state.reload(source, true);
        }
        Arc::clone(&state.settings)
    }

    /// Whether `certificate` is this listener's current certificate, or the one before its last renewal.
    ///
    /// A peer counts as a node only if it presents such a certificate or has a subject that is listed for
    /// nodes. A client therefore cannot pose as a node merely by having a certificate from the same CA.
    pub fn is_own(&self, certificate: &CertificateDer<'_>) -> bool {
        let state = self.state.lock();
        state.settings.certificate().into_iter().chain(&state.previous).any(|own| own[..] == certificate[..])
    }

    /// Checks the stores that a broker's dynamic settings name.
    ///
    /// # Errors
    /// They cannot be loaded, or cannot replace the current ones.
    pub fn validate(&self, dynamic: &Values) -> Result<(), SetupError> {
        let Some(source) = &self.source else { return Ok(()) };
        let current = self.current();
        source.load(&source.overrides(dynamic), &current, true).map(drop)
    }

    /// Applies a broker's dynamic settings. The new stores are not compared with the current ones, because
    /// [`ListenerTls::validate`] did that when the settings were changed.
    pub fn reconfigure(&self, dynamic: &Values) {
        let Some(source) = &self.source else { return };
        let mut state = self.state.lock();
        let overrides = source.overrides(dynamic);
        if state.overrides != overrides {
            // `split_off` keeps only the `ssl.truststore.*` keys, because they sort last among `STORE_KEYS`.
            let trust_settings = |values: &Values| values.clone().split_off("ssl.truststore.");
            let replaces_trust = trust_settings(&state.overrides) != trust_settings(&overrides);
            state.overrides = overrides;
            state.failure = None;
            state.reload(source, false);
            // If a new trust store fails to load, the old one must not stay in use. After a restart, the old
            // one comes from the static configuration, and may admit peers that the dynamic setting was meant
            // to exclude.
            if replaces_trust && state.failure.is_some() {
                tracing::error!("Listener {} trusts no certificate until its stores load", source.listener);
                state.settings = Arc::new(state.settings.trusting_nobody());
            }
        }
    }

    /// Whether a key of a broker's dynamic settings belongs to this listener's stores.
    pub fn uses(&self, key: &str) -> bool {
        self.source.as_ref().is_some_and(|source| source.store_key(key).is_some())
    }
}

impl State {
    /// Loads the stores again. If `compare` is true, they must be compatible with the current ones. After a
    /// failure the old stores stay, and the error is logged unless the same files have caused it before.
    fn reload(&mut self, source: &Source, compare: bool) {
        let versions = source.versions(&self.overrides);
        let last_error = self.failure.take().map(|(_, error)| error);
        let reported = if versions == self.versions { last_error } else { None };
        self.versions = versions;
        match source.load(&self.overrides, &self.settings, compare) {
            Ok(settings) => {
                tracing::info!("Listener {} loaded its key store and trust store again", source.listener);
                if settings.certificate() != self.settings.certificate() {
                    self.previous = self.settings.certificate().cloned();
                }
                self.settings = Arc::new(settings);
            }
            Err(error) => {
                if reported != Some(error.to_string()) {
                    let listener = &source.listener;
                    tracing::warn!(
                        "Listener {listener} keeps its old stores, the trust store included: {error}"
                    );
                }
                self.failure = Some((Instant::now(), error.to_string()));
            }
        }
    }
}

impl Source {
    /// Strips this listener's prefix from `key`, if it is a setting of the stores.
    fn store_key(&self, key: &str) -> Option<&'static str> {
        let is_own = |it: &&str| key.eq_ignore_ascii_case(&format!("listener.name.{}.{it}", self.listener));
        STORE_KEYS.iter().copied().find(is_own)
    }

    /// Selects the dynamic settings of this listener's stores, without their prefix.
    fn overrides(&self, dynamic: &Values) -> Values {
        dynamic
            .iter()
            .filter_map(|(key, it)| Some((self.store_key(key)?.to_owned(), it.trim().to_owned())))
            .collect()
    }

    fn file(&self, overrides: &Values, key: &str) -> Option<std::fs::Metadata> {
        let path =
            overrides.get(key).map(String::as_str).or_else(|| self.config.listener_text(&self.listener, key));
        std::fs::metadata(path?).ok()
    }

    fn versions(&self, overrides: &Values) -> FileVersions {
        let version = |it: std::fs::Metadata| (it.ino(), it.size(), it.ctime(), it.ctime_nsec());
        LOCATIONS.map(|key| self.file(overrides, key).filter(std::fs::Metadata::is_file).map(version))
    }

    /// Loads the stores that would replace `old`. If `compare` is true, they are also compared with `old`,
    /// and an [incompatibility](Source::incompatibility) is an error.
    fn load(&self, overrides: &Values, old: &TlsSettings, compare: bool) -> Result<TlsSettings, SetupError> {
        // Opening a pipe would block.
        if let Some(key) =
            LOCATIONS.iter().find(|key| self.file(overrides, key).is_some_and(|it| !it.is_file()))
        {
            return Err(SetupError::invalid(key, "is not a regular file"));
        }
        let new = TlsSettings::with_overrides(&self.config, &self.listener, overrides)?;
        // Whether the key store and the trust store would disappear, in the order of `LOCATIONS`.
        let lost =
            [old.certificate().is_some() && new.certificate().is_none(), old.has_trust() && !new.has_trust()];
        if let Some((key, _)) = LOCATIONS.into_iter().zip(lost).find(|(_, lost)| *lost) {
            return Err(SetupError::missing(key, "a listener cannot give up a store while it runs"));
        }
        match self.incompatibility(old, &new) {
            Some(problem) if compare => Err(SetupError::invalid(LOCATIONS[0], problem)),
            _ => Ok(new),
        }
    }

    /// Returns why peers that accept the old stores would reject the new ones.
    fn incompatibility(&self, old: &TlsSettings, new: &TlsSettings) -> Option<String> {
        let before = old.certificate()?;
        let after = new.certificate()?;
        let parsed_before = parse(before)?;
        let parsed_after = parse(after)?;

        let names_after = alternative_names(&parsed_after);
        let dropped = alternative_names(&parsed_before).into_iter().find(|name| !names_after.contains(name));
        let connects_nodes = self.listener == self.config.inter_broker_listener()
            || self.config.controller_listeners().contains(&self.listener);

        if subject(before) != subject(after) && !self.config.get(keys::SSL_ALLOW_DN_CHANGES) {
            let before = subject(before)?;
            let after = subject(after)?;
            Some(format!(
                "the subject would change from {before} to {after}; restart, or set ssl.allow.dn.changes"
            ))
        } else if let Some(name) = dropped
            && !self.config.get(keys::SSL_ALLOW_SAN_CHANGES)
        {
            Some(format!("the new certificate lacks {name}; restart, or set ssl.allow.san.changes"))
        } else if parsed_before.validity().is_valid() && !parsed_after.validity().is_valid() {
            Some("the new certificate has expired or is not valid yet".to_owned())
        } else if connects_nodes
            && old.is_node_identity(UnixTime::now())
            && !new.is_node_identity(UnixTime::now())
        {
            Some("other nodes would reject the certificate: it must have version 3, allow serverAuth, \
                 clientAuth and digitalSignature, and chain to the trust store through CAs that allow keyCertSign \
                 and its names".to_owned())
        } else {
            None
        }
    }
}

fn alternative_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    extension.iter().flat_map(|it| &it.value.general_names).map(ToString::to_string).collect()
}
