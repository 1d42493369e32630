"""Protobuf records in `produce` and `consume`. The tests of tools/codec have the tables of cases."""

import random

import pytest
from cluster import Cluster
from random_records import fill_message
from record_commands import SMALL, consume, fill, framed, objects, run, save
from reference_codecs import GOOGLE_TYPES, Protos
from web_console import TIMERS

PROTO3 = 'syntax = "proto3";'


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


def test_versions_that_differ_in_an_enum_are_not_mixed(c, topic, tmp_path):
    text = PROTO3 + "enum State { OPEN = 0; %s = 1; } message Order { State state = 1; }"
    flags = [f"--schema={save(tmp_path / f'{it}.proto', text % it)}" for it in ("PAID", "SENT")]
    assert "disagree" in run(c, "produce", topic, *flags, "--value-format=type:Order", code=2).stderr


def test_editions_are_named(c, topic, tmp_path):
    path = save(tmp_path / "a.proto", '// New.\nedition = "2023"; message A {}')
    assert "editions are not supported" in run(c, "consume", topic, f"--schema=1={path}", code=2).stderr


def test_a_field_that_the_schema_lacks_is_reported(c, topic, tmp_path):
    path = save(tmp_path / "a.proto", f"{PROTO3} message Row {{ int32 id = 1; }}")
    fill(c, topic, framed(1, b"\0\x08\7\x10\1"))
    done = consume(c, topic, f"--schema=1={path}")
    assert done.stdout == '{"id":7}\n' and "field 2 is left out" in done.stderr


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
