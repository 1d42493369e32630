//! Derives the listeners that a container's configuration leaves out.
//!
//! Compose files that were written for other Kafka images often set only `advertised.listeners`, or no
//! listener at all. [`complete`] fills in `listeners`, the controller listener, the protocol map and the
//! inter-broker listener. For a single node, other functions here may add a loopback listener and move
//! internal traffic to it.

use minikafka_model::config::SecurityProtocol;

use super::bitnami;
use super::role::Role;
use super::sources::{ADVERTISED, INTER_BROKER, PROTOCOL_MAP, SERVERS, Sources, VOTERS, split_listeners};

const LISTENERS: &str = "listeners";
const KAFKA_PORT: &str = "9092";
const CONTROLLER_PORT: u16 = 9093;
/// Matches a listener without a host, such as `PLAINTEXT://:9092`.
const NO_HOST: &str = "://:";
/// The name of the inter-broker listener that is added when none of the user's listeners is suitable.
pub(super) const PRIVATE_LISTENER: &str = "MINIKAFKA";

/// Whether this is a combined node whose configuration mentions no other node.
fn is_single_node(sources: &Sources, role: Role) -> bool {
    let controllers = sources.key(VOTERS).or_else(|| sources.key(SERVERS));
    role == Role::Node
        && controllers.unwrap_or_default().split(',').filter(|it| !it.trim().is_empty()).count() <= 1
}

fn inter_broker_listener(sources: &Sources) -> Option<String> {
    sources.key(INTER_BROKER).or_else(|| sources.key("security.inter.broker.protocol"))
}

pub(super) fn is_loopback(host: &str) -> bool {
    ["localhost", "127.0.0.1", "[::1]"].contains(&host)
}

/// Whether this is a combined node that `controller.quorum.voters` lists alone, with a loopback address.
pub(super) fn is_only_local_voter(sources: &Sources, role: Role) -> bool {
    let voters = sources.key(VOTERS).unwrap_or_default();
    let host = voters.split_once('@').and_then(|(_, address)| address.rsplit_once(':'));
    is_single_node(sources, role) && host.is_some_and(|(host, _)| is_loopback(host))
}

/// Whether the configuration makes it impossible for a broker in another container to join.
///
/// That is the case for a combined node if the user has named no quorum, and either its controller listener
/// or all of its advertised listeners are on loopback. Several nodes on one host's network may also use
/// loopback addresses, but they name their voters, so this returns `false` for them.
pub(super) fn excludes_other_containers(sources: &Sources, role: Role) -> bool {
    let names_no_quorum = sources.is_derived(VOTERS) && sources.key(SERVERS).is_none();
    let has_private_controller = controller_listener(sources).is_some_and(|(_, host, _)| is_loopback(&host));
    let advertised = sources.key(ADVERTISED);
    let has_private_broker =
        advertised.is_some_and(|all| split_listeners(&all).all(|(_, host, _)| is_loopback(host)));
    role == Role::Node && names_no_quorum && (has_private_controller || has_private_broker)
}

/// Makes sure that a client in a single node's own container, such as the web UI, can reach the inter-broker
/// listener, by adding [`PRIVATE_LISTENER`] if necessary.
///
/// The advertised address may work only from outside. For example, Docker may publish the container's port
/// 9092 as `localhost:29092`, where nothing listens inside the container.
pub(super) fn make_reachable_from_inside(sources: &mut Sources, role: Role) {
    let Some(name) = inter_broker_listener(sources) else { return };
    let address_in = |key: &str| {
        let listeners = sources.key(key)?;
        let (_, host, port) = split_listeners(&listeners).find(|(it, ..)| it.eq_ignore_ascii_case(&name))?;
        Some((host.to_owned(), port.to_owned()))
    };
    let Some((host, port)) = address_in(ADVERTISED) else { return };
    let Some((_, bound_port)) = address_in(LISTENERS) else { return };

    let needs_listener = if is_loopback(&host) {
        port != bound_port && is_single_node(sources, role)
    } else {
        excludes_other_containers(sources, role)
    };
    if needs_listener {
        use_private_listener(sources);
    }
}

