"""Changes the addresses, names and firewalls of the network that `tests/three-hosts exec` has created."""

import contextlib
import os
import socket
import subprocess
import threading
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from name_server import NameServer

# The address of this process in that network, or nothing outside it.
WORKSTATION = os.environ.get("MINIKAFKA_TEST_WORKSTATION", "")
ADDRESSES = [f"192.0.2.{number}" for number in range(1, 21)]
SILENT_SERVER = "192.0.2.101"
LOCALHOST = "127.0.0.1 localhost\n"


def run(*command: object) -> None:
    result = subprocess.run(list(map(str, command)), capture_output=True, text=True, check=False)
    assert result.returncode == 0, f"{command}: {result.stderr}"


@dataclass(eq=False)
class Host:
    namespace: str
    address: str

    def command(self, *words: object) -> list[str]:
        """Runs a program on this host, where only DNS knows the other hosts."""
        script = 'mount --bind /run/localhost /etc/hosts && exec "$@"'
        return ["ip", "netns", "exec", self.namespace, "sh", "-c", script, "sh", *map(str, words)]


class Network:
    """Nodes resolve names through `dns`. The workstation has the true addresses in /etc/hosts, because a Kafka
    client cannot tell that it has reached the wrong broker."""

    def __init__(self, directory: Path) -> None:
        assert WORKSTATION and os.getpid() == 1, "only `tests/three-hosts exec` may start this"
        self.hosts = [Host(*it) for it in zip(sorted(os.listdir("/run/netns")), ADDRESSES, strict=False)]
        self.names: dict[str, Host] = {}
        self.is_stale = False
        self.dns = NameServer(WORKSTATION, directory)
        threading.Thread(target=self.dns.serve_forever, daemon=True).start()
        Path("/run/localhost").write_text(LOCALHOST)
        run("mount", "--bind", self.dns.config, "/etc/resolv.conf")
        run("ip", "address", "add", f"{SILENT_SERVER}/24", "dev", "switch")

    def spare_host(self) -> Host:
        return next(host for host in self.hosts if host not in self.names.values())

    def free_addresses(self) -> list[str]:
        return [address for address in ADDRESSES if all(host.address != address for host in self.hosts)]

    def publish(self) -> None:
        addresses = {name: host.address for name, host in self.names.items()}
        # One write of a fixed length, so that no look-up sees an empty file.
        with open("/run/hosts", "r+") as file:
            file.write((LOCALHOST + "".join(f"{at} {name}\n" for name, at in addresses.items())).ljust(1024))
        if not self.is_stale:
            self.dns.addresses = addresses

    def move(self, addresses: dict[Host, str]) -> None:
        for host in addresses:
            run("ip", "-n", host.namespace, "address", "flush", "dev", "eth0")
        for host, address in addresses.items():
            host.address = address
        self.publish()
        for host in addresses:
            run("ip", "-n", host.namespace, "address", "add", f"{host.address}/24", "dev", "eth0")
        run("ip", "-all", "netns", "exec", "ip", "neighbour", "flush", "dev", "eth0")
        run("ip", "neighbour", "flush", "dev", "switch")

    @contextlib.contextmanager
    def faulty_dns(self, delay: float = 0, error: int = 0, stale: bool = False) -> Iterator[None]:
        """At its end, the block also undoes changes to `dns.addresses`."""
        self.dns.delay, self.dns.error, self.is_stale = delay, error, stale
        yield
        self.dns.delay, self.dns.error, self.is_stale = 0, 0, False
        self.publish()

    @contextlib.contextmanager
    def silent_first_server(self) -> Iterator[None]:
        """Every look-up succeeds after the resolver's timeout of 5 s, on the workstation too."""
        before = self.dns.config.read_text()
        with socket.socket(type=socket.SOCK_DGRAM) as silent:
            silent.bind((SILENT_SERVER, 53))
            self.dns.config.write_text(f"nameserver {SILENT_SERVER}\nnameserver {WORKSTATION}\n")
            Path("/run/hosts").write_text(LOCALHOST)
            yield
            self.dns.config.write_text(before)
        self.publish()

    @contextlib.contextmanager
    def dropping(self, sources: Iterable[Host], to: Host, port: int | None = None) -> Iterator[None]:
        """Drops the packets in one direction. With a port, `to` can still connect to the sources."""
        rule = ["INPUT", "-s", ",".join(host.address for host in sources), "-j", "DROP"]
        rule += ["-p", "tcp", "--dport", str(port)] if port else []
        run(*to.command("iptables", "-A", *rule))
        yield
        run(*to.command("iptables", "-D", *rule))
