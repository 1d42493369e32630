# Prometheus alert rules. A test checks the metric names against docs/metrics.md.
groups:
  - name: minikafka
    rules:
      - alert: NoActiveController
        expr: sum(kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} controllers are active; there should be one. Without one no leader is elected and no ISR changes."
      - alert: PartitionWithoutLeader
        expr: max(kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader: nothing can be written to them or read from them."
      - alert: BelowMinIsr
        expr: sum(kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have fewer in-sync replicas than min.insync.replicas: writes with acks=all are rejected with NOT_ENOUGH_REPLICAS."
      - alert: UncleanElection
        expr: sum(increase(kafka_controller_controllerstats_uncleanleaderelections_total[5m])) > 0
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "An unclean election: acknowledged records may be lost."
      - alert: ControllersSilent
        expr: max(minikafka_controller_silence_seconds) > 5
        for: 10s
        labels: {severity: warning}
        annotations:
          summary: "A broker has had no response from the controllers for {{ $value }} s: its ISRs cannot change, and it will be fenced."
      - alert: HighWatermarkStands
        expr: max by (topic, partition) (kafka_log_log_logendoffset) - max by (topic, partition) (minikafka_partition_high_watermark) > 0 and max by (topic, partition) (changes(minikafka_partition_high_watermark[1m])) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Records are written to {{ $labels.topic }}-{{ $labels.partition }} and none is committed: run `minikafka explain`."
      - alert: UnderReplicated
        expr: sum(kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions lack a replica in their ISR."
      - alert: ReplicaOffline
        expr: max(kafka_server_replicamanager_offlinereplicacount) > 0
        for: 0s
        labels: {severity: critical}
        annotations:
          summary: "A broker has an offline replica."
