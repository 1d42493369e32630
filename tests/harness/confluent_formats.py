"""Confluent's serializers for an order that refers to the schema of an address, in each of their formats."""

import contextlib
import datetime
import json
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import registry_server
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
    text_format,
    timestamp_pb2,
)

ORDER = {"id": 2**53 + 1, "address": {"city": "北京"}, "counts": {"tea": 2}, "at": "2026-03-04T05:06:07.089Z"}
ADDRESS_PROTO = """name: "address.proto" package: "shop" syntax: "proto3"
message_type { name: "Address" field { name: "city" number: 1 type: TYPE_STRING } }"""
ORDER_PROTO = """name: "order.proto" package: "shop" syntax: "proto3"
dependency: ["address.proto", "google/protobuf/timestamp.proto"]
message_type { name: "Unused" }
message_type { name: "Events" nested_type {
  name: "Order"
  field { name: "id" number: 1 type: TYPE_INT64 }
  field { name: "address" number: 2 type: TYPE_MESSAGE type_name: ".shop.Address" }
  field { name: "counts" number: 3 label: LABEL_REPEATED type: TYPE_MESSAGE
          type_name: ".shop.Events.Order.CountsEntry" }
  field { name: "at" number: 4 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
  nested_type {
    name: "CountsEntry" options { map_entry: true }
    field { name: "key" number: 1 type: TYPE_STRING }
    field { name: "value" number: 2 type: TYPE_INT32 }
  }
} }"""


@dataclass
class Case:
    serialize: Callable[..., Any]
    deserialize: Callable[..., Any]
    native: Any
    shown: dict[str, Any]
    message: str = ""


def avro(client: SchemaRegistryClient) -> Case:
    address = {"type": "record", "name": "shop.Address", "fields": [{"name": "city", "type": "string"}]}
    client.register_schema("avro-address", Schema(json.dumps(address), "AVRO"))
    types = {
        "id": "long",
        "address": ["null", "shop.Address"],
        "counts": {"type": "map", "values": "int"},
        "at": {"type": "long", "logicalType": "timestamp-millis"},
        "day": {"type": "int", "logicalType": "date"},
        "total": {"type": "bytes", "logicalType": "decimal", "precision": 8, "scale": 2},
        "token": {"type": "string", "logicalType": "uuid"},
        "state": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]},
        "weights": {"type": "array", "items": "float"},
        "blob": "bytes",
    }
    fields = [{"name": name, "type": it} for name, it in types.items()]
    order = json.dumps({"type": "record", "name": "shop.Order", "fields": fields})
    schema = Schema(order, "AVRO", [SchemaReference("shop.Address", "avro-address", 1)])
    logical = {"day": datetime.date(1969, 7, 20), "total": Decimal("-0.05"), "token": uuid.UUID(int=7)}
    plain = ORDER | {"state": "PAID", "weights": [0.5, -2.0]}
    native = plain | logical | {"at": datetime.datetime.fromisoformat(str(ORDER["at"])), "blob": b"\0\xff"}
    shown = plain | {name: str(it) for name, it in logical.items()} | {"blob": "\0\xff"}
    return Case(AvroSerializer(client, schema), AvroDeserializer(client), native, shown)


def protobuf(client: SchemaRegistryClient) -> Case:
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for text in ADDRESS_PROTO, ORDER_PROTO:
        pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()))
    order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Events.Order"))
    native = json_format.ParseDict(ORDER, order())
    # Karapace drops the option that makes the entries a map.
    shown = ORDER | {"counts": [{"key": "tea", "value": 2}]}
    return Case(
        ProtobufSerializer(order, client), ProtobufDeserializer(order), native, shown, "#Events.Order"
    )


def json_schema(client: SchemaRegistryClient) -> Case:
    address = {"type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]}
    properties = {"address": {"$ref": "#/definitions/address"}}
    order = {"title": "Order", "properties": properties, "definitions": {"address": address}}
    return json_case(client, Schema(json.dumps(order), "JSON"))


def json_case(client: SchemaRegistryClient, schema: Schema) -> Case:
    return Case(
        JSONSerializer(schema, client), JSONDeserializer(None, schema_registry_client=client), ORDER, ORDER
    )


@contextlib.contextmanager
def recorded() -> Iterator[tuple[str, dict[str, Case]]]:
    with registry_server.recorded() as url:
        client = SchemaRegistryClient({"url": url})
        yield url, {"avro": avro(client), "protobuf": protobuf(client), "json": json_schema(client)}


@contextlib.contextmanager
def json_reference() -> Iterator[tuple[str, dict[str, Case]]]:
    """Karapace refuses references between JSON Schemas, so these responses are made up."""
    address = {"id": 1, "version": 1, "schemaType": "JSON", "schema": '{"required": ["city"]}'}
    order = address | {
        "id": 2,
        "schema": json.dumps({"title": "Order", "properties": {"address": {"$ref": "address.json"}}}),
        "references": [{"name": "address.json", "subject": "address", "version": 1}],
    }

    def respond(request: Any, _: bytes) -> tuple[int, Any]:
        if not request.path.startswith(("/subjects/", "/schemas/")):
            return 404, {"error_code": 404, "message": "Not found"}
        return 200, address if request.path.startswith("/subjects/address/") else order

    with registry_server.serve(respond) as port:
        url = f"http://127.0.0.1:{port}"
        yield url, {"json": json_case(SchemaRegistryClient({"url": url}), Schema.from_dict(order))}
