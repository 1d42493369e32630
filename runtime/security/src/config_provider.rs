//! Kafka's `env`, `file` and `directory` config providers (KIP-421), which keep secrets out of a
//! configuration. They replace placeholders of the form `${PROVIDER:[PATH:]KEY}`.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Component, Path, PathBuf};

use minikafka_model::config::split_log_dirs;
use minikafka_model::encoding::{Comments, read_text};
use minikafka_model::properties;

use crate::java_pattern::JavaPattern;

/// The key that lists the providers' names. Their settings have it as a prefix.
pub const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider";
/// Common provider names. If no provider is configured, `${NAME:...}` is normally literal text. With one of
/// these names it is an error instead, because the provider was probably forgotten.
const USUAL_NAMES: [&str; 4] = ["env", "file", "dir", "directory"];

/// A placeholder that has no value. The message never contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot resolve {placeholder}: {reason}")]
pub struct Unresolved {
    placeholder: String,
    reason: String,
}

/// The configured providers.
#[derive(Debug, Clone, Default)]
pub struct ConfigProviders {
    settings: BTreeMap<String, String>,
}

impl ConfigProviders {
    /// Returns whether the setting configures providers, and stores it if it does.
    pub fn set(&mut self, key: &str, value: &str) -> bool {
        let configures_providers =
            key.strip_prefix(PROVIDERS).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
        if configures_providers {
            self.settings.insert(key.to_owned(), value.trim().to_owned());
        }
        configures_providers
    }

    /// Replaces the placeholders in a value. `variable` looks up an environment variable.
    ///
    /// # Errors
    /// A placeholder has no value. Kafka would keep the placeholder's text instead, even as a password.
    pub fn resolve(
        &self,
        value: &str,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<String, Unresolved> {
        let mut resolved = String::new();
        let mut rest = value;
        while let Some((before, after)) = rest.split_once("${")
            && let Some((inner, after)) = after.split_once('}')
        {
            // Keep a `${` as literal text unless a provider name and a colon follow, with no second `${`
            // before the `}`. Otherwise a stray `${` in a password would start a placeholder, and the error
            // message would quote the secret text after it.
            let is_name = |name: &str| name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c));
            if inner.contains("${") || !inner.split_once(':').is_some_and(|(name, _)| is_name(name)) {
                let (literal, remaining) = rest.split_at(before.len() + "${".len());
                resolved.push_str(literal);
                rest = remaining;
                continue;
            }

            let placeholder = format!("${{{inner}}}");
            let is_placeholder =
                |(name, _): &(&str, &str)| !self.settings.is_empty() || USUAL_NAMES.contains(name);
            resolved.push_str(before);
            resolved.push_str(&match inner.split_once(':').filter(is_placeholder) {
                Some((name, reference)) => match self.look_up(name, reference, variable) {
                    Ok(found) => found,
                    Err(_) if is_in_a_path(&placeholder, value) => placeholder,
                    Err(reason) => return Err(Unresolved { placeholder, reason }),
                },
                None => placeholder,
            });
            rest = after;
        }
        Ok(resolved + rest)
    }

    /// Looks up `reference`, which is `[PATH:]KEY`, in the provider `name`. An error says why that failed.
    fn look_up(
        &self,
        name: &str,
        reference: &str,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<String, String> {
        if !self.settings.get(PROVIDERS).is_some_and(|names| names.split(',').any(|it| it.trim() == name)) {
            return Err(format!("add {name} to {PROVIDERS}, and set {PROVIDERS}.{name}.class"));
        }

        let setting =
            |suffix: &str| self.settings.get(&format!("{PROVIDERS}.{name}.{suffix}")).map(String::as_str);
        let (path, key) = reference.split_once(':').unwrap_or(("", reference));

        // Compare only the simple class name: Strimzi had an EnvVarConfigProvider of its own, and programs
        // that shade the client add a prefix.
        match setting("class").and_then(|class| class.rsplit('.').next()) {
            Some("EnvVarConfigProvider") if !path.is_empty() => Err("this provider takes no path".to_owned()),
            Some("EnvVarConfigProvider") => {
                let pattern = JavaPattern::new(setting("param.allowlist.pattern").unwrap_or(".*"));
                match pattern.and_then(|pattern| pattern.matches(key)) {
                    Ok(true) => variable(key).ok_or_else(|| format!("the variable {key} is not set")),
                    Ok(false) => Err("the provider's allowlist.pattern excludes the variable".to_owned()),
                    Err(error) => Err(format!("the provider's allowlist.pattern is invalid: {error}")),
                }
            }
            Some("FileConfigProvider") => {
                let text = read_file(
                    &check_allowed_path(path, setting("param.allowed.paths"))?,
                    Comments::Properties,
                )?;
                let found = properties::parse(&text).into_iter().rfind(|(_, name, _)| name == key);
                found.map(|(.., value)| value).ok_or_else(|| "the file does not set this key".to_owned())
            }
            Some("DirectoryConfigProvider") if key.contains('/') => Err("expected a file name".to_owned()),
            Some("DirectoryConfigProvider") => {
                let text = read_file(
                    &check_allowed_path(path, setting("param.allowed.paths"))?.join(key),
                    Comments::None,
                )?;
                // Editors and `echo` add a line end, which would stay inside the quotes of a JAAS option.
                Ok(text.trim_end_matches(['\r', '\n']).to_owned())
            }
            _ => Err(format!(
                "set {PROVIDERS}.{name}.class to {PACKAGE}.EnvVarConfigProvider, FileConfigProvider or \
                 DirectoryConfigProvider"
            )),
        }
    }
}

