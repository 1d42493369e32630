//! The `security.protocol`, `ssl.*` and `sasl.*` keys. They are kept apart from
//! [`ClientConfig`](super::ClientConfig), whose values may be printed.

use std::collections::BTreeMap;

use minikafka_model::config::{Resolved, SecurityProtocol, misspelled_key};
use minikafka_security::{Secret, SetupError};

use super::warnings::Warnings;

const PROTOCOL: &str = "security.protocol";
pub(super) const JAAS: &str = "sasl.jaas.config";
pub(super) const MECHANISM: &str = "sasl.mechanism";
pub(super) const HANDLER: &str = "sasl.login.callback.handler.class";
pub(super) const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
pub(super) const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const TOKEN_ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";

/// The supported keys of the Java client and of librdkafka.
const SECURITY_KEYS: &[&str] = &[
    "https.ca.location",
    JAAS,
    HANDLER,
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    MECHANISM,
    CLIENT_ID,
    CLIENT_SECRET,
    "sasl.oauthbearer.extensions",
    "sasl.oauthbearer.header.urlencode",
    RETRIEVER,
    "sasl.oauthbearer.method",
    "sasl.oauthbearer.scope",
    TOKEN_ENDPOINT,
    "sasl.password",
    "sasl.username",
    PROTOCOL,
    "ssl.certificate.location",
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.location",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.protocol",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Prefixes of keys that are safe to ignore, because they only concern other mechanisms or the internals of
/// Java's TLS.
const UNUSED: &[&str] = &[
    "sasl.kerberos.",
    "sasl.login.refresh.",
    "sasl.login.retry.",
    "sasl.oauthbearer.",
    "security.providers",
    "ssl.keymanager.algorithm",
    "ssl.provider",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
];

/// librdkafka's names for keys of the Java client.
const ALIASES: &[(&str, &str)] = &[
    ("sasl.mechanisms", MECHANISM),
    ("sasl.oauthbearer.client.id", CLIENT_ID),
    ("sasl.oauthbearer.client.secret", CLIENT_SECRET),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.pem", "ssl.keystore.key"),
];

/// Keys that show that the user expects a secured connection.
const NEED_PROTOCOL: &[&str] = &[
    MECHANISM,
    JAAS,
    "sasl.username",
    "ssl.key.location",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
];

/// The security settings as the user has given them, before validation.
#[derive(Debug, Clone, Default)]
pub(crate) struct SecuritySettings {
    pub(super) values: BTreeMap<&'static str, Secret>,
    /// Security keys that this client does not implement.
    unsupported: Vec<String>,
    /// The protocols that `bootstrap.servers` names, as in `SSL://host:9093`.
    schemes: Vec<SecurityProtocol>,
    #[cfg(feature = "security")]
    pub(crate) token_provider: Option<minikafka_security::oauth::TokenProvider>,
}

impl SecuritySettings {
    /// Stores the value and returns true if the key is a supported security key. An unsupported one that
    /// could matter is recorded, so that [`SecuritySettings::check_supported`] can refuse it.
    pub(super) fn set(&mut self, key: &str, value: &str) -> bool {
        let key = ALIASES.iter().find(|(alias, _)| *alias == key).map_or(key, |(_, name)| name);
        if let Some(key) = SECURITY_KEYS.iter().find(|known| **known == key) {
            self.values.insert(key, Secret::new(value));
            return true;
        }
        let is_default = value.is_empty() || Resolved::default_of(key) == Some(value);
        let is_unused = UNUSED.iter().any(|start| key.starts_with(start));
        let is_security_key = ["ssl.", "sasl.", "security."].iter().any(|prefix| key.starts_with(prefix));
        if is_security_key && !is_default && !is_unused {
            self.unsupported.push(key.to_owned());
        }
        false
    }

    /// Strips prefixes such as `SSL://` from a list of addresses, and records their protocols in `schemes`.
    pub(super) fn take_schemes(&mut self, servers: &str) -> String {
        self.schemes.clear();
        let bare = servers.split(',').map(|server| {
            let Some((scheme, address)) = server.split_once("://") else { return server };
            let protocol = SecurityProtocol::from_name(scheme);
            self.schemes.extend(protocol);
            if protocol.is_some() { address } else { server }
        });
        bare.collect::<Vec<_>>().join(",")
    }

    /// The value of a key, unless it is missing or empty.
    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(Secret::expose).filter(|value| !value.is_empty())
    }

    /// The given keys that ask for TLS or SASL. The value GSSAPI does not count, since it is only the Java
    /// client's default mechanism.
    fn keys_needing_protocol(&self) -> impl Iterator<Item = &'static str> {
        NEED_PROTOCOL.iter().copied().filter(|key| self.text(key).is_some_and(|value| value != "GSSAPI"))
    }

    /// The key that selects Amazon's login module, callback handler or mechanism, if any does.
    fn iam_key(&self) -> Option<&str> {
        let is_iam =
            |value: &str| value.contains("software.amazon.msk.auth.iam") || value.trim() == "AWS_MSK_IAM";
        self.values.iter().find(|(_, value)| is_iam(value.expose())).map(|(key, _)| &**key)
    }

    /// Validates the settings without reading a file, and returns the protocol.
    pub(super) fn check(&self, warnings: &mut Warnings) -> Result<SecurityProtocol, SetupError> {
        let protocol = self.protocol()?;
        self.check_supported(protocol)?;

        let is_used =
            |key: &str| if key.starts_with("ssl.") { protocol.uses_tls() } else { protocol.uses_sasl() };
        for key in self.keys_needing_protocol().filter(|key| !is_used(key)) {
            warnings.add(format!("{key} has no effect with {PROTOCOL}={protocol}"));
        }
        Ok(protocol)
    }

    /// Fails if a setting that matters under this protocol is not supported.
    fn check_supported(&self, protocol: SecurityProtocol) -> Result<(), SetupError> {
        if let Some(key) = self.iam_key()
            && protocol.uses_sasl()
        {
            let problem =
                "Amazon MSK's IAM login is not supported; use the cluster's SCRAM or mutual TLS listener";
            return Err(SetupError::invalid(key, problem));
        }

        if let Some(key) = self.unsupported.first()
            && protocol != SecurityProtocol::Plaintext
        {
            let nearest = misspelled_key(key, SECURITY_KEYS.iter().copied());
            let advice = nearest.map_or("remove it".to_owned(), |nearest| format!("did you mean {nearest}?"));
            return Err(SetupError::invalid(
                key,
                format!("this security setting is not supported; {advice}"),
            ));
        }
        Ok(())
    }

    /// Returns `security.protocol`. Fails if it is missing although another key asks for TLS or SASL, or if
    /// it provides less than the scheme of a bootstrap address asks for.
    fn protocol(&self) -> Result<SecurityProtocol, SetupError> {
        let expected = format!("expected one of {}", SecurityProtocol::NAMES);
        let protocol = match (self.text(PROTOCOL), self.keys_needing_protocol().next()) {
            (Some(name), _) => SecurityProtocol::from_name(name)
                .ok_or_else(|| SetupError::invalid(&format!("{PROTOCOL}={name}"), expected))?,
            (None, Some(key)) => {
                return Err(SetupError::missing(PROTOCOL, format!("{key} needs it; {expected}")));
            }
            (None, None) => SecurityProtocol::Plaintext,
        };

        let is_unmet = |scheme: &&SecurityProtocol| {
            (scheme.uses_tls() && !protocol.uses_tls()) || (scheme.uses_sasl() && !protocol.uses_sasl())
        };
        if let Some(scheme) = self.schemes.iter().find(is_unmet) {
            let problem = format!("an address uses {scheme}, but {PROTOCOL} is {protocol}");
            return Err(SetupError::invalid("bootstrap.servers", problem));
        }
        Ok(protocol)
    }
}
