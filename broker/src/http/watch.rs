//! Builds the broker's part of the `/v1/watch` response, a snapshot for tools that poll every node. It always
//! describes the broker itself. The request can add the partitions that the broker leads, the details of
//! named partitions, and one write trace.

use minikafka_model::{Mono, PartitionIndex, TopicPartition};
use minikafka_node::net::host_port;
use minikafka_report::{NodeDiagnostics, PartitionQuery};
use minikafka_rpc::witness::address_faults;
use minikafka_watch::{BrokerReport, Led, Log, Metadata, NodeCondition, WatchRequest, partition_key};

use crate::diagnostics::explain::{Explainer, late_followers};
use crate::partition::Partition;

/// How many of a log's newest leader epochs are reported.
const MAX_EPOCHS: usize = 64;

/// Describes this broker, and the partitions and the trace that `request` names. The caller fills in whether
/// the broker is registered or stopping.
pub(super) fn report(broker: &Explainer, request: &WatchRequest) -> BrokerReport {
    let image = broker.metadata.image();
    let now = broker.clock.mono();
    let settings = &broker.settings;
    let hosted = |query: &PartitionQuery| {
        let topic = image.topic_id(&query.topic)?;
        broker.partitions.get(TopicPartition { topic, partition: PartitionIndex(query.partition) })
    };

    let registration = image.broker(broker.id);
    let listener = registration.and_then(|it| it.inter_broker_listener(&settings.inter_broker_listener));
    let listeners = registration.into_iter().flat_map(|it| it.advertised());
    let mut groups = Vec::new();
    if request.led {
        broker.groups.read_all(|shard| groups.extend(shard.summaries()));
    }
    let trace = request.trace.as_ref().and_then(|id| id.parse().ok());
    let diagnostics = |query: &PartitionQuery| NodeDiagnostics {
        broker: Some(broker.diagnostics(query)),
        controller: None,
    };
    let defaults = image.default_replication_config(&settings.config, Some(broker.id));

    BrokerReport {
        id: broker.id.0,
        address: listener.map(|it| host_port(&it.host, it.port)),
        protocols: listeners
            .clone()
            .map(|it| (host_port(&it.host, it.port), it.security_protocol.clone()))
            .collect(),
        listeners: listeners.map(|it| (it.name.clone(), host_port(&it.host, it.port))).collect(),
        groups,
        heartbeat_ms: settings.heartbeat_interval.as_millis() as u64,
        lag_ms: settings.replica_lag_time_max.as_millis() as u64,
        metadata: Metadata::summarize(request.metadata_offset, &image, &settings.config),
        led: request
            .led
            .then(|| broker.partitions.all().iter().filter_map(|it| leader_state(it, now)).collect()),
        // `evaluate` runs its closure for the partitions that the request names.
        partitions: request.evaluate(|it| Some(diagnostics(it))),
        logs: request.evaluate(|query| describe_log(&*hosted(query)?, now)),
        transactions: request.evaluate(|query| Some(broker.transaction_diagnostics(query))),
        fetcher_threads: request.led.then(|| broker.fetcher_report()),
        steps: trace.map(|id| broker.diagnostics.tracer.steps(id)).unwrap_or_default(),
        failed_writes: broker.diagnostics.clients.failed_writes(None),
        default_min_isr: defaults.min_insync_replicas,
        condition: NodeCondition {
            diagnostics: diagnostics(&PartitionQuery::without_partition()),
            address_faults: address_faults(&broker.security),
        },
        ..BrokerReport::default()
    }
}

/// Returns the key and the offsets of a partition. Returns `None` if this broker is not its leader, or if the
/// replica is waiting for its disk.
fn leader_state(hosted: &Partition, now: Mono) -> Option<(String, Led)> {
    let core = hosted.try_lock().filter(|it| it.replica.leads())?;
    let status = core.replica.status();
    let bytes = core.replica.log()?.size();
    let last_stable_offset = core.replica.last_stable_offset();
    drop(core);
    let bounds = status.bounds?;
    let led = Led {
        log_start: bounds.log_start.0,
        unstable_from: last_stable_offset.filter(|it| *it < bounds.high_watermark).map(|it| it.0),
        compacted: hosted.settings().rules.compacted,
        bytes,
        log_end: bounds.log_end.0,
        high_watermark: bounds.high_watermark.0,
        waiting_for: late_followers(&status, now),
    };
    Some((partition_key(&hosted.topic, hosted.at.partition.0), led))
}

/// Describes a replica's log and its leader epochs. `None` if it is offline or waits for its disk.
fn describe_log(hosted: &Partition, now: Mono) -> Option<Log> {
    let replica = &hosted.try_lock()?.replica;
    let log = replica.log()?;
    let newest = log.epochs().entries().iter().rev().take(MAX_EPOCHS).rev();
    Some(Log {
        log_start: log.start_offset().0,
        epochs: newest.map(|entry| (entry.epoch.0, entry.start.0)).collect(),
        waiting_writes: replica.status().waiting_writes,
        isr_check_in_ms: replica.next_isr_check().map(|at| at.since(now).as_millis() as u64),
    })
}