fn read_file(path: &Path, comments: Comments) -> Result<String, String> {
    File::open(path)
        .and_then(|file| read_text(file, path, comments))
        .map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// Whether the apparent placeholder is literally part of a file name, as in `log.dirs=/data/${env:X}/logs`
/// when a directory named `${env:X}` exists. The paths in `value` and their ancestors are checked.
fn is_in_a_path(placeholder: &str, value: &str) -> bool {
    // `log.dirs` escapes a comma inside the placeholder too.
    let placeholder = placeholder.replace(r"\,", ",");
    let has_placeholder = |path: &&Path| path.to_string_lossy().contains(&placeholder);
    let exists = |text: &str| Path::new(text).ancestors().take_while(has_placeholder).any(Path::exists);
    exists(value) || split_log_dirs(value).iter().any(|directory| exists(directory))
}

/// Checks a path against `allowed.paths` (KIP-993). As in Kafka, symbolic links are not resolved.
fn check_allowed_path(path: &str, roots: Option<&str>) -> Result<PathBuf, String> {
    if path.is_empty() {
        return Err("expected ${PROVIDER:PATH:KEY}".to_owned());
    }
    let Some(roots) = roots.filter(|roots| !roots.is_empty()) else { return Ok(path.into()) };

    // Remove each `..` with the component before it.
    let mut normal = PathBuf::new();
    for part in Path::new(path).components() {
        if part != Component::ParentDir || !normal.pop() {
            normal.push(part);
        }
    }
    let is_allowed =
        roots.split(',').map(str::trim).any(|root| root.starts_with('/') && normal.starts_with(root));
    if is_allowed { Ok(normal) } else { Err("the provider's allowed.paths excludes the path".to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_half_configured_provider_is_an_error_that_quotes_only_its_placeholder() {
        let mut providers = ConfigProviders::default();
        providers.set("config.providers.vault.class", "EnvVarConfigProvider");
        let (value, variable) = (r#"a="x${y" b="literal" c="${vault:PW}""#, &|_: &str| Some("pw".to_owned()));
        let error = providers.resolve(value, variable).unwrap_err().to_string();
        assert!(error.starts_with("cannot resolve ${vault:PW}: add vault"), "{error}");
        providers.set("config.providers", "vault");
        assert_eq!(providers.resolve(value, variable).unwrap(), r#"a="x${y" b="literal" c="pw""#);
    }
}
