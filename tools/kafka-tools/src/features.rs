//! `kafka-features.sh`: describes and changes the cluster's feature levels (KIP-584), and shows the levels of
//! Kafka's releases.

use std::io::{self, Write};

use minikafka_client::{Admin, FeatureChange, FeatureUpdate};

use crate::connect::{NO_KAFKA_CONTROLLER, Settings, block_on, properties};
use crate::java::{Exception, no_node};
use crate::subcommands::{Arg, ParseError, Parsed, Parser, Subcommand, option, switch};
use crate::tool::{Stop, err, out, out_lines};

const FEATURE: Arg = option(&["--feature"], "FEATURE", "feature=level; may be repeated.");
const METADATA: Arg = option(&["--metadata"], "METADATA", "The metadata.version, by its name.");
const RELEASE: Arg = option(&["--release-version"], "RELEASE_VERSION", "All features as in this release.");
const DRY_RUN: Arg = switch(&["--dry-run"], "Check only.");
const UNSAFE: Arg = switch(&["--unsafe"], "Allow a downgrade that loses metadata.");

const PARSER: Parser = Parser {
    program: "kafka-features",
    about: "This tool manages feature flags in Kafka.",
    subcommands: &[
        Subcommand {
            name: "describe",
            options: &[option(&["--node-id"], "NODE_ID", "The node to query.")],
            help: "Shows the features and their levels.",
        },
        Subcommand {
            name: "upgrade",
            options: &[METADATA, RELEASE, FEATURE, DRY_RUN],
            help: "Raises levels.",
        },
        Subcommand {
            name: "downgrade",
            options: &[METADATA, RELEASE, FEATURE, UNSAFE, DRY_RUN],
            help: "Lowers levels.",
        },
        Subcommand { name: "disable", options: &[FEATURE, UNSAFE, DRY_RUN], help: "Lowers levels to 0." },
        Subcommand { name: "version-mapping", options: &[RELEASE], help: "The levels of a release." },
        Subcommand {
            name: "feature-dependencies",
            options: &[Arg {
                names: &["--feature"],
                value: Some("FEATURE"),
                required: true,
                help: "feature=level; may be repeated.",
            }],
            help: "Shows the dependencies of a level.",
        },
    ],
};

const METADATA_VERSION: &str = "metadata.version";
/// The names of the metadata versions, starting at level [`FIRST_VERSION`].
const VERSIONS: &[&str] = &[
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0",
    "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2",
    "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2",
    "4.5-IV0",
];
const FIRST_VERSION: i16 = 7;
/// The latest production metadata version. Later ones are unstable.
const LATEST_PRODUCTION: i16 = 33;

/// The features other than `metadata.version`. In each pair `(level, since)`, `level` is the feature's
/// default from metadata version `since` on.
const DEFAULT_LEVELS: &[(&str, &[(i16, i16)])] = &[
    ("kraft.version", &[(1, 21)]),
    ("transaction.version", &[(2, 24)]),
    ("group.version", &[(1, 22)]),
    ("eligible.leader.replicas.version", &[(1, 26)]),
    ("share.version", &[(1, 28), (2, 31)]),
    ("streams.version", &[(1, 29)]),
];

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    let stop = match PARSER.read(arguments).and_then(|parsed| parsed.number(&["--node-id"]).map(|_| parsed)) {
        Ok(parsed) => match run(&parsed) {
            Ok(()) => return 0,
            Err(stop) => stop,
        },
        Err(ParseError::Help) => {
            out_lines(PARSER.help());
            return 0;
        }
        Err(ParseError::Invalid(text)) => {
            let _ = write!(io::stderr(), "Command line error: {text}. Type --help for help.");
            return 1;
        }
    };
    match stop {
        Stop::Exit(code) => return code,
        Stop::Terse(line) | Stop::Usage(line) => err(line),
        Stop::Thrown(exception) | Stop::Caused(exception, _) => err(exception.message()),
    }
    1
}

fn run(parsed: &Parsed) -> Result<(), Stop> {
    if !parsed.has("--bootstrap-server") && !parsed.has("--bootstrap-controller") {
        let text = "Command line error: You must specify either --bootstrap-controller or \
            --bootstrap-server.. Type --help for help.";
        let _ = write!(io::stderr(), "{text}");
        return Err(Stop::Exit(1));
    }
    match parsed.subcommand {
        "version-mapping" => return print_version_mapping(parsed.value("--release-version")),
        "feature-dependencies" => {
            return parsed.values("--feature").into_iter().try_for_each(dependencies);
        }
        _ => {}
    }

    let updates = updates(parsed)?;
    if parsed.has("--bootstrap-controller") {
        return Err(Stop::Terse(NO_KAFKA_CONTROLLER.to_owned()));
    }
    let file = parsed.value("--command-config").map(properties).transpose()?.unwrap_or_default();
    let servers = parsed.value("--bootstrap-server").unwrap_or_default().to_owned();
    let own = vec![("client.id".to_owned(), "adminclient-1".to_owned())];
    let settings = Settings { own, servers, file };
    block_on(async {
        let admin = settings.admin_client()?.admin();
        if parsed.subcommand == "describe" {
            return describe(&admin, parsed.number(&["--node-id"]).ok().flatten()).await;
        }
        update(&admin, parsed, &updates).await
    })
}

