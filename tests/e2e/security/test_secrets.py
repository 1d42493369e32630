"""Where passwords come from: config providers, JAAS files and the text that Java reads differently."""

import os
import stat
import subprocess

import pytest
from clients import ask, configure
from cluster import BINARY, free_base
from config_support import covers, wait
from logins import connect, fails, log_in, refused_start, succeeds
from runner import minikafka
from secured import PASSWORD, Setup, jaas
from standalone import Standalone

PROVIDERS = {"config.providers": "env,file,dir"} | {
    f"config.providers.{name}.class": f"org.apache.kafka.common.config.provider.{kind}ConfigProvider"
    for name, kind in [("env", "EnvVar"), ("file", "File"), ("dir", "Directory")]
}
USERS = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
JAAS_FILE = f"""// A comment.
Client {{ org.apache.zookeeper.server.auth.DigestLoginModule required username="zookeeper"; }};
KafkaServer{{
    {jaas("SCRAM-SHA-256", username="nobody", password="x")}
    {jaas("PLAIN", user_carol="${secret}", user_dave="a}b")}
}};
own.KafkaServer {{ {jaas("PLAIN", user_erin=PASSWORD)} }};
KafkaClient {{ {jaas("PLAIN", username="erin", password=PASSWORD)} }};
"""


@pytest.fixture(scope="module")
def s(tmp_path_factory):
    with Standalone(tmp_path_factory.mktemp("secrets")) as cluster, pytest.MonkeyPatch.context() as patch:
        s = Setup(cluster.data, cluster.base)
        (s.directory / "secrets.properties").write_text(f"bob={PASSWORD}\nrack=rack-{PASSWORD}\n")
        (s.directory / "store").write_text(PASSWORD + "\n")
        (s.directory / "jaas.conf").write_text(JAAS_FILE)
        patch.setenv("ALICE", PASSWORD)
        # As a key, this would be an unknown security setting.
        patch.setenv("KAFKA_AUTH_PASSWORD", PASSWORD)
        patch.setenv(
            "KAFKA_OPTS", f"-Xmx1g -Djava.security.auth.login.config={s / 'jaas.conf'} -Dsecret={PASSWORD}"
        )
        s.listeners |= {
            name: ("SASL_PLAINTEXT", {"plain.sasl.jaas.config": None}) for name in ["FILE", "OWN"]
        }
        passwords = {
            "user_alice": "${env:ALICE}",
            "user_frank": "${env:KAFKA_AUTH_PASSWORD}",
            "user_bob": f"${{file:{s / 'secrets.properties'}:bob}}",
            "user_jürgen": "pässwörd",
            "user_escaped": r"a\\bc",
        }
        config = PROVIDERS | {
            USERS: jaas("PLAIN", **passwords),
            "ssl.keystore.password": f"${{dir:{s.directory}:store}}",
            "broker.rack": f"${{file:{s / 'secrets.properties'}:rack}}",
            "offsets.topic.num.partitions": 1,
            "connection.failed.authentication.delay.ms": 0,
            "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
            "super.users": "User:ANONYMOUS;User:alice;User:erin",
            "security.protocol": "SASL_PLAINTEXT",
        }
        s.node, s.cluster = cluster.add("node", s.server() | config), cluster
        patch.delenv("KAFKA_OPTS")
        patch.delenv("KAFKA_AUTH_PASSWORD")
        yield s


def accepts(s, user, password, listener="SASL_PLAINTEXT"):
    connection = connect(s, listener)
    with connection.s:
        return log_in(connection, user=user, password=password)["ErrorCode"] == 0


@covers("config.providers")
def test_providers_supply_secrets_that_appear_nowhere(s):
    assert accepts(s, "alice", PASSWORD) and accepts(s, "bob", PASSWORD)
    assert not accepts(s, "alice", "${env:ALICE}")
    succeeds(s, s.java("SSL"))
    assert "broker.rack = ${file:" in s.node.log() and PASSWORD not in s.node.log()


def test_a_secret_file_as_editors_save_it(s: Setup) -> None:
    placeholder = f"${{dir:{s.directory}:saved}}"
    quoted = s.java("SASL_PLAINTEXT", "PLAIN", placeholder) | PROVIDERS
    alone = s.librdkafka("SASL_PLAINTEXT", "PLAIN", placeholder) | PROVIDERS
    for config, end in [(quoted, "\n"), (quoted, "\r\n"), (alone, "\n"), (alone, " \t\n")]:
        (s.directory / "saved").write_text(PASSWORD + end)
        succeeds(s, config)
    (s.directory / "saved").write_text("\n")
    assert f"sasl.password: {placeholder} is empty" in fails(s, alone)


