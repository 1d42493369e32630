//! `kafka-dump-log.sh`: prints segments, indexes and snapshots from disk, without a running cluster.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use minikafka_codec::internal::{CONSUMER_OFFSETS, RecordType, TRANSACTIONS};
use minikafka_command::printable_lines;
use minikafka_model::batch::Records;
use minikafka_model::config::HIDDEN;
use minikafka_node::OsDisk;
use minikafka_storage::dump::{BatchDump, DumpError, FileDump, dump_file, dump_log, is_in_metadata_log};

use crate::dump_text::{RecordText, batch_text, dump_text};
use crate::internal_records::{DecodeError, Style, to_json};
use crate::java::{Exception, number_format};
use crate::metadata_dump::{
    MetadataSegment, RecordLine, SnapshotDump, WHERE_THE_LOG_IS, is_metadata_segment,
};
use crate::options::{Opt, ParsedOptions, Takes, flag, value};
use crate::tool::{Stop, err, finish, help_or_version, out, out_lines, require};

const OPTIONS: &[Opt] = &[
    flag("cluster-metadata-decoder", "Print the records of a metadata log or snapshot as JSON."),
    flag("deep-iteration", "Include the records of each batch."),
    value("files", "String: file1, file2, ...", "REQUIRED: the files to dump."),
    flag("index-sanity-check", "Only validate the index."),
    Opt {
        name: "key-decoder-class",
        takes: Takes::OptionalValue("String"),
        help: "Not supported: a Java class.",
    },
    value("max-bytes", "Integer: size", "Maximum bytes to read from a .log file."),
    value("max-message-size", "Integer: size", "Has no effect."),
    flag("offsets-decoder", "Print the records of __consumer_offsets as JSON."),
    flag("print-data-log", "The records of each batch with keys and values."),
    flag("remote-log-metadata-decoder", "Not supported: records of tiered storage."),
    flag("share-group-state-decoder", "Not supported: records of share groups."),
    flag("skip-record-metadata", "Only keys and values of the records."),
    flag("transaction-log-decoder", "Print the records of __transaction_state as JSON."),
    Opt {
        name: "value-decoder-class",
        takes: Takes::OptionalValue("String"),
        help: "Not supported: a Java class.",
    },
    flag("verify-index-only", "Only compare an index with its .log."),
];

/// Unsupported options, which need Kafka's internal record formats or Java classes.
const DECODERS: &[&str] =
    &["key-decoder-class", "remote-log-metadata-decoder", "share-group-state-decoder", "value-decoder-class"];

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    let uncaught = |exception: &Exception| {
        err(format_args!("Exception in thread \"main\" {exception}"));
        Stop::Exit(1)
    };
    let args = match ParsedOptions::read(OPTIONS, arguments) {
        Ok(args) => args,
        Err(exception) => {
            uncaught(&exception);
            return 1;
        }
    };
    let about = "This tool helps to parse a log file and dump its contents to the console, useful for \
        debugging a seemingly corrupt log segment.";
    let result = help_or_version(&args, about).and_then(|()| run(&args)).map_err(|stop| match stop {
        Stop::Thrown(exception) | Stop::Caused(exception, _) => uncaught(&exception),
        other => other,
    });
    finish(&args, result)
}

fn run(args: &ParsedOptions) -> Result<(), Stop> {
    require(args, &["files"])?;
    if let Some(decoder) = DECODERS.iter().find(|decoder| args.has(decoder)) {
        return Err(Stop::Terse(format!("minikafka does not decode such records: leave --{decoder} out")));
    }
    for file in args.value("files")?.unwrap_or_default().split(',').map(str::trim) {
        out(format_args!("Dumping {file}"));
        match file.rsplit_once('.').map(|(_, suffix)| suffix) {
            Some("log") => print_segment(args, file)?,
            Some("checkpoint") => print_metadata_snapshot(args, file)?,
            Some("index" | "timeindex" | "txnindex" | "snapshot") => print_index_or_snapshot(args, file)?,
            _ => err(format_args!("Ignoring unknown file {file}")),
        }
    }
    Ok(())
}

/// Converts an error to Java's exception. If a file of the metadata log is missing, prints where that log is.
fn failed(file: &str, error: &DumpError) -> Exception {
    match error {
        DumpError::Missing { path } => {
            if is_in_metadata_log(path) {
                err(WHERE_THE_LOG_IS);
            }
            Exception::new("java.nio.file.NoSuchFileException", file)
        }
        _ => Exception::new("org.apache.kafka.common.KafkaException", error.to_string()),
    }
}

