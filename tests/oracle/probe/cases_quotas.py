"""Client quotas, AlterReplicaLogDirs, tokens and SCRAM users. Each case has its own client ids and users."""

import time
from typing import Any

from codec import batch
from probe import Ctx, case

PRODUCE, FETCH = "producer_byte_rate", "consumer_byte_rate"
REQUEST, MUTATION = "request_percentage", "controller_mutation_rate"
EXACT, DEFAULT, ANY = 0, 1, 2
Pairs = list[tuple[str, Any]]


def entry(entity: Pairs, ops: Pairs) -> Any:
    """An op without a value removes its quota."""
    return {
        "Entity": [{"EntityType": kind, "EntityName": name} for kind, name in entity],
        "Ops": [{"Key": key, "Value": value or 0, "Remove": value is None} for key, value in ops],
    }


def alter(x: Ctx, *entries: Any, v: int = 1, validate: bool = False) -> Any:
    results = x.b().call("AlterClientQuotas", v, {"Entries": list(entries), "ValidateOnly": validate})[
        "Entries"
    ]
    for result in results:
        result["Entity"].sort(key=str)
    return sorted(results, key=lambda it: str(it["Entity"]))


def describe(x: Ctx, *components: tuple[str, int, Any], strict: bool = False, v: int = 1) -> Any:
    wanted = [{"EntityType": kind, "MatchType": how, "Match": name} for kind, how, name in components]
    response = x.b().call("DescribeClientQuotas", v, {"Components": wanted, "Strict": strict})
    for it in response["Entries"] or []:
        it["Entity"].sort(key=str)
        it["Values"].sort(key=str)
    if response["Entries"]:
        response["Entries"].sort(key=str)
    return response


def limited(x: Ctx, key: str, value: float) -> str:
    """Returns a new client id with this quota, once the first broker has applied all earlier changes."""
    client = x.name()
    alter(x, entry([("client-id", client)], [(key, value)]))
    deadline = time.monotonic() + 20
    while not describe(x, ("client-id", EXACT, client))["Entries"] and time.monotonic() < deadline:
        time.sleep(0.02)
    return client


def stored(x: Ctx, client: str) -> Any:
    limited(x, PRODUCE, 1)
    return [it["Values"] for it in describe(x, ("client-id", EXACT, client))["Entries"]]


def codes(results: Any) -> Any:
    return [{"ErrorCode": it["ErrorCode"]} for it in results]


for version in (0, 1):

    @case(f"quotas.alter.v{version}", "set all four quotas, describe them, remove them")
    def _(x: Ctx, v: int = version) -> Any:
        client = x.name()
        values = [(PRODUCE, 1024), (FETCH, 1e12), (REQUEST, 250.5), (MUTATION, 0.25)]
        result = alter(x, entry([("client-id", client)], values), v=v)
        stored(x, client)
        described = describe(x, ("client-id", EXACT, client), v=v)
        alter(x, entry([("client-id", client)], [(key, None) for key, _ in values]), v=v)
        return [result, described, stored(x, client)]


@case("quotas.alter.validate-only", "validates and stores nothing")
def _(x: Ctx) -> Any:
    client = x.name()
    results = [alter(x, entry([("client-id", client)], [(PRODUCE, it)]), validate=True) for it in (1, 0)]
    return [results, stored(x, client)]


@case("quotas.alter.nothing", "no entries, no ops, and the removal of an unset or unknown key succeed")
def _(x: Ctx) -> Any:
    entity = [("client-id", x.name())]
    return [alter(x), *(alter(x, entry(entity, ops)) for ops in ([], [(FETCH, None)], [("other", None)]))]


for label, ops in {
    "zero": [(PRODUCE, 0), (REQUEST, 0)],
    "negative": [(FETCH, -1), (MUTATION, -0.5), (REQUEST, float("-inf"))],
    "fraction": [(PRODUCE, 1.5), (FETCH, 0.5)],
    "huge": [(PRODUCE, 1e19), (FETCH, float("inf")), (PRODUCE, 2.0**63), (REQUEST, 1e300)],
    "not-finite": [(PRODUCE, float("nan")), (REQUEST, float("nan")), (MUTATION, float("inf"))],
    "key": [("other", 1), ("", 1), ("connection_creation_rate", 1), ("SCRAM-SHA-256", 1)],
}.items():

    @case(f"quotas.alter.value.{label}", "the validation of keys and values")
    def _(x: Ctx, ops: Pairs = ops) -> Any:
        return [alter(x, entry([("user", x.name())], [op]), validate=True) for op in ops]


