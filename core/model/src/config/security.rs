//! Security protocols, per-listener settings, and the checks for security settings that have no effect.
//!
//! A node is *secured* if it has an authorizer or uses a listener other than PLAINTEXT. Most settings that
//! minikafka does not implement only cause a warning. A secured node, however, refuses to start with a
//! security setting that it cannot apply, such as `principal.builder.class`, because ignoring it could admit clients
//! that Kafka would refuse.

use std::fmt;

use strum::VariantArray;

use super::effect::{STANDARD_AUTHORIZER, ignored_value, is_security_key, is_store_key, no_effect};
use super::layers::nearest_key;
use super::resolved::Resolved;
use super::syntax::ListenerKey;
use super::{broker_key, keys};

/// How the connections of a listener are encrypted and authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, VariantArray)]
pub enum SecurityProtocol {
    /// Neither encryption nor authentication.
    #[default]
    Plaintext,
    /// TLS, with optional client certificates.
    Ssl,
    /// SASL without encryption.
    SaslPlaintext,
    /// SASL inside TLS.
    SaslSsl,
}

impl SecurityProtocol {
    /// The valid names, for error messages.
    pub const NAMES: &str = "PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL";

    /// Parses Kafka's name in any case.
    pub fn from_name(name: &str) -> Option<SecurityProtocol> {
        Self::VARIANTS.iter().copied().find(|protocol| protocol.name().eq_ignore_ascii_case(name.trim()))
    }

    /// Kafka's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Whether connections are encrypted.
    pub const fn uses_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients authenticate with SASL.
    pub const fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// Whether a key can apply to a listener with this protocol. `ssl.client.auth` needs TLS, and the
    /// `sasl.*` keys need SASL.
    fn can_apply(self, key: &str) -> bool {
        if key == "ssl.client.auth" {
            return self.uses_tls();
        }
        !key.starts_with("sasl.") || self.uses_sasl()
    }
}

impl fmt::Display for SecurityProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The prefixes of Kafka's security keys that are safe to ignore. They configure Kerberos, Java's security
/// providers, or the SASL login of one node to another. minikafka uses none of these: its nodes authenticate
/// each other with certificates.
const SAFE_PREFIXES: &[&str] = &[
    "sasl.client.callback.handler.class",
    "sasl.kerberos.",
    "sasl.login.",
    "sasl.mechanism.",
    "sasl.oauthbearer.assertion.",
    "sasl.oauthbearer.client.",
    "sasl.oauthbearer.header.",
    "sasl.oauthbearer.jwt.retriever.",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.token.",
    "ssl.keymanager.algorithm",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
];
/// Substrings which suggest that a key restricts access.
const RESTRICTION_SUBSTRINGS: &[&str] =
    &["auth", "acl", "cipher", "crl", "ocsp", "principal", "protocols", "revo", "super.user", "verif"];

/// Whether a security key has no effect, and ignoring it admits nobody whom Kafka would refuse.
fn is_safe_to_ignore(key: &str) -> bool {
    let name = ListenerKey::parse(key).map_or(key, |prefixed| prefixed.key);
    let looks_like_restriction = |key: &str| RESTRICTION_SUBSTRINGS.iter().any(|part| key.contains(part));
    // Kafka ignores a key that it does not have, so only the misspelling of a restriction matters. With a
    // prefix, an unknown key may also come from a misspelt listener.
    let is_unknown_and_harmless =
        || name == key && broker_key(key).is_none() && !nearest_key(key).is_some_and(looks_like_restriction);
    // These keys are read by the start scripts of container images, not by Kafka.
    let is_for_container = name.ends_with(".filename") || name.ends_with(".credentials");
    is_for_container || SAFE_PREFIXES.iter().any(|start| name.starts_with(start)) || is_unknown_and_harmless()
}

impl Resolved {
    /// The protocol of a listener. [`super::resolve`] rejects a listener that has none.
    pub fn listener_protocol(&self, listener: &str) -> SecurityProtocol {
        let protocols = self.protocols().unwrap_or_default();
        protocols.get(&listener.to_ascii_uppercase()).copied().unwrap_or_default()
    }