/// Whether the inter-broker listener is advertised at a loopback address. A broker in another container would
/// then connect to itself instead of this one.
pub(super) fn advertises_loopback_to_brokers(sources: &Sources) -> bool {
    let Some(advertised) = sources.key(ADVERTISED) else {
        return sources.key("advertised.host.name").is_some_and(|host| is_loopback(&host));
    };
    let inter_broker = inter_broker_listener(sources).unwrap_or_else(|| "PLAINTEXT".to_owned());
    let named = split_listeners(&advertised).find(|(name, ..)| name.eq_ignore_ascii_case(&inter_broker));
    named.or_else(|| split_listeners(&advertised).next()).is_some_and(|(_, host, _)| is_loopback(host))
}

/// Defines [`PRIVATE_LISTENER`] if the user has named it as the inter-broker listener without listing it in
/// `listeners`. It is advertised under `host`, the container's host name.
pub(super) fn add_requested_inter_broker_listener(sources: &mut Sources, host: &str) {
    let listeners = sources.key(LISTENERS).unwrap_or_default();
    let is_requested = sources.key(INTER_BROKER).is_some_and(|name| name == PRIVATE_LISTENER);
    if !is_requested || split_listeners(&listeners).any(|(name, ..)| name == PRIVATE_LISTENER) {
        return;
    }

    let advertised = sources.key(ADVERTISED).unwrap_or(listeners);
    let added = add_listener(sources, PRIVATE_LISTENER, "", None).replace(NO_HOST, &format!("://{host}:"));
    sources.set(ADVERTISED, format!("{advertised},{added}"));
}

/// Adds [`PRIVATE_LISTENER`] on localhost, and makes it the inter-broker listener.
fn use_private_listener(sources: &mut Sources) {
    let private = add_listener(sources, PRIVATE_LISTENER, "localhost", None);
    if let Some(advertised) = sources.key(ADVERTISED) {
        sources.set(ADVERTISED, format!("{advertised},{private}"));
    }
    sources.set(INTER_BROKER, PRIVATE_LISTENER);
}

/// Derives the listeners, advertised listeners, protocol map and inter-broker listener.
pub(super) fn complete(sources: &mut Sources, role: Role, id: &str, host: &str) {
    let user_set_listeners = sources.key(LISTENERS).is_some();
    let listeners = derive_listeners(sources, role);

    let controller_names = sources.get_or_set("controller.listener.names", "CONTROLLER");
    let controller_name = controller_names.split(',').next().unwrap_or_default().trim();
    let has_controller_listener = split_listeners(&listeners).any(|(name, ..)| sources.is_controller(name));
    sources.derives_controller_listener = role.is_controller() && !has_controller_listener;
    if sources.derives_controller_listener {
        add_controller_listener(sources, controller_name, id, user_set_listeners);
    }
    if sources.is_derived("controller.listener.names") {
        map_to_plaintext(sources, controller_name);
    }

    if role.is_broker() {
        derive_advertised_listeners(sources, role, host, user_set_listeners);
    }
    if sources.key(PROTOCOL_MAP).is_none() {
        derive_protocol_map(sources, &controller_names);
    }
    if role.is_broker() && inter_broker_listener(sources).is_none() {
        derive_inter_broker_listener(sources);
    }
}

/// Returns `listeners`, after deriving it if it is unset. The node then binds the ports that it advertises. A
/// broker that advertises none binds `port`, which defaults to 9092.
fn derive_listeners(sources: &mut Sources, role: Role) -> String {
    // `port` is from before Kafka 3.
    let port = sources.take_key("port").unwrap_or_else(|| KAFKA_PORT.to_owned());

    let default = match sources.key(ADVERTISED) {
        Some(advertised) => {
            split_listeners(&advertised).map(|(name, _, port)| format!("{name}://:{port}")).collect()
        }
        None if role.is_broker() => vec![format!("PLAINTEXT://:{port}")],
        None => Vec::new(),
    };
    sources.get_or_set(LISTENERS, &default.join(","))
}

/// Adds the controller listener, on the port that the list of voters gives for this node, if it gives one.
fn add_controller_listener(sources: &mut Sources, name: &str, id: &str, user_set_listeners: bool) {
    let voters = sources.key(VOTERS).unwrap_or_default();
    let own_address = voters.split(',').find_map(|voter| voter.trim().strip_prefix(id)?.strip_prefix('@'));
    let port = own_address.and_then(|address| address.rsplit(':').next()?.parse().ok());

    // A configuration that was written for ZooKeeper mode runs as a single node. No other node connects to
    // its controller, so the controller listens on loopback only.
    let is_for_zookeeper = sources.is_derived("process.roles")
        && voters.is_empty()
        && (user_set_listeners || sources.key("zookeeper.connect").is_some());
    let host = if is_for_zookeeper { "localhost" } else { "" };
    add_listener(sources, name, host, port);
}

