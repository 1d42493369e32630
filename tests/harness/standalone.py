"""Nodes started one by one from their own configuration, for layouts that `minikafka up` does not offer."""

import subprocess

from cluster import BINARY, Cluster, Node

ROLES = {"broker": "broker", "controller": "controller"}


class StandaloneNode(Node):
    def address(self):
        host, port = super().address()
        return host.strip("[]"), port


class Standalone(Cluster):
    """Node 1 is the only controller. Nodes listen on `bind`, and are reached at `host`."""

    def __init__(self, data, host="127.0.0.1", bind=None):
        super().__init__(timers={}, data=data)
        self.host, self.bind = host, host if bind is None else bind
        self.nodes, self.brokers = [], {}

    def up(self):
        """Starts nothing: `add` does."""

    def add(self, command, config=None, ulimit=None):
        """Starts the next node with `minikafka COMMAND` and waits until it is ready."""
        index = len(self.nodes)
        kafka, controller, http = self.base + 2 * index, self.base + 100, self.base + 200 + index
        roles = ROLES.get(command, "broker,controller")
        listeners = {
            "broker": f"PLAINTEXT://{self.bind}:{kafka}",
            "controller": f"CONTROLLER://{self.bind}:{controller}",
        }
        data = self.data / f"node-{index + 1}"
        data.mkdir()
        config = {
            "process.roles": roles,
            "node.id": index + 1,
            "log.dirs": data,
            "listeners": ",".join(listeners[role] for role in roles.split(",")),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{self.host}:{controller}",
            "broker.heartbeat.interval.ms": 200,
            "minikafka.cluster.id": "standalone",
            "minikafka.http.listen": f"{self.bind}:{http}",
            "minikafka.lab.faults.enable": "true",
            **(config or {}),
        }
        file = data.with_suffix(".properties")
        file.write_text("".join(f"{key}={value}\n" for key, value in config.items() if value is not None))
        shell = ["sh", "-c", f'ulimit {ulimit} && exec "$@"', "sh"] if ulimit else []
        with open(data / "server.log", "wb") as log:
            child = subprocess.Popen([*shell, BINARY, command, "--config", file], stdout=log, stderr=log)
        node = StandaloneNode(
            self, {"role": command, "id": index + 1, "pid": child.pid, "data": data, "config": file}
        )
        node.adopt(child)
        node.http, node.kafka = f"{self.host}:{http}", f"{self.host}:{kafka}"
        self.nodes.append(node)
        if "broker" in roles:
            self.brokers[node.id] = node
        node.ready()
        return node
