//! The client certificates that a listener accepts as Java does, and its reasons to refuse the others.

use crate::handshake::{PASSWORD, Peer, mutual};

const ACCEPTED: &[&str] = &[
    "v1",
    "v1-in-chain",
    "under-v1root",
    "pinned",
    "pinned-v1",
    "sha512",
    "p521",
    "any-purpose",
    "in-team",
    "renewed-issuer",
    "rekeyed-issuer",
    "policies",
    "employee",
    "v1-employee",
    "upper-case",
    "own-address",
    "in-division",
    "in-company-root",
    "number",
    "initials",
    "user-of-company-root",
];

const REFUSED: &[(&str, &str)] = &[
    ("v1-expired", "expired"),
    ("v1-forged", "not signed by a trusted CA"),
    ("v1-constrained", "directory name outside"),
    ("under-v1", "not an X.509 v3 CA"),
    ("v1-under-v1", "not an X.509 v3 CA"),
    ("sibling", "not signed by a trusted CA"),
    ("same-subject", "not signed by a trusted CA"),
    ("under-pinned", "not signed by a trusted CA"),
    ("under-pinned-v1", "not signed by a trusted CA"),
    ("pinned-expired", "expired"),
    ("pinned-server", "a client needs clientAuth"),
    ("server-only", "a client needs clientAuth"),
    ("encipher", "keyUsage without digitalSignature"),
    ("under-crl-signer", "keyUsage lacks keyCertSign"),
    ("under-crl-root", "keyUsage lacks keyCertSign"),
    ("outside-team", "common name is outside the name constraints"),
    ("full-width", "directory name outside"),
    ("outside-company-root", "directory name outside"),
    ("longer-value", "directory name outside"),
    ("other-order", "directory name outside"),
    ("two-values", "directory name outside"),
    ("excluded", "directory name outside"),
    ("other-name", "directory name outside"),
    ("in-outsider", "directory name outside"),
    ("other-email", "email address outside"),
    ("subject-email", "email address outside"),
    ("other-host", "subjectAltName outside"),
    ("other-address", "common name is outside"),
    ("forged-company", "not signed by a trusted CA"),
    ("qualifier", "a policy with a qualifier"),
    ("unknown", "critical extension that is not supported"),
    ("under-explicit", "requireExplicitPolicy"),
    ("under-maps-any", "critical extension that is not supported"),
    ("under-weak", "issuer with an RSA key of fewer than 2048 bits"),
    ("sha1", "signed with SHA-1; issue it again"),
];

/// `trusted.pem` has root CAs, and the certificates whose names begin with `pinned`.
fn server() -> Peer {
    Peer::trusting("trusted.pem").with_key("localhost.pem")
}

fn client(name: &str) -> Peer {
    Peer::trusting("ca.crt").with_key(&format!("{name}.pem"))
}

#[tokio::test]
async fn accepted_certificates_work_with_both_versions_of_tls() {
    for name in ACCEPTED {
        for protocol in ["TLSv1.2", "TLSv1.3"] {
            let outcome = mutual(&client(name).with("ssl.protocol", protocol), &server()).await;
            assert!(outcome.is_accepted(), "{name} with {protocol}: {outcome:?}");
        }
    }
}

#[tokio::test]
async fn refused_certificates_get_their_reason() {
    for (name, reason) in REFUSED {
        let outcome = mutual(&client(name), &server()).await;
        assert!(outcome.is_refused_by_server(reason), "{name} should get {reason:?}: {outcome:?}");
    }
}

#[tokio::test]
async fn a_key_in_a_trust_store_does_not_make_its_ca_trusted() {
    let server = Peer::trusting("alice.p12")
        .with("ssl.truststore.type", "PKCS12")
        .with("ssl.truststore.password", PASSWORD)
        .with_key("localhost.pem");

    let alice = mutual(&Peer::trusting("ca.crt").with_key("alice.p12"), &server).await;
    assert!(alice.is_accepted(), "{alice:?}");

    let bob = mutual(&client("bob"), &server).await;
    assert!(bob.is_refused_by_server("not signed by a trusted CA"), "{bob:?}");
}
