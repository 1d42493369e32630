//! `minikafka log dump`: prints the contents of log files in Kafka's format or as JSON.

use std::io::{self, BufWriter, Write};
use std::path::Path;

use minikafka_command::{Failure, Kind, Outcome, Written, errln, printable_lines, written};
use minikafka_kafka_tools::{RecordText, batch_text, dump_segment, dump_text};
use minikafka_node::OsDisk;
use minikafka_storage::dump::{DumpError, dump_file};
use serde::Serialize;

use crate::args::LogDump;

/// Dumps each file. Invalid bytes at the end of a segment are reported on standard error.
pub(crate) fn log_dump(args: &LogDump) -> Outcome {
    let mut out = BufWriter::new(io::stdout().lock());
    for file in &args.files {
        let is_log = file.extension().is_some_and(|extension| extension == "log");
        let result = if is_log { log(args, file, &mut out) } else { other(args, file, &mut out) };
        if result? == Written::Closed {
            return Ok(());
        }
    }
    written(out.flush()).map(|_| ())
}

fn failed(error: DumpError) -> Failure {
    match error {
        DumpError::Missing { .. } => Failure::of(Kind::NotFound, error),
        DumpError::UnknownFile { .. } => Failure::usage(error),
        _ => Failure::error(error),
    }
}

/// Prints one batch at a time, because a segment can be large.
fn log(args: &LogDump, file: &Path, out: &mut impl Write) -> Outcome<Written> {
    let mut result = Ok(());
    if !args.json {
        let base =
            file.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default().trim_start_matches('0');
        let base = if base.is_empty() { "0" } else { base };
        result = writeln!(out, "Dumping {}\nLog starting offset: {base}", file.display());
    }
    let invalid = dump_segment(file, args.records, |batch| {
        if result.is_ok() {
            result = if args.json {
                put_json(out, &batch)
            } else {
                out.write_all(printable_lines(&batch_text(&batch, RecordText::All)).as_bytes())
            };
        }
    })
    .map_err(failed)?;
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
    written(result)
}

fn other(args: &LogDump, file: &Path, out: &mut impl Write) -> Outcome<Written> {
    let dump = dump_file(&OsDisk, file, args.records).map_err(failed)?;
    if args.json {
        return written(put_json(out, &dump));
    }
    written(
        writeln!(out, "Dumping {}", file.display()).and_then(|()| out.write_all(dump_text(&dump).as_bytes())),
    )
}

fn put_json(out: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, value).map_err(io::Error::from)?;
    out.write_all(b"\n")
}
