//! Resolves the placeholders of config providers (KIP-421), such as `${env:PASSWORD}`, in a node's settings.
//!
//! The resolved values may be secrets, so error messages and the displayed configuration show the placeholder
//! instead.

use minikafka_model::config::{BadValue, Given, Note, Problem, Resolution};
use minikafka_security::config_provider::{ConfigProviders, PROVIDERS};

use crate::security::restricts_http;

/// The keys in which an unresolved placeholder is an error even on an otherwise unsecured node. These keys
/// turn security on, so the node would start unprotected if the literal placeholder were their value.
const SECURING_KEYS: [&str; 2] = ["authorizer.class.name", "minikafka.initial.scram.credentials"];
/// The shortest value that is hidden in messages. A shorter value is useless as a secret, and would match
/// unrelated parts of a message by chance.
const MIN_SECRET_BYTES: usize = 4;

/// The settings that had placeholders.
#[derive(Default)]
pub(crate) struct Placeholders {
    /// Each setting as it was written, with the value that its placeholders resolved to.
    replaced: Vec<(Given, String)>,
    /// Each setting that keeps its placeholder, with the reason.
    unresolved: Vec<(Given, String)>,
}

impl Placeholders {
    /// Replaces the placeholders in `settings`, which are in increasing precedence, and removes the settings
    /// of the providers themselves.
    pub(crate) fn replace(
        settings: &mut Vec<Given>,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Placeholders {
        let mut providers = ConfigProviders::default();
        // `set` stores the providers' own settings and returns true for them. Of those, only
        // `config.providers` stays in the configuration.
        settings.retain(|it| !providers.set(&it.key, &it.value) || it.key == PROVIDERS);

        let mut placeholders = Placeholders::default();
        // Go from the highest precedence to the lowest, so that overridden settings are recognised. They have
        // no effect, and are not reported.
        let mut later_keys = Vec::new();
        for setting in settings.iter_mut().rev() {
            let written = setting.clone();
            let is_overridden = later_keys.contains(&setting.key);
            later_keys.push(setting.key.clone());
            match providers.resolve(&setting.value, variable) {
                Ok(value) if value == setting.value => {}
                Ok(value) => {
                    setting.value.clone_from(&value);
                    if !is_overridden {
                        placeholders.replaced.push((written, value));
                    }
                }
                Err(_) if is_overridden => {}
                Err(error) => placeholders.unresolved.push((written, error.to_string())),
            }
        }
        placeholders
    }

    /// Returns all problems of the configuration, without the values that providers have supplied.
    ///
    /// An unresolved placeholder is a problem if it affects security, or if there are other problems.
    /// Otherwise it is only added to the warnings in `config`.
    pub(crate) fn report(self, config: &mut Resolution) -> Vec<String> {
        let mut problems = Vec::new();
        for (Given { key, source, .. }, reason) in &self.unresolved {
            let text = format!("{source}: {key}: {reason}");
            let affects_security = restricts_http(&config.resolved) || SECURING_KEYS.contains(&key.as_str());
            if affects_security || !config.problems.is_empty() {
                problems.push(text);
            } else {
                config.notes.push(Note(text));
            }
        }

        // A supplied value may be a secret, so its placeholder is shown instead.
        for (written, _) in &self.replaced {
            config.resolved.show_placeholder(&written.key, written.value.clone());
            for problem in &mut config.problems {
                if let Problem::BadValue { error: BadValue::Unfit { value: Some(value), .. }, source } =
                    problem
                    && *source == written.source
                {
                    value.clone_from(&written.value);
                }
            }
        }
        problems.extend(config.problems.iter().map(|problem| self.hide_secrets(problem.to_string())));
        problems
    }

    /// Replaces each supplied value in a message with the setting as it was written.
    fn hide_secrets(&self, mut message: String) -> String {
        for (written, value) in &self.replaced {
            let secret = value.trim();
            if secret.len() >= MIN_SECRET_BYTES {
                message = message.replace(secret, &written.value);
            }
        }
        message
    }
}
