"""Clients outside Kubernetes, by docs/operating/kubernetes.md."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import images
import pytest
from cluster import BINARY
from helm_release import DOMAIN, FIRST_TAG, ONE_NODE, blocks, follow, install, minikafka
from local_kubernetes import ADDRESS, attempt, get, shell
from waiting import eventually

pytestmark = pytest.mark.usefixtures("clone")

ROUND_TRIP = Path(__file__).with_name("round_trip.py")
BALANCERS = {"kafka-0": "10.90.1.10", "kafka-1": "10.90.1.11"}
TWO_NODES = f"{ONE_NODE},brokers.count=2"


@pytest.fixture
def outside(clone):
    """Yields a command prefix for a host that reaches the node and the load balancers, but no pod."""
    Path("hosts").write_text("".join(f"{ip} {pod}.example.com\n" for pod, ip in BALANCERS.items()))
    shell(f"""
        ip netns add outside
        ip link add outside type veth peer name eth0 netns outside
        ip address add 10.90.0.1/24 dev outside
        ip link set outside up
        echo 1 >/proc/sys/net/ipv4/ip_forward
        ip -n outside address add 10.90.0.2/24 dev eth0
        ip -n outside link set eth0 up
        ip -n outside route add {ADDRESS} via 10.90.0.1
        ip -n outside route add 10.90.1.0/24 via 10.90.0.1
    """)
    yield """ip netns exec outside sh -c 'mount --bind hosts /etc/hosts && exec "$@"' sh"""
    shell("ip link delete outside; ip netns delete outside")


def round_trip(prefix, settings):
    """Uses a partition on each broker, and returns the addresses that they advertise."""
    minikafka("wait healthy")
    minikafka("topic create orders --partitions 3")
    return shell(f"{prefix} {sys.executable} {ROUND_TRIP} '{json.dumps(settings)}'").split()


def test_node_ports(outside):
    install(TWO_NODES)
    assert "anyone who reaches these addresses" in follow("Node ports")
    pod = get("pods")["kafka-0"]["status"]["podIP"]
    assert "unreachable" in attempt(f"{outside} ip route get {pod}").stderr
    addresses = [f"{ADDRESS}:30092", f"{ADDRESS}:30093"]
    assert round_trip(outside, {"bootstrap.servers": addresses[0]}) == addresses


def test_load_balancers_demand_tls_and_sasl(outside):
    certificates, installation = blocks("Install with TLS and SASL")
    shell(certificates.replace("subjectAltName=", "subjectAltName=DNS:*.example.com,"))
    shell(f"IMAGE={images.REPOSITORY} TAG={FIRST_TAG}\n" + installation.replace("layout=separate", TWO_NODES))
    follow("Load balancers")
    # A cloud's controller would do this. kube-proxy then forwards the address.
    for pod, ip in BALANCERS.items():
        status = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": ip}]}}})
        shell(f"kubectl patch service {pod}-external --subresource status -p '{status}'")

    addresses = [f"{pod}.example.com:9094" for pod in BALANCERS]
    login = {
        "bootstrap.servers": addresses[0],
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": "ca.crt",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "admin",
        "sasl.password": Path("password").read_text().strip(),
    }
    assert round_trip(outside, login) == addresses
    anonymous = f"{outside} {BINARY} topic list -b {addresses[0]} --timeout 2s"
    assert "TLS" in attempt(anonymous).stderr
    assert "SASL" in attempt(f"{anonymous} -X security.protocol=SSL -X ssl.ca.location=ca.crt").stderr


def test_port_forwarding():
    install(TWO_NODES)
    [commands] = blocks("Port forwarding")
    log = Path("forwards.log")
    with log.open("w") as output:
        forwards = subprocess.Popen(["bash", "-ec", f"{commands}wait"], stdout=output, start_new_session=True)
    try:
        eventually("both ports are forwarded", lambda: log.read_text().count("from 127.0.0.1") == 2, 120)
        addresses = ["localhost:30092", "localhost:30093"]
        assert round_trip("", {"bootstrap.servers": addresses[0]}) == addresses
    finally:
        os.killpg(forwards.pid, signal.SIGKILL)
        forwards.wait()
    assert "refused" in attempt(f"exec 3<>/dev/tcp/kafka-0.{DOMAIN}/9094").stderr
