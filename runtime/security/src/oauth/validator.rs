//! Decides whether a broker accepts a token, as Kafka's two built-in callback handlers do.

use std::sync::Arc;
use std::time::Duration;

use minikafka_model::config::UNSECURED_VALIDATOR;
use rustls::pki_types::UnixTime;
use serde_json::Value;

use super::Settings;
use super::error::TokenError;
use super::jwt::{self, Jwt};
use super::key_cache::{KeyCache, Schedule};
use crate::endpoint::Endpoint;
use crate::error::{SetupError, quoted};
use crate::sasl::oauthbearer::InitialResponse;
use crate::sasl::{LoginModule, SaslError};
use crate::tls;

const HANDLER: &str = "sasl.server.callback.handler.class";
const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const CLOCK_SKEW_SECONDS: &str = "sasl.oauthbearer.clock.skew.seconds";
const UNSECURED_CLOCK_SKEW_MS: &str = "unsecuredValidatorAllowableClockSkewMs";

/// What a valid token allows.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Grant {
    /// The user's name.
    pub principal: String,
    /// The time until the token expires. It is zero if only the allowed clock skew keeps it valid.
    pub lifetime: Duration,
}

/// Checks tokens by the rules of one listener.
pub struct TokenValidator {
    trust: Trust,
    principal_claim: String,
    clock_skew: Duration,
}

enum Trust {
    Signed { keys: Arc<KeyCache>, issuer: Option<String>, audience: Option<String> },
    Unsecured { scope_claim: String, required_scopes: Vec<String> },
}

impl TokenValidator {
    /// Loads a listener's settings and its OAuthBearerLoginModule.
    ///
    /// # Errors
    /// A setting is missing or invalid, or the JWKS is a file that cannot be used.
    pub fn load(get: Settings<'_>, module: Option<&LoginModule>) -> Result<TokenValidator, SetupError> {
        let option = |name: &str| Some(module?.option(name)?.expose().to_owned());
        if is_unsecured(get, module) {
            TokenValidator::load_unsecured(&option)
        } else {
            TokenValidator::load_signed(get, &option)
        }
    }

    /// Loads a validator of unsigned tokens. All of its settings are options of the login module.
    fn load_unsecured(option: &dyn Fn(&str) -> Option<String>) -> Result<TokenValidator, SetupError> {
        let option = |name: &str| option(name).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty());
        let scopes = option("unsecuredValidatorRequiredScope").unwrap_or_default();
        let skew = option(UNSECURED_CLOCK_SKEW_MS);
        let skew_ms = parse_number(UNSECURED_CLOCK_SKEW_MS, Some(skew.as_deref().unwrap_or("0")), 0)?;