/// Gives a host to each advertised listener that has none. By default, a broker advertises what it binds.
fn derive_advertised_listeners(sources: &mut Sources, role: Role, host: &str, user_set_listeners: bool) {
    let advertised = sources.key(ADVERTISED);
    // `advertised.port` and `advertised.host.name` are from before Kafka 3. They apply only if the newer
    // listener keys are unset.
    let legacy_port = sources.take_key("advertised.port");
    let legacy_host = sources.take_key("advertised.host.name");

    // Kafka advertises the host name for a listener without a host. An unconfigured single node
    // advertises localhost instead, because its clients connect through a published port.
    let is_bitnami_with_zookeeper = bitnami::is_used(sources) && sources.key("zookeeper.connect").is_some();
    let is_unconfigured = advertised.is_none() && !user_set_listeners && !is_bitnami_with_zookeeper;
    let host = match legacy_host.as_deref() {
        Some(legacy_host) if advertised.is_none() => legacy_host,
        _ if is_unconfigured && is_single_node(sources, role) => "localhost",
        _ => host,
    };

    let port = if user_set_listeners { None } else { legacy_port.as_deref() };
    let addresses = advertised.unwrap_or_else(|| broker_listeners(sources, port));
    if addresses.contains(NO_HOST) {
        sources.set(ADVERTISED, addresses.replace(NO_HOST, &format!("://{host}:")));
    }
}

/// Returns `listeners` without the controller listeners. If `port` is given, it replaces each one's port.
fn broker_listeners(sources: &Sources, port: Option<&str>) -> String {
    let listeners = sources.key(LISTENERS).unwrap_or_default();
    let entries: Vec<String> = split_listeners(&listeners)
        .filter(|(name, ..)| !sources.is_controller(name))
        .map(|(name, host, own_port)| format!("{name}://{host}:{}", port.unwrap_or(own_port)))
        .collect();
    entries.join(",")
}

/// Derives `listener.security.protocol.map` for this node's listeners, and for the controller listeners that
/// it only connects to.
fn derive_protocol_map(sources: &mut Sources, controller_names: &str) {
    let listeners = sources.key(LISTENERS).unwrap_or_default();
    let mut names: Vec<&str> = split_listeners(&listeners).map(|(name, ..)| name).collect();
    names.extend(controller_names.split(',').map(str::trim));
    names.sort_unstable();
    names.dedup();

    let entries: Vec<String> =
        names.iter().map(|name| format!("{name}:{}", sources.protocol(name))).collect();
    sources.set(PROTOCOL_MAP, entries.join(","));
}

/// Chooses the inter-broker listener: Kafka's default `PLAINTEXT`, else `INTERNAL` for Bitnami's image, else
/// the broker's first listener.
fn derive_inter_broker_listener(sources: &mut Sources) {
    let listeners = sources.key(LISTENERS).unwrap_or_default();
    let all_names = split_listeners(&listeners).map(|(name, ..)| name);
    let names: Vec<&str> = all_names.filter(|name| !sources.is_controller(name)).collect();
    let Some(&first) = names.first() else { return };

    let name = if names.contains(&"PLAINTEXT") {
        "PLAINTEXT"
    } else if names.contains(&"INTERNAL") && bitnami::is_used(sources) {
        "INTERNAL"
    } else {
        first
    };
    sources.set(INTER_BROKER, name);
}

/// Adds a listener, and returns it as `NAME://host:port`. It is PLAINTEXT unless the protocol map says
/// otherwise. The default port is the first from 9093 that is neither bound nor advertised.
fn add_listener(sources: &mut Sources, name: &str, host: &str, port: Option<u16>) -> String {
    let [listeners, advertised] = [LISTENERS, ADVERTISED].map(|key| sources.key(key).unwrap_or_default());
    let taken = || split_listeners(&listeners).chain(split_listeners(&advertised));
    let is_free = |port: &u16| taken().all(|(.., used)| used != port.to_string());
    let port = port.or_else(|| (CONTROLLER_PORT..).find(is_free)).unwrap_or_default();
    let listener = format!("{name}://{host}:{port}");
    sources.set(LISTENERS, format!("{listeners},{listener}").trim_start_matches(','));
    map_to_plaintext(sources, name);
    listener
}

