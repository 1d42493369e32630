"""`minikafka consume --group`, `minikafka group` and their counterparts among Kafka's tools."""

import contextlib
import json
import subprocess

import confluent_kafka
import pytest
from cluster import BINARY, Cluster, eventually
from runner import minikafka, run_program

CONFIG = {
    "offsets.topic.num.partitions": 2,
    "group.initial.rebalance.delay.ms": 0,
    "group.consumer.min.heartbeat.interval.ms": 100,
    "group.consumer.heartbeat.interval.ms": 100,
}


@pytest.fixture(scope="module")
def bootstrap():
    with Cluster("--brokers", "1", "--controllers", "1", timers={}, config=CONFIG) as cluster:
        yield cluster.bootstrap


@pytest.fixture
def run(bootstrap, topic):
    """Creates a topic with two partitions. In a command line, NAME is the topic and the group."""

    def command(line, code=0, stdin=""):
        result = minikafka(line.replace("NAME", topic), bootstrap=bootstrap, stdin=stdin, code=code)
        if code:
            return result.stderr
        return result.json() if "-o json" in line else result.stdout

    command("topic create NAME --partitions 2")
    command("produce NAME -p 0", stdin="a\nb\nc\nd\n")
    return command


def committed(run):
    return run("group describe NAME -o json")["partitions"][0]["committed_offset"]


def test_consume_commits_exactly_what_it_printed(bootstrap, run, topic):
    assert run("consume NAME -g NAME --from beginning -c 1") == "a\n"
    into_full_device = ["sh", "-c", 'exec "$@" >/dev/full', "sh", BINARY]
    flags = ["--topic", topic, "--group", topic, "--bootstrap-server", bootstrap]
    assert "standard output" in run_program(*into_full_device, "consume", *flags, code=1).stderr
    run_program(*into_full_device, "kafka-console-consumer.sh", *flags)
    [listed] = [group for group in run("group list -o json")["groups"] if group["group"] == topic]
    assert (listed["state"], listed["members"], listed["lag"]) == ("Empty", 0, 3)
    assert run("kafka-console-consumer.sh --include NAME.* --group NAME --max-messages 1") == "b\n"
    assert run("consume NAME -g NAME -e -X group.protocol=consumer") == "c\nd\n"
    assert [topic, "0", "4", "4", "0", "-"] in map(str.split, run("group describe NAME").splitlines())


def test_a_reset_says_when_it_creates_the_group(run, bootstrap, topic):
    line = f"group reset {topic} --topic {topic} --to end"
    notes = [minikafka(f"{line} {flag}", bootstrap=bootstrap).stderr for flag in ("--dry-run", "", "")]
    assert "does not exist" in notes[0] and "did not exist, and was created" in notes[1] and not notes[2]


def test_offsets_are_reset_within_the_log_and_deleted(run, tmp_path):
    assert "no committed offset" in run("group reset NAME --topic NAME --shift 1", code=1)
    assert "write @1793612345000" in run("group reset NAME --topic NAME --to @1793612345", code=2)
    for flags, offset in [
        ("--topic NAME --to 99", 4),
        ("--shift -3", 1),
        ("--to end --dry-run", 1),
        ("--to -2", 2),
        ("--to @1", 0),
        (f"--shift {2**63 - 1}", 4),
    ]:
        run(f"group reset NAME {flags}")
        assert committed(run) == offset, flags
    reset, plan = "kafka-consumer-groups.sh --reset-offsets --group NAME", tmp_path / "plan.csv"
    plan.write_text(run(f"{reset} --all-topics --by-duration P1DT1H --export"))
    assert committed(run) == 4
    run(f"{reset} --from-file {plan} --execute")
    assert committed(run) == 0
    plan.write_text("orders,0\n")
    assert "plan.csv:1" in run(f"{reset} --from-file {plan} --execute", code=1)
    run("group delete NAME --topic NAME")
    assert run("group describe NAME -o json")["partitions"] == []
    run("group delete NAME")
    assert "does not exist" in run("group describe NAME", code=3)


def test_bad_input_is_explained(run):
    for line, code, text in [
        ("consume NAME -g NAME --from 2", 2, "group reset"),
        ("consume NAME --group=", 2, "group.id"),
        ("consume missing -g NAME", 3, "does not exist"),
        ("consume NAME -g NAME -X partition.assignment.strategy=best", 2, "roundrobin"),
        ("consume NAME -g NAME -X session.timeout.ms=4000", 1, "INVALID_SESSION_TIMEOUT"),
        ("group reset NAME --to end", 3, "--topic"),
        ("group reset NAME --topic NAME -p 7 --to end", 3, "does not exist"),
        ("group describe " + "g" * 40000, 1, "32767"),
    ]:
        assert text in run(line, code), line


