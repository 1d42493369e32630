//! Derives from a node's configuration how it authenticates other nodes and HTTP clients.

use std::net::ToSocketAddrs;
use std::sync::{Arc, OnceLock};

use minikafka_model::config::{Resolved, SecurityProtocol, keys};
use minikafka_security::tls::{ClientAuth, ListenerTls, TlsSettings};
use minikafka_security::{Secret, SetupError};
use rustix::fs::Mode;
use rustix::process::umask;

use crate::broker_listeners::{BrokerListeners, UnusableListener};
use crate::certificates::{CertificateAuthority, CertificateError};
use crate::cluster_identity::ClusterIdentity;
use crate::http_access::HttpAccess;
use crate::net::host_port;
use crate::transport::Transport;

const MIN_TOKEN_LENGTH: usize = 16;

/// Why a node's security configuration cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SecurityError {
    #[error("listener {0} connects nodes, which authenticate each other with mutual TLS: {1}")]
    Stores(String, SetupError),
    #[error(
        "listener {0} connects nodes, which authenticate each other with mutual TLS: set \
         ssl.truststore.location to the CA that signed their certificates"
    )]
    NoTruststore(String),
    #[error(
        "listener {0} connects nodes and is PLAINTEXT, so anyone who reaches it bypasses the authorizer; map \
         it to SSL in listener.security.protocol.map, or keep it on loopback"
    )]
    BypassesAuthorizer(String),
    #[error(
        "minikafka.http.token needs at least {MIN_TOKEN_LENGTH} printable ASCII characters and no spaces; \
         `openssl rand -hex 16` generates one"
    )]
    WeakToken,
    #[error("minikafka.http.ssl.enable: {0}")]
    Https(SetupError),
    #[error("cannot generate a certificate: {0}")]
    Certificate(#[from] CertificateError),
}

/// How a node secures everything that it serves besides the Kafka protocol. The default is no security.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct NodeSecurity {
    /// The transport of the controller listener.
    pub controllers: Transport,
    /// The transport of gRPC on the inter-broker listener.
    pub brokers: Transport,
    /// Who may use the HTTP server.
    pub http: HttpAccess,
    broker_listeners: Option<Arc<BrokerListeners>>,
}

impl NodeSecurity {
    /// Reads the key and trust stores.
    pub fn load(config: &Resolved) -> Result<Self, SecurityError> {
        let controllers = transport(config, &controller_listener(config))?;
        let inter_broker = config.inter_broker_listener();
        let brokers = if config.roles().broker {
            transport(config, &inter_broker)?
        } else if config.is_given(keys::INTER_BROKER_LISTENER_NAME.name()) {
            // A dedicated controller calls brokers only for diagnostics, and may lack their stores.
            transport(config, &inter_broker).unwrap_or_else(|_| controllers.clone())
        } else {
            controllers.clone()
        };

        let identity = Arc::new(ClusterIdentity::new(config.get(keys::MINIKAFKA_CLUSTER_COPY_NAME)));
        Ok(Self {
            controllers: controllers.with_identity(&identity),
            brokers: brokers.with_identity(&identity),
            http: http_access(config)?,
            broker_listeners: Some(Arc::new(BrokerListeners::new(config))),
        })
    }

    /// The transport for dialling a broker at a listener that it has registered with this name and protocol.
    ///
    /// # Errors
    /// This node's own configuration lacks the listener, has another protocol for it, or has no usable stores.
    pub fn to_broker(&self, name: &str, protocol: &str) -> Result<Transport, UnusableListener> {
        match &self.broker_listeners {
            Some(listeners) => listeners.transport(name, protocol, &self.brokers, &self.controllers),
            None => Ok(self.brokers.clone()),
        }
    }
}

/// The listener that a controller binds, or that a broker connects to.
fn controller_listener(config: &Resolved) -> String {
    let names = config.controller_listeners();
    let mut bound = config.listeners().unwrap_or_default().into_iter().map(|listener| listener.name);
    bound.find(|name| names.contains(name)).or_else(|| names.first().cloned()).unwrap_or_default()
}

