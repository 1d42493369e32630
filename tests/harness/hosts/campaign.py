"""Injects one seeded fault after another. Unless a fault says otherwise, writes must resume while it lasts."""

#   MINIKAFKA_BIN=target/debug/minikafka tests/three-hosts campaign --seed 7 --faults 200
#
# It needs util-linux, iproute2, iptables, strace, OpenSSL 3 and the Python packages that `tests/run`
# installs. Separate and combined nodes run side by side, with short timers and a test name server. An
# idempotent confluent-kafka producer writes with `acks=all` to three partitions with a minimum ISR of 2.
#
# Faults do not overlap, and after each all replicas must return to the ISR. No write may fail, and at the end
# each acknowledged record must be at its offset and nowhere else. The campaign's client has correct
# addresses. A run prints the longest write for each kind of fault. If it fails, its logs and data stay in
# `target/test-failures`.
#
# - slow-dns: A node restarts while look-ups take up to 2.5 s.
# - failing-dns: A node restarts while look-ups fail.
# - changed-address: A node restarts at a new address.
# - stale-dns, swapped-addresses, wrong-dns: One node moves, or two swap, and DNS lags; a name leads to
#   another node.
# - one-way-drop: One node's packets to another, or to one of its ports, are dropped.
# - unreachable-controller: No broker reaches the active controller.
# - isolated-leader: A leader reaches only its clients.
# - frozen-node: SIGSTOP and SIGCONT.
# - replaced-node: An empty host takes a frozen node's name. The old broker wakes up and must exit. Writes
#   must resume after the exit.
# - hung-file: strace holds the writes to a leader's or follower's segment.

import contextlib
import logging
import random
import signal
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from cluster import FAST_QUORUM
from disk_faults import injected_calls
from name_server import NO_SUCH_NAME, SERVER_FAILURE

from hosts.nodes import CONTROLLER_PORT, KAFKA_PORT, LAYOUTS, LIMIT, PARTITIONS, TOPIC, HostCluster, Node
from hosts.workload import Workload

log = logging.getLogger(__name__)

SESSION = 2
NODE_TIMERS: dict[str, object] = {
    "broker.session.timeout.ms": SESSION * 1000,
    "broker.heartbeat.interval.ms": 300,
    "replica.lag.time.max.ms": 2000,
    "leader.imbalance.check.interval.seconds": 5,
    **FAST_QUORUM,
}
CLIENT_SETTINGS = {
    "socket.timeout.ms": 3000,
    "socket.connection.setup.timeout.ms": 1500,
    "reconnect.backoff.max.ms": 500,
    "retry.backoff.max.ms": 300,
    "broker.address.ttl": 0,
}


@contextlib.contextmanager
def isolated(cluster: HostCluster, node: Node) -> Iterator[None]:
    """Cuts a node off from the other nodes, but not from the clients."""
    others = [it.host for it in cluster.nodes.values() if it is not node]
    with contextlib.ExitStack() as cuts:
        cuts.enter_context(cluster.network.dropping(others, node.host))
        for host in others:
            cuts.enter_context(cluster.network.dropping([node.host], host))
        yield


def swap_addresses(cluster: HostCluster, first: Node, second: Node) -> None:
    first.stop()
    # The second of three combined nodes has no quorum to hand its partitions to.
    second.stop(signal.SIGKILL if "controller" in second.roles else signal.SIGTERM)
    cluster.network.move({first.host: second.host.address, second.host: first.host.address})
    first.start()
    second.start()