/// Adds `NAME:PLAINTEXT` to the protocol map, if there is a map and it lacks this listener.
fn map_to_plaintext(sources: &mut Sources, name: &str) {
    let Some(map) = sources.key(PROTOCOL_MAP) else { return };
    let mut names = map.split(',').filter_map(|entry| entry.split(':').next());
    if !names.any(|it| it.trim().eq_ignore_ascii_case(name)) {
        sources.set(PROTOCOL_MAP, format!("{map},{name}:PLAINTEXT"));
    }
}

/// This node's controller listener as (name, host, port).
pub(super) fn controller_listener(sources: &Sources) -> Option<(String, String, String)> {
    let listeners = sources.key(LISTENERS)?;
    let (name, host, port) = split_listeners(&listeners).find(|(name, ..)| sources.is_controller(name))?;
    Some((name.to_owned(), host.to_owned(), port.to_owned()))
}

/// Whether the user means to restrict access: there is an authorizer and a secured listener, and anonymous
/// clients are not super users.
fn restricts_access(sources: &Sources) -> bool {
    sources.key("authorizer.class.name").is_some()
        && !sources.key("super.users").is_some_and(|users| users.contains("User:ANONYMOUS"))
        && !sources.listeners_with(|it| it != SecurityProtocol::Plaintext).is_empty()
}

/// Protects the internal gRPC connections of a single node, which Kafka's security settings do not cover.
///
/// On a PLAINTEXT listener those connections bypass the authorizer. So if the user restricts access, a
/// PLAINTEXT controller listener is moved to loopback, and a PLAINTEXT inter-broker listener is replaced by
/// one on loopback.
///
/// Without an authorizer, a broker that joins still gets around the logins. So on any secured node a derived
/// controller listener is moved too. The user lists it to let brokers join.
pub(super) fn isolate_single_node(sources: &mut Sources, role: Role, id: &str) {
    let Some((controller, host, port)) = controller_listener(sources) else { return };
    if !is_single_node(sources, role) {
        return;
    }
    let protocol = sources.protocol(&controller);

    // A derived trust store comes from the image's certificate files, which are meant for clients. Clear it
    // for the controller listener: without a trust store, the node uses a certificate of its own.
    if protocol == SecurityProtocol::SaslPlaintext && sources.is_derived("ssl.truststore.location") {
        sources
            .set(&format!("listener.name.{}.ssl.truststore.location", controller.to_ascii_lowercase()), "");
    }

    let listeners = sources.key(LISTENERS).unwrap_or_default();
    let inter_broker = inter_broker_listener(sources).unwrap_or_default();
    let has_open_controller = protocol == SecurityProtocol::Plaintext && !is_loopback(&host);
    let has_open_broker = sources.protocol(&inter_broker) == SecurityProtocol::Plaintext
        && split_listeners(&listeners)
            .any(|(name, host, _)| name.eq_ignore_ascii_case(&inter_broker) && !is_loopback(host));
    let is_restricted = restricts_access(sources);
    let is_voter = sources.key(VOTERS).is_some_and(|voters| voters.trim().starts_with(&format!("{id}@")));
    let hides_derived = sources.derives_controller_listener && sources.is_secured() && is_voter;
    let moves_controller = has_open_controller && (is_restricted || hides_derived);
    let moves_broker = has_open_broker && is_restricted;

    if moves_controller {
        let moved = listeners
            .replace(&format!("{controller}://{host}:{port}"), &format!("{controller}://localhost:{port}"));
        sources.set(LISTENERS, moved);
        sources.set(VOTERS, format!("{id}@localhost:{port}"));
    }
    if moves_broker {
        use_private_listener(sources);
    }
    if !is_restricted || !(moves_controller || moves_broker) {
        return;
    }
    sources.warnings.push(
        "no other node can join: connections between nodes stay on loopback, because on a PLAINTEXT listener they \
         would bypass the authorizer. For a larger cluster, use SSL for the controller and inter-broker listeners"
            .to_owned(),
    );
}
