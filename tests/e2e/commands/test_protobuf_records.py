"""Protobuf records that can be misread. The right values are those of protoc and Google's library."""

import json
import random

import pytest
from cluster import Cluster
from google.protobuf.message import EncodeError
from random_records import fill_message
from record_commands import SMALL, consume, fill, framed, objects, run, save, stored, written_again
from reference_codecs import GOOGLE_TYPES, Protos
from web_console import TIMERS

PROTO3 = 'syntax = "proto3";'
ANY = 'import "google/protobuf/any.proto";'


@pytest.fixture(scope="module")
def c():
    with Cluster(*SMALL, timers=TIMERS) as running:
        yield running


def test_googles_common_types_are_built_in(c, topic, tmp_path):
    names = [f"google/type/{it.name}" for it in sorted(GOOGLE_TYPES.glob("*.proto"))]
    files = map(Protos(tmp_path, *names).pool.FindFileByName, names)
    types = [name for it in files for name in (*it.message_types_by_name, *it.enum_types_by_name)]
    imports = "".join(f'import "{it}";' for it in names)
    fields = "".join(f"google.type.{it} f{number} = {number};" for number, it in enumerate(types, 1))
    path = save(tmp_path / "all.proto", f"{PROTO3} {imports} message All {{ {fields} }}")
    protos = Protos(tmp_path, path.name)

    messages = [fill_message(random.Random(seed), protos.type("All")()) for seed in range(60)]
    fill(c, topic, *(it.SerializeToString() for it in messages))
    found = objects(c, topic, f"--schema={path}", "--value-format=type:All")
    assert len(names) >= 16 and [protos.parse("All", it["value_decoded"]) for it in found] == messages


def test_confluents_options_need_no_import(c, topic, tmp_path):
    option = (
        '(confluent.field_meta) = {params: [{key: "connect.type", value: "int16"}], rules: [{expr: "a"}]}'
    )
    text = f'{PROTO3} import "confluent/type/variant.proto"; message Row {{ int32 id = 1 [{option}]; }}'
    fill(c, topic, framed(1, b"\0\x08\7"))
    assert consume(c, topic, f"--schema=1={save(tmp_path / 'ROW.PROTO', text)}").stdout == '{"id":7}\n'


def test_an_any_holds_a_type_of_another_file_or_stays_bytes(c, topic, tmp_path):
    text = (
        f"{PROTO3} {ANY} package bus; message Envelope {{ string id = 1; google.protobuf.Any payload = 2; }}"
    )
    envelope = [f"--schema={save(tmp_path / 'bus/e.proto', text)}", "--value-format=type:bus.Envelope"]
    login = save(tmp_path / "users/e.proto", f"{PROTO3} package users; message Login {{ string user = 1; }}")
    protos = Protos(tmp_path, "bus/e.proto", "users/e.proto", "google/protobuf/duration.proto")
    payloads = [
        {"@type": "type.googleapis.com/users.Login", "user": "ann"},
        {"@type": "type.googleapis.com/google.protobuf.Duration", "value": "3s"},
        {},
    ]
    values = [{"id": "e1", "payload": it} for it in payloads]
    data = [protos.bytes("bus.Envelope", it) for it in values]
    fill(c, topic, *data)

    assert [it["value_decoded"] for it in objects(c, topic, *envelope, f"--schema={login}")] == values
    assert written_again(c, topic, *envelope, f"--schema={login}") == data
    unknown = objects(c, topic, *envelope)[0]
    assert unknown["value_decoded"]["id"] == "e1" and "users.Login" in unknown["value_warning"]
    assert written_again(c, topic, *envelope) == 2 * data


@pytest.mark.parametrize("main", ["shop/row.proto", "shop/common.proto"])
def test_an_import_comes_from_the_root_that_compiles(c, topic, tmp_path, main):
    save(tmp_path / "common.proto", f"{PROTO3} message Price {{ int32 cents = 1; }}")
    save(tmp_path / "shop/common.proto", f"{PROTO3} message Other {{}}")
    path = save(tmp_path / main, f'{PROTO3} import "common.proto"; message Row {{ Price price = 1; }}')
    fill(c, topic, Protos(tmp_path, main).bytes("Row", {"price": {"cents": 250}}))
    flags = [f"--schema={path}", "--value-format=type:Row"]
    assert consume(c, topic, *flags).stdout == '{"price":{"cents":250}}\n'

    if main == "shop/row.proto":
        save(tmp_path / "shop/common.proto", f"{PROTO3} message Price {{ int32 euros = 1; }}")
        problem = run(c, "consume", topic, "--to=end", *flags, code=2).stderr
        assert f"{tmp_path}/common.proto" in problem and f"{tmp_path}/shop/common.proto" in problem
        assert "cents" in consume(c, topic, *flags, f"--schema={tmp_path}").stdout


