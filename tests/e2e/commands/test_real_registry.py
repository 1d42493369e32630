"""The manual's registry, with Confluent's serializers on the other side."""

import importlib
import json
import struct

import apicurio
import pytest
from cluster import ROOT, Cluster
from confluent_kafka.serialization import SerializationContext
from isolation import require
from record_commands import SMALL, objects, save, written_again
from reference_codecs import Protos, record_of
from web_console import TIMERS, write


@pytest.mark.slow
def test_records_are_exchanged_through_apicurio(tmp_path):
    require("mvn", "java")
    assert apicurio.ARTIFACT in (ROOT / "docs/using/records.md").read_text()
    # Only the step with the slow tests installs what the serializers need.
    confluent = importlib.import_module("confluent_formats")
    order = {"id": 7, "city": "Oslo"}
    text = 'syntax = "proto3"; message Order { int32 id = 1; string city = 2; }'
    protos = Protos(tmp_path, save(tmp_path / "order.proto", text).name)

    with apicurio.running() as url, Cluster(*SMALL, timers=TIMERS) as c:
        client = confluent.SchemaRegistryClient({"url": url})
        counts = client.register_schema(
            "counts-value", confluent.Schema(json.dumps(record_of("N", n="long")))
        )
        avro = confluent.AvroSerializer(client, json.dumps(record_of("Order", id="long", city="string")))
        protobuf = confluent.ProtobufSerializer(protos.type("Order"), client)
        key = struct.pack(">q", (counts << 24) + 0x82DD23)

        for topic, serialize, native in [
            ("avro", avro, order),
            ("proto", protobuf, protos.parse("Order", order)),
        ]:
            value = serialize(native, SerializationContext(topic, "value"))
            write(c, c.create(topic, [[1]]), [{"key": key, "value": value}])
            [found] = objects(c, topic, f"--schema-registry={url}")
            assert found.get("value_decoded") == order, found.get("value_error")
            assert "taken for the long" in found["key_error"]
            assert written_again(c, topic, f"--schema-registry={url}", "--value-format=subject") == [value]

        without_path = "--schema-registry=" + url.partition("/apis")[0]
        assert "may lack a path" in objects(c, "avro", without_path)[0]["value_error"]
