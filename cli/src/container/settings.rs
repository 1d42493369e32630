//! Derives a container's configuration from the image defaults, the environment and a mounted file.
//!
//! Variables are named as in the Apache and Bitnami images: `KAFKA_` or `KAFKA_CFG_`, then the key in upper
//! case with `_` for `.`. Setting one keeps the other defaults, and an empty variable counts as unset. This
//! module only derives missing settings, such as listeners from advertised listeners. The node reads the
//! variables itself.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use minikafka_command::bare_address;
use minikafka_model::properties;

use crate::args::CONTAINER_HTTP;

/// The default cluster id, which is the same as in Apache's image.
const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
/// The data volume, writable by any user.
const DATA: &str = "/var/lib/kafka/data";
const KAFKA_PORT: &str = "9092";
const CONTROLLER_PORT: &str = "9093";
const ADVERTISED: &str = "advertised.listeners";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const VOTERS: &str = "controller.quorum.voters";
const SERVERS: &str = "controller.quorum.bootstrap.servers";
/// Matches a listener without a host, such as `PLAINTEXT://:9092`.
const NO_HOST: &str = "://:";
/// Variables that set the cluster id, in order of precedence.
const CLUSTER_NAMES: [&str; 3] = ["CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID"];
/// Variables that configure the JVM or another image and are ignored.
const IGNORED_VARIABLES: [&str; 18] = [
    "KAFKA_HEAP_OPTS",
    "KAFKA_OPTS",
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
    "KAFKA_ZOOKEEPER_CONNECT",
    "KAFKA_URL",
];

/// The role of the container's node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Broker,
    Controller,
    /// Both in one process.
    Node,
}

impl Role {
    /// Returns the subcommand that runs this role.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Role::Broker => "broker",
            Role::Controller => "controller",
            Role::Node => "node",
        }
    }

    pub(crate) const fn is_broker(self) -> bool {
        matches!(self, Role::Broker | Role::Node)
    }

    pub(crate) const fn is_controller(self) -> bool {
        matches!(self, Role::Controller | Role::Node)
    }
}

/// How to run the node of this container.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    pub(crate) role: Role,
    /// The generated `.properties` text. The environment overrides it.
    pub(crate) properties: String,
    /// Variables that were handled here and must be removed from the node's environment.
    pub(crate) consumed_variables: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

/// Fills in missing settings. `file` is the mounted configuration and `host` the container's host name.
///
/// Fails if `process.roles` is invalid.
pub(crate) fn complete(
    env: &BTreeMap<String, String>,
    file: Option<&str>,
    host: &str,
) -> Result<Settings, String> {
    let sources = Sources { env, file: keys_of(file.unwrap_or_default()) };
    let mut lines: Vec<(&str, String)> = Vec::new();
    let roles = sources.or("process.roles", "broker,controller", &mut lines);
    let role = role(&roles)?;
    let id = match (sources.key("node.id"), sources.key("broker.id")) {
        (Some(id), _) => id,
        (None, broker) => {
            let id = broker.unwrap_or_else(|| "1".to_owned());
            lines.push(("node.id", id.clone()));
            id
        }
    };
    let cluster = CLUSTER_NAMES.iter().find_map(|name| sources.variable(name));
    if sources.key("minikafka.cluster.id").is_none() || cluster.is_some() {
        lines.push(("minikafka.cluster.id", cluster.unwrap_or_else(|| CLUSTER_ID.to_owned())));
    }
    let controllers = sources.or("controller.listener.names", "CONTROLLER", &mut lines);
    let listeners = listeners(&sources, role, &controllers, host, &mut lines);
    let mut warnings = Vec::new();
    if let Some(address) = only_controller(&sources, role, &controllers, &listeners) {
        let at = address.rsplit_once(':').map_or("", |(at, _)| at);
        if !["localhost", "127.0.0.1", "[::1]", host].contains(&at) {
            warnings.push(format!(
                "{SERVERS} names one controller, {address}: assuming that it is this node, in a quorum of \
                 one; if there are more controllers, {VOTERS} (KAFKA_CONTROLLER_QUORUM_VOTERS) has to name \
                 them all"
            ));
        }
        lines.push((VOTERS, format!("{id}@{address}")));
    }
    if sources.key("log.dir").is_none() {
        sources.or("log.dirs", DATA, &mut lines);
    }
    sources.or("minikafka.http.listen", CONTAINER_HTTP, &mut lines);
    // The mounted file comes first, so that errors cite its line numbers and derived values override it.
    let mut properties = file.map_or_else(String::new, |file| format!("{file}\n"));
    properties.push_str("# The image's defaults, completed from the environment.\n");
    for (key, value) in &lines {
        writeln!(properties, "{key}={}", value.replace('\\', "\\\\"))
            .expect("writing to a String cannot fail");
    }
    let unused: Vec<String> = IGNORED_VARIABLES
        .iter()
        .filter(|name| sources.variable(name).is_some())
        .map(|n| (*n).to_owned())
        .collect();
    if !unused.is_empty() {
        warnings.push(format!(
            "{} configure the JVM or another image and have no effect here",
            unused.join(", ")
        ));
    }
    let empty = env.iter().filter(|(name, value)| name.starts_with("KAFKA_") && value.trim().is_empty());
    let mut consumed_variables: BTreeSet<String> = empty.map(|(name, _)| name.clone()).collect();
    consumed_variables.extend(unused);
    consumed_variables.extend(CLUSTER_NAMES.iter().map(|name| (*name).to_owned()));
    consumed_variables.extend(["KAFKA_BROKER_ID", "KAFKA_CFG_BROKER_ID"].map(str::to_owned));
    for (key, _) in lines.iter().filter(|(key, _)| [ADVERTISED, PROTOCOL_MAP, "listeners"].contains(key)) {
        // The variable would override the value derived above.
        consumed_variables.extend(variables(key));
    }
    Ok(Settings { role, properties, consumed_variables: consumed_variables.into_iter().collect(), warnings })
}

