"""The stock Python clients, and raw requests, as the tests use them."""
import logging, re, threading, time

import confluent_kafka
import kafka

import cluster as lab
from cluster import probe
from waiting import Deadline, eventually

codec = probe.codec
# Kinds of resources that have configs, and what may be done to a key.
TOPIC, BROKER = 2, 4
SET, DELETE = 0, 1
# What kafka-python logs of brokers that went away is no news here.
logging.getLogger("kafka").setLevel(logging.CRITICAL)

# Every text that a Python client may give, in one word. Any other text stands for itself, and fits nowhere.
WORDS = {
    # kafka-python shows the broker's own words, where Kafka has none and it says None.
    "19": r"NotEnoughReplicasError: \[Error 19\] NotEnoughReplicasError: The in-sync replicas are \[\d.*|NOT_ENOUGH_REPLICAS \(19\): Broker: Not enough in-sync replicas",
    "7": r"RequestTimedOutError: \[Error 7\] RequestTimedOutError: Not committed in time: .*|REQUEST_TIMED_OUT \(7\): Broker: Request timed out",
    "6": r"NotLeaderForPartitionError: \[Error 6\] NotLeaderForPartitionError: .*",
    # The client's own timers: of a request, and of a record.
    "late": r"RequestTimedOutError: \[Error 7\] RequestTimedOutError: Request timed out after \d+ ms",
    "expired": r"KafkaTimeoutError: KafkaTimeoutError: Expiring 1 record\(s\) for TopicPartition\(topic='[^']+', partition=\d\): \d+ ms has passed since batch creation|"
               r"_MSG_TIMED_OUT \(-192\): Local: Message timed out",
    # It had no metadata of the topic, and asked those who do not answer.
    "blind": r"KafkaTimeoutError: KafkaTimeoutError: Failed to update metadata after .*",
    "cut": r"KafkaConnectionError: .*|_TRANSPORT \(-195\): Local: Broker transport failure",
}


def word(text):
    return next((short for short, pattern in WORDS.items() if re.fullmatch(pattern, text, re.S)), text)


class KafkaPython:
    """Writes one record after the other with kafka-python, and says `ok` or the error's text. `request` and `delivery` are its two patiences, in seconds."""

    def __init__(self, bootstrap, topic, partition, request, delivery, **settings):
        self.to = {"topic": topic, "partition": partition}
        settings = {"acks": "all", "enable_idempotence": False, "request_timeout_ms": int(request * 1000), "delivery_timeout_ms": int(delivery * 1000),
                    "max_block_ms": int(delivery * 1000), **settings}
        self.producer = kafka.KafkaProducer(bootstrap_servers=bootstrap.split(","), **settings)

    def __call__(self, value):
        try:
            self.producer.send(value=value, **self.to).get(60)
            return "ok"
        except kafka.errors.KafkaError as error:
            return f"{type(error).__name__}: {error}"

    def close(self):
        self.producer.close(timeout=0)


class Confluent:
    """The same with confluent-kafka."""

    def __init__(self, bootstrap, topic, partition, request, delivery, **settings):
        self.to = {"topic": topic, "partition": partition}
        settings = {"acks": "all", "linger_ms": 0, "request_timeout_ms": int(request * 1000), "message_timeout_ms": int(delivery * 1000), **settings}
        self.producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "log_level": 0, **{key.replace("_", "."): value for key, value in settings.items()}})

    def __call__(self, value):
        told = []
        self.producer.produce(value=value, on_delivery=lambda error, _: told.append(f"{error.name()} ({error.code()}): {error.str()}" if error else "ok"), **self.to)
        self.producer.flush(60)
        return told[0] if told else "no word within a minute"

    def close(self):
        # There is no word for it: the client ends when nobody holds it any more.
        self.producer = None


def produce_all(bootstrap, topic, values, partition=0, key=None, **config):
    """Writes values with confluent-kafka; returns [(value, error or None, offset)] in the order of delivery."""
    outcomes = []
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, **{k.replace("_", "."): v for k, v in config.items()}})
    for value in values:
        def done(error, message, value=value):
            outcomes.append((value, error and error.name(), message.offset()))
        while True:
            try:
                producer.produce(topic, value, partition=partition, key=key, on_delivery=done)
                break
            except BufferError:
                producer.poll(0.1)
        producer.poll(0)
    eventually("the producer's queue is empty", lambda: producer.flush(1) == 0, 120, every=0, progress=lambda: len(outcomes))
    return outcomes


def read_all(bootstrap, topic, partition=0, start=0, isolation="read_committed", within=30, count=0):
    """Every record below the high watermark, read with confluent-kafka from `start`: [(offset, value)]. What was written without acks=all may be
    visible a moment later: then `count` says how many records to wait for."""
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False,
                                         "isolation.level": isolation, "enable.partition.eof": True, "fetch.wait.max.ms": 10})
    try:
        consumer.assign([confluent_kafka.TopicPartition(topic, partition, start)])
        records, deadline = [], Deadline(within)
        while not deadline.has_expired():
            message = consumer.poll(0.5)
            if message is None:
                continue
            if message.error():
                if message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF and len(records) >= count:
                    return records
                continue
            records.append((message.offset(), message.value()))
            deadline.observe(message.offset())
        raise AssertionError(f"neither a record nor the end of {topic}-{partition} for {within} s; {len(records)} records read")
    finally:
        consumer.close()