def test_an_empty_client_file_is_named(s: Setup) -> None:
    (s.directory / "empty.properties").write_text("# nothing\n")
    flags = ["-b", f"localhost:{s.port('SASL_PLAINTEXT')}", "--command-config", s / "empty.properties"]
    errors = minikafka("topic list --timeout 2s", *flags, code=None).stderr
    assert errors.count("empty.properties has no settings") == 1, errors


@pytest.mark.parametrize(
    ("placeholder", "change", "reason"),
    [
        ("${env:UNSET}", {}, "the variable UNSET is not set"),
        ("${env:ALICE}", {"config.providers": None}, "add env to config.providers"),
        ("${vault:a:b}", {}, "add vault to config.providers"),
        ("${env:ALICE}", {"config.providers.env.class": "com.example.Vault"}, "EnvVarConfigProvider"),
        ("${env:ALICE}", {"config.providers.env.param.allowlist.pattern": "BOB.*"}, "allowlist.pattern"),
        ("${file:DIR/secrets.properties:other}", {}, "does not set this key"),
        ("${dir:DIR:absent}", {}, "cannot read"),
        ("${dir:/usr/..DIR:store}", {"config.providers.dir.param.allowed.paths": "/usr"}, "allowed.paths"),
    ],
)
def test_an_unresolved_placeholder_stops_node_and_client(s, tmp_path, placeholder, change, reason):
    placeholder = placeholder.replace("DIR", str(s.directory))
    assert reason in refused_start(
        s, tmp_path, PROVIDERS | change | {USERS: jaas("PLAIN", user_a=placeholder)}
    )
    assert reason in fails(s, s.java("SASL_PLAINTEXT", "PLAIN", placeholder) | PROVIDERS | change)


def test_an_invalid_value_from_a_provider_is_not_quoted(s, tmp_path):
    for key in ["num.partitions", "controller.quorum.voters"]:
        assert "${env:ALICE}" in refused_start(s, tmp_path, PROVIDERS | {key: "${env:ALICE}"})
    assert "${env:ALICE}" in fails(s, s.java("SSL") | PROVIDERS | {"request.timeout.ms": "${env:ALICE}"})


@pytest.mark.parametrize("command", ["topic list", "kafka-topics.sh --list"])
def test_a_client_file_may_use_providers(s, command):
    unused = {"schema.registry.password": "${env:UNSET}"}
    succeeds(s, s.java("SASL_PLAINTEXT", "PLAIN", "${env:ALICE}") | unused | PROVIDERS, command)


def test_a_jaas_file_supplies_the_users_of_listeners_without_their_own(s, monkeypatch):
    assert accepts(s, "carol", PASSWORD, "FILE") and accepts(s, "dave", "a}b", "FILE")
    assert accepts(s, "erin", PASSWORD, "OWN")
    assert not accepts(s, "carol", PASSWORD, "OWN") and not accepts(s, "carol", PASSWORD)
    monkeypatch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={s / 'jaas.conf'}")
    succeeds(s, s.java("OWN", "PLAIN") | {"sasl.jaas.config": None}, "kafka-topics.sh --list")


def test_a_jaas_file_that_cannot_be_used_is_named(s, tmp_path, monkeypatch):
    for file, reason in [
        ("jaas.conf", "user_carol refers to a system property"),
        ("absent", "cannot be read"),
        ("store", "no KafkaServer section"),
    ]:
        monkeypatch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={s / file}")
        assert reason in refused_start(s, tmp_path, {"listener.name.sasl_ssl.plain.sasl.jaas.config": None})


def test_passwords_work_as_written_and_as_java_reads_them(s):
    assert accepts(s, "jürgen", "pässwörd") and accepts(s, "escaped", "abc") and accepts(s, "escaped", "a\bc")
    assert accepts(s, *(text.encode().decode("latin-1") for text in ["jürgen", "pässwörd"]))
    assert not accepts(s, "jürgen", "passwort")


def test_a_scram_password_is_everything_after_its_name(s):
    def alter(fields):
        return f"kafka-configs.sh --alter --entity-type users --entity-name alice --add-config SCRAM-SHA-512=[{fields}]"

    succeeds(
        s, s.java("PLAINTEXT") | {"ssl.truststore.location": None}, alter("iterations=4100,password=a,name=b")
    )
    client = s.java("SASL_PLAINTEXT", "SCRAM-SHA-512", "a,name=b")
    wait("the password works", lambda: s.run(client, "topic list").returncode == 0)
    fails(s, s.java("SASL_PLAINTEXT", "SCRAM-SHA-512", "a"))
    assert "follows the password" in fails(s, s.java("SSL"), alter("password=a,iterations=4100"))


