//! Explains which settings have no effect in minikafka.
//!
//! minikafka accepts Kafka's keys even where it does not implement them, and warns about each such setting. A
//! setting can have no effect because of its key (tiered storage), its value (a Java class that is not built
//! in), or the place where it is made (at run time, for a key that is read only at start).
//! [`setting_warning`] covers all three cases.

use super::group_keys::GroupKey;
use super::syntax::ListenerKey;
use super::table::{Effect, Row};
use super::{broker_row, topic_row, without_listener};

/// The only implemented value of `replica.selector.class`.
pub const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The only implemented value of `authorizer.class.name`.
pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The value of `sasl.server.callback.handler.class` that makes a listener accept unsigned OAuth tokens.
pub const UNSECURED_VALIDATOR: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";

/// The values of `sasl.server.callback.handler.class` that verify a token's signature. The second is the
/// class's name in Kafka 3.1 to 3.9.
const SIGNATURE_HANDLERS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];

/// The implemented values of `sasl.oauthbearer.jwt.validator.class`.
const JWT_VALIDATORS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
];

const NODES_USE_CERTIFICATES: &str = "nodes authenticate each other with certificates";
const JAVA_PROVIDERS: &str = "TLS uses rustls instead of Java's security providers";
const DEAD_LETTERS: &str = "share groups have no dead-letter queue";
const TIERED_STORAGE: &str = "tiered storage is not implemented";
const ONE_DIRECTORY: &str = "a broker has one log directory";
const METADATA_LOG: &str = "the metadata log is trimmed by snapshots and has no other settings";
const DEFAULT_REASON: &str = "this Kafka feature is not implemented";

/// Pairs of a substring of a key's name, and the reason why keys with that substring have no effect. The
/// first matching pair applies. Matching by substring also covers keys that are not in the key tables, such
/// as those with a `listener.name.` prefix.
const REASONS: &[(&str, &str)] = &[
    ("sasl.kerberos.", "Kerberos is not implemented"),
    ("gssapi.", "Kerberos is not implemented"),
    ("sasl.oauthbearer.scope.claim.name", "permissions come from ACLs, not from a token's scopes"),
    ("sasl.oauthbearer.assertion.", NODES_USE_CERTIFICATES),
    ("sasl.oauthbearer.client.", NODES_USE_CERTIFICATES),
    ("sasl.oauthbearer.jwt.retriever.", NODES_USE_CERTIFICATES),
    ("sasl.oauthbearer.scope", NODES_USE_CERTIFICATES),
    ("sasl.oauthbearer.token.", NODES_USE_CERTIFICATES),
    ("sasl.mechanism.", NODES_USE_CERTIFICATES),
    ("sasl.login.", NODES_USE_CERTIFICATES),
    ("manager.algorithm", JAVA_PROVIDERS),
    ("ssl.provider", JAVA_PROVIDERS),
    ("ssl.secure.random", JAVA_PROVIDERS),
    ("security.providers", JAVA_PROVIDERS),
    ("delegation.token", "delegation tokens are not implemented"),
    ("remote.", TIERED_STORAGE),
    ("local.retention", TIERED_STORAGE),
    ("tiered", TIERED_STORAGE),
    ("share.dlq", DEAD_LETTERS),
    ("deadletterqueue", DEAD_LETTERS),
    ("share.coordinator.", "the state of share groups is stored in __consumer_offsets"),
    ("share.fetch.", "completed requests are removed immediately"),
    ("group.share.", "a share group is assigned at once by the simple assignor, and keeps its own state"),
    ("group.streams", "streams groups are not implemented; Kafka Streams uses classic groups"),
    ("group.consumer.regex", "regular expressions are matched again whenever topics change"),
    ("group.", "the group coordinator runs on the network threads and batches writes without a delay"),
    ("offsets.load", "offsets are loaded in small steps between requests"),
    ("offsets.topic.compression", "the group coordinator does not compress its records"),
    ("transaction.cleanup.interval", "each transactional id has its own timer, so there is no periodic scan"),
    ("transaction.state.log.load", "transactions are loaded in small steps between requests"),
    ("transaction.two.phase", "two-phase commit is not implemented"),
    ("add.partitions.to.txn", "the coordinator holds a request until the previous transaction completes"),
    ("alter.log.dirs", ONE_DIRECTORY),
    ("replication.quota", "replication throttles use a token bucket instead of sample windows"),
    ("connection.creation.rate", "connections are limited only in number, by max.connections"),
    ("max.connections.per.ip", "connections are limited only in total, by max.connections"),
    ("log.cleaner.threads", "there is one cleaner thread; log.cleaner.enable=false stops compaction"),
    ("log.cleaner.io.buffer", "the cleaner's only adjustable buffer is log.cleaner.dedupe.buffer.size"),
    ("compression.lz4.level", "the lz4 encoder has only one level"),
    ("metric", "metrics are served at /metrics, without reporters or sampling"),
    ("telemetry", "client telemetry is not implemented"),
    ("log.dir", ONE_DIRECTORY),
    ("num.network.threads", "use minikafka.front.threads to set the number of network threads"),
    ("num.io.threads", "requests are handled on the network threads (minikafka.front.threads)"),
    ("log.flush.start.offset", "log start offsets are checkpointed together with the recovery points"),
    ("metadata.log.segment", METADATA_LOG),
    ("metadata.max.retention", METADATA_LOG),
    ("purgatory", "completed requests are removed immediately"),
    ("replica.fetch.min.bytes", "a leader responds to a follower as soon as it has any records"),
    ("replica.socket", "followers fetch over gRPC"),
    ("buffer.bytes", "the kernel sizes the socket buffers"),
    (".class", "Java plugins cannot be loaded"),
    ("listener.name.", "only the implemented ssl.* and sasl.* keys can be set per listener"),
];

