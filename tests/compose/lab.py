"""A cluster brought up through the words `docker compose`, whatever stands behind them: compose v2 or docker-compose 1.29."""
import os, pathlib, re, subprocess, time

import node_logs
from cluster import BINARY, eventually

ROOT = pathlib.Path(__file__).resolve().parents[2]

FILES = {"separate": "docker-compose.yml", "combined": "compose.combined.yml"}
BROKERS = {1: "kafka1", 2: "kafka2", 3: "kafka3"}
CONTROLLERS = {101: "controller1", 102: "controller2", 103: "controller3"}
PORTS = [os.environ[f"KAFKA{n}_PORT"] for n in BROKERS]
# As the seed scripts have it: a name that may mean ::1 first.
OUTSIDE = ",".join(f"localhost:{port}" for port in PORTS)
INSIDE = "kafka1:19092,kafka2:19092,kafka3:19092"


class Compose:
    """`with Compose("separate") as c`: everything up and healthy; taken down with its data at the end."""

    def __init__(self, layout, **environment):
        self.layout = layout
        # COMPOSE_FILE, so that a script which says only `docker compose stop kafka1` means this cluster.
        self.environment = {**os.environ, "COMPOSE_FILE": FILES[layout], **environment}
        self.nodes = list(BROKERS.values()) + (list(CONTROLLERS.values()) if layout == "separate" else [])

    def __enter__(self):
        self("down", "-v")
        node_logs.containers.add(self)
        begun = time.monotonic()
        try:
            self("up", "-d")
            self.healthy()
        except AssertionError:
            self.__exit__()
            raise
        self.healthy_after = time.monotonic() - begun
        return self

    def diagnostics(self):
        """File name -> text. A node's events are in its log."""
        files = {"ps.log": self("ps", "-a", check=False)}
        for node in [*self.nodes, "lab"]:
            command = ["docker", "logs", self.environment["MINIKAFKA_PREFIX"] + node]
            files[f"{node}.log"] = self.run(*command)[1]
        return files

    def __exit__(self, *_):
        node_logs.containers.discard(self)
        node_logs.ended.append(self.diagnostics())
        node_logs.report_panics(node_logs.ended[-1])
        # Nothing is left to hand over.
        self("kill", check=False)
        self("down", "-v")

    def __call__(self, *words, within=180, check=True):
        """Runs `docker compose WORDS` and returns what it printed."""
        ran = subprocess.run(["docker", "compose", *words], cwd=ROOT, env=self.environment, stdin=subprocess.DEVNULL,
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=within)
        assert ran.returncode == 0 or not check, f"docker compose {' '.join(words)}: exit code {ran.returncode}\n{ran.stdout}"
        return ran.stdout

    def inside(self, node, *command, **how):
        """Runs a command inside a node."""
        return self("exec", "-T", node, *command, **how)

    def partitions(self, topic):
        """[(leader or "none", ISR in order)] as the broker has them that no test takes away.

        Asked from outside: where a test waits for something, a program started inside a container each time costs more than the cluster."""
        said = subprocess.run([BINARY, "topic", "describe", topic, "-b", OUTSIDE.split(",")[0]], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60).stdout
        rows = re.findall(r"Leader: (\w+)\s+Replicas: [\d,]+\s+Isr: ?([\d,]*)", said)
        if not rows:
            raise ValueError(said)
        return [(leader if leader == "none" else int(leader), sorted(int(n) for n in isr.split(",") if n)) for leader, isr in rows]

    def whole(self, topic, within=120):
        """Waits until all three brokers are in sync in every partition."""
        eventually(f"{topic} has all its replicas in sync", lambda: all(isr == [1, 2, 3] for _, isr in self.partitions(topic)), within, every=0.3)

    def states(self):
        """The line of `ps` for each node, which begins with the container's name."""
        # docker-compose 1.29 wraps its own table at the width of the terminal.
        lines, prefix = self.run("docker", "ps", "--format", "{{.Names}} {{.Status}}")[1].splitlines(), self.environment["MINIKAFKA_PREFIX"]
        return {node: next((line for line in lines if line.split()[:1] == [prefix + node]), "") for node in self.nodes}

    def healthy(self, nodes=None, within=180):
        """Waits until `ps` calls the nodes (all) healthy."""
        def condition():
            states = self.states()
            missing = {node: states[node] for node in nodes or self.nodes if "(healthy)" not in states[node]}
            if missing:
                raise ValueError(missing)
            return True
        eventually("every node is healthy", condition, within, every=1)

    def run(self, *command, within=300):
        """Runs a program beside the cluster, in the folder of the compose file; returns exit code and output."""
        ran = subprocess.run(command, cwd=ROOT, env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                             text=True, timeout=within)
        return ran.returncode, ran.stdout
