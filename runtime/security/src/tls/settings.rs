//! Builds rustls configurations from Kafka's `ssl.*` keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_model::config::{Resolved, broker_key};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};
use x509_parser::prelude::{ParsedExtension, X509Certificate};
use x509_parser::time::ASN1Time;

use super::certificate::{is_self_issued, is_version_1, parse};
use super::ecdsa;
use super::provider::provider;
use super::store::{Password, Store};
use super::system_store;
use super::trust::{Peer, Trust};
use super::verifier::{ClientVerifier, ServerVerifier};
use crate::error::SetupError;

/// Returns the value of a key, or `None` if it is not set.
type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The keys that contribute to a store. The last two of the key store are librdkafka's, for clients.
const KEY_STORE: &[&str] = &[
    "ssl.keystore.location",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.key.location",
    "ssl.certificate.location",
];
const TRUST_STORE: &[&str] = &["ssl.truststore.location", "ssl.truststore.certificates"];

/// Where a key is set, from the least to the most specific.
#[derive(PartialEq, PartialOrd)]
enum Level {
    Node,
    Listener,
    Dynamic,
}

/// Whether a server requests client certificates (`ssl.client.auth`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// No certificate is requested.
    None,
    /// A certificate is optional, but must be valid if it is sent.
    Requested,
    /// A valid certificate is required.
    Required,
}

/// The loaded stores and TLS options of a listener or client.
#[derive(Debug, Clone)]
pub struct TlsSettings {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    /// Whether `ssl.protocol` limits outgoing connections to TLS 1.2.
    connects_with_tls12: bool,
    /// The key store's private key and certificate chain.
    identity: Option<Arc<CertifiedKey>>,
    trust: Option<Arc<Trust>>,
    check_host_name: bool,
}

impl TlsSettings {
    /// Loads the settings of a node's listener.
    ///
    /// # Errors
    /// As [`TlsSettings::load`].
    pub fn of_listener(config: &Resolved, listener: &str) -> Result<TlsSettings, SetupError> {
        TlsSettings::with_overrides(config, listener, &BTreeMap::new())
    }

    /// Like [`TlsSettings::of_listener`], but `overrides` take precedence. `overrides` are the listener's
    /// dynamic settings, without its prefix.
    pub(super) fn with_overrides(
        config: &Resolved,
        listener: &str,
        overrides: &BTreeMap<String, String>,
    ) -> Result<TlsSettings, SetupError> {
        let level = |key: &str| {
            if overrides.contains_key(key) {
                Level::Dynamic
            } else if config.listener_override(listener, key).is_some() {
                Level::Listener
            } else {
                Level::Node
            }
        };
        TlsSettings::load(&|key| {
            // Keys that only clients have, such as librdkafka's, count as unset.
            broker_key(key)?;
            // A store can be given as a file or as PEM text, under different keys. Ignore this key if another
            // key of the same store is set at a more specific level. For example, a listener's
            // `ssl.keystore.key` replaces the node's `ssl.keystore.location`.
            let store = [KEY_STORE, TRUST_STORE].into_iter().find(|store| store.contains(&key));
            let is_replaced = store.is_some_and(|store| store.iter().any(|other| level(other) > level(key)));
            let value =
                overrides.get(key).map(String::as_str).or_else(|| config.listener_text(listener, key));
            (!is_replaced).then(|| value.unwrap_or_default().to_owned())
        })
    }

    /// Loads the settings that `lookup` returns by key, and reads the files that they name.
    ///
    /// # Errors
    /// A value is invalid, or a store cannot be read or decrypted.
    pub fn load(lookup: Lookup<'_>) -> Result<TlsSettings, SetupError> {
        const IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";
        let check_host_name = match lookup(IDENTIFICATION).map(|it| it.to_ascii_lowercase()).as_deref() {
            None | Some("https") => true,
            Some("" | "none") => false,
            Some(_) => return Err(SetupError::invalid(IDENTIFICATION, "expected https or an empty value")),
        };

        // For all other keys, an empty value counts as unset.
        let get = &|key: &str| lookup(key).filter(|value| !value.is_empty());
        const STORE_TYPES: [&str; 4] = ["PEM", "PKCS12", "JKS", "JCEKS"];
        for key in ["ssl.keystore.type", "ssl.truststore.type"] {
            if get(key).is_some_and(|kind| !STORE_TYPES.contains(&&*kind.to_ascii_uppercase())) {
                return Err(SetupError::invalid(key, "expected PEM or PKCS12, or JKS"));
            }
        }
        let connects_with_tls12 = match get("ssl.protocol").as_deref() {
            None | Some("TLSv1.3" | "TLS" | "SSL") => false,
            Some("TLSv1.2") => true,
            Some(_) => return Err(SetupError::invalid("ssl.protocol", "expected TLSv1.2 or TLSv1.3")),
        };

        // The lists use Java's names: `TLS_AES_128_GCM_SHA256` for rustls's `TLS13_AES_128_GCM_SHA256`, and
        // `TLSv1.3` for `TLSv1_3`.
        let mut provider = provider();
        retain_listed(get, "ssl.cipher.suites", &mut provider.cipher_suites, |suite| {
            format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
        })?;
        let mut versions = vec![&TLS13, &TLS12];
        retain_listed(get, "ssl.enabled.protocols", &mut versions, |it| {
            format!("{:?}", it.version).replace('_', ".")
        })?;
        versions.retain(|version| provider.cipher_suites.iter().any(|suite| suite.version() == *version));

        Ok(TlsSettings {
            identity: load_key_store(get, &provider)?.map(Arc::new),
            trust: load_trust_store(get)?.map(Arc::new),
            provider: Arc::new(provider),
            versions,
            connects_with_tls12,
            check_host_name,
        })
    }

