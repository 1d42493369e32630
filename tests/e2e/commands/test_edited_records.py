"""`produce --input json` writes an edit to the output of `consume -o json`, or says that it does not."""

import base64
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
        ({"value_decoded": {"id": 2**60, "note": "a"}}, "id:1", "last digits of a number"),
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
    for edit in [{"value": 7}, {"value": "5678"}, {"value_decoded": 8}, {"value": 9, "value_decoded": 9}]:
        [number] = {int(it) for it in edit.values()}
        assert produce(c, topic, line | edit, "--value-format=int")[0] == struct.pack(">i", number)

    for edit, problem in [
        ({"value": 6, "value_decoded": 7}, "both edited"),
        ({"value": None}, "value is null"),
    ]:
        assert problem in produce(c, topic, line | edit, "--value-format=int", code=1)[1]


def without(line, *names):
    return {name: it for name, it in line.items() if name not in names}


def with_bytes(line, value):
    return without(line, "value") | {"value_base64": base64.b64encode(value).decode()}


def test_edited_bytes_are_written(c, topic, schemas):
    flags = [*schemas, "--value-format=id:4"]
    line = printed(c, topic, framed(4, b'{"n":"a","id":9007199254740993}'), *flags)
    after = framed(4, b'{"n":"EDIT","id":9007199254740993}')
    line["value"] = after.decode()
    assert produce(c, topic, line, *flags)[0] == after

    line["value_decoded"]["id"] = 2**53
    assert produce(c, topic, line, *flags)[0] == after


def test_the_checksum_tells_which_side_was_edited(c, topic):
    five, seven, flag = struct.pack(">q", 5), struct.pack(">q", 7), "--value-format=long"
    line = printed(c, topic, five, flag)
    for unchanged, flags, expected in [
        (with_bytes(line, seven), [flag], seven),
        (line, ["--value-format=double"], five),
        (with_bytes(line, five), ["--value-format=double"], five),
        (line, [], five),
    ]:
        value, said = produce(c, topic, unchanged, *flags)
        assert value == expected and "line 1" not in said
    assert "both edited" in produce(c, topic, with_bytes(line, seven) | {"value_decoded": 8}, flag, code=1)[1]

    older = without(line, "value_checksum")
    assert "line 1" not in produce(c, topic, older, flag)[1]
    for edited, expected in [(with_bytes(older, seven), seven), (older | {"value_decoded": 7}, five)]:
        value, said = produce(c, topic, edited, flag)
        assert value == expected and said.count("remove value and value_base64") == 1


def produce_decoded(c, topic, line, text, *flags, code=0):
    """Puts `text` into value_decoded with all its digits."""
    stdin = json.dumps(line | {"value_decoded": "HERE"}).replace('"HERE"', text)
    said = run(c, "produce", topic, "--input=json", *flags, stdin=stdin, code=code)
    return stored(objects(c, topic)[-1]), said.stderr


def test_an_edit_that_rounds_another_number_is_refused(c, topic, schemas):
    flags = [*schemas, "--value-format=id:4"]
    before = framed(4, b'{"id":9007199254740993,"n":"a"}')
    line = printed(c, topic, before, *flags)
    value, said = produce_decoded(c, topic, line, '{"id":9007199254740992,"n":"b"}', *flags, code=1)
    assert value == before and "would also round the number" in said


def test_a_rounded_long_is_written_only_without_the_bytes(c, topic, schemas):
    flags = [*schemas, "--value-format=id:1"]
    line = printed(c, topic, framed(1, order(2**53 + 1)), *flags) | {
        "value_decoded": {"id": 2**53, "note": "b"}
    }
    assert "round the number 9007199254740993" in produce(c, topic, line, *flags, code=1)[1]

    value, said = produce(c, topic, without(line, "value", "value_base64"), *flags)
    assert value == framed(1, order(2**53, "b")) and "may have rounded it" in said


def test_exactly_the_edited_numbers_change(c, topic, schemas):
    flags = [*schemas, "--value-format=id:4"]
    line = printed(c, topic, framed(4, b"[1.0,-0.0,100000000000000000,123456789012345678901234]"), *flags)
    value, _ = produce_decoded(c, topic, line, "[1,-0,1e+17,123456789012345678901235]", *flags)
    assert value == framed(4, b"[1.0,-0.0,100000000000000000,123456789012345678901235]")


def test_the_sign_of_a_zero_is_an_edit(c, topic):
    line = printed(c, topic, struct.pack(">d", 0), "--value-format=double") | {"value_decoded": -0.0}
    assert produce(c, topic, line, "--value-format=double")[0] == struct.pack(">d", -0.0)


def test_the_checksum_of_a_saved_line_stays_valid(c, topic, schemas):
    line = printed(c, topic, framed(4, b'{"z":-0.0,"n":"a","x":[1.0,0.1,1e300]}'), *schemas)
    assert line["value_checksum"] == "4de6087f-72c4bd5f384b55d1"
