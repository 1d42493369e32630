//! `minikafka log dump`: prints the contents of log files in Kafka's format or as JSON.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use minikafka_command::{Failure, Outcome, Written, errln, printable, printable_lines, written};
use minikafka_kafka_tools::metadata_dump::{
    MetadataSegment, RecordLine, SnapshotDump, WHERE_THE_LOG_IS, holds_metadata, metadata_files,
    metadata_logs_in,
};
use minikafka_kafka_tools::{RecordText, batch_json, batch_text, dump_text};
use minikafka_node::OsDisk;
use minikafka_storage::PARTITION_METADATA;
use minikafka_storage::dump::{
    BatchDump, SalvageReader, Salvaged, batch_files, dump_file, is_set_aside, is_torn, offset_in_name,
};
use serde::Serialize;

use super::dump_failure::dump_failure;
use super::log_export::export;
use crate::args::LogDump;

/// Dumps each file. Invalid bytes in a segment are reported on standard error.
pub(crate) fn log_dump(args: &LogDump) -> Outcome {
    if args.export {
        let files: Vec<_> = args.files.iter().map(|path| files_at(path)).collect::<Outcome<_>>()?;
        return export(&files.concat());
    }

    let mut out = BufWriter::new(io::stdout().lock());
    for path in &args.files {
        for file in files_at(path)? {
            let result = match file.extension().and_then(|extension| extension.to_str()) {
                Some("log" | "torn") => dump_log_file(args, &file, &mut out),
                Some("checkpoint") => dump_metadata_snapshot(args, &file, &mut out),
                _ => dump_other_file(args, &file, &mut out),
            };
            if result? == Written::Closed {
                return Ok(());
            }
        }
    }
    written(out.flush()).map(|_| ())
}

/// Expands an argument into the files to dump. For a partition directory that a broker has set aside
/// (`*-stray` or `*-damaged`), those are its files with record batches. For any other directory, they are the
/// files of the metadata log in it.
fn files_at(path: &Path) -> Outcome<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    if path.canonicalize().is_ok_and(|resolved| is_set_aside(&resolved)) {
        return batch_files(&OsDisk::BY_PATH, path).map_err(dump_failure);
    }
    let files = metadata_files(path);
    if !files.is_empty() {
        return Ok(files);
    }

    let controllers: Vec<String> =
        metadata_logs_in(path).iter().map(|node| node.display().to_string()).collect();
    let advice = if path.join(PARTITION_METADATA).exists() {
        "It holds a partition's current log, so name its *.torn or *.log files.".to_owned()
    } else if controllers.is_empty() {
        format!("Name a file in it, such as its *.torn or *.log files. {WHERE_THE_LOG_IS}")
    } else {
        format!("Each controller has its own copy, so name one of: {}", controllers.join(", "))
    };
    Err(Failure::usage(format!("{} is a directory without a metadata log. {advice}", path.display())))
}

/// Dumps a segment (`.log`), or a `.torn` file, which holds bytes that were cut off the end of a log. It
/// prints one batch at a time, because a segment can be large.
fn dump_log_file(args: &LogDump, file: &Path, out: &mut impl Write) -> Outcome<Written> {
    if !args.json && written(write_log_title(out, file))? == Written::Closed {
        return Ok(Written::Closed);
    }
    let metadata = if is_torn(file) { None } else { MetadataSegment::open(file).map_err(dump_failure)? };
    match metadata {
        Some(segment) => print_metadata_entries(args, file, segment, out),
        None => print_batches(args, file, out),
    }
}

fn write_log_title(out: &mut impl Write, file: &Path) -> io::Result<()> {
    write_title(out, file)?;
    if is_torn(file) {
        return offset_in_name(file).map_or(Ok(()), |offset| writeln!(out, "Log starting offset: {offset}"));
    }
    let base = file.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default().trim_start_matches('0');
    writeln!(out, "Log starting offset: {}", printable(if base.is_empty() { "0" } else { base }))
}

