"""For generated schemas and values: the text is what the reference library reads, and writing it changes nothing.

The first seeds for Avro are in tools/codec. Those for Protobuf need Google's library to parse our output.
"""

import datetime
import math
import random

import pytest
from cluster import Cluster
from random_records import RECORDED_AVRO_SEEDS, avro_records, fill_message, proto_file
from record_commands import SMALL, fill, objects, save, written_again
from reference_codecs import Protos, avro_value
from web_console import TIMERS

PROTOBUF_SEEDS = [*range(3), *(pytest.param(it, marks=pytest.mark.slow) for it in range(3, 30))]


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


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(RECORDED_AVRO_SEEDS.stop, 30))
def test_avro(c, topic, tmp_path, seed):
    schema, data = avro_records(random.Random(seed))
    flags = [f"--schema={save(tmp_path / 'root.avsc', schema)}", "--value-format=type:Root"]
    fill(c, topic, *data)

    for found, original in zip(objects(c, topic, *flags), data, strict=True):
        value = avro_value(schema, original)
        for field in schema["fields"]:
            assert means(found["value_decoded"][field["name"]], value[field["name"]]), field
    assert written_again(c, topic, *flags) == data


@pytest.mark.parametrize("seed", PROTOBUF_SEEDS)
def test_protobuf(c, topic, tmp_path, seed):
    rng = random.Random(seed)
    flags = [f"--schema={save(tmp_path / 'm.proto', proto_file(rng))}", "--value-format=type:M0"]
    protos = Protos(tmp_path, "m.proto")
    messages = [fill_message(rng, protos.type("M0")()) for _ in range(50)]
    fill(c, topic, *(it.SerializeToString() for it in messages))

    assert [protos.parse("M0", it["value_decoded"]) for it in objects(c, topic, *flags)] == messages
    assert [protos.type("M0").FromString(it) for it in written_again(c, topic, *flags)] == messages
