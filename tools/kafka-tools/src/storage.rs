//! `kafka-storage.sh`: formats a node's directories, or shows their ids. Formatting writes only
//! `meta.properties`: a controller creates its metadata log from its configuration at the first start.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf, absolute};

use minikafka_model::config::{Resolved, keys};
use minikafka_model::{ClusterId, DirectoryId};
use minikafka_node::{OsDisk, environment, load_config, protect_files};
use minikafka_storage::{LogDirectory, META_PROPERTIES, MetaProperties};

use crate::java::random_uuid;
use crate::subcommands::{Arg, ParseError, Parsed, Parser, Subcommand, option, required, switch};
use crate::tool::{Stop, err, out, out_lines};

const CONFIG: Arg = required(&["--config", "-c"], "CONFIG", "The node's configuration file.");
const PARSER: Parser = Parser {
    program: "kafka-storage",
    about: "The Kafka storage tool.",
    subcommands: &[
        Subcommand { name: "info", options: &[CONFIG], help: "Shows the node's directories and their ids." },
        Subcommand {
            name: "format",
            options: &[
                CONFIG,
                required(&["--cluster-id", "-t"], "CLUSTER_ID", "The cluster's id."),
                switch(&["--ignore-formatted", "-g"], "Skip directories that are formatted."),
                switch(&["--standalone", "-s"], "This controller starts as the only voter."),
                switch(&["--no-initial-controllers", "-N"], "This controller joins a running quorum."),
                option(
                    &["--initial-controllers", "-I"],
                    "VOTERS",
                    "Not supported; set controller.quorum.voters.",
                ),
                option(
                    &["--add-scram", "-S"],
                    "USER",
                    "Not supported; set minikafka.initial.scram.credentials.",
                ),
                option(&["--release-version", "-r"], "RELEASE_VERSION", "Has no effect."),
                option(&["--feature", "-f"], "FEATURE", "Has no effect."),
            ],
            help: "Gives the node's directories a cluster id.",
        },
        Subcommand { name: "random-uuid", options: &[], help: "Prints a new id." },
    ],
};

const VOTERS: &str = "controller.quorum.voters";
const SERVERS: &str = "controller.quorum.bootstrap.servers";

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    // This tool exits with 0 after `--help`, whereas `Parser::run` would return 1.
    if matches!(PARSER.read(arguments), Err(ParseError::Help)) {
        out_lines(PARSER.help());
        return 0;
    }
    PARSER.run(arguments, |args| {
        if args.subcommand == "random-uuid" {
            out(random_uuid());
            return Ok(());
        }
        let config = load_config(args.value("--config").map(Path::new), environment(), &[]).map_err(terse)?;
        if args.subcommand == "info" { info(&config.resolved) } else { format(args, &config.resolved) }
    })
}

fn terse(error: impl Display) -> Stop {
    Stop::Terse(error.to_string())
}

/// The node's directories, with the identity of those that are formatted.
fn directories(config: &Resolved) -> Result<Vec<(PathBuf, Option<MetaProperties>)>, Stop> {
    let paths = config.log_dirs().into_iter().chain([config.metadata_log_dir()]).map(absolute);
    let paths: BTreeSet<PathBuf> = paths.collect::<Result<_, _>>().map_err(terse)?;
    paths
        .into_iter()
        .map(|path| LogDirectory::read_meta(&OsDisk::BY_PATH, &path).map(|it| (path, it)).map_err(terse))
        .collect()
}

/// Prints the node's directories and ids. Fails if a directory is missing, unformatted or another node's.
fn info(config: &Resolved) -> Result<(), Stop> {
    let directories = directories(config)?;
    let found =
        directories.iter().filter(|(path, _)| path.is_dir()).map(|(path, _)| path.display().to_string());
    print_section(["log directory", "log directories"], &found.collect::<Vec<_>>());
    let first = directories.iter().find_map(|(_, meta)| meta.as_ref());
    if let Some(MetaProperties { cluster, node, directory }) = first {
        let directory = directory.0;
        out(format_args!(
            "Found metadata: {{cluster.id={cluster}, directory.id={directory}, node.id={node}, version=1}}"
        ));
        out("");
    }

    let problems = directories.iter().filter_map(|(path, meta)| {
        let problem = match meta.as_ref().zip(first) {
            Some((meta, first)) if meta.cluster == first.cluster && meta.node == first.node => return None,
            Some(_) => "belongs to another cluster or node.",
            None if path.is_dir() => "is not formatted.",
            None => "does not exist",
        };
        Some(format!("{} {problem}", path.display()))
    });
    let problems: Vec<String> = problems.collect();
    print_section(["problem", "problems"], &problems);
    if problems.is_empty() { Ok(()) } else { Err(Stop::Exit(1)) }
}

/// Prints the lines, if there are any, under the singular or the plural of a title.
fn print_section([one, several]: [&str; 2], lines: &[String]) {
    if !lines.is_empty() {
        out(format_args!("Found {}:", if lines.len() == 1 { one } else { several }));
        lines.iter().for_each(|line| out(format_args!("  {line}")));
        out("");
    }
}

