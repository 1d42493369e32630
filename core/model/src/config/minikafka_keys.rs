//! The broker and controller keys that Kafka does not have, sorted by name. [`table`](super::table) explains
//! the notation.

use super::key::Check::{Any, AtLeast, Between, NonEmpty, OneOf};
use super::key::Kind::{Boolean, Int, List, Long, Password, String};
use super::key::Update::{ClusterWide, ReadOnly};
use super::table::Effect::Implemented;
use super::table::{key, key_table};

key_table! {
    key("minikafka.auto.finalize.enable", Boolean, Some("false"), Any, ReadOnly, Implemented)
        .text("Whether a controller finalizes the highest minikafka.version as soon as every node supports \
               it. No node can be rolled back after that. minikafka up enables it.")
        => MINIKAFKA_AUTO_FINALIZE_ENABLE: Key<bool>;
    key("minikafka.cluster.copy.name", String, None, NonEmpty, ReadOnly, Implemented)
        .text("Gives a restored copy of a cluster an identity of its own. A node connects only to nodes with \
               the same value, so the copy and its original stay apart.")
        => MINIKAFKA_CLUSTER_COPY_NAME: Key<Text>;
    key("minikafka.cluster.id", String, None, NonEmpty, ReadOnly, Implemented)
        .text("The cluster id (also CLUSTER_ID in the environment). Required for a new data directory, and \
               must match an existing one.")
        => MINIKAFKA_CLUSTER_ID: Key<Text>;
    key("minikafka.create.topics", String, None, Any, ReadOnly, Implemented)
        .text("Topics that a broker creates at each start unless they exist, as in \
               `orders:3:1,users:1:1:compact`: name, partitions, replicas and cleanup policy. A container \
               takes them from KAFKA_CREATE_TOPICS.")
        => MINIKAFKA_CREATE_TOPICS: Key<Text>;
    key("minikafka.fast.failover.enable", Boolean, Some("false"), Any, ReadOnly, Implemented)
        .text("Whether a controller fences a broker whose connection closed and whose port refuses a new \
               one, without waiting for its session to expire.");
    key("minikafka.force.registration.over", List, Some(""), Any, ReadOnly, Implemented)
        .text("Lets a node whose host was replaced take its id back. The value is the replacement's \
               directory id, from the error that refuses the node. Records that only the replacement has are \
               no longer served.")
        => MINIKAFKA_FORCE_REGISTRATION_OVER: Key<List>;
    key("minikafka.front.threads", Int, Some("1"), Between(1, 64), ReadOnly, Implemented)
        .text("The number of network threads, which serve clients and followers. If unset, half the number \
               of cores, from 1 to 8.")
        => MINIKAFKA_FRONT_THREADS: Key<usize>;
    key("minikafka.http.listen", String, None, NonEmpty, ReadOnly, Implemented)
        .text("The address of the HTTP server (health, state, events, metrics): host:port, or :port for all \
               interfaces. If unset, there is none.")
        => MINIKAFKA_HTTP_LISTEN: Key<Text>;
    key("minikafka.http.ssl.enable", Boolean, Some("false"), Any, ReadOnly, Implemented)
        .text("Whether the HTTP server uses TLS.")
        => MINIKAFKA_HTTP_SSL_ENABLE: Key<bool>;
    key("minikafka.http.token", Password, None, NonEmpty, ReadOnly, Implemented)
        .text("The bearer token that the HTTP routes require, except /health/live and /health/ready.")
        => MINIKAFKA_HTTP_TOKEN: Key<Text>;
    key("minikafka.initial.brokers.wait.ms", Long, Some("5000"), AtLeast(0), ReadOnly, Implemented)
        .text("How long after its start a broker waits for others before it gives an internal topic fewer \
               replicas than the default.")
        => MINIKAFKA_INITIAL_BROKERS_WAIT_MS: Key<Duration>;
    key("minikafka.initial.scram.credentials", Password, None, Any, ReadOnly, Implemented)
        .text("The SCRAM users that a controller creates in a new cluster, separated by semicolons, each as \
               in `SCRAM-SHA-256=[name=admin,password=secret]`.");
    key("minikafka.lab.faults.enable", Boolean, Some("false"), Any, ReadOnly, Implemented)
        .text("Enables /v1/faults, which cuts or delays links and slows disks. For exercises and tests \
               only.")
        => MINIKAFKA_LAB_FAULTS_ENABLE: Key<bool>;
    key("minikafka.lab.faults.initial", String, None, NonEmpty, ReadOnly, Implemented)
        .text("The faults that a broker starts with, as a JSON array of bodies for /v1/faults. The lab sets it \
               when it restarts a broker whose link or disk is slow.")
        => MINIKAFKA_LAB_FAULTS_INITIAL: Key<Text>;
    key("minikafka.log.format", String, Some("text"), OneOf(&["text", "json"]), ReadOnly, Implemented)
        .text("The format of log lines: text in Kafka's style, or one JSON object per line.")
        => MINIKAFKA_LOG_FORMAT: Key<Text>;
    key("minikafka.log.scrub.bytes.per.second", Long, Some("8388608"), AtLeast(0), ReadOnly, Implemented)
        .text("The maximum read rate of the background scrub, which verifies the checksums of stored \
               batches; 0 disables it.")
        => MINIKAFKA_LOG_SCRUB_BYTES_PER_SECOND: Key<usize>;
    key("minikafka.log.scrub.interval.ms", Long, Some("86400000"), AtLeast(1), ReadOnly, Implemented)
        .text("The time from the end of one scrub of all logs to the start of the next. The first begins \
               shortly after start.")
        => MINIKAFKA_LOG_SCRUB_INTERVAL_MS: Key<Duration>;
    key("minikafka.node.subjects", String, None, Any, ReadOnly, Implemented)
        .text("The certificate subjects, separated by semicolons, that count as nodes of this cluster in \
               addition to the node's own.")
        => MINIKAFKA_NODE_SUBJECTS: Key<Text>;
    key("minikafka.ready.file", String, None, NonEmpty, ReadOnly, Implemented)
        .text("A file to which the node writes its bound addresses once it is ready.")
        => MINIKAFKA_READY_FILE: Key<Text>;
    key("minikafka.replica.fetch.max.in.flight", Int, Some("1"), Between(1, 64), ClusterWide, Implemented)
        .text("How many fetches each fetcher thread keeps in flight. 1 matches Kafka; raise it on a follower \
               that is far from its leaders.")
        => MINIKAFKA_REPLICA_FETCH_MAX_IN_FLIGHT: Key<usize>;
    key("minikafka.replica.fetcher.spread", String, Some("even"), OneOf(&["even", "kafka"]), ReadOnly,
        Implemented)
        .text("How partitions are assigned to fetcher threads: evenly, or by Kafka's hash, which can leave \
               threads idle.")
        => MINIKAFKA_REPLICA_FETCHER_SPREAD: Key<Text>;
    key("minikafka.replica.straggler.ms", Int, Some("0"), AtLeast(0), ClusterWide, Implemented)
        .text("How long a write with acks=all waits for a follower after enough others have it. The follower \
               then leaves the ISR for 5 to 30 s. 0 waits for replica.lag.time.max.ms, as Kafka does.");
}