    /// The certificate of the key store.
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.identity.as_ref()?.cert.first()
    }

    pub(super) fn trusting_nobody(&self) -> TlsSettings {
        TlsSettings { trust: Some(Arc::default()), ..self.clone() }
    }

    pub(super) fn has_trust(&self) -> bool {
        self.trust.is_some()
    }

    /// Whether a node with the same trust store accepts the certificate, as a server and as a client.
    pub(super) fn is_node_identity(&self, now: UnixTime) -> bool {
        let chain = self.identity.as_ref().and_then(|identity| identity.cert.split_first());
        let Some((trust, (leaf, issuers))) = self.trust.as_ref().zip(chain) else { return false };
        !is_version_1(leaf)
            && [Peer::Client, Peer::Server].iter().all(|it| trust.verify(*it, leaf, issuers, now).is_ok())
    }

    /// Returns the configuration for accepting connections.
    ///
    /// # Errors
    /// There is no key store, or client certificates are requested and there is no trust store.
    pub fn server_config(&self, client_auth: ClientAuth) -> Result<ServerConfig, SetupError> {
        let identity = self.identity.clone().ok_or_else(|| {
            SetupError::missing(
                KEY_STORE[0],
                "TLS needs a PEM, PKCS#12 or JKS file with a key and its certificate",
            )
        })?;
        let verifier: Arc<dyn ClientCertVerifier> = match (client_auth, self.trust.clone()) {
            (ClientAuth::None, _) => Arc::new(NoClientAuth),
            (_, Some(trust)) => {
                Arc::new(ClientVerifier { trust, required: client_auth == ClientAuth::Required })
            }
            (_, None) => {
                let remedy = "set it to the CA that signs the peers' certificates";
                return Err(SetupError::missing(TRUST_STORE[0], remedy));
            }
        };
        let mut config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.versions)
            .map_err(|_| no_usable_version())?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        // A resumed session would skip the check of the certificates' expiry.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    /// Returns the configuration for opening connections. Without a trust store, it uses the system's CAs.
    ///
    /// # Errors
    /// The TLS versions and cipher suites exclude each other.
    pub fn client_config(&self) -> Result<ClientConfig, SetupError> {
        let (trust, store_defect) = match &self.trust {
            Some(trust) => (trust.clone(), None),
            None => {
                let (trust, defect) = system_store::load();
                (Arc::new(trust), defect)
            }
        };
        let verifier = ServerVerifier {
            trust,
            store_defect,
            check_host_name: self.check_host_name,
            use_common_name: self.has_trust(),
        };
        let mut versions = self.versions.clone();
        versions.retain(|version| !self.connects_with_tls12 || **version == TLS12);
        let builder = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&versions)
            .map_err(|_| no_usable_version())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        Ok(match self.identity.clone() {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
            None => builder.with_no_client_auth(),
        })
    }
}

fn no_usable_version() -> SetupError {
    SetupError::invalid("ssl.enabled.protocols", "ssl.protocol or ssl.cipher.suites excludes all of them")
}

/// Keeps the items of `all` that the setting `key` lists. An unsupported entry only causes a warning, since
/// omitting it is safe. Fails if no entry is supported.
fn retain_listed<T>(
    get: Lookup<'_>,
    key: &str,
    all: &mut Vec<T>,
    name: fn(&T) -> String,
) -> Result<(), SetupError> {
    let Some(list) = get(key) else { return Ok(()) };
    let built_in: Vec<String> = all.iter().map(name).collect();
    let (listed, unknown): (Vec<&str>, Vec<&str>) =
        list.split(',').map(str::trim).partition(|entry| built_in.iter().any(|name| name == entry));
    if listed.is_empty() {
        return Err(SetupError::invalid(key, format!("expected at least one of {}", built_in.join(", "))));
    }
    if !unknown.is_empty() {
        tracing::warn!("{key}: {} is not supported and is never used", unknown.join(", "));
    }
    all.retain(|item| listed.contains(&name(item).as_str()));
    Ok(())
}

fn password(get: Lookup<'_>, key: &'static str) -> Password {
    Password { key, text: get(key).unwrap_or_default() }
}

