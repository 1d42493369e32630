//! `kafka-configs.sh`: describes and alters the configs of topics, brokers, loggers and groups. Users,
//! clients and IP addresses are passed on to `quota_configs`.

use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

use minikafka_client::{Admin, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, Error};
use minikafka_model::BrokerId;

use crate::connect::{NO_KAFKA_CONTROLLER, Settings, block_on, properties};
use crate::java::{Exception, hash_order};
use crate::options::{Opt, ParsedOptions, flag, value};
use crate::quota_configs::{self, Selection};
use crate::tool::{Stop, check_conflicts, err, finish, help_or_version, out};
use crate::topic_filter::find;

const OPTIONS: &[Opt] = &[
    value("add-config", "String", "Configs to set: k1=v1,k2=[v1,v2]."),
    value("add-config-file", "String", "A file with configs to set."),
    flag("all", "Describe defaults and static values too."),
    flag("alter", "Change configs."),
    value(
        "bootstrap-controller",
        "String: controller to connect to",
        "Not supported; use --bootstrap-server.",
    ),
    value("bootstrap-server", "String: server to connect to", "Brokers to connect to."),
    value("broker", "String", "Id of a broker."),
    flag("broker-defaults", "The defaults of all brokers."),
    value("broker-logger", "String", "Id of a broker, for its loggers."),
    value("client", "String", "Id of a client."),
    flag("client-defaults", "The defaults of all clients."),
    value("client-metrics", "String", "Name of a subscription of client metrics."),
    value("command-config", "String: command config property file", "Client configuration file."),
    value("delete-config", "String", "Configs to remove: k1,k2."),
    flag("describe", "List configs."),
    flag("entity-default", "The defaults of the entity type."),
    value("entity-name", "String", "Name of the entity."),
    value("entity-type", "String", "topics, brokers, clients, users, ips, groups or client-metrics."),
    value("group", "String", "Id of a group."),
    value("ip", "String", "Address of a client."),
    flag("ip-defaults", "The defaults of all addresses."),
    value("topic", "String", "Name of a topic."),
    value("user", "String", "Name of a user."),
    flag("user-defaults", "The defaults of all users."),
];

const ABOUT: &str = "This tool helps to manipulate and describe entity config for a topic, client, user, \
    broker, ip, client-metrics or group";
/// The timeout of each admin call.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Each entity type, the option that selects one entity, and the option that selects the type's defaults.
const TYPES: &[(&str, &str, Option<&str>)] = &[
    ("topics", "topic", None),
    ("clients", "client", Some("client-defaults")),
    ("users", "user", Some("user-defaults")),
    ("brokers", "broker", Some("broker-defaults")),
    ("broker-loggers", "broker-logger", None),
    ("ips", "ip", Some("ip-defaults")),
    ("client-metrics", "client-metrics", None),
    ("groups", "group", None),
];
const TYPE_NAMES: &str = "broker-loggers, topics, clients, users, brokers, ips, client-metrics, groups";
/// The entity types whose defaults can be changed.
const WITH_DEFAULTS: &[&str] = &["users", "clients", "brokers", "ips"];

/// The entity selected on the command line.
#[derive(Debug)]
struct Entity<'a> {
    kind: &'a str,
    /// `None` selects all entities of the type.
    name: Option<&'a str>,
    /// Whether the defaults of the type are selected.
    default: bool,
}

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    let args = match ParsedOptions::read(OPTIONS, arguments) {
        Ok(args) => args,
        Err(exception) => {
            err(exception.message());
            return 1;
        }
    };
    let result = help_or_version(&args, ABOUT).and_then(|()| run(&args)).map_err(|stop| match stop {
        Stop::Thrown(exception) | Stop::Caused(exception, _) => {
            let words = arguments.iter().map(|word| without_secrets(word)).collect::<Vec<_>>().join(" ");
            err(format_args!("Error while executing config command with args '{words}'"));
            err(exception);
            Stop::Exit(1)
        }
        other => other,
    });
    finish(&args, result)
}

/// Hides an argument that may set a password or a key, before an error message repeats it.
fn without_secrets(argument: &str) -> &str {
    let lower = argument.to_lowercase();
    let secret = ["password", "scram-", "jaas", "keystore.key"].iter().any(|word| lower.contains(word));
    if secret && argument.contains('=') { "[hidden]" } else { argument }
}

/// Stops the tool with one line on standard error.
fn fail<T>(line: impl Into<String>) -> Result<T, Stop> {
    Err(Stop::Terse(line.into()))
}

