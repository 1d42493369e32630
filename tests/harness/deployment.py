"""A cluster whose nodes are configured and started one by one, as in docs/operating/deploy.md."""

import json
import shutil

from cluster import Cluster, Node, eventually
from runner import FAILURE, minikafka

ROLES = {"node": "broker,controller", "broker": "broker", "controller": "controller"}
CONFIG = {
    "broker.heartbeat.interval.ms": 300,
    "offsets.topic.num.partitions": 2,
    "group.initial.rebalance.delay.ms": 0,
    # A new controller then starts from a snapshot.
    "metadata.log.max.record.bytes.between.snapshots": 1024,
}


def await_log(node, text):
    eventually(f"{node} logs {text!r}", lambda: text in node.log(), 30)


def await_cause(node, cause):
    """Returns what the node says about its cluster."""

    def has_it():
        diagnosis = node.get("/v1/explain?cluster=true")
        assert diagnosis["cause"] == cause, diagnosis
        return diagnosis

    return eventually(f"{node} reports {cause}", has_it, 30)


def unmount(node):
    """Leaves a stopped node an empty directory, and returns the path of its own."""
    disk = node.data.rename(node.data.with_suffix(".unmounted"))
    node.data.mkdir()
    return disk


def mount(node, disk):
    shutil.rmtree(node.data)
    disk.rename(node.data)


class Deployment(Cluster):
    """Starts without nodes. A host is a number below 20, which has its own ports and directory."""

    def __init__(self, config=None, **arguments):
        super().__init__(config=CONFIG | (config or {}), **arguments)

    def up(self):
        self.brokers = {}

    @property
    def bootstrap(self):
        return ",".join(it.kafka for it in self.brokers.values())

    def endpoint(self, host):
        return f"127.0.0.1:{self.base + 100 + host}"

    def static(self, *ids):
        return "controller.quorum.voters=" + ",".join(f"{id}@{self.endpoint(id)}" for id in ids)

    def servers(self, *hosts):
        return "controller.quorum.bootstrap.servers=" + ",".join(map(self.endpoint, hosts))

    def add(self, role, id, quorum, host=None):
        host = host or id
        data = self.data / f"host-{host}"
        data.mkdir(parents=True, exist_ok=True)
        facts = {"role": role, "id": id, "pid": -1, "data": data, "config": data.with_suffix(".properties")}
        facts["http"] = f"127.0.0.1:{self.base + 200 + host}"
        facts["kafka"] = role != "controller" and f"127.0.0.1:{self.base + host}"
        facts["controller"] = role != "broker" and self.endpoint(host)
        node = Node(self, facts)
        self.configure(node, quorum)
        self.nodes.append(node)
        if node.kafka:
            self.brokers[id] = node
        node.start()
        return node

    def configure(self, node, quorum):
        listeners = {"PLAINTEXT": node.kafka, "CONTROLLER": node.facts["controller"]}
        lines = [
            f"process.roles={ROLES[node.role]}",
            f"node.id={node.id}",
            "minikafka.cluster.id=MkU3OEVBNTcwNTJENDM2Qg",
            "listeners=" + ",".join(f"{name}://{at}" for name, at in listeners.items() if at),
            "controller.listener.names=CONTROLLER",
            f"log.dirs={node.data}",
            f"minikafka.http.listen={node.http}",
            quorum,
        ]
        node.config.write_text("\n".join(lines) + "\n")

    def run(self, command, succeeds=True):
        """Returns the output, or the error of a command that has to fail."""
        servers = ",".join(it.kafka for it in self.brokers.values() if it.is_running())
        done = minikafka(command, bootstrap=servers, code=0 if succeeds else FAILURE)
        return done.stdout if succeeds else done.stderr

    def json(self, command):
        return json.loads(self.run(f"{command} -o json").splitlines()[-1])

    def voters(self):
        """Id -> directory id."""
        members = self.json("quorum status")["members"]
        return {it["id"]: it["directory_id"] for it in members if it["role"] != "observer"}