/// Reads a store from those of `keys` that are set. Also returns their names, for error messages.
///
/// The first of `keys` names a file with the complete store, and cannot be combined with the others.
fn read_store(
    get: Lookup<'_>,
    keys: &[&str],
    store_password: &Password,
    key_password: Option<&Password>,
) -> Result<Option<(Store, String)>, SetupError> {
    let mut store = Store::default();
    let mut names = Vec::new();
    for (key, value) in keys.iter().filter_map(|key| Some((*key, get(key)?))) {
        if key != keys[0] && get(keys[0]).is_some() {
            return Err(SetupError::invalid(key, format!("cannot be combined with {}", keys[0])));
        }
        let (name, added) = match key.ends_with(".location") {
            true if value.contains("-----BEGIN") => return Err(SetupError::invalid(key, "expected a path")),
            true => (format!("{key}={value}"), store.add_file(&value, store_password, key_password)),
            false => (key.to_owned(), store.add_pem(value.as_bytes(), key_password)),
        };
        added.map_err(|error| SetupError::invalid(&name, error))?;
        names.push(name);
    }
    Ok((!names.is_empty()).then(|| (store, names.join(" and "))))
}

/// Loads the trust store, if one is configured.
fn load_trust_store(get: Lookup<'_>) -> Result<Option<Trust>, SetupError> {
    let password = password(get, "ssl.truststore.password");
    let Some((store, name)) = read_store(get, TRUST_STORE, &password, None)? else { return Ok(None) };
    let trust = Trust::new(store.certificates);
    if trust.certificates.is_empty() {
        return Err(SetupError::invalid(&name, "contains no valid certificate"));
    }
    Ok(Some(trust))
}

/// Loads the first key of the key store with its certificate chain, if a key store is configured.
fn load_key_store(get: Lookup<'_>, provider: &CryptoProvider) -> Result<Option<CertifiedKey>, SetupError> {
    let of_store = password(get, "ssl.keystore.password");
    let of_key = password(get, "ssl.key.password");
    let Some((store, name)) = read_store(get, KEY_STORE, &of_store, Some(&of_key))? else {
        return Ok(None);
    };
    let invalid = |problem| SetupError::invalid(&name, problem);
    let key = store.keys.into_iter().next().ok_or_else(|| invalid("contains no private key"))?;
    let loaded =
        provider.key_provider.load_private_key(key.clone_key()).ok().or_else(|| ecdsa::load_key(&key));
    let key = loaded.ok_or_else(|| {
        invalid(
            "the key must be RSA with 2048 to 4096 bits, ECDSA with P-256, P-384 or P-521, or Ed25519; \
             create one with `keytool -genkeypair -keyalg RSA`",
        )
    })?;
    let chain = key.public_key().map(|public| chain_of(&public, &store.certificates)).unwrap_or_default();
    let leaf = chain
        .first()
        .and_then(parse)
        .ok_or_else(|| invalid("contains no certificate for the private key"))?;
    let expiry = leaf.validity().not_after;
    if expiry < ASN1Time::now() {
        tracing::warn!("{name}: the certificate expired on {expiry}, so peers will reject it");
    }
    Ok(Some(CertifiedKey::new(chain, key)))
}

/// Returns the certificate of a public key, followed by its issuers. A store has no defined order, and may
/// hold unrelated certificates.
fn chain_of(public_key: &[u8], all: &[CertificateDer<'static>]) -> Vec<CertificateDer<'static>> {
    let all: Vec<_> = all.iter().filter_map(|der| Some((der, parse(der)?))).collect();
    let mut chain = Vec::new();
    // After a renewal, the store may still hold the old certificate or the old issuer. `false` sorts before
    // `true`, so `min_by_key` prefers a certificate that is currently valid.
    let is_outdated = |(_, parsed): &&(_, X509Certificate<'_>)| !parsed.validity().is_valid();
    let mut next =
        all.iter().filter(|(_, parsed)| parsed.public_key().raw == public_key).min_by_key(is_outdated);
    while let Some((der, last)) = next {
        chain.push((*der).clone());
        let issuers = all.iter().filter(|(_, it)| it.subject().as_raw() == last.issuer().as_raw());
        // A root is its own issuer, so its expired predecessor has a matching name. Do not append that one.
        let is_old_root = |it: &_| is_self_issued(last) && is_outdated(it);
        // Prefer an issuer with the right key id, and among those one that is currently valid.
        next = issuers
            .filter(|it| !chain.contains(it.0) && !is_old_root(it))
            .min_by_key(|it| (has_other_key_id(last, &it.1), is_outdated(it)));
    }
    chain
}

/// Whether the key id of `issuer` differs from the authority key id in `certificate`. The certificate was
/// then issued by a CA with the same name but another key. Returns false if either id is absent.
fn has_other_key_id(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    let named = certificate.iter_extensions().find_map(|it| match it.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => id.key_identifier.as_ref(),
        _ => None,
    });
    issuer.iter_extensions().any(|it| match (it.parsed_extension(), named) {
        (ParsedExtension::SubjectKeyIdentifier(own), Some(named)) => own.0 != named.0,
        _ => false,
    })
}
