//! Compares the crates in THIRD-PARTY-NOTICES with the dependencies of the binary.

use std::collections::BTreeSet;
use std::process::Command;

const NOTICES: &str = include_str!("../../../THIRD-PARTY-NOTICES");
const LOCK_FILE: &str = include_str!("../../../Cargo.lock");

/// Parses a line that starts with `NAME vVERSION`.
fn name_and_version(line: &str) -> Option<(&str, &str)> {
    let mut words = line.split(' ');
    Some((words.next()?, words.next()?.strip_prefix('v')?))
}

fn listed_crates() -> BTreeSet<(&'static str, &'static str)> {
    NOTICES.lines().filter_map(|line| name_and_version(line.strip_prefix("Crate ")?)).collect()
}

#[test]
fn every_linked_crate_has_a_notice() {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--frozen",
            "--package=minikafka-cli",
            "--edges=normal,no-proc-macro",
            "--prefix=none",
        ])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("Cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8_lossy(&output.stdout);
    let linked: BTreeSet<_> =
        tree.lines().filter(|line| !line.starts_with("minikafka-")).filter_map(name_and_version).collect();
    assert!(!linked.is_empty(), "{tree}");
    let missing = &linked - &listed_crates();
    assert!(missing.is_empty(), "no notice for {missing:?}; run packaging/notices.py");
}

#[test]
fn every_notice_is_for_a_locked_version() {
    for (name, version) in listed_crates() {
        let entry = format!("name = \"{name}\"\nversion = \"{version}\"\n");
        assert!(
            LOCK_FILE.contains(&entry),
            "{name} {version} is not in Cargo.lock; run packaging/notices.py"
        );
    }
}