/// Like [`dump_log`], but hides the payloads of a metadata log even if the file was copied out of its
/// directory, because they may hold passwords and SCRAM keys.
pub fn dump_segment(file: &Path, records: bool, mut each: impl FnMut(BatchDump)) -> Result<u64, DumpError> {
    let has_secrets = is_metadata_segment(file)?;
    dump_log(&OsDisk::BY_PATH, file, records, |mut batch| {
        if has_secrets {
            batch.hide_payloads();
        }
        each(batch);
    })
}

/// Collects the places where the offsets of records are not consecutive.
struct Gaps {
    /// The offset of the previous record, or -1 at the start.
    last: i64,
    /// The offsets before and after each gap.
    found: Vec<(i64, i64)>,
}

impl Gaps {
    fn check(&mut self, batch: &BatchDump) {
        for record in batch.records.iter().flatten() {
            if self.last.checked_add(1) != Some(record.offset) {
                self.found.push((self.last, record.offset));
            }
            self.last = record.offset;
        }
    }
}

/// Prints a `.log` segment, and then reports invalid bytes at its end and gaps in its offsets.
fn print_segment(args: &ParsedOptions, file: &str) -> Result<(), Stop> {
    let name = Path::new(file).file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    let first: i64 = name.parse().map_err(|_| number_format(name))?;
    out(format_args!("Log starting offset: {first}"));

    let limit: Option<u64> = args.number("max-bytes")?;
    let mut gaps = Gaps { last: -1, found: Vec::new() };
    let print = if args.has("cluster-metadata-decoder") { print_entries } else { print_batches };
    let invalid = print(args, file, limit, &mut gaps)?;

    if invalid > 0 && limit.is_none() {
        let name = Path::new(file).file_name().and_then(|name| name.to_str()).unwrap_or(file);
        out(format_args!("Found {invalid} invalid bytes at the end of {name}"));
    }
    if !gaps.found.is_empty() {
        err(format_args!("Non-consecutive offsets in {file}"));
        for (before, after) in gaps.found {
            err(format_args!("  {before} is followed by {after}"));
        }
    }
    Ok(())
}

/// Whether the batch ends after the first `limit` bytes of the file.
fn exceeds_limit(limit: Option<u64>, batch: &BatchDump) -> bool {
    limit.is_some_and(|limit| batch.position + batch.size as u64 > limit)
}

fn record_line(args: &ParsedOptions) -> RecordLine {
    if args.has("skip-record-metadata") { RecordLine::PayloadOnly } else { RecordLine::Kafka }
}

/// Prints a segment of the metadata log, and returns the number of invalid bytes at its end.
fn print_entries(args: &ParsedOptions, file: &str, limit: Option<u64>, gaps: &mut Gaps) -> Result<u64, Stop> {
    let segment = MetadataSegment::open(Path::new(file)).map_err(|error| failed(file, &error))?;
    let mut segment = segment
        .ok_or_else(|| Stop::Terse(format!("{file} is not part of a metadata log. {WHERE_THE_LOG_IS}")))?;

    let mut stdout = BufWriter::new(io::stdout());
    while let Some(entry) = segment.next_entry().map_err(|error| failed(file, &error))? {
        if exceeds_limit(limit, &entry.batch) {
            break;
        }
        gaps.check(&entry.batch);
        let _ = entry.write_text(&mut stdout, record_line(args));
    }
    let _ = stdout.flush();

    if let Some(warning) = segment.commit_warning() {
        err(warning);
    }
    Ok(segment.remaining())
}

fn print_metadata_snapshot(args: &ParsedOptions, file: &str) -> Result<(), Stop> {
    let snapshot = SnapshotDump::read(Path::new(file)).map_err(|error| failed(file, &error))?;
    out(snapshot.title());
    if args.has("cluster-metadata-decoder") {
        let _ = snapshot.write_text(&mut BufWriter::new(io::stdout()), record_line(args));
    } else {
        err("The snapshot has no batches. Add --cluster-metadata-decoder to print its records");
    }
    Ok(())
}

