//! Decides which cluster a command dials, and with which settings.
//!
//! The first [`Source`] that has an address wins. Nothing is probed, and no value counts as "not given".

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use minikafka_client::canonical_key;
use minikafka_cluster::{bootstrap_file, client_settings_file, is_in_use};
use minikafka_model::encoding::Comments;
use minikafka_model::properties;
use minikafka_model::text::printable;

use crate::failure::{Failure, Kind, Outcome};
use crate::flags::{ClusterFlags, bare_address};
use crate::input::{read_commented, read_text};

/// The default brokers of `minikafka up`. All are listed so that commands work while one is down.
pub const BOOTSTRAP: &str = "127.0.0.1:9092,127.0.0.1:9094,127.0.0.1:9096";
const FIRST_DEFAULT: &str = "127.0.0.1:9092";
/// The default data directory of `minikafka up`.
pub const DATA_DIR: &str = "minikafka-data";
const BOOTSTRAP_VARIABLE: &str = "MINIKAFKA_BOOTSTRAP";
const FILE_VARIABLE: &str = "MINIKAFKA_COMMAND_CONFIG";

/// What has named the brokers. The variants are in their order of precedence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    BootstrapFlag,
    SetFlag,
    DataDirFlag(PathBuf),
    FlagFile(PathBuf),
    BootstrapVariable,
    VariableFile(PathBuf),
    /// `./minikafka-data`, while `up` runs there or after it has crashed.
    LocalDirectory(PathBuf),
    Default,
}

impl Source {
    pub fn is_command_line(&self) -> bool {
        matches!(self, Self::BootstrapFlag | Self::SetFlag | Self::DataDirFlag(_) | Self::FlagFile(_))
    }

    /// The data directory of `up` that has the addresses.
    pub fn directory(&self) -> Option<&Path> {
        match self {
            Self::DataDirFlag(directory) | Self::LocalDirectory(directory) => Some(directory),
            _ => None,
        }
    }

    /// Adds this source to a failure to connect.
    pub fn name_in(&self, failure: Failure) -> Failure {
        let failure = failure.followed_by(format_args!("; the address is from {self}"));
        if matches!(self, Self::LocalDirectory(_)) && failure.kind() == Kind::CannotConnect {
            failure
                .hint("`minikafka up` starts that cluster; after `minikafka down`, commands no longer use it")
        } else {
            failure
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BootstrapFlag => f.write_str("--bootstrap-server"),
            Self::SetFlag => f.write_str("-X"),
            Self::DataDirFlag(path) => write!(f, "--data-dir {}", path.display()),
            Self::FlagFile(path) => write!(f, "--command-config {}", path.display()),
            Self::BootstrapVariable => f.write_str(BOOTSTRAP_VARIABLE),
            Self::VariableFile(path) => write!(f, "{FILE_VARIABLE}={}", path.display()),
            Self::LocalDirectory(_) => write!(f, "./{DATA_DIR}"),
            Self::Default => f.write_str("the defaults"),
        }
    }
}

/// A client's configuration file. It is read once, because it may be a pipe.
#[derive(Debug, Clone)]
pub(crate) struct SettingsFile {
    pub(crate) path: PathBuf,
    /// The line number, key and value of each setting.
    pub(crate) lines: Vec<(usize, String, String)>,
}

impl SettingsFile {
    fn read(path: &Path) -> Outcome<Self> {
        let text = read_commented(path, Comments::Properties)
            .map_err(|error| Failure::usage(format!("{} cannot be read: {error}", path.display())))?;
        Ok(Self { path: path.to_owned(), lines: properties::parse(&text) })
    }

    fn settings(&self) -> impl DoubleEndedIterator<Item = (&str, &str)> {
        self.lines.iter().map(|(_, key, value)| (key.as_str(), value.as_str()))
    }
}

/// The cluster that a command dials.
#[derive(Debug, Clone)]
pub struct Target {
    /// Comma-separated addresses.
    pub servers: String,
    pub source: Source,
    /// The directory's credentials, and then the user's file. Later settings override earlier ones.
    pub(crate) files: Vec<SettingsFile>,
    /// The settings of `-X`, which override the files.
    pub(crate) set: Vec<(String, String)>,
}

impl Target {
    /// Whether a flag or a configuration file sets this key of the client.
    pub fn has_setting(&self, key: &str) -> bool {
        let mut lines = self.files.iter().flat_map(|file| &file.lines);
        self.set.iter().any(|(name, _)| name == key) || lines.any(|(_, name, _)| name == key)
    }

    /// Applies the order to the flags, the environment and the working directory.
    pub(crate) fn of(flags: &ClusterFlags) -> Outcome<Self> {
        Self::resolve(flags, &|name| std::env::var_os(name), Path::new(DATA_DIR))
    }

