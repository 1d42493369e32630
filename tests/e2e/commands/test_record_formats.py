"""The formats of keys and values in `produce`, `consume`, `check` and the console's API.

The tests of tools/codec have the tables of encodings and of malformed records.
"""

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
from record_commands import SMALL, consume, fill, framed, objects, run, save, stored
from reference_codecs import record_of
from registry_server import serve
from runner import minikafka
from secured import Setup
from web_console import TIMERS, scan, write

NODE = {"type": "record", "name": "Node", "fields": [{"name": "next", "type": ["null", "Node"]}]}


@pytest.fixture(scope="module")
def c() -> Iterator[Cluster]:
    with Cluster(*SMALL, timers=TIMERS) as running:
        yield running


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


def test_keys_and_values_in_one_of_kafkas_encodings(c: Cluster, topic: str) -> None:
    flags = ["--key-format=int", "--value-format=int"]
    fill(c, topic, b"bad")
    failed = run(c, "produce", topic, "-K:", *flags, stdin="1234:1234\nx", code=1)
    assert "line 2 of standard input: the value: the text is not a valid int" in failed.stderr
    assert stored(objects(c, topic)[1]) == struct.pack(">i", 1234)
    done = consume(c, topic, *flags, "-f", "%k %s %S,")
    assert done.stdout == " bad 3,1234 1234 4,"
    assert "offset 0: the value is printed as bytes" in done.stderr


def test_only_a_command_with_all_schema_files_decodes(c: Cluster, topic: str, tmp_path: Path) -> None:
    order = save(tmp_path / "order.avsc", record_of("shop.Order", total="Money"))
    money = save(tmp_path / "money.avsc", record_of("shop.Money", cents="int"))
    files = [f"--schema=7={order}", f"--schema={money}"]
    run(c, "produce", topic, *files, "--value-format=id:7", stdin='{"total": {"cents": 1}}')

    assert objects(c, topic, *files)[0]["value_decoded"] == {"total": {"cents": 1}}
    assert "value_decoded" not in objects(c, topic)[0]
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


def test_bad_records_and_schemas_give_the_bytes_and_the_reason(c: Cluster, topic: str) -> None:
    def respond(request: BaseHTTPRequestHandler, _: bytes) -> tuple[int, Any]:
        if request.path.partition("?")[0] == "/schemas/ids/1":
            return 200, {"schema": json.dumps(NODE)}
        return 404, {"message": "Schema not found"}

    values = [framed(1, b"\2" * 100_000), framed(2, b"")]
    fill(c, topic, *values)
    with serve(respond) as port:
        too_deep, unknown = objects(c, topic, f"--schema-registry=http://127.0.0.1:{port}")
    assert [stored(too_deep), stored(unknown)] == values
    assert "64 levels" in too_deep["value_error"]
    assert '404 Not Found "Schema not found"' in unknown["value_error"]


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
        rule = f"metadata --topic {topic} --error=UNKNOWN_TOPIC_OR_PARTITION --count=1"
        minikafka(f"lab fail {rule} --data-dir", c.data)
        assert run(c, "produce", topic, stdin="x").stderr == "1 record delivered\n"


@pytest.mark.slow
@pytest.mark.parametrize(("callback", "code"), [(", on_delivery=on_delivery", 0), ("", 1)])
def test_check_feeds_avro_and_finds_binary_ids(tmp_path: Path, callback: str, code: int) -> None:
    (tmp_path / "order.avsc").write_text(json.dumps(record_of("Order", id="long")))
    app = variant(
        tmp_path, "record.value(), record.key(), on_delivery=on_delivery", f"record.value()[5:]{callback}"
    )
    flags = [*TOPICS, "--schema=1=order.avsc", "--value-format=id:1", "--output-value-format=type:Order"]
    unfit = minikafka("check", *flags, "--", *app, cwd=tmp_path, code=2)
    assert "--template does not fit its format: field id" in unfit.stderr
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