/// Prints the entries of a segment of the metadata log. After a write error, it reads the rest of the segment
/// without printing it, and still prints the segment's commit warning.
fn print_metadata_entries(
    args: &LogDump,
    file: &Path,
    mut segment: MetadataSegment,
    out: &mut impl Write,
) -> Outcome<Written> {
    let mut result = Ok(());
    while let Some(mut entry) = segment.next_entry().map_err(dump_failure)? {
        if args.json && !args.records {
            entry.batch.records = None;
            entry.batch.records_error = None;
        }
        result = result.and_then(|()| {
            if args.json { write_json(out, &entry) } else { entry.write_text(out, RecordLine::WithCommit) }
        });
    }

    if segment.remaining() > 0 {
        result = result.and_then(|()| report_invalid_end(args, file, segment.remaining(), out));
    }
    if let Some(warning) = segment.commit_warning() {
        result = result.and_then(|()| out.flush());
        errln!("{warning}");
    }
    written(result)
}

/// Prints the batches of a file. Unlike Kafka's tool, it skips invalid bytes and continues with the next
/// batch.
fn print_batches(args: &LogDump, file: &Path, out: &mut impl Write) -> Outcome<Written> {
    let has_secrets = holds_metadata(file).map_err(dump_failure)?;
    let mut reader = SalvageReader::open(&OsDisk::BY_PATH, file).map_err(dump_failure)?;
    while let Some(part) = reader.next_part().map_err(dump_failure)? {
        let result = match part {
            Salvaged::Intact(stored) | Salvaged::Damaged(stored) => {
                let mut batch = BatchDump::of(stored.position, &stored.header, &stored.bytes, args.records);
                if has_secrets {
                    batch.hide_payloads();
                }
                if args.json {
                    write_json_text(out, &batch_json(&batch))
                } else {
                    out.write_all(printable_lines(&batch_text(&batch, RecordText::All)).as_bytes())
                }
            }
            Salvaged::Invalid { position, bytes } if position + bytes == reader.size() => {
                report_invalid_end(args, file, bytes, out)
            }
            Salvaged::Invalid { position, bytes } => report_skipped(args, file, position, bytes, out),
        };
        if written(result)? == Written::Closed {
            return Ok(Written::Closed);
        }
    }
    written(Ok(()))
}

/// The JSON line for a range of bytes that do not form a batch.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InvalidBytes {
    invalid_bytes: u64,
    /// Where the range starts. It is left out if the range is at the end of the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<u64>,
}

fn report_invalid_end(args: &LogDump, file: &Path, bytes: u64, out: &mut impl Write) -> io::Result<()> {
    if args.json {
        write_json(out, &InvalidBytes { invalid_bytes: bytes, position: None })?;
    }
    out.flush()?;
    errln!("Found {bytes} invalid bytes at the end of {}", file.display());
    Ok(())
}

fn report_skipped(
    args: &LogDump,
    file: &Path,
    position: u64,
    bytes: u64,
    out: &mut impl Write,
) -> io::Result<()> {
    if args.json {
        write_json(out, &InvalidBytes { invalid_bytes: bytes, position: Some(position) })?;
    }
    out.flush()?;
    errln!("Skipped {bytes} invalid bytes at position {position} of {}", file.display());
    Ok(())
}

/// Dumps a snapshot of the metadata log.
fn dump_metadata_snapshot(args: &LogDump, file: &Path, out: &mut impl Write) -> Outcome<Written> {
    let snapshot = SnapshotDump::read(file).map_err(dump_failure)?;
    if args.json {
        return written(write_json(out, &snapshot));
    }
    let title = write_title(out, file).and_then(|()| writeln!(out, "{}", snapshot.title()));
    written(title.and_then(|()| snapshot.write_text(out, RecordLine::WithCommit)))
}

/// Dumps any other kind of file, such as an index or a producer snapshot.
fn dump_other_file(args: &LogDump, file: &Path, out: &mut impl Write) -> Outcome<Written> {
    let dump = dump_file(&OsDisk::BY_PATH, file, args.records).map_err(dump_failure)?;
    if args.json {
        return written(write_json(out, &dump));
    }
    written(write_title(out, file).and_then(|()| out.write_all(dump_text(&dump).as_bytes())))
}

fn write_title(out: &mut impl Write, file: &Path) -> io::Result<()> {
    writeln!(out, "Dumping {}", printable(&file.to_string_lossy()))
}

fn write_json(out: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    write_json_text(out, &serde_json::to_string(value)?)
}

/// JSON allows some control characters in a string, which a terminal would obey. [`printable`] replaces them with
/// JSON's own escapes.
fn write_json_text(out: &mut impl Write, json: &str) -> io::Result<()> {
    writeln!(out, "{}", printable(json))
}
