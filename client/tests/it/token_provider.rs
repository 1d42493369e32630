//! Logins with tokens from the application.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use minikafka_client::{Client, OAuthToken, Record};

use crate::group_fixture::with;
use crate::harness::long_timers;

/// An unsigned JWT for `alice`, until the year 2100.
const TOKEN: &str = "eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbGljZSIsImV4cCI6NDEwMjQ0NDgwMH0.";
const OAUTH: [(&str, &str); 3] = [
    ("security.protocol", "SASL_PLAINTEXT"),
    ("sasl.mechanism", "OAUTHBEARER"),
    ("sasl.login.read.timeout.ms", "1000"),
];

#[tokio::test]
async fn a_provider_may_fail_panic_and_hang_and_its_token_serves_all_connections() {
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
                  unsecuredLoginStringClaim_sub=\"broker\";";
    let cluster = long_timers()
        .set("listener.security.protocol.map", "INSIDE:SASL_PLAINTEXT,BETWEEN:PLAINTEXT,CONTROLLER:PLAINTEXT")
        .set("sasl.enabled.mechanisms", "OAUTHBEARER")
        .set("listener.name.inside.oauthbearer.sasl.jaas.config", module);
    let cluster = cluster.start().await.expect("started");

    let calls = Arc::new(AtomicU32::new(0));
    let counter = calls.clone();
    let builder = with(cluster.client(), &OAUTH).oauth_token_provider(move || {
        let call = counter.fetch_add(1, Ordering::Relaxed);
        async move {
            match call {
                0 => Err("no credentials"),
                1 => panic!("in the provider"),
                2 => std::future::pending().await,
                _ => Ok(OAuthToken::new(TOKEN, Duration::from_secs(3600))),
            }
        }
    });
    let client = builder.build().expect("valid");
    let error = client.connect().await.expect_err("no token");
    assert!(error.to_string().contains("the token provider: \"no credentials\""), "{error}");

    for _ in 0..3 {
        client.producer().send_and_wait(Record::to("t").value("v")).await.expect("stored");
    }
    assert_eq!(calls.load(Ordering::Relaxed), 4);
}

#[test]
fn a_provider_that_would_be_ignored_is_an_error() {
    let token = || OAuthToken::new(TOKEN, Duration::MAX);
    assert!(!format!("{:?}", token()).contains(TOKEN));

    let builder = Client::builder().oauth_token_provider(move || async move { Ok::<_, String>(token()) });
    assert!(builder.connector().expect_err("plaintext").to_string().contains("needs OAUTHBEARER"));
    let builder = with(with(builder, &OAUTH), &[("sasl.oauthbearer.token.endpoint.url", "file:/token")]);
    assert!(builder.connector().expect_err("two sources").to_string().contains("its own token provider"));
}