def test_versions_that_differ_in_an_enum_are_not_mixed(c, topic, tmp_path):
    text = PROTO3 + "enum State { OPEN = 0; %s = 1; } message Order { State state = 1; }"
    flags = [f"--schema={save(tmp_path / f'{it}.proto', text % it)}" for it in ("PAID", "SENT")]
    assert "disagree" in run(c, "produce", topic, *flags, "--value-format=type:Order", code=2).stderr


def test_editions_are_named(c, topic, tmp_path):
    path = save(tmp_path / "a.proto", '// New.\nedition = "2023"; message A {}')
    assert "editions are not supported" in run(c, "consume", topic, f"--schema=1={path}", code=2).stderr


def test_a_nested_message_beside_a_map_is_not_read_as_its_sibling(c, topic, tmp_path):
    """Confluent's Python serializer wrote B with the map last, and the registry has moved the map."""
    text = (
        PROTO3 + "message Outer { map<string, string> m = 1; message A { %s; } message B { string b = 1; } }"
    )
    fill(c, topic, framed(1, bytes.fromhex("04 00 02 0a 01 78")))
    flag = f"--schema=1={save(tmp_path / 'a.proto', text % 'string a = 1')}"
    assert 'Outer.A {"a":"x"} or Outer.B {"b":"x"}' in objects(c, topic, flag)[0]["value_error"]
    assert consume(c, topic, flag, "--value-format=subject#Outer.B").stdout == '{"b":"x"}\n'
    save(tmp_path / "a.proto", text % "string a = 2")
    assert consume(c, topic, flag).stdout == '{"b":"x"}\n'


def test_a_field_that_the_schema_lacks_is_reported(c, topic, tmp_path):
    path = save(tmp_path / "a.proto", f"{PROTO3} message Row {{ int32 id = 1; }}")
    fill(c, topic, framed(1, b"\0\x08\7\x10\1"))
    done = consume(c, topic, f"--schema=1={path}")
    assert done.stdout == '{"id":7}\n' and "field 2 is left out" in done.stderr


def test_a_message_that_breaks_its_schema_is_refused(c, topic, tmp_path):
    text = f"""syntax = "proto2"; {ANY} enum E {{ A = 1; }} message Row {{
        required int32 id = 1; repeated Row rows = 2; optional E e = 3; optional google.protobuf.Any any = 4; }}"""
    flags = [f"--schema={save(tmp_path / 'a.proto', text)}", "--value-format=type:Row"]
    with pytest.raises(EncodeError, match="missing required fields: id"):
        Protos(tmp_path, "a.proto").bytes("Row", {})
    for value, problem in [
        ({}, "field id: it is required"),
        ({"id": 1, "rows": [{}]}, "field id: it is required"),
        ({"id": 1, "any": {"@type": "type.googleapis.com/Row"}}, "field id: it is required"),
        ({"id": 1, "e": 2}, "E has no value 2"),
        ({"id": 1, "rows": [{"id": 2**31}]}, "field rows[0].id: "),
    ]:
        assert problem in run(c, "produce", topic, *flags, stdin=json.dumps(value), code=1).stderr
    run(c, "produce", topic, *flags, stdin='{"id": 0}')
    assert [stored(it) for it in objects(c, topic)] == [b"\x08\0"]


def test_text_that_would_be_written_as_something_else_has_a_warning(c, topic, tmp_path):
    body = "{ google.protobuf.DoubleValue d = 1; }"
    text = f'{PROTO3} import "google/protobuf/wrappers.proto"; message A {body} message B {body}'
    flag = f"--schema=1={save(tmp_path / 'a.proto', text)}"
    fill(
        c, topic, framed(1, b"\2\2"), framed(1, b"\0" + Protos(tmp_path, "a.proto").bytes("A", {"d": "NaN"}))
    )
    second_message, not_a_number = objects(c, topic, flag)
    assert second_message["value_message"] == "B" and "ends in #B" in second_message["value_warning"]
    assert "NaN is shown as null" in not_a_number["value_warning"]
    assert "value_warning" not in objects(c, topic, flag, "--value-format=id:1#B")[0]