/// Returns the addresses at which the node binds a listener. A dedicated broker does not bind the controller
/// listener, so for that listener it returns the addresses of the controllers.
fn addresses(config: &Resolved, listener: &str) -> Vec<String> {
    if !config.roles().controller && listener == controller_listener(config) {
        let voters = config.voters().unwrap_or_default().into_iter().map(|it| (it.host, it.port));
        let controllers = voters.chain(config.bootstrap_controllers().unwrap_or_default());
        return controllers.map(|(host, port)| host_port(&host, port)).collect();
    }
    let bound = config.listeners().unwrap_or_default();
    bound.iter().filter(|it| it.name == listener).map(|it| host_port(&it.host, it.port)).collect()
}

/// Whether anyone could evade the ACLs by acting as a node on this PLAINTEXT listener. Returns false if all
/// listeners are PLAINTEXT or `User:ANONYMOUS` is a super user. Such a configuration gets only a warning.
fn bypasses_authorizer(config: &Resolved, listener: &str) -> bool {
    let bound = config.listeners().unwrap_or_default();
    config.has_authorizer()
        && !config.super_users().contains(&"User:ANONYMOUS")
        && bound.iter().any(|it| config.listener_protocol(&it.name) != SecurityProtocol::Plaintext)
        && addresses(config, listener).iter().any(|address| is_exposed(address))
}

/// How nodes connect to each other on a listener: in plaintext, or with mutual TLS.
pub(crate) fn transport(config: &Resolved, listener: &str) -> Result<Transport, SecurityError> {
    let protocol = config.listener_protocol(listener);
    if protocol == SecurityProtocol::Plaintext {
        if bypasses_authorizer(config, listener) {
            return Err(SecurityError::BypassesAuthorizer(listener.to_owned()));
        }
        return Ok(Transport::default());
    }

    let trust_keys = ["ssl.truststore.location", "ssl.truststore.certificates"];
    let roles = config.roles();
    let settings = if trust_keys.iter().any(|key| config.listener_text(listener, key).is_some()) {
        ListenerTls::load(config, listener)
    } else if roles.broker && roles.controller && config.get(keys::CONTROLLER_QUORUM_VOTERS).len() == 1 {
        // A single combined node connects only to itself, so it can use a generated certificate.
        let stores = process_stores()?;
        TlsSettings::load(&|key| stores.iter().find(|it| it.0 == key).map(|it| it.1.clone()))
            .map(ListenerTls::from)
    } else {
        // Do not fall back to the system's trust store: a public CA must not decide who is a node.
        return Err(SecurityError::NoTruststore(listener.to_owned()));
    };

    let subjects = config.get(keys::MINIKAFKA_NODE_SUBJECTS).unwrap_or_default().split(';').map(str::trim);
    let subjects = subjects.filter(|subject| !subject.is_empty()).map(str::to_owned).collect();
    settings
        .and_then(|settings| Transport::mutual_tls(settings, subjects))
        .map_err(|error| SecurityError::Stores(listener.to_owned(), error))
}

/// Returns the `ssl.*` settings of a key store and trust store that are generated for this process. With
/// them, a single node admits no peer but itself.
fn process_stores() -> Result<&'static [(&'static str, String)], CertificateError> {
    static STORES: OnceLock<[(&str, String); 4]> = OnceLock::new();
    let authority = CertificateAuthority::generate()?;
    let (key, certificate) = authority.issue_loopback()?;
    let stores = [
        ("ssl.keystore.key", key),
        ("ssl.keystore.certificate.chain", certificate),
        ("ssl.truststore.certificates", authority.certificate()?),
        ("ssl.endpoint.identification.algorithm", String::new()),
    ];
    Ok(STORES.get_or_init(|| stores))
}

/// Returns who may use the node's HTTP server.
pub fn http_access(config: &Resolved) -> Result<HttpAccess, SecurityError> {
    let token = config.get(keys::MINIKAFKA_HTTP_TOKEN);
    if token.is_some_and(|it| it.len() < MIN_TOKEN_LENGTH || !it.bytes().all(|it| it.is_ascii_graphic())) {
        return Err(SecurityError::WeakToken);
    }
    let https = || {
        let stores = ListenerTls::load(config, "HTTP")?;
        stores.current().server_config(ClientAuth::None).map(|_| Arc::new(stores))
    };
    let is_https = config.get(keys::MINIKAFKA_HTTP_SSL_ENABLE);
    let tls = if is_https { Some(https().map_err(SecurityError::Https)?) } else { None };
    Ok(HttpAccess { restricted: restricts_http(config), token: token.map(Secret::new), tls })
}