/// Formats a level. Metadata versions are printed by name.
fn format_level(feature: &str, level: i16) -> String {
    let index = usize::try_from(level.saturating_sub(FIRST_VERSION)).ok();
    match index.and_then(|index| VERSIONS.get(index)) {
        Some(name) if feature == METADATA_VERSION => (*name).to_owned(),
        _ => level.to_string(),
    }
}

/// Prints the supported and the finalized levels, according to `node` or else the first broker that responds.
async fn describe(admin: &Admin, node: Option<i32>) -> Result<(), Stop> {
    let offers = admin.api_versions().await.map_err(|error| Exception::of_call("describeFeatures", &error));
    let offers = offers.map_err(|exception| Stop::Terse(exception.to_string()))?;
    let mut requested = offers.into_iter().filter(|(broker, _)| node.is_none_or(|node| broker.id.0 == node));
    let offered = requested.find_map(|(_, offered)| offered.ok());
    let offered = offered.ok_or_else(|| Stop::Terse(no_node("describeFeatures").to_string()))?;
    for (name, (min, max)) in &offered.supported_features {
        let finalized = offered.features.get(name).copied().unwrap_or(0);
        out(format_args!(
            "Feature: {name:<41} SupportedMinVersion: {:<16} SupportedMaxVersion: {:<16} \
             FinalizedVersionLevel: {:<16} Epoch: {}",
            format_level(name, *min),
            format_level(name, *max),
            format_level(name, finalized),
            offered.features_epoch.map_or_else(|| "-".to_owned(), |epoch| epoch.to_string())
        ));
    }
    Ok(())
}

/// Parses `feature=level`.
fn parse_feature(text: &str) -> Result<(&str, i16), Stop> {
    let error = |why: String| Stop::Terse(format!("Can't parse feature=level string {text}: {why}"));
    let (name, level) = text.split_once('=').ok_or_else(|| error("equals sign not found.".to_owned()))?;
    let level = level.trim().parse().map_err(|_| error(format!("unable to parse {level} as a short.")))?;
    Ok((name.trim(), level))
}

/// Resolves a version's name, or a release such as `4.0` to its last production version, here `4.0-IV3`.
fn metadata_version(text: &str) -> Result<i16, Stop> {
    let versions = || (FIRST_VERSION..).zip(VERSIONS);
    let exact = versions().find(|(_, name)| **name == text);
    let of_release = versions()
        .take_while(|(level, _)| *level <= LATEST_PRODUCTION)
        .filter(|(_, name)| name.split_once("-IV").is_some_and(|(release, _)| release == text));
    exact.or(of_release.last()).map(|(level, _)| level).ok_or_else(|| {
        let known = VERSIONS.join(", ");
        Stop::Terse(format!("Unknown metadata.version '{text}'. Supported metadata.version are: {known}"))
    })
}

/// The client-side error for an upgrade to level 0.
const UPGRADE_TO_0: &str = "The upgradeType flag should be set to SAFE_DOWNGRADE or UNSAFE_DOWNGRADE when \
    the provided maxVersionLevel:0 is < 1.";

/// The levels of Kafka's features in a release with this metadata version.
fn release_levels(version: i16) -> impl Iterator<Item = (&'static str, i16)> {
    DEFAULT_LEVELS.iter().map(move |(name, levels)| {
        let level = levels.iter().rev().find(|(_, since)| version >= *since).map_or(0, |(level, _)| *level);
        (*name, level)
    })
}

/// Prints the feature levels of a release, by default of the latest production release.
fn print_version_mapping(release: Option<&str>) -> Result<(), Stop> {
    let version = release.map_or(Ok(LATEST_PRODUCTION), metadata_version)?;
    let name = release.map_or_else(|| format_level(METADATA_VERSION, version), str::to_owned);
    out(format_args!("{METADATA_VERSION}={version} ({name})"));
    for (name, level) in release_levels(version) {
        out(format_args!("{name}={level}"));
    }
    Ok(())
}