/// Where a setting is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// In a node's properties file, environment or command line.
    Static,
    /// At run time, for all brokers.
    ClusterDefault,
    /// At run time, for one broker.
    Broker,
    /// On a topic.
    Topic,
}

/// Looks up a key in [`REASONS`].
fn reason_by_name(key: &str) -> Option<&'static str> {
    REASONS.iter().find(|(part, _)| key.contains(part)).map(|(_, reason)| *reason)
}

/// Whether a key, known or not, concerns encryption, authentication or authorization.
pub fn is_security_key(key: &str) -> bool {
    const KEYWORDS: &[&str] =
        &["ssl.", "sasl.", "security.", "auth", "principal.", "delegation.token.", "super.user", ".acl."];
    let key = ListenerKey::parse(key).map_or(key, |prefixed| prefixed.key);
    // Keys of minikafka, ZooKeeper, Confluent's metrics reporter and groups may contain one of these
    // substrings, but they are not among Kafka's security settings for a node.
    let is_exempt = ["minikafka.", "zookeeper.", "confluent.metrics."].iter().any(|it| key.starts_with(it))
        || GroupKey::from_stored_name(key).is_some();
    !is_exempt && key != "listener.security.protocol.map" && KEYWORDS.iter().any(|part| key.contains(part))
}

/// The keys of a listener's key store and trust store.
pub const STORE_KEYS: &[&str] = &[
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Whether a key is one of [`STORE_KEYS`] with a listener's prefix. No other TLS setting can change at run
/// time.
pub fn is_store_key(key: &str) -> bool {
    ListenerKey::parse(key).is_some_and(|it| it.mechanism.is_none() && STORE_KEYS.contains(&it.key))
}

/// Whether a `listener.name.*` key has an effect.
fn has_effect_per_listener(ListenerKey { mechanism, key, .. }: ListenerKey<'_>) -> bool {
    if matches!(key, "sasl.jaas.config" | "connections.max.reauth.ms") {
        return true;
    }

    // A key may also name a SASL mechanism, as in `listener.name.NAME.oauthbearer.KEY`. Apart from the two
    // keys above, only the OAuth keys have an effect in that form.
    let is_for_oauth = key.starts_with("sasl.oauthbearer.") || key == "sasl.server.callback.handler.class";
    let fits_mechanism = mechanism.is_none_or(|mechanism| mechanism == "oauthbearer" && is_for_oauth);
    let is_tls_or_sasl = key.starts_with("ssl.") || key.starts_with("sasl.");
    let is_node_wide = key.starts_with("ssl.allow.");
    fits_mechanism && is_tls_or_sasl && !is_node_wide && broker_row(key).is_some_and(Row::has_effect)
}

impl Row {
    /// Returns why the key has no effect, or `None` if it is implemented.
    pub(super) fn no_effect(&self) -> Option<&'static str> {
        if self.has_effect() { None } else { reason_by_name(self.definition.name).or(Some(DEFAULT_REASON)) }
    }
}

/// Returns why a broker key has no effect, or `None` if it is implemented.
pub(super) fn no_effect(key: &str) -> Option<&'static str> {
    match broker_row(key) {
        Some(row) => row.no_effect(),
        None if ListenerKey::parse(key).is_some_and(has_effect_per_listener) => None,
        None => reason_by_name(key).or(Some("there is no broker key with this name")),
    }
}

/// Returns why a topic key has no effect, or `None` if it is implemented.
pub fn topic_no_effect(key: &str) -> Option<&'static str> {
    topic_row(key)?.no_effect()
}

fn is_read_at_start(key: &str) -> bool {
    broker_row(key).is_some_and(|row| row.effect == Effect::ReadAtStart)
}