def read_all_kafka_python(bootstrap, topic, partition=0):
    """The same with kafka-python."""
    tp = kafka.TopicPartition(topic, partition)
    consumer = kafka.KafkaConsumer(bootstrap_servers=bootstrap.split(","), enable_auto_commit=False, group_id=None, consumer_timeout_ms=20000)
    try:
        consumer.assign([tp])
        end = consumer.end_offsets([tp])[tp]
        consumer.seek_to_beginning(tp)
        records = []
        while len(records) < end:
            batch = eventually(f"more records at {len(records)} of {end}", lambda: consumer.poll(timeout_ms=5000), 20)
            records += [(r.offset, r.value) for r in batch[tp]]
        return records
    finally:
        consumer.close()


def ask(node, api, version, body):
    """One request on a connection of its own."""
    connection = probe.Conn(node.address(), 30)
    try:
        answer = connection.call(api, version, body)
    finally:
        connection.s.close()
    assert not isinstance(answer, str), f"{api}: {answer}"
    return answer


def configure(node, kind, name, **changes):
    """Sets keys (`None` deletes them); gives the code and the words."""
    configs = [{"Name": k.replace("_", "."), "ConfigOperation": DELETE if v is None else SET, "Value": None if v is None else str(v)} for k, v in changes.items()]
    resource = {"ResourceType": kind, "ResourceName": name, "Configs": configs}
    done = ask(node, "IncrementalAlterConfigs", 1, {"Resources": [resource], "ValidateOnly": False})["Responses"][0]
    return done["ErrorCode"], done["ErrorMessage"]


def described(node, topic, partition=0):
    """Leader, ISR, ELR and last known leader, as DescribeTopicPartitions tells."""
    answer = ask(node, "DescribeTopicPartitions", 0, {"Topics": [{"Name": topic}], "ResponsePartitionLimit": 2000, "Cursor": None})
    return told(answer["Topics"][0]["Partitions"][partition])


def told(p):
    return {"leader": p["LeaderId"], "isr": sorted(p["IsrNodes"]), "elr": sorted(p["EligibleLeaderReplicas"]), "last": p["LastKnownElr"]}


def elect(node, topic, partition=0, unclean=False):
    body = {"ElectionType": int(unclean), "TopicPartitions": [{"Topic": topic, "Partitions": [partition]}], "TimeoutMs": 10000}
    return ask(node, "ElectLeaders", 2, body)["ReplicaElectionResults"][0]["PartitionResult"][0]["ErrorCode"]


def reassign(node, topic, replicas, partition=0):
    body = {"TimeoutMs": 10000, "Topics": [{"Name": topic, "Partitions": [{"PartitionIndex": partition, "Replicas": replicas}]}]}
    return ask(node, "AlterPartitionReassignments", 0, body)["Responses"][0]["Partitions"][0]["ErrorCode"]


class Raw:
    """One raw connection to a broker: shows exactly what the broker answers, retries nothing."""

    def __init__(self, node, timeout=15):
        self.c = probe.Conn(node.address(), timeout)

    def produce(self, topic, value, partition=0, acks=-1, timeout=5000, v=8):
        """(error code, base offset, message)"""
        records = codec.batch(1, value=value, key=None, ts=int(time.time() * 1000))
        answer = self.c.call("Produce", v, {"TransactionalId": None, "Acks": acks, "TimeoutMs": timeout, "TopicData": [
            {"Name": topic, "PartitionData": [{"Index": partition, "Records": records}]}]})
        if isinstance(answer, str):
            return answer
        p = answer["Responses"][0]["PartitionResponses"][0]
        return p["ErrorCode"], p["BaseOffset"], p.get("ErrorMessage")

    def close(self):
        self.c.s.close()


class Writer(threading.Thread):
    """One raw acks=all (or 1) write after the other to the broker given, noting (seconds since start, code, offset, message)."""

    def __init__(self, node, topic, partition=0, acks=-1, timeout=1000, pause=0.1):
        super().__init__(daemon=True)
        self.node, self.topic, self.partition, self.acks, self.timeout, self.pause = node, topic, partition, acks, timeout, pause
        self.seen, self.ended, self.begun = [], threading.Event(), time.monotonic()
        self.start()

    def run(self):
        raw, n = None, 0
        while not self.ended.is_set():
            sent = time.monotonic() - self.begun
            try:
                raw = raw or Raw(self.node, self.timeout / 1000 + 5)
                answer = raw.produce(self.topic, b"w%d" % n, self.partition, self.acks, self.timeout)
            except OSError as error:
                answer = type(error).__name__
            if isinstance(answer, str):
                raw, answer = None, (answer, None, None)
            self.seen.append((sent, *answer))
            n += 1
            self.ended.wait(self.pause)
        raw and raw.close()

    def end(self):
        self.ended.set()
        self.join(20)
        return self.seen

    def codes(self):
        return [s[1] for s in self.seen]
