//! Chooses the program that runs a container's node.
//!
//! The full image has `minikafka-broker` and `minikafka-controller` beside `minikafka`, and a node with one
//! role runs that role's binary. A combined node, or one whose binary is missing, runs `minikafka` itself.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use minikafka_command::errln;
use minikafka_model::text::printable;
use minikafka_node::{RoleBinary, version};

use super::role::Role;

/// An executable, and the argument that selects the role if it needs one.
pub(super) struct Program {
    path: PathBuf,
    subcommand: Option<&'static str>,
}

impl Program {
    /// Chooses the role's own binary if it exists and is of the same build, and otherwise this executable.
    pub(super) fn for_role(role: Role) -> io::Result<Program> {
        let own_path = std::env::current_exe()?;
        let built_in = Program { path: own_path.clone(), subcommand: Some(role.name()) };
        let binary = match role {
            Role::Broker => RoleBinary::Broker,
            Role::Controller => RoleBinary::Controller,
            Role::Node => return Ok(built_in),
        };
        let path = own_path.with_file_name(binary.name());
        if !path.exists() {
            return Ok(built_in);
        }

        match check_build(&path, binary) {
            Ok(()) => Ok(Program { path, subcommand: None }),
            Err(why) => {
                errln!("WARN running `minikafka {}` instead of {}, {why}", role.name(), path.display());
                Ok(built_in)
            }
        }
    }

    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.args(self.subcommand);
        command
    }
}

/// Fails if the binary at `path` is of another build. Someone who replaces only `minikafka` in an image, say with a
/// newer release, expects the node to run the new code.
fn check_build(path: &Path, binary: RoleBinary) -> Result<(), String> {
    let output = Command::new(path).arg("--version").stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("which cannot be started: {error}"))?;
    if !output.status.success() {
        return Err(format!("whose --version has failed ({})", output.status));
    }

    let printed = String::from_utf8_lossy(&output.stdout);
    let binary_version = printed.trim_start_matches(binary.name()).trim();
    let own_version = version(Some(env!("MINIKAFKA_BUILT_FROM")));
    // A role's binary knows its commit only if the build was given one.
    if binary_version == own_version || binary_version == version(None) {
        return Ok(());
    }
    Err(format!("which is {} while minikafka is {own_version}", printable(binary_version)))
}