    /// The value of `listener.name.LISTENER.KEY`, even if it is empty.
    pub fn listener_override(&self, listener: &str, key: &str) -> Option<&str> {
        self.per_listener.get(&format!("listener.name.{listener}.{key}").to_ascii_lowercase())?.text()
    }

    /// The listener's own value of a key, or else the node's. `None` if the value is null or empty.
    pub fn listener_text(&self, listener: &str, key: &str) -> Option<&str> {
        self.listener_override(listener, key).or_else(|| self.text(key)).filter(|text| !text.is_empty())
    }

    /// Whether every client of the listener must present a password or a certificate.
    pub fn listener_authenticates(&self, listener: &str) -> bool {
        let protocol = self.listener_protocol(listener);
        protocol.uses_sasl()
            || (protocol.uses_tls() && self.listener_text(listener, "ssl.client.auth") == Some("required"))
    }

    /// Whether ACLs are enforced.
    pub fn has_authorizer(&self) -> bool {
        self.get(keys::AUTHORIZER_CLASS_NAME) == Some(STANDARD_AUTHORIZER)
    }

    /// The principals of `super.users`, such as `User:admin`.
    pub fn super_users(&self) -> Vec<&str> {
        let users = self.get(keys::SUPER_USERS).unwrap_or_default().split(';');
        users.map(str::trim).filter(|user| !user.is_empty()).collect()
    }

    /// Whether the node has an authorizer, or uses a listener that is not PLAINTEXT.
    pub fn is_secured(&self) -> bool {
        self.has_authorizer() || self.uses_protocol(|protocol| protocol != SecurityProtocol::Plaintext)
    }

    /// Checks whether a broker key may be given a value at run time.
    ///
    /// # Errors
    /// The node is secured, and the key is a security setting that cannot change at run time. Accepting the
    /// value would make the operator believe that it is enforced.
    pub fn check_dynamic_security(&self, key: &str) -> Result<(), String> {
        if !is_security_key(key) || !self.is_secured() || is_store_key(key) || is_safe_to_ignore(key) {
            return Ok(());
        }
        Err(match no_effect(key) {
            Some(reason) => format!("the security setting {key} cannot be applied: {reason}"),
            None => format!("{key} is read only at start; set it in the configuration file and restart"),
        })
    }

    /// Whether this node uses mutual TLS with any other node.
    fn uses_tls_between_nodes(&self) -> bool {
        // A controller without the broker role counts the inter-broker listener only if
        // `inter.broker.listener.name` is set.
        let calls_brokers = self.roles().broker || self.is_given(keys::INTER_BROKER_LISTENER_NAME.name());
        let inter_broker = calls_brokers.then(|| self.inter_broker_listener());
        let mut listeners = self.controller_listeners().into_iter().chain(inter_broker);
        listeners.any(|name| self.listener_protocol(&name) != SecurityProtocol::Plaintext)
    }

    /// The listeners that this node binds or connects to.
    fn used_listeners(&self) -> impl Iterator<Item = String> {
        let bound = self.listeners().unwrap_or_default().into_iter().map(|listener| listener.name);
        bound.chain(self.controller_listeners())
    }

    /// Whether any listener that this node binds or connects to has a protocol for which `wanted` holds.
    fn uses_protocol(&self, wanted: impl Fn(SecurityProtocol) -> bool) -> bool {
        self.used_listeners().any(|name| wanted(self.listener_protocol(&name)))
    }

