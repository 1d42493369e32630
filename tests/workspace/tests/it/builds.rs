//! Checks what Cargo compiles for the README's first command, for the tests and for a release.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::workspace::{root, sources};

fn cargo(line: &str) -> String {
    let output = Command::new(env!("CARGO"))
        .args(line.split(' '))
        .args(["--locked", "--offline"])
        .current_dir(root())
        .output()
        .expect("Cargo runs");
    assert!(output.status.success(), "cargo {line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

/// A package is compiled once for each set of features that a build enables.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Unit {
    package: String,
    features: String,
}

fn units(selection: &str) -> BTreeSet<Unit> {
    let tree = cargo(&format!("tree --prefix none --format {{p}}|{{f}} {selection}"));
    tree.lines()
        .filter_map(|line| line.trim_end_matches(" (*)").rsplit_once('|'))
        .map(|(package, features)| Unit { package: package.to_owned(), features: features.to_owned() })
        .collect()
}

fn has_test_util(units: &BTreeSet<Unit>) -> bool {
    units.iter().any(|unit| unit.package.starts_with("tokio v") && unit.features.contains("test-util"))
}

#[test]
fn the_tests_compile_no_dependency_of_the_readmes_build_again() {
    let first = units("--edges normal,build --workspace");
    let tests = units("--edges normal,build,dev --workspace");

    let again: Vec<&Unit> =
        tests.difference(&first).filter(|unit| first.iter().any(|it| it.package == unit.package)).collect();
    assert!(again.is_empty(), "match these features in tests/workspace/Cargo.toml: {again:#?}");
}

#[test]
fn an_ordinary_build_has_the_three_binaries_and_no_test_feature() {
    let ordinary = units("--edges normal,build");
    assert!(!has_test_util(&ordinary));
    assert!(has_test_util(&units("--edges normal,build --workspace")), "the check above sees nothing");

    let shipped = "-p minikafka-cli -p minikafka-broker -p minikafka-controller";
    assert_eq!(ordinary, units(&format!("--edges normal,build {shipped}")));
    let selected = cargo("tree --depth 0 --format {lib}");
    assert!(selected.contains("minikafka_broker") && selected.contains("minikafka_controller"), "{selected}");
}

/// The text of a target's modules. The binary of a crate with a library is one file.
fn code_of(target: &Value, has_library: bool) -> String {
    let main = Path::new(target["src_path"].as_str().expect("a path"));
    let mut files = Vec::new();
    if target["kind"][0] == "bin" && has_library {
        files.push(main.to_owned());
    } else {
        sources(main.parent().expect("a directory"), &mut files);
    }
    files.iter().map(|file| std::fs::read_to_string(file).expect("a source file")).collect()
}

fn has_tests(code: &str) -> bool {
    code.contains("#[test]") || code.contains("#[tokio::test")
}

fn has_doc_examples(code: &str) -> bool {
    let comments = code
        .lines()
        .map(str::trim)
        .filter_map(|line| line.strip_prefix("///").or_else(|| line.strip_prefix("//!")).map(str::trim));
    let mut opening_fences = comments.filter_map(|comment| comment.strip_prefix("```")).step_by(2);
    opening_fences.any(|language| language != "text")
}

/// Linking a test binary or starting rustdoc takes seconds, even for no test. Leaving one out must hide none.
#[test]
fn exactly_the_targets_with_tests_are_tested() {
    let metadata: Value =
        serde_json::from_str(&cargo("metadata --no-deps --format-version 1")).expect("JSON");
    for package in metadata["packages"].as_array().expect("packages") {
        let targets = package["targets"].as_array().expect("targets");
        let has_library = targets.iter().any(|target| target["kind"][0] == "lib");

        for target in targets.iter().filter(|it| it["kind"][0] == "lib" || it["kind"][0] == "bin") {
            let code = code_of(target, has_library);
            let place = format!("the {} in {}", target["kind"][0], package["manifest_path"]);
            assert_eq!(target["test"], has_tests(&code), "change `test` of {place}");
            if target["kind"][0] == "lib" {
                assert_eq!(target["doctest"], has_doc_examples(&code), "change `doctest` of {place}");
            }
        }
    }
}

#[test]
fn the_client_without_security_needs_at_most_80_packages() {
    let light =
        units("--edges normal,build -p minikafka-client --no-default-features -F gzip,snappy,lz4,zstd");
    let packages = BTreeSet::from_iter(light.iter().map(|unit| &unit.package));
    assert!((20..=80).contains(&packages.len()), "{} packages: {packages:#?}", packages.len());
}
