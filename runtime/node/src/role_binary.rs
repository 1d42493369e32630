//! The `main` of `minikafka-broker` and `minikafka-controller`: their command line and their exit codes.

use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;

use minikafka_model::config::{Resolved, Roles};
use minikafka_model::text::printable;

use crate::platform::raise_malloc_thresholds;
use crate::shutdown::Shutdown;
use crate::startup::{NodeArguments, NodeError, OnWrongRole, run_node};
use crate::version::print_version_or_help;

/// The exit code of a node that cannot start or continue.
const EXIT_FAILURE: u8 = 1;
/// The exit code for invalid arguments or an invalid configuration.
const EXIT_USAGE: u8 = 2;

/// What `--help` prints below the usage.
const HELP: &str = "\
Runs one node in the foreground, until SIGTERM or Ctrl-C. \"By hand\" in docs/operating/deploy.md has an example.

  --config FILE  Server configuration file (.properties). KAFKA_* variables override it
  -X KEY=VALUE   Set a config, overriding the file and the environment
  --version      Print the version";

/// A binary that runs one role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoleBinary {
    Broker,
    Controller,
}

/// What is wrong with a command line. No variant quotes a setting, because it may hold a secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum ArgumentError {
    #[error("unknown argument '{0}'")]
    Unknown(String),
    #[error("{0} needs a value")]
    MissingValue(String),
    #[error("-X takes KEY=VALUE in UTF-8, for example min.insync.replicas=2")]
    BadSetting,
    #[error("--supervisor takes a process id")]
    BadSupervisor,
    #[error("--config FILE is required")]
    MissingConfig,
}

impl RoleBinary {
    /// The file name of the binary.
    pub const fn name(self) -> &'static str {
        match self {
            RoleBinary::Broker => "minikafka-broker",
            RoleBinary::Controller => "minikafka-controller",
        }
    }

    /// Reads the command line, starts the process, and calls `run` with the configuration. `commit` is for
    /// `--version`.
    pub fn main<E: Display>(
        self,
        commit: Option<&str>,
        run: impl FnOnce(Resolved, &Shutdown) -> Result<(), E>,
    ) -> ExitCode {
        raise_malloc_thresholds();
        if print_version_or_help(self.name(), commit, &format!("{}\n\n{HELP}", self.usage())) {
            return ExitCode::SUCCESS;
        }
        let arguments = match self.parse(std::env::args_os().skip(1)) {
            Ok(arguments) => arguments,
            Err(error) => return fail(EXIT_USAGE, format_args!("{error}\n{}", self.usage())),
        };

        // A container must exit the same way whether it runs this binary or a subcommand of `minikafka`.
        let on_wrong_role = if arguments.mounted.is_some() { OnWrongRole::Refuse } else { OnWrongRole::Warn };
        match run_node(&arguments, self.roles(), on_wrong_role, run) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error @ NodeError::Config(_)) => fail(EXIT_USAGE, error),
            Err(error @ (NodeError::Supervisor(_) | NodeError::Signals(_) | NodeError::Failed(_))) => {
                fail(EXIT_FAILURE, error)
            }
        }
    }

    const fn roles(self) -> Roles {
        match self {
            RoleBinary::Broker => Roles { broker: true, controller: false },
            RoleBinary::Controller => Roles { broker: false, controller: true },
        }
    }

    /// The usage line. It leaves out `--supervisor` and `--mounted`, which only a container's entry point
    /// passes.
    const fn usage(self) -> &'static str {
        match self {
            RoleBinary::Broker => "usage: minikafka-broker [--config FILE] [-X KEY=VALUE]...",
            RoleBinary::Controller => "usage: minikafka-controller --config FILE [-X KEY=VALUE]...",
        }
    }

    fn parse(self, mut words: impl Iterator<Item = OsString>) -> Result<NodeArguments, ArgumentError> {
        let mut arguments = NodeArguments::default();
        while let Some(word) = words.next() {
            let (flag, attached) = split_flag(&word);
            let value =
                || attached.or_else(|| words.next()).ok_or_else(|| ArgumentError::MissingValue(flag.clone()));
            match flag.as_str() {
                "--config" => arguments.config = Some(value()?.into()),
                "-X" => arguments.overrides.push(parse_setting(&value()?)?),
                "--supervisor" => {
                    let pid = value()?.to_string_lossy().parse();
                    arguments.supervisor = Some(pid.map_err(|_| ArgumentError::BadSupervisor)?);
                }
                "--mounted" => arguments.mounted = Some(value()?.to_string_lossy().into_owned()),
                _ => return Err(ArgumentError::Unknown(printable(&flag))),
            }
        }

        if self == RoleBinary::Controller && arguments.config.is_none() {
            return Err(ArgumentError::MissingConfig);
        }
        Ok(arguments)
    }
}

/// Splits `--flag=value` at its first `=`.
fn split_flag(word: &OsStr) -> (String, Option<OsString>) {
    let mut parts = word.as_bytes().splitn(2, |byte| *byte == b'=');
    let flag = String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned();
    (flag, parts.next().map(|value| OsStr::from_bytes(value).to_owned()))
}

fn parse_setting(text: &OsStr) -> Result<(String, String), ArgumentError> {
    let (key, value) =
        text.to_str().and_then(|text| text.split_once('=')).ok_or(ArgumentError::BadSetting)?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

/// Prints the error, and returns the exit code.
fn fail(code: u8, error: impl Display) -> ExitCode {
    // If standard error is closed, the exit code still reports the failure.
    let _ = writeln!(io::stderr(), "error: {error}");
    ExitCode::from(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(binary: RoleBinary, line: &str) -> Result<NodeArguments, ArgumentError> {
        binary.parse(line.split_whitespace().map(OsString::from))
    }

    #[test]
    fn the_entry_points_command_line_is_read() {
        let line = "--config /dev/stdin --mounted= --supervisor 7 -X a=b=c -X d=";
        let expected = NodeArguments {
            config: Some("/dev/stdin".into()),
            overrides: vec![("a".to_owned(), "b=c".to_owned()), ("d".to_owned(), String::new())],
            supervisor: Some(7),
            mounted: Some(String::new()),
            rotated_log: None,
        };
        assert_eq!(parse(RoleBinary::Controller, line), Ok(expected));
    }

    #[test]
    fn only_the_broker_starts_without_a_file() {
        assert_eq!(parse(RoleBinary::Broker, ""), Ok(NodeArguments::default()));
        assert_eq!(parse(RoleBinary::Controller, "-X node.id=1"), Err(ArgumentError::MissingConfig));
    }

    #[test]
    fn a_mistake_is_named_without_its_value() {
        for (line, expected) in [
            ("--config", "--config needs a value"),
            ("-X hunter2", "-X takes KEY=VALUE"),
            ("ssl.key.password=hunter2", "unknown argument 'ssl.key.password'"),
            ("--supervisor me", "takes a process id"),
        ] {
            let text = parse(RoleBinary::Broker, line).expect_err(line).to_string();
            assert!(text.contains(expected) && !text.contains("hunter2"), "{line}: {text}");
        }
    }

    #[test]
    fn a_file_name_need_not_be_utf_8() {
        let name = OsStr::from_bytes(b"\xff.properties");
        let arguments = RoleBinary::Broker.parse(["--config".into(), name.to_owned()].into_iter());
        assert_eq!(arguments.expect("valid").config, Some(name.into()));
    }
}
