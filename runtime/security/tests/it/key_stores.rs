//! The PKCS#12 and JKS files that keytool writes.

use crate::handshake::{PASSWORD, Peer, mutual, one_way, recorded};

/// The key in `ec.jks` has a password of its own.
const KEY_PASSWORD: &str = "schlüssel-secret";

fn trusting_with_password(file: &str) -> Peer {
    Peer::trusting(file).with("ssl.truststore.password", PASSWORD)
}

#[track_caller]
fn assert_not_loaded(peer: &Peer, reason: &str) {
    let error = peer.load().expect_err(reason).to_string();
    assert!(error.contains(reason), "{error}");
    assert!(!error.contains(PASSWORD), "{error}");
}

#[tokio::test]
async fn a_pkcs12_file_is_both_key_store_and_trust_store() {
    let server = Peer::default().with_key("ec.p12");
    let outcome = one_way(&trusting_with_password("ec.p12"), &server, "localhost").await;
    assert!(outcome.is_accepted(), "{outcome:?}");
}

#[tokio::test]
async fn both_sides_may_use_jks_files() {
    let server = Peer::trusting("trust.jks").with_key("ec.jks").with("ssl.key.password", KEY_PASSWORD);
    let client = trusting_with_password("ec.jks").with_key("alice.jks").with("ssl.keystore.type", "JKS");

    let outcome = mutual(&client, &server).await;
    assert!(outcome.is_accepted(), "{outcome:?}");
}

#[tokio::test]
async fn a_jks_trust_store_needs_no_password() {
    let server = Peer::default().with_key("localhost.pem");
    let outcome = one_way(&Peer::trusting("trust.jks"), &server, "localhost").await;
    assert!(outcome.is_accepted(), "{outcome:?}");
}

#[tokio::test]
async fn a_jks_key_is_served_with_its_own_chain() {
    let server = Peer::trusting("trusted.pem").with_key("localhost.pem");
    let outcome = mutual(&Peer::trusting("ca.crt").with_key("chain.jks"), &server).await;
    assert!(outcome.is_accepted(), "{outcome:?}");
}

#[test]
fn a_wrong_password_is_named() {
    let client = Peer::trusting("trust.jks").with("ssl.truststore.password", "wrong");
    assert_not_loaded(&client, "ssl.truststore.password is wrong");
    assert_not_loaded(&Peer::default().with_key("ec.jks"), "ssl.key.password is wrong");
}

#[test]
fn a_truncated_jks_file_is_refused() {
    let complete = std::fs::read(recorded("alice.jks")).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cut.jks");

    for length in [4, 30, 200, complete.len() - 1] {
        std::fs::write(&path, &complete[..length]).unwrap();
        assert_not_loaded(&Peer::default().with_key(&path.to_string_lossy()), "truncated or damaged");
    }
}
