//! Derives a container's configuration from the image defaults, the environment and a mounted file.
//!
//! Variables are named as in Apache's, Confluent's and Bitnami's images: `KAFKA_` or `KAFKA_CFG_`, then the key
//! in upper case with `_` for `.`. Setting one keeps the other defaults, and an empty variable counts as unset.
//! This module only derives missing settings and translates those images' own variables. The node reads the
//! other variables itself.

use std::collections::BTreeMap;
use std::path::Path;

use minikafka_command::{bare_address, read_commented};
use minikafka_model::encoding::Comments;
use minikafka_model::properties;
use minikafka_node::{DERIVED_HEADING, key_of_variable, may_be_empty};
use minikafka_security::sasl::JaasFile;

use super::role::Role;
use super::sources::{CLUSTER_ID_VARIABLES, DATA, HTTP_LISTEN, SERVERS, Sources, VOTERS};
use super::web_ui::{self, WebUi};
use super::{bitnami, dynamic_quorum, listeners, secret_files, variables, zookeeper};
use crate::args::CONTAINER_HTTP;

/// The default cluster id, which is the same as in Apache's image.
const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
/// The `broker.id` that asks for a generated id.
const GENERATE_ID: &str = "-1";
/// The id that ZooKeeper would have generated for the first broker.
const FIRST_GENERATED_ID: &str = "1001";
/// Where the image's `kafka-storage format` leaves the cluster id and the first SCRAM users.
const FORMAT_FILE: &str = "/etc/kafka/format.properties";
/// A special entry in [`FORMAT_FILE`]. It is not a config key, but holds the flags that choose the
/// first controllers, such as `--standalone`.
const QUORUM_FLAGS: &str = "quorum.flags";
/// Variables that configure the JVM or another image and are ignored.
const IGNORED_VARIABLES: &[&str] = &[
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_DEBUG",
    "KAFKA_HOME",
    "KAFKA_VERSION",
    "KAFKA_VOLUME_DIR",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_KRAFT_ENABLED",
    "KAFKA_JVM_OPTS",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
    "KAFKA_CLIENT_SASL_MECHANISMS",
    "KAFKA_DATA_DIRS",
    "KAFKA_URL",
];

/// How to run the node of this container.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    pub(crate) role: Role,
    /// The generated `.properties` text. The environment overrides it.
    pub(crate) properties: String,
    /// The `.properties` text with which a client in the container connects.
    pub(crate) client_properties: String,
    /// Variables that were handled here and must be removed from the node's environment.
    pub(crate) consumed_variables: Vec<String>,
    pub(crate) web_ui: Option<WebUi>,
    pub(crate) warnings: Vec<String>,
}

/// Fills in missing settings. `file` is the mounted configuration, `host` the container's host name and `root`
/// the root of its file system.
pub(crate) fn complete(
    env: &BTreeMap<String, String>,
    file: Option<&str>,
    host: &str,
    root: &Path,
) -> Result<Settings, String> {
    let mut sources = Sources::new(env, file.unwrap_or_default(), root);
    sources.warnings.extend(variables::warnings(env, file.unwrap_or_default()));
    let has_ui_key = web_ui::take_key(&mut sources)?;
    bitnami::read_indirect_variables(&mut sources)?;

    // The node's identity and its data.
    let role = Role::parse(&sources.get_or_set("process.roles", "broker,controller"))?;
    let has_id = sources.key("node.id").or(sources.key("broker.id")).is_some_and(|id| id != GENERATE_ID);
    let id = complete_node_id(&mut sources);
    let cluster = CLUSTER_ID_VARIABLES.map(|name| sources.take(name)).into_iter().flatten().next();
    let quorum_flags = apply_storage_format(&mut sources);
    match cluster {
        Some(cluster) => sources.set("minikafka.cluster.id", cluster),
        None => drop(sources.get_or_set("minikafka.cluster.id", CLUSTER_ID)),
    }
    complete_log_dirs(&mut sources);

    // Its listeners and its quorum.
    sources.get_or_set(HTTP_LISTEN, CONTAINER_HTTP);
    if let Some(connect) = sources.key("zookeeper.connect")
        && role == Role::Node
        && sources.key(VOTERS).or_else(|| sources.key(SERVERS)).is_none()
    {
        zookeeper::require_single_broker(&mut sources, &connect, &id, has_id)?;
    }
    listeners::complete(&mut sources, role, &id, host);
    listeners::add_requested_inter_broker_listener(&mut sources, host);
    if !dynamic_quorum::is_joining(&mut sources, role, &id, &quorum_flags)? {
        default_to_single_voter(&mut sources, role, &id, host);
    }

    // Security depends on the listeners, and may move some of them to loopback.
    secret_files::apply(&mut sources)?;
    let client_properties = bitnami::configure_security(&mut sources)?;
    listeners::isolate_single_node(&mut sources, role, &id);

    skip_wait_for_brokers(&mut sources, role);
    let web_ui = web_ui::configure(&mut sources, role, &id, has_ui_key);
    translate_create_topics(&mut sources);
    drop_unused_variables(&mut sources);

    // The mounted file comes first, so that errors cite its line numbers and derived values override it.
    let file = file.map_or_else(String::new, |file| format!("{file}\n"));
    let properties = format!("{file}{DERIVED_HEADING}{}", sources.derived_text());
    let consumed_variables = sources.consumed.into_iter().collect();
    Ok(Settings {
        role,
        properties,
        client_properties,
        consumed_variables,
        web_ui,
        warnings: sources.warnings,
    })
}

