#!/usr/bin/env python3
"""Makes a node of a `minikafka` binary panic, and fails unless it logs a backtrace with function names."""

import argparse
import contextlib
import http.client
import json
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

TIMEOUT_SECONDS = 60
# The runtime is far below the handler that panics, so its frames take unwind tables as well as symbols.
EXPECTED_FRAMES = ["minikafka_node::", "tokio::runtime::"]


def inject_panic(address: str) -> None:
    connection = http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)
    with contextlib.closing(connection):
        connection.request("POST", "/v1/faults/panic", "{}", {"Content-Type": "application/json"})
        # The node exits before it responds.
        with contextlib.suppress(ConnectionError):
            sys.exit(f"the node responded with HTTP {connection.getresponse().status} instead of panicking")


def log_of_a_panic(binary: Path, data_dir: str) -> str:
    command = [str(binary), "up", "--json", "--until-eof", "--brokers=1", "--controllers=1", "--base-port=0"]
    command += [f"--data-dir={data_dir}", "-Xminikafka.lab.faults.enable=true"]
    # Leaving the block closes the input, which stops the cluster.
    with subprocess.Popen(
        command, env={"RUST_BACKTRACE": "1"}, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as cluster:
        assert cluster.stdout
        ready = next((it for it in map(json.loads, cluster.stdout) if it["event"] == "ready"), None)
        if not ready:
            sys.exit("the cluster did not start")
        broker = next(it for it in ready["processes"] if it["role"] == "broker")
        inject_panic(broker["http"])
        log = Path(broker["data"], "server.log")
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while "FATAL" not in log.read_text() and time.monotonic() < deadline:
            time.sleep(0.1)
        return log.read_text()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    with tempfile.TemporaryDirectory() as data_dir:
        log = log_of_a_panic(parser.parse_args().binary.absolute(), data_dir)
    frames = re.findall(r"(?m)^ +\d+: (.*)", log)
    for expected in EXPECTED_FRAMES:
        if not any(expected in frame for frame in frames):
            sys.exit(f"{log}\nthe panic printed no frame of {expected}; is the binary stripped?")
    print(f"a panic printed a backtrace of {len(frames)} frames with function names")


if __name__ == "__main__":
    main()
