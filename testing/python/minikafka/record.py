"""Records, and their form in the JSON lines of `minikafka produce` and `consume`."""

import base64
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from numbers import Number
from typing import Any
from uuid import UUID


@dataclass(frozen=True)
class Record:
    """A record with its key and value as text. `key_bytes` and `value_bytes` have the exact bytes."""

    partition: int
    offset: int
    key: str | None
    value: str | None
    headers: tuple[tuple[str, bytes | None], ...] = field(default=(), compare=False)

    @property
    def key_bytes(self) -> bytes | None:
        return _to_bytes(self.key)

    @property
    def value_bytes(self) -> bytes | None:
        return _to_bytes(self.value)


def _to_bytes(data: object) -> bytes | None:
    if data is None:
        return None
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    if isinstance(data, (str, Number, UUID)):
        return f"{data}".encode(errors="surrogateescape")
    raise TypeError(f"expected str, bytes or None, not {type(data).__name__}; serialize it first")


def _text(fields: Mapping[str, Any], name: str) -> str | None:
    if name in fields:
        return None if fields[name] is None else str(fields[name])
    return base64.b64decode(fields[f"{name}_base64"]).decode(errors="surrogateescape")


def _field(name: str, data: object) -> dict[str, object]:
    raw = _to_bytes(data)
    return {name: None} if raw is None else {f"{name}_base64": base64.b64encode(raw).decode()}


def to_line(key: object, value: object, headers: Iterable[tuple[str, object]]) -> str:
    entries = [_field("key", name) | _field("value", data) for name, data in headers]
    return json.dumps({**_field("key", key), **_field("value", value), "headers": entries}) + "\n"


def from_line(line: str) -> Record:
    fields = json.loads(line)
    headers = tuple((_text(it, "key") or "", _to_bytes(_text(it, "value"))) for it in fields["headers"])
    return Record(
        fields["partition"], fields["offset"], _text(fields, "key"), _text(fields, "value"), headers
    )
