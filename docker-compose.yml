# Three brokers, three controllers and a web UI, each in its own container.
#
#   docker compose up --build -d --wait    starts them; `docker compose logs lab` prints the UI's address
#   docker compose kill kafka2             crashes a broker; `docker compose start kafka2` brings it back
#   docker compose down -v                 removes the containers and their data
#
# Clients connect to 127.0.0.1:9092, or from another container to kafka1:19092.
# Every variable below is optional. docs/using/containers.md describes them.

x-container: &container
  # minikafka:latest, or minikafka:latestdev for the unoptimised build of MINIKAFKA_PROFILE=dev.
  image: ${MINIKAFKA_IMAGE:-minikafka:latest}${MINIKAFKA_PROFILE:-}
  # A killed node stays down, so that the failure can be observed.
  restart: "no"
  # A controlled shutdown moves leadership first, which can take longer than the default 10 s.
  stop_grace_period: 40s
  healthcheck:
    # If a node stays unhealthy, `docker inspect kafka1` shows what it is waiting for.
    test: ["CMD", "/usr/bin/minikafka", "health"]
    interval: 5s
    timeout: 5s
    start_period: 120s
    retries: 3
  logging:
    driver: json-file
    options: {max-size: 20m, max-file: "3"}

# All services use the image that controller1 builds, so the others must not try to download it.
x-node: &node
  <<: *container
  pull_policy: never

# Settings of all nodes. KAFKA_FOO_BAR sets foo.bar; other keys keep the image's defaults.
x-cluster: &cluster
  CLUSTER_ID: bWluaWthZmthLWNvbXBvcw
  # id@host:port of each controller. Names are resolved at every attempt, so start order does not matter.
  KAFKA_CONTROLLER_QUORUM_VOTERS: 101@controller1:9093,102@controller2:9093,103@controller3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_MINIKAFKA_LAB_FAULTS_ENABLE: ${MINIKAFKA_FAULTS:-true}
  # Where each node finds the lab service, which can then stop and start it. A name under .invalid
  # cannot belong to another machine, even while that service is down.
  MINIKAFKA_LAB: lab.minikafka.invalid.:19442
  # A write with acks=all needs two replicas in sync. The controllers store this as the cluster's default.
  KAFKA_MIN_INSYNC_REPLICAS: 2
  # Each partition of a new topic has three replicas.
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  # How soon failures are noticed. These are Kafka's defaults.
  KAFKA_BROKER_SESSION_TIMEOUT_MS: ${MINIKAFKA_SESSION_MS:-9000}
  KAFKA_BROKER_HEARTBEAT_INTERVAL_MS: ${MINIKAFKA_HEARTBEAT_MS:-2000}
  KAFKA_CONTROLLER_QUORUM_FETCH_TIMEOUT_MS: ${MINIKAFKA_QUORUM_FETCH_MS:-2000}
  KAFKA_CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS: ${MINIKAFKA_QUORUM_ELECTION_MS:-1000}
  KAFKA_REPLICA_LAG_TIME_MAX_MS: ${MINIKAFKA_LAG_MS:-30000}
  KAFKA_LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS: ${MINIKAFKA_REBALANCE_SECONDS:-300}
  # The threads with which a follower copies from each leader.
  KAFKA_NUM_REPLICA_FETCHERS: ${MINIKAFKA_FETCHERS:-1}
  # Bootstrap servers for commands such as `docker compose exec kafka1 minikafka topic describe`.
  MINIKAFKA_BOOTSTRAP: kafka1:19092,kafka2:19092,kafka3:19092

# Settings of all brokers.
x-broker: &broker
  <<: *cluster
  # With this role, the container runs minikafka-broker.
  KAFKA_PROCESS_ROLES: broker
  KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
  # Wait a day for a controller quorum instead of exiting after a minute.
  KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS: 86400000