/// Returns why this value of an implemented key is ignored, if it is.
pub(super) fn ignored_value(key: &str, value: &str) -> Option<&'static str> {
    let value = value.trim();
    let must_be_positive = matches!(
        key,
        "controller.quorum.election.backoff.max.ms"
            | "controller.quorum.election.timeout.ms"
            | "controller.quorum.fetch.timeout.ms"
            | "controller.quorum.request.timeout.ms"
            | "log.roll.ms"
    );
    if must_be_positive && value.parse::<i64>().is_ok_and(|number| number < 1) {
        return Some("values below 1 are ignored");
    }

    ignored_class(key, value)
}

/// Returns why a Java class is ignored, if the key names one that is not built in.
fn ignored_class(key: &str, class: &str) -> Option<&'static str> {
    if class.is_empty() {
        return None;
    }

    if key == "replica.selector.class" && class != RACK_AWARE_SELECTOR {
        return Some("only org.apache.kafka.common.replica.RackAwareReplicaSelector is built in");
    }
    if key == "authorizer.class.name" && class != STANDARD_AUTHORIZER {
        return Some("only org.apache.kafka.metadata.authorizer.StandardAuthorizer is built in");
    }

    // The SASL keys may have a listener's prefix.
    let name = without_listener(key);
    let is_built_in_handler = class == UNSECURED_VALIDATOR || SIGNATURE_HANDLERS.contains(&class);
    if name == "sasl.server.callback.handler.class" && !is_built_in_handler {
        return Some(
            "only Kafka's OAuthBearerValidatorCallbackHandler and its unsecured variant are built in",
        );
    }
    if name == "sasl.oauthbearer.jwt.validator.class" && !JWT_VALIDATORS.contains(&class) {
        return Some("only Kafka's DefaultJwtValidator and BrokerJwtValidator are built in");
    }
    None
}

/// Returns the warning for a setting that is accepted but does not do what it does in Kafka.
///
/// The warning never quotes the value, which may be a secret.
pub fn setting_warning(scope: Scope, key: &str, value: &str) -> Option<String> {
    let reason = match scope {
        Scope::Topic => topic_no_effect(key),
        // A listener's key store and trust store are the only TLS settings that can change at run time.
        Scope::Broker if is_store_key(key) => None,
        Scope::Broker | Scope::ClusterDefault if is_read_at_start(key) => {
            Some("it cannot be changed at run time; set it in the broker's configuration file and restart")
        }
        Scope::Broker | Scope::ClusterDefault if is_security_key(key) && no_effect(key).is_none() => {
            Some("TLS, SASL and authorizer settings are read from the configuration file at start")
        }
        Scope::Broker if key == "unclean.leader.election.enable" => {
            Some("the controller ignores per-broker values; set it on the topic or for all brokers")
        }
        Scope::Static | Scope::Broker | Scope::ClusterDefault => {
            no_effect(key).or_else(|| ignored_value(key, value))
        }
    };
    reason.map(|reason| format!("{} has no effect in minikafka: {reason}", key.escape_debug()))
}

/// Returns a warning if a topic's `min.insync.replicas` is above its replication factor, which caps it.
pub fn min_isr_warning(min_insync_replicas: &str, replication_factor: usize) -> Option<String> {
    let minimum: usize = min_insync_replicas.trim().parse().ok()?;
    (minimum > replication_factor).then(|| {
        format!(
            "min.insync.replicas={minimum} is greater than the replication factor, so the effective minimum \
             is {replication_factor}; use a replication factor of at least {minimum} to require {minimum} \
             copies of each write"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::topic_keys;

    #[test]
    fn a_topic_key_and_its_broker_defaults_are_classified_alike() {
        for topic in topic_keys::ROWS {
            for (broker, _) in topic.broker_defaults {
                assert_eq!(no_effect(broker), topic.no_effect(), "{broker}");
            }
        }
    }

    #[test]
    fn warnings_depend_on_scope_and_value() {
        for (scope, key, value, reason) in [
            (Scope::Static, "background.threads", "3", DEFAULT_REASON),
            (Scope::Static, "controller.quorum.fetch.timeout.ms", "0", "below 1"),
            (Scope::Static, "replica.selector.class", "com.example.Selector", "is built in"),
            (Scope::Topic, "remote.storage.enable", "true", TIERED_STORAGE),
            (Scope::Broker, "listeners", "A://:1", "restart"),
            (Scope::Broker, "minikafka.a\nb", "1", "minikafka.a\\nb has no effect"),
            (Scope::ClusterDefault, "cleanup.policy", "compact", "no broker key"),
        ] {
            assert!(setting_warning(scope, key, value).expect(key).contains(reason), "{key}");
        }
        assert_eq!(setting_warning(Scope::Static, "listeners", "A://:1"), None);
        assert_eq!(setting_warning(Scope::Topic, "cleanup.policy", "compact"), None);
    }
}
