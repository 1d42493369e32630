//! Performs TLS handshakes and explains why they fail.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, ClientConfig, Error, InvalidMessage, ServerConfig};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::certificate::date;
use super::restrictions::Restriction;
use super::system_store::StoreDefect;
use crate::stream::Stream;

const READ_BUFFER: usize = 64 << 10;
/// How many encrypted bytes rustls may buffer for the socket. This is also the size of the largest write.
const WRITE_BUFFER: usize = 256 << 10;
/// How long a rejected peer has to read the alert.
const LINGER: Duration = Duration::from_millis(500);
/// The encoded object identifiers of signature algorithms that are too weak.
const REFUSED_SIGNATURES: &[(&[u8], &str)] = &[
    (&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x04], "MD5"),
    (&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x05], "SHA-1"),
    (&[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x01], "SHA-1"),
    (&[0x2a, 0x86, 0x48, 0xce, 0x38, 0x04, 0x03], "DSA and SHA-1"),
    (&[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x03, 0x02], "DSA"),
];

/// Why a TLS connection could not be established.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HandshakeError {
    /// One side rejected the other. A retry fails in the same way.
    #[error("{}", explain_rejection(.0, "ssl.truststore.location"))]
    Rejected(Error),
    /// The peer closed the connection.
    #[error(
        "the peer closed the connection during the TLS handshake; it may not use TLS (protocol mismatch)"
    )]
    Closed,
    /// The network failed.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> HandshakeError {
        match (error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()), error.kind()) {
            (Some(rejection), _) => HandshakeError::Rejected(rejection.clone()),
            (None, io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => HandshakeError::Closed,
            (None, _) => HandshakeError::Io(error),
        }
    }
}

/// Performs the client's handshake. With TLS 1.3, the first read reports a rejected client certificate.
///
/// # Errors
/// The handshake failed. The caller applies a timeout.
pub async fn connect(
    config: Arc<ClientConfig>,
    host: &str,
    tcp: TcpStream,
) -> Result<Stream, HandshakeError> {
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .map_err(|_| io::Error::other(format!("{host} is not a valid host name for TLS")))?;
    let tcp = BufReader::with_capacity(READ_BUFFER, tcp);
    let mut tls = Box::pin(TlsConnector::from(config).connect(name, tcp)).await?;
    tls.get_mut().1.set_buffer_limit(Some(WRITE_BUFFER));
    Ok(Stream::Tls(Box::new(tls.into())))
}

/// Performs the server's handshake.
///
/// # Errors
/// The handshake failed. The caller applies a timeout.
pub async fn accept(config: Arc<ServerConfig>, tcp: TcpStream) -> Result<Stream, HandshakeError> {
    let tcp = BufReader::with_capacity(READ_BUFFER, tcp);
    let (error, mut tcp) = match Box::pin(TlsAcceptor::from(config).accept(tcp).into_fallible()).await {
        Ok(mut tls) => {
            tls.get_mut().1.set_buffer_limit(Some(WRITE_BUFFER));
            return Ok(Stream::Tls(Box::new(tls.into())));
        }
        Err(failed) => failed,
    };
    // Closing with unread input resets the connection, and the peer would report that instead of the alert.
    if tcp.shutdown().await.is_ok() {
        let _ = tokio::time::timeout(LINGER, tokio::io::copy_buf(&mut tcp, &mut tokio::io::sink())).await;
    }
    Err(error.into())
}

/// Says why a handshake was rejected, and how to fix that. `trust_setting` says where the trusted CAs of this
/// connection are configured.
pub(crate) fn explain_rejection(error: &Error, trust_setting: &str) -> String {
    let reason = match error {
        Error::InvalidCertificate(CertificateError::Other(other))
            if let Some(defect) = other.0.downcast_ref::<StoreDefect>() =>
        {
            format!("{defect}; {}", defect.remedy(trust_setting))
        }
        Error::InvalidCertificate(problem) => {
            format!("the peer's certificate {}", certificate_problem(problem, trust_setting))
        }
        Error::AlertReceived(alert) => format!("{} (alert {alert:?})", alert_meaning(*alert)),
        Error::NoCertificatesPresented => "the peer sent no certificate, but one is required".to_owned(),
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => "protocol mismatch: the peer does not use TLS; check security.protocol and the port".to_owned(),
        Error::PeerIncompatible(detail) => format!(
            "protocol mismatch: no TLS version or cipher suite in common ({detail:?}); check \
             ssl.enabled.protocols and ssl.cipher.suites"
        ),
        other => other.to_string(),
    };
    format!("TLS handshake failed: {reason}")
}