/// Whether the node's HTTP routes need a token.
pub fn restricts_http(config: &Resolved) -> bool {
    config.is_secured() || config.get(keys::MINIKAFKA_HTTP_TOKEN).is_some()
}

/// If the node is secured, makes the files that this process creates unreadable to other users. They hold
/// records that ACLs protect, and the keys of SCRAM users.
pub fn protect_files(config: &Resolved) {
    if restricts_http(config) || config.is_given("minikafka.initial.scram.credentials") {
        keep_files_private();
    }
}

/// Makes the files that this process and its children create unreadable to other users.
pub fn keep_files_private() {
    let others = Mode::RWXG | Mode::RWXO;
    // The old mask can only be read by setting a new one. The inner call reads it, and the outer call sets it
    // again together with the new bits.
    umask(umask(others) | others);
}

/// Logs a warning for each address beyond loopback that accepts anonymous requests.
pub fn warn_if_exposed(config: &Resolved) {
    exposures(config).iter().for_each(|warning| tracing::warn!("{warning} (see docs/operating/secure.md)"));
}

/// Whether an address reaches beyond loopback. An address that does not resolve counts as exposed.
fn is_exposed(address: &str) -> bool {
    !address.to_socket_addrs().is_ok_and(|mut all| all.all(|it| it.ip().to_canonical().is_loopback()))
}

/// The warnings that [`warn_if_exposed`] logs.
fn exposures(config: &Resolved) -> Vec<String> {
    let mut warnings = Vec::new();
    let without_acls = |name: &str| format!("ACLs do not apply to gRPC on the PLAINTEXT listener {name}");
    let controllers = controller_listener(config);
    if config.has_authorizer()
        && !config.roles().controller
        && config.listener_protocol(&controllers) == SecurityProtocol::Plaintext
    {
        warnings.push(without_acls(&controllers));
    }

    for listener in config.listeners().unwrap_or_default() {
        let name = &listener.name;
        let address = host_port(&listener.host, listener.port);
        let is_plaintext = config.listener_protocol(name) == SecurityProtocol::Plaintext;
        let is_controller = config.controller_listeners().contains(name);
        let risk = if is_plaintext && (is_controller || *name == config.inter_broker_listener()) {
            if config.has_authorizer() {
                warnings.push(without_acls(name));
            }
            "can act as a node of the cluster"
        } else if is_controller || config.listener_authenticates(name) {
            continue;
        } else if config.has_authorizer() {
            "has the permissions of User:ANONYMOUS"
        } else {
            "can read, write and delete all topics"
        };
        if is_exposed(&address) {
            warnings.push(format!(
                "listener {name} on {address} listens beyond loopback without authentication: anyone who \
                 reaches it {risk}"
            ));
        }
    }

    warnings.extend(http_exposure(config));
    warnings
}