def test_stray_and_old_settings_are_noted(s):
    assert "unknown key security.protocol (ignored)" in s.node.log()
    assert "AclAuthorizer needs ZooKeeper" in s.node.log()


@pytest.mark.parametrize(
    "command",
    [
        "leader history hidden --partition 0",
        "partition reassign hidden --replicas 1",
        "topic describe hidden",
        "topic watch hidden",
        "offsets hidden",
        "consume hidden --exit-eof",
        "bench consume --topic hidden --num-records 1",
        "group reset g --topic hidden --to earliest",
        "kafka-consumer-groups.sh --reset-offsets --group g --topic hidden:0 --to-earliest --dry-run",
        "kafka-reassign-partitions.sh --generate --broker-list 1 --topics-to-move-json-file DIR/topics.json",
    ],
)
def test_a_denied_command_does_not_claim_that_the_topic_is_missing(s, command):
    (s.directory / "topics.json").write_text('{"topics": [{"topic": "hidden"}]}')
    succeeds(s, s.java("SSL"), "kafka-topics.sh --create --if-not-exists --topic hidden")
    succeeds(s, s.java("SSL"), "kafka-acls.sh --add --allow-principal User:bob --operation Read --group g")
    client = s.java("SASL_PLAINTEXT") | {
        "sasl.mechanism": "PLAIN",
        "sasl.username": "bob",
        "sasl.password": PASSWORD,
    }
    result = s.run(client, command.replace("DIR", str(s.directory)))
    text = result.stdout + result.stderr
    assert "TOPIC_AUTHORIZATION_FAILED" in text or "TopicAuthorizationException" in text, text
    assert "not exist" not in text and "there is no" not in text, text
    assert command.startswith("kafka-") or "Describe" in text or "Read" in text, text


def test_text_from_clients_cannot_forge_output(s):
    forged = "x\n[2026-01-01 00:00:00,000] ERROR forged\x1b[2J"
    connection = connect(s)
    assert log_in(connection, user="bob")["ErrorCode"] == 0
    connection.call("Metadata", 12, {"Topics": [{"Name": forged}]})
    partitions = [{"Index": 0, "Records": b""}]
    connection.call(
        "Produce",
        9,
        {"Acks": 1, "TimeoutMs": 1000, "TopicData": [{"Name": forged, "PartitionData": partitions}]},
    )
    assert configure(s.node, 4, "1", **{"sasl.kerberos.service.name": forged})[0] == 0
    wait("the change is logged", lambda: "sasl.kerberos.service.name" in s.node.log())
    texts = [s.node.log()]
    for command in ["configs describe --broker 1", "kafka-configs.sh --describe --broker 1"]:
        wait("the change is shown", lambda: "forged" in succeeds(s, s.java("SSL"), command))  # noqa: B023
        texts.append(succeeds(s, s.java("SSL"), command))
    for text in texts:
        assert "forged" in text and "\x1b" not in text and "\n[2026-01-01" not in text, text
    assert ask(s.node, "Metadata", 12, {"Topics": []})["Brokers"]


def test_a_secured_clusters_files_are_private(tmp_path):
    data = tmp_path / "data"
    up = [
        BINARY,
        "up",
        "--detach",
        "--combined",
        "--brokers",
        "1",
        "--data-dir",
        data,
        "--base-port",
        str(free_base()),
    ]
    try:
        # The second start converts the cluster, and the third finds it secured.
        for flags in [[], ["--secure"], []]:
            subprocess.run(
                [*up, "--topic", f"t{len(flags)}", *flags],
                check=True,
                capture_output=True,
                timeout=90,
                umask=0o022,
            )
            minikafka("down --data-dir", data)
    finally:
        minikafka("down --data-dir", data, code=None)
    files = [data, *data.rglob("*")]
    assert any(file.suffix == ".log" and file.parent.name == "t1-0" for file in files)
    assert [file for file in files if stat.S_IMODE(os.stat(file).st_mode) & 0o077] == []


def test_a_secured_nodes_files_are_private(s):
    assert [file for file in (s.directory / "node-1").glob("*/*") if file.stat().st_mode & 0o077] == []
