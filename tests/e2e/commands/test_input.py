"""Commands accept files, addresses and topic names in the forms that people save and type."""

import subprocess

import pytest
from clients import ask
from cluster import BINARY, ROOT, eventually
from config_support import wait
from error_codes import ErrorCode
from runner import minikafka, run_program
from standalone import Standalone

ENCODINGS = {
    "bom": lambda text: text.encode("utf-8-sig"),
    "utf16le": lambda text: ("\ufeff" + text.replace("\n", "\r\n")).encode("utf-16-le"),
    "utf16be": lambda text: ("\ufeff" + text).encode("utf-16-be"),
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "latin1": lambda text: text.encode("latin-1"),
    "gbk": lambda text: text.encode("gbk"),
}


def consume(node, topic):
    return minikafka("consume", topic, "-b", node.kafka, "--from", "beginning", "--to", "end").stdout_bytes


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Standalone(tmp_path_factory.mktemp("input")) as cluster:
        node = cluster.add("node")
        minikafka("produce orders", bootstrap=node.kafka, stdin=b"first\n")
        yield node


@pytest.fixture(params=ENCODINGS)
def save(request, tmp_path):
    def write(text):
        path = tmp_path / "input"
        path.write_bytes(ENCODINGS[request.param](text))
        return path

    return write


@pytest.fixture
def restart(tmp_path):
    """Restarts a new node with `edit(configuration)` as its file."""
    with Standalone(tmp_path) as cluster:

        def restart_with(edit):
            node = cluster.add("node")
            node.stop()
            node.config.write_bytes(edit(node.config.read_text()))
            node.start()
            node.ready()
            return node

        yield restart_with


def test_client_file_encodings(node, save):
    flags = ["--bootstrap-server", node.kafka, "--command-config", save("max.request.size=200\n# café\n")]
    assert b"200" in minikafka("produce orders", *flags, stdin=b"x" * 300, code=1).stderr_bytes
    result = minikafka("kafka-console-producer", "--topic", "orders", *flags, stdin=b"x" * 300)
    assert b"200" in result.stderr_bytes, result


def test_container_file_encodings(save):
    lines = minikafka(
        "container", "--print", "--config", save("node.id=7\n# café\n")
    ).stdout_bytes.splitlines()
    assert b"controller.quorum.voters=7@localhost:9093" in lines


@pytest.mark.parametrize("encoding", ["bom", "utf16le", "gbk"])
def test_server_file_encodings(restart, encoding):
    node = restart(lambda text: ENCODINGS[encoding](text + "# café\nnum.partitions=4\n"))
    assert minikafka("topic create t", "-b", node.kafka, "-o", "json").json()["partitions"] == 4


def test_json_file_encodings(node, save):
    file = save('{"note": "cafe",\n"partitions": [{"topic": "orders", "partition": 0}]}\n')
    flags = ["--bootstrap-server", node.kafka, "--election-type", "preferred", "--path-to-json-file", file]
    assert b"orders-0" in minikafka("kafka-leader-election", *flags).stdout_bytes
    clean = ROOT / "docs/reference/performance/failover.json"
    assert (
        minikafka("bench report", save(clean.read_text())).stdout_bytes
        == minikafka("bench report", clean).stdout_bytes
    )


def test_payload_file_encodings(node, save, topic):
    flags = ["--num-records", 2, "--partitions", 1, "--keep", "--payload-file", save("value\n")]
    minikafka("bench produce", topic, "-b", node.kafka, *flags)
    assert consume(node, topic) == b"value\nvalue\n"


@pytest.mark.parametrize("encoding", ["bom", "utf16le", "utf16be", "crlf"])
@pytest.mark.parametrize("command", ["produce", "kafka-console-producer"])
def test_standard_input_encodings(node, topic, command, encoding):
    minikafka(
        command, "--topic", topic, "--bootstrap-server", node.kafka, stdin=ENCODINGS[encoding]("café\nb\n")
    )
    assert consume(node, topic).decode() == "café\nb\n"


def test_binary_records_are_unchanged(node, topic):
    records = b"\xff\xfd\x00\x01\ncaf\xe9\n\xff\xfe\n"
    minikafka("produce", topic, bootstrap=node.kafka, stdin=records)
    assert consume(node, topic) == records


def test_input_with_the_mark_of_utf16_that_is_no_text_is_an_error(node, topic):
    done = minikafka("produce", topic, bootstrap=node.kafka, stdin=b"\xff\xfe\x00\x01\ncaf\xe9\n!", code=1)
    assert "byte order mark of UTF-16" in done.stderr


