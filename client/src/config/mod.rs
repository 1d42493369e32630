//! Parses and validates the client configuration.
//!
//! [`Settings::set`] collects the keys in any order. [`Settings::load`] then resolves placeholders, applies
//! librdkafka's keys and checks the security protocol. [`Settings::finish`] checks the settings against each
//! other, and returns the [`ClientConfig`].

mod address;
#[cfg(feature = "security")]
mod credentials;
mod keys;
mod librdkafka;
mod security;
mod value;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use address::Address;
#[cfg(feature = "security")]
pub(crate) use credentials::Login;
use keys::WITHOUT_EFFECT;
pub use keys::{ClientConfig, ConfigKey, KEYS};
pub use librdkafka::canonical_key;
use minikafka_model::config::{SecurityProtocol, check_pem_value, is_key_like, misspelled_key};
use minikafka_model::encoding::{Comments, read_text};
use minikafka_model::properties;
use minikafka_security::Secret;
use minikafka_security::config_provider::ConfigProviders;
pub(crate) use security::SecuritySettings;
pub(crate) use value::Value;
pub use value::{Acks, Compression, GroupProtocol, IsolationLevel, OffsetReset, Partitioner};
pub(crate) use warnings::Warnings;

/// An invalid configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A misspelled or malformed key.
    #[error("unknown key {key}{}", did_you_mean(nearest.as_deref()))]
    UnknownKey {
        /// The key as written.
        key: String,
        /// The most similar known key, if any is close.
        nearest: Option<String>,
    },
    /// An invalid value.
    #[error("{key}={value}: {problem}")]
    BadValue {
        /// The key.
        key: String,
        /// The value as written.
        value: String,
        /// Why the value is invalid.
        problem: String,
    },
    /// Settings that are missing, unsupported or in conflict.
    #[error("{0}")]
    Conflict(String),
    /// A file that cannot be read or contains an invalid setting.
    #[error("{0}")]
    File(String),
}

fn did_you_mean(nearest: Option<&str>) -> String {
    nearest.map_or_else(String::new, |nearest| format!("; did you mean {nearest}?"))
}

const MIN_METADATA_IDLE: Duration = Duration::from_secs(5);
/// A broker remembers the last five batches of a producer, so it cannot recognise a retry of an earlier one.
const MAX_IDEMPOTENT_IN_FLIGHT: usize = 5;

/// Collects settings, remembers which were given, and checks them together.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settings {
    config: ClientConfig,
    /// The keys of `config` that were set explicitly.
    given: BTreeSet<String>,
    pub(crate) security: SecuritySettings,
    /// The config providers, which resolve placeholders such as `${file:path:key}`.
    providers: ConfigProviders,
    /// The values that may contain placeholders. They are applied in `load`, because a later key may define
    /// the config provider that they refer to.
    deferred: BTreeMap<String, Secret>,
    /// The values of librdkafka's keys. They are applied in `load`, after the other keys, which take
    /// precedence.
    librdkafka: BTreeMap<String, Secret>,
    /// Whether the delivery timeout was set as librdkafka's `message.timeout.ms`. Unlike
    /// `delivery.timeout.ms`, that may be shorter than the request timeout.
    has_message_timeout: bool,
    /// The keys that came from environment variables. Many variables are not meant for a client, so an
    /// unknown one causes no warning unless it resembles a known key.
    pub(crate) from_environment: BTreeSet<String>,
    pub(crate) warnings: Warnings,
}