/// Sets `node.id`, from `broker.id` if necessary, and returns it.
fn complete_node_id(sources: &mut Sources) -> String {
    if sources.key("broker.id").as_deref() == Some(GENERATE_ID) {
        sources.set("broker.id", sources.key("node.id").unwrap_or_else(|| FIRST_GENERATED_ID.to_owned()));
    }
    let id = sources.key("broker.id").unwrap_or_else(|| "1".to_owned());
    sources.get_or_set("node.id", &id)
}

/// Sets `log.dirs` if the user has named no directory. The default is `DATA`. If Bitnami's volume is mounted
/// and `DATA` has not been used yet, that volume is chosen instead.
fn complete_log_dirs(sources: &mut Sources) {
    if sources.key("log.dir").is_none() {
        let mounted =
            if sources.has_default_data() { None } else { bitnami::mounted_data_directory(sources) };
        sources.get_or_set("log.dirs", mounted.as_deref().unwrap_or(DATA));
    }
}

/// Applies the settings in [`FORMAT_FILE`], and returns the value of its [`QUORUM_FLAGS`] entry.
fn apply_storage_format(sources: &mut Sources) -> String {
    let mut quorum_flags = String::new();
    for (_, key, value) in properties::parse(
        &read_commented(sources.path(FORMAT_FILE), Comments::Properties).unwrap_or_default(),
    ) {
        if key == QUORUM_FLAGS {
            quorum_flags = value;
        } else if !value.is_empty() {
            sources.set(&key, value);
        }
    }
    quorum_flags
}

/// Makes this controller the only voter if `controller.quorum.voters` is unset. Since Kafka 4, a
/// configuration may name only a bootstrap server (KIP-853), which is then taken to be this node. With
/// several bootstrap servers, the voters stay unset.
fn default_to_single_voter(sources: &mut Sources, role: Role, id: &str, host: &str) {
    if sources.key(VOTERS).is_some() || !role.is_controller() {
        return;
    }
    let own_listener = if role == Role::Node { listeners::controller_listener(sources) } else { None };
    let address = match (sources.key(SERVERS), own_listener) {
        (Some(servers), _) if !servers.contains(',') => bare_address(&servers).to_owned(),
        (None, Some((.., port))) => format!("localhost:{port}"),
        _ => return,
    };
    let voter_host = address.rsplit_once(':').map_or("", |(name, _)| name);
    if !["localhost", "127.0.0.1", "[::1]", host].contains(&voter_host) {
        sources.warnings.push(format!(
            "{SERVERS} names one controller, {address}: assuming that it is this node, in a quorum of one; if \
             there are more controllers, {VOTERS} (KAFKA_CONTROLLER_QUORUM_VOTERS) has to name them all"
        ));
    }
    sources.set(VOTERS, format!("{id}@{address}"));
}

/// Turns off the wait for more brokers if no other container can join. A broker that has just started
/// normally waits for others before it gives an internal topic fewer replicas than the default. Here, that
/// wait would only delay the first group and the first transaction. The replication factors are left unset,
/// because brokers that share this one's loopback interface could still join.
fn skip_wait_for_brokers(sources: &mut Sources, role: Role) {
    let expects_others = sources.key("default.replication.factor").is_some_and(|factor| factor != "1");
    if listeners::excludes_other_containers(sources, role) && !expects_others {
        sources.get_or_set("minikafka.initial.brokers.wait.ms", "0");
    }
}

/// Translates `KAFKA_CREATE_TOPICS` and its separator, from wurstmeister's image, into
/// `minikafka.create.topics`.
fn translate_create_topics(sources: &mut Sources) {
    const SEPARATOR: &str = "KAFKA_CREATE_TOPICS_SEPARATOR";
    // `take` treats a blank value as unset, but a space is a valid separator.
    let separator =
        sources.take(SEPARATOR).or_else(|| sources.env.get(SEPARATOR).cloned()).unwrap_or_default();
    if let Some(list) = sources.take("KAFKA_CREATE_TOPICS") {
        // That image accepts shell notation such as `$'\n'`. A line break separates topics here anyway.
        let list =
            if separator.starts_with('$') { list } else { list.replace(|c| separator.contains(c), ",") };
        sources.get_or_set("minikafka.create.topics", &list);
    }
}

/// Removes the variables that the node does not use from its environment: those for the JVM or another image
/// (with a warning), those for ZooKeeper mode, and empty ones.
fn drop_unused_variables(sources: &mut Sources) {
    let names_jaas_file = JaasFile::from_environment(&|name| sources.variable(name)).is_some();
    let names = IGNORED_VARIABLES.iter().copied().chain((!names_jaas_file).then_some("KAFKA_OPTS"));
    let unused: Vec<&str> = names.filter(|name| sources.take(name).is_some()).collect();
    if !unused.is_empty() {
        sources
            .warnings
            .push(format!("ignoring what configures the JVM or another image: {}", unused.join(", ")));
    }
    for (name, value) in &sources.env {
        let Some(key) = key_of_variable(name) else { continue };
        if key == "broker.id"
            || key.starts_with("zookeeper.")
            || (value.trim().is_empty() && !may_be_empty(&key))
        {
            sources.consumed.insert(name.clone());
        }
    }
}

#[cfg(test)]
mod tests;
