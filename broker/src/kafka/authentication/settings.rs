//! The security settings of each listener.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::config::{Resolved, keys};
use minikafka_security::oauth::TokenValidator;
use minikafka_security::sasl::{LoginModule, Mechanism, plain};
use minikafka_security::tls::{ClientAuth, ListenerTls};
use minikafka_security::{PendingHandshakes, SetupError};

use super::principal_mapping::{self, PrincipalMapping};
use crate::settings::{BrokerSettings, SettingsError};

/// Caps `sasl.server.max.receive.size`, whose default allows for Kerberos tickets.
const MAX_SASL_REQUEST_BYTES: usize = 64 << 10;

/// The listeners that are not PLAINTEXT, by name.
pub(crate) type SecuredListeners = BTreeMap<String, ListenerSecurity>;

/// How one listener encrypts and authenticates.
pub(crate) struct ListenerSecurity {
    /// The key and trust stores, and whether clients must present a certificate. `None` without TLS.
    pub(super) tls: Option<(Arc<ListenerTls>, ClientAuth)>,
    pub(super) sasl: Option<SaslSettings>,
    /// Maps the subject of a client certificate to a user name.
    pub(super) mapping: PrincipalMapping,
    /// Limits the connections whose handshakes are unfinished.
    pub(super) pending: PendingHandshakes,
}

/// The SASL settings of one listener.
pub(super) struct SaslSettings {
    /// The enabled mechanisms, each with its session lifetime (`connections.max.reauth.ms`), if any.
    pub(super) mechanisms: Vec<(Mechanism, Option<Duration>)>,
    pub(super) plain_users: plain::Users,
    /// Present if OAUTHBEARER is among the mechanisms.
    pub(super) token_validator: Option<TokenValidator>,
    /// The size limit of a request during authentication.
    pub(super) max_request_bytes: usize,
    /// How long the response to a failed authentication is delayed.
    pub(super) failure_delay: Duration,
}

impl ListenerSecurity {
    /// Loads the settings of every listener that uses TLS or SASL.
    pub(crate) fn load_all(settings: &BrokerSettings) -> Result<SecuredListeners, SettingsError> {
        let mut secured = SecuredListeners::new();
        for name in settings.listeners.iter().map(|listener| &listener.name) {
            let security = ListenerSecurity::load(&settings.config, name)
                .map_err(|error| SettingsError(format!("listener {name}: {error}")))?;
            secured.extend(security.map(|security| (name.clone(), security)));
        }
        if !settings.config.has_authorizer() && secured.values().any(|it| it.sasl.is_some()) {
            tracing::warn!(
                "SASL is enabled without authorizer.class.name, so every user may do everything, including \
                 changing the SCRAM passwords of others"
            );
        }
        Ok(secured)
    }

    /// The key and trust stores, if the listener uses TLS.
    pub(crate) fn stores(&self) -> Option<Arc<ListenerTls>> {
        self.tls.as_ref().map(|(stores, _)| Arc::clone(stores))
    }

    /// Loads the keys for OAuth tokens, if the listener needs any, and keeps them current on this runtime.
    pub(crate) async fn start(&self) {
        if let Some(validator) = self.sasl.as_ref().and_then(|sasl| sasl.token_validator.as_ref()) {
            validator.start().await;
        }
    }

    /// Loads the settings of one listener. Returns `None` for a PLAINTEXT listener.
    fn load(config: &Resolved, listener: &str) -> Result<Option<ListenerSecurity>, SetupError> {
        let protocol = config.listener_protocol(listener);
        if !protocol.uses_tls() && !protocol.uses_sasl() {
            return Ok(None);
        }

        let load_tls = || {
            let stores = ListenerTls::load(config, listener)?;
            let client_auth = client_auth(config, listener);
            // Building a server config here reports unusable stores before any client connects.
            stores.current().server_config(client_auth).map(|_| (Arc::new(stores), client_auth))
        };
        let rules = config.listener_text(listener, principal_mapping::KEY);
        Ok(Some(ListenerSecurity {
            tls: if protocol.uses_tls() { Some(load_tls()?) } else { None },
            sasl: if protocol.uses_sasl() { Some(SaslSettings::load(config, listener)?) } else { None },
            mapping: PrincipalMapping::parse(rules.unwrap_or("DEFAULT"))?,
            pending: PendingHandshakes::default(),
        }))
    }
}

