//! Refuses a configuration that expects the formatting of its directories to found a dynamic quorum (KIP-853).
//!
//! Here the first voters come from `controller.quorum.voters`. Without that key, each controller would wait to join
//! the others, and the cluster would never form. Apache's image does not pass such flags on either, and exits.

use std::path::Path;

use minikafka_model::text::printable;

use super::role::Role;
use super::sources::{SERVERS, Sources, VOTERS};

const VOTERS_VARIABLE: &str = "KAFKA_CONTROLLER_QUORUM_VOTERS";
/// Flags for `kafka-storage format`, in Compose files that were written for Apache's image.
const FORMAT_VARIABLE: &str = "STORAGE_FORMAT_ARGS";
/// The value of `--initial-controllers`, in Bitnami's image.
const BITNAMI_VARIABLE: &str = "KAFKA_INITIAL_CONTROLLERS";

/// The first voters that a configuration asks for.
enum FirstVoters {
    /// `--standalone`.
    OnlyThisNode,
    /// `--initial-controllers`, with entries `ID@HOST:PORT:DIRECTORY_ID`.
    Listed(String),
}

/// Fails if this controller is meant to found a quorum, but has no voters. `format_flags` are the flags about the
/// quorum that the image's `kafka-storage format` has received.
pub(super) fn require_voters(
    sources: &mut Sources,
    role: Role,
    id: &str,
    format_flags: &str,
) -> Result<(), String> {
    let requests = [
        (FORMAT_VARIABLE, sources.variable(FORMAT_VARIABLE).and_then(|flags| first_voters(&flags))),
        (BITNAMI_VARIABLE, sources.take(BITNAMI_VARIABLE).map(FirstVoters::Listed)),
        ("kafka-storage format", first_voters(format_flags)),
    ];
    let Some((origin, wanted)) = requests.into_iter().find_map(|(origin, wanted)| Some((origin, wanted?)))
    else {
        return Ok(());
    };
    if !role.is_controller() || sources.key(VOTERS).is_some() || has_metadata(sources) {
        return Ok(());
    }

    let voters = match wanted {
        FirstVoters::OnlyThisNode => format!("{id}@HOST:PORT, with this controller's address"),
        FirstVoters::Listed(entries) => {
            entries.split(',').map(without_directory_id).collect::<Vec<_>>().join(",")
        }
    };
    Err(format!(
        "{origin} cannot choose the first controllers here, and with only {SERVERS} no quorum would form. Set this \
         on every node:\n\n      {VOTERS_VARIABLE}: {}\n\nOnce the cluster runs, you can add and remove controllers: \
         see \"Adding a controller\" in docs/operating/resize.md. If this node is to join a running cluster, take \
         the first controllers out of {origin} instead.",
        printable(&voters)
    ))
}

fn first_voters(flags: &str) -> Option<FirstVoters> {
    let is_separator = |letter: char| letter.is_whitespace() || ['=', '"', '\''].contains(&letter);
    let mut words = flags.split(is_separator).filter(|word| !word.is_empty());
    while let Some(word) = words.next() {
        match word {
            "--standalone" | "-s" => return Some(FirstVoters::OnlyThisNode),
            "--initial-controllers" | "-I" => {
                return Some(FirstVoters::Listed(words.next().unwrap_or("ID@HOST:PORT,...").to_owned()));
            }
            _ => {}
        }
    }
    None
}

fn without_directory_id(entry: &str) -> &str {
    match entry.trim().rsplit_once(':') {
        Some((voter, last)) if last.parse::<u16>().is_err() => voter,
        _ => entry.trim(),
    }
}

/// Whether the controller has been part of a quorum, whose voters it then finds in its metadata log or snapshot.
fn has_metadata(sources: &Sources) -> bool {
    let directory = ["metadata.log.dir", "log.dirs", "log.dir"].into_iter().find_map(|key| sources.key(key));
    let files = std::fs::read_dir(Path::new(&directory.unwrap_or_default()).join("__cluster_metadata-0"));
    files.into_iter().flatten().flatten().any(|file| {
        let holds_records = file.path().extension().is_some_and(|it| it == "log" || it == "checkpoint");
        holds_records && file.metadata().is_ok_and(|it| it.len() > 0)
    })
}
