//! Derives the listeners that a container's configuration leaves out.

use minikafka_model::config::SecurityProtocol;

use super::bitnami;
use super::role::Role;
use super::sources::{ADVERTISED, INTER_BROKER, PROTOCOL_MAP, SERVERS, Sources, VOTERS, split};

const LISTENERS: &str = "listeners";
const KAFKA_PORT: &str = "9092";
const CONTROLLER_PORT: u16 = 9093;
/// Matches a listener without a host, such as `PLAINTEXT://:9092`.
const NO_HOST: &str = "://:";
/// The listener that a node gets for the connections between nodes, where the user's do not serve for that.
pub(super) const PRIVATE_LISTENER: &str = "MINIKAFKA";

/// Whether this is a combined node whose configuration mentions no other node.
fn is_alone(sources: &Sources, role: Role) -> bool {
    let controllers = sources.key(VOTERS).or_else(|| sources.key(SERVERS));
    role == Role::Node && !controllers.is_some_and(|controllers| controllers.contains(','))
}

fn inter_broker_listener(sources: &Sources) -> Option<String> {
    sources.key(INTER_BROKER).or_else(|| sources.key("security.inter.broker.protocol"))
}

pub(super) fn is_loopback(host: &str) -> bool {
    ["localhost", "127.0.0.1", "[::1]"].contains(&host)
}

/// Whether this combined node is the only voter, and knows itself by a loopback address.
pub(super) fn is_only_local_voter(sources: &Sources, role: Role) -> bool {
    let voters = sources.key(VOTERS).unwrap_or_default();
    let host = voters.split_once('@').and_then(|(_, address)| address.rsplit_once(':'));
    is_alone(sources, role) && host.is_some_and(|(host, _)| is_loopback(host))
}

/// Whether no other broker can join: the user has named no quorum, and either the controller or the broker is out of
/// another container's reach. Nodes that share a host's loopback are told apart by their configured voters.
pub(super) fn is_closed(sources: &Sources, role: Role) -> bool {
    let names_no_quorum = sources.is_derived(VOTERS) && sources.key(SERVERS).is_none();
    let has_private_controller = controller_listener(sources).is_some_and(|(_, host, _)| is_loopback(&host));
    let advertised = sources.key(ADVERTISED);
    let has_private_broker = advertised.is_some_and(|all| split(&all).all(|(_, host, _)| is_loopback(host)));
    role == Role::Node && names_no_quorum && (has_private_controller || has_private_broker)
}

/// Gives a single node an inter-broker listener that a client in its own container can reach. The advertised address
/// may be that of a published port, such as `localhost:29092` for 9092.
pub(super) fn make_reachable_from_inside(sources: &mut Sources, role: Role) {
    let Some(name) = inter_broker_listener(sources) else { return };
    let address_in = |key: &str| {
        let listeners = sources.key(key)?;
        let (_, host, port) = split(&listeners).find(|(it, ..)| it.eq_ignore_ascii_case(&name))?;
        Some((host.to_owned(), port.to_owned()))
    };
    let Some(((host, port), (_, bound_port))) = address_in(ADVERTISED).zip(address_in(LISTENERS)) else {
        return;
    };

    let needs_listener = if is_loopback(&host) {
        port != bound_port && is_alone(sources, role)
    } else {
        is_closed(sources, role)
    };
    if needs_listener {
        use_private_listener(sources);
    }
}

/// Whether other brokers would look for this one on their own loopback.
pub(super) fn advertises_loopback_to_brokers(sources: &Sources) -> bool {
    let Some(advertised) = sources.key(ADVERTISED) else {
        return sources.key("advertised.host.name").is_some_and(|host| is_loopback(&host));
    };
    let inter_broker = inter_broker_listener(sources).unwrap_or_else(|| "PLAINTEXT".to_owned());
    let named = split(&advertised).find(|(name, ..)| name.eq_ignore_ascii_case(&inter_broker));
    named.or_else(|| split(&advertised).next()).is_some_and(|(_, host, _)| is_loopback(host))
}