/// Whether the listener requests or requires client certificates (`ssl.client.auth`).
fn client_auth(config: &Resolved, listener: &str) -> ClientAuth {
    const KEY: &str = "ssl.client.auth";
    let mode = match config.listener_text(listener, KEY) {
        Some("required") => ClientAuth::Required,
        Some("requested") => ClientAuth::Requested,
        _ => return ClientAuth::None,
    };
    // A SASL_SSL listener ignores the broker-wide setting (KIP-684).
    if config.listener_protocol(listener).uses_sasl() && config.listener_override(listener, KEY).is_none() {
        let name = listener.to_ascii_lowercase();
        tracing::warn!(
            "as in Kafka, {KEY} applies to a SASL_SSL listener only as listener.name.{name}.{KEY}"
        );
        return ClientAuth::None;
    }
    mode
}

impl SaslSettings {
    fn load(config: &Resolved, listener: &str) -> Result<SaslSettings, SetupError> {
        const SIZE: &str = "sasl.server.max.receive.size";
        const MECHANISMS: &str = "sasl.enabled.mechanisms";

        // GSSAPI and an unconfigured OAUTHBEARER are skipped with a warning, but only if the listener has
        // another usable mechanism. Otherwise they are errors.
        let names = config.listener_text(listener, MECHANISMS).unwrap_or_default().split(',').map(str::trim);
        let supported = || names.clone().filter_map(|name| Mechanism::parse(MECHANISMS, name).ok());
        let has_supported = supported().next().is_some();
        let has_passwords = supported().any(|mechanism| mechanism != Mechanism::OAuthBearer);

        let mut mechanisms = Vec::new();
        let mut plain_users = plain::Users::default();
        let mut token_validator = None;
        for name in names {
            let mechanism = match Mechanism::parse(MECHANISMS, name) {
                // Kerberos is not supported. Skipping it is safe, because that admits no additional user.
                Err(error) if has_supported && name == "GSSAPI" => {
                    tracing::warn!("listener {listener}: {error}");
                    continue;
                }
                parsed => parsed?,
            };

            // A key with the mechanism's prefix takes precedence over the listener's.
            let get = |key: &str| {
                let own = config.listener_override(listener, &format!("{name}.{key}"));
                own.or_else(|| config.listener_text(listener, key))
            };
            let key = format!("listener.name.{listener}.{name}.sasl.jaas.config").to_ascii_lowercase();
            let module = get("sasl.jaas.config");
            let options = module.map(|text| LoginModule::parse(&key, text)).transpose()?;

            if mechanism == Mechanism::OAuthBearer {
                let get = |key: &str| get(key).filter(|value| !value.is_empty());
                match TokenValidator::load(&get, options.as_ref()) {
                    Err(error) if has_passwords && !TokenValidator::is_configured(&get, options.as_ref()) => {
                        tracing::warn!("listener {listener} does not offer OAUTHBEARER: {error}");
                        continue;
                    }
                    loaded => token_validator = Some(loaded?),
                }
            }
            if mechanism == Mechanism::Plain {
                let remedy = "PLAIN needs a PlainLoginModule with a user_NAME=\"PASSWORD\" option for each \
                              user, here or in the JAAS file that KAFKA_OPTS names";
                let users = module.map(|text| plain::Users::parse(&key, text)).transpose()?;
                plain_users =
                    users.filter(|it| !it.is_empty()).ok_or_else(|| SetupError::missing(key, remedy))?;
            }

            let lifetime = get("connections.max.reauth.ms").and_then(|millis| millis.parse().ok());
            mechanisms.push((mechanism, lifetime.filter(|millis| *millis > 0).map(Duration::from_millis)));
        }

        if token_validator.as_ref().is_some_and(TokenValidator::accepts_unsigned) {
            tracing::warn!(
                "listener {listener} accepts unsigned OAuth tokens, so anyone can log in as any user"
            );
        }
        let size = config.listener_text(listener, SIZE).and_then(|it| it.parse().ok());
        if size == Some(0) {
            return Err(SetupError::invalid(SIZE, "0 would reject every login"));
        }
        Ok(SaslSettings {
            mechanisms,
            plain_users,
            token_validator,
            max_request_bytes: size.unwrap_or(usize::MAX).min(MAX_SASL_REQUEST_BYTES),
            failure_delay: config.get(keys::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS),
        })
    }
}