@dataclass
class Faults:
    """Each public method is a kind of fault."""

    cluster: HostCluster
    workload: Workload
    rng: random.Random

    def _pick(self, nodes: list[Node] | None = None) -> Node:
        node = self.rng.choice(nodes or list(self.cluster.nodes.values()))
        log.info("picked %s at %s", node, node.host.address)
        return node

    def _pick_peer(self, node: Node) -> Node:
        return self._pick([it for it in self.cluster.nodes.values() if it.roles == node.roles and it != node])

    def _hold(self) -> None:
        time.sleep(self.rng.uniform(0.5, 1.5) * SESSION)

    def _outlast(self) -> None:
        self._hold()
        self.workload.await_writes()

    def _restart(self, node: Node, moves: bool = False) -> None:
        node.stop(self.rng.choice([signal.SIGTERM, signal.SIGKILL]))
        if moves:
            self.cluster.network.move({node.host: self.rng.choice(self.cluster.network.free_addresses())})
        node.start()

    def slow_dns(self) -> None:
        with self.cluster.network.faulty_dns(delay=self.rng.choice([0.7, 1.2, 2.5])):
            self._restart(self._pick())
            self.cluster.await_healthy()
            self.workload.await_writes()

    def failing_dns(self) -> None:
        """Writes may wait for DNS, because the last answers may be those of an earlier fault."""
        with self.cluster.network.faulty_dns(error=self.rng.choice([SERVER_FAILURE, NO_SUCH_NAME])):
            self._restart(self._pick())
            self._hold()

    def stale_dns(self) -> None:
        """The node may lead again where its followers cannot find it, so writes may wait for DNS."""
        with self.cluster.network.faulty_dns(stale=True):
            self._restart(self._pick(), moves=True)
            self._hold()

    def wrong_dns(self) -> None:
        """Writes may wait for DNS, because a follower may never have connected to the node."""
        node = self._pick()
        with self.cluster.network.faulty_dns():
            self.cluster.network.dns.addresses[node.name] = self._pick_peer(node).host.address
            self._restart(node)
            self._hold()

    def changed_address(self) -> None:
        self._restart(self._pick(), moves=True)

    def swapped_addresses(self) -> None:
        """Writes may wait for DNS."""
        node = self._pick()
        with self.cluster.network.faulty_dns(stale=True):
            swap_addresses(self.cluster, node, self._pick_peer(node))
            self._hold()

    def one_way_drop(self) -> None:
        to = self._pick()
        source = self._pick([it for it in self.cluster.nodes.values() if it is not to])
        ports = {"broker": KAFKA_PORT, "controller": CONTROLLER_PORT}
        port = self.rng.choice([None, *(ports[role] for role in to.roles.split(","))])
        log.info("dropping to port %s", port)
        with self.cluster.network.dropping([source.host], to.host, port):
            self._outlast()

    def unreachable_controller(self) -> None:
        """Between combined nodes, this also drops the Raft messages to it."""
        active = self._pick([self.cluster.active()])
        with self.cluster.network.dropping(
            [it.host for it in self.cluster.brokers], active.host, CONTROLLER_PORT
        ):
            time.sleep(SESSION)
            self._outlast()

    def isolated_leader(self) -> None:
        # A client whose last metadata lists only this broker stays with it, on Kafka too.
        self.workload.producer.list_topics(TOPIC, LIMIT)
        with isolated(self.cluster, self._pick([self.cluster.leader(it) for it in PARTITIONS])):
            self._outlast()

    def frozen_node(self) -> None:
        node = self._pick()
        node.signal(signal.SIGSTOP)
        self._outlast()
        node.signal(signal.SIGCONT)

    def replaced_node(self) -> None:
        """An empty host takes the name of a frozen one. A broker then wakes up, and must exit."""
        old = self._pick()
        old.signal(signal.SIGSTOP)
        new = self.cluster.nodes[old.id] = Node(self.cluster, old.id, old.roles, old.name)
        new.start()
        new.await_ready()
        old.stop(signal.SIGCONT if "broker" in old.roles else signal.SIGKILL)

    def hung_file(self) -> None:
        partition = self.rng.choice(PARTITIONS)
        node = self._pick([self.cluster.leader(partition), *self.cluster.brokers])
        segment = max((node.data / f"{TOPIC}-{partition}").glob("*.log"))
        trace = self.cluster.directory / "hung-calls"
        assert node.process
        with injected_calls(node.process.pid, segment, "/write", "delay_enter=600s", trace):
            self._outlast()
        assert "write" in trace.read_text(), f"no write to {segment} has hung"


KINDS = [name.replace("_", "-") for name in vars(Faults) if not name.startswith("_")]


def run(directory: Path, layout: str, seed: int, count: int, kinds: list[str]) -> str:
    """Returns the summary. Each round has every kind of fault once."""
    rng = random.Random(f"{seed} {layout}")
    schedule = [kind for _ in range(0, count, len(kinds)) for kind in rng.sample(kinds, len(kinds))][:count]
    stalls: dict[str, list[float]] = {}
    cluster = HostCluster(directory, LAYOUTS[layout], NODE_TIMERS)
    try:
        cluster.start()
        workload = Workload(cluster.bootstrap, CLIENT_SETTINGS)
        for number, kind in enumerate(schedule, 1):
            log.info("fault %d: %s", number, kind)
            begun = time.monotonic()
            faults = Faults(cluster, workload, random.Random(f"{seed} {layout} {number}"))
            getattr(faults, kind.replace("-", "_"))()
            cluster.await_healthy()
            stalls.setdefault(kind, []).append(stall := workload.longest_write())
            took = time.monotonic() - begun
            print(
                f"{layout} {number}/{count} {kind}: longest write {stall:.2f} s, healthy after {took:.1f} s"
            )
        records = workload.verify()
    finally:
        cluster.save_state()
    lines = [f"{count} faults, {records} acknowledged records, none lost or repeated"]
    lines += [
        f"  {kind:24}{len(it):3} faults, longest write {max(it):5.2f} s"
        for kind, it in sorted(stalls.items())
    ]
    return "\n".join(lines)