/// Validates a `feature=level`, and prints the features that it requires.
fn dependencies(text: &str) -> Result<(), Stop> {
    let (name, wanted) = parse_feature(text)?;
    let shown = if name == METADATA_VERSION {
        // An unknown metadata version has no name, and is formatted as its number.
        if format_level(name, wanted) == wanted.to_string() {
            return Err(Stop::Terse(format!("Unknown metadata.version {wanted}")));
        }
        format!("{name}={wanted} ({})", format_level(name, wanted))
    } else {
        let known = DEFAULT_LEVELS.iter().find(|(known, _)| *known == name);
        let (_, levels) = known.ok_or_else(|| Stop::Terse(format!("Unknown feature: {name}")))?;
        let highest = levels.iter().map(|(level, _)| *level).max().unwrap_or(0);
        if !(0..=highest).contains(&wanted) {
            return Err(Stop::Terse(format!("No feature:{name} with feature level {wanted}")));
        }
        format!("{name}={wanted}")
    };
    // This is the only feature dependency in Kafka 4.4.
    if (name, wanted) == ("eligible.leader.replicas.version", 1) {
        out_lines(format_args!("{shown} requires:\n    {METADATA_VERSION}=23 (4.0-IV1)"));
    } else {
        out(format_args!("{shown} has no dependencies."));
    }
    Ok(())
}

/// Returns the levels of `--release-version`, `--metadata` and `--feature`, sorted by feature.
fn updates(parsed: &Parsed) -> Result<Vec<(String, i16)>, Stop> {
    let verb = parsed.subcommand;
    if verb == "describe" {
        return Ok(Vec::new());
    }

    let mut wanted: Vec<(String, i16)> = Vec::new();
    if let Some(release) = parsed.value("--release-version") {
        if parsed.has("--feature") || parsed.has("--metadata") {
            return Err(Stop::Terse(
                "Can not specify `release-version` with other feature flags.".to_owned(),
            ));
        }
        let version = metadata_version(release)?;
        wanted.push((METADATA_VERSION.to_owned(), version));
        // Level 0 means that the release lacks the feature. Only a downgrade can request that level.
        let levels = release_levels(version).filter(|(_, level)| *level > 0 || verb != "upgrade");
        wanted.extend(levels.map(|(name, level)| (name.to_owned(), level)));
    }
    if let Some(version) = parsed.value("--metadata") {
        out(" `metadata` flag is deprecated and may be removed in a future release.");
        wanted.push((METADATA_VERSION.to_owned(), metadata_version(version)?));
    }
    for text in parsed.values("--feature") {
        let (name, level) = if verb == "disable" { (text, 0) } else { parse_feature(text)? };
        if wanted.iter().any(|(other, _)| other == name) {
            return Err(Stop::Terse(format!("Feature {name} was specified more than once.")));
        }
        wanted.push((name.to_owned(), level));
    }

    if wanted.is_empty() {
        return Err(Stop::Terse(format!("You must specify at least one feature to {verb}")));
    }
    if verb == "upgrade" && wanted.iter().any(|(_, level)| *level < 1) {
        return Err(Stop::Terse(UPGRADE_TO_0.to_owned()));
    }
    wanted.sort();
    Ok(wanted)
}

/// Requests the `wanted` levels, and prints the result for each. They succeed or fail together.
async fn update(admin: &Admin, parsed: &Parsed, wanted: &[(String, i16)]) -> Result<(), Stop> {
    let change = match (parsed.subcommand, parsed.has("--unsafe")) {
        ("upgrade", _) => FeatureChange::Upgrade,
        (_, true) => FeatureChange::UnsafeDowngrade,
        _ => FeatureChange::SafeDowngrade,
    };
    let updates: Vec<FeatureUpdate> = wanted
        .iter()
        .map(|(name, level)| FeatureUpdate { name: name.clone(), level: *level, change })
        .collect();

    let is_dry_run = parsed.has("--dry-run");
    let result = admin.update_features(&updates, is_dry_run).await;
    let failure = result.err().map(|error| Exception::of_call("updateFeatures", &error));

    let (verb, past) = match parsed.subcommand {
        "upgrade" => ("upgrade", "upgraded"),
        "downgrade" => ("downgrade", "downgraded"),
        _ => ("disable", "disabled"),
    };
    for (name, level) in wanted {
        let to = if verb == "disable" { String::new() } else { format!(" to {level}") };
        match &failure {
            Some(exception) => {
                let could = if is_dry_run { "Can" } else { "Could" };
                out(format_args!("{could} not {verb} {name}{to}. {}", exception.message()));
            }
            None if is_dry_run => out(format_args!("{name} can be {past}{to}.")),
            None => out(format_args!("{name} was {past}{to}.")),
        }
    }

    match failure {
        Some(_) => Err(Stop::Terse(format!("{0} out of {0} operation(s) failed.", wanted.len()))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_known_by_name() {
        for (name, version) in [("4.4", 33), ("4.0", 25), ("3.7", 19), ("3.3-IV3", 7), ("4.5-IV0", 34)] {
            assert_eq!(metadata_version(name).ok(), Some(version), "{name}");
        }
        assert!(metadata_version("9.9").is_err());
        assert!(metadata_version("4.5").is_err(), "it has no production version yet");
        let levels: Vec<i16> = release_levels(29).map(|(_, level)| level).collect();
        assert_eq!(levels, [1, 2, 1, 1, 1, 1]);
    }
}