    fn resolve(
        flags: &ClusterFlags,
        variable: &dyn Fn(&str) -> Option<OsString>,
        local: &Path,
    ) -> Outcome<Self> {
        let variable = |name| variable(name).filter(|value| !value.is_empty());
        let set = || flags.set.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let flag_file = flags.command_config.as_deref().map(SettingsFile::read).transpose()?;
        let read_variable_file =
            || variable(FILE_VARIABLE).map(|it| SettingsFile::read(it.as_ref())).transpose();
        let mut variable_file = None;

        let (servers, source) = 'order: {
            if let Some(found) =
                only_address(flags.bootstrap.iter().map(String::as_str), Source::BootstrapFlag)?
            {
                break 'order found;
            }
            if let Some(found) = only_address(addresses_in(set()), Source::SetFlag)? {
                break 'order found;
            }
            if let Some(directory) = &flags.data_dir {
                break 'order (running_servers(directory)?, Source::DataDirFlag(directory.clone()));
            }
            if let Some(found) = address_in_file(flag_file.as_ref(), Source::FlagFile)? {
                break 'order found;
            }
            if let Some(servers) = variable(BOOTSTRAP_VARIABLE) {
                break 'order (servers.to_string_lossy().into_owned(), Source::BootstrapVariable);
            }
            variable_file = read_variable_file()?;
            if let Some(found) = address_in_file(variable_file.as_ref(), Source::VariableFile)? {
                break 'order found;
            }
            // A directory that came with a repository must not send commands to another machine.
            if is_in_use(local)
                && let Some(servers) = servers_of(local)?.filter(|servers| is_loopback(servers))
            {
                break 'order (servers, Source::LocalDirectory(local.to_owned()));
            }
            (BOOTSTRAP.to_owned(), Source::Default)
        };

        // Like `--command-config`, `--data-dir` says how to log in, and so replaces the variable's file.
        let mut users_file = flag_file.or(variable_file);
        if users_file.is_none() && flags.data_dir.is_none() {
            users_file = read_variable_file()?;
        }
        let mut target = Self { servers, source, files: Vec::from_iter(users_file), set: flags.set.clone() };

        if target.setting("security.protocol").is_none()
            && let Some(credentials) = target.source.directory().map(client_settings_file)
            && credentials.exists()
        {
            target.files.insert(0, SettingsFile::read(&credentials)?);
        }
        Ok(target)
    }

    /// Returns a client setting from `-X` or a file.
    pub fn setting(&self, name: &str) -> Option<&str> {
        let set = self.set.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let all = self.files.iter().flat_map(SettingsFile::settings).chain(set);
        all.rev().find(|(key, _)| *key == name).map(|(_, value)| value)
    }

    /// Whether the user has said nothing of a cluster, and none is in the working directory.
    pub fn is_unnamed(&self) -> bool {
        self.source == Source::Default && self.files.is_empty()
    }

    /// What a user should know before the command runs.
    pub(crate) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if matches!(self.source, Source::LocalDirectory(_)) && !self.servers.starts_with(FIRST_DEFAULT) {
            notes.push(format!("note: using the cluster in {}", self.source));
        }
        for SettingsFile { path, .. } in
            self.files.iter().filter(|it| it.lines.is_empty() && it.path.is_file())
        {
            notes.push(format!(
                "warning: {} has no settings; a secured cluster needs security.protocol and credentials there",
                path.display()
            ));
        }
        notes
    }
}

/// Whether a client's key is `bootstrap.servers`, or librdkafka's name for it.
pub(crate) fn is_address(key: &str) -> bool {
    canonical_key(key) == "bootstrap.servers"
}

fn addresses_in<'a>(settings: impl Iterator<Item = (&'a str, &'a str)>) -> impl Iterator<Item = &'a str> {
    settings.filter(|(key, _)| is_address(key)).map(|(_, value)| value)
}

fn address_in_file(
    file: Option<&SettingsFile>,
    source: fn(PathBuf) -> Source,
) -> Outcome<Option<(String, Source)>> {
    file.map_or(Ok(None), |file| only_address(addresses_in(file.settings()), source(file.path.clone())))
}

/// Returns the address that a source gives, if any. Lists of the same brokers count as one address.
fn only_address<'a>(
    mut given: impl Iterator<Item = &'a str>,
    source: Source,
) -> Outcome<Option<(String, Source)>> {
    let Some(first) = given.next() else { return Ok(None) };
    let brokers = |list: &'a str| BTreeSet::from_iter(list.split(',').map(bare_address));
    match given.find(|other| brokers(other) != brokers(first)) {
        None => Ok(Some((first.to_owned(), source))),
        Some(other) => {
            let message = format!("{source} has two addresses, \"{first}\" and \"{other}\"");
            Err(Failure::usage(printable(&message))
                .hint("remove one; commas separate the brokers of one cluster"))
        }
    }
}

/// The brokers of `--data-dir`. Those of a stopped cluster are refused, because another may have taken their ports.
fn running_servers(directory: &Path) -> Outcome<String> {
    let name = directory.display();
    match servers_of(directory)? {
        Some(servers) if is_in_use(directory) => Ok(servers),
        Some(_) => Err(Failure::of(Kind::CannotConnect, format!("the cluster in {name} is stopped"))
            .hint("`minikafka up` with this --data-dir starts it; -b names nodes that you started yourself")),
        None => Err(Failure::of(Kind::NotFound, format!("{name} contains no cluster"))),
    }
}

/// The brokers of the last start in a data directory.
fn servers_of(directory: &Path) -> Outcome<Option<String>> {
    let path = bootstrap_file(directory);
    match read_text(&path) {
        Ok(text) => Ok(Some(text.trim().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::error(format!("{} cannot be read: {error}", path.display()))),
    }
}

fn is_loopback(servers: &str) -> bool {
    servers.split(',').all(|server| server.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback()))
}

#[cfg(test)]
mod tests;
