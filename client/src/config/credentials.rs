//! Loads a client's credentials: its key store, and its SASL login from the `sasl.*` keys or a JAAS module.

use minikafka_model::config::SecurityProtocol;
use minikafka_model::scram::ScramMechanism;
use minikafka_security::oauth::TokenRetriever;
use minikafka_security::sasl::{JaasFile, LoginModule, Mechanism};
use minikafka_security::tls::TlsSettings;
use minikafka_security::{Secret, SetupError};

use super::security::{CLIENT_ID, HANDLER, JAAS, MECHANISM, RETRIEVER, SecuritySettings};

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

/// What a client authenticates with.
#[derive(Debug)]
pub(crate) enum Login {
    Plain { user: String, password: Secret },
    Scram { mechanism: ScramMechanism, user: String, password: Secret },
    OAuthBearer(Box<TokenRetriever>),
}

impl SecuritySettings {
    /// Returns the login, if the protocol has one.
    pub(crate) fn login_for(&self, protocol: SecurityProtocol) -> Result<Option<Login>, SetupError> {
        let login = if protocol.uses_sasl() { Some(self.login()?) } else { None };
        if self.token_provider.is_some() && !matches!(login, Some(Login::OAuthBearer(_))) {
            let problem =
                "the token provider needs OAUTHBEARER, with security.protocol=SASL_SSL or SASL_PLAINTEXT";
            return Err(SetupError::invalid(MECHANISM, problem));
        }
        Ok(login)
    }

    /// Reads the key store and the trust store.
    pub(crate) fn tls(&self) -> Result<TlsSettings, SetupError> {
        TlsSettings::load(&|key: &str| self.values.get(key).map(|value| value.expose().to_owned()))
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
