"""Service definitions written for Apache's, Confluent's and Bitnami's images, with only the image changed."""

import subprocess

import pytest
from built_images import FULL, docker, node  # noqa: F401
from secured import PASSWORD, Setup, jaas


def variables(text):
    return [word for pair in text.split() for word in ("-e", f"KAFKA_{pair}")]


def shell(name, script):
    return docker("exec", name, "bash", "-ec", script)


def round_trip(name, address, file):
    flags = f"--bootstrap-server {address} --command-config {file} --topic t"
    shell(name, f"echo hello | kafka-console-producer {flags}")
    read = f"kafka-console-consumer.sh {flags} --partition 0 --offset earliest --max-messages 1 --timeout-ms 30000"
    assert "hello" in shell(name, read)


@pytest.fixture(scope="module")
def secrets(tmp_path_factory):
    s = Setup(tmp_path_factory.mktemp("secrets"), 0)
    for command in [
        f"-importkeystore -srckeystore localhost.p12 -srcstorepass {PASSWORD} -destkeystore kafka.keystore.jks -deststoretype JKS",
        "-importcert -file ca.crt -keystore kafka.truststore.jks -storetype JKS",
    ]:
        words = ["keytool", *command.split(), "-storepass", PASSWORD, "-noprompt"]
        subprocess.run(words, cwd=s.directory, check=True, capture_output=True)
    (s.directory / "credentials").write_text(PASSWORD + "\n")
    (s.directory / "jaas.conf").write_text(
        f"KafkaServer {{ {jaas('PLAIN', user_a=PASSWORD)} }};\nKafkaClient {{ {jaas('PLAIN', username='a', password=PASSWORD)} }};"
    )
    s.file(
        {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "PLAIN",
            "ssl.ca.location": "/etc/kafka/secrets/ca.crt",
        }
    )
    subprocess.run(["chmod", "-R", "a+rX", s.directory], check=True)
    return s.directory


@pytest.mark.parametrize("command", [(), ("/etc/confluent/docker/run",)])
def test_zookeeper_era_with_secret_files_a_jaas_file_and_acls(node, secrets, command):  # noqa: F811
    settings = """BROKER_ID=1 ZOOKEEPER_CONNECT=zookeeper:2181 SECURITY_PROTOCOL=SASL_SSL
        ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092,SASL_SSL://localhost:9093
        LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL SASL_ENABLED_MECHANISMS=PLAIN
        SSL_KEYSTORE_FILENAME=kafka.keystore.jks SSL_KEYSTORE_CREDENTIALS=credentials SSL_KEY_CREDENTIALS=credentials
        OPTS=-Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf
        AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer SUPER_USERS=User:a"""
    name = node(*variables(settings), "-v", f"{secrets}:/etc/kafka/secrets:ro", FULL, *command)
    round_trip(name, "localhost:9093", "/etc/kafka/secrets/client.properties")
    assert "Authorization" in shell(name, "! kafka-topics --bootstrap-server :29092 --create --topic u")
    assert PASSWORD not in docker("logs", name)


def test_bitnamis_users_stores_and_volume(node, secrets):  # noqa: F811
    settings = f"""CFG_NODE_ID=0 CFG_PROCESS_ROLES=controller,broker CFG_CONTROLLER_QUORUM_VOTERS=0@127.0.0.1:9093
        CFG_LISTENERS=CLIENT://:9092,CONTROLLER://:9093 CFG_ADVERTISED_LISTENERS=CLIENT://localhost:9092
        CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:SASL_PLAINTEXT,CLIENT:SASL_SSL
        CLIENT_USERS=a,b CLIENT_PASSWORDS={PASSWORD},other CERTIFICATE_PASSWORD_FILE=/bitnami/kafka/config/certs/credentials"""
    mounts = ["-v", "/bitnami", "-v", f"{secrets}:/bitnami/kafka/config/certs:ro"]
    name = node(*variables(settings), *mounts, FULL, "/opt/bitnami/scripts/kafka/entrypoint.sh", "/run.sh")
    round_trip(name, "localhost:9092", "/opt/bitnami/kafka/config/producer.properties")
    assert "t-0" in shell(name, "ls /bitnami/kafka/data")
    assert PASSWORD not in docker("logs", name)


def test_a_start_script_and_the_usual_health_checks(node):  # noqa: F811
    script = """kafka-storage.sh format --cluster-id=$(kafka-storage random-uuid) -c config/server.properties \
        --add-scram 'SCRAM-SHA-256=[name=a,password=b]' --ignore-formatted
        exec bin/kafka-server-start.sh config/server.properties --override num.partitions=3"""
    name = node(FULL, "bash", "-ec", script)
    docker("restart", name)
    for check in [
        "cub kafka-ready -b localhost:9092 1 60",
        "nc -vz localhost 9092 && ! nc -z -w 1 localhost 9",
        "kafka-topics --bootstrap-server :9092 --list",
        "/opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server 127.0.0.1:9092 --list",
        "kafka-cluster.sh cluster-id --bootstrap-server localhost:9092 | grep '^Cluster ID: .'",
        "kafka-configs --bootstrap-server :9092 --describe --user a | grep SCRAM-SHA-256",
    ]:
        shell(name, check)
    assert "num.partitions = 3" in docker("logs", name)


def test_the_second_zookeeper_broker_shows_the_kraft_settings():
    output = docker(
        "run", "--rm", *variables("BROKER_ID=2 ZOOKEEPER_CONNECT=zookeeper:2181"), FULL, check=False
    )
    assert "separate cluster" in output and "KAFKA_CONTROLLER_QUORUM_VOTERS=9001@zookeeper:2181" in output
