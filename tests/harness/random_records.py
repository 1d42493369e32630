"""Seeded schemas and values. They draw from few names and texts, so that the branches of a union look alike."""

import datetime
import itertools
import math
import struct
import uuid
from decimal import Decimal

from google.protobuf.descriptor import FieldDescriptor
from reference_codecs import avro_bytes, record_of

NAMES = ["a", "b", "map", "string", "long"]
TEXTS = ["", "A", "B", "AB", "2", "0.50", "NaN", "1970-01-02", "é\n\0", "北京😀", str(uuid.UUID(int=7))]
FLOATS = [0.0, 1.0, 0.1, -2.5, 1e-45, math.inf]
# The first is rounded wrongly by way of a double, and Google's JSON parser for Python refuses the second.
EDGE_FLOATS = [7.038530691851209e-26, 3.4028234663852886e38, -0.0, math.nan]
# The codec's own tests have fastavro's records for these seeds.
RECORDED_AVRO_SEEDS = range(3)
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


def integer(rng, bits, signed=True):
    low, high = (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if signed else (0, 2**bits - 1)
    return rng.choice([0, 1, 2, low, high, rng.randint(low, high)])


def single(number):
    return struct.unpack("f", struct.pack("f", number))[0]


def decimal(rng):
    return Decimal(rng.choice([0, 50, 200, -1, rng.randint(-9999, 9999)])).scaleb(-2)


DECIMAL = {"logicalType": "decimal", "precision": 4, "scale": 2}
SIMPLE_AVRO = [
    ({"type": "null"}, lambda rng: None),
    ({"type": "boolean"}, lambda rng: rng.random() < 0.5),
    ({"type": "int"}, lambda rng: integer(rng, 32)),
    ({"type": "long"}, lambda rng: integer(rng, 64)),
    ({"type": "float"}, lambda rng: single(rng.choice([*FLOATS, *EDGE_FLOATS, rng.random()]))),
    ({"type": "double"}, lambda rng: rng.choice([*FLOATS, *EDGE_FLOATS, rng.random(), 1e300])),
    ({"type": "string"}, lambda rng: rng.choice(TEXTS)),
    ({"type": "bytes"}, lambda rng: rng.choice(TEXTS).encode()),
    ({"type": "bytes", **DECIMAL}, decimal),
    ({"type": "string", "logicalType": "uuid"}, lambda rng: uuid.UUID(int=7)),
    (
        {"type": "int", "logicalType": "date"},
        lambda rng: datetime.date.fromordinal(rng.randint(1, 3_000_000)),
    ),
    (
        {"type": "long", "logicalType": "timestamp-micros"},
        lambda rng: EPOCH + datetime.timedelta(microseconds=integer(rng, 52)),
    ),
    ({"type": "enum", "symbols": ["A", "B"]}, lambda rng: rng.choice("AB")),
    ({"type": "fixed", "size": 2}, lambda rng: rng.choice([b"AB", b"\xff\0"])),
    ({"type": "fixed", "size": 2, **DECIMAL}, decimal),
]


class AvroGenerator:
    """Each method returns a schema, and a function that draws a value of it for fastavro."""

    def __init__(self, rng):
        self.rng, self.numbers = rng, itertools.count()

    def any(self, depth):
        return self.union(depth) if self.rng.random() < 0.6 else self.branch(depth)

    def union(self, depth):
        drawn = [self.branch(depth) for _ in range(self.rng.randint(1, 5))]
        branches = {schema.get("name", schema["type"]): (schema, draw) for schema, draw in drawn}

        def draw(rng):
            name = rng.choice(list(branches))
            return name, branches[name][1](rng)

        return [schema for schema, _ in branches.values()], draw

    def branch(self, depth):
        kind = self.rng.choice(["record", "record", "array", "map", *4 * ["simple"]]) if depth else "simple"
        name = {"name": f"shop.T{next(self.numbers)}"}
        if kind == "simple":
            schema, draw = self.rng.choice(SIMPLE_AVRO)
            return (schema | name if schema["type"] in ("enum", "fixed") else schema), draw
        if kind == "record":
            fields = {it: self.any(depth - 1) for it in self.rng.sample(NAMES, self.rng.randint(0, 2))}
            schema = {"type": kind, "fields": [{"name": n, "type": it[0]} for n, it in fields.items()]}
            return schema | name, lambda rng: {n: it[1](rng) for n, it in fields.items()}
        inner, draw = self.any(depth - 1)
        if kind == "array":
            return {"type": kind, "items": inner}, lambda rng: [draw(rng) for _ in range(rng.randint(0, 2))]
        return {"type": kind, "values": inner}, lambda rng: {
            it: draw(rng) for it in sorted(rng.sample(NAMES, rng.randint(0, 2)))
        }


def avro_records(rng):
    """Returns the schema of a record named Root, and the bytes of 50 values."""
    generator = AvroGenerator(rng)
    fields = {f"f{number}": generator.any(3) for number in range(40)}
    schema = record_of("Root", **{name: schema for name, (schema, _) in fields.items()})
    values = [{name: draw(rng) for name, (_, draw) in fields.items()} for _ in range(50)]
    return schema, [avro_bytes(schema, it) for it in values]


PROTO_KEYS = [
    "int32",
    "int64",
    "uint32",
    "uint64",
    "sint32",
    "sint64",
    "fixed32",
    "sfixed64",
    "bool",
    "string",
]
PROTO_TYPES = [*PROTO_KEYS, "float", "double", "bytes", "E", "M0", "M1", "M2", "google.protobuf.Timestamp"]


def proto_file(rng):
    """The messages M0, M1 and M2."""
    syntax = rng.choice(["proto2", "proto3"])
    text = (
        f'syntax = "{syntax}"; import "google/protobuf/timestamp.proto"; enum E {{ A = 0; B = 1; C = -5; }}'
    )
    for index in range(3):
        text += f"\nmessage M{index} {{ oneof choice {{ {rng.choice(PROTO_TYPES)} x = 100; string y = 101; }}"
        for number in range(1, 16):
            forms = ["optional {}", "repeated {}", f"map<{rng.choice(PROTO_KEYS)}, {{}}>"]
            form = rng.choice([*forms, "{}"] if syntax == "proto3" else forms)
            text += f" {form.format(rng.choice(PROTO_TYPES))} field_{number} = {number};"
        text += " }"
    return text


def proto_scalar(rng, field):
    match field.cpp_type:
        case FieldDescriptor.CPPTYPE_ENUM:
            return rng.choice(field.enum_type.values).number
        case FieldDescriptor.CPPTYPE_BOOL:
            return rng.random() < 0.5
        case FieldDescriptor.CPPTYPE_FLOAT | FieldDescriptor.CPPTYPE_DOUBLE:
            return rng.choice([*FLOATS, rng.random()])
        case FieldDescriptor.CPPTYPE_STRING:
            return rng.choice(TEXTS) if field.type == FieldDescriptor.TYPE_STRING else rng.randbytes(2)
        case FieldDescriptor.CPPTYPE_INT32 | FieldDescriptor.CPPTYPE_UINT32:
            return integer(rng, 32, field.cpp_type == FieldDescriptor.CPPTYPE_INT32)
    return integer(rng, 64, field.cpp_type == FieldDescriptor.CPPTYPE_INT64)


def fill_message(rng, message, depth=3):
    message.SetInParent()
    if message.DESCRIPTOR.name in ("Timestamp", "Duration"):
        message.FromNanoseconds(integer(rng, 62))
        return message
    if message.DESCRIPTOR.name == "FloatValue":
        message.value = rng.random()
        return message
    for field in message.DESCRIPTOR.fields:
        if depth and rng.random() < 0.6:
            fill_field(rng, message, field, depth - 1)
    return message


def fill_field(rng, message, field, depth):
    content = getattr(message, field.name)
    if field.message_type and field.message_type.GetOptions().map_entry:
        key, value = field.message_type.fields
        if value.message_type:
            fill_message(rng, content[proto_scalar(rng, key)], depth)
        else:
            content[proto_scalar(rng, key)] = proto_scalar(rng, value)
    elif field.message_type:
        fill_message(rng, content.add() if field.is_repeated else content, depth)
    elif field.is_repeated:
        content.extend(proto_scalar(rng, field) for _ in range(2))
    else:
        setattr(message, field.name, proto_scalar(rng, field))
