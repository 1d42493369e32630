//! The server certificates that a client accepts as Java does, and those that it refuses.

use crate::handshake::{Peer, one_way};

fn server(file: &str) -> Peer {
    Peer::default().with_key(file)
}

#[tokio::test]
async fn a_trust_store_may_be_one_certificate_in_der() {
    let outcome = one_way(&Peer::trusting("ca.der"), &server("localhost.pem"), "localhost").await;
    assert!(outcome.is_accepted(), "{outcome:?}");
}

#[tokio::test]
async fn without_a_dns_name_the_common_name_is_the_host_name() {
    let client = Peer::trusting("ca.crt");
    for file in ["v1-server.pem", "ip-only.pem", "employee.pem"] {
        let by_name = one_way(&client, &server(file), "localhost").await;
        assert!(by_name.is_accepted(), "{file}: {by_name:?}");

        let by_address = one_way(&client, &server(file), "127.0.0.1").await;
        assert!(by_address.is_refused_by_client("not valid for the host name"), "{file}: {by_address:?}");
    }
}

#[tokio::test]
async fn a_version_1_certificate_needs_the_signature_of_its_ca() {
    let outcome = one_way(&Peer::trusting("false-ca.crt"), &server("v1-server.pem"), "localhost").await;
    assert!(outcome.is_refused_by_client("trusted CA"), "{outcome:?}");
}

#[tokio::test]
async fn a_restricted_ca_cannot_vouch_for_a_broker_by_its_common_name() {
    let outcome = one_way(&Peer::trusting("ca.crt"), &server("outside-team.pem"), "localhost").await;
    assert!(outcome.is_refused_by_client("common name is outside the name constraints"), "{outcome:?}");
}