/// Adds the inter-broker listener under the container's host name, if the user has chosen ours and not defined it.
pub(super) fn add_requested_inter_broker_listener(sources: &mut Sources, host: &str) {
    let listeners = sources.key(LISTENERS).unwrap_or_default();
    let is_requested = sources.key(INTER_BROKER).is_some_and(|name| name == PRIVATE_LISTENER);
    if !is_requested || split(&listeners).any(|(name, ..)| name == PRIVATE_LISTENER) {
        return;
    }

    let advertised = sources.key(ADVERTISED).unwrap_or(listeners);
    let added = add_listener(sources, PRIVATE_LISTENER, "", None).replace(NO_HOST, &format!("://{host}:"));
    sources.set(ADVERTISED, format!("{advertised},{added}"));
}

fn use_private_listener(sources: &mut Sources) {
    let private = add_listener(sources, PRIVATE_LISTENER, "localhost", None);
    if let Some(advertised) = sources.key(ADVERTISED) {
        sources.set(ADVERTISED, format!("{advertised},{private}"));
    }
    sources.set(INTER_BROKER, PRIVATE_LISTENER);
}

/// Derives the listeners, advertised listeners, protocol map and inter-broker listener.
pub(super) fn complete(sources: &mut Sources, role: Role, id: &str, host: &str) {
    let (advertised, given) = (sources.key(ADVERTISED), sources.key(LISTENERS));
    let from_advertised =
        advertised.iter().flat_map(|it| split(it)).map(|(name, _, port)| format!("{name}://:{port}"));
    // `port`, `advertised.port` and `advertised.host.name` are from before Kafka 3.
    let port = sources.take_key("port").unwrap_or_else(|| KAFKA_PORT.to_string());
    let default = (advertised.is_none() && role.is_broker()).then(|| format!("PLAINTEXT://:{port}"));
    let listeners = sources.or(LISTENERS, &from_advertised.chain(default).collect::<Vec<_>>().join(","));
    let controllers = sources.or("controller.listener.names", "CONTROLLER");
    let controller = controllers.split(',').next().unwrap_or_default().trim();
    if role.is_controller() && !split(&listeners).any(|(name, ..)| sources.is_controller(name)) {
        let voters = sources.key(VOTERS).unwrap_or_default();
        let own = voters.split(',').find_map(|voter| voter.trim().strip_prefix(id)?.strip_prefix('@'));
        let port = own.and_then(|address| address.rsplit(':').next()?.parse().ok());
        // A configuration for ZooKeeper mode has no other node that would connect.
        let is_private = sources.is_derived("process.roles")
            && voters.is_empty()
            && (given.is_some() || sources.key("zookeeper.connect").is_some());
        add_listener(sources, controller, if is_private { "localhost" } else { "" }, port);
    }
    if sources.is_derived("controller.listener.names") {
        map_to_plaintext(sources, controller);
    }
    let listeners = sources.key(LISTENERS).unwrap_or_default();
    let of_broker: Vec<(&str, &str, &str)> =
        split(&listeners).filter(|(name, ..)| !sources.is_controller(name)).collect();
    if role.is_broker() {
        // Kafka advertises the host name for a listener without a host. An unconfigured single node
        // advertises localhost instead, because its clients connect through a published port.
        let is_on_network = bitnami::is_used(sources) && sources.key("zookeeper.connect").is_some();
        let is_unconfigured = advertised.is_none() && given.is_none() && !is_on_network;
        let advertised_port = sources.take_key("advertised.port").filter(|_| given.is_none());
        let host = if is_unconfigured && is_alone(sources, role) { "localhost" } else { host };
        let host = sources
            .take_key("advertised.host.name")
            .filter(|_| advertised.is_none())
            .unwrap_or(host.to_owned());
        let addresses = advertised.unwrap_or_else(|| {
            let all = of_broker.iter().map(|(name, host, port)| {
                format!("{name}://{host}:{}", advertised_port.as_deref().unwrap_or(port))
            });
            all.collect::<Vec<_>>().join(",")
        });
        if addresses.contains(NO_HOST) {
            sources.set(ADVERTISED, addresses.replace(NO_HOST, &format!("://{host}:")));
        }
    }
    if sources.key(PROTOCOL_MAP).is_none() {
        let mut names: Vec<&str> =
            split(&listeners).map(|(name, ..)| name).chain(controllers.split(',').map(str::trim)).collect();
        names.sort_unstable();
        names.dedup();
        let map: Vec<String> =
            names.iter().map(|name| format!("{name}:{}", sources.protocol(name))).collect();
        sources.set(PROTOCOL_MAP, map.join(","));
    }
    let chosen = inter_broker_listener(sources);
    if let (true, None, Some((first, ..))) = (role.is_broker(), chosen, of_broker.first()) {
        let usual = ["PLAINTEXT", "INTERNAL"].into_iter().take(1 + usize::from(bitnami::is_used(sources)));
        let name = usual.into_iter().find(|usual| of_broker.iter().any(|(name, ..)| name == usual));
        sources.set(INTER_BROKER, name.unwrap_or(first));
    }
}

