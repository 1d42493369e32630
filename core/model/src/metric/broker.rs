//! The metrics that a broker exports.
//!
//! A row gives the constant, the kind, the exported name, the labels in brackets, and the help text.

use super::Kind::{Counter, Gauge, Times};
use super::TimeUnit::{Milliseconds, Seconds};
use super::metrics;

metrics! {
    BROKER_STATE = Gauge, "kafka_server_kafkaserver_brokerstate" []
        "1 starting, 2 recovery (registered and fenced), 3 running, 6 in controlled shutdown.";
    LEADERS = Gauge, "kafka_server_replicamanager_leadercount" []
        "Hosted partitions that this broker leads.";
    PARTITIONS = Gauge, "kafka_server_replicamanager_partitioncount" []
        "Hosted partitions: led, followed and offline ones.";
    OFFLINE_REPLICAS = Gauge, "kafka_server_replicamanager_offlinereplicacount" []
        "Hosted partitions whose log is offline; not replicas on dead brokers.";
    UNDER_REPLICATED = Gauge, "kafka_server_replicamanager_underreplicatedpartitions" []
        "Led partitions with fewer members in the committed ISR than replicas. Replicas that a reassignment \
         is adding do not count.";
    UNDER_MIN_ISR = Gauge, "kafka_server_replicamanager_underminisrpartitioncount" []
        "Led partitions whose committed ISR is smaller than the effective min.insync.replicas.";
    AT_MIN_ISR = Gauge, "kafka_server_replicamanager_atminisrpartitioncount" []
        "Led partitions whose committed ISR is exactly as large as the effective min.insync.replicas.";
    REASSIGNING = Gauge, "kafka_server_replicamanager_reassigningpartitions" []
        "Led partitions with a reassignment in progress.";
    PRODUCER_IDS = Gauge, "kafka_server_replicamanager_produceridcount" []
        "Idempotent producers, counted once for each hosted partition that tracks them.";
    LATE_TRANSACTIONS = Gauge, "kafka_server_replicamanager_partitionswithlatetransactionscount" []
        "Led partitions whose oldest open transaction has not written for transaction.max.timeout.ms + 5 min.";
    ISR_SHRINKS = Counter, "kafka_server_replicamanager_isrshrinks" []
        "Confirmed ISR shrinks requested by this broker. Excludes removals initiated by the controller.";
    ISR_EXPANDS = Counter, "kafka_server_replicamanager_isrexpands" []
        "Confirmed ISR expansions requested by this broker.";
    FAILED_ISR_UPDATES = Counter, "kafka_server_replicamanager_failedisrupdates" []
        "ISR changes that the controller rejected or whose response was stale.";
    STRAGGLER_HOLDS = Counter, "minikafka_straggler_holds" []
        "How often a leader stopped waiting for a follower because of minikafka.replica.straggler.ms.";
    STRAGGLER_HOLD_LEFT = Gauge, "minikafka_straggler_hold_remaining_seconds" ["topic" "partition" "follower"]
        "On the leader, for each follower that is held out of the ISR as a straggler: the time until it may return.";

    PARTITION_UNDER_REPLICATED = Gauge, "kafka_cluster_partition_underreplicated" ["topic" "partition"]
        "1 if this broker leads and the partition is under-replicated, else 0.";
    PARTITION_UNDER_MIN_ISR = Gauge, "kafka_cluster_partition_underminisr" ["topic" "partition"]
        "1 if this broker leads and the ISR is below the minimum, else 0.";
    PARTITION_AT_MIN_ISR = Gauge, "kafka_cluster_partition_atminisr" ["topic" "partition"]
        "1 if this broker leads and the ISR is exactly the minimum, else 0.";
    PARTITION_IN_SYNC = Gauge, "kafka_cluster_partition_insyncreplicascount" ["topic" "partition"]
        "Members of the committed ISR; 0 on followers.";
    PARTITION_REPLICAS = Gauge, "kafka_cluster_partition_replicascount" ["topic" "partition"]
        "Assigned replicas; 0 on followers.";
    LAST_STABLE_LAG = Gauge, "kafka_cluster_partition_laststableoffsetlag" ["topic" "partition"]
        "The high watermark minus the last stable offset.";
    LOG_START = Gauge, "kafka_log_log_logstartoffset" ["topic" "partition"]
        "Log start offset.";
    LOG_END = Gauge, "kafka_log_log_logendoffset" ["topic" "partition"]
        "Log end offset.";
    LOG_SIZE = Gauge, "kafka_log_log_size" ["topic" "partition"]
        "Bytes of all segments.";
    LOG_SEGMENTS = Gauge, "kafka_log_log_numlogsegments" ["topic" "partition"]
        "Number of segments.";
    HIGH_WATERMARK = Gauge, "minikafka_partition_high_watermark" ["topic" "partition"]
        "High watermark of this replica.";
    LEADER_EPOCH = Gauge, "minikafka_partition_leader_epoch" ["topic" "partition"]
        "Current leader epoch of this replica.";

    MAX_LAG = Gauge, "kafka_server_replicafetchermanager_maxlag" ["clientId"]
        "Maximum follower lag: the leader's high watermark minus the local log end offset.";
    FAILED_PARTITIONS = Gauge, "kafka_server_replicafetchermanager_failedpartitionscount" ["clientId"]
        "Follower partitions whose fetching is suspended until newer metadata arrives.";
    DEAD_THREADS = Gauge, "kafka_server_replicafetchermanager_deadthreadcount" ["clientId"]
        "Fetcher threads that exited unexpectedly.";
    FOLLOWER_LAG = Gauge, "kafka_server_fetcherlagmetrics_consumerlag" ["clientId" "topic" "partition"]
        "Lag of one follower partition, as in MaxLag, with its fetcher thread. Not updated while the leader is unreachable.";
    FETCHER_BYTES = Counter, "kafka_server_fetcherstats_bytes" ["clientId" "source"]
        "Record bytes that a fetcher thread received from its source broker.";
    FETCHER_REQUESTS = Counter, "kafka_server_fetcherstats_requests" ["clientId" "source"]
        "Requests that a fetcher thread has sent to its source broker.";
    FETCHER_BUSY = Counter, "minikafka_fetcher_busy_seconds" ["clientId" "source"]
        "Seconds that a fetcher thread spent processing responses, including appends.";
    FETCHER_TIME = Gauge, "minikafka_fetcher_time_ratio" ["clientId" "source" "activity"]
        "Share of a fetcher thread's last few seconds in each activity, as in `minikafka cluster fetchers`.";
    FETCHER_CPU = Gauge, "minikafka_fetcher_cpu_ratio" ["clientId" "source"]
        "Share of one core that a fetcher thread used in those seconds.";
    FETCHER_RATE = Gauge, "minikafka_fetcher_bytes_per_second" ["clientId" "source"]
        "Rate of a fetcher thread in those seconds, including a response that is still arriving.";
    FETCHER_ROUND_TRIP = Gauge, "minikafka_fetcher_round_trip_seconds" ["clientId" "source"]
        "Median of a fetcher thread's last five round trips, without the time in the leader.";
    FETCHER_PARTITIONS = Gauge, "minikafka_fetcher_partitions" ["clientId" "source"]
        "Partitions of a fetcher thread.";

    MESSAGES_IN = Counter, "kafka_server_brokertopicmetrics_messagesin" ["topic"]
        "Records produced to this broker.";
    BYTES_IN = Counter, "kafka_server_brokertopicmetrics_bytesin" ["topic"]
        "Batch bytes produced to this broker.";
    BYTES_OUT = Counter, "kafka_server_brokertopicmetrics_bytesout" ["topic"]
        "Record bytes sent to consumers.";
    BYTES_REJECTED = Counter, "kafka_server_brokertopicmetrics_bytesrejected" ["topic"]
        "Bytes of batches that were larger than allowed.";
    PRODUCE_REQUESTS = Counter, "kafka_server_brokertopicmetrics_totalproducerequests" ["topic"]
        "Partition writes, including those that the replica rejected.";
    FETCH_REQUESTS = Counter, "kafka_server_brokertopicmetrics_totalfetchrequests" ["topic"]
        "Partition reads by consumers, including those that the replica rejected.";
    FAILED_PRODUCE = Counter, "kafka_server_brokertopicmetrics_failedproducerequests" ["topic"]
        "Failed writes.";
    FAILED_FETCH = Counter, "kafka_server_brokertopicmetrics_failedfetchrequests" ["topic"]
        "Failed reads.";
    REPLICATION_IN = Counter, "kafka_server_brokertopicmetrics_replicationbytesin" []
        "Record bytes received from leaders.";
    REPLICATION_OUT = Counter, "kafka_server_brokertopicmetrics_replicationbytesout" []
        "Record bytes sent to followers.";
    PRODUCE_FAILURES = Counter, "minikafka_produce_failures" ["error"]
        "Failed writes by Kafka error code.";
    TRUNCATED = Counter, "minikafka_truncated_records" []
        "Offsets truncated from follower logs on this broker.";

    PURGATORY = Gauge, "kafka_server_delayedoperationpurgatory_purgatorysize" ["delayedOperation"]
        "Delayed requests: writes waiting for the ISR and consumer fetches waiting for records.";
    PRODUCE_EXPIRES = Counter, "kafka_server_delayedproducemetrics_expires" []
        "Writes with acks=all that timed out waiting for the ISR.";
    FETCH_EXPIRES = Counter, "kafka_server_delayedfetchmetrics_expires" ["fetcherType"]
        "Fetches that reached their maximum wait, which is normal on idle partitions.";
    FETCH_SESSIONS = Gauge, "kafka_server_fetchsessioncache_numincrementalfetchsessions" []
        "Fetch sessions of consumers.";
    FETCH_SESSION_PARTITIONS = Gauge, "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached" []
        "Partitions cached in fetch sessions.";
    UNSENT_RESPONSE_BYTES = Gauge, "minikafka_unsent_response_bytes" []
        "Bytes of responses that are being read, or that wait for their clients. The budget is 256 MiB.";
    SHORTENED_FETCHES = Counter, "minikafka_shortened_fetches" []
        "Consumers' fetches that got fewer records than they allowed, because of other unsent responses.";

    METADATA_OFFSET = Gauge, "kafka_server_broker_metadata_metrics_last_applied_record_offset" []
        "Offset of the last metadata entry that this broker applied.";
    METADATA_TIMESTAMP = Gauge, "kafka_server_broker_metadata_metrics_last_applied_record_timestamp" []
        "Commit time of the last applied metadata entry, in milliseconds since 1970.";
    METADATA_LAG = Gauge, "kafka_server_broker_metadata_metrics_last_applied_record_lag_ms" []
        "Age of the last applied metadata entry. It grows while the metadata is unchanged.";
    CONTROLLER_SILENCE = Gauge, "minikafka_controller_silence_seconds" []
        "Time since the last message on the metadata feed. One is due every 500 ms.";

    CONNECTIONS = Gauge, "kafka_server_socket_server_metrics_connection_count" []
        "Client connections that count towards max.connections, on all listeners.";
    REQUESTS = Counter, "kafka_network_requestmetrics_requests" ["request"]
        "Requests received, by API.";
    REQUEST_QUEUE = Times(Milliseconds), "kafka_network_requestmetrics_requestqueuetimems" ["request"]
        "Time from receiving a request to starting it, without the waits for a quota or for its turn on the connection.";
    REQUEST_LOCAL = Times(Milliseconds), "kafka_network_requestmetrics_localtimems" ["request"]
        "Local processing time: validation, appends and reads.";
    REQUEST_REMOTE = Times(Milliseconds), "kafka_network_requestmetrics_remotetimems" ["request"]
        "Time waiting for the ISR, records, the controller or earlier responses on the connection.";
    REQUEST_SEND = Times(Milliseconds), "kafka_network_requestmetrics_responsesendtimems" ["request"]
        "Time to write the response to the socket.";
    REQUEST_TOTAL = Times(Milliseconds), "kafka_network_requestmetrics_totaltimems" ["request"]
        "The sum of the queue, local, remote and send times.";
    THROTTLED_REQUESTS = Counter, "minikafka_quota_throttled_requests" ["quota"]
        "Requests that exceeded a client quota, by its key. `minikafka clients` names the clients.";
    THROTTLE_TIME = Counter, "minikafka_quota_throttle_seconds" ["quota"]
        "The sum of the delays that client quotas have imposed on requests.";
    QUOTA_BUCKETS = Gauge, "minikafka_quota_buckets" []
        "Quota windows in memory: one for each quota type and group of clients that share a quota.";
    DAMAGE_FOUND = Counter, "minikafka_replica_damage_found" []
        "Replicas found damaged at start-up, on a read or by the scrub.";
    GROUPS = Gauge, "minikafka_groups" ["protocol" "state"]
        "Groups that this broker coordinates.";
    GROUP_COUNT = Gauge, "kafka_server_group_coordinator_metrics_group_count" ["protocol"]
        "Groups that this broker coordinates, in any state.";
    GROUP_OFFSETS = Gauge, "kafka_coordinator_group_groupmetadatamanager_numoffsets" []
        "Committed offsets of the groups that this broker coordinates.";
    GROUP_PARTITIONS = Gauge, "kafka_server_group_coordinator_metrics_num_partitions" ["state"]
        "Partitions of the offsets topic that are loading, active or failed on this broker.";
    GROUP_LOAD_TIME = Gauge, "kafka_server_group_coordinator_metrics_partition_load_time_max" []
        "The longest load of an offsets partition since the broker started, in milliseconds.";
    OFFSET_COMMITS = Counter, "kafka_server_group_coordinator_metrics_offset_commit_count" []
        "Offsets written by commits.";
    OFFSET_EXPIRATIONS = Counter, "kafka_server_group_coordinator_metrics_offset_expiration_count" []
        "Offsets that expired.";
    OFFSET_DELETIONS = Counter, "kafka_server_group_coordinator_metrics_offset_deletion_count" []
        "Offsets deleted on request, or with their group or topic.";
    CLASSIC_REBALANCES = Counter, "kafka_server_group_coordinator_metrics_group_completed_rebalance_count" []
        "Completed rebalances of classic groups.";
    CONSUMER_REBALANCES = Counter, "kafka_server_group_coordinator_metrics_consumer_group_rebalance_count" []
        "Target assignments computed for KIP-848 groups.";
    SHARE_REBALANCES = Counter, "kafka_server_group_coordinator_metrics_share_group_rebalance_count" []
        "Assignments computed for share groups.";
    SHARE_SESSIONS = Gauge, "kafka_server_sharesessioncache_sharesessionscount" []
        "Open share sessions.";
    SHARE_PARTITIONS = Gauge, "minikafka_share_partitions" []
        "Pairs of a share group and a partition whose state this leader has in memory.";
    SHARE_ACQUIRED = Counter, "minikafka_share_records_acquired" []
        "Records locked for members of share groups.";
    SHARE_ACKNOWLEDGED = Counter, "minikafka_share_records_acknowledged" ["type"]
        "Records that members have accepted, released, rejected, renewed or reported as a gap.";
    SHARE_LOCKS_EXPIRED = Counter, "minikafka_share_locks_expired" []
        "Records that were not acknowledged within share.record.lock.duration.ms.";
    SHARE_DELIVERY_LIMIT = Counter, "minikafka_share_records_at_delivery_limit" []
        "Records that were archived after share.delivery.count.limit deliveries.";
    TRANSACTIONAL_IDS = Gauge, "minikafka_transactional_ids" ["state"]
        "Transactional ids that this broker coordinates.";
    TRANSACTIONS_ENDED = Counter, "minikafka_transactions" ["outcome"]
        "Transactions that ended: committed, aborted, fenced by a new producer, or timed_out.";
    TRANSACTION_MARKERS_PENDING = Gauge, "minikafka_transaction_markers_pending" []
        "Markers of ended transactions that partition leaders have yet to acknowledge.";
    TRANSACTION_LOAD_TIME = Gauge, "kafka_server_transaction_coordinator_metrics_partition_load_time_max" []
        "The longest load of a transaction partition since the broker started, in milliseconds.";
    VERIFICATION_FAILURES = Counter, "kafka_server_addpartitionstotxnmanager_verificationfailurerate" []
        "Transactional writes that their coordinator did not confirm.";
    STORAGE_SHORTAGE = Gauge, "minikafka_log_storage_unavailable" []
        "1 while the broker lacks the disk space, quota or file descriptors to append records, else 0.";
    SYNC_BACKLOG = Gauge, "minikafka_log_sync_backlog_partitions" []
        "Partitions whose background sync is queued or running.";
    SYNC_BACKLOG_AGE = Gauge, "minikafka_log_sync_backlog_seconds" []
        "The longest time that a partition has been waiting for its background sync.";
    REMOVAL_BACKLOG = Gauge, "minikafka_log_removal_backlog" []
        "Removals that are still pending although their delete delay has passed. One removal is a \
         directory, or the segments that were deleted together.";
    REMOVAL_BACKLOG_AGE = Gauge, "minikafka_log_removal_backlog_seconds" []
        "How long the oldest pending removal is overdue.";
    STRAY_DIRECTORIES = Gauge, "minikafka_log_stray_directories" []
        "Directories named `*-stray`, which only an operator removes. Absent until the broker has looked for them.";
    STRAY_BYTES = Gauge, "minikafka_log_stray_bytes" []
        "The size of the files in the `*-stray` directories.";
    UNDER_REPAIR = Gauge, "minikafka_replicas_under_repair" []
        "Replicas that are damaged or still copying from the leader.";
    REPAIRS = Counter, "minikafka_replica_repairs" []
        "Completed repairs.";
    SCRUB_PASSES = Counter, "minikafka_log_scrub_passes" []
        "Completed passes of the scrub over all logs.";
    SCRUBBED_BYTES = Counter, "minikafka_log_scrub_bytes" []
        "Bytes that the scrub has verified.";
    CLEANER_MAX_DIRTY = Gauge, "kafka_log_logcleanermanager_max_dirty_percent" []
        "The highest dirty ratio among the compacted logs at the cleaner's last search, in percent.";
    CLEANER_SINCE_RUN = Gauge, "kafka_log_logcleanermanager_time_since_last_run_ms" []
        "Time since the cleaner last searched for logs to compact, or since the broker started.";
    CLEANER_UNCLEANABLE = Gauge, "kafka_log_logcleanermanager_uncleanable_partitions_count" []
        "Logs whose last compaction round failed.";
    CLEANER_SEARCHES = Counter, "minikafka_log_cleaner_searches" []
        "Searches for logs to compact. Each starts after the rounds of the previous one have ended.";
    CLEANER_ROUNDS = Counter, "minikafka_log_cleaner_rounds" []
        "Completed compaction rounds.";
    CLEANER_REMOVED = Counter, "minikafka_log_cleaner_removed_records" []
        "Records removed by completed compaction rounds.";
    CLEANER_BYTES = Counter, "minikafka_log_cleaner_io_bytes" []
        "Bytes that the cleaner has read and written.";
    CLEANER_BUFFER = Gauge, "minikafka_log_cleaner_buffer_bytes" []
        "The part of log.cleaner.dedupe.buffer.size in use; 0 between rounds.";
    LOCK_HOLD = Times(Seconds), "minikafka_replica_lock_hold_seconds" []
        "How long a replica's lock was held for one write, fetch or other operation.";
}