services:
  controller1:
    <<: *container
    container_name: ${MINIKAFKA_PREFIX:-}controller1
    hostname: controller1
    build:
      context: .
      dockerfile: ${MINIKAFKA_DOCKERFILE:-Dockerfile}
      target: full
      args:
        RUST_IMAGE: ${RUST_IMAGE:-rust:1.100-bookworm}
        BASE_IMAGE: ${BASE_IMAGE:-debian:bookworm-slim}
        MINIKAFKA_PROFILE: ${MINIKAFKA_PROFILE:-}
    environment:
      <<: *cluster
      # With this role, the container runs minikafka-controller.
      KAFKA_PROCESS_ROLES: controller
      KAFKA_NODE_ID: 101
      # CONTROLLER: Raft, heartbeats and metadata over gRPC. Not published: clients do not use it.
      KAFKA_LISTENERS: CONTROLLER://:9093
    volumes: ["controller1-data:/var/lib/kafka/data"]

  controller2:
    <<: *node
    container_name: ${MINIKAFKA_PREFIX:-}controller2
    hostname: controller2
    environment:
      <<: *cluster
      KAFKA_PROCESS_ROLES: controller
      KAFKA_NODE_ID: 102
      KAFKA_LISTENERS: CONTROLLER://:9093
    volumes: ["controller2-data:/var/lib/kafka/data"]

  controller3:
    <<: *node
    container_name: ${MINIKAFKA_PREFIX:-}controller3
    hostname: controller3
    environment:
      <<: *cluster
      KAFKA_PROCESS_ROLES: controller
      KAFKA_NODE_ID: 103
      KAFKA_LISTENERS: CONTROLLER://:9093
    volumes: ["controller3-data:/var/lib/kafka/data"]

  kafka1:
    <<: *node
    container_name: ${MINIKAFKA_PREFIX:-}kafka1
    hostname: kafka1
    environment:
      <<: *broker
      KAFKA_NODE_ID: 1
      # INSIDE: replication and clients in containers.
      # HOST: clients on your machine. It advertises 127.0.0.1, because the port is not published on IPv6,
      # which some clients would try for `localhost`.
      KAFKA_LISTENERS: INSIDE://:19092,HOST://:${KAFKA1_PORT:-9092}
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka1:19092,HOST://${MINIKAFKA_HOST:-127.0.0.1}:${KAFKA1_PORT:-9092}
    ports: ["${MINIKAFKA_BIND:-127.0.0.1}:${KAFKA1_PORT:-9092}:${KAFKA1_PORT:-9092}"]
    volumes: ["kafka1-data:/var/lib/kafka/data"]

  kafka2:
    <<: *node
    container_name: ${MINIKAFKA_PREFIX:-}kafka2
    hostname: kafka2
    environment:
      <<: *broker
      KAFKA_NODE_ID: 2
      KAFKA_LISTENERS: INSIDE://:19092,HOST://:${KAFKA2_PORT:-9094}
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka2:19092,HOST://${MINIKAFKA_HOST:-127.0.0.1}:${KAFKA2_PORT:-9094}
    ports: ["${MINIKAFKA_BIND:-127.0.0.1}:${KAFKA2_PORT:-9094}:${KAFKA2_PORT:-9094}"]
    volumes: ["kafka2-data:/var/lib/kafka/data"]

  kafka3:
    <<: *node
    container_name: ${MINIKAFKA_PREFIX:-}kafka3
    hostname: kafka3
    environment:
      <<: *broker
      KAFKA_NODE_ID: 3
      KAFKA_LISTENERS: INSIDE://:19092,HOST://:${KAFKA3_PORT:-9096}
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka3:19092,HOST://${MINIKAFKA_HOST:-127.0.0.1}:${KAFKA3_PORT:-9096}
    ports: ["${MINIKAFKA_BIND:-127.0.0.1}:${KAFKA3_PORT:-9096}:${KAFKA3_PORT:-9096}"]
    volumes: ["kafka3-data:/var/lib/kafka/data"]

  # The web UI. `docker compose exec lab minikafka lab status` is its command line.
  lab:
    <<: *node
    container_name: ${MINIKAFKA_PREFIX:-}lab
    hostname: lab
    networks:
      default:
        aliases: [lab.minikafka.invalid]
    entrypoint: ["/usr/bin/minikafka"]
    command: ["ui", "--lab", "--listen", ":${MINIKAFKA_UI_PORT:-9442}", "--agents", ":19442"]
    environment:
      MINIKAFKA_UI_FILE: /tmp/ui-address
      # Points the health check at the web UI, because this container runs no node.
      KAFKA_MINIKAFKA_HTTP_LISTEN: 127.0.0.1:${MINIKAFKA_UI_PORT:-9442}
    ports: ["127.0.0.1:${MINIKAFKA_UI_PORT:-9442}:${MINIKAFKA_UI_PORT:-9442}"]

volumes:
  controller1-data:
  controller2-data:
  controller3-data:
  kafka1-data:
  kafka2-data:
  kafka3-data:
