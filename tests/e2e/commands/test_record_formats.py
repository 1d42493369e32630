"""The formats of keys and values in `produce`, `consume`, `check` and the console's API."""

import base64
import json
import signal
import socket
import ssl
import struct
import subprocess
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest
from check_apps import TOPICS, check, variant
from cluster import BINARY, Cluster
from lab_client import Lab
from record_commands import SMALL, consume, fill, framed, objects, run, stored
from reference_codecs import record_of
from registry_server import serve
from secured import Setup
from web_console import TIMERS, scan, write

NODE = {"type": "record", "name": "Node", "fields": [{"name": "next", "type": ["null", "Node"]}]}
PROTO = """syntax = "proto3"; import "google/protobuf/any.proto"; import "confluent/meta.proto";
message Node { Node next = 1; google.protobuf.Any any = 2; repeated int32 all = 3 [(confluent.field_meta) = {doc: "}"}]; }"""


@pytest.fixture(scope="module")
def c() -> Iterator[Cluster]:
    with Cluster(*SMALL, timers=TIMERS) as running:
        yield running


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, content: bytes) -> bytes:
    return varint(number << 3 | 2) + varint(len(content)) + content


def test_json_input_writes_any_bytes_and_reads_what_consume_prints(c: Cluster, topic: str) -> None:
    headers = [{"key": "a", "value": None}, {"key_base64": "/w==", "value_base64": "/gA="}]
    records: list[dict[str, Any]] = [
        {"key_base64": "/wA=", "value": None, "headers": headers, "timestamp": int(time.time() - 60) * 1000},
        {"key": None, "value": "two\nlines" + "\0" * 300_000, "headers": []},
        {"key": "", "value": ""},
    ]
    run(c, "produce", topic, "--input=json", stdin="\n\n".join(map(json.dumps, records)))
    run(c, "produce", topic, "--input=json", stdin=consume(c, topic, "-ojson").stdout)
    for found, wanted in zip(objects(c, topic), 2 * records, strict=True):
        assert found | wanted == found
    for line, problem in [
        ('{"vlaue": "x"}', 'unknown field "vlaue"'),
        ('{"value_decoded": 1}', "value_decoded needs --value-format"),
        ('{"headers": [{"key": "a", "value": "", "value_decoded": 1}]}', 'unknown field "value_decoded"'),
        ('{"value": "x", "value_base64": "eA=="}', "give either"),
        ('{"key_base64": "?"}', "key_base64 must be base64"),
        ('{"headers": [{"value": "x"}]}', "a header needs a key"),
        ("hello", "expected an object"),
    ]:
        failed = run(c, "produce", topic, "--input=json", stdin=f"\n{line}", code=1)
        assert f"line 2 of standard input: {problem}" in failed.stderr


@pytest.mark.parametrize(
    ("name", "text", "value"),
    [
        ("short", "-2", b"\xff\xfe"),
        ("int", "1234", struct.pack(">i", 1234)),
        ("long", str(2**63 - 1), struct.pack(">q", 2**63 - 1)),
        ("float", "0.1", struct.pack(">f", 0.1)),
        ("double", "1e300", struct.pack(">d", 1e300)),
        ("uuid", "00000000-0000-4000-8000-00000000000a", b"00000000-0000-4000-8000-00000000000a"),
    ],
)
def test_kafkas_encodings(c: Cluster, topic: str, name: str, text: str, value: bytes) -> None:
    flags = [f"--key-format={name}", f"--value-format={name}"]
    fill(c, topic, b"bad")
    failed = run(c, "produce", topic, "-K:", *flags, stdin=f"{text}:{text}\nx", code=1)
    assert f"line 2 of standard input: the value: the text is not a valid {name}" in failed.stderr
    assert stored(objects(c, topic)[1]) == value
    done = consume(c, topic, *flags, "-f", "%k %s %S,")
    assert done.stdout == f" bad 3,{text} {text} {len(value)},"
    assert "offset 0: the value is printed as bytes" in done.stderr