fn run(args: &ParsedOptions) -> Result<(), Stop> {
    if args.has("alter") == args.has("describe") {
        return Err(Stop::Usage("Command must include exactly one action: --describe, --alter".to_owned()));
    }
    let entity = entity(args)?;
    check(args, &entity)?;
    if args.has("bootstrap-controller") {
        return fail(NO_KAFKA_CONTROLLER);
    }

    let settings = Settings::admin(args, "adminclient-1")?.with_timeout(CALL_TIMEOUT);
    let selection = selection(args);
    if args.has("describe") {
        block_on(async {
            let admin = settings.admin_client()?.admin();
            if selection.has_quotas() {
                return quota_configs::describe(&admin, &selection).await;
            }
            describe(&admin, &entity, args.has("all")).await.map_err(Stop::Thrown)
        })
    } else {
        let changes = changes(args)?;
        block_on(async {
            let admin = settings.admin_client()?.admin();
            if selection.has_quotas() {
                quota_configs::alter(&admin, &selection, &changes).await?;
            } else {
                alter(&admin, &entity, &changes).await?;
            }
            print_completed(&selection);
            Ok(())
        })
    }
}

fn print_completed(selection: &Selection<'_>) {
    let kind = selection.kinds[0];
    let name = selection.names.first().copied().unwrap_or_default();
    if name.is_empty() {
        out(format_args!("Completed updating default config for {kind} in the cluster."));
    } else {
        out(format_args!("Completed updating config for {} {name}.", singular(kind)));
    }
}

/// Turns an entity type such as `topics` into `topic`.
fn singular(kind: &str) -> &str {
    kind.trim_end_matches('s')
}

/// Lists the selected entity types and their names, which are matched up by position. An empty name stands
/// for the type's defaults.
///
/// Shorthands such as `--user alice` always supply a name, whereas `--entity-type` may come without one. The
/// shorthands therefore go first, so that a missing name cannot shift the later positions.
fn selection(args: &ParsedOptions) -> Selection<'_> {
    let named = TYPES.iter().filter_map(|(kind, option, _)| Some((*kind, *args.values(option).first()?)));
    let defaults = TYPES.iter().filter(|(.., option)| option.is_some_and(|option| args.has(option)));
    let (mut kinds, mut names): (Vec<_>, Vec<_>) =
        named.chain(defaults.map(|(kind, ..)| (*kind, ""))).unzip();
    kinds.extend(args.values("entity-type"));
    names.extend(args.values_in_order(&["entity-name", "entity-default"]));
    Selection { kinds, names }
}

/// Reads the entity from `--entity-type` and `--entity-name`, or from a shorthand such as `--topic`.
fn entity(args: &ParsedOptions) -> Result<Entity<'_>, Stop> {
    let mut kinds = args.values("entity-type");
    let mut name = args.values("entity-name").first().copied();
    let mut default = args.has("entity-default");
    for (kind, name_option, defaults_option) in TYPES {
        let selects_defaults = defaults_option.is_some_and(|option| args.has(option));
        if !args.has(name_option) && !selects_defaults {
            continue;
        }
        if kinds.contains(kind) {
            return fail(format!("Duplicate entity type(s) specified: {kind}"));
        }
        kinds.push(kind);
        default |= selects_defaults;
        let named =
            args.value(name_option).map_err(|exception| Stop::Terse(exception.message().to_owned()))?;
        name = named.or(name);
    }

    if let Some(unknown) = kinds.iter().find(|kind| !TYPES.iter().any(|(known, ..)| known == *kind)) {
        return fail(format!(
            "Invalid entity type {unknown}, the entity type must be one of {TYPE_NAMES} with a \
             --bootstrap-server or --bootstrap-controller argument"
        ));
    }
    match kinds.as_slice() {
        [] => fail("At least one entity type must be specified"),
        [kind] => Ok(Entity { kind, name, default }),
        ["users", "clients"] | ["clients", "users"] => Ok(Entity { kind: "clients", name, default }),
        _ => fail("Only 'users' and 'clients' entity types may be specified together"),
    }
}

/// Rejects options that are missing, or that do not fit the action or the entity.
fn check(args: &ParsedOptions, entity: &Entity<'_>) -> Result<(), Stop> {
    if args.has("bootstrap-server") == args.has("bootstrap-controller") {
        return fail(if args.has("bootstrap-server") {
            "Only one of --bootstrap-server or --bootstrap-controller can be specified"
        } else {
            "Either --bootstrap-server or --bootstrap-controller must be specified."
        });
    }
    check_conflicts(args, "describe", &["add-config", "add-config-file", "delete-config"])?;

    if let Some(name) = entity.nonempty_name() {
        check_name(entity.kind, name)?;
    }
    if args.has("describe") { check_describe(entity) } else { check_alter(args, entity) }
}

fn check_name(kind: &str, name: &str) -> Result<(), Stop> {
    let is_address = || name.parse::<IpAddr>().is_ok() || (name, 0).to_socket_addrs().is_ok();
    match kind {
        "brokers" | "broker-loggers" if name.parse::<i32>().is_err() => {
            fail(format!("The entity name for {kind} must be a valid integer broker id, but it is: {name}"))
        }
        "ips" if !is_address() => {
            fail(format!("The entity name for ips must be a valid IP or resolvable host, but it is: {name}"))
        }
        _ => Ok(()),
    }
}

