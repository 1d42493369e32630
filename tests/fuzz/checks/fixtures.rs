//! Recorded data that the seeds are made from.

use std::path::{Path, PathBuf};
use std::process::Command;

fn tests_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().find(|dir| dir.join("oracle").is_dir()).unwrap()
}

fn files_below(path: PathBuf) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(&path) else { return vec![path] };
    entries.flat_map(|entry| files_below(entry.unwrap().path())).collect()
}

/// The distinct contents of the files below `tests/oracle/<dir>` whose names end with `suffix`.
pub(super) fn oracle(dir: &str, suffix: &str) -> Vec<Vec<u8>> {
    let mut paths = files_below(tests_dir().join("oracle").join(dir));
    paths.retain(|path| path.to_string_lossy().ends_with(suffix));
    let mut contents: Vec<_> = paths.iter().map(|path| std::fs::read(path).unwrap()).collect();
    contents.sort();
    contents.dedup();
    contents
}

/// A file of a controller in the data directory of the upgrade test.
pub(super) fn controller_file(name: &str) -> Vec<u8> {
    let archive = tests_dir().join("upgrade/format-1-stopped.tar.gz");
    let tar = Command::new("tar")
        .arg("-xzOf")
        .arg(archive)
        .arg(format!("./controller-102/{name}"))
        .output()
        .unwrap();
    assert!(tar.status.success(), "{}", String::from_utf8_lossy(&tar.stderr));
    tar.stdout
}
