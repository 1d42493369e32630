//! `minikafka log dump`: prints the contents of log files in Kafka's format or as JSON.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use minikafka_command::{Failure, Kind, Outcome, Written, errln, printable, printable_lines, written};
use minikafka_kafka_tools::metadata_dump::{
    MetadataSegment, RecordLine, SnapshotDump, WHERE_THE_LOG_IS, metadata_files, metadata_logs_in,
};
use minikafka_kafka_tools::{RecordText, batch_text, dump_segment, dump_text};
use minikafka_node::OsDisk;
use minikafka_storage::KAFKA_METADATA_TOPIC;
use minikafka_storage::dump::{DumpError, dump_file};
use serde::Serialize;
use serde_json::ser::Formatter;

use crate::args::LogDump;

/// Dumps each file. Invalid bytes at the end of a segment are reported on standard error.
pub(crate) fn log_dump(args: &LogDump) -> Outcome {
    let mut out = BufWriter::new(io::stdout().lock());
    for path in &args.files {
        for file in files_at(path)? {
            let result = match file.extension().and_then(|extension| extension.to_str()) {
                Some("log") => log(args, &file, &mut out),
                Some("checkpoint") => snapshot(args, &file, &mut out),
                _ => other(args, &file, &mut out),
            };
            if result? == Written::Closed {
                return Ok(());
            }
        }
    }
    written(out.flush()).map(|_| ())
}

/// A directory stands for the files of its metadata log.
fn files_at(path: &Path) -> Outcome<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let files = metadata_files(path);
    if !files.is_empty() {
        return Ok(files);
    }

    let controllers: Vec<String> =
        metadata_logs_in(path).iter().map(|node| node.display().to_string()).collect();
    let advice = if controllers.is_empty() {
        format!("Name a file in it. {WHERE_THE_LOG_IS}")
    } else {
        format!("Each controller has its own copy, so name one of: {}", controllers.join(", "))
    };
    Err(Failure::usage(format!("{} is a directory without a metadata log. {advice}", path.display())))
}

fn failed(error: DumpError) -> Failure {
    match &error {
        DumpError::Missing { path } | DumpError::UnknownFile { path } if is_missing_metadata(path) => {
            Failure::of(Kind::NotFound, format!("{}: no such file. {WHERE_THE_LOG_IS}", path.display()))
        }
        DumpError::Missing { .. } => Failure::of(Kind::NotFound, error),
        DumpError::UnknownFile { .. } => Failure::usage(error),
        _ => Failure::error(error),
    }
}

fn is_missing_metadata(path: &Path) -> bool {
    path.to_string_lossy().contains(KAFKA_METADATA_TOPIC) && !path.exists()
}

/// Prints one batch at a time, because a segment can be large.
fn log(args: &LogDump, file: &Path, out: &mut impl Write) -> Outcome<Written> {
    let mut result = Ok(());
    if !args.json {
        let base =
            file.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default().trim_start_matches('0');
        let base = if base.is_empty() { "0" } else { base };
        result =
            put_title(out, file).and_then(|()| writeln!(out, "Log starting offset: {}", printable(base)));
    }

    let mut commit_warning = None;
    let invalid = if let Some(mut segment) = MetadataSegment::open(file).map_err(failed)? {
        while let Some(mut entry) = segment.next_entry().map_err(failed)? {
            if args.json && !args.records {
                entry.batch.records = None;
                entry.batch.records_error = None;
            }
            result = result.and_then(|()| {
                if args.json { put_json(out, &entry) } else { entry.write_text(out, RecordLine::WithCommit) }
            });
        }
        commit_warning = segment.commit_warning();
        segment.remaining()
    } else {
        dump_segment(file, args.records, |batch| {
            if result.is_ok() {
                result = if args.json {
                    put_json(out, &batch)
                } else {
                    out.write_all(printable_lines(&batch_text(&batch, RecordText::All)).as_bytes())
                };
            }
        })
        .map_err(failed)?
    };

    if invalid > 0 {
        if args.json {
            #[derive(Serialize)]
            #[serde(rename_all = "camelCase")]
            struct End {
                invalid_bytes: u64,
            }
            result = result.and_then(|()| put_json(out, &End { invalid_bytes: invalid }));
        }
        result = result.and_then(|()| out.flush());
        errln!("Found {invalid} invalid bytes at the end of {}", file.display());
    }
    if let Some(warning) = commit_warning {
        result = result.and_then(|()| out.flush());
        errln!("{warning}");
    }
    written(result)
}

fn snapshot(args: &LogDump, file: &Path, out: &mut impl Write) -> Outcome<Written> {
    let snapshot = SnapshotDump::read(file).map_err(failed)?;
    if args.json {
        return written(put_json(out, &snapshot));
    }
    let title = put_title(out, file).and_then(|()| writeln!(out, "{}", snapshot.title()));
    written(title.and_then(|()| snapshot.write_text(out, RecordLine::WithCommit)))
}

fn other(args: &LogDump, file: &Path, out: &mut impl Write) -> Outcome<Written> {
    let dump = dump_file(&OsDisk, file, args.records).map_err(failed)?;
    if args.json {
        return written(put_json(out, &dump));
    }
    written(put_title(out, file).and_then(|()| out.write_all(dump_text(&dump).as_bytes())))
}

fn put_title(out: &mut impl Write, file: &Path) -> io::Result<()> {
    writeln!(out, "Dumping {}", printable(&file.to_string_lossy()))
}

fn put_json(out: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    value.serialize(&mut serde_json::Serializer::with_formatter(&mut *out, PrintableJson))?;
    out.write_all(b"\n")
}

/// JSON allows some control characters in a string. [`printable`] replaces them with JSON's own escapes.
struct PrintableJson;

impl Formatter for PrintableJson {
    fn write_string_fragment<W: Write + ?Sized>(&mut self, out: &mut W, fragment: &str) -> io::Result<()> {
        out.write_all(printable(fragment).as_bytes())
    }

    fn write_raw_fragment<W: Write + ?Sized>(&mut self, out: &mut W, fragment: &str) -> io::Result<()> {
        self.write_string_fragment(out, fragment)
    }
}