/// Writes `meta.properties` into each directory that has none.
fn format(args: &Parsed, config: &Resolved) -> Result<(), Stop> {
    check_quorum(args, config)?;
    if args.has("--add-scram") {
        return Err(terse(
            "--add-scram is not supported: give its values, separated by semicolons, as \
             minikafka.initial.scram.credentials in the controllers' configuration",
        ));
    }
    for option in ["--release-version", "--feature"].into_iter().filter(|it| args.has(it)) {
        err(format_args!("WARN {option} has no effect: a new cluster starts with its default features"));
    }

    // Every directory is checked before the first is formatted.
    let cluster = cluster_id(args, config)?;
    let node = config.node_id().ok_or_else(|| terse("node.id is missing"))?;
    let mut unformatted = Vec::new();
    for (path, meta) in directories(config)? {
        let Some(meta) = meta else {
            if holds_logs(&path) {
                return Err(terse(format_args!(
                    "Log directory {} holds logs, which may be another cluster's, but no meta.properties. \
                     Restore that file, or move the logs away.",
                    path.display()
                )));
            }
            unformatted.push(path);
            continue;
        };
        check_id(&path, "cluster.id", &cluster, &meta.cluster)?;
        check_id(&path, "node.id", &node, &meta.node)?;
        if !args.has("--ignore-formatted") {
            return Err(terse(format_args!(
                "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and \
                 format the others.",
                path.display()
            )));
        }
    }
    if unformatted.is_empty() {
        out("All of the log directories are already formatted.");
    }

    protect_files(config);
    for path in unformatted {
        let holds_metadata = absolute(config.metadata_log_dir()).is_ok_and(|directory| directory == path);
        let kind = match holds_metadata {
            true if args.has("--standalone") => "dynamic metadata voter",
            true => "metadata",
            false => "data",
        };
        out(format_args!("Formatting {kind} directory {} with metadata.version 4.4-IV2.", path.display()));
        let meta = MetaProperties { cluster: cluster.clone(), node, directory: DirectoryId(random_uuid()) };
        LogDirectory::format(&OsDisk::BY_PATH, &path, &meta).map_err(terse)?;
    }
    Ok(())
}

/// Whether any subdirectory has a `.log` file.
fn holds_logs(directory: &Path) -> bool {
    let entries = |path: PathBuf| std::fs::read_dir(path).into_iter().flatten().flatten().map(|it| it.path());
    entries(directory.to_owned()).flat_map(entries).any(|file| file.extension().is_some_and(|it| it == "log"))
}

/// Returns `--cluster-id`, which must be printable ASCII and agree with the configuration.
fn cluster_id(args: &Parsed, config: &Resolved) -> Result<ClusterId, Stop> {
    let id = args.value("--cluster-id").unwrap_or_default();
    if id.is_empty() || id.chars().any(|it| !it.is_ascii_graphic() || it == '\\') {
        return Err(terse(format_args!(
            "{id:?} is not a cluster id; `kafka-storage.sh random-uuid` prints one"
        )));
    }
    match config.get(keys::MINIKAFKA_CLUSTER_ID).filter(|other| *other != id) {
        Some(other) => Err(terse(format_args!(
            "--cluster-id is {id}, but minikafka.cluster.id (CLUSTER_ID) is {other}; make them equal"
        ))),
        None => Ok(ClusterId(id.to_owned())),
    }
}

fn check_id<T: Display + PartialEq>(path: &Path, key: &str, expected: &T, found: &T) -> Result<(), Stop> {
    if expected == found {
        return Ok(());
    }
    Err(terse(format_args!(
        "Exception in thread \"main\" java.lang.RuntimeException: Invalid {key} in: {}. Expected {expected}, but \
         read {found}",
        path.join(META_PROPERTIES).display()
    )))
}

/// Checks that the quorum flags agree with the configuration, which alone decides the first voters.
fn check_quorum(args: &Parsed, config: &Resolved) -> Result<(), Stop> {
    let voter_count = config.get(keys::CONTROLLER_QUORUM_VOTERS).len();
    // The quorum is static if the user has set `controller.quorum.voters`. That setting can also be derived:
    // if the bootstrap servers name only this controller, it becomes the sole voter. A derived value has the
    // same source as the bootstrap servers, which is how the two cases are told apart.
    let is_static = voter_count > 0 && config.source(VOTERS) != config.source(SERVERS);
    let is_controller = config.roles().controller;
    let problem = match args.one_of(&["--standalone", "--no-initial-controllers", "--initial-controllers"])? {
        Some("--initial-controllers") => format!(
            "--initial-controllers is not supported: set {VOTERS}=ID@HOST:PORT,... in the configuration instead"
        ),
        Some("--standalone") if !is_controller || voter_count != 1 => {
            format!("--standalone needs a controller whose own listener is the only entry of {SERVERS}")
        }
        Some("--no-initial-controllers") if is_controller && !is_static && voter_count > 0 => format!(
            "{SERVERS} names only this controller, which would start a quorum of its own; name the running ones"
        ),
        None if is_controller && !is_static => format!(
            "Because {VOTERS} is not set on this controller, you must specify one of the following: \
             --standalone, --initial-controllers, or --no-initial-controllers."
        ),
        _ => return Ok(()),
    };
    Err(Stop::Terse(problem))
}