/// Derives the listeners, advertised listeners, protocol map and inter-broker listener. Returns the
/// listeners.
fn listeners(
    sources: &Sources<'_>,
    role: Role,
    controllers: &str,
    host: &str,
    lines: &mut Vec<(&str, String)>,
) -> String {
    let advertised = sources.key(ADVERTISED);
    let mut listeners = sources.key("listeners").unwrap_or_else(|| {
        let mut listeners: Vec<String> = Vec::new();
        match &advertised {
            Some(advertised) => {
                listeners.extend(split(advertised).map(|(name, _, port)| format!("{name}://:{port}")));
            }
            None if role.is_broker() => listeners.push(format!("PLAINTEXT://:{KAFKA_PORT}")),
            None => {}
        }
        if role.is_controller()
            && !advertised.as_deref().is_some_and(|a| split(a).any(|(n, _, _)| is_one_of(controllers, n)))
        {
            let name = controllers.split(',').next().unwrap_or(controllers).trim();
            listeners.push(format!("{name}://:{CONTROLLER_PORT}"));
        }
        let listeners = listeners.join(",");
        lines.push(("listeners", listeners.clone()));
        listeners
    });
    // A configuration for ZooKeeper mode, which Testcontainers uses by default, has no controller listener.
    if sources.key("process.roles").is_none()
        && !split(&listeners).any(|(name, _, _)| is_one_of(controllers, name))
    {
        let name = controllers.split(',').next().unwrap_or(controllers).trim();
        let mut port = 9093;
        while split(&listeners).any(|(_, _, used)| used == port.to_string()) {
            port += 1;
        }
        listeners = format!("{listeners},{name}://localhost:{port}");
        lines.push(("listeners", listeners.clone()));
        if let Some(map) = sources.key(PROTOCOL_MAP).filter(|map| !map.contains(&format!("{name}:"))) {
            lines.push((PROTOCOL_MAP, format!("{map},{name}:PLAINTEXT")));
        }
    }
    let of_broker: Vec<(&str, &str, &str)> =
        split(&listeners).filter(|(name, _, _)| !is_one_of(controllers, name)).collect();
    if role.is_broker() {
        // Kafka advertises the host name for a listener without a host. An unconfigured single node
        // advertises localhost instead, because its clients connect through a published port.
        let host = if advertised.is_none() && sources.key("listeners").is_none() && sources.is_alone(role) {
            "localhost"
        } else {
            host
        };
        let addresses = advertised.unwrap_or_else(|| {
            let all: Vec<String> =
                of_broker.iter().map(|(name, host, port)| format!("{name}://{host}:{port}")).collect();
            all.join(",")
        });
        if addresses.contains(NO_HOST) {
            lines.push((ADVERTISED, addresses.replace(NO_HOST, &format!("://{host}:"))));
        }
    }
    if sources.key(PROTOCOL_MAP).is_none() {
        let names: BTreeSet<&str> =
            split(&listeners).map(|(name, _, _)| name).chain(controllers.split(',').map(str::trim)).collect();
        let protocol = |name: &str| {
            let mut secure = ["SSL", "SASL_PLAINTEXT", "SASL_SSL"].into_iter();
            secure.find(|protocol| protocol.eq_ignore_ascii_case(name)).unwrap_or("PLAINTEXT")
        };
        let map: Vec<String> = names.into_iter().map(|name| format!("{name}:{}", protocol(name))).collect();
        lines.push((PROTOCOL_MAP, map.join(",")));
    }
    let chosen =
        sources.key("inter.broker.listener.name").or_else(|| sources.key("security.inter.broker.protocol"));
    if let (true, None, Some((first, _, _))) = (role.is_broker(), chosen, of_broker.first()) {
        let name =
            if of_broker.iter().any(|(name, _, _)| *name == "PLAINTEXT") { "PLAINTEXT" } else { first };
        lines.push(("inter.broker.listener.name", name.to_owned()));
    }
    listeners
}

