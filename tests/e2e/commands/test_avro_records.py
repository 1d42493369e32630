"""Avro records that can be misread. The right values are fastavro's, or where noted those of Avro for Java 1.12."""

import itertools
import json
from decimal import Decimal

import pytest
from cluster import Cluster
from record_commands import SMALL, consume, fill, framed, objects, run, save, stored, written_again
from reference_codecs import avro_bytes, avro_value, record_of
from web_console import TIMERS

EVENTS = [record_of("shop.Placed", order="long"), record_of("shop.Cancelled", order="long")]
STRINGS = {"type": "map", "values": "string"}
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}


@pytest.fixture(scope="module")
def c():
    with Cluster(*SMALL, timers=TIMERS) as running:
        yield running


def as_schema_1(tmp_path, schema):
    return [f"--schema=1={save(tmp_path / 'A.AVSC', schema)}", "--value-format=id:1"]


def state(*symbols):
    return {"type": "enum", "name": "shop.State", "symbols": symbols}


@pytest.mark.parametrize(
    ("schema", "value", "text", "branches"),
    [
        (EVENTS, ("shop.Placed", {"order": 7}), {"order": 7}, {"shop.Placed": {"order": 7}}),
        (EVENTS, ("shop.Cancelled", {"order": 7}), *2 * [{"shop.Cancelled": {"order": 7}}]),
        (["null", "string"], "x", "x", None),
        (["int", "long"], ("long", 5), *2 * [{"long": 5}]),
        (["int", "long"], 2**40, 2**40, {"long": 2**40}),
        (["null", "string", STRINGS], {"string": "x"}, *2 * [{"map": {"string": "x"}}]),
        (["null", {"type": "map", "values": STRINGS}], {"map": {}}, *2 * [{"map": {"map": {}}}]),
    ],
)
def test_a_branch_is_named_where_another_would_be_written(c, topic, tmp_path, schema, value, text, branches):
    flags = as_schema_1(tmp_path, schema)
    data = avro_bytes(schema, value)
    fill(c, topic, framed(1, data))
    assert json.loads(consume(c, topic, *flags).stdout) == text
    [found] = objects(c, topic, *flags)
    assert (found["value_decoded"], found.get("value_branches")) == (avro_value(schema, data), branches)
    assert written_again(c, topic, *flags) == [framed(1, data)]


@pytest.mark.parametrize(
    ("schema", "text", "value"),
    [
        # As Java reads these two.
        (["null", "string", STRINGS], {"string": "x"}, "x"),
        (["null", MONEY], {"bytes": "\x0f\xda"}, Decimal("40.58")),
        (["null", MONEY], {"bytes": "12.50"}, Decimal("12.50")),
        (["string", MONEY], {"decimal": "2"}, Decimal("2.00")),
    ],
)
def test_a_named_branch_is_written(c, topic, tmp_path, schema, text, value):
    run(c, "produce", topic, *as_schema_1(tmp_path, schema), stdin=f"\n{json.dumps(text)}\n \r\n")
    assert [avro_value(schema, stored(it)[5:]) for it in objects(c, topic)] == [value]


@pytest.mark.parametrize(
    ("schema", "text", "problem"),
    [
        (["null", MONEY], '{"bytes": "2"}', "the bytes of 0.50"),
        (["null", MONEY | {"precision": 18}], '{"bytes": "12.345"}', "may be that number"),
        ({"type": "string", "logicalType": "uuid"}, '"x"', "expected a UUID"),
        ({"type": "int", "logicalType": "time-millis"}, "86400000", "a time of day"),
        ('"string"', "abc", "a string needs double quotes"),
    ],
)
def test_a_doubtful_or_invalid_value_is_refused(c, topic, tmp_path, schema, text, problem):
    assert problem in run(c, "produce", topic, *as_schema_1(tmp_path, schema), stdin=text, code=1).stderr


def test_the_order_of_the_files_does_not_choose_a_shared_type(c, topic, tmp_path):
    current = state("OPEN", "PAID", "SENT")
    old = record_of("shop.Order", state=state("OPEN", "SENT"))
    new = record_of("shop.Order", state=current)
    fill(
        c, topic, framed(1, avro_bytes(old, {"state": "SENT"})), framed(2, avro_bytes(new, {"state": "PAID"}))
    )
    orders = [
        f"--schema=1={save(tmp_path / 'old.avsc', old)}",
        f"--schema=2={save(tmp_path / 'new.avsc', record_of('shop.Order', state='State'))}",
    ]
    for flags in itertools.permutations([*orders, f"--schema={save(tmp_path / 'state.avsc', current)}"]):
        assert consume(c, topic, *flags).stdout == '{"state":"SENT"}\n{"state":"PAID"}\n'

    refund = save(tmp_path / "refund.avsc", record_of("shop.Refund", state=current))
    problem = run(c, "consume", topic, "--to=end", *orders, f"--schema={refund}", code=2).stderr
    assert all(it in problem for it in ("shop.State", "old.avsc", "refund.avsc"))


INNER = record_of("Inner", n="int")
PAIR = {"a": {"n": 1}, "b": {"n": 2}}


@pytest.mark.parametrize(
    ("schema", "value"),
    [
        (record_of("R", n="int") | {"namespace": "shop-db.public.1_0"}, {"n": 7}),
        (
            record_of("R", **{"größe": "int", "数量": "int", "order-id": "int"}),
            {"größe": 7, "数量": 8, "order-id": 9},
        ),
        (record_of("R", n="int") | {"type": "error"}, {"n": 7}),
    ],
)
def test_lenient_names(c, topic, tmp_path, schema, value):
    fill(c, topic, framed(1, avro_bytes(schema, value)))
    assert json.loads(consume(c, topic, *as_schema_1(tmp_path, schema)).stdout) == value


@pytest.mark.parametrize(
    "schema",
    [
        f"// one\n/* two */ {json.dumps(record_of('R', a=INNER, b='Inner') | {'doc': 'http://a/*'})} // end",
        record_of("R", a="Inner", b=INNER),
        record_of("shop.R", a=INNER | {"namespace": ""}, b="Inner"),
    ],
    ids=["comments", "forward reference", "no namespace"],
)
def test_schemas_that_only_java_reads(c, topic, tmp_path, schema):
    fill(c, topic, framed(1, avro_bytes(record_of("R", a=INNER, b="Inner"), PAIR)))
    assert json.loads(consume(c, topic, *as_schema_1(tmp_path, schema)).stdout) == PAIR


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


def test_a_value_that_its_branch_refuses_does_not_move_to_another(c, topic, tmp_path):
    flags = as_schema_1(tmp_path, [{"type": "int", "logicalType": "time-millis"}, "long"])
    fill(c, topic, framed(1, avro_bytes(["int", "long"], 86_400_000)))
    assert (
        "a time of day"
        in run(c, "produce", topic, *flags, stdin=consume(c, topic, *flags).stdout, code=1).stderr
    )
