//! Metrics of brokers (Kafka semantics 13.1 and 13.2).

use super::Kind::{Counter, Gauge, Times};
use super::TimeUnit::{Milliseconds, Seconds};
use super::metrics;

metrics! {
    BROKER_STATE = Gauge, "kafka_server_kafkaserver_brokerstate" [] "1 starting, 2 recovery (registered and fenced), 3 running, 6 in controlled shutdown.";
    LEADERS = Gauge, "kafka_server_replicamanager_leadercount" [] "Hosted partitions that this broker leads.";
    PARTITIONS = Gauge, "kafka_server_replicamanager_partitioncount" [] "Hosted partitions: led, followed and offline ones.";
    OFFLINE_REPLICAS = Gauge, "kafka_server_replicamanager_offlinereplicacount" [] "Hosted partitions whose log is offline; not replicas on dead brokers.";
    UNDER_REPLICATED = Gauge, "kafka_server_replicamanager_underreplicatedpartitions" [] "Led partitions with fewer members in the committed ISR than replicas (those before a reassignment).";
    UNDER_MIN_ISR = Gauge, "kafka_server_replicamanager_underminisrpartitioncount" [] "Led partitions whose committed ISR is smaller than the effective min.insync.replicas.";
    AT_MIN_ISR = Gauge, "kafka_server_replicamanager_atminisrpartitioncount" [] "Led partitions whose committed ISR is exactly as large as the effective min.insync.replicas.";
    REASSIGNING = Gauge, "kafka_server_replicamanager_reassigningpartitions" [] "Led partitions with a reassignment under way.";
    PRODUCER_IDS = Gauge, "kafka_server_replicamanager_produceridcount" [] "Idempotent producers remembered, over all hosted partitions.";
    ISR_SHRINKS = Counter, "kafka_server_replicamanager_isrshrinks" [] "ISR shrinks that a leader here asked for and the controller confirmed; not what the controller removes by itself.";
    ISR_EXPANDS = Counter, "kafka_server_replicamanager_isrexpands" [] "ISR expansions that a leader here asked for and the controller confirmed.";
    FAILED_ISR_UPDATES = Counter, "kafka_server_replicamanager_failedisrupdates" [] "ISR changes that the controller refused or answered for another state.";

    PARTITION_UNDER_REPLICATED = Gauge, "kafka_cluster_partition_underreplicated" ["topic" "partition"] "1 where this broker leads and the partition is under-replicated, else 0.";
    PARTITION_UNDER_MIN_ISR = Gauge, "kafka_cluster_partition_underminisr" ["topic" "partition"] "1 where this broker leads and the ISR is below the minimum, else 0.";
    PARTITION_AT_MIN_ISR = Gauge, "kafka_cluster_partition_atminisr" ["topic" "partition"] "1 where this broker leads and the ISR is exactly the minimum, else 0.";
    PARTITION_IN_SYNC = Gauge, "kafka_cluster_partition_insyncreplicascount" ["topic" "partition"] "Members of the committed ISR; 0 on followers.";
    PARTITION_REPLICAS = Gauge, "kafka_cluster_partition_replicascount" ["topic" "partition"] "Assigned replicas; 0 on followers.";
    LOG_START = Gauge, "kafka_log_log_logstartoffset" ["topic" "partition"] "Log start offset.";
    LOG_END = Gauge, "kafka_log_log_logendoffset" ["topic" "partition"] "Log end offset.";
    LOG_SIZE = Gauge, "kafka_log_log_size" ["topic" "partition"] "Bytes of all segments.";
    LOG_SEGMENTS = Gauge, "kafka_log_log_numlogsegments" ["topic" "partition"] "Number of segments.";
    HIGH_WATERMARK = Gauge, "minikafka_partition_high_watermark" ["topic" "partition"] "High watermark as this replica knows it.";
    LEADER_EPOCH = Gauge, "minikafka_partition_leader_epoch" ["topic" "partition"] "Leader epoch that this replica follows or leads in.";

    MAX_LAG = Gauge, "kafka_server_replicafetchermanager_maxlag" ["clientId"] "The largest lag over all fetched partitions: the leader's high watermark (not its log end) less the own log end.";
    FAILED_PARTITIONS = Gauge, "kafka_server_replicafetchermanager_failedpartitionscount" ["clientId"] "Followed partitions that are not fetched until newer metadata comes.";
    DEAD_THREADS = Gauge, "kafka_server_replicafetchermanager_deadthreadcount" ["clientId"] "Fetcher threads that ended without being asked to.";
    FOLLOWER_LAG = Gauge, "kafka_server_fetcherlagmetrics_consumerlag" ["clientId" "topic" "partition"] "Lag of one followed partition, measured as MaxLag; it stays at its last value while the leader is silent.";
    FETCHER_BYTES = Counter, "kafka_server_fetcherstats_bytes" ["clientId" "source"] "Record bytes that a fetcher thread has got from its source broker.";
    FETCHER_REQUESTS = Counter, "kafka_server_fetcherstats_requests" ["clientId" "source"] "Requests that a fetcher thread has sent to its source broker.";
    FETCHER_BUSY = Counter, "minikafka_fetcher_busy_seconds" ["clientId" "source"] "Seconds that a fetcher thread has spent on taking in answers, appending included.";

    MESSAGES_IN = Counter, "kafka_server_brokertopicmetrics_messagesin" ["topic"] "Records that producers wrote here.";
    BYTES_IN = Counter, "kafka_server_brokertopicmetrics_bytesin" ["topic"] "Bytes of the batches that producers wrote here.";
    BYTES_OUT = Counter, "kafka_server_brokertopicmetrics_bytesout" ["topic"] "Record bytes that consumers read here.";
    BYTES_REJECTED = Counter, "kafka_server_brokertopicmetrics_bytesrejected" ["topic"] "Bytes of batches that were larger than allowed.";
    PRODUCE_REQUESTS = Counter, "kafka_server_brokertopicmetrics_totalproducerequests" ["topic"] "Writes to a partition, refused ones included.";
    FETCH_REQUESTS = Counter, "kafka_server_brokertopicmetrics_totalfetchrequests" ["topic"] "Reads of a partition by consumers, refused ones included.";
    FAILED_PRODUCE = Counter, "kafka_server_brokertopicmetrics_failedproducerequests" ["topic"] "Writes that ended with an error.";
    FAILED_FETCH = Counter, "kafka_server_brokertopicmetrics_failedfetchrequests" ["topic"] "Reads that ended with an error.";
    REPLICATION_IN = Counter, "kafka_server_brokertopicmetrics_replicationbytesin" [] "Record bytes that this broker's followers got from leaders.";
    REPLICATION_OUT = Counter, "kafka_server_brokertopicmetrics_replicationbytesout" [] "Record bytes that this broker's leaders gave to followers.";
    PRODUCE_FAILURES = Counter, "minikafka_produce_failures" ["error"] "Writes that ended with this error of Kafka's.";
    TRUNCATED = Counter, "minikafka_truncated_records" [] "Offsets that followers here have cut off their logs.";

    PURGATORY = Gauge, "kafka_server_delayedoperationpurgatory_purgatorysize" ["delayedOperation"] "Requests that wait: writes for the in-sync replicas, consumers' fetches for records.";
    PRODUCE_EXPIRES = Counter, "kafka_server_delayedproducemetrics_expires" [] "Writes with acks=all whose time was over before the in-sync replicas had them.";
    FETCH_EXPIRES = Counter, "kafka_server_delayedfetchmetrics_expires" ["fetcherType"] "Long polls that ended with their time: normal on idle partitions.";
    FETCH_SESSIONS = Gauge, "kafka_server_fetchsessioncache_numincrementalfetchsessions" [] "Fetch sessions of consumers.";
    FETCH_SESSION_PARTITIONS = Gauge, "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached" [] "Partitions in them.";

    METADATA_OFFSET = Gauge, "kafka_server_broker_metadata_metrics_last_applied_record_offset" [] "Offset of the last metadata entry that this broker applied.";
    METADATA_TIMESTAMP = Gauge, "kafka_server_broker_metadata_metrics_last_applied_record_timestamp" [] "When that entry was committed, in milliseconds since 1970.";
    METADATA_LAG = Gauge, "kafka_server_broker_metadata_metrics_last_applied_record_lag_ms" [] "How long ago that was. There are no periodic entries here, so it grows while nothing changes.";
    CONTROLLER_SILENCE = Gauge, "minikafka_controller_silence_seconds" [] "How long ago a controller last said anything on the metadata feed; they speak at least at every heartbeat.";

    CONNECTIONS = Gauge, "kafka_server_socket_server_metrics_connection_count" [] "Open connections on all listeners.";
    REQUESTS = Counter, "kafka_network_requestmetrics_requests" ["request"] "Requests taken, by API.";
    REQUEST_QUEUE = Times(Milliseconds), "kafka_network_requestmetrics_requestqueuetimems" ["request"] "From the last byte of the request to its beginning: it waits while earlier ones of its connection are worked on.";
    REQUEST_LOCAL = Times(Milliseconds), "kafka_network_requestmetrics_localtimems" ["request"] "The work on this broker: checks, append, read.";
    REQUEST_REMOTE = Times(Milliseconds), "kafka_network_requestmetrics_remotetimems" ["request"] "Waiting: for in-sync replicas, for records, for the controllers, and for the answers to earlier requests of the connection.";
    REQUEST_SEND = Times(Milliseconds), "kafka_network_requestmetrics_responsesendtimems" ["request"] "Writing the answer to the socket.";
    REQUEST_TOTAL = Times(Milliseconds), "kafka_network_requestmetrics_totaltimems" ["request"] "All of it.";
    DAMAGE_FOUND = Counter, "minikafka_replica_damage_found" [] "Replicas found damaged at start-up, on a read or by the scrub.";
    UNDER_REPAIR = Gauge, "minikafka_replicas_under_repair" [] "Replicas that are damaged or still copying from the leader.";
    REPAIRS = Counter, "minikafka_replica_repairs" [] "Completed repairs.";
    SCRUB_PASSES = Counter, "minikafka_log_scrub_passes" [] "Completed passes of the scrub over all logs.";
    SCRUBBED_BYTES = Counter, "minikafka_log_scrub_bytes" [] "Bytes that the scrub has verified.";
    LOCK_HOLD = Times(Seconds), "minikafka_replica_lock_hold_seconds" [] "How long a replica's lock was held for one input.";
}
