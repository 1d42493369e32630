"""Avro records in `produce` and `consume`. The tests of tools/codec have the tables of cases."""

import json
from decimal import Decimal

import pytest
from cluster import Cluster
from record_commands import SMALL, consume, fill, framed, objects, run, save, stored, written_again
from reference_codecs import avro_bytes, avro_value, record_of
from web_console import TIMERS

EVENTS = [record_of("shop.Placed", order="long"), record_of("shop.Cancelled", order="long")]
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}


@pytest.fixture(scope="module")
def c():
    with Cluster(*SMALL, timers=TIMERS) as running:
        yield running


def as_schema_1(tmp_path, schema):
    return [f"--schema=1={save(tmp_path / 'A.AVSC', schema)}", "--value-format=id:1"]


def test_a_branch_is_named_where_another_would_be_written(c, topic, tmp_path):
    flags = as_schema_1(tmp_path, EVENTS)
    values = [framed(1, avro_bytes(EVENTS, (it, {"order": 7}))) for it in ("shop.Placed", "shop.Cancelled")]
    fill(c, topic, *values)

    assert consume(c, topic, *flags).stdout == '{"order":7}\n{"shop.Cancelled":{"order":7}}\n'
    assert [(it["value_decoded"], it["value_branches"]) for it in objects(c, topic, *flags)] == [
        ({"order": 7}, {"shop.Placed": {"order": 7}}),
        ({"order": 7}, {"shop.Cancelled": {"order": 7}}),
    ]
    assert written_again(c, topic, *flags) == values


def test_a_named_branch_is_written_and_blank_lines_are_skipped(c, topic, tmp_path):
    schema = ["null", MONEY]
    flags = as_schema_1(tmp_path, schema)
    run(c, "produce", topic, *flags, stdin='\n{"bytes": "12.50"}\n \r\n')

    [found] = objects(c, topic, *flags)
    assert avro_value(schema, stored(found)[5:]) == Decimal("12.50")
    assert "value_branches" not in found


def test_a_doubtful_value_is_refused(c, topic, tmp_path):
    flags = as_schema_1(tmp_path, ["null", MONEY])
    assert "the bytes of 0.50" in run(c, "produce", topic, *flags, stdin='{"bytes": "2"}', code=1).stderr


def test_stored_bytes_are_not_encoded_again(c, topic, tmp_path):
    flags = as_schema_1(tmp_path, '"string"')
    value = framed(1, avro_bytes("string", "abc"))
    fill(c, topic, value)

    def produce(line, code=0):
        return run(c, "produce", topic, "--input=json", *flags, stdin=json.dumps(line), code=code).stderr

    [line] = objects(c, topic, *flags)
    produce(line)
    produce(line | {"value": line["value_decoded"]})
    assert [stored(it) for it in objects(c, topic)] == 3 * [value]
    assert "already framed" in produce({"value": line["value"]}, code=1)
    header = {"key": "__value_schema_id", "value": "\0\0\0\0\1"}
    assert "already names the schema" in produce({"value": "\6abc", "headers": [header]}, code=1)


def test_a_number_whose_bytes_are_digits_is_copied(c, topic):
    fill(c, topic, b"1234")
    line = consume(c, topic, "-ojson", "--value-format=int").stdout
    run(c, "produce", topic, "--input=json", "--value-format=int", stdin=line)
    assert [stored(it) for it in objects(c, topic)] == 2 * [b"1234"]
