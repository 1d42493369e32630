# Prometheus alert rules. alerts.test.yml has their tests.
groups:
  - name: minikafka
    rules:
      - alert: AllNodesDown
        expr: absent(minikafka_build_info)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No node responds to Prometheus."
      # In a job of another name, a target counts as a node for a day after its last response.
      - alert: NodeDown
        expr: up{job="minikafka"} == 0 or (up == 0 and on (job, instance) last_over_time(minikafka_build_info[1d]))
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond: run `minikafka explain --cluster`."
      # Service discovery drops the target of a pod that is gone, so NodeDown cannot see it.
      - alert: BrokerFenced
        expr: max by (broker) (kafka_controller_kafkacontroller_brokerregistrationstate) == 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.broker }} is fenced: start it, or remove it from the cluster."
      # Without any controller, the sum is empty and not 0.
      - alert: NoActiveController
        expr: (sum(kafka_controller_kafkacontroller_activecontrollercount) or vector(0)) != 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} controllers are active; there should be one. Without one no leader is elected and no ISR changes."
      # A refused broker exits after a minute, and its service manager may wait five before the next start.
      - alert: NodeRefused
        expr: max by (reason) (max_over_time(minikafka_controller_refused_nodes[6m])) > 0
        for: 0s
        labels: {severity: warning}
        annotations:
          summary: "A node keeps trying to join ({{ $labels.reason }}): run `minikafka explain --cluster`, and stop it."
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