@case("quotas.alter.entity.invalid", "no component, an empty name, an unknown type")
def _(x: Ctx) -> Any:
    entities = [[], [("user", "")], [("client-id", "")], [("group", "g")], [("", "g")]]
    return [alter(x, entry(entity, [(PRODUCE, 1)])) for entity in entities]


@case("quotas.alter.entity.ip", "the connection quota of an address")
def _(x: Ctx) -> Any:
    return codes(alter(x, entry([("ip", "192.0.2.1")], [("connection_creation_rate", 5)]), validate=True))


@case("quotas.alter.entity.type-twice", "two names of one entity type")
def _(x: Ctx) -> Any:
    return codes(alter(x, entry([("user", x.name()), ("user", x.name())], [(PRODUCE, 1)]), validate=True))


@case("quotas.alter.entity.twice", "a repeated entity gets one error")
def _(x: Ctx) -> Any:
    entity = [("client-id", x.name())]
    return codes(alter(x, entry(entity, [(PRODUCE, 1)]), entry(entity, [(FETCH, 1)])))


@case("quotas.alter.entity.twice-stored", "what is stored for a repeated entity")
def _(x: Ctx) -> Any:
    client = x.name()
    alter(x, *(entry([("client-id", client)], [(PRODUCE, it)]) for it in (1, 2)))
    return stored(x, client)


@case("quotas.alter.one-invalid", "an invalid or repeated op fails its entity, and no other")
def _(x: Ctx) -> Any:
    clients = [x.name() for _ in range(3)]
    ops = [[(PRODUCE, 1), (FETCH, 0)], [(PRODUCE, 1), (PRODUCE, 2)], [(PRODUCE, 3)]]
    results = alter(x, *(entry([("client-id", client)], it) for client, it in zip(clients, ops)))
    return [codes(results), [stored(x, client) for client in clients]]


@case("quotas.describe.filters", "exact, default and any names, strict or not")
def _(x: Ctx) -> Any:
    user, client = x.name(), x.name()
    entities = [
        [("user", user)],
        [("user", user), ("client-id", client)],
        [("user", user), ("client-id", None)],
        [("user", None), ("client-id", client)],
        [("client-id", client)],
    ]
    alter(x, *(entry(entity, [(PRODUCE, number)]) for number, entity in enumerate(entities, 1)))
    stored(x, client)
    by_user, by_client = ("user", EXACT, user), ("client-id", EXACT, client)
    filters = [[by_user], [by_client], [by_user, by_client], [by_user, ("client-id", DEFAULT, None)]]
    filters += [[by_user, ("client-id", ANY, None)], [("user", ANY, None), by_client], [("ip", ANY, None)]]
    found = [describe(x, *it, strict=strict)["Entries"] for it in filters for strict in (False, True)]
    numbers = [sorted(it["Values"][0]["Value"] for it in entries) for entries in found]
    return [numbers, describe(x, strict=True), len(describe(x)["Entries"]) >= len(entities)]


@case("quotas.describe.invalid", "invalid filters")
def _(x: Ctx) -> Any:
    filters = [[("", ANY, None)], [("group", ANY, None)], [("user", EXACT, None)], [("user", DEFAULT, "u")]]
    filters += [[("user", ANY, "u")], [("user", 3, None)], [("user", ANY, None)] * 2]
    filters += [[("user", ANY, None), ("ip", ANY, None)]]
    responses = [describe(x, *it) for it in filters]
    return [{**it, "ErrorMessage": bool(it["ErrorMessage"])} for it in responses]


def until_throttled(call: Any) -> Any:
    """Repeats a request while the broker applies a new quota."""
    deadline = time.monotonic() + 20
    while not (response := call())["ThrottleTimeMs"] and time.monotonic() < deadline:
        time.sleep(0.02)
    return response


def is_muted(connection: Any) -> bool:
    return isinstance(connection.call("Metadata", 12, {"Topics": []}, timeout=1), str)


for version in (3, 12):

    @case(f"quotas.produce.v{version}", "the write succeeds, then the connection is muted, in any version")
    def _(x: Ctx, v: int = version) -> Any:
        topic, client, connection = x.topic(rf=1), limited(x, PRODUCE, 1000), x.new()
        body = x.produce_body(topic, {0: batch(value=b"v" * 100_000)}, v)
        response = until_throttled(lambda: connection.call("Produce", v, body, client=client))
        return {
            "ErrorCode": response["Responses"][0]["PartitionResponses"][0]["ErrorCode"],
            "about 100 s less the burst": 88_000 < response["ThrottleTimeMs"] < 91_000,
            "muted": is_muted(connection),
            "another connection is muted": is_muted(x.new()),
        }


@case("quotas.produce.acks-0", "a write without a response mutes the connection too")
def _(x: Ctx) -> Any:
    topic, client, connection = x.topic(rf=1), limited(x, PRODUCE, 1000), x.new()
    time.sleep(0.5)
    body = x.produce_body(topic, {0: batch(value=b"v" * 100_000)}, acks=0)
    connection.send("Produce", 12, body, client=client)
    return {"muted": is_muted(connection)}


for version in (4, 16):

    @case(f"quotas.fetch.v{version}", "a throttled fetch has no topics and opens no session")
    def _(x: Ctx, v: int = version) -> Any:
        topic, client, connection = x.topic(rf=1), limited(x, FETCH, 1000), x.new()
        x.produce(topic, batch(value=b"v" * 100_000))
        body = x.fetch_body(topic, 0, v=v, sepoch=0)
        response = until_throttled(lambda: connection.call("Fetch", v, body, client=client))
        return [response, 88_000 < response["ThrottleTimeMs"] < 91_000, is_muted(connection)]


@case("quotas.fetch.session", "a fetch is limited to the burst, and a throttled one keeps its session")
def _(x: Ctx) -> Any:
    topic, client, connection = x.topic(rf=1), limited(x, FETCH, 10_000), x.new()
    for _ in range(5):
        x.produce(topic, batch(value=b"v" * 40_000))
    time.sleep(0.5)
    body = x.fetch_body(topic, 0, part_bytes=90_000, sepoch=0)
    first = connection.call("Fetch", 16, body, client=client)
    body = x.fetch_body(topic, 2, part_bytes=90_000, sid=first["SessionId"], sepoch=1)
    second = connection.call("Fetch", 16, body, client=client)
    third = x.new().call("Fetch", 16, body | {"SessionEpoch": 2})
    return [
        first["ThrottleTimeMs"],
        second,
        second["SessionId"] == first["SessionId"],
        len(third["Responses"]),
    ]


@case("quotas.request", "any request is throttled, for one window at most")
def _(x: Ctx) -> Any:
    client, connection = limited(x, REQUEST, 1e-6), x.new()
    calls = [("Metadata", 12, {"Topics": []}), ("ApiVersions", 2, {}), ("ListGroups", 3, {})]
    return [
        until_throttled(lambda it=it: connection.call(*it, client=client))["ThrottleTimeMs"] for it in calls
    ]


def mutate(x: Ctx, client: str, api: str, v: int, body: Any) -> Any:
    """The error codes and messages in the order of the names, and whether the response has a throttle time."""
    timeout = {"timeoutMs" if api == "CreateTopics" else "TimeoutMs": 30000}
    response = x.new().call(api, v, body | timeout, client=client)
    results = sorted(next(it for it in response.values() if isinstance(it, list)), key=lambda it: it["Name"])
    errors = [{key: it.get(key) for key in ("ErrorCode", "ErrorMessage")} for it in results]
    return [errors, response["ThrottleTimeMs"] > 0]


def creation(x: Ctx, partitions: int, **fields: Any) -> Any:
    x.topics.append(name := x.name())
    return {"Topics": [{"Name": name, "NumPartitions": partitions, "ReplicationFactor": 1}], **fields}


for label, versions in {"strict": (6, 3, 5), "permissive": (5, 2, 4)}.items():

    @case(f"quotas.mutation.{label}", "KIP-599: newer versions fail above the quota, older ones only wait")
    def _(x: Ctx, versions: tuple[int, int, int] = versions) -> Any:
        topic, client = x.topic(rf=1), limited(x, MUTATION, 0.01)
        time.sleep(0.5)
        create, grow, delete = versions
        more = {"Topics": [{"Name": topic.name, "Count": 2, "Assignments": None}]}
        existing = {"Topics": [{"Name": topic.name, "NumPartitions": 1, "ReplicationFactor": 1}]}
        return [
            mutate(x, client, "CreateTopics", create, creation(x, 2)),
            mutate(x, client, "CreateTopics", create, creation(x, 1)),
            mutate(x, client, "CreateTopics", create, existing),
            mutate(x, client, "CreatePartitions", grow, more),
            mutate(x, client, "DeleteTopics", delete, {"TopicNames": [topic.name]}),
        ]


@case("quotas.mutation.validate-only", "whether a validation is charged")
def _(x: Ctx) -> Any:
    client = limited(x, MUTATION, 0.01)
    time.sleep(0.5)
    return [mutate(x, client, "CreateTopics", 7, creation(x, 2, validateOnly=True)) for _ in range(2)]


for version in (1, 2):

    @case(f"logdirs.alter.v{version}", "a move to the replica's own directory, and to unknown ones")
    def _(x: Ctx, v: int = version) -> Any:
        topic = x.topic(rf=1)
        own = x.b().call("DescribeLogDirs", 4, {"Topics": []})["Results"][0]["LogDir"]
        moves = [(own, topic.name, [0]), (own, topic.name, [7]), (own, x.name(), [0]), (own, topic.name, [])]
        moves += [(path, topic.name, [0]) for path in ("/missing", "any", "")]
        bodies = [
            {"Dirs": [{"Path": path, "Topics": [{"Name": name, "Partitions": it}]}]}
            for path, name, it in moves
        ]
        return [x.b().call("AlterReplicaLogDirs", v, body)["Results"] for body in bodies]


@case("tokens.plaintext", "delegation token requests need an authenticated client")
def _(x: Ctx) -> Any:
    versions = {"Create": (1, 3), "Renew": (1, 2), "Expire": (1, 2), "Describe": (1, 3)}
    return [x.b().call(f"{verb}DelegationToken", v, {}) for verb, both in versions.items() for v in both]


@case("quotas.describe.messages", "the messages for invalid filters")
def _(x: Ctx) -> Any:
    filters = [
        [("user", EXACT, None)],
        [("user", DEFAULT, "u")],
        [("user", ANY, "u")],
        [("user", ANY, None)] * 2,
    ]
    filters += [[("client-id", ANY, None), ("ip", ANY, None)]]
    return [describe(x, *it)["ErrorMessage"] for it in filters]


@case("quotas.alter.entity.ip-and-user", "an address cannot be combined with a user")
def _(x: Ctx) -> Any:
    [result] = alter(x, entry([("user", "u"), ("ip", None)], [(PRODUCE, 5)]), validate=True)
    return {"ErrorCode": result["ErrorCode"], "ErrorMessage": result["ErrorMessage"].split(",")[0]}


@case("scram.alter.twice", "a user's first error stands, and a second change after a valid one is an error")
def _(x: Ctx) -> Any:
    def change(deletions: list[int], upsertions: list[int], user: str) -> Any:
        credential = {"Name": user, "Iterations": 4096, "Salt": b"salt", "SaltedPassword": bytes(32)}
        request = {
            "Deletions": [{"Name": user, "Mechanism": it} for it in deletions],
            "Upsertions": [credential | {"Mechanism": it} for it in upsertions],
        }
        return x.b().call("AlterUserScramCredentials", 0, request)["Results"]

    mechanisms = [([0, 1], []), ([], [0, 1]), ([], [1, 0]), ([], [1, 2]), ([1], [1])]
    return [change([1], [1], ""), *(change(*it, x.name()) for it in mechanisms)]