/// Prints a segment batch by batch, and returns the number of invalid bytes at its end.
fn print_batches(args: &ParsedOptions, file: &str, limit: Option<u64>, gaps: &mut Gaps) -> Result<u64, Stop> {
    let decoders = [("offsets-decoder", CONSUMER_OFFSETS), ("transaction-log-decoder", TRANSACTIONS)];
    let types = decoders.into_iter().find(|(option, _)| args.has(option)).map(|(_, types)| types);
    let prints_data = args.has("print-data-log") || types.is_some();
    let show = match (prints_data, args.has("skip-record-metadata")) {
        (true, true) => RecordText::Data,
        (true, false) => RecordText::All,
        _ => RecordText::Metadata,
    };
    // Skip the records if neither their data nor their metadata is printed.
    let prints_records = prints_data || (args.has("deep-iteration") && !args.has("skip-record-metadata"));
    let mut decoded = Ok(());
    let invalid = dump_segment(Path::new(file), prints_records, |mut batch| {
        if decoded.is_err() || exceeds_limit(limit, &batch) {
            return;
        }
        gaps.check(&batch);
        decoded = types.map_or(Ok(()), |types| decode(types, file, &mut batch));
        // After a decoding error, Kafka's tool stops in the middle of the line, so the newline is left out.
        let end = if decoded.is_ok() { "\n" } else { "" };
        let _ =
            write!(io::stdout(), "{}{end}", printable_lines(batch_text(&batch, show).trim_end_matches('\n')));
    })
    .map_err(|error| failed(file, &error))?;
    decoded?;
    Ok(invalid)
}

/// Replaces the keys and values of a batch with their JSON. A record without a key is an error
/// that stops the tool, and the records after it are removed from the batch so that they are not printed.
fn decode(types: &[RecordType], file: &str, batch: &mut BatchDump) -> Result<(), Exception> {
    if batch.is_control {
        return Ok(());
    }
    let Some(dumps) = &mut batch.records else { return Ok(()) };

    // The dump has only the lossy text of each record, so the batch is read again.
    let mut bytes = vec![0; batch.size];
    File::open(file)
        .and_then(|file| file.read_exact_at(&mut bytes, batch.position))
        .map_err(|error| Exception::new("java.io.IOException", format!("{file}: {error}")))?;
    let records = Records::of(&bytes.into()).into_iter().flatten().map_while(Result::ok);

    for (index, record) in records.take(dumps.len()).enumerate() {
        let dump = &mut dumps[index];
        let offset = dump.offset;
        let is_hidden = dump.key.as_deref() == Some(HIDDEN) || dump.payload.as_deref() == Some(HIDDEN);
        if is_hidden {
            continue;
        }
        let Some(key) = &record.key else {
            dump.payload = None;
            dumps.truncate(index + 1);
            let text = format!(
                "Failed to decode message at offset {offset} using the specified decoder (message had a missing key)"
            );
            return Err(Exception::new("java.lang.RuntimeException", text));
        };

        (dump.key, dump.payload) = match to_json(types, Style::Dump, key, record.value.as_ref()) {
            Ok((key, value)) => (Some(key), value.or_else(|| Some("<DELETE>".to_owned()))),
            Err(error @ DecodeError::UnknownType(_)) => {
                (Some(format!("{error} at offset {offset}, skipping.")), None)
            }
            Err(error) => (Some(format!("Error at offset {offset}, skipping. {error}")), None),
        };
    }
    Ok(())
}

/// Prints or checks an index, or prints a snapshot of the producer state.
fn print_index_or_snapshot(args: &ParsedOptions, file: &str) -> Result<(), Stop> {
    let dump = dump_file(&OsDisk::BY_PATH, Path::new(file), false);
    let dump = match dump {
        // Kafka creates a missing transaction index on demand.
        Err(DumpError::Missing { .. }) if file.ends_with(".txnindex") => return Ok(()),
        dump => dump.map_err(|error| failed(file, &error))?,
    };
    let is_index = matches!(dump, FileDump::Index(_) | FileDump::TimeIndex(_));
    let is_empty = match &dump {
        FileDump::Index(index) => index.entries.is_empty(),
        FileDump::TimeIndex(index) => index.entries.is_empty(),
        _ => false,
    };
    // An active index is preallocated, so it can have bytes but no entries.
    let has_bytes = std::fs::metadata(file).is_ok_and(|metadata| metadata.len() > 0);
    if is_index && has_bytes && args.has("index-sanity-check") {
        // Reading the index has already validated it.
        out(format_args!("{file} passed sanity check."));
    } else if is_empty {
        out(format_args!("{file} is empty."));
    } else if !(is_index && args.has("verify-index-only")) {
        let text = dump_text(&dump);
        if !text.is_empty() {
            out_lines(text.trim_end_matches('\n'));
        }
    }
    Ok(())
}