def test_a_value_in_latin1_is_an_error_whose_command_converts_the_file(node, tmp_path):
    file = tmp_path / "my client.properties"
    file.write_bytes("# café\nclient.id=café\n".encode("latin-1"))
    error = minikafka("topic list", "--command-config", file, bootstrap=node.kafka, code=2).stderr
    assert "line 2 is not UTF-8" in error

    subprocess.run(error.split("convert it: ")[1].splitlines()[0], shell=True, check=True)
    converted = tmp_path / "utf8-my client.properties"
    assert "orders" in minikafka("topic list", "--command-config", converted, bootstrap=node.kafka).stdout


def test_consume_starts_where_the_client_file_says(node, topic, tmp_path):
    minikafka("produce", topic, bootstrap=node.kafka, stdin=b"first\n")
    (tmp_path / "client").write_text("auto.offset.reset=earliest\n")
    command = ["consume", topic, "--exit-eof", "-b", node.kafka, "--command-config", tmp_path / "client"]
    assert minikafka(*command).stdout_bytes == b"first\n"
    assert minikafka(*command, "--from", "end").stdout_bytes == b""


@pytest.mark.parametrize("tool", ["features", "metadata-quorum", "transactions"])
def test_escaping_leaves_the_line_breaks_of_a_tools_help(tool):
    text = minikafka(f"kafka-{tool}.sh", "--help", code=int(tool == "transactions")).stdout_bytes
    assert text.count(b"\n") > 5 and b"\\n" not in text


def test_a_vendor_key_warns_and_a_typo_fails(node, tmp_path):
    file = tmp_path / "client.properties"
    command = ["topic", "list", "-b", node.kafka, "--command-config", file, "-o", "json"]
    file.write_text("schema.registry.url=unused\n")
    done = minikafka(*command)
    assert b"schema.registry.url" in done.stderr_bytes and "orders" in done.json()["topics"]
    for typo in ("linger.mss", "linger.seconds", "KAFKA_LINGER_MS"):
        file.write_text(f"{typo}=1\n")
        assert b"did you mean linger.ms" in minikafka(*command, code=2).stderr_bytes


def test_a_server_warns_about_foreign_keys(tmp_path):
    config = {"inter.broker.protocol.version": "3.6", "schema.registry.url": "unused"}
    with Standalone(tmp_path) as cluster:
        warnings = [line for line in cluster.add("node", config).log().splitlines() if "WARN" in line]
        assert all(key in "".join(warnings) for key in config)


