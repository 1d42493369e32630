//! `minikafka log dump --export`: prints the records of log files as lines for `produce --input json`.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use minikafka_command::records::stored_record_line;
use minikafka_command::{Failure, Outcome, Written, errln, written};
use minikafka_kafka_tools::metadata_dump::holds_metadata;
use minikafka_model::PartitionIndex;
use minikafka_node::OsDisk;
use minikafka_storage::PARTITION_METADATA;
use minikafka_storage::dump::{self, ExportCounts, SalvageReader, Skipped, is_torn, partition_of};

use super::dump_failure::dump_failure;

/// A file's topic and partition, or `None` if its directory is not named `TOPIC-PARTITION`.
type Partition = Option<(String, PartitionIndex)>;

/// Exports one partition after another, and reports on standard error how many records each has left out.
///
/// Records come in the order in which they were written. Those of aborted and undecided transactions are left
/// out. The marker that decides a transaction may lie in another file, so the directory's other files and the
/// partition's live log are searched too.
///
/// A marker names only its producer, not its transaction. Suppose that a producer wrote transactions A and B,
/// and that both A's marker and B's records are lost. B's marker then follows A's records, and A can get the
/// outcome of B.
pub(super) fn export(files: &[PathBuf]) -> Outcome {
    let mut out = BufWriter::new(io::stdout().lock());
    for (partition, files) in group_by_partition(files)? {
        let mut result = Ok(());
        let counts = dump::export(&OsDisk::BY_PATH, &files, &mut warn, &mut |batch, record| {
            result = out.write_all(&stored_record_line(partition.as_ref(), batch.leader_epoch, record));
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        let counts = counts.map_err(dump_failure)?;
        if written(result.and_then(|()| out.flush()))? == Written::Closed {
            return Ok(());
        }

        match partition {
            Some((topic, partition)) => errln!("{topic}-{partition}: {}", summary(counts)),
            None => {
                errln!("{}", summary(counts));
                errln!("note: the directory is not named after a partition; choose one with `produce -p N`");
            }
        }
    }
    Ok(())
}

/// Groups the files by partition. Every file is checked here, before anything is printed, so that a bad
/// argument does not leave `produce` with part of an export.
fn group_by_partition(files: &[PathBuf]) -> Outcome<BTreeMap<Partition, Vec<PathBuf>>> {
    let mut partitions: BTreeMap<Partition, Vec<PathBuf>> = BTreeMap::new();
    for file in files {
        let file = resolve(file)?;
        let partition = file.parent().and_then(partition_of);

        // Refuse to export the metadata log, because it holds passwords. `holds_metadata` judges by content,
        // and a topic's records can look the same, so files in a topic partition's directory are not checked.
        let is_in_partition = partition.is_some() && file.with_file_name(PARTITION_METADATA).exists();
        if !is_in_partition && holds_metadata(&file).map_err(dump_failure)? {
            let failure = Failure::usage(format!("{} holds entries of the metadata log", file.display()));
            return Err(failure.hint(
                "print it without --export, or if it is a topic's, put it back in its partition's directory",
            ));
        }
        partitions.entry(partition).or_default().push(file);
    }

    let mut topics = partitions.keys().flatten().map(|(topic, _)| topic);
    if let Some(first) = topics.next()
        && let Some(other) = topics.find(|topic| *topic != first)
    {
        let message = format!("the files are in directories of the topics {first} and {other}");
        return Err(Failure::usage(message).hint("export one topic at a time, because produce writes to one"));
    }

    // A file outside a `TOPIC-PARTITION` directory, such as a copy, has no known partition. If all other
    // files belong to one partition, assume that it does too.
    if partitions.len() > 1
        && let Some(copied) = partitions.remove(&None)
    {
        let mut named = partitions.values_mut();
        let (Some(only), None) = (named.next(), named.next()) else {
            let message = format!("cannot tell which of the partitions {} belongs to", copied[0].display());
            return Err(Failure::usage(message).hint("move it to a directory named TOPIC-PARTITION"));
        };
        only.extend(copied);
    }
    Ok(partitions)
}

/// Returns the canonical path of a file. Fails unless it is a readable `.log` or `.torn` file.
fn resolve(file: &Path) -> Outcome<PathBuf> {
    let is_segment = file.extension().is_some_and(|extension| extension == "log");
    if !is_segment && !is_torn(file) {
        let failure = Failure::usage(format!("{} holds no records of a topic", file.display()));
        return Err(
            failure.hint("--export reads *.torn and *.log files, and *-stray and *-damaged directories")
        );
    }
    SalvageReader::open(&OsDisk::BY_PATH, file).map_err(dump_failure)?;
    file.canonicalize().map_err(|error| Failure::error(format!("{}: {error}", file.display())))
}

fn warn(Skipped { path, position, bytes, why }: Skipped) {
    errln!("warning: skipped {bytes} bytes at position {position} of {}: {why}", path.display());
}

fn summary(counts: ExportCounts) -> String {
    let ExportCounts { exported, aborted, undecided, control, duplicates, skipped_bytes } = counts;
    let records = if exported == 1 { "record" } else { "records" };
    let mut text = format!(
        "exported {exported} {records}; left out {aborted} aborted, {undecided} undecided, {control} control and \
         {duplicates} duplicate records"
    );
    if skipped_bytes > 0 {
        text += &format!(", and {skipped_bytes} unreadable bytes");
    }
    text
}
