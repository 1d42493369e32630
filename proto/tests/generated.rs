//! Keeps `src/generated` in step with the `.proto` files.
//!
//! The code is committed so that installing minikafka does not have to compile a protobuf compiler first.

use std::fs;
use std::path::Path;

#[test]
fn the_generated_code_is_current() -> Result<(), Box<dyn std::error::Error>> {
    let files = ["raft.proto", "cluster.proto", "replica.proto", "witness.proto"];
    let out = tempfile::tempdir()?;
    let descriptors = protox::compile(files, ["proto"])?;
    tonic_prost_build::configure().bytes(".").out_dir(out.path()).compile_fds(descriptors)?;
    assert_eq!(fs::read_dir(&out)?.count(), files.len());
    for entry in fs::read_dir(&out)? {
        let entry = entry?;
        let committed = Path::new("src/generated").join(entry.file_name());
        if std::env::var_os("MINIKAFKA_UPDATE").is_some() {
            fs::copy(entry.path(), &committed)?;
        }
        assert!(
            fs::read(entry.path())? == fs::read(&committed)?,
            "{} is out of date: run MINIKAFKA_UPDATE=1 cargo test -p minikafka-proto",
            committed.display()
        );
    }
    Ok(())
}