/// Returns this node's address if it is the only controller and no voters are configured. Since Kafka 4, a
/// configuration may name only a bootstrap server (KIP-853).
fn only_controller(sources: &Sources<'_>, role: Role, controllers: &str, listeners: &str) -> Option<String> {
    if sources.key(VOTERS).is_some() || !role.is_controller() {
        return None;
    }
    match sources.key(SERVERS) {
        Some(servers) => (!servers.contains(',')).then(|| bare_address(&servers).to_owned()),
        None if role == Role::Node => {
            let own = split(listeners).find(|(name, _, _)| is_one_of(controllers, name));
            Some(format!("localhost:{}", own.map_or(CONTROLLER_PORT, |(_, _, port)| port)))
        }
        None => None,
    }
}

fn role(roles: &str) -> Result<Role, String> {
    let mut roles: Vec<&str> = roles.split(',').map(str::trim).filter(|role| !role.is_empty()).collect();
    roles.sort_unstable();
    match roles.as_slice() {
        ["broker"] => Ok(Role::Broker),
        ["controller"] => Ok(Role::Controller),
        ["broker", "controller"] => Ok(Role::Node),
        _ => Err(format!(
            "process.roles (KAFKA_PROCESS_ROLES) is {roles:?}; expected broker, controller, or \
             broker,controller"
        )),
    }
}

/// `NAME://host:port` entries as (name, host, port).
fn split(listeners: &str) -> impl Iterator<Item = (&str, &str, &str)> {
    listeners.split(',').filter_map(|entry| {
        let (name, address) = entry.trim().split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        Some((name, host, port))
    })
}

/// Whether a listener is in `controller.listener.names`, ignoring case.
fn is_one_of(controllers: &str, name: &str) -> bool {
    controllers.split(',').any(|controller| controller.trim().eq_ignore_ascii_case(name))
}

/// The keys of a `.properties` text that have a value.
fn keys_of(text: &str) -> BTreeMap<String, String> {
    let all = properties::parse(text).into_iter().map(|(_, key, value)| (key, value));
    all.filter(|(_, value)| !value.trim().is_empty()).collect()
}

/// Returns the variables that set a key, in order of precedence.
fn variables(key: &str) -> [String; 2] {
    let name = key.to_uppercase().replace('-', "___").replace('_', "__").replace('.', "_");
    [format!("KAFKA_{name}"), format!("KAFKA_CFG_{name}")]
}

struct Sources<'a> {
    env: &'a BTreeMap<String, String>,
    file: BTreeMap<String, String>,
}