impl Settings {
    /// Sets one key by its Kafka name.
    pub(crate) fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        let key = key.trim();
        self.deferred.remove(key);
        if self.providers.set(key, value) {
            Ok(())
        } else if value.contains("${") {
            self.deferred.insert(key.to_owned(), Secret::new(value));
            Ok(())
        } else {
            self.apply(key, value)
        }
    }

    /// Resolves the placeholders of the deferred values, and applies the results.
    fn replace_placeholders(&mut self) -> Result<(), ConfigError> {
        for (key, written) in &std::mem::take(&mut self.deferred) {
            let value = self.providers.resolve(written.expose(), &|name| std::env::var(name).ok());
            // Only a key that this client uses must resolve. Any other may refer to a secret that only
            // another application has.
            let is_used = self.is_used(key);
            let value = match value {
                Err(error) if is_used => return Err(ConfigError::Conflict(format!("{key}: {error}"))),
                // Kafka trims a value after it has replaced the placeholders.
                Ok(value) if value != written.expose() => value.trim().to_owned(),
                value => value.unwrap_or_default(),
            };
            if is_used && value.is_empty() {
                self.warnings.add(format!(
                    "{key}: {} is empty; put the value in that file or variable",
                    written.expose()
                ));
            }
            // An error must quote the placeholder, not the secret that has replaced it.
            self.apply(key, &value).map_err(|error| match error {
                ConfigError::BadValue { key, problem, .. } => {
                    let problem = problem.replace(value.trim(), written.expose());
                    ConfigError::BadValue { key, value: written.expose().to_owned(), problem }
                }
                other => other,
            })?;
        }
        Ok(())
    }

    /// Whether `key` is a field of [`ClientConfig`] or a supported security key.
    fn is_used(&self, key: &str) -> bool {
        // `set` returns whether the key is supported. The clone keeps it from storing a value.
        KEYS.iter().any(|known| known.name == key) || self.security.clone().set(key, "")
    }

    /// Applies a value whose placeholders, if it had any, have been replaced.
    fn apply(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        let servers = (key == "bootstrap.servers").then(|| self.security.take_schemes(value));
        match self.config.set_known(key, servers.as_deref().unwrap_or(value).trim()) {
            Some(Ok(())) => {
                self.given.insert(key.to_owned());
                Ok(())
            }
            Some(Err(problem)) => {
                Err(ConfigError::BadValue { key: key.to_owned(), value: value.to_owned(), problem })
            }
            None => self.set_other(key, value.trim()),
        }
    }

    /// Applies a key that is not a field of [`ClientConfig`], or warns that it has no effect.
    fn set_other(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        check_pem_value(key, value).map_err(ConfigError::Conflict)?;
        if self.security.set(key, value) {
            return Ok(());
        }
        if canonical_key(key) != key {
            self.librdkafka.insert(key.to_owned(), Secret::new(value));
            return Ok(());
        }

        if let Some((_, harmless_value, reason)) =
            librdkafka::UNSUPPORTED.iter().find(|(known, ..)| *known == key)
        {
            if !harmless_value.is_some_and(|harmless_value| harmless_value.eq_ignore_ascii_case(value)) {
                self.warnings.add(format!("{key} has no effect here: {reason}"));
            }
            return Ok(());
        }
        if let Some((_, reason)) = WITHOUT_EFFECT.iter().find(|(known, _)| *known == key) {
            self.warnings.add(format!("{key} has no effect here: {reason}"));
            return Ok(());
        }

        self.report_unknown(key)
    }

    /// Refuses a misspelled or malformed key. Any other unknown key is ignored, usually with a warning.
    fn report_unknown(&mut self, key: &str) -> Result<(), ConfigError> {
        if key == "min.insync.replicas" && !self.from_environment.contains(key) {
            let advice = "it is a setting of topics; require.min.insync.replicas makes the client check it";
            self.warnings.add(format!("unknown key {key} (ignored): {advice}"));
            return Ok(());
        }

        // Only the Java client's keys count here, because a variable such as `KAFKA_PARTITION` is no mistake.
        let known = KEYS.iter().map(|key| key.name).filter(|name| !librdkafka::OWN_KEYS.contains(name));
        let known = known.chain(WITHOUT_EFFECT.iter().map(|(name, _)| *name));
        let nearest = misspelled_key(key, known.chain(["security.protocol"]));
        if nearest.is_some() || !is_key_like(key) {
            return Err(ConfigError::UnknownKey { key: key.to_owned(), nearest: nearest.map(str::to_owned) });
        }

        // The key may belong to a serializer, a vendor or another Kafka version.
        let nearest = misspelled_key(key, librdkafka::supported());
        if nearest.is_some() || !self.from_environment.contains(key) {
            self.warnings.add(format!("unknown key {key} (ignored){}", did_you_mean(nearest)));
        }
        Ok(())
    }

    /// Applies every setting of a `.properties` file.
    pub(crate) fn read(&mut self, path: &std::path::Path) -> Result<(), ConfigError> {
        let text = std::fs::File::open(path)
            .and_then(|file| read_text(file, path, Comments::Properties))
            .map_err(|error| ConfigError::File(format!("{} cannot be read: {error}", path.display())))?;
        for (line, key, value) in properties::parse(&text) {
            let named = |error: ConfigError| ConfigError::File(format!("{}:{line}: {error}", path.display()));
            self.set(&key, &value).map_err(named)?;
        }
        Ok(())
    }

    /// Resolves the placeholders, applies librdkafka's keys, and reports the warnings. Returns the protocol that the
    /// TLS and SASL settings ask for.
    pub(crate) fn load(&mut self) -> Result<SecurityProtocol, ConfigError> {
        let protocol = self.replace_placeholders().and_then(|()| {
            self.apply_librdkafka()?;
            let checked = self.security.check(&mut self.warnings);
            checked.map_err(|error| ConfigError::Conflict(error.to_string()))
        });
        // Report the warnings even if loading has failed, because one of them may explain the error.
        self.warnings.report_all();
        protocol
    }

    /// Validates ranges and combinations of settings, after [`Settings::load`].
    pub(crate) fn finish(mut self) -> Result<ClientConfig, ConfigError> {
        // As in librdkafka, 0 stands for an infinite timeout.
        if self.config.delivery_timeout.is_zero() {
            self.config.delivery_timeout = librdkafka::LONGEST_TIMEOUT;
        }
        self.check_values()?;
        self.reconcile_timeouts()?;
        self.reconcile_idempotence()?;

        let conflict = |text: String| Err(ConfigError::Conflict(text));
        let config = self.config;
        if !config.transactional_id.is_empty() && !config.enable_idempotence {
            let needs = "enable.idempotence=true, acks=all, retries above 0 and at most 5 requests in flight";
            return conflict(format!("transactional.id needs {needs}"));
        }
        if config.require_min_insync_replicas.is_some() && config.acks != Acks::All {
            return conflict(format!("require.min.insync.replicas needs acks=all, not acks={}", config.acks));
        }
        Ok(config)
    }

    /// Checks the settings that do not depend on each other.
    fn check_values(&self) -> Result<(), ConfigError> {
        let config = &self.config;
        if config.bootstrap_servers.is_empty() {
            let text = "bootstrap.servers is missing: at least one host:port is needed";
            return Err(ConfigError::Conflict(text.to_owned()));
        }

        for (key, value, min) in [
            ("max.in.flight.requests.per.connection", config.max_in_flight, 1),
            ("batch.size", config.batch_size, 0),
            ("max.request.size", config.max_request_size, 0),
            ("fetch.max.bytes", config.fetch_max_bytes, 0),
            ("max.partition.fetch.bytes", config.max_partition_fetch_bytes, 0),
        ] {
            if value < min || i32::try_from(value).is_err() {
                let problem = format!("expected an integer from {min} to {}", i32::MAX);
                return Err(ConfigError::BadValue { key: key.to_owned(), value: value.to_string(), problem });
            }
        }

        if config.metadata_max_idle < MIN_METADATA_IDLE {
            let (key, value) = ("metadata.max.idle.ms".to_owned(), config.metadata_max_idle.show());
            let problem = format!("expected {} ms or more", MIN_METADATA_IDLE.show());
            return Err(ConfigError::BadValue { key, value, problem });
        }

        if !config.compression.codec().is_built_in() {
            let value = config.compression.to_string();
            let problem = format!("this program was built without the feature `{value}` of minikafka-client");
            return Err(ConfigError::BadValue { key: "compression.type".to_owned(), value, problem });
        }
        Ok(())
    }

    /// Ensures that `delivery.timeout.ms` is at least `linger.ms` plus `request.timeout.ms`, by adjusting the
    /// timeout that the user has not set. Fails if the user has set both, and they conflict.
    fn reconcile_timeouts(&mut self) -> Result<(), ConfigError> {
        let config = &self.config;
        let shortest = config.linger + config.request_timeout;
        if config.delivery_timeout >= shortest || self.has_message_timeout {
            return Ok(());
        }

        if self.given.contains("delivery.timeout.ms") && self.given.contains("request.timeout.ms") {
            return Err(ConfigError::Conflict(format!(
                "delivery.timeout.ms ({}) must not be less than linger.ms + request.timeout.ms ({})",
                config.delivery_timeout.show(),
                shortest.show()
            )));
        }
        if self.given.contains("delivery.timeout.ms") {
            // Leave time to retry at a new leader if the old one does not respond.
            self.config.request_timeout = config.delivery_timeout.saturating_sub(config.linger) / 3;
        } else {
            self.config.delivery_timeout = shortest;
        }
        Ok(())
    }

    /// Disables idempotence if another setting conflicts with it. Fails instead if it was enabled explicitly.
    fn reconcile_idempotence(&mut self) -> Result<(), ConfigError> {
        let config = &self.config;
        if !config.enable_idempotence {
            return Ok(());
        }
        let conflict = if config.acks != Acks::All {
            format!("acks={}", config.acks)
        } else if config.retries == 0 {
            "retries=0".to_owned()
        } else if config.max_in_flight > MAX_IDEMPOTENT_IN_FLIGHT {
            format!("max.in.flight.requests.per.connection={} (at most 5)", config.max_in_flight)
        } else {
            return Ok(());
        };
        if self.given.contains("enable.idempotence") {
            return Err(ConfigError::Conflict(format!("enable.idempotence=true conflicts with {conflict}")));
        }
        self.config.enable_idempotence = false;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Result<ClientConfig, ConfigError> {
        let mut settings = Settings::default();
        settings.set("bootstrap.servers", "localhost:9092")?;
        for (key, value) in pairs {
            settings.set(key, value)?;
        }
        settings.finish()
    }

    #[test]
    fn the_defaults_are_the_java_clients() {
        let config = settings(&[]).expect("defaults");
        assert_eq!(config.acks, Acks::All);
        assert!(config.enable_idempotence);
        assert_eq!(config.linger, Duration::from_millis(5));
        assert_eq!(config.batch_size, 16384);
        assert_eq!(config.delivery_timeout, Duration::from_secs(120));
        assert_eq!(config.fetch_max_bytes, 52_428_800);
    }

    #[test]
    fn a_misspelled_key_gets_a_suggestion() {
        let error = settings(&[("linger.msec", "1")]).expect_err("unknown");
        assert_eq!(error.to_string(), "unknown key linger.msec; did you mean linger.ms?");
        let error = settings(&[("{", "")]).expect_err("unknown");
        assert_eq!(error.to_string(), "unknown key {");
    }

    #[test]
    fn an_invalid_value_reports_what_is_expected() {
        let error = settings(&[("acks", "2")]).expect_err("no such acks");
        assert_eq!(error.to_string(), "acks=2: expected one of all, 1, 0");
        settings(&[("batch.size", "2147483648")]).expect_err("out of range");
    }

    #[test]
    fn a_disabled_codec_names_its_feature() {
        for (name, is_there) in [
            ("gzip", cfg!(feature = "gzip")),
            ("snappy", cfg!(feature = "snappy")),
            ("lz4", cfg!(feature = "lz4")),
            ("zstd", cfg!(feature = "zstd")),
        ] {
            match settings(&[("compression.type", name)]) {
                Ok(_) => assert!(is_there, "{name}"),
                Err(error) => {
                    assert!(error.to_string().contains(&format!("the feature `{name}`")), "{error}");
                }
            }
        }
    }

    #[test]
    fn conflicts_disable_idempotence_unless_it_is_explicit() {
        assert!(!settings(&[("acks", "1")]).expect("gives way").enable_idempotence);
        let error = settings(&[("acks", "1"), ("enable.idempotence", "true")]).expect_err("insists");
        assert!(error.to_string().contains("acks=1"), "{error}");
        settings(&[("enable.idempotence", "true"), ("max.in.flight.requests.per.connection", "6")])
            .expect_err("six in flight");
        settings(&[("transactional.id", "a"), ("acks", "1")]).expect_err("transactions need idempotence");
    }

    #[test]
    fn the_delivery_timeout_covers_a_request() {
        let config = settings(&[("delivery.timeout.ms", "5000")]).expect("the request timeout follows");
        assert_eq!(config.request_timeout, Duration::from_millis(1665));
        let both = [("delivery.timeout.ms", "5000"), ("request.timeout.ms", "5000")];
        settings(&both).expect_err("no room for linger");
    }

    #[test]
    fn non_default_values_are_listed() {
        let config = settings(&[("linger.ms", "0"), ("acks", "-1")]).expect("good");
        let differs = config.diff_from_default();
        assert_eq!(
            differs,
            [("bootstrap.servers", "localhost:9092".to_owned()), ("linger.ms", "0".to_owned())]
        );
    }

    #[test]
    fn foreign_keys_are_ignored_and_misspelled_keys_fail() {
        for key in ["schema.registry.url", "ssl.protocol", "port.9092.tcp.addr", "opts"] {
            assert_eq!(settings(&[(key, "1")]), settings(&[]), "{key}");
        }
        for key in ["ack", "akcs", "LINGER_MS", "linger", "security.protocl"] {
            assert!(
                matches!(settings(&[(key, "1")]), Err(ConfigError::UnknownKey { nearest: Some(_), .. })),
                "{key}"
            );
        }
    }

    #[test]
    fn a_file_may_use_java_syntax_and_a_byte_order_mark() {
        let file = tempfile::NamedTempFile::new().expect("temporary file");
        let bytes = b"\xef\xbb\xbfacks 1\r\n# caf\xe9\r\nbootstrap.servers=PLAINTEXT\\://localhost\\:9092/";
        std::fs::write(file.path(), bytes).expect("written");
        let mut read = Settings::default();
        read.read(file.path()).expect("valid");
        assert_eq!(read.finish(), settings(&[("acks", "1")]));
    }
}
