"""`produce --input json` writes an edit to the output of `consume -o json`, or says that it does not."""

import json
import struct
import uuid

import pytest
from cluster import Cluster
from record_commands import SMALL, fill, framed, objects, run, save, stored
from reference_codecs import avro_bytes, record_of
from web_console import TIMERS

ORDER = record_of("Order", id="long", note="string")
EVENTS = [record_of("Placed", id="long"), record_of("Cancelled", id="long")]
PROTO = 'syntax = "proto3"; message A { string text = 1; } message B { string text = 1; }'


@pytest.fixture(scope="module")
def c():
    with Cluster(*SMALL, timers=TIMERS) as running:
        yield running


@pytest.fixture
def schemas(tmp_path):
    files = {"order.avsc": ORDER, "events.avsc": EVENTS, "ab.proto": PROTO, "any.json": {"type": "object"}}
    return [f"--schema={id}={save(tmp_path / name, it)}" for id, (name, it) in enumerate(files.items(), 1)]


def order(id, note="a"):
    return avro_bytes(ORDER, {"id": id, "note": note})


def printed(c, topic, value, *flags):
    fill(c, topic, value)
    [line] = objects(c, topic, *flags)
    return line


def produce(c, topic, line, *flags, code=0):
    """Returns the last stored value, and what the command has said."""
    said = run(c, "produce", topic, "--input=json", *flags, stdin=2 * f"{json.dumps(line)}\n", code=code)
    return stored(objects(c, topic)[-1]), said.stderr


@pytest.mark.parametrize(
    ("name", "before", "edit", "after"),
    [
        # Bytes that are UTF-8 are in `value`, and others in `value_base64`.
        ("id:1", framed(1, order(1)), {"id": 2, "note": "a"}, framed(1, order(2))),
        ("id:1", framed(1, order(100)), {"id": 2, "note": "a"}, framed(1, order(2))),
        ("type:Order", order(1), {"id": 2, "note": "a"}, order(2)),
        ("type:Order", order(100), {"id": 2, "note": "a"}, order(2)),
        ("id:3#B", framed(3, b"\2\2\n\1a"), {"text": "b"}, framed(3, b"\2\2\n\1b")),
        ("type:A", b"\n\t123456789", {"text": "b"}, b"\n\1b"),
        ("id:4", framed(4, b'"a"'), "42", framed(4, b'"42"')),
        ("long", struct.pack(">q", 1), 2, struct.pack(">q", 2)),
        ("double", struct.pack(">d", 1), "inf", struct.pack(">d", float("inf"))),
        ("uuid", 16 * b"\xff", str(uuid.UUID(int=1)), str(uuid.UUID(int=1)).encode()),
    ],
    ids=lambda it: it if isinstance(it, str) else "",
)
def test_an_edited_value_is_encoded(c, topic, schemas, name, before, edit, after):
    flags = [*schemas, f"--value-format={name}"]
    line = printed(c, topic, before, *flags)
    value, said = produce(c, topic, line, *flags)
    assert value == before and "line 1" not in said

    value, said = produce(c, topic, line | {"value_decoded": edit}, *flags)
    assert value == after and said.count("value_decoded differs from the bytes") == 1
    assert produce(c, topic, {"value_decoded": edit}, *flags)[0] == after


def test_an_edited_key_is_encoded(c, topic):
    run(c, "produce", c.create(topic, [[1]]), "--key-format=int", "-K:", stdin="1:v")
    [line] = objects(c, topic, "--key-format=int")
    produce(c, topic, line | {"key_decoded": 2}, "--key-format=int")
    assert [it["key_decoded"] for it in objects(c, topic, "--key-format=int")] == [1, 2, 2]


def test_another_layout_or_a_newer_schema_is_no_edit(c, topic, schemas):
    before = framed(1, order(1))
    line = printed(c, topic, before, *schemas) | {"value_decoded": {"note": "a", "id": 1.0}}
    value, said = produce(c, topic, line, *schemas, "--value-format=id:2")
    assert value == before and "line 1" not in said


@pytest.mark.parametrize(
    ("edit", "name", "warning"),
    [
        ({"value_decoded": {"id": 2, "note": "a"}}, "raw", "there is no --value-format"),
        ({"value_decoded": {"id": 2, "note": "a"}}, "int", "they do not fit --value-format"),
        ({"value_decoded": {"id": 2**60, "note": "a"}}, "id:1", "last digits of a large integer"),
        ({"value_schema_id": 2}, "id:1", "value_schema_id is ignored"),
        ({"value_format": "json"}, "id:1", "value_format is ignored"),
        ({"value_message": "A"}, "id:1", "value_message is ignored"),
        ({"value_as_long": 5}, "id:1", "value_as_long is ignored"),
    ],
)
def test_an_edit_that_is_not_written_warns_once(c, topic, schemas, edit, name, warning):
    before = framed(1, order(2**60 + 1))
    line = printed(c, topic, before, *schemas) | edit
    value, said = produce(c, topic, line, *schemas, f"--value-format={name}")
    assert value == before and said.count(warning) == 1


def test_an_edit_keeps_the_branch_of_a_union(c, topic, schemas):
    flags = [*schemas, "--value-format=id:2"]
    line = printed(c, topic, framed(2, b"\2\2"), *flags)
    plain, named = {"value_decoded": {"id": 2}}, {"value_branches": {"Cancelled": {"id": 2}}}

    assert "edit value_branches instead" in produce(c, topic, line | plain, *flags, code=1)[1]
    assert produce(c, topic, line | named, *flags)[0] == framed(2, b"\2\4")
    assert produce(c, topic, line | named | plain, *flags)[0] == framed(2, b"\2\4")
    assert "disagree" in produce(c, topic, line | named | {"value_decoded": {"id": 3}}, *flags, code=1)[1]


def test_an_edit_keeps_the_protobuf_message(c, topic, schemas):
    line = printed(c, topic, framed(3, b"\2\2\n\1a"), *schemas) | {"value_decoded": {"text": "b"}}
    assert "writes another message" in produce(c, topic, line, *schemas, "--value-format=id:3", code=1)[1]


def test_an_edited_text_comes_before_its_decoding(c, topic):
    line = printed(c, topic, b"1234", "--value-format=int")
    value, said = produce(c, topic, line | {"value": 7}, "--value-format=int")
    assert value == struct.pack(">i", 7) and "remove it to write value_decoded" in said

    for edit, problem in [({"value_decoded": 7}, "disagree"), ({"value": None}, "value is null")]:
        assert problem in produce(c, topic, line | edit, "--value-format=int", code=1)[1]
