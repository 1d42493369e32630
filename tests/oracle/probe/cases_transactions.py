"""Transactions, in the protocols of KIP-98 (v1) and KIP-890 (v2)."""

import functools
import time

from codec import batch
from probe import case

RETRIABLE = (14, 15, 16, 19, 51)
TRANSACTIONAL = 0x10


def until(attempt, done):
    deadline = time.monotonic() + 60
    while not done(result := attempt()):
        if time.monotonic() > deadline:
            raise TimeoutError(result)
        time.sleep(0.02)
    return result


def retried(method):
    """Repeats a request while the error depends on timing."""

    @functools.wraps(method)
    def call(*args, **kwargs):
        return until(lambda: method(*args, **kwargs), lambda result: result["ErrorCode"] not in RETRIABLE)

    return call


class Producer:
    """A transactional producer with its own topic and group. Keyword arguments replace request fields."""

    def __init__(self, x, v2, topic=None, timeout=600_000):
        self.x, self.v2, self.timeout = x, v2, timeout
        self.topic, self.id, self.group = topic or x.topic(2), x.name(), x.name()
        self.pid = self.epoch = -1
        self.init()

    def ask(self, api, version, request, group=False):
        find = {"Key": self.group if group else self.id, "KeyType": int(not group)}
        found = until(lambda: self.x.b().call("FindCoordinator", 3, find), lambda it: not it["ErrorCode"])
        return self.x.b(self.x.ids.index(found["NodeId"])).call(api, version, request)

    def identity(self, **fields):
        return {"TransactionalId": self.id, "ProducerId": self.pid, "ProducerEpoch": self.epoch} | fields

    def adopt(self, response):
        if not response["ErrorCode"] and "ProducerId" in response:
            self.pid, self.epoch = response["ProducerId"], response["ProducerEpoch"]
        return response

    @retried
    def init(self, version=4, **fields):
        request = {"TransactionalId": self.id, "TransactionTimeoutMs": self.timeout} | fields
        return self.adopt(self.ask("InitProducerId", version, request))

    @retried
    def add(self, partitions=(0,), version=3, name=None, **fields):
        topics = [{"Name": name or self.topic.name, "Partitions": list(partitions)}]
        request = self.identity(Topics=topics, **fields)
        if version < 4:
            request = {f"V3AndBelow{key}": value for key, value in request.items()}
            [topic] = self.ask("AddPartitionsToTxn", version, request)["ResultsByTopicV3AndBelow"]
        else:
            response = self.ask("AddPartitionsToTxn", version, {"Transactions": [request]})
            [topic] = response["ResultsByTransaction"][0]["TopicResults"]
        results = sorted(topic["ResultsByPartition"], key=lambda it: it["PartitionIndex"])
        return {"ErrorCode": results[0]["PartitionErrorCode"], "others": results[1:]}

    def batch(self, **fields):
        # With an old timestamp, a marker would roll the segment, and retention could delete it.
        fields["ts"] = int(time.time() * 1000)
        return batch(**{"attrs": TRANSACTIONAL, "pid": self.pid, "pepoch": self.epoch, "seq": 0} | fields)

    @retried
    def produce(self, partition=0, version=None, **fields):
        version = version or (12 if self.v2 else 11)
        response = self.x.produce(self.topic, self.batch(**fields), partition, version, tx=self.id)
        return {key: response[key] for key in ("ErrorCode", "BaseOffset")}

    def write(self, partition=0, **fields):
        if not self.v2:
            self.add([partition])
        return self.produce(partition, **fields)

    @retried
    def end(self, commit, version=None, **fields):
        request = self.identity(Committed=commit, **fields)
        return self.adopt(self.ask("EndTxn", version or (5 if self.v2 else 4), request))

    @retried
    def add_offsets(self, version=3, **fields):
        return self.ask("AddOffsetsToTxn", version, self.identity(GroupId=self.group, **fields))

    @retried
    def commit_offset(self, offset, version=None, partition=0, **fields):
        partitions = [{"PartitionIndex": partition, "CommittedOffset": offset}]
        topics = [{"Name": self.topic.name, "TopicId": self.topic.id, "Partitions": partitions}]
        request = self.identity(GroupId=self.group, Topics=topics) | fields
        response = self.ask("TxnOffsetCommit", version or (5 if self.v2 else 4), request, group=True)
        return response["Topics"][0]["Partitions"][0]

    @retried
    def offset(self, stable=True):
        topics = [{"Name": self.topic.name, "PartitionIndexes": [0]}]
        request = {"GroupId": self.group, "Topics": topics, "RequireStable": stable}
        response = self.ask("OffsetFetch", 7, request, group=True)
        return response if response["ErrorCode"] else response["Topics"][0]["Partitions"][0]

    @retried
    def describe(self):
        return self.ask("DescribeTransactions", 0, {"TransactionalIds": [self.id]})["TransactionStates"][0]

    def completed(self):
        return until(self.describe, lambda it: it["TransactionState"].startswith("Complete"))

    def read(self, partition=0):
        response = self.x.fetch(self.topic, 0, partition, iso=1, wait=0)
        return {key: response[key] for key in ("HighWatermark", "LastStableOffset", "AbortedTransactions")}


