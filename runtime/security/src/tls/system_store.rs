//! Loads the system's CAs, and remembers what was wrong with them.
//!
//! An empty or partly unreadable store is not an error at start-up, because the process may never open a
//! connection that needs these CAs. The defect is reported when a handshake fails because of it.

use std::env;
use std::sync::Arc;

use rustls::{CertificateError, OtherError};

use super::trust::Trust;

/// If one of these is set, the loader reads only what they name.
const VARIABLES: [&str; 2] = ["SSL_CERT_FILE", "SSL_CERT_DIR"];
const DEFAULT_PLACE: &str = if cfg!(target_os = "macos") { "the keychains" } else { "/etc/ssl and /etc/pki" };
/// How many errors a message lists. A directory can have one for each of its files.
const MAX_ERRORS: usize = 3;

/// Why the system's trust store may lack the CA of a good certificate.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum StoreDefect {
    #[error("the system's trust store has no CA certificates (looked in {place}{})", after_place(.errors))]
    Empty { place: String, errors: Vec<String> },
    #[error(
        "the peer's certificate is not signed by a trusted CA, but part of the system's trust store could \
         not be read ({})",
        .errors.join("; ")
    )]
    Incomplete { errors: Vec<String> },
}

/// Formats the errors to follow the place in a message, each after a semicolon.
fn after_place(errors: &[String]) -> String {
    errors.iter().flat_map(|error| ["; ", error]).collect()
}

impl StoreDefect {
    /// Returns the error to report for a certificate that this store has refused.
    pub(super) fn explain(&self, error: CertificateError) -> CertificateError {
        // An empty store refuses every certificate, so report that instead of the certificate's own error.
        if matches!(self, StoreDefect::Empty { .. }) || error == CertificateError::UnknownIssuer {
            CertificateError::Other(OtherError(Arc::new(self.clone())))
        } else {
            error
        }
    }

    /// Says how to fix the defect. `trust_setting` says where the trusted CAs of the connection are
    /// configured.
    pub(super) fn remedy(&self, trust_setting: &str) -> String {
        let repair = match self {
            StoreDefect::Empty { .. } => {
                "install the package ca-certificates, point SSL_CERT_FILE at a PEM file of CAs"
            }
            StoreDefect::Incomplete { .. } => "fix that",
        };
        format!("{repair}, or name the peer's CA in {trust_setting}")
    }
}

/// Loads the system's CAs. Also returns the defect of the store, if it is empty or partly unreadable.
pub(super) fn load() -> (Trust, Option<StoreDefect>) {
    let loaded = rustls_native_certs::load_native_certs();
    let trust = Trust::new(loaded.certs);

    let mut errors: Vec<String> = loaded.errors.iter().take(MAX_ERRORS).map(ToString::to_string).collect();
    if loaded.errors.len() > MAX_ERRORS {
        errors.push(format!("and {} more", loaded.errors.len() - MAX_ERRORS));
    }

    let defect = if trust.certificates.is_empty() {
        Some(StoreDefect::Empty { place: place(), errors })
    } else if errors.is_empty() {
        None
    } else {
        Some(StoreDefect::Incomplete { errors })
    };
    (trust, defect)
}

/// Describes where the loader looks.
fn place() -> String {
    let variables: Vec<String> = VARIABLES
        .iter()
        .filter_map(|name| Some(format!("{name}={}", env::var_os(name)?.display())))
        .collect();
    if variables.is_empty() { DEFAULT_PLACE.to_owned() } else { variables.join(" and ") }
}

#[cfg(test)]
mod tests {
    use std::env;
    use std::fs;
    use std::path::Path;
    use std::process::Command;
    use std::sync::Arc;

    use tokio::net::{TcpListener, TcpStream};

    use crate::HttpService;
    use crate::endpoint::Endpoint;
    use crate::tls::{ClientAuth, TlsSettings, accept, connect};

    /// Set in the child process: the text that each error must contain.
    const EXPECTED: &str = "MINIKAFKA_TEST_TLS_ERROR";

    /// Starts a TLS server. Returns its port and its self-signed certificate.
    async fn server() -> (u16, String) {
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let settings = TlsSettings::load(&|key| match key {
            "ssl.keystore.key" => Some(identity.signing_key.serialize_pem()),
            "ssl.keystore.certificate.chain" => Some(identity.cert.pem()),
            _ => None,
        });
        let config = Arc::new(settings.unwrap().server_config(ClientAuth::None).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let _ = accept(config.clone(), tcp).await;
            }
        });
        (port, identity.cert.pem())
    }

    async fn handshake(port: u16, trusted: Option<&str>) -> Result<(), String> {
        let lookup = |key: &str| match key {
            "ssl.truststore.certificates" => trusted.map(str::to_owned),
            _ => None,
        };
        let config = TlsSettings::load(&lookup).unwrap().client_config().unwrap();
        let tcp = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        connect(Arc::new(config), "127.0.0.1", tcp).await.map(drop).map_err(|error| error.to_string())
    }

    async fn check_every_user_of_the_system_store(expected: &str) {
        let (port, certificate) = server().await;
        let url = format!("https://127.0.0.1:{port}");
        let jwks = Endpoint::parse("url", &url, &|_| None).unwrap();
        let registry = HttpService::new("url", &url, "registry.ca", None).unwrap();

        for (error, setting) in [
            (handshake(port, None).await.unwrap_err(), "ssl.truststore.location"),
            (jwks.read(None).await.unwrap_err().to_string(), "inside sasl.jaas.config"),
            (registry.get("/").await.unwrap_err().to_string(), "registry.ca"),
        ] {
            assert!(error.contains(expected) && error.contains(setting), "{error}");
        }
        assert_eq!(handshake(port, Some(&certificate)).await, Ok(()));
    }

    /// The test runs itself in a child process for each case, because the environment selects the store.
    #[tokio::test]
    async fn an_error_names_the_defect_of_the_system_store() {
        if let Ok(expected) = env::var(EXPECTED) {
            return check_every_user_of_the_system_store(&expected).await;
        }

        let unrelated = env::temp_dir().join(format!("minikafka-system-store-{}.pem", std::process::id()));
        fs::write(&unrelated, server().await.1).unwrap();
        let missing = Path::new("/missing");
        let cases = [
            (Path::new("/dev/null"), None, "has no CA certificates (looked in SSL_CERT_FILE=/dev/null); "),
            (missing, None, "(looked in SSL_CERT_FILE=/missing; failed to read PEM from file: No such file"),
            (&unrelated, Some(missing), "could not be read (opening directory: No such file"),
            (&unrelated, None, "the peer's certificate is not signed by a trusted CA"),
        ];
        let outputs = cases.map(|(file, directory, expected)| {
            Command::new(env::current_exe().unwrap())
                .arg("an_error_names_the_defect_of_the_system_store")
                .env(EXPECTED, expected)
                .env("SSL_CERT_FILE", file)
                .env_remove("SSL_CERT_DIR")
                .envs(directory.map(|directory| ("SSL_CERT_DIR", directory)))
                .output()
        });
        fs::remove_file(&unrelated).unwrap();

        for output in outputs {
            let text = String::from_utf8(output.unwrap().stdout).unwrap();
            assert!(text.contains("1 passed"), "{text}");
        }
    }
}
