# promtool test rules alerts.test.yml
# A failed scrape sets `up` to 0 and makes the node's other series stale.
rule_files: [alerts.yml]
evaluation_interval: 10s
tests:
  - name: a healthy cluster with a short restart, beside a dead target that is no node
    interval: 30s
    input_series:
      - {series: 'up{job="minikafka", instance="broker"}', values: 1 1 0 1 1}
      - {series: 'up{job="pods", instance="database"}', values: 0+0x4}
      - &controller {series: 'minikafka_build_info{job="minikafka", instance="controller"}', values: 1+0x4}
      - &active {series: kafka_controller_kafkacontroller_activecontrollercount, values: 1+0x4}
      - {series: 'kafka_controller_kafkacontroller_brokerregistrationstate{broker="1"}', values: 30 20 10 30 30}
    promql_expr_test:
      - expr: &fired count by (alertname, instance, broker) (count_over_time(ALERTS{alertstate="firing"}[5m]))
        eval_time: 4m
        exp_samples: []

  - name: one node is down, and has never responded
    interval: 1m
    input_series:
      - *controller
      - *active
      - {series: 'up{job="minikafka", instance="broker"}', values: 0+0x4}
    promql_expr_test:
      - expr: *fired
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="NodeDown", instance="broker"}', value: 1}

  - name: one node of a shared job is down
    interval: 1m
    input_series:
      - *controller
      - *active
      - {series: 'up{job="pods", instance="broker"}', values: 1 0+0x3}
      - {series: 'minikafka_build_info{job="pods", instance="broker"}', values: 1 stale}
    promql_expr_test:
      - expr: *fired
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="NodeDown", instance="broker"}', value: 1}

  - name: the target of a broker is gone
    interval: 1m
    input_series:
      - *controller
      - *active
      - {series: 'kafka_controller_kafkacontroller_brokerregistrationstate{broker="1"}', values: 30 10+0x3}
    promql_expr_test:
      - expr: *fired
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="BrokerFenced", broker="1"}', value: 1}

  - name: all controllers are dead
    interval: 1m
    input_series:
      - {series: 'minikafka_build_info{job="minikafka", instance="broker"}', values: 1+0x4}
      - {series: 'up{job="minikafka", instance="controller"}', values: 1 0+0x3}
      - {series: kafka_controller_kafkacontroller_activecontrollercount, values: 1 stale}
    promql_expr_test:
      - expr: *fired
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="NoActiveController"}', value: 1}
          - {labels: '{alertname="NodeDown", instance="controller"}', value: 1}

  - name: all nodes are dead, and their targets are gone
    interval: 1m
    input_series:
      - {series: 'minikafka_build_info{job="minikafka", instance="controller"}', values: 1 stale}
      - {series: kafka_controller_kafkacontroller_activecontrollercount, values: 1 stale}
    promql_expr_test:
      - expr: *fired
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="AllNodesDown"}', value: 1}
          - {labels: '{alertname="NoActiveController"}', value: 1}

  - name: a replaced host tries to register between its restarts
    interval: 1m
    input_series:
      - *controller
      - *active
      - {series: 'minikafka_controller_refused_nodes{reason="duplicate_node"}', values: 0 1 0 0 1}
    promql_expr_test:
      - expr: *fired
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="NodeRefused"}', value: 1}
