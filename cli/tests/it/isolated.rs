//! Runs the binary where it cannot find a developer's own cluster.

use std::ffi::OsStr;
use std::process::{Command, Output};
use std::sync::LazyLock;

use minikafka_node::net::ReservedPort;

pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_minikafka");

/// An address that refuses connections for as long as the tests run.
pub(crate) fn closed_address() -> String {
    static PORT: LazyLock<ReservedPort> = LazyLock::new(|| ReservedPort::new().expect("a port"));
    format!("127.0.0.1:{}", PORT.port())
}

/// Runs a program in an empty directory, with no inherited variables and a closed default address.
pub(crate) fn run(program: impl AsRef<OsStr>, words: &[&str], variables: &[(&str, &str)]) -> Output {
    let directory = tempfile::tempdir().expect("a directory");
    Command::new(program)
        .args(words)
        .current_dir(&directory)
        .env_clear()
        .env("MINIKAFKA_BOOTSTRAP", closed_address())
        .envs(variables.iter().copied())
        .output()
        .expect("the command runs")
}

pub(crate) fn minikafka(words: &[&str]) -> Output {
    run(BINARY, words, &[])
}
