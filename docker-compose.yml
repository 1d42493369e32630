# Three controllers and three brokers, one per container.
#
#   docker compose up --build -d        (docker-compose 1.29 works as well)
#   docker compose ps                   healthy = registered, unfenced, log recovered
#   docker compose down                 the data stays in named volumes; `down -v` removes it
#
# Web UI: http://127.0.0.1:9442. Its buttons need the address with the key, which `logs lab` prints.
# A node that the UI stopped leaves its container running: start it there, or with `restart kafka1`.
#
# To simulate failures, use `stop kafka1` (a controlled shutdown), `kill kafka1` (a crash) or `pause kafka1`
# (a hang with open connections). Undo them with `start` or `unpause`.
#
# From the host: 127.0.0.1:9092, 127.0.0.1:9094, 127.0.0.1:9096.
# From containers: kafka1:19092, kafka2:19092, kafka3:19092.
#
# Variables, all optional:
#   MINIKAFKA_BIND           address the ports are published on (127.0.0.1: this machine only)
#   MINIKAFKA_HOST           advertised address (127.0.0.1); set both for clients on other machines
#   KAFKA1_PORT ..3_PORT     the published ports (9092, 9094, 9096)
#   MINIKAFKA_PREFIX         prefix of the container names. A second cluster needs its own prefix, ports and
#                            project (COMPOSE_PROJECT_NAME or -p), or it replaces the first
#   MINIKAFKA_SESSION_MS, MINIKAFKA_HEARTBEAT_MS, MINIKAFKA_LAG_MS, MINIKAFKA_REBALANCE_SECONDS    timers
#   MINIKAFKA_QUORUM_FETCH_MS, MINIKAFKA_QUORUM_ELECTION_MS                                        timers of the controllers
#   MINIKAFKA_FAULTS         false disables /v1/faults on each node's loopback, and the UI's disk and link faults
#   MINIKAFKA_UI_PORT        the port of the web UI (9442), which is always published on 127.0.0.1
#   MINIKAFKA_PROFILE        dev builds an unoptimised image, minikafka:latestdev: sooner done, slower to run
#   MINIKAFKA_IMAGE, MINIKAFKA_DOCKERFILE, RUST_IMAGE, BASE_IMAGE    image name and build inputs

x-container: &container
  # The suffix keeps an unoptimised image from replacing the optimised one. Compose 1.29 cannot nest variables.
  image: ${MINIKAFKA_IMAGE:-minikafka:latest}${MINIKAFKA_PROFILE:-}
  # A killed node stays down, so that the failure can be observed.
  restart: "no"
  # A controlled shutdown moves leadership first, which can take longer than the default 10 s.
  stop_grace_period: 40s
  healthcheck:
    # `docker inspect` shows why a node is not ready.
    test: ["CMD", "/usr/bin/minikafka", "health"]
    interval: 5s
    timeout: 5s
    start_period: 120s
    retries: 3
  logging:
    driver: json-file
    options: {max-size: 20m, max-file: "3"}

# controller1 builds or pulls the image for all other services.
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
  # The entry point connects to the lab service, and stops or starts its node on request.
  # The name is reserved and absolute, so it resolves to nothing while that service is down.
  MINIKAFKA_LAB: lab.minikafka.invalid.:19442
  # Controllers need this too: the first one stores it as the cluster default, which overrides a broker's
  # static value.
  KAFKA_MIN_INSYNC_REPLICAS: 2
  # Controllers need this too, because they place the replicas.
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  # Kafka's defaults. The exercises shorten them with --fast (docs/guide/lesson.en.md).
  KAFKA_BROKER_SESSION_TIMEOUT_MS: ${MINIKAFKA_SESSION_MS:-9000}
  KAFKA_BROKER_HEARTBEAT_INTERVAL_MS: ${MINIKAFKA_HEARTBEAT_MS:-2000}
  KAFKA_CONTROLLER_QUORUM_FETCH_TIMEOUT_MS: ${MINIKAFKA_QUORUM_FETCH_MS:-2000}
  KAFKA_CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS: ${MINIKAFKA_QUORUM_ELECTION_MS:-1000}
  KAFKA_REPLICA_LAG_TIME_MAX_MS: ${MINIKAFKA_LAG_MS:-30000}
  KAFKA_LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS: ${MINIKAFKA_REBALANCE_SECONDS:-300}
  # Bootstrap servers for commands such as `docker compose exec kafka1 minikafka topic describe`.
  MINIKAFKA_BOOTSTRAP: kafka1:19092,kafka2:19092,kafka3:19092

# Settings of all brokers.
x-broker: &broker
  <<: *cluster
  KAFKA_PROCESS_ROLES: broker
  KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
  # Wait a day for a controller quorum instead of exiting after a minute.
  KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS: 86400000

services:
  controller1:
    <<: *container
    container_name: ${MINIKAFKA_PREFIX:-}controller1
    hostname: controller1
    # Only this service builds the image, or without --build pulls MINIKAFKA_IMAGE.
    # It has the default pull_policy, for which Podman and Compose 1.29 have no name in common.
    build:
      context: .
      dockerfile: ${MINIKAFKA_DOCKERFILE:-Dockerfile}
      target: full
      args:
        RUST_IMAGE: ${RUST_IMAGE:-rust:1.95-bookworm}
        BASE_IMAGE: ${BASE_IMAGE:-debian:bookworm-slim}
        MINIKAFKA_PROFILE: ${MINIKAFKA_PROFILE:-}
    environment:
      <<: *cluster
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
      # HOST: clients on the host, with the same port inside and outside. It advertises an IP address because
      # localhost may resolve to ::1, where the port is not published.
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
      # Read by the health check.
      KAFKA_MINIKAFKA_HTTP_LISTEN: 127.0.0.1:${MINIKAFKA_UI_PORT:-9442}
    ports: ["127.0.0.1:${MINIKAFKA_UI_PORT:-9442}:${MINIKAFKA_UI_PORT:-9442}"]

volumes:
  controller1-data:
  controller2-data:
  controller3-data:
  kafka1-data:
  kafka2-data:
  kafka3-data:
