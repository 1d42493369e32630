"""How the schema of a record is found: subjects, contexts, headers, and the sources that `up` was given."""

import base64
import contextlib
import json
import os
import pty
import random
import socket
import struct
import subprocess
import threading
import uuid
from urllib.parse import unquote

import pytest
from cluster import BINARY, Cluster
from isolation import require_own_network
from lab_client import Lab
from random_records import fill_message, proto_file
from record_commands import SMALL, consume, fill, framed, objects, run, save
from reference_codecs import Protos, avro_bytes, avro_value, record_of
from registry_server import serve
from web_console import TIMERS, scan, write

ROW = record_of("Row", id="long")
SEVEN = avro_bytes(ROW, {"id": 7})
PROTO = 'syntax = "proto3"; package shop; message First {} message Row { int32 id = 1; }'
LONG = 25353507
LONG_KEY = struct.pack(">q", LONG)


@pytest.fixture(scope="module")
def c():
    with Cluster(*SMALL, timers=TIMERS) as running:
        yield running


def document(schema, **more):
    return {"schema": json.dumps(schema), **more}


@contextlib.contextmanager
def registry(responses, requests=None):
    """Yields the flag for a registry that knows only these paths, with their queries."""

    def respond(request, _):
        path = unquote(request.path)
        if requests is not None:
            requests.append(path)
        return (200, responses[path]) if path in responses else (404, {"message": "Not found"})

    with serve(respond) as port:
        yield f"--schema-registry=http://127.0.0.1:{port}"


@pytest.mark.parametrize(
    ("parts", "owner", "reading"),
    [
        (["key"], "other-key", "record"),
        (["value"], "other-key", "long"),
        ([], "other-value", "long"),
        ([], "original-key", "both"),
        (["value"], "shop.Row", "both"),
    ],
)
def test_the_subjects_decide_whether_a_key_is_a_long(c, topic, parts, owner, reading):
    write(c, c.create(topic, [[1]]), [{"key": LONG_KEY}])
    responses = {"/schemas/ids/1": document(ROW), "/schemas/ids/1/versions": [{"subject": owner}]}
    responses |= {f"/subjects/{topic}-{it}/versions/latest": {"id": 1} for it in parts}
    with registry(responses) as flag:
        [found] = objects(c, topic, flag)
        [named] = objects(c, topic, flag, "--key-format=subject")
    as_record = avro_value(ROW, LONG_KEY[5:])
    expected = {"record": (as_record, None), "long": (None, None), "both": (as_record, LONG)}[reading]
    assert (found.get("key_decoded"), found.get("key_as_long")) == expected
    assert (str(LONG) in found.get("key_error", "")) == (reading == "long")
    assert (named["key_decoded"], named.get("key_warning")) == (as_record, None)