/// The warning for an HTTP server beyond loopback that has no token, or receives it without TLS.
fn http_exposure(config: &Resolved) -> Option<String> {
    let address = config.get(keys::MINIKAFKA_HTTP_LISTEN).filter(|address| is_exposed(address))?;
    if !restricts_http(config) {
        Some(format!(
            "HTTP on {address} listens beyond loopback without authentication; set minikafka.http.token"
        ))
    } else if config.is_given(keys::MINIKAFKA_HTTP_TOKEN.name())
        && !config.get(keys::MINIKAFKA_HTTP_SSL_ENABLE)
    {
        Some(format!("HTTP on {address} receives its token unencrypted; set minikafka.http.ssl.enable=true"))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::config::{Given, Source, resolve};

    use super::*;

    /// The configuration of a combined node. `settings` is a space-separated list of `key=value`.
    fn config(host: &str, [controller, inside, outside]: [&str; 3], settings: &str) -> Resolved {
        let text = format!(
            "process.roles=broker,controller listeners=C://{host}:1,I://{host}:2,O://{host}:3 \
             controller.listener.names=C inter.broker.listener.name=I minikafka.http.listen={host}:4 \
             listener.security.protocol.map=C:{controller},I:{inside},O:{outside} {settings}"
        );
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        let given = |(key, value): (&str, &str)| Given {
            key: key.to_owned(),
            value: value.to_owned(),
            source: Source::CommandLine,
        };
        resolve(pairs.map(given)).resolved
    }

    #[test]
    fn only_anonymous_access_beyond_loopback_is_reported() {
        let open = ["act as a node", "act as a node", "delete all topics", "set minikafka.http.token"];
        for (host, protocols, settings, expected) in [
            ("127.0.0.1", ["PLAINTEXT"; 3], "", &[][..]),
            ("[::1]", ["PLAINTEXT"; 3], "", &[]),
            ("", ["PLAINTEXT"; 3], "", &open),
            ("0.0.0.0", ["PLAINTEXT"; 3], "", &open),
            ("0.0.0.0", ["SSL", "SASL_SSL", "SSL"], "ssl.client.auth=requested", &["listener O"]),
            ("0.0.0.0", ["SSL"; 3], "ssl.client.auth=required", &[]),
            ("0.0.0.0", ["SASL_SSL"; 3], "minikafka.http.token=x", &["unencrypted"]),
        ] {
            let found = exposures(&config(host, protocols, settings));
            assert_eq!(found.len(), expected.len(), "{host} {protocols:?}: {found:?}");
            assert!(found.iter().zip(expected).all(|(warning, part)| warning.contains(part)), "{found:?}");
        }
    }

    #[test]
    fn a_broker_is_dialled_only_at_a_listener_that_this_node_has_with_the_same_protocol() {
        let security =
            |outside| NodeSecurity::load(&config("", ["PLAINTEXT", "PLAINTEXT", outside], "")).unwrap();
        let plain = security("PLAINTEXT");
        assert!(!plain.to_broker("O", "PLAINTEXT").unwrap().is_secure());
        assert!(matches!(plain.to_broker("X", "PLAINTEXT"), Err(UnusableListener::Missing)));

        let secured = security("SSL");
        assert!(matches!(secured.to_broker("O", "PLAINTEXT"), Err(UnusableListener::OtherProtocol(_))));
        assert!(matches!(secured.to_broker("O", "SSL"), Err(UnusableListener::Unsecured(_))));
    }

    #[test]
    fn incomplete_security_stops_the_start() {
        const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let load = |protocol, settings: &str| NodeSecurity::load(&config("", [protocol; 3], settings));
        assert!(load("PLAINTEXT", ACLS).unwrap().http.restricted);
        assert!(exposures(&config("127.0.0.1", ["PLAINTEXT"; 3], ACLS))[0].contains("ACLs do not apply"));
        for (host, setting, starts) in [
            ("", "", false),
            ("", "allow.everyone.if.no.acl.found=true", false),
            ("", "super.users=User:ANONYMOUS", true),
            ("127.0.0.1", "", true),
        ] {
            let mixed = config(host, ["PLAINTEXT", "PLAINTEXT", "SASL_SSL"], &format!("{ACLS} {setting}"));
            assert_eq!(NodeSecurity::load(&mixed).is_ok(), starts, "{host} {setting}");
        }
        for (clients, setting, starts) in [
            ("SASL_SSL", "controller.quorum.voters=1@127.0.0.1:1,2@192.0.2.1:1", false),
            ("SASL_SSL", "controller.quorum.bootstrap.servers=192.0.2.1:1", false),
            ("SASL_SSL", "controller.quorum.voters=1@192.0.2.1:1 super.users=User:ANONYMOUS", true),
            ("SASL_SSL", "controller.quorum.voters=1@127.0.0.1:1", true),
            ("PLAINTEXT", "controller.quorum.voters=1@192.0.2.1:1", true),
        ] {
            let settings = format!("{ACLS} process.roles=broker listeners=I://127.0.0.1:2,O://:3 {setting}");
            let broker = config("127.0.0.1", ["PLAINTEXT", "PLAINTEXT", clients], &settings);
            assert_eq!(NodeSecurity::load(&broker).is_ok(), starts, "{clients} {setting}");
            assert!(exposures(&broker)[0].ends_with("PLAINTEXT listener C"), "{clients} {setting}");
        }
        assert!(matches!(load("PLAINTEXT", "minikafka.http.token=short"), Err(SecurityError::WeakToken)));
        assert!(matches!(load("PLAINTEXT", "minikafka.http.ssl.enable=true"), Err(SecurityError::Https(_))));
        let sasl = |voters| load("SASL_PLAINTEXT", &format!("controller.quorum.voters={voters}"));
        assert!(matches!(sasl("1@a:1,2@b:1"), Err(SecurityError::NoTruststore(_))));
        assert!(sasl("1@a:1").unwrap().brokers.is_secure());
    }
}