def test_avro_files_refer_to_each_other_in_any_order(c: Cluster, topic: str, tmp_path: Path) -> None:
    money = {
        "type": "fixed",
        "name": "Money",
        "size": 3,
        "logicalType": "decimal",
        "precision": 5,
        "scale": 2,
    }
    order = record_of("shop.Order", total="Money", note=["null", "float", "double", "bytes", "string"])
    order["fields"].append({"name": "tip", "type": "Money", "default": "\0\0\1"})
    (tmp_path / "order.avsc").write_text(json.dumps(order))
    (tmp_path / "money.avsc").write_text(json.dumps(money | {"namespace": "shop"}), encoding="utf-16")
    files = [f"--schema=7={tmp_path}/order.avsc", f"--schema={tmp_path}/money.avsc"]
    run(c, "produce", topic, *files, "--value-format=id:7", stdin='{"total": -0.01, "note": "é"}')
    bare = [*files, "--value-format=type:shop.Order"]
    run(c, "produce", topic, *bare, stdin='{"total": "1", "note": {"float": 1}}')
    first, _ = objects(c, topic, *files)
    assert stored(first) == framed(7, b"\xff\xff\xff\x08\x04\xc3\xa9\0\0\1")
    assert first["value_decoded"] == {"total": "-0.01", "note": "é", "tip": "0.01"}
    assert objects(c, topic, *bare)[1]["value_decoded"] == {"total": "1.00", "note": 1.0, "tip": "0.01"}
    assert "value_decoded" not in objects(c, topic)[0]
    for line, problem in [
        ('{"total": "0.001", "note": null}', "field total: expected a decimal"),
        ('{"total": "1e999999999", "note": null}', "field total: expected a decimal"),
        ('{"total": 1}', "field note: it is missing"),
        ('{"totl": 1}', 'no field "totl"'),
        ("[" * 100_000 + "]" * 100_000, "64 levels"),
    ]:
        assert problem in run(c, "produce", topic, *bare, stdin=line, code=1).stderr
    assert "shop.Money" in run(c, "consume", topic, files[0], code=2).stderr