    /// Returns why a security setting stops the start of a secured node, if it does.
    pub(super) fn unsupported_security(&self, key: &str, value: &str) -> Option<String> {
        let prefixed = ListenerKey::parse(key);
        let name = prefixed.map_or(key, |prefixed| prefixed.key);
        let is_default = value.is_empty() || Resolved::default_of(name) == Some(value);
        if !is_security_key(name) || is_default || is_safe_to_ignore(key) {
            return None;
        }

        if let Some(ListenerKey { listener, .. }) = prefixed {
            // `listener.name.http.*` configures the node's HTTP port, which is not in the protocol map.
            let exists =
                listener == "http" || self.protocols().ok()?.contains_key(&listener.to_ascii_uppercase());
            if !exists {
                // `sasl.jaas.config` only lists users, so ignoring it for a missing listener admits nobody.
                return (!name.ends_with("sasl.jaas.config")).then(|| {
                    format!(
                        "listener.security.protocol.map has no listener named {listener} (in the name of an \
                         environment variable, write _ as __)"
                    )
                });
            }

            let protocol = self.listener_protocol(listener);
            if !protocol.can_apply(name) {
                return Some(format!("listener {} uses {protocol}", listener.to_ascii_uppercase()));
            }
        }

        self.unsupported_security_value(key, value)
    }

    /// Returns why a security setting cannot be applied, whatever the protocol of its listener.
    fn unsupported_security_value(&self, key: &str, value: &str) -> Option<String> {
        if key == "super.users" && !self.super_users().iter().all(|user| user.contains(':')) {
            return Some("expected principals such as User:alice;User:bob".to_owned());
        }
        if key == "security.inter.broker.protocol" && self.roles().broker {
            let listener = self.inter_broker_listener();
            let protocol = self.listener_protocol(&listener);
            return (protocol.name() != value)
                .then(|| format!("the inter-broker listener {listener} uses {protocol}"));
        }
        no_effect(key).or_else(|| ignored_value(key, value)).map(str::to_owned)
    }

    /// Returns why a security setting has no effect on this node although minikafka implements it, such as
    /// `super.users` without an authorizer. Returns `None` if there is nothing to warn about.
    pub(super) fn unused_security(&self, key: &str, value: &str) -> Option<&'static str> {
        if key == "minikafka.node.subjects" && !value.is_empty() && !self.uses_tls_between_nodes() {
            return Some("the controller and inter-broker listeners are PLAINTEXT, so they admit any peer");
        }
        if !is_security_key(key) || no_effect(key).is_some() || Resolved::default_of(key) == Some(value) {
            return None;
        }
        if key == "authorizer.class.name" {
            return None;
        }
        if matches!(key, "super.users" | "allow.everyone.if.no.acl.found") {
            return (!self.has_authorizer()).then_some("authorizer.class.name does not enable ACLs");
        }

