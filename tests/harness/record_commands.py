"""Runs `minikafka produce` and `minikafka consume`, and reads the records that they print."""

import base64
import json
import struct
import subprocess
from typing import Any

from cluster import BINARY, Cluster

SMALL = ["--brokers", "1", "--controllers", "1"]


def run(c: Cluster, *words: str, stdin: str = "", code: int = 0) -> subprocess.CompletedProcess[str]:
    command = [BINARY, *words, "-b", c.bootstrap]
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == code, done.stderr
    return done


def consume(c: Cluster, topic: str, *flags: str) -> subprocess.CompletedProcess[str]:
    return run(c, "consume", topic, "--from=beginning", "--to=end", *flags)


def objects(c: Cluster, topic: str, *flags: str) -> list[dict[str, Any]]:
    return [json.loads(it) for it in consume(c, topic, "-ojson", *flags).stdout.split("\n")[:-1]]


def stored(record: dict[str, Any]) -> bytes:
    return record["value"].encode() if "value" in record else base64.b64decode(record["value_base64"])


def framed(schema_id: int, payload: bytes) -> bytes:
    return struct.pack(">bi", 0, schema_id) + payload