def test_group_configs(run):
    setting = "consumer.session.timeout.ms=50000"
    run(f"kafka-configs.sh --alter --group NAME --add-config {setting}")
    describe = "kafka-configs.sh --describe --entity-type groups"
    eventually("the config is listed", lambda: f"DYNAMIC_GROUP_CONFIG:{setting}" in run(describe), 20)


@pytest.mark.parametrize("leader", ["ours", "theirs"])
@pytest.mark.parametrize("protocol", ["range", "cooperative-sticky", "consumer"])
def test_with_librdkafka(run, bootstrap, topic, protocol, leader):
    config = {"partition.assignment.strategy": protocol, "heartbeat.interval.ms": 100}
    if protocol == "consumer":
        config = {"group.protocol": protocol}
    command = [BINARY, "consume", topic, "-g", topic, "-b", bootstrap, "--from", "beginning"]
    command += [f"-X{key}={value}" for key, value in config.items()]
    config |= {"bootstrap.servers": bootstrap, "group.id": topic, "auto.offset.reset": "earliest"}
    run("group reset NAME --topic NAME --to beginning")
    values = []
    with contextlib.ExitStack() as stack:
        theirs = stack.enter_context(
            contextlib.closing(confluent_kafka.Consumer(config | {"auto.commit.interval.ms": 100}))
        )

        def settle(*shares):
            def settled():
                values.extend(message.value().decode() for message in theirs.consume(10, 0.1))
                group = run("group describe NAME -o json")
                return (group["lag"], *(member["partitions"] for member in group["members"])) == (0, *shares)

            eventually(f"members with {shares} partitions have read everything", settled, 40)

        if leader == "theirs":
            theirs.subscribe([topic])
            settle(2)
        ours = stack.enter_context(
            subprocess.Popen([*command, "-Xauto.commit.interval.ms=100"], stdout=subprocess.PIPE, text=True)
        )
        stack.callback(ours.kill)
        if leader == "ours":
            settle(2)
            theirs.subscribe([topic])
        settle(1, 1)
        for partition in "01":
            run(f"produce NAME -p {partition}", stdin=partition)
        settle(1, 1)
        for line in ("delete NAME", "delete NAME --topic NAME", "reset NAME --to end"):
            assert "active members" in run(f"group {line}", code=6)
        ours.terminate()
        printed = ours.communicate(timeout=30)[0].split()
        settle(2)
    assert sorted(printed + values) == list("01abcd")
    assert len(printed) == (5 if leader == "ours" else 1)


def test_a_partition_without_a_leader_has_no_lag_and_no_end():
    with Cluster("--brokers", "2", "--controllers", "1", config=CONFIG) as c:
        c.create("t", [[2]])

        def run(line):
            return minikafka(f"{line} -o json", bootstrap=c.brokers[1].kafka, code=None)

        assert run("group reset g --topic t --to end").returncode == 0
        c.brokers[2].stop()
        group = json.loads(run("group describe g").stdout)
        assert (group["lag"], group["partitions"][0]["committed_offset"]) == (None, 0)
        assert run("consume t --from beginning -e --timeout 2s").returncode == 5


@pytest.mark.parametrize(
    "setting", ["group.protocol=consumer", "partition.assignment.strategy=cooperative-sticky"]
)
def test_exit_eof_ends_a_member_that_is_given_no_partition(run, bootstrap, topic, setting):
    run("topic create NAME-one --partitions 1")
    run("produce NAME-one", stdin="a")
    line = f"consume {topic}-one -g {topic} --from beginning -X {setting} -X heartbeat.interval.ms=100"
    with subprocess.Popen([BINARY, *line.split(), "-b", bootstrap], stdout=subprocess.PIPE) as owner:
        try:
            assert owner.stdout.readline() == b"a\n"
            assert run(f"{line} -e") == ""
        finally:
            owner.kill()


def test_a_groups_name_cannot_add_a_line(bootstrap, run, topic):
    def output(*words: str) -> str:
        return minikafka(*words, "first\nsecond", bootstrap=bootstrap, code=None).output

    output("consume", topic, "--from", "beginning", "-c", "1", "-g")
    assert r"Group first\nsecond: " in output("group", "describe")
    assert r"Deleted group first\nsecond." in output("group", "delete")
    assert r"group first\nsecond does not exist" in output("group", "describe")