def test_long_keys_cause_few_lookups_and_stop_no_value(c, topic):
    keys = [struct.pack(">q", 10**11 + 37_000_001 * it) for it in range(300)]
    records = [{"key": key, "value": framed(1 + at // 150, SEVEN)} for at, key in enumerate(keys)]
    write(c, c.create(topic, [[1]]), records)
    requests = []
    with registry({f"/schemas/ids/{it}": document(ROW) for it in (1, 2)}, requests) as flag:
        found = objects(c, topic, flag)
    assert [it.get("value_decoded") for it in found] == 300 * [{"id": 7}]
    assert all("--key-format long" in it["key_error"] for it in found) and len(requests) < 30


def test_a_context_has_its_own_ids_and_deleted_references(c, topic):
    reference = {"name": "Row", "subject": "row", "version": 1}
    responses = {
        "/schemas/ids/1": document(record_of("Refund", cents="long")),
        "/schemas/ids/1?subject=:.team:t-value": document("Row", references=[reference]),
        "/subjects/:.team:t-value/versions/latest": {"id": 1},
        "/subjects/:.team:row/versions/1?deleted=true": document(ROW),
    }
    with registry(responses) as flag:
        flags = [flag, "--value-format=subject::.team:t-value"]
        run(c, "produce", topic, *flags, stdin='{"id": 7}')
        assert consume(c, topic, *flags).stdout == '{"id":7}\n'
        assert "value_decoded" not in objects(c, topic, flag, "--value-format=subject::.other:t-value")[0]


def test_references_to_two_versions_of_a_type_are_refused(c, topic):
    def reference(name, version):
        return {"name": name, "subject": name, "version": version}

    def state(*symbols):
        return document({"type": "enum", "name": "S", "symbols": symbols})

    responses = {
        "/schemas/ids/1": document(
            record_of("R", o="O", s="S"), references=[reference("O", 1), reference("S", 2)]
        ),
        "/subjects/O/versions/1?deleted=true": document(
            record_of("O", s="S"), references=[reference("S", 1)]
        ),
        "/subjects/S/versions/1?deleted=true": state("OPEN", "SENT"),
        "/subjects/S/versions/2?deleted=true": state("OPEN", "PAID", "SENT"),
    }
    fill(c, topic, framed(1, b"\0\2"))
    with registry(responses) as flag:
        problem = objects(c, topic, flag)[0]["value_error"]
    assert "version 1 of S" in problem and "version 2 of S" in problem


def test_values_are_read_although_their_subject_is_forbidden_and_the_keys_stall(c, topic):
    done, stalled = threading.Event(), []

    def respond(request, _):
        if "-key" in request.path:
            stalled.append(request.path)
            done.wait(60)
        return (200, document(ROW)) if request.path == "/schemas/ids/1" else (403, {})

    records = [{"key": struct.pack(">q", it << 30), "value": framed(1, SEVEN)} for it in range(1, 50)]
    write(c, c.create(topic, [[1]]), records)
    with serve(respond) as port:
        found = objects(c, topic, f"--schema-registry=http://127.0.0.1:{port}")
        done.set()
    assert all(it["value_decoded"] == {"id": 7} and "within 1s" in it["key_error"] for it in found)
    assert len(stalled) <= 2


@pytest.mark.parametrize("seed", [0, *(pytest.param(it, marks=pytest.mark.slow) for it in range(1, 12))])
def test_a_compiled_protobuf_schema_is_read_and_a_damaged_one_is_survived(c, topic, tmp_path, seed):
    rng = random.Random(seed)
    protos = Protos(tmp_path, save(tmp_path / "m.proto", proto_file(rng)).name)
    message = fill_message(rng, protos.type("M0")())
    descriptors = [bytearray(protos.pool.FindFileByName("m.proto").serialized_pb) for _ in range(90)]
    for damaged in descriptors[1:]:
        damaged[rng.choice([at for at, byte in enumerate(damaged) if byte < 20])] = rng.randrange(20)
    responses = {
        f"/schemas/ids/{number}": {"schema": base64.b64encode(it).decode(), "schemaType": "PROTOBUF"}
        for number, it in enumerate(descriptors, 1)
    }
    fill(c, topic, *(framed(it, b"\0" + message.SerializeToString()) for it in range(1, 91)))
    with registry(responses) as flag:
        found = objects(c, topic, flag)
    assert len(found) == 90 and protos.parse("M0", found[0]["value_decoded"]) == message


def test_a_failed_server_is_passed_over(c, topic):
    fill(c, topic, framed(1, SEVEN))
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        serve(lambda *_: (503, {})) as failing,
        registry({"/schemas/ids/1": document(ROW)}) as flag,
    ):
        others = f"http://a:b,c@127.0.0.1:{failing}, http://127.0.0.1:{silent.getsockname()[1]}"
        assert consume(c, topic, flag.replace("=", f"={others},")).stdout == '{"id":7}\n'


def test_ids_in_headers_and_apicurios_framings(c, topic, tmp_path):
    avro, proto = uuid.UUID(int=1), uuid.UUID(int=2)
    readable = [
        {"value": SEVEN, "headers": {"__value_schema_id": b"\1" + avro.bytes}},
        {"value": b"\x08\7", "headers": {"__value_schema_id": b"\1" + proto.bytes + b"\2\2"}},
        {"value": framed(1, SEVEN), "headers": {"__value_schema_id": b"\1" + avro.bytes}},
        {"value": framed(2, b"\5\x0a\3Row\x08\7")},
        {"value": bytes(4) + framed(1, SEVEN)},
    ]
    named = [
        {"value": bytes(4) + framed(2, SEVEN)},
        {"value": SEVEN, "headers": {"apicurio.value.globalId": struct.pack(">q", 1)}},
    ]
    write(c, c.create(topic, [[1]]), readable + named)
    protobuf = {"schema": PROTO, "schemaType": "PROTOBUF"}
    responses = {f"/schemas/guids/{avro}": document(ROW), f"/schemas/guids/{proto}": protobuf}
    with registry(responses | {"/schemas/ids/2": protobuf}) as flag:
        found = objects(c, topic, flag, f"--schema=1={save(tmp_path / 'row.avsc', ROW)}")
    assert [it.get("value_decoded") for it in found] == len(readable) * [{"id": 7}] + [None, None]
    assert all("Apicurio" in it["value_error"] for it in found[-2:])


def test_the_web_ui_and_plain_text_show_branches_and_both_readings(tmp_path, topic):
    events = [record_of(it, id="long") for it in ("Placed", "Cancelled")]
    flags = [f"--schema={at}={save(tmp_path / f'{at}.avsc', it)}" for at, it in enumerate([ROW, events], 1)]
    record = {
        "key": LONG_KEY,
        "value": avro_bytes(events, ("Cancelled", {"id": 7})),
        "headers": {"__value_schema_id": framed(2, b"")},
    }
    with Cluster(*SMALL, *flags, timers=TIMERS) as c:
        write(c, c.create(topic, [[1]]), [record])
        [found], _ = scan(Lab.of(c), topic=topic, key=str(LONG), value="Cancelled")
        printed = consume(c, topic, *flags, "-f%k")
    assert base64.b64decode(found["value"]["text"]["base64"]) == b'{"Cancelled":{"id":7}}'
    assert found["key"]["as_long"] == str(LONG)
    assert printed.stdout == '{"id":292673}' and f"may be the long {LONG}" in printed.stderr


def test_commands_use_the_schemas_of_this_directory_but_pipes_keep_their_bytes(tmp_path):
    require_own_network()
    save(tmp_path / "row.avsc", ROW)

    def minikafka(words, stdout=subprocess.PIPE, **options):
        return subprocess.run(
            [BINARY, *words.split()], cwd=tmp_path, stdout=stdout, check=True, **options
        ).stdout

    def at_terminal(words):
        terminal, device = pty.openpty()
        with open(terminal, "rb", 0) as screen, open(device, "wb") as output:
            minikafka(words, output)
            return screen.readline().strip()

    read = "consume t --from=beginning --to=end"
    raw = framed(1, SEVEN)
    data = tmp_path / "minikafka-data"
    with Cluster(
        *SMALL, f"--schema=1={os.path.relpath(tmp_path / 'row.avsc')}", data=data, timers=TIMERS
    ) as c:
        minikafka("produce t --value-format=id:1", input=b'{"id": 7}')
        assert at_terminal(read) == minikafka(f"{read} --value-format=auto").strip() == b'{"id":7}'
        assert minikafka(read) == minikafka(f"{read} --key-format=auto") == raw + b"\n"
        assert at_terminal(f"{read} -b {c.bootstrap}") == raw
        assert (data / "config/schema-sources.json").stat().st_mode & 0o077 == 0
        (tmp_path / "row.avsc").rename(tmp_path / "moved")
        assert at_terminal(read) == raw
        (tmp_path / "moved").rename(tmp_path / "row.avsc")
    with Cluster(*SMALL, "--fresh", data=data, timers=TIMERS) as c:
        fill(c, "t", raw)
        assert at_terminal(read) == raw
