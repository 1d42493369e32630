"""Checks the advice of `bench fetchers --load` on a real cluster behind the same delay.

    MINIKAFKA_BIN=target/release/minikafka target/e2e-venv/bin/python tests/performance/fetcher_load.py

For each load, it asks for advice, and writes that load with acks=1 to three brokers. The ISRs must stay
complete with the advised threads, and shrink with one thread if more were advised. Broker 3 is then
down for five minutes, and must catch up within 30 % of the predicted time. It needs 30 GB.
"""

import argparse
import dataclasses
import pathlib
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path += [
    str(TESTS / it) for it in ("harness", "e2e", "oracle/probe", "oracle/sequences", "compatibility")
]
from cluster import BINARY, Cluster, eventually
from runner import minikafka

RESPONSE_BYTES = "replica.fetch.response.max.bytes"
RECORD_BYTES = 1000
OUTAGE_SECONDS = 300
# Four times replica.lag.time.max.ms.
STEADY_SECONDS = 120
TOLERANCE = 0.3


@dataclasses.dataclass(frozen=True)
class Load:
    mb_per_s: float
    partitions: int
    rtt_ms: int
    response_bytes: int


LOADS = {"light": Load(6, 96, 200, 10 << 20), "heavy": Load(6, 96, 240, 256 << 10)}


def advise(load: Load) -> dict[str, Any]:
    flags = f"--load {load.mb_per_s}MB --brokers 3 --partitions {load.partitions} --rtt {load.rtt_ms}"
    config = f"--node-config {RESPONSE_BYTES}={load.response_bytes}"
    answer = minikafka(f"bench fetchers {flags} {config} --json", timeout=None).json()
    return next(row for row in answer["rows"] if row["threads"] == answer["threads"])


def is_in_sync(c: Cluster) -> bool:
    return all(len(it["IsrNodes"]) == 3 for it in c.metadata("t", at=1)["Topics"][0]["Partitions"])


def stays_in_sync(c: Cluster) -> bool:
    deadline = time.monotonic() + STEADY_SECONDS
    while is_in_sync(c):
        if time.monotonic() > deadline:
            return True
        time.sleep(1)
    return False


def check(name: str, load: Load, advice: dict[str, Any]) -> bool:
    threads = advice["threads"]
    config = {RESPONSE_BYTES: load.response_bytes, "num.replica.fetchers": threads}
    # The advice is for a broker that leads nothing until it has caught up.
    with Cluster("--lab", "--controllers=1", config=config | {"auto.leader.rebalance.enable": "false"}) as c:

        def lab(line: str) -> None:
            minikafka(f"lab {line} --data-dir", c.data)

        def delay(broker: int, peer: int) -> None:
            lab(f"slow-link {broker} --from {peer} --delay {load.rtt_ms // 2}ms --for 1h")

        # Each broker's leaderships go to both others in equal parts.
        orders = [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2], [2, 1, 3], [3, 2, 1]]
        c.create("t", [orders[it % 6] for it in range(load.partitions)])
        # These faults are on brokers 1 and 2, so they outlive the restart of broker 3.
        for broker, peer in [(1, 2), (1, 3), (2, 3)]:
            delay(broker, peer)

        rate = round(load.mb_per_s * 1e6 / RECORD_BYTES)
        flags = f"--duration 1h --throughput {rate} --record-size {RECORD_BYTES} -X acks=1 linger.ms=200"
        command = [BINARY, "bench", "produce", "t", "-b", c.bootstrap, *flags.split()]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as producer:
            try:
                is_steady = stays_in_sync(c)
                lab("stop 3")
                time.sleep(OUTAGE_SECONDS)
                lab("start 3")
                started = time.monotonic()
                eventually("broker 3 has caught up", lambda: is_in_sync(c), 3 * advice["catch_up_s"] + 60)
                took = time.monotonic() - started

                minikafka("leader elect t", bootstrap=c.bootstrap)
                minikafka("configs set --all-brokers num.replica.fetchers=1", bootstrap=c.bootstrap)
                one_is_enough = stays_in_sync(c)
                assert producer.poll() is None, "the producer has failed"
            finally:
                producer.kill()

    ratio = advice["catch_up_s"] / took
    print(
        f"{name}: {threads} advised, in sync: {is_steady}; with one thread: {one_is_enough}; "
        f"catch-up predicted {advice['catch_up_s']:.0f} s, took {took:.0f} s, ratio {ratio:.2f}"
    )
    return is_steady and one_is_enough == (threads == 1) and abs(ratio - 1) <= TOLERANCE


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("loads", nargs="*", choices=LOADS, help="default: all")
    names = parser.parse_args().loads or list(LOADS)
    advice = {name: advise(LOADS[name]) for name in names}
    print(advice, flush=True)
    # The clusters mostly wait for their links, so they run side by side.
    with ThreadPoolExecutor() as pool:
        return 0 if all(list(pool.map(lambda name: check(name, LOADS[name], advice[name]), names))) else 1


if __name__ == "__main__":
    sys.exit(main())
