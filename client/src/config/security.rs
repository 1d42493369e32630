//! The `security.protocol`, `ssl.*` and `sasl.*` keys. They are kept apart from
//! [`ClientConfig`](super::ClientConfig), whose values may be printed.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_model::config::{Resolved, SecurityProtocol, misspelled_key};
use minikafka_model::scram::ScramMechanism;
use minikafka_security::oauth::{TokenProvider, TokenRetriever};
use minikafka_security::rustls;
use minikafka_security::sasl::{JaasFile, LoginModule, Mechanism};
use minikafka_security::tls::TlsSettings;
use minikafka_security::{Secret, SetupError};

use super::warnings::Warnings;

const PROTOCOL: &str = "security.protocol";
const JAAS: &str = "sasl.jaas.config";
const MECHANISM: &str = "sasl.mechanism";
const HANDLER: &str = "sasl.login.callback.handler.class";
const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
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

/// The keys that name a Java class, each with the Kafka classes whose behaviour this client implements. The
/// classes are matched by suffix, because a program may shade their package.
const OAUTH_CLASSES: &[(&str, &[&str])] = &[
    (
        HANDLER,
        &[
            "oauthbearer.OAuthBearerLoginCallbackHandler",
            "oauthbearer.secured.OAuthBearerLoginCallbackHandler",
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
        ],
    ),
    (
        RETRIEVER,
        &[
            "oauthbearer.DefaultJwtRetriever",
            "oauthbearer.ClientCredentialsJwtRetriever",
            "oauthbearer.FileJwtRetriever",
        ],
    ),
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

/// What a client authenticates with.
#[derive(Debug)]
pub(crate) enum Login {
    Plain { user: String, password: Secret },
    Scram { mechanism: ScramMechanism, user: String, password: Secret },
    OAuthBearer(Box<TokenRetriever>),
}

/// The validated TLS and SASL settings, with which connections are opened. The default is plaintext.
#[derive(Debug, Clone, Default)]
pub(crate) struct Security {
    pub(crate) tls: Option<Arc<rustls::ClientConfig>>,
    pub(crate) login: Option<Arc<Login>>,
}

/// The security settings as the user has given them, before validation.
#[derive(Debug, Clone, Default)]
pub(super) struct SecuritySettings {
    values: BTreeMap<&'static str, Secret>,
    /// Security keys that this client does not implement.
    unsupported: Vec<String>,
    /// The protocols that `bootstrap.servers` names, as in `SSL://host:9093`.
    schemes: Vec<SecurityProtocol>,
    pub(super) token_provider: Option<TokenProvider>,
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
    fn text(&self, key: &str) -> Option<&str> {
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

    /// Validates the settings, and reads the key store and the trust store.
    pub(super) fn load(&self, warnings: &mut Warnings) -> Result<Security, SetupError> {
        let protocol = self.protocol()?;
        self.check_supported(protocol)?;

        let is_used =
            |key: &str| if key.starts_with("ssl.") { protocol.uses_tls() } else { protocol.uses_sasl() };
        for key in self.keys_needing_protocol().filter(|key| !is_used(key)) {
            warnings.add(format!("{key} has no effect with {PROTOCOL}={protocol}"));
        }

        let lookup = |key: &str| self.values.get(key).map(|value| value.expose().to_owned());
        let tls = if protocol.uses_tls() { Some(TlsSettings::load(&lookup)?.client_config()?) } else { None };
        let login = if protocol.uses_sasl() { Some(self.login()?) } else { None };
        if self.token_provider.is_some() && !matches!(login, Some(Login::OAuthBearer(_))) {
            let problem =
                "the token provider needs OAUTHBEARER, with security.protocol=SASL_SSL or SASL_PLAINTEXT";
            return Err(SetupError::invalid(MECHANISM, problem));
        }
        Ok(Security { tls: tls.map(Arc::new), login: login.map(Arc::new) })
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

    /// Collects the SASL mechanism and its credentials. `sasl.username` and `sasl.password` take precedence
    /// over the options of the JAAS module.
    fn login(&self) -> Result<Login, SetupError> {
        let missing =
            || SetupError::missing(MECHANISM, "set it to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER");
        let mechanism = Mechanism::parse(MECHANISM, self.text(MECHANISM).ok_or_else(missing)?)?;
        self.check_classes(mechanism)?;

        let module = self.login_module(mechanism)?;
        let token_auth = module.as_ref().and_then(|module| module.option("tokenauth"));
        if token_auth.is_some_and(|value| !value.matches(b"false")) {
            return Err(SetupError::invalid(JAAS, "delegation tokens (tokenauth) are not supported"));
        }

        let get = |option: &str| {
            let key = format!("sasl.{option}");
            let value = self.text(&key).or_else(|| module.as_ref()?.option(option).map(Secret::expose));
            value.ok_or_else(|| SetupError::missing(key, format!("set it, or the {option} option of {JAAS}")))
        };
        let user = get("username").map(str::to_owned);
        let password = get("password").map(Secret::new);
        Ok(match mechanism {
            Mechanism::Plain => Login::Plain { user: user?, password: password? },
            Mechanism::Scram(mechanism) => Login::Scram { mechanism, user: user?, password: password? },
            Mechanism::OAuthBearer => {
                let setting = |key: &str| self.text(key);
                let retriever = match self.token_provider.clone() {
                    Some(provider) => TokenRetriever::with_provider(provider, &setting, module.as_ref())?,
                    None => TokenRetriever::load(&setting, module.as_ref())?,
                };
                Login::OAuthBearer(Box::new(retriever))
            }
        })
    }

    /// Returns the login module in `sasl.jaas.config`. If neither that key nor a user name or OAuth client id
    /// is set, the module is read from the JAAS file that the environment names.
    fn login_module(&self, mechanism: Mechanism) -> Result<Option<LoginModule>, SetupError> {
        let (class, identity_key) = match mechanism {
            Mechanism::Plain => ("PlainLoginModule", "sasl.username"),
            Mechanism::Scram(_) => ("ScramLoginModule", "sasl.username"),
            Mechanism::OAuthBearer => ("OAuthBearerLoginModule", CLIENT_ID),
        };
        let has_credentials = self.text(JAAS).or(self.text(identity_key)).is_some();

        let from_file = match JaasFile::from_environment(&|name| std::env::var(name).ok()) {
            Some(file) if !has_credentials => {
                let module = file.module(&["KafkaClient"], class);
                Some(module.or_else(|_| file.module(&["KafkaClient"], "LoginModule"))?)
            }
            _ => None,
        };
        self.text(JAAS).or(from_file.as_deref()).map(|text| LoginModule::parse(JAAS, text)).transpose()
    }

    /// Fails if the settings rely on a Java plugin for the credentials.
    fn check_classes(&self, mechanism: Mechanism) -> Result<(), SetupError> {
        for (key, classes) in OAUTH_CLASSES {
            let Some(class) = self.text(key).map(str::trim) else { continue };
            let is_supported = match mechanism {
                Mechanism::OAuthBearer => classes.iter().any(|end| class.ends_with(end)),
                // Other mechanisms never use the token retriever, so any class is harmless.
                _ => *key == RETRIEVER,
            };
            if !is_supported {
                let problem =
                    format!("this security setting is not supported with the class {class:?}; remove it");
                return Err(SetupError::invalid(key, problem));
            }
        }
        Ok(())
    }
}
