"""Records what fastavro and Google's Protobuf library write and read, in tools/codec/tests/data.

target/e2e-venv/bin/python tests/harness/record_codec_samples.py
"""

import base64
import datetime
import json
import math
import random
import tempfile
from decimal import Decimal
from pathlib import Path
from typing import Any

from google.protobuf.message import EncodeError
from random_records import EDGE_FLOATS, RECORDED_AVRO_SEEDS, avro_records
from reference_codecs import Protos, avro_bytes, avro_value, record_of

RECORDED = Path(__file__).resolve().parents[2] / "tools/codec/tests/data"

EVENTS = [record_of("shop.Placed", order="long"), record_of("shop.Cancelled", order="long")]
STRINGS = {"type": "map", "values": "string"}
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}
INNER = record_of("Inner", n="int")
ROW = record_of("Row", id="long")


def order(*states: str) -> dict[str, Any]:
    return record_of("shop.Order", state={"type": "enum", "name": "shop.State", "symbols": states})


# Each sample's schema and value.
AVRO: dict[str, tuple[Any, Any]] = {
    "first of two like records": (EVENTS, ("shop.Placed", {"order": 7})),
    "second of two like records": (EVENTS, ("shop.Cancelled", {"order": 7})),
    "optional string": (["null", "string"], "x"),
    "small long beside int": (["int", "long"], ("long", 5)),
    "large long beside int": (["int", "long"], 2**40),
    "int of one day beside long": (["int", "long"], 86_400_000),
    "map with the key string": (["null", "string", STRINGS], {"string": "x"}),
    "map with the key map": (["null", {"type": "map", "values": STRINGS}], {"map": {}}),
    "string beside map": (["null", "string", STRINGS], "x"),
    "optional decimal 40.58": (["null", MONEY], Decimal("40.58")),
    "optional decimal 12.50": (["null", MONEY], Decimal("12.50")),
    "decimal beside string": (["string", MONEY], Decimal("2.00")),
    "old order": (order("OPEN", "SENT"), {"state": "SENT"}),
    "new order": (order("OPEN", "PAID", "SENT"), {"state": "PAID"}),
    "unusual namespace": (record_of("R", n="int") | {"namespace": "shop-db.public.1_0"}, {"n": 7}),
    "unusual field names": (
        record_of("R", **{"größe": "int", "数量": "int", "order-id": "int"}),
        {"größe": 7, "数量": 8, "order-id": 9},
    ),
    "error type": (record_of("R", n="int") | {"type": "error"}, {"n": 7}),
    "pair": (record_of("R", a=INNER, b="Inner"), {"a": {"n": 1}, "b": {"n": 2}}),
    "row": (ROW, {"id": 7}),
    "row that is also a long": (ROW, {"id": 292673}),
}

PROTO3 = 'syntax = "proto3";'
ANY = 'import "google/protobuf/any.proto";'
PROTO_FILES = {
    "bus/e.proto": f"{PROTO3} {ANY} package bus; "
    "message Envelope { string id = 1; google.protobuf.Any payload = 2; }",
    "users/e.proto": f"{PROTO3} package users; message Login {{ string user = 1; }}",
    "common.proto": f"{PROTO3} message Price {{ int32 cents = 1; }}",
    "shop/row.proto": f'{PROTO3} import "common.proto"; message Row {{ Price price = 1; }}',
    "floats.proto": f"{PROTO3} message Floats {{ float f = 1; double d = 2; }}",
    "required.proto": f'syntax = "proto2"; {ANY} enum E {{ A = 1; }} message Strict {{ '
    "required int32 id = 1; repeated Strict rows = 2; "
    "optional E e = 3; optional google.protobuf.Any any = 4; }",
}
PAYLOADS = {
    "any of another file": {"@type": "type.googleapis.com/users.Login", "user": "ann"},
    "any of a built-in type": {"@type": "type.googleapis.com/google.protobuf.Duration", "value": "3s"},
    "empty any": {},
}


def as_json(value: Any) -> Any:
    """Spells a value of fastavro as the codec does, except for the digits of floats and timestamps."""
    match value:
        case dict():
            return {name: as_json(it) for name, it in value.items()}
        case list():
            return [as_json(it) for it in value]
        case float() if not math.isfinite(value):
            return json.dumps(value)
        case bytes():
            return value.decode("latin-1")
        case datetime.date():
            return value.isoformat()
        case None | int() | float():
            return value
    return str(value)


def sample(data: bytes, value: Any, schema: Any = None) -> dict[str, Any]:
    fields = {"bytes": base64.b64encode(data).decode(), "value": value}
    return fields | {"schema": schema} if schema else fields


def avro_samples() -> dict[str, Any]:
    samples = {}
    for name, (schema, value) in AVRO.items():
        data = avro_bytes(schema, value)
        samples[name] = sample(data, as_json(avro_value(schema, data)), schema)
    return samples


def protobuf_samples(root: Path) -> dict[str, Any]:
    for name, text in PROTO_FILES.items():
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(text)
    protos = Protos(root, *PROTO_FILES, "google/protobuf/duration.proto")

    def written(message: str, value: Any, file: str) -> dict[str, Any]:
        return sample(protos.bytes(message, value), value, PROTO_FILES[file])

    samples = {
        name: written("bus.Envelope", {"id": "e1", "payload": it}, "bus/e.proto")
        for name, it in PAYLOADS.items()
    }
    samples["login"] = written("users.Login", {"user": "ann"}, "users/e.proto")
    samples["row with a price"] = written("Row", {"price": {"cents": 250}}, "shop/row.proto")
    samples["required zero"] = written("Strict", {"id": 0}, "required.proto")
    for number in EDGE_FLOATS:
        data = protos.type("Floats")(f=number, d=number).SerializeToString()
        samples[f"floats {number}"] = sample(data, None, PROTO_FILES["floats.proto"])

    try:
        protos.bytes("Strict", {})
    except EncodeError as error:
        assert "missing required fields: id" in str(error)
        return samples
    raise SystemExit(
        "Google's library writes a message without its required field; the tests assume otherwise"
    )


def compact(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def main() -> None:
    RECORDED.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as directory:
        samples = avro_samples() | protobuf_samples(Path(directory))
    lines = ",\n".join(f"{compact(name)}: {compact(it)}" for name, it in samples.items())
    (RECORDED / "samples.json").write_text(f"{{\n{lines}\n}}\n")

    for seed in RECORDED_AVRO_SEEDS:
        schema, records = avro_records(random.Random(seed))
        rows = [schema, *(sample(it, as_json(avro_value(schema, it))) for it in records)]
        (RECORDED / f"generated-avro-{seed}.jsonl").write_text("".join(f"{compact(it)}\n" for it in rows))


if __name__ == "__main__":
    main()