fn check_describe(entity: &Entity<'_>) -> Result<(), Stop> {
    let kind = entity.kind;
    if kind == "broker-loggers" && entity.nonempty_name().is_none() && !entity.default {
        return fail("An entity name must be specified with --describe of broker-loggers");
    }
    if kind == "topics" && entity.name == Some("") {
        return fail("Topic name is invalid: the empty string is not allowed");
    }
    if entity.default && !WITH_DEFAULTS.contains(&kind) {
        return fail(format!("--entity-default must not be specified with --describe of {kind}"));
    }
    Ok(())
}

fn check_alter(args: &ParsedOptions, entity: &Entity<'_>) -> Result<(), Stop> {
    let kind = entity.kind;
    if WITH_DEFAULTS.contains(&kind) {
        // An empty name selects the defaults.
        if entity.name.is_none() && !entity.default {
            return fail(
                "An entity-name or default entity must be specified with --alter of users, clients, \
                 brokers or ips",
            );
        }
    } else if entity.nonempty_name().is_none() {
        return fail(format!("An entity name must be specified with --alter of {kind}"));
    }

    match (args.has("add-config"), args.has("add-config-file"), args.has("delete-config")) {
        (true, true, _) => fail("Only one of --add-config or --add-config-file must be specified"),
        (false, false, false) => fail(
            "At least one of --add-config, --add-config-file, or --delete-config must be specified with \
             --alter",
        ),
        _ => Ok(()),
    }
}

