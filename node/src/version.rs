//! What the binaries print for `--version` and `--help`.

use std::io::{self, Write};

/// The newest data format in `docs/formats.md`.
const DATA_FORMAT: u32 = 5;

/// Returns what `--version` prints after the program's name.
pub fn version(commit: Option<&str>) -> String {
    let commit = commit.filter(|commit| !commit.is_empty()).unwrap_or("unknown");
    format!("{} (commit {commit}, data format {DATA_FORMAT})", env!("CARGO_PKG_VERSION"))
}

/// Handles `--version` or `--help` as the first argument of a standalone binary, and returns whether it did.
pub fn print_version_or_help(program: &str, commit: Option<&str>, usage: &str) -> bool {
    let text = match std::env::args_os().nth(1).as_ref().and_then(|argument| argument.to_str()) {
        Some("--version" | "-V") => format!("{program} {}", version(commit)),
        Some("--help" | "-h") => usage.to_owned(),
        _ => return false,
    };
    let _ = writeln!(io::stdout(), "{text}");
    true
}
