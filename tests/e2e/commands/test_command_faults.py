"""Commands deliver every record that Kafka's tools deliver, and end when the cluster fails under them."""

import contextlib
import itertools
import signal
import subprocess

import acl_cases
import clients
import pytest
from cluster import BINARY, eventually, probe
from config_support import small_cluster
from metrics import Metrics

# Each command has a timeout of one or two seconds, and would need over 40 of them if it waited for each item.
LIMIT = 25
PRODUCER, CONSUMER = "kafka-console-producer.sh --topic t", "kafka-console-consumer.sh --topic t"


@pytest.fixture
def broker():
    config = {"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}
    with small_cluster(config) as cluster:
        cluster.create("t", [[1]], max_message_bytes=2000)
        yield cluster.brokers[1]


@pytest.fixture
def start(broker):
    with contextlib.ExitStack() as stack:

        def start(words, stdin=subprocess.PIPE):
            command = [BINARY, *words.split(), "--bootstrap-server", broker.kafka]
            process = subprocess.Popen(
                command, stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        yield start


def finish(process, stdin=None, codes=(0,)):
    output, errors = process.communicate(stdin, LIMIT)
    assert process.returncode in codes, errors
    return output


def lines(numbers, width=1):
    return b"".join(b"%*d\n" % (width, it) for it in numbers)


def stored(broker):
    return b"".join(value + b"\n" for _, value in clients.read_all(broker.kafka, "t"))


def requests(broker, api):
    return Metrics(broker)("kafka_network_requestmetrics_requests_total", request=api) or 0


@pytest.mark.parametrize("flags", ["", "--timeout 8s"])
def test_a_command_outlasts_a_stall_of_its_only_broker(broker, start, flags):
    broker.pause()
    command = start(f"topic list {flags}")
    with pytest.raises(subprocess.TimeoutExpired):
        command.wait(4)
    broker.go_on()
    assert finish(command) == b"t\n"


@pytest.mark.parametrize("flags", ["", "--message-send-max-retries 0"])
def test_the_console_producer_splits_batches_as_often_as_needed(broker, start, flags):
    # The tool's own request timeout is 1.5 s, and without retries a timeout drops the batch.
    finish(start(f"{PRODUCER} {flags} --request-timeout-ms 30000"), lines(range(2000), 100))
    assert stored(broker) == lines(range(2000), 100)


def test_the_console_producer_delivers_its_buffer_after_a_signal(broker, start):
    producer = start(f"{PRODUCER} --timeout 60000 --command-property max.request.size=1000")
    producer.stdin.write(lines(range(3)) + lines([3], 2000))
    assert b"RecordTooLarge" in producer.stderr.readline(), "so the earlier lines have been read"
    producer.terminate()
    assert producer.wait(LIMIT) == 143
    assert stored(broker) == lines(range(3))


def test_the_console_producer_keeps_odd_headers_and_with_sync_stops_at_a_failure(start):
    flags = "--sync --reader-property parse.headers=true --reader-property ignore.error=true"
    finish(start(f"{PRODUCER} {flags}"), b"a,b:1,\tv\n" + lines([0], 3000) + b"later\n", [1])
    flags = "--command-property auto.offset.reset=by_duration:PT1H --formatter-property print.headers=true"
    assert finish(start(f"{CONSUMER} {flags} --max-messages 1")) == b"a:null,b:1\tv\n"


@pytest.mark.parametrize("acks", ["all", pytest.param("0", marks=pytest.mark.slow)])
def test_the_console_producer_outlasts_a_restart(broker, start, acks):
    producer = start(f"{PRODUCER} --timeout 0 --retry-backoff-ms 1 --request-required-acks {acks}")
    producer.stdin.write(b"0\n")
    eventually("the first record", lambda: stored(broker), LIMIT)
    broker.stop()
    producer.stdin.write(b"1\n")
    producer.stdin.close()
    with pytest.raises(subprocess.TimeoutExpired):
        producer.wait(1.5)
    producer.send_signal(signal.SIGSTOP)
    broker.start()
    eventually("the broker leads again", lambda: stored(broker), LIMIT)
    producer.send_signal(signal.SIGCONT)
    assert producer.wait(LIMIT) == 0
    eventually("both records", lambda: stored(broker) == b"0\n1\n", LIMIT)


def test_an_overtaken_console_consumer_continues_at_the_log_start(broker, start):
    finish(start("produce t"), b"0\n")
    consumer = start(f"{CONSUMER} --from-beginning --timeout-ms 10000 --command-property fetch.max.bytes=1")
    assert consumer.stdout.readline() == b"0\n"
    consumer.send_signal(signal.SIGSTOP)
    finish(start("produce t -X batch.size=1"), lines(range(1, 25)))
    body = {"Topics": [{"Name": "t", "Partitions": [{"Offset": 15}]}], "TimeoutMs": 10000}
    assert acl_cases.values(clients.ask(broker, "DeleteRecords", 2, body), "ErrorCode") == [0]
    consumer.send_signal(signal.SIGCONT)
    later = (line for line in consumer.stdout if int(line) >= 15)
    assert b"".join(itertools.islice(later, 10)) == lines(range(15, 25))


@pytest.mark.slow
def test_consume_reads_an_added_partition(start):
    finish(start("produce t"), b"0\n")
    consumer = start("consume t --from beginning --max 2")
    assert consumer.stdout.readline() == b"0\n"
    finish(start("topic alter t --partitions 2"))
    finish(start("produce t -p 1"), b"1\n")
    assert finish(consumer) == b"1\n"


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["kill", pytest.param("pause", marks=pytest.mark.slow)])
def test_commands_with_many_items_end_after_one_timeout(broker, start, fault, tmp_path):
    finish(start("group reset g0 --topic t --to end"))
    groups, connection = [f"g{it}" for it in range(3000)], probe.Conn(broker.address(), 60)
    for group in groups:
        body = {"GroupId": group, "Topics": [{"Name": "t", "Partitions": [{}]}]}
        connection.send("OffsetCommit", 8, body)
    assert not any(acl_cases.values([connection.answer("OffsetCommit", 8) for _ in groups], "ErrorCode"))
    (tmp_path / "input").write_bytes(b"v\n" * 10_000_000)
    with (tmp_path / "input").open() as file:
        producer = start("produce t --timeout 2s -X batch.size=500", file)
    eventually("writes", lambda: requests(broker, "Produce"), LIMIT)
    before = requests(broker, "DescribeGroups")
    lister = start("group list --timeout 2s")
    eventually("the first groups", lambda: requests(broker, "DescribeGroups") > before, LIMIT, every=0.01)
    getattr(broker, fault)()
    flags = " ".join(f"--group {it}" for it in groups)
    deleter = start(f"kafka-consumer-groups.sh --delete --timeout 1000 {flags}")
    assert b"g2999" in finish(lister, codes=[4, 5])
    finish(producer, codes=[4, 5])
    assert finish(deleter).count(b"could not be deleted") == len(groups)