/// Splits at the commas that are outside brackets.
fn split_outside_brackets(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut begin = 0;
    let mut inside = false;
    for (index, c) in text.char_indices() {
        match c {
            '[' => inside = true,
            ']' => inside = false,
            ',' if !inside => {
                parts.push(&text[begin..index]);
                begin = index + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[begin..]);
    parts
}

/// Collects the changes of `--add-config-file`, `--add-config` and `--delete-config`, in that order.
fn changes(args: &ParsedOptions) -> Result<Vec<(String, ConfigChange)>, Stop> {
    let mut changes = Vec::new();
    if let Some(file) = args.value("add-config-file")? {
        let set = properties(file)?.into_iter();
        changes.extend(set.map(|(key, value)| (key, ConfigChange::Set(value))));
    }
    if let Some(text) = args.value("add-config")? {
        for part in split_outside_brackets(text) {
            let (key, value) = parse_added_config(part)?;
            changes.push((key, ConfigChange::Set(value)));
        }
    }
    if let Some(text) = args.value("delete-config")? {
        changes.extend(text.split(',').map(|key| (key.trim().to_owned(), ConfigChange::Unset)));
    }
    Ok(changes)
}

/// Parses one `key=value` or `key=[a,b]` of `--add-config`.
fn parse_added_config(text: &str) -> Result<(String, String), Stop> {
    // A credential's value has equals signs, and its password may have brackets.
    if let Some((key, value)) = text.trim().split_once('=')
        && key.starts_with("SCRAM-")
    {
        return Ok((key.trim().to_owned(), value.trim().to_owned()));
    }

    let [key, value] = text.split('=').collect::<Vec<&str>>()[..] else {
        return fail(
            "Invalid entity config: all configs to be added must be in the format \"key=val\" or  \
             \"key=[val1,val2]\" to group values which contain commas.",
        );
    };
    let value = value.replace(['[', ']'], "");
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

impl Entity<'_> {
    fn nonempty_name(&self) -> Option<&str> {
        self.name.filter(|name| !name.is_empty())
    }

    /// Returns the config resource, or an error for an unsupported entity type.
    fn resource(&self, name: &str) -> Result<ConfigResource, Exception> {
        match (self.kind, name) {
            ("topics", name) => Ok(ConfigResource::Topic(name.to_owned())),
            ("groups", name) => Ok(ConfigResource::Group(name.to_owned())),
            ("brokers", "") => Ok(ConfigResource::ClusterDefault),
            ("brokers", name) => Ok(ConfigResource::Broker(BrokerId(name.parse().unwrap_or(-1)))),
            ("broker-loggers", name) => {
                Ok(ConfigResource::BrokerLogger(BrokerId(name.parse().unwrap_or(-1))))
            }
            (kind, _) => {
                let text = format!("minikafka keeps no configs of {kind}");
                Err(Exception::kafka("UnsupportedVersionException", text).in_a_future())
            }
        }
    }
}

async fn alter(
    admin: &Admin,
    entity: &Entity<'_>,
    changes: &[(String, ConfigChange)],
) -> Result<(), Exception> {
    let name = entity.name.unwrap_or_default();
    let altered = admin.alter_configs(&entity.resource(name)?, changes, false).await;
    altered.map_err(|error| Exception::of_call("incrementalAlterConfigs", &error).in_a_future())
}

/// The names of all entities of this type, in the order in which they are described.
async fn existing_names(admin: &Admin, entity: &Entity<'_>) -> Result<Vec<String>, Exception> {
    let names = match entity.kind {
        "topics" => {
            let mut topics = find(admin, None, true).await.map_err(Exception::in_a_future)?;
            hash_order(&mut topics, |topic| &topic.name);
            topics.into_iter().map(|topic| topic.name).collect()
        }
        "brokers" | "broker-loggers" => {
            let cluster = admin.describe_cluster().await;
            let cluster = cluster.map_err(|error| Exception::of_call("listNodes", &error).in_a_future())?;
            let live = cluster.nodes.into_iter().filter(|(_, node)| node.fenced != Some(true));
            live.map(|(id, _)| id.to_string()).collect()
        }
        "groups" => {
            let failed = |error| Exception::of_call("listGroups", &error).in_a_future();
            let mut groups = match admin.list_configured_groups().await {
                Err(Error::Unsupported { .. }) => Vec::from_iter(entity.name.map(str::to_owned)),
                result => result.map_err(failed)?,
            };
            groups.extend(admin.list_groups().await.map_err(failed)?.into_iter().map(|group| group.id));
            groups.sort();
            groups.dedup();
            groups
        }
        _ => Vec::new(),
    };
    Ok(names)
}

/// Prints the configs of the named entity, or else of every entity of its type and the brokers' defaults.
async fn describe(admin: &Admin, entity: &Entity<'_>, all: bool) -> Result<(), Exception> {
    let existing = existing_names(admin, entity).await?;
    match entity.nonempty_name() {
        Some(name) if existing.iter().any(|existing| existing == name) => {
            describe_one(admin, entity, name, all).await
        }
        Some(name) => {
            let kind = singular(entity.kind);
            out(format_args!("The {kind} '{name}' doesn't exist and doesn't have dynamic config."));
            Ok(())
        }
        None => {
            if !entity.default {
                for name in &existing {
                    describe_one(admin, entity, name, all).await?;
                }
            }
            if entity.kind == "brokers" {
                describe_one(admin, entity, "", all).await?;
            }
            Ok(())
        }
    }
}

/// Prints the configs that are set on one entity, or with `all` every config. An empty name means the
/// defaults.
async fn describe_one(admin: &Admin, entity: &Entity<'_>, name: &str, all: bool) -> Result<(), Exception> {
    let resource = entity.resource(name)?;
    let own_source = match resource {
        ConfigResource::Topic(_) => ConfigSource::Topic,
        ConfigResource::Group(_) => ConfigSource::Group,
        ConfigResource::ClusterDefault => ConfigSource::DynamicDefaultBroker,
        ConfigResource::BrokerLogger(_) => ConfigSource::BrokerLogger,
        _ => ConfigSource::DynamicBroker,
    };
    let entries = admin.describe_configs(&resource, None).await;
    let mut entries = entries.map_err(|error| Exception::of_call("describeConfigs", &error).in_a_future())?;

    if name.is_empty() {
        out(format_args!("Default configs for {} in the cluster are:", entity.kind));
    } else {
        let which = if all { "All" } else { "Dynamic" };
        out(format_args!("{which} configs for {} {name} are:", singular(entity.kind)));
    }
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    for entry in entries.iter().filter(|entry| all || entry.source == own_source) {
        out(line(entry));
    }
    Ok(())
}

fn line(entry: &ConfigEntry) -> String {
    let null = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
    let synonyms: Vec<String> = entry
        .synonyms
        .iter()
        .map(|synonym| format!("{}:{}={}", source(synonym.source), synonym.name, null(&synonym.value)))
        .collect();
    format!(
        "  {}={} sensitive={} synonyms={{{}}}",
        entry.name,
        null(&entry.value),
        entry.sensitive,
        synonyms.join(", ")
    )
}

/// Returns Kafka's name for the source of a config value.
fn source(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::Topic => "DYNAMIC_TOPIC_CONFIG",
        ConfigSource::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
        ConfigSource::DynamicDefaultBroker => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        ConfigSource::StaticBroker => "STATIC_BROKER_CONFIG",
        ConfigSource::Default => "DEFAULT_CONFIG",
        ConfigSource::BrokerLogger => "DYNAMIC_BROKER_LOGGER_CONFIG",
        ConfigSource::Group => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_keep_a_list_together() {
        assert_eq!(split_outside_brackets("a=[b,c],d=e"), ["a=[b,c]", "d=e"]);
        assert_eq!(split_outside_brackets("a=b"), ["a=b"]);
    }
}
