"""No command drops records and reports success."""

import signal
import socket
import subprocess

import confluent_kafka
import pytest
from cluster import BINARY, Cluster
from ports import free_base, release
from relays import Relay, start
from runner import minikafka, run_program

COUNT = 20_000
CONFIG = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
}
MARK = b"value-15"


class DamagingRelay(Relay):
    """Flips a bit of `MARK`, or of its batch's length, in the next `damages` responses that contain it."""

    damages = 0
    hits_length = False

    def relay(self, client):
        with socket.create_connection(self.target) as broker:
            start(self.forward_requests, client, broker)
            responses = broker.makefile("rb")
            while size := responses.read(4):
                response = responses.read(int.from_bytes(size))
                if self.damages and MARK in response:
                    self.damages -= 1
                    response = bytearray(response)
                    at = response.index(MARK)
                    if self.hits_length:
                        # The base offset is followed by the length.
                        at = response.rindex((10).to_bytes(8) + bytes(2), 0, at) + 9
                    response[at] ^= 1
                client.sendall(size + response)

    def forward_requests(self, client, broker):
        try:
            while data := client.recv(65536):
                broker.sendall(data)
            broker.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass


@pytest.fixture(scope="module")
def relay():
    port = free_base()
    config = CONFIG | {"1:advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}"}
    cluster = Cluster("--brokers=1", "--controllers=1", config=config)
    relay = DamagingRelay(port, cluster.base)
    with cluster:
        relay.address = f"127.0.0.1:{port}"
        yield relay
    relay.close()
    release(port)


def pipeline(relay, script, **options):
    """In the script, `minikafka` uses the cluster."""
    prelude = 'set -o pipefail; minikafka() { "$0" "$@"; }; '
    return run_program(
        "bash", "-c", prelude + script, BINARY, env={"MINIKAFKA_BOOTSTRAP": relay.address}, **options
    )


@pytest.mark.parametrize(("output", "code"), [("| head -1", 0), ("> /dev/full", 1)])
def test_produce_writes_all_its_input_whatever_becomes_of_its_output(relay, topic, output, code):
    lines = "".join(f"{n}\n" for n in range(COUNT))
    result = pipeline(relay, f"minikafka produce {topic} -v {output}", stdin=lines, code=code)
    assert f"{COUNT} records delivered" in result.stderr
    assert pipeline(relay, f"minikafka consume {topic} --from beginning --to end").stdout == lines


def test_produce_without_acks_fits_a_small_size_limit(relay, topic):
    script = f"""minikafka topic create {topic}-small --partitions 1 -c max.message.bytes=20000 >&2
        seq {COUNT} | minikafka produce {topic}-small --acks 0
        minikafka consume {topic}-small --from beginning --max {COUNT} | tail -1"""
    assert pipeline(relay, script).stdout == f"{COUNT}\n"


@pytest.mark.slow
def test_produce_reads_no_faster_than_its_quota_allows():
    """The input takes twice the timeout, so records that were all buffered at once would expire."""
    with Cluster("--brokers=1", "--controllers=1", config={"quota.window.num": 2}) as cluster:
        quota = "--alter --add-config producer_byte_rate=350000 --entity-type clients --entity-default"
        minikafka("kafka-configs.sh", "--bootstrap-server", cluster.bootstrap, *quota.split())
        lines = f"{'x' * 99}\n" * 60_000
        result = minikafka("produce", "slow", "--timeout", "9s", "-b", cluster.bootstrap, stdin=lines)
        assert "60000 records delivered" in result.stderr


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_signal_is_no_success_of_produce(relay, topic, number):
    command = [BINARY, "produce", topic, "-v", "-b", relay.address]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdin.write(b"first\n")
        process.stdin.flush()
        assert process.stdout.readline().startswith(b"partition 0 offset")
        process.send_signal(number)
        assert process.wait(30) != 0


def write_three_batches(relay, topic):
    values = [f"value-{n}\n" for n in range(30)]
    for first in (0, 10, 20):
        lines = "".join(values[first : first + 10])
        minikafka(f"produce {topic} -X linger.ms=1000", bootstrap=relay.address, stdin=lines)
    return values


@pytest.mark.parametrize(
    "command",
    [
        "consume NAME --group NAME --from beginning --exit-eof",
        "kafka-console-consumer.sh --topic NAME --group NAME --from-beginning --max-messages 30 --timeout-ms 5000",
    ],
)
def test_a_batch_that_is_damaged_in_transit_is_fetched_again(relay, topic, command):
    values = write_three_batches(relay, topic)
    relay.damages = 1
    assert minikafka(command.replace("NAME", topic), bootstrap=relay.address).stdout == "".join(values)
    assert relay.damages == 0


@pytest.mark.parametrize("hits_length", [False, True])
def test_a_group_commits_nothing_beyond_lasting_damage(relay, topic, hits_length, monkeypatch):
    monkeypatch.setattr(relay, "hits_length", hits_length)
    values = write_three_batches(relay, topic)
    line = f"consume {topic} --group {topic} --from beginning --exit-eof"
    relay.damages = 1000
    failed = minikafka(line, bootstrap=relay.address, code=1)
    relay.damages = 0
    assert "the batch at offset 10 is damaged" in failed.stderr
    assert failed.stdout + minikafka(line, bootstrap=relay.address).stdout == "".join(values)


def test_a_copy_has_no_aborted_record_and_tells_of_an_open_transaction(relay, topic):
    producer = confluent_kafka.Producer({"bootstrap.servers": relay.address, "transactional.id": topic})
    producer.init_transactions(30)
    endings = {"committed": producer.commit_transaction, "aborted": producer.abort_transaction, "open": id}
    for value, end in endings.items():
        producer.begin_transaction()
        producer.produce(topic, value)
        producer.flush(30)
        end(30)

    read = f"minikafka consume {topic} --from beginning -o json"
    copied = pipeline(relay, f"{read} --to end | minikafka produce {topic}-copy --input json")
    assert pipeline(relay, f"minikafka consume {topic}-copy --from beginning -e").stdout == "committed\n"
    warning = f"an open transaction ended the read of {topic}-0 at offset 4, before the log's end at 5"
    assert warning in copied.stderr and warning in pipeline(relay, f"{read} -e").stderr

    for level in ("--isolation-level read_uncommitted", "-X isolation.level=read_uncommitted"):
        everything = pipeline(relay, f"{read} --to end {level}")
        assert (len(everything.stdout.splitlines()), everything.stderr) == (3, "")
    assert pipeline(relay, f"minikafka consume {topic}-copy --from beginning -e -o json").stderr == ""
    producer.abort_transaction(30)
