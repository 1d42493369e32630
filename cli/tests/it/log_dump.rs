//! Runs `log dump` on files that Apache Kafka wrote, and on those that a broker sets aside.

use std::path::{Path, PathBuf};
use std::process::Output;

use minikafka_model::batch::{BatchBuilder, CompressionType};
use serde_json::{Value, json};

use crate::isolated::minikafka;

fn dump(words: &[&str], file: &Path) -> Output {
    minikafka(&[&["log", "dump"], words, &[&file.to_string_lossy()]].concat())
}

fn find(directory: &Path, suffix: &str) -> Option<PathBuf> {
    let mut entries: Vec<PathBuf> =
        std::fs::read_dir(directory).ok()?.flatten().map(|entry| entry.path()).collect();
    entries.sort();
    entries.iter().find_map(|path| {
        if path.is_dir() {
            return find(path, suffix);
        }
        let fits = path.to_string_lossy().ends_with(suffix)
            && !path.to_string_lossy().contains("__cluster_metadata")
            && std::fs::metadata(path).is_ok_and(|diagnostics| diagnostics.len() > 0);
        fits.then(|| path.clone())
    })
}

fn disk() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/oracle/disk")
}

#[test]
fn a_kafka_segment_is_dumped_as_text_and_json() {
    let file = find(&disk(), ".log").expect("a log that Kafka wrote");
    let text = dump(&["--records"], &file);
    let stdout = String::from_utf8_lossy(&text.stdout);
    assert!(
        text.status.success()
            && stdout.starts_with(&format!("Dumping {}\nLog starting offset: ", file.display()))
    );
    assert!(stdout.contains(" partitionLeaderEpoch: ") && stdout.contains("\n| offset: "), "{stdout}");
    let json = dump(&["--json"], &file);
    let stdout = String::from_utf8_lossy(&json.stdout);
    let first = stdout.lines().next().expect("a batch");
    let batch: Value = serde_json::from_str(first).expect("one object a line");
    assert!(batch["partitionLeaderEpoch"].is_i64() && batch["isvalid"] == true, "{batch}");
}

#[test]
fn what_is_missing_or_unknown_has_its_exit_code() {
    let missing = dump(&[], Path::new("/nowhere/00000000000000000000.log"));
    assert_eq!(missing.status.code(), Some(3), "{}", String::from_utf8_lossy(&missing.stderr));
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("cat.jpg");
    std::fs::write(&file, "a cat").expect("written");
    let unknown = dump(&[], &file);
    assert_eq!(unknown.status.code(), Some(2), "{}", String::from_utf8_lossy(&unknown.stderr));
}

const STRAY: &str = "pay-3.0000000000000000000000000000000a-stray";
const TORN: &str = "00000000000000000007.0.torn";

fn batch(offset: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder.push(1000 + offset, None, Some(b"value"), &[]);
    let mut batch = builder.build(CompressionType::None, None).expect("a batch").to_vec();
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch[12..16].fill(0);
    batch
}

fn write(root: &Path, directory: &str, name: &str, bytes: &[u8]) -> PathBuf {
    let file = root.join(directory).join(name);
    std::fs::create_dir_all(root.join(directory))
        .and_then(|()| std::fs::write(&file, bytes))
        .expect("written");
    file
}

fn lines(output: &Output) -> Vec<Value> {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(|line| line.expect("JSON")).collect()
}

#[test]
fn a_set_aside_directory_is_read_past_its_damage() {
    for name in [STRAY, &STRAY.replace("stray", "damaged")] {
        let root = tempfile::tempdir().expect("a directory");
        write(root.path(), name, "00000000000000000000.log", &[batch(0), vec![0; 100], batch(2)].concat());
        write(root.path(), name, "00000000000000000000.index", b"");
        let torn = write(root.path(), name, TORN, &[&batch(7)[23..], &batch(8), &batch(9)[..70]].concat());
        let directory = root.path().join(name);

        let json = dump(&["--json"], &directory);
        let parts: Vec<Value> =
            lines(&json).into_iter().map(|line| line.get("baseOffset").cloned().unwrap_or(line)).collect();
        let skipped = |bytes: u64, position: u64| json!({"invalidBytes": bytes, "position": position});
        assert_eq!(
            Value::from(parts),
            json!([0, skipped(100, 73), 2, skipped(50, 0), 8, {"invalidBytes": 70}])
        );
        let expected =
            format!("Skipped 50 invalid bytes at position 0 of {}\nFound 70 invalid", torn.display());
        assert!(String::from_utf8_lossy(&json.stderr).contains(&expected));

        let text = String::from_utf8(dump(&["--records"], &torn).stdout).expect("UTF-8");
        assert!(
            text.contains("Log starting offset: 7\nbaseOffset: 8 ") && text.contains("payload: value"),
            "{text}"
        );

        let export = dump(&["--export"], &directory);
        let line = |offset: i64| {
            json!({
                "topic": "pay", "partition": 3, "offset": offset, "leader_epoch": 0,
                "timestamp": 1000 + offset, "key": null, "value": "value", "headers": [],
            })
        };
        assert_eq!(lines(&export), [0, 2, 8].map(line));
        let stderr = String::from_utf8_lossy(&export.stderr);
        assert!(
            stderr.contains("pay-3: exported 3 records;") && stderr.contains("220 unreadable bytes"),
            "{stderr}"
        );
    }
}

#[test]
fn an_export_keeps_partitions_apart_and_prints_nothing_if_it_refuses_a_file() {
    let root = tempfile::tempdir().expect("a directory");
    let export = |files: &[&str]| {
        let paths = files.iter().map(|file| match file.split_once('/') {
            Some((_, "missing.torn")) => root.path().join(file),
            Some((directory, name)) => write(root.path(), directory, name, &batch(7)),
            None => root.path().join(file),
        });
        let paths: Vec<String> = paths.map(|path| path.display().to_string()).collect();
        let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
        minikafka(&[&["log", "dump", "--export"], &paths[..]].concat())
    };

    for (files, partitions) in [
        (&["pay-1/a.torn", "pay-0/a.torn", "pay-0/b.torn"][..], json!([0, 1])),
        (&["copy/a.torn", "pay-1/a.torn"], json!([1])),
        (&["copy/a.torn"], json!([null])),
    ] {
        let exported: Value = lines(&export(files)).iter().map(|line| line["partition"].clone()).collect();
        assert_eq!(exported, partitions, "{files:?}");
    }
    for (files, code) in [
        (&["pay-0/a.torn", "orders-0/a.torn"][..], 2),
        (&["pay-0/a.torn", "pay-1/a.torn", "copy/a.torn"], 2),
        (&["pay-0/a.torn", "pay-1/00000000000000000000.index"], 2),
        (&["pay-0/a.torn", "pay-1/missing.torn"], 3),
        // It would repeat every record of the live log.
        (&["pay-0"], 2),
    ] {
        let refused = export(files);
        assert_eq!((refused.status.code(), refused.stdout.len()), (Some(code), 0), "{files:?}");
    }
}