def test_a_single_node_needs_only_a_controller_bootstrap_server(tmp_path):
    with Standalone(tmp_path) as cluster:
        servers = f"127.0.0.1:{cluster.base + 100}"
        node = cluster.add(
            "node", {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": servers}
        )
        assert minikafka("quorum status", "-b", node.kafka, "-o", "json").json()["leader"] == 1


@pytest.mark.parametrize("line", ["acks all", "acks : a\\\n  ll", "batch.size=0", "buffer.memory=4294967296"])
def test_java_client_settings(node, topic, tmp_path, line):
    file = tmp_path / "client.properties"
    file.write_text(line + "\n")
    minikafka("produce", topic, "-b", node.kafka, "--command-config", file, stdin=b"a\n")
    assert consume(node, topic) == b"a\n"


@pytest.mark.parametrize("form", ["PLAINTEXT://{}", "plaintext://{}/", " {}/ "])
def test_address_forms(node, form):
    for command in ["topic list", "kafka-topics --list", "kafka-get-offsets", "explain orders"]:
        assert b"orders" in minikafka(command, "--bootstrap-server", form.format(node.kafka)).stdout_bytes


def test_http_addresses_may_be_urls(node):
    assert minikafka("health", "--at", f"http://{node.http}/").stdout_bytes == b"ready\n"
    assert b"orders" in minikafka("explain orders", "--at", f"http://{node.http}/").stdout_bytes


@pytest.mark.parametrize("flag", ["", "--topic"])
def test_a_topic_is_positional_or_a_flag(node, topic, flag):
    def output(command):
        return minikafka(command.format(f"{flag} {topic}"), bootstrap=node.kafka, stdin=b"a\n").stdout

    for command in [
        "topic create {}",
        "produce {} -v",
        "consume {} --from beginning -c 1",
        "topic describe {}",
        "topic watch {} --for 1ms",
        "offsets {}",
        "log-dirs {}",
        "explain {}",
        "leader elect {} -p 0",
        "leader history {}",
        "configs set {} retention.ms=3600000",
        "configs describe {}",
        "configs unset {} retention.ms",
        "topic alter {} --partitions 2",
        "topic delete {}",
    ]:
        text = output(command + " -o json")
        assert topic in text and "orders" not in text, command
    eventually("the topic is deleted", lambda: topic not in output("topic list").split(), 30)


@pytest.mark.parametrize(
    "command",
    [
        "produce",
        "produce a --topic b",
        "topic delete",
        "leader elect",
        "leader elect a --all",
        "configs describe",
        "configs set a=b",
        "configs unset a",
    ],
)
def test_a_missing_or_ambiguous_topic_is_a_usage_error(node, command):
    assert b"topic" in minikafka(command, bootstrap=node.kafka, code=2).stderr_bytes.lower()


def test_a_long_line_fails_before_it_ends(node, topic):
    command = [BINARY, "produce", topic, "-b", node.kafka, "-X", "max.request.size=1000"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as child:
        child.stdin.write(b"a\n" + b"x" * 2000)
        assert child.wait(20) == 1
        assert b"line 2 of standard input is longer than max.request.size" in child.stderr.read()
    assert consume(node, topic) == b"a\n"


def test_the_console_producer_skips_a_long_line(node, topic):
    lines = b"a\n" + b"x" * 3_000_000 + b"\nb\n"
    done = minikafka(
        "kafka-console-producer", "--topic", topic, "--bootstrap-server", node.kafka, stdin=lines
    )
    assert done.stderr_bytes.count(b"RecordTooLargeException") == 1
    assert consume(node, topic) == b"a\nb\n"


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completions(shell):
    assert b"MINIKAFKA_COMPLETE" in minikafka("completions", shell).stdout_bytes


def test_the_client_file_supplies_the_brokers_unless_a_flag_does(node, tmp_path):
    path = tmp_path / "client.properties"
    path.write_text(f"bootstrap.servers={node.kafka}\n")
    assert b"orders" in minikafka("topic list", "--command-config", path, "--timeout", "30 s").stdout_bytes
    with Standalone(tmp_path) as cluster:
        other = cluster.add("node")
        result = minikafka("topic list", "--command-config", path, bootstrap=other.kafka)
        assert b"orders" not in result.stdout_bytes, result


@pytest.mark.parametrize("command", ["topic list", "kafka-topics --list"])
def test_an_address_without_a_host_is_localhost(node, command):
    assert b"orders" in minikafka(command, "--bootstrap-server", ":" + node.kafka.split(":")[1]).stdout_bytes


@pytest.mark.parametrize(
    ("lines", "commands"),
    [
        ("request.timeout.ms=30000", "admin produce consume"),
        ("request.timeout.ms=600000 linger.ms=100", "admin produce consume"),
        ("transactional.id=a acks=1", "admin produce consume"),
        ("max.block.ms=9223372036854775807 auto.offset.reset=by_duration:PT1H", "admin produce consume"),
        ("acks=1 enable.idempotence=true delivery.timeout.ms=1 request.timeout.ms=9000", "admin consume"),
        ("group.protocol=streams partition.assignment.strategy=com.example.Own", "admin produce"),
    ],
)
def test_a_valid_client_file_stops_no_command(node, topic, tmp_path, lines, commands):
    file = tmp_path / "client.properties"
    file.write_text(lines.replace(" ", "\n"))
    minikafka("produce", topic, bootstrap=node.kafka, stdin=b"a\n")
    by_kind = {
        "admin": ["topic list", "topic list --timeout 5s", "kafka-topics --list"],
        "produce": [
            f"produce {topic}",
            f"produce {topic} --timeout 20s",
            f"kafka-console-producer --topic {topic}",
        ],
        "consume": [
            f"consume {topic} --from beginning --exit-eof",
            f"kafka-console-consumer --topic {topic} --partition 0 --offset earliest --max-messages 1",
        ],
    }
    for command in (command for kind in commands.split() for command in by_kind[kind]):
        minikafka(command, "--bootstrap-server", node.kafka, "--command-config", file, stdin=b"a\n")


def test_no_row_of_an_offsets_file_is_skipped_silently(node, tmp_path):
    file = tmp_path / "offsets.csv"

    def reset(text, *groups, code=0):
        file.write_bytes(text)
        flags = [word for group in groups for word in ("--group", group)]
        command = "kafka-consumer-groups --reset-offsets --dry-run --export --bootstrap-server"
        return minikafka(command, node.kafka, "--from-file", file, *flags, code=code)

    assert (
        b"offsets.csv:3: the row has four columns"
        in reset(b"orders,0,0\n\norders,1,1,200\n", "g", code=1).stderr_bytes
    )
    assert b"offsets.csv:1:" in reset(b"orders,1,1,200\n", "g", code=1).stderr_bytes
    assert b"offsets.csv:2:" in reset(b"g,orders,0,0\r\nother,orders,0,0\r\n", "g").stderr_bytes
    assert b"replaces an earlier one" in reset(b"orders,0,1\norders,0,0\n", "g").stderr_bytes
    rows = b'"a\nb,""",orders,0,0\ng,orders,0,0\n'
    assert reset(rows, 'a\nb,"', "g").stdout_bytes == rows + b"\n"


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('{"partitions": [{"topic": "orders", "partition": "0"}]}', b'string "0", expected i32 at line 1'),
        ('{"partitions": [{"topic": "orders" "partition": 0}]}', b"expected `,` or `}` at line 1"),
        (" " * (17 << 20), b"larger than the limit of 16 MiB"),
        ('{"partitions": [' + '{"a":0},' * 1_900_000 + "{}]}", b"No such field exists"),
    ],
    ids=["string", "syntax", "large", "many"],
)
def test_a_bad_election_file_gets_its_cause(node, tmp_path, text, cause):
    file = tmp_path / "election.json"
    file.write_text(text)
    command = (
        f"kafka-leader-election --election-type preferred --bootstrap-server {node.kafka} --path-to-json-file"
    )
    limited = ["sh", "-c", 'ulimit -v 1048576 && exec "$@"', "sh", BINARY, *command.split(), file]
    result = run_program(*limited, code=1)
    assert cause in result.stderr_bytes, result