        Ok(TokenValidator {
            trust: Trust::Unsecured {
                scope_claim: option("unsecuredValidatorScopeClaimName").unwrap_or("scope".into()),
                required_scopes: scopes.split_whitespace().map(str::to_owned).collect(),
            },
            principal_claim: option("unsecuredValidatorPrincipalClaimName").unwrap_or("sub".into()),
            clock_skew: Duration::from_millis(skew_ms),
        })
    }

    /// Loads a validator of signed tokens. The login module's options hold the TLS settings of the JWKS URL.
    fn load_signed(
        get: Settings<'_>,
        option: &dyn Fn(&str) -> Option<String>,
    ) -> Result<TokenValidator, SetupError> {
        let url = get(JWKS_URL).ok_or_else(|| {
            let remedy = format!(
                "OAUTHBEARER needs the URL of the provider's keys; to accept unsigned tokens in a test, set \
                 {HANDLER}={UNSECURED_VALIDATOR}"
            );
            SetupError::missing(JWKS_URL, remedy)
        })?;
        let issuer = expected_claim(get, "issuer")?;
        let audience = expected_claim(get, "audience")?;

        let millis = |key: &str| parse_number(key, get(key), 1).map(Duration::from_millis);
        let schedule = Schedule {
            refresh: millis("sasl.oauthbearer.jwks.endpoint.refresh.ms")?,
            backoff: millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms")?,
            max_backoff: millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms")?,
        };
        let keys = KeyCache::new(Endpoint::parse(JWKS_URL, url, option)?, schedule)
            .map_err(|error| SetupError::invalid(JWKS_URL, error))?;

        Ok(TokenValidator {
            trust: Trust::Signed { keys: Arc::new(keys), issuer, audience },
            principal_claim: get("sasl.oauthbearer.sub.claim.name").unwrap_or("sub").to_owned(),
            clock_skew: Duration::from_secs(parse_number(CLOCK_SKEW_SECONDS, get(CLOCK_SKEW_SECONDS), 0)?),
        })
    }

    /// Whether the settings say anything about how to validate tokens.
    pub fn is_configured(get: Settings<'_>, module: Option<&LoginModule>) -> bool {
        get(HANDLER).or(get(JWKS_URL)).is_some() || is_unsecured(get, module)
    }

    /// Whether anyone can make a token that is accepted.
    pub fn accepts_unsigned(&self) -> bool {
        matches!(self.trust, Trust::Unsecured { .. })
    }

    /// Loads the keys, and spawns a task that refreshes them. Returns within a few seconds, even if the
    /// provider does not respond.
    pub async fn start(&self) {
        if let Trust::Signed { keys, .. } = &self.trust {
            keys.start().await;
        }
    }

    /// Checks the client's first SASL message.
    ///
    /// # Errors
    /// With [`SaslError::Token`], the server sends [`TokenError::challenge`] before it fails the exchange.
    pub fn authenticate(&self, message: &[u8]) -> Result<Grant, SaslError> {
        let InitialResponse { authorization_id, token } = InitialResponse::parse(message)?;
        let grant = self.validate(&Jwt::parse(token)?, jwt::now())?;
        match authorization_id {
            Some(id) if id != grant.principal => Err(SaslError::Impersonation),
            _ => Ok(grant),
        }
    }

    /// Checks a token at `now`, the time since the Unix epoch.
    ///
    /// The signature is verified first. Later errors quote claims, and a forged token must not be able to put
    /// its own text into the log that way.
    fn validate(&self, token: &Jwt<'_>, now: Duration) -> Result<Grant, TokenError> {
        let (issued_at, not_before) = match &self.trust {
            Trust::Signed { keys, issuer, audience } => {
                keys.verify(token)?;
                check_origin(token, issuer.as_deref(), audience.as_deref())?;
                (Some(token.required_time("iat")?), token.time("nbf")?)
            }
            Trust::Unsecured { .. } if token.algorithm != jwt::UNSIGNED || !token.signature.is_empty() => {
                return Err(TokenError::Signed);
            }
            // An unsigned token is valid from its `iat` on, if it has one. Its `nbf` is ignored.
            Trust::Unsecured { .. } => (None, token.time("iat")?),
        };

        let principal = token.claims.get(&self.principal_claim).and_then(Value::as_str).map(str::trim);
        let principal = principal.filter(|it| !it.is_empty()).ok_or_else(|| TokenError::Claim {
            name: self.principal_claim.clone(),
            expected: "the user's name",
        })?;

        let expiry = token.required_time("exp")?;
        let date = |time| tls::date(UnixTime::since_unix_epoch(time));
        if now.saturating_sub(self.clock_skew) >= expiry {
            return Err(TokenError::Expired { principal: quoted(principal), date: date(expiry) });
        }
        if let Some(start) = not_before.filter(|start| *start > now.saturating_add(self.clock_skew)) {
            return Err(TokenError::NotYetValid(date(start)));
        }
        let is_after_expiry = |time: Option<Duration>| time.is_some_and(|time| time > expiry);
        if is_after_expiry(issued_at) || is_after_expiry(not_before) {
            return Err(TokenError::NeverValid);
        }

        if let Trust::Unsecured { scope_claim, required_scopes } = &self.trust {
            let has_scope = |scope: &String| token.strings(scope_claim).any(|it| it.trim() == scope);
            if !required_scopes.iter().all(has_scope) {
                return Err(TokenError::Scope(required_scopes.clone()));
            }
        }
        Ok(Grant { principal: principal.to_owned(), lifetime: expiry.saturating_sub(now) })
    }
}

/// Whether the listener accepts unsigned tokens. Kafka accepts them whenever no handler is set. Here they
/// must be enabled explicitly: by the unsecured handler class or, with neither a handler nor a JWKS URL, by
/// an `unsecured*` option of the login module.
fn is_unsecured(get: Settings<'_>, module: Option<&LoginModule>) -> bool {
    match get(HANDLER) {
        Some(class) => class == UNSECURED_VALIDATOR,
        None => get(JWKS_URL).is_none() && module.is_some_and(|it| it.options("unsecured").next().is_some()),
    }
}

/// Returns the expected `issuer` or `audience`. As in Kafka, it is required unless another key waives it.
fn expected_claim(get: Settings<'_>, claim: &str) -> Result<Option<String>, SetupError> {
    let key = format!("sasl.oauthbearer.expected.{claim}");
    let waiver = format!("sasl.oauthbearer.allow.unverified.{claim}");
    match get(&key) {
        None if !get(&waiver).is_some_and(|it| it.eq_ignore_ascii_case("true")) => Err(SetupError::missing(
            key,
            format!("set it to the {claim} of the tokens, or set {waiver}=true"),
        )),
        value => Ok(value.map(str::to_owned)),
    }
}

/// Parses the value of `key` as a number of at least `minimum`.
fn parse_number(key: &str, value: Option<&str>, minimum: u64) -> Result<u64, SetupError> {
    let number = value.and_then(|it| it.parse().ok()).filter(|it| *it >= minimum);
    number.ok_or_else(|| SetupError::invalid(key, format!("expected a number of at least {minimum}")))
}

/// Checks the token's issuer and audience. The token needs one entry of the comma-separated `audience`.
fn check_origin(token: &Jwt<'_>, issuer: Option<&str>, audience: Option<&str>) -> Result<(), TokenError> {
    let mismatch = |claim, name, expected: &str| {
        let found = quoted(&token.strings(name).collect::<Vec<_>>().join(","));
        Err(TokenError::Mismatch { claim, found, expected: expected.to_owned() })
    };
    if let Some(expected) = issuer
        && token.claims.get("iss").and_then(Value::as_str) != Some(expected)
    {
        return mismatch("issuer", "iss", expected);
    }
    if let Some(expected) = audience
        && !token
            .strings("aud")
            .any(|found| !found.is_empty() && expected.split(',').any(|it| it.trim() == found))
    {
        return mismatch("audience", "aud", expected);
    }
    Ok(())
}