        // The remaining keys configure TLS or SASL.
        let has_secured_listener = self.uses_protocol(|protocol| protocol != SecurityProtocol::Plaintext);
        if !has_secured_listener && !self.get(keys::MINIKAFKA_HTTP_SSL_ENABLE) {
            return Some("no listener uses TLS or SASL");
        }
        // A controller may share its settings with the brokers, so keys for their listeners are expected.
        if !self.roles().broker {
            return None;
        }
        match ListenerKey::parse(key).map(|prefixed| prefixed.listener) {
            Some("http") => None,
            Some(listener) => {
                let has_listener = self.used_listeners().any(|name| name.eq_ignore_ascii_case(listener));
                (!has_listener).then_some("this node has no listener with that name")
            }
            None => {
                let is_used = self.uses_protocol(|protocol| protocol.can_apply(key));
                (!is_used).then_some("no listener has a protocol that uses it")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Given, Resolution, Source, resolve};
    use crate::properties;

    const BROKER: &str = "process.roles=broker\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
        controller.quorum.voters=101@h:9093\n";
    const SECURED: &str = "listeners=PLAINTEXT://h:1,SASL_SSL://h:2,SSL://h:3\n";

    fn load(listeners: &str, lines: &str) -> Resolution {
        let settings = properties::parse(&[BROKER, listeners, lines].concat()).into_iter();
        resolve(settings.map(|(_, key, value)| Given { key, value, source: Source::CommandLine }))
    }

    #[test]
    fn an_unsupported_setting_stops_only_a_secured_node() {
        for line in [
            "principal.builder.class=com.example.Builder",
            "authorizer.class.name=com.example.Authorizer",
            "delegation.token.secret.key=x",
            "super.users=admin",
            "security.inter.broker.protocol=SASL_PLAINTEXT",
            "listener.name.sasl_ssl.plain.sasl.server.callback.handler.class=com.example.Handler",
            "listener.name.sasl_ssl.oauthbearer.sasl.server.callback.handler.class=com.example.Handler",
            "listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.expected.audiance=kafka",
            "listener.name.sasl_ssl.plain.sasl.oauthbearer.expected.audience=kafka",
            "listener.name.sasl_ssl.gssapi.sasl.jaas.config=x",
            "sasl.oauthbearer.jwt.validator.class=com.example.Validator",
            "listener.name.ssl.plain.sasl.jaas.config=x",
            "listener.name.plaintext.ssl.client.auth=required",
            "listener.name.other.ssl.client.auth=required",
            "listener.name.ssl.client.auth=required",
            "listener.name.ssl.ssl.client.auth=yes",
            "listener.name.ssl.plain.ssl.client.auth=required",
            "listener.name.ssl.super.users=User:a",
        ] {
            let open = load("", line);
            let secured = load(SECURED, line);
            assert!(open.problems.is_empty() && !open.notes.is_empty(), "{line}: {:?}", open.problems);
            assert_eq!(secured.problems.len(), 1, "{line}: {:?}", secured.problems);
        }
        for line in [
            "ssl.keymanager.algorithm=PKIX",
            "ssl.crl.location=/crl.pem",
            "sasl.oauthbearer.expected.scope=test",
            "security.protocol=SASL_SSL",
            "sasl.mechanism=PLAIN",
            "sasl.kerberos.service.name=kafka",
            "ssl.keystore.filename=a.jks",
            "listener.name.sasl.ssl.plain.sasl.jaas.config=x",
            "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
            "sasl.mechanism.inter.broker.protocol=PLAIN",
            "listener.name.sasl_ssl.max.connections=5",
            "listener.name.sasl_ssl.oauthbearer.sasl.login.callback.handler.class=com.example.Handler",
            "listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.token.endpoint.url=https://example.com",
        ] {
            assert_eq!(load(SECURED, line).problems, [], "{line}");
        }
    }

    #[test]
    fn a_setting_that_no_listener_uses_is_noted() {
        for line in ["sasl.enabled.mechanisms=PLAIN", "listener.name.sasl_ssl.ssl.client.auth=required"] {
            assert_eq!(load("listeners=PLAINTEXT://h:1,SSL://h:2\n", line).notes.len(), 1, "{line}");
            assert_eq!(load(SECURED, line).notes, [], "{line}");
        }
    }

    #[test]
    fn node_subjects_are_noted_without_a_secured_node_listener() {
        let line = "minikafka.node.subjects=CN=a\n";
        assert_eq!(load("", line).notes.len(), 1);
        assert_eq!(load(SECURED, line).notes.len(), 1);
        assert_eq!(load(SECURED, &format!("{line}inter.broker.listener.name=SSL")).notes, []);
    }

    #[test]
    fn a_listener_overrides_the_node() {
        let lines = "ssl.client.auth=required\nlistener.name.SSL.ssl.client.auth=none\n\
            security.inter.broker.protocol=SSL";
        let Resolution { resolved, problems, notes } = load(SECURED, lines);
        assert_eq!((problems, notes), (vec![], vec![]));
        assert!(!resolved.listener_authenticates("SSL") && !resolved.listener_authenticates("PLAINTEXT"));
        assert_eq!(resolved.listener_text("SASL_SSL", "ssl.client.auth"), Some("required"));
        assert_eq!(resolved.inter_broker_listener(), "SSL");
    }

    #[test]
    fn secrets_are_never_shown() {
        let lines = "ssl.key.password=hunter2\nlistener.name.sasl_ssl.plain.sasl.jaas.config=hunter2\n\
            listener.name.ssl.vendor.secret=hunter2\n\
            ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----";
        let found = load(SECURED, lines);
        let shown = format!("{found:?} {:?} {:?}", found.resolved.lines(), found.resolved.given_redacted());
        assert!(shown.contains("plain.sasl.jaas.config = [hidden]") && !shown.contains("hunter2"), "{shown}");
    }
}