/// Says what is wrong with a certificate, and how to fix it. The text follows "the peer's certificate".
fn certificate_problem(problem: &CertificateError, trust_setting: &str) -> String {
    match problem {
        CertificateError::ExpiredContext { not_after, .. } => format!("expired on {}", date(*not_after)),
        CertificateError::Expired => "has expired".to_owned(),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid until {}; check the clocks", date(*not_before))
        }
        CertificateError::NotValidForNameContext { expected, presented } => format!(
            "is not valid for the host name {}; its subject alternative names are [{}]",
            expected.to_str(),
            presented.join(", ").replace(char::is_control, "?")
        ),
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!(
                "is not signed by a trusted CA; add its CA, which needs CA:TRUE, to {trust_setting} (to a PKCS#12 or \
                 JKS file with `keytool -importcert`)"
            )
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { signature_algorithm_id: id, .. } => {
            // The object identifier follows two bytes of DER, its tag and its length.
            let known = REFUSED_SIGNATURES.iter().find(|(oid, _)| id.get(2..).is_some_and(|id| id.starts_with(oid)));
            let name = known.map_or("an unsupported algorithm", |(_, name)| name);
            format!("or its issuer is signed with {name}; issue it again with SHA-256 and an RSA or ECDSA key")
        }
        CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "or its CA has an unsupported kind of key; use RSA, Ed25519, or ECDSA with P-256, P-384 or P-521".to_owned()
        }
        CertificateError::InvalidPurpose => {
            "or its issuer has an extendedKeyUsage that excludes this use; a client needs clientAuth, a server \
             serverAuth, and a node both".to_owned()
        }
        CertificateError::Other(other) if other.0.is::<Restriction>() => other.to_string(),
        CertificateError::Other(other) => match other.0.downcast_ref::<webpki::Error>() {
            Some(webpki::Error::UnsupportedCertVersion | webpki::Error::EndEntityUsedAsCa) => {
                "has an intermediate that is not an X.509 v3 CA; issue that again with CA:TRUE".to_owned()
            }
            Some(webpki::Error::CaUsedAsEndEntity) => {
                "is an untrusted or CA certificate; issue one with CA:FALSE".to_owned()
            }
            Some(webpki::Error::UnsupportedCriticalExtension) => {
                "or its issuer has a critical extension that is not supported: an unknown one, a policy with a \
                 qualifier, a mapping of anyPolicy, or requireExplicitPolicy; issue it again without that".to_owned()
            }
            Some(webpki::Error::NameConstraintViolation) => {
                "or its issuer has a subjectAltName outside the name constraints of its CA, or a URI or otherName \
                 under a constraint of that kind, which is not supported; issue it again without that name".to_owned()
            }
            Some(webpki::Error::PathLenConstraintViolated) => {
                "has more intermediates than the pathlen of a CA allows; issue it from a higher CA".to_owned()
            }
            _ => format!("is invalid ({:.60}); issue it again", other.to_string()),
        },
        other => format!("is invalid ({:.60}); issue it again", other.to_string()),
    }
}

fn alert_meaning(alert: AlertDescription) -> &'static str {
    match alert {
        AlertDescription::CertificateExpired => {
            "the peer reports that our certificate has expired or is not valid yet"
        }
        AlertDescription::CertificateRequired => {
            "the peer requires a client certificate; set ssl.keystore.location"
        }
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "the peer does not trust the CA of our certificate"
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate => {
            "the peer rejected our certificate or expected one; check its CA, expiry and host names, and the peer's log"
        }
        AlertDescription::ProtocolVersion => {
            "protocol mismatch: no TLS version in common; check ssl.enabled.protocols"
        }
        AlertDescription::HandshakeFailure => {
            "no cipher suite in common, or the peer requires a client certificate"
        }
        _ => "the peer aborted",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_webpki_is_explained_or_named() {
        let problem = |error: webpki::Error| {
            certificate_problem(
                &CertificateError::Other(rustls::OtherError(Arc::new(error))),
                "the trust store",
            )
        };
        assert!(problem(webpki::Error::CaUsedAsEndEntity).ends_with("issue one with CA:FALSE"));
        assert_eq!(
            problem(webpki::Error::MalformedExtensions),
            "is invalid (MalformedExtensions); issue it again"
        );
    }
}
