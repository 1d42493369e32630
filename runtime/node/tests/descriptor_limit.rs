//! The descriptor cache in a process that is out of descriptors. The limit applies to the whole process, so
//! this binary has one test.
#![cfg(target_os = "linux")]

use std::{fs, io, iter};

use minikafka_node::{DescriptorCache, OsDisk};
use minikafka_storage::{Disk, OpenMode};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

#[test]
fn opens_and_syncs_succeed_without_free_descriptors() -> io::Result<()> {
    let (root, disk, limit) =
        (tempfile::tempdir()?, DescriptorCache::new(OsDisk::BY_PATH, 8), getrlimit(Resource::Nofile));
    let create = |n: u32| disk.open(&root.path().join(n.to_string()), OpenMode::Create);
    let files = (0..6).map(create).collect::<io::Result<Vec<_>>>()?;

    setrlimit(Resource::Nofile, Rlimit { current: Some(64), ..limit })?;
    let mut others = Vec::new();
    let opened = [6, 7, 8].map(|n| {
        others.extend(iter::from_fn(|| fs::File::open(root.path()).ok()));
        create(n).is_ok()
    });
    assert_eq!(opened, [true, true, false], "half of the capacity is kept for reopening");
    files.iter().try_for_each(|file| file.write_at(b"x", 0))?;

    setrlimit(Resource::Nofile, Rlimit { current: Some(0), ..limit })?;
    assert!(files.iter().any(|file| file.size().is_err()));
    files.iter().try_for_each(|file| file.sync())?;
    Ok(setrlimit(Resource::Nofile, limit)?)
}
