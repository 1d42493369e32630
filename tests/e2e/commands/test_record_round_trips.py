"""For generated schemas and values: the text is what the reference library reads, and writing it changes nothing."""

import datetime
import math
import random

import pytest
from cluster import Cluster
from random_records import EDGE_FLOATS, AvroGenerator, fill_message, proto_file
from record_commands import SMALL, fill, objects, save, written_again
from reference_codecs import Protos, avro_bytes, avro_value, record_of
from web_console import TIMERS

SEEDS = [*range(3), *(pytest.param(it, marks=pytest.mark.slow) for it in range(3, 30))]


@pytest.fixture(scope="module")
def c():
    with Cluster(*SMALL, timers=TIMERS) as running:
        yield running


def means(shown, value):
    """Whether our JSON stands for this value of fastavro."""
    match value:
        case dict():
            return shown.keys() == value.keys() and all(means(shown[it], value[it]) for it in value)
        case list():
            return len(shown) == len(value) and all(map(means, shown, value))
        case float():
            return (
                shown == "NaN"
                if math.isnan(value)
                else math.isclose(float(shown), value, rel_tol=2**-24, abs_tol=2**-150)
            )
        case bytes():
            return shown == value.decode("latin-1")
        case datetime.date():
            return type(value).fromisoformat(shown) == value
        case None | int():
            return shown == value
    return shown == str(value)


@pytest.mark.parametrize("seed", SEEDS)
def test_avro(c, topic, tmp_path, seed):
    rng = random.Random(seed)
    generator = AvroGenerator(rng)
    fields = {f"f{number}": generator.any(3) for number in range(40)}
    schema = record_of("Root", **{name: schema for name, (schema, _) in fields.items()})
    data = [avro_bytes(schema, {name: draw(rng) for name, (_, draw) in fields.items()}) for _ in range(50)]
    flags = [f"--schema={save(tmp_path / 'root.avsc', schema)}", "--value-format=type:Root"]
    fill(c, topic, *data)

    for found, original in zip(objects(c, topic, *flags), data, strict=True):
        for name, value in avro_value(schema, original).items():
            assert means(found["value_decoded"][name], value), fields[name][0]
    assert written_again(c, topic, *flags) == data


@pytest.mark.parametrize("seed", SEEDS)
def test_protobuf(c, topic, tmp_path, seed):
    rng = random.Random(seed)
    flags = [f"--schema={save(tmp_path / 'm.proto', proto_file(rng))}", "--value-format=type:M0"]
    protos = Protos(tmp_path, "m.proto")
    messages = [fill_message(rng, protos.type("M0")()) for _ in range(50)]
    fill(c, topic, *(it.SerializeToString() for it in messages))

    assert [protos.parse("M0", it["value_decoded"]) for it in objects(c, topic, *flags)] == messages
    assert [protos.type("M0").FromString(it) for it in written_again(c, topic, *flags)] == messages


@pytest.mark.parametrize("number", EDGE_FLOATS)
def test_protobuf_floats_at_their_edges(c, topic, tmp_path, number):
    text = 'syntax = "proto3"; message M { float f = 1; double d = 2; }'
    flags = [f"--schema={save(tmp_path / 'm.proto', text)}", "--value-format=type:M"]
    data = Protos(tmp_path, "m.proto").type("M")(f=number, d=number).SerializeToString()
    fill(c, topic, data)
    # prost-reflect leaves out -0.0, as it does the default 0.0.
    assert written_again(c, topic, *flags) == [data if number else b""]