/// Adds a PLAINTEXT listener, by default on the first port from 9093 that is neither bound nor advertised.
fn add_listener(sources: &mut Sources, name: &str, host: &str, port: Option<u16>) -> String {
    let [listeners, advertised] = [LISTENERS, ADVERTISED].map(|key| sources.key(key).unwrap_or_default());
    let is_free =
        |port: &u16| split(&listeners).chain(split(&advertised)).all(|(.., used)| used != port.to_string());
    let port = port.or_else(|| (CONTROLLER_PORT..).find(is_free)).unwrap_or_default();
    let listener = format!("{name}://{host}:{port}");
    sources.set(LISTENERS, format!("{listeners},{listener}").trim_start_matches(','));
    map_to_plaintext(sources, name);
    listener
}

/// Adds a listener to the user's protocol map, unless it is there.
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
    let (name, host, port) = split(&listeners).find(|(name, ..)| sources.is_controller(name))?;
    Some((name.to_owned(), host.to_owned(), port.to_owned()))
}

/// Keeps the gRPC of a single node to itself where Kafka's settings do not secure it.
pub(super) fn isolate_single_node(sources: &mut Sources, role: Role, id: &str) {
    let Some((controller, host, port)) = controller_listener(sources).filter(|_| is_alone(sources, role))
    else {
        return;
    };
    let protocol = sources.protocol(&controller);
    // Without a trust store the node uses a certificate of its own. The image's stores are meant for clients.
    if protocol == SecurityProtocol::SaslPlaintext && sources.is_derived("ssl.truststore.location") {
        sources
            .set(&format!("listener.name.{}.ssl.truststore.location", controller.to_ascii_lowercase()), "");
    }
    let needs_protection = sources.key("authorizer.class.name").is_some()
        && !sources.key("super.users").is_some_and(|users| users.contains("User:ANONYMOUS"))
        && !sources.listeners_with(|it| it != SecurityProtocol::Plaintext).is_empty();
    let listeners = sources.key(LISTENERS).unwrap_or_default();
    let inter_broker = inter_broker_listener(sources).unwrap_or_default();
    let moves_controller = protocol == SecurityProtocol::Plaintext && !is_loopback(&host);
    let moves_broker = sources.protocol(&inter_broker) == SecurityProtocol::Plaintext
        && split(&listeners)
            .any(|(name, host, _)| name.eq_ignore_ascii_case(&inter_broker) && !is_loopback(host));
    if !needs_protection || !(moves_controller || moves_broker) {
        return;
    }
    if moves_controller {
        let moved = listeners
            .replace(&format!("{controller}://{host}:{port}"), &format!("{controller}://localhost:{port}"));
        sources.set(LISTENERS, moved);
        sources.set(VOTERS, format!("{id}@localhost:{port}"));
    }
    if moves_broker {
        use_private_listener(sources);
    }
    sources.warnings.push(
        "no other node can join: connections between nodes stay on loopback, because on a PLAINTEXT listener they \
         would bypass the authorizer. For a larger cluster, use SSL for the controller and inter-broker listeners"
            .to_owned(),
    );
}