impl Sources<'_> {
    /// Returns a variable unless it is unset or empty.
    fn variable(&self, name: &str) -> Option<String> {
        self.env.get(name).map(|value| value.trim()).filter(|value| !value.is_empty()).map(str::to_owned)
    }

    /// The value of a key, from the environment or the file.
    fn key(&self, key: &str) -> Option<String> {
        variables(key).iter().find_map(|name| self.variable(name)).or_else(|| self.file.get(key).cloned())
    }

    /// Whether this is a combined node whose configuration mentions no other node.
    fn is_alone(&self, role: Role) -> bool {
        let controllers = self.key(VOTERS).or_else(|| self.key(SERVERS));
        role == Role::Node && !controllers.is_some_and(|controllers| controllers.contains(','))
    }

    /// Returns a key's value. If it is unset, appends the default to `lines` and returns that.
    fn or<'k>(&self, key: &'k str, default: &str, lines: &mut Vec<(&'k str, String)>) -> String {
        self.key(key).unwrap_or_else(|| {
            lines.push((key, default.to_owned()));
            default.to_owned()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed(env: &[(&str, &str)], file: Option<&str>) -> Settings {
        let env = env.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        complete(&env, file, "box").expect("complete")
    }

    /// Returns the effective value, which is the last one.
    fn line<'a>(settings: &'a Settings, key: &str) -> Option<&'a str> {
        settings.properties.lines().rev().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
    }

    #[test]
    fn the_default_is_one_combined_node() {
        let settings = completed(&[], None);
        assert_eq!(settings.role, Role::Node);
        assert_eq!(line(&settings, "listeners"), Some("PLAINTEXT://:9092,CONTROLLER://:9093"));
        assert_eq!(line(&settings, "advertised.listeners"), Some("PLAINTEXT://localhost:9092"));
        assert_eq!(line(&settings, "controller.quorum.voters"), Some("1@localhost:9093"));
        assert_eq!(line(&settings, "minikafka.cluster.id"), Some(CLUSTER_ID));
        assert_eq!(line(&settings, "log.dirs"), Some(DATA));
        assert!(settings.warnings.is_empty());
    }

    #[test]
    fn only_missing_settings_are_derived() {
        let settings = completed(
            &[
                ("KAFKA_PROCESS_ROLES", "broker"),
                ("KAFKA_BROKER_ID", "3"),
                ("KAFKA_ADVERTISED_LISTENERS", "INSIDE://kafka3:19092,HOST://127.0.0.1:9096"),
                ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", "101@controller1:9093"),
                ("CLUSTER_ID", "c"),
                ("KAFKA_HEAP_OPTS", "-Xmx1g"),
                ("KAFKA_RACK", " "),
            ],
            None,
        );
        assert_eq!(settings.role, Role::Broker);
        assert_eq!(line(&settings, "node.id"), Some("3"));
        assert_eq!(line(&settings, "listeners"), Some("INSIDE://:19092,HOST://:9096"));
        assert_eq!(line(&settings, "inter.broker.listener.name"), Some("INSIDE"));
        assert_eq!(
            line(&settings, "listener.security.protocol.map"),
            Some("CONTROLLER:PLAINTEXT,HOST:PLAINTEXT,INSIDE:PLAINTEXT")
        );
        assert_eq!(line(&settings, "minikafka.cluster.id"), Some("c"));
        for key in ["process.roles", "advertised.listeners", "controller.quorum.voters"] {
            assert_eq!(line(&settings, key), None, "{key}");
        }
        assert_eq!(settings.warnings.len(), 1);
        assert!(settings.warnings[0].starts_with("KAFKA_HEAP_OPTS "), "{:?}", settings.warnings);
        for name in ["KAFKA_HEAP_OPTS", "KAFKA_BROKER_ID", "KAFKA_RACK", "CLUSTER_ID"] {
            assert!(settings.consumed_variables.contains(&name.to_owned()), "{name}");
        }
    }

    #[test]
    fn a_mounted_file_overrides_only_the_defaults() {
        let file = "process.roles=controller\nnode.id = 101\nlisteners=C://:1\ncontroller.listener.names=C\n";
        let settings = completed(&[("KAFKA_NODE_ID", "102")], Some(file));
        assert_eq!(settings.role, Role::Controller);
        assert!(settings.properties.starts_with(file), "its lines keep their numbers");
        assert_eq!(settings.properties.matches("node.id").count(), 1);
        assert_eq!(line(&settings, "listener.security.protocol.map"), Some("C:PLAINTEXT"));
        assert_eq!(line(&settings, "advertised.listeners"), None);
    }

    #[test]
    fn a_controller_advertises_nothing_and_listens_on_its_own_name() {
        let env = [("KAFKA_PROCESS_ROLES", "controller"), ("KAFKA_CONTROLLER_LISTENER_NAMES", "QUORUM")];
        let settings = completed(&env, None);
        assert_eq!(line(&settings, "listeners"), Some("QUORUM://:9093"));
        assert_eq!(line(&settings, "advertised.listeners"), None);
        assert_eq!(line(&settings, "inter.broker.listener.name"), None);
        assert_eq!(line(&settings, "controller.quorum.voters"), None);
    }

    #[test]
    fn a_listener_without_a_host_is_advertised_by_the_name_of_the_container() {
        const BOTH: &str = "PLAINTEXT://:9092,CONTROLLER://:9093";
        const THREE: &str = "1@a:9093,2@b:9093,3@c:9093";
        for (env, file, wanted) in [
            // Bitnami's compose files.
            (
                vec![("KAFKA_CFG_LISTENERS", BOTH), ("KAFKA_CFG_ADVERTISED_LISTENERS", "PLAINTEXT://:9092")],
                None,
                Some("PLAINTEXT://box:9092"),
            ),
            (vec![("KAFKA_LISTENERS", BOTH)], None, Some("PLAINTEXT://box:9092")),
            (vec![], Some("listeners=PLAINTEXT://:9092,controller://:9093"), Some("PLAINTEXT://box:9092")),
            (vec![], Some("advertised.listeners=A\\://:1,B://h:2"), Some("A://box:1,B://h:2")),
            (vec![("KAFKA_LISTENERS", "PLAINTEXT://10.0.0.1:9092,CONTROLLER://:9093")], None, None),
            // A node of a larger cluster, with no listeners configured.
            (vec![("KAFKA_CONTROLLER_QUORUM_VOTERS", THREE)], None, Some("PLAINTEXT://box:9092")),
            (vec![("KAFKA_PROCESS_ROLES", "broker")], None, Some("PLAINTEXT://box:9092")),
        ] {
            let settings = completed(&env, file);
            let found = settings.properties.lines().skip_while(|line| !line.starts_with('#'));
            let found = found.filter_map(|line| line.strip_prefix("advertised.listeners=")).next();
            assert_eq!(found, wanted, "{env:?} {file:?}");
            for name in ["KAFKA_ADVERTISED_LISTENERS", "KAFKA_CFG_ADVERTISED_LISTENERS"] {
                let stays_out = settings.consumed_variables.contains(&name.to_owned());
                assert_eq!(stays_out, wanted.is_some(), "{name} is stronger than the file: {env:?}");
            }
        }
    }

    #[test]
    fn the_only_bootstrap_server_is_the_only_controller() {
        // Kafka 4's config/server.properties.
        let stock = "process.roles=broker,controller\nnode.id=1\n\
            controller.quorum.bootstrap.servers=localhost:9093\n\
            listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ninter.broker.listener.name=PLAINTEXT\n\
            advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
            controller.listener.names=CONTROLLER\n\
            listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,\
            SASL_PLAINTEXT:SASL_PLAINTEXT\n";
        let settings = completed(&[], Some(stock));
        assert_eq!(line(&settings, VOTERS), Some("1@localhost:9093"));
        assert!(settings.warnings.is_empty());
        const NAME: &str = "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS";
        for (roles, servers, wanted, warnings) in [
            ("broker,controller", "box:9093", Some("7@box:9093"), 0),
            // The name could be this container's service or another node.
            ("controller", "kafka:9093", Some("7@kafka:9093"), 1),
            ("controller", "a:9093,b:9093", None, 0),
            ("broker", "a:9093", None, 0),
        ] {
            let env = [("KAFKA_PROCESS_ROLES", roles), ("KAFKA_NODE_ID", "7"), (NAME, servers)];
            let settings = completed(&env, None);
            assert_eq!(line(&settings, VOTERS), wanted, "{servers}");
            assert_eq!(settings.warnings.len(), warnings, "{:?}", settings.warnings);
        }
    }

    #[test]
    fn unknown_roles_are_rejected() {
        let env = BTreeMap::from([("KAFKA_PROCESS_ROLES".to_owned(), "zookeeper".to_owned())]);
        let refusal = complete(&env, None, "box").expect_err("no role");
        assert!(refusal.contains("zookeeper") && refusal.contains("KAFKA_PROCESS_ROLES"), "{refusal}");
    }

    #[test]
    fn a_configuration_for_zookeeper_gets_a_controller_listener() {
        let env = [
            ("KAFKA_ZOOKEEPER_CONNECT", "localhost:2181"),
            ("KAFKA_LISTENERS", "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092"),
            ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT"),
        ];
        let settings = completed(&env, None);
        let keys = keys_of(&settings.properties);
        assert_eq!(keys["listeners"], format!("{},CONTROLLER://localhost:9094", env[1].1));
        assert_eq!(keys[PROTOCOL_MAP], format!("{},CONTROLLER:PLAINTEXT", env[2].1));
        assert_eq!(keys[VOTERS], "1@localhost:9094");
        assert!(env.iter().all(|(name, _)| settings.consumed_variables.iter().any(|it| it == name)));
    }
}