def test_values_are_written_exactly_or_refused(c: Cluster, topic: str, tmp_path: Path) -> None:
    def produce(schema: Any, values: list[str], code: int = 0) -> str:
        (tmp_path / "a.avsc").write_text(json.dumps(schema))
        flags = [f"--schema=1={tmp_path}/a.avsc", "--value-format=id:1", "--input=json"]
        lines = "".join(f'{{"value": {it}}}\n' for it in values)
        return run(c, "produce", topic, *flags, stdin=lines, code=code).stderr

    doubles = [1000 / it for it in range(1, 200)] + [5e-324, -1.7976931348623157e308]
    produce("double", [repr(it) for it in doubles])
    produce(["null", "string", "long"], ['"abc"', '"123"', '"null"', "1"])
    produce(record_of("R", a="int"), [json.dumps('{"a": 1}')])
    others = [b"\2\6abc", b"\2\x06123", b"\2\x08null", b"\4\2", b"\2"]
    assert [stored(it)[5:] for it in objects(c, topic)] == [struct.pack("<d", it) for it in doubles] + others
    decimal = {"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 20}
    for number in ["1.00000000000000000001", "100000000000000000.1", "1e-400"]:
        assert "a decimal in quotes" in produce(decimal, [number], code=1)
    for name, number in [("float", "1e40"), ("double", "1e400")]:
        run(c, "produce", topic, f"--value-format={name}", stdin=number, code=1)


def test_proto_files_find_their_imports(c: Cluster, topic: str, tmp_path: Path) -> None:
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/node.proto").write_text(PROTO)
    order = tmp_path / "shop/order.proto"
    order.write_text('syntax = "proto3"; import "shop/node.proto"; message Order { Node top_node = 1; }')
    flags = [f"--schema={order}", "--value-format=type:Order"]
    deepest = '{"top_node":' + '{"next":' * 61 + '{"all":[1]}' + ',"all":[]}' * 61 + "}\n"
    run(c, "produce", topic, *flags, stdin=deepest)
    assert consume(c, topic, *flags).stdout == deepest
    order.write_text("\nmessage {")
    assert "order.proto:2:9" in run(c, "consume", topic, *flags, code=2).stderr


def test_bad_records_and_schemas_give_the_bytes_and_the_reason(c: Cluster, topic: str) -> None:
    def avro(schema: Any, **more: Any) -> dict[str, Any]:
        return {"schema": json.dumps(schema), **more}

    def proto(text: str) -> dict[str, Any]:
        return {"schema": text, "schemaType": "PROTOBUF"}

    def reference(version: int) -> list[dict[str, Any]]:
        return [{"name": f"n{version}", "subject": "a/b", "version": version}]

    messages = anys = b""
    for _ in range(3000):
        messages = field(1, messages)
        anys = field(2, field(1, b"/Node") + field(2, anys))
    long_symbol = {"type": "enum", "name": "E", "symbols": ["A" * 10_000]}
    entry = 'syntax = "proto3"; message A { repeated E all = 1; message E { option map_entry = true; %s } }'
    cases = [
        (avro(NODE), b"\2" * 100_000, "64 levels"),
        (avro(record_of("Endless", again="Endless")), b"", "64 levels"),
        (avro({"type": "array", "items": "null"}), varint(2**62), "500000 values"),
        (avro({"type": "array", "items": long_symbol}), varint(4000) + bytes(2001), "16 MiB"),
        (avro("string"), varint(2**62), "the bytes end"),
        (avro({"type": "fixed", "name": "F", "size": 2**60}), b"", "the bytes end"),
        (avro(NODE), b"\x08", "field next: the index is 4"),
        (avro("int"), b"\2\2", "ends after 1 of 2 bytes"),
        (avro({"type": "record", "fields": []}), b"", "is invalid"),
        ({"schema": "[" * 50_000 + "]" * 50_000}, b"", "64 levels"),
        (avro("int", references=reference(1)), b"", "100 references"),
        (avro("x" * 2**20), b"", "1 MiB"),
        ("a web page", b"", "did not return a schema"),
        (proto(PROTO), b"\0" + messages, "64 levels"),
        (proto(PROTO), b"\0" + anys, "64 levels"),
        (proto(PROTO), b"\0" + b"\x7b" * 100_000, "64 levels"),
        (proto(PROTO), b"\0" + field(3, bytes(600_000)), "500000 values"),
        (proto(PROTO), varint(2**62) + b"\0\0", "names a message"),
        (proto("option (a) = " + "{a" * 50_000), b"\0", "64 levels"),
        (proto(entry % ""), b"\0\n\0", "a map entry needs"),
        (proto(entry % "double key = 1; bool value = 2;"), b"\0\n\0", "a map entry needs"),
        (
            proto("package google.protobuf; message FileOptions { optional int32 a = 1; } option a = 1;"),
            b"\0",
            "built in",
        ),
        (proto('import "missing.proto";'), b"\0", "missing.proto"),
        ({"schema": "{}", "schemaType": "JSON"}, b"{", "invalid JSON"),
        (None, b"", '404 Not Found "Schema not found"'),
    ]

    def respond(request: BaseHTTPRequestHandler, _: bytes) -> tuple[int, Any]:
        route, _slash, number = request.path.partition("?")[0].rpartition("/")
        if request.path == "/subjects" or number == "latest":
            return 200, []
        if route == "/subjects/a%2Fb/versions":
            return 200, avro("int", references=reference(int(number) + 1))
        schema = cases[int(number) - 1][0]
        return (200, schema) if schema else (404, {"message": "Schema not found"})

    values = [framed(number, case[1]) for number, case in enumerate(cases, 1)]
    fill(c, topic, *values)
    with serve(respond) as port:
        found = objects(c, topic, f"--schema-registry=http://127.0.0.1:{port}")
    assert [stored(it) for it in found] == values
    problems = [(case[2], it["value_error"]) for case, it in zip(cases, found, strict=True)]
    assert [it for it in problems if it[0] not in it[1]] == []


def test_a_registry_with_https_and_a_password(c: Cluster, topic: str, tmp_path: Path) -> None:
    files = Setup(tmp_path, 0)
    files.issue("registry")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(files / "registry.crt", files / "registry.key")
    paths = []

    def respond(request: BaseHTTPRequestHandler, _: bytes) -> tuple[int, Any]:
        paths.append(request.path)
        is_known = request.headers["Authorization"] == "Basic " + base64.b64encode(b"me:hunter/2@").decode()
        return (200, {"schema": '"int"'}) if is_known else (401, {})

    fill(c, topic, framed(1, b"\2"), framed(1, b"\4"))
    with serve(respond, tls) as port:
        url = f"--schema-registry=https://me:hunter/2%40@localhost:{port}/api/"
        ca = "--schema-registry-ca=" + files / "ca.crt"
        assert consume(c, topic, url, ca).stdout == "1\n2\n"
        failures = {"401": consume(c, topic, url.replace("me:", "you:"), ca)}
        failures["--schema-registry-ca"] = consume(c, topic, url)
    failures["refused"] = consume(c, topic, url, ca)
    assert paths == 2 * [f"/api/schemas/ids/1?subject={topic}-value"] + ["/api/schemas/ids/1"]
    for reason, done in failures.items():
        assert done.stdout == "\0\0\0\0\1\2\n\0\0\0\0\1\4\n"
        assert reason in done.stderr and "hunter" not in done.stderr


@pytest.mark.slow
def test_a_silent_registry_loses_no_record_of_an_interrupted_member(c: Cluster, topic: str) -> None:
    fill(c, topic, framed(1, b"a"), framed(2, b"b"))
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(60)
        url = f"--schema-registry=http://127.0.0.1:{silent.getsockname()[1]}"
        words = ["consume", topic, "--from=beginning", "--exit-eof", f"--group={topic}"]
        member = subprocess.Popen([BINARY, *words, url, "-b", c.bootstrap], stdout=subprocess.PIPE, text=True)
        with member, silent.accept()[0]:
            member.send_signal(signal.SIGINT)
            printed = member.communicate(timeout=60)[0]
        assert printed + run(c, *words).stdout == "\0\0\0\0\1a\n\0\0\0\0\2b\n"
        assert consume(c, topic, url).stderr.count("did not respond within 5s") == 2


def test_a_scan_matches_decoded_text(c: Cluster, topic: str) -> None:
    c.create(topic, [[1]])
    for record in [
        {"key": struct.pack(">q", 1234), "value": "plain"},
        {"value": json.dumps({"city": "北京"})},
        {"value": framed(3, json.dumps(["北京"]).encode())},
        {"key": struct.pack(">d", 2.5), "value": framed(4, b"\2")},
    ]:
        write(c, topic, [record])

    def offsets(**filters: str) -> list[int]:
        return sorted(it["offset"] for it in scan(Lab.of(c), topic=topic, **filters)[0])

    assert offsets(key="1234") == offsets(key='"1234"') == [0]
    assert offsets(value="北京") == offsets(value="u5317") == [1, 2]
    assert offsets(key="2.5", key_format="double") == [3]
    assert offsets(key="1234", key_format="raw") == []
    assert "--schema 4=FILE" in scan(Lab.of(c), topic=topic, value="absent")[1]["undecoded"]


def test_a_topic_that_a_broker_does_not_know_yet_is_not_called_new(topic: str) -> None:
    with Cluster("--lab", *SMALL) as c:
        c.create(topic, [[1]])
        rule = ["metadata", "--topic", topic, "--error=UNKNOWN_TOPIC_OR_PARTITION", "--count=1"]
        subprocess.run([BINARY, "lab", "fail", *rule, "--data-dir", c.data], check=True)
        assert run(c, "produce", topic, stdin="x").stderr == "1 record delivered\n"


@pytest.mark.slow
@pytest.mark.parametrize(("callback", "code"), [(", on_delivery=on_delivery", 0), ("", 1)])
def test_check_feeds_avro_and_finds_binary_ids(tmp_path: Path, callback: str, code: int) -> None:
    (tmp_path / "order.avsc").write_text(json.dumps(record_of("Order", id="long")))
    app = variant(
        tmp_path, "record.value(), record.key(), on_delivery=on_delivery", f"record.value()[5:]{callback}"
    )
    flags = [*TOPICS, "--schema=1=order.avsc", "--value-format=id:1", "--output-value-format=type:Order"]
    unfit = subprocess.run(
        [BINARY, "check", *flags, "--", *app], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert unfit.returncode == 2 and "--template does not fit its format: field id" in unfit.stderr
    flags += ['--template={"id": {id}}', "--key={key}", "--key-format=int", "--only=write-rejected"]
    found, report = check(tmp_path, *flags, "--", *app)
    assert (found, bool(report["scenarios"][1]["lost"])) == (code, bool(code)), report


def test_an_unused_schema_and_a_missing_partition_name_their_remedy(c: Cluster, tmp_path: Path) -> None:
    (tmp_path / "node.avsc").write_text(json.dumps(NODE))
    flag = f"--schema={tmp_path}/node.avsc"
    assert "--value-format type:" in run(c, "produce", "unused", flag, stdin="{}\n").stderr
    assert "--value-format type:" in consume(c, "unused", flag).stderr
    copied = run(c, "produce", "unused", "--input=json", stdin='{"partition": 2, "value": ""}\n', code=3)
    assert "line 1 names that partition" in copied.stderr


def test_a_search_may_space_json_as_the_page_does(c: Cluster) -> None:
    run(c, "produce", "spaced", stdin='\0\0\0\0\1{"id":7,"city":"Oslo"}\n')
    for text, count in [('"id": 7, "city"', 1), ('"id":7', 1), ('"id": 8', 0)]:
        assert len(scan(Lab.of(c), topic="spaced", value=text)[0]) == count


def test_the_ends_of_ranges_are_exact(c: Cluster, topic: str, tmp_path: Path) -> None:
    (tmp_path / "n.proto").write_text(
        'syntax = "proto3"; message N { uint64 u = 1; int64 i = 2; double d = 3; }'
    )
    (tmp_path / "t.avsc").write_text('{"type": "long", "logicalType": "timestamp-millis"}')
    flags = [f"--schema=1={tmp_path}/n.proto", f"--schema=2={tmp_path}/t.avsc"]
    for text in [f'{{"u": {2**64}}}', f'{{"i": {-(2**63) - 1}}}', '{"i": 9007199254740993.0}']:
        assert (
            "out of range"
            in run(c, "produce", topic, *flags, "--value-format=id:1", stdin=text, code=1).stderr
        )
    values = [{"u": 2**64 - 1, "i": -(2**63), "d": 1 / 3}, "9999-12-31T23:59:59.999Z"]
    for schema, value in enumerate(values, 1):
        run(c, "produce", topic, *flags, f"--value-format=id:{schema}", stdin=json.dumps(value))
    assert [json.loads(it) for it in consume(c, topic, *flags).stdout.splitlines()] == values


def test_a_type_name_does_not_choose_between_versions(c: Cluster, topic: str, tmp_path: Path) -> None:
    proto = 'syntax = "proto3"; message A {{ B b = 1; }} message B {{ int32 {} = 1; }}'
    for name in "xy":
        (tmp_path / f"{name}.avsc").write_text(json.dumps(record_of("A", b=record_of("B", **{name: "int"}))))
        (tmp_path / f"{name}.proto").write_text(proto.format(name))
    for kind in "avsc", "proto":
        command = ["produce", topic, "--value-format=type:A", f"--schema={tmp_path}/x.{kind}"]
        run(c, *command, command[-1], stdin='{"b": {"x": 1}}')
        failed = run(c, *command, f"--schema={tmp_path}/y.{kind}", stdin='{"b": {"y": 1}}', code=2)
        assert all(it in failed.stderr for it in ("files that disagree", f"x.{kind}", f"y.{kind}"))


def test_a_number_out_of_range_gets_the_range(c: Cluster, topic: str) -> None:
    assert "to 32767" in run(c, "produce", topic, "--value-format=short", stdin="32768", code=1).stderr
