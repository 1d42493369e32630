//! Refuses a configuration that relies on `kafka-storage format` to create a dynamic quorum (KIP-853).
//!
//! In minikafka, the first voters come from `controller.quorum.voters`. Without that key, each controller
//! would wait to join the others, or start a quorum of its own. Apache's image also ignores the format flags,
//! and exits.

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
    /// `--no-initial-controllers`.
    Others,
}

/// Returns whether this controller is meant to join a quorum that other controllers create. It must then not
/// become the only voter by default. `format_flags` are the quorum flags that the image's `kafka-storage
/// format` has received.
///
/// Fails if this controller is meant to be a first voter of a quorum that would not form.
pub(super) fn is_joining(
    sources: &mut Sources,
    role: Role,
    id: &str,
    format_flags: &str,
) -> Result<bool, String> {
    let requests = [
        (FORMAT_VARIABLE, sources.variable(FORMAT_VARIABLE).and_then(|flags| first_voters(&flags))),
        (BITNAMI_VARIABLE, sources.take(BITNAMI_VARIABLE).map(FirstVoters::Listed)),
        ("kafka-storage format", first_voters(format_flags)),
    ];
    let Some((origin, wanted)) = requests.into_iter().find_map(|(origin, wanted)| Some((origin, wanted?)))
    else {
        return Ok(false);
    };
    if !role.is_controller() || sources.key(VOTERS).is_some() || has_metadata(sources) {
        return Ok(false);
    }

    // With at most one bootstrap server, a controller becomes the only voter by itself.
    let can_start_alone = sources.key(SERVERS).is_none_or(|servers| !servers.contains(','));
    let voters = match wanted {
        FirstVoters::Others => return Ok(true),
        FirstVoters::OnlyThisNode if can_start_alone => return Ok(false),
        FirstVoters::OnlyThisNode => format!("{id}@HOST:PORT, with this controller's address"),
        FirstVoters::Listed(entries) => {
            let voters = Vec::from_iter(entries.split(',').map(without_directory_id));
            let is_listed = voters.iter().any(|voter| voter.starts_with(&format!("{id}@")));
            if !is_listed {
                return Ok(true);
            }
            if voters.len() == 1 && can_start_alone {
                return Ok(false);
            }
            voters.join(",")
        }
    };
    Err(format!(
        "{origin} cannot choose the first controllers here, so the quorum would not form. Set this on every \
         node:\n\n      {VOTERS_VARIABLE}: {}\n\nOnce the cluster runs, you can add and remove controllers: see \
         \"Adding a controller\" in docs/operating/resize.md. If this node is to join a running cluster, take the first \
         controllers out of {origin} instead.",
        printable(&voters)
    ))
}

/// Parses the quorum flags of `kafka-storage format`. Returns `None` if there are none.
fn first_voters(flags: &str) -> Option<FirstVoters> {
    let is_separator = |letter: char| letter.is_whitespace() || ['=', '"', '\''].contains(&letter);
    let mut words = flags.split(is_separator).filter(|word| !word.is_empty());
    while let Some(word) = words.next() {
        match word {
            "--standalone" | "-s" => return Some(FirstVoters::OnlyThisNode),
            "--no-initial-controllers" | "-N" => return Some(FirstVoters::Others),
            "--initial-controllers" | "-I" => {
                // A long list may be broken into lines.
                let entries = words.take_while(|word| !word.starts_with('-')).collect();
                return Some(FirstVoters::Listed(entries));
            }
            _ => {}
        }
    }
    None
}

/// Shortens `ID@HOST:PORT:DIRECTORY_ID` to `ID@HOST:PORT`.
fn without_directory_id(entry: &str) -> &str {
    match entry.trim().rsplit_once(':') {
        Some((voter, last)) if last.parse::<u16>().is_err() => voter,
        _ => entry.trim(),
    }
}

/// Whether the controller has a metadata log or a snapshot. If so, it finds the voters there.
fn has_metadata(sources: &Sources) -> bool {
    let directory = ["metadata.log.dir", "log.dirs", "log.dir"].into_iter().find_map(|key| sources.key(key));
    let files = std::fs::read_dir(Path::new(&directory.unwrap_or_default()).join("__cluster_metadata-0"));
    files.into_iter().flatten().flatten().any(|file| {
        let holds_records = file.path().extension().is_some_and(|it| it == "log" || it == "checkpoint");
        holds_records && file.metadata().is_ok_and(|it| it.len() > 0)
    })
}