def test_a_subscription_is_in_re2s_dialect(node):
    def join(regex):
        request = {"GroupId": "re2", "MemberId": "a" * 22, "MemberEpoch": 0, "RebalanceTimeoutMs": 1000}
        request |= {"SubscribedTopicRegex": regex, "TopicPartitions": []}
        return ask(node, "ConsumerGroupHeartbeat", 1, request)["ErrorCode"]

    wait("there is a coordinator", lambda: ask(node, "FindCoordinator", 2, {"Key": "re2"})["ErrorCode"] == 0)
    wait("the member joins", lambda: join(r"app-[\w-.]+") == 0)
    assert join("(?!a).*") == ErrorCode.INVALID_REGULAR_EXPRESSION


def test_numbers_at_the_end_of_their_range_get_an_error(node):
    for command, error in [
        ("kafka-get-offsets --partitions 2147483647", "Could not match any topic-partitions"),
        ("kafka-features feature-dependencies --feature metadata.version=-32768", "Unknown metadata.version"),
    ]:
        tool, *arguments = command.split()
        result = minikafka(tool, "--bootstrap-server", node.kafka, *arguments, code=1)
        assert error in result.output


def test_an_upgrade_to_a_release_leaves_out_the_features_that_it_lacks(node):
    upgrade = "kafka-features --bootstrap-server", node.kafka, "upgrade", "--release-version", "4.0"
    lines = minikafka(*upgrade, "--dry-run", code=1).stdout.splitlines()
    # Kafka's tool requests the same four.
    requested = ["group.version", "kraft.version", "metadata.version", "transaction.version"]
    assert [line.removeprefix("Can not upgrade ").split()[0] for line in lines] == requested


def test_a_position_before_the_end_is_never_before_the_log_start(node, topic):
    minikafka("produce", topic, bootstrap=node.kafka, stdin=b"a\nb\nc\n")
    request = {"Topics": [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Offset": 2}]}]}
    ask(node, "DeleteRecords", 1, request | {"TimeoutMs": 10000})

    table = minikafka("offsets", topic, "--at", "-10", bootstrap=node.kafka).stdout
    assert table.split()[-1] == "2"


def test_cr_line_ends_separate_records(node, topic):
    minikafka("produce", topic, bootstrap=node.kafka, stdin="e\rf\r")
    minikafka("kafka-console-producer.sh --topic", topic, bootstrap=node.kafka, stdin="g\rh\r\ni")
    printed = minikafka(f"consume {topic} --from beginning -e --output json", bootstrap=node.kafka).stdout
    assert printed.count("\n") == 5
