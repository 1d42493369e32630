"""Runs `minikafka produce` and `minikafka consume`, and reads the records that they print."""

import base64
import json
import struct
from pathlib import Path
from typing import Any

from cluster import Cluster
from runner import Result, minikafka
from web_console import write

SMALL = ["--brokers", "1", "--controllers", "1"]


def run(c: Cluster, *words: str, stdin: str = "", code: int = 0) -> Result:
    return minikafka("", *words, bootstrap=c.bootstrap, stdin=stdin, code=code)


def consume(c: Cluster, topic: str, *flags: str) -> Result:
    return run(c, "consume", topic, "--from=beginning", "--to=end", *flags)


def objects(c: Cluster, topic: str, *flags: str) -> list[dict[str, Any]]:
    return [json.loads(it) for it in consume(c, topic, "-ojson", *flags).stdout.split("\n")[:-1]]


def stored(record: dict[str, Any]) -> bytes:
    return record["value"].encode() if "value" in record else base64.b64decode(record["value_base64"])


def framed(schema_id: int, payload: bytes) -> bytes:
    return struct.pack(">bi", 0, schema_id) + payload


def fill(c: Cluster, topic: str, *values: bytes) -> None:
    write(c, c.create(topic, [[1]]), [{"value": it} for it in values])


def save(path: Path, schema: Any) -> Path:
    """Writes a text as it is, and anything else as JSON."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(schema if isinstance(schema, str) else json.dumps(schema))
    return path


def written_again(c: Cluster, topic: str, *flags: str) -> list[bytes]:
    """Produces what `consume` prints, and returns the values that this has stored."""
    text = consume(c, topic, *flags).stdout
    run(c, "produce", topic, *flags, stdin=text)
    return [stored(it) for it in objects(c, topic)[text.count("\n") :]]