def both(name, rule):
    def register(steps):
        case(f"txn.v1.{name}", rule)(lambda x: list(steps(Producer(x, False))))
        case(f"txn.v2.{name}", rule)(lambda x: list(steps(Producer(x, True))))

    return register


@both("commit", "a commit moves the last stable offsets, and can be repeated but not reversed")
def _(p):
    yield from (p.describe(), p.write(), p.describe(), p.write(1), p.read())
    yield from (p.end(True), p.completed(), p.read(), p.read(1))
    yield from (p.end(True, ProducerEpoch=0), p.end(False, ProducerEpoch=0))


@both("late-write", "a write that arrives after the abort opens no transaction")
def _(p):
    yield from (p.write(), p.end(False), p.completed())
    yield from (p.produce(pepoch=0, seq=1), p.produce(1, pepoch=0), p.produce(1, 10, pepoch=0))
    yield from (p.read(), p.read(1))


@both("empty", "only v2 can abort a transaction without partitions")
def _(p):
    yield from (p.end(True), p.end(False), p.end(True), p.end(False))


@both("fence", "a new producer aborts the open transaction and fences the old one")
def _(p):
    yield from (p.write(), p.init(), p.describe(), p.read())
    old = {"ProducerEpoch": 0}
    yield from (p.produce(pepoch=0, seq=1), p.produce(1, pepoch=0), p.commit_offset(1, **old))
    yield from (p.end(True, **old), p.end(False, **old), p.end(True, 1, **old))
    yield from (p.add(**old), p.add(version=1, **old), p.add_offsets(**old), p.add_offsets(1, **old))
    yield from (p.init(ProducerId=p.pid, **old), p.init(3, ProducerId=p.pid, **old))


@both("wrong-producer", "the producer id and epoch must be those of the transactional id")
def _(p):
    other = p.x.pid()
    yield from (p.add(ProducerId=other), p.end(True, ProducerId=other), p.produce(pid=other))
    yield from (p.add(ProducerEpoch=5), p.end(True, ProducerEpoch=5), p.produce(pepoch=5))
    p.id = p.x.name()
    yield from (p.add(), p.end(True), p.produce(1), p.commit_offset(1), p.describe())


@both("offsets", "offsets are unstable until the marker, and apply only after a commit")
def _(p):
    for offset, commit in ((5, True), (6, False)):
        if not p.v2:
            yield p.add_offsets()
        yield from (p.commit_offset(offset), p.offset(), p.offset(stable=False))
        yield from (p.end(commit), p.completed(), p.offset())


@both("timeout", "the coordinator aborts a transaction after its timeout")
def _(p):
    p.init(TransactionTimeoutMs=1500)
    if p.v2:
        p.produce()
    else:
        p.add()
    yield from (p.completed(), p.produce(seq=1), p.end(True), p.end(False))
    yield p.init(ProducerId=p.pid, ProducerEpoch=p.epoch)


@both("plain-write", "a producer with an open transaction cannot write outside it")
def _(p):
    yield from (p.write(), p.produce(attrs=0, seq=1), p.produce(), p.end(True))


@case("txn.init", "timeouts are checked, and a request for a new epoch can be repeated")
def _(x):
    p = Producer(x, False)
    timeouts = [p.init(TransactionTimeoutMs=timeout) for timeout in (0, 900_001, 900_000)]
    epochs = [p.init(ProducerId=p.pid, ProducerEpoch=epoch) for epoch in (1, 1, 2, 1, 9)]
    return [*timeouts, *epochs, p.init(ProducerId=x.pid(), ProducerEpoch=0)]


@case("txn.add", "partitions are added together or not at all")
def _(x):
    p = Producer(x, False)
    rejected = [p.add([0, 9]), p.add(name=x.name()), p.add(TransactionalId=""), p.describe()]
    return [*rejected, p.add(), p.add([0, 1], 5, VerifyOnly=True), p.end(False)]


@case("txn.offset-errors", "the errors of TxnOffsetCommit depend on its version")
def _(x):
    p = Producer(x, True)
    outside = [p.commit_offset(1, version) for version in (3, 4)]
    member = [p.commit_offset(1, version, GenerationIdOrMemberEpoch=3, MemberId="m") for version in (5, 6)]
    invalid = [p.commit_offset(1, partition=9), p.commit_offset(1, GroupId="")]
    return [*outside, *member, *invalid, p.commit_offset(1, 6), p.end(True)]


@case("txn.list", "the filters of ListTransactions")
def _(x):
    p = Producer(x, True)
    p.write()
    filters = [
        {},
        {"StateFilters": ["Ongoing", "Dead", "ongoing"]},
        {"StateFilters": ["Empty"]},
        {"StateFilters": ["none"]},
        {"DurationFilter": 3_600_000},
        {"TransactionalIdPattern": p.id[:-1]},
        {"TransactionalIdPattern": p.id[:-1] + "."},
        {"TransactionalIdPattern": "("},
    ]
    return [retried(p.ask)("ListTransactions", 2, {"ProducerIdFilters": [p.pid]} | it) for it in filters]
