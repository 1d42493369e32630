"""A minikafka cluster as real processes: starts it with `minikafka up --json`, kills, stops, pauses and restarts its nodes.

Nothing here sleeps for a fixed time: every wait names the condition it waits for and fails with what was seen last."""
import contextlib, http.client, json, os, pathlib, queue, re, signal, subprocess, sys, tempfile, threading, time, urllib.error, urllib.request

import barrier
import crashes
from ports import free_base, release
from waiting import eventually

ROOT = pathlib.Path(__file__).resolve().parents[2]
BINARY = pathlib.Path(os.environ.get("MINIKAFKA_BIN", ROOT / "target" / "release" / "minikafka")).absolute()
sys.path.insert(0, str(ROOT / "tests" / "oracle" / "probe"))
import probe  # noqa: E402  (raw Kafka requests: probe.Conn)

# The quorum's timers under `up --fast`, which replace a silent active controller within a second.
FAST_QUORUM = {"controller.quorum.fetch.timeout.ms": 500, "controller.quorum.election.timeout.ms": 500, "controller.quorum.request.timeout.ms": 1000}
# Short timers, for a test that waits until a broker is fenced or lags out of an ISR. The default is Kafka's.
LAB = {"broker.session.timeout.ms": 3000, "broker.heartbeat.interval.ms": 300, "replica.lag.time.max.ms": 4000,
       "replica.high.watermark.checkpoint.interval.ms": 1000, **FAST_QUORUM}

# The probe stamps records with a fixed date in the past. The first retention check, 30 s after a start, would delete them.
NO_RETENTION = {"log.initial.task.delay.ms": 86_400_000}
EVENT_PAGE = 1000
# A secured node shows its state and events, which the barrier and a failure report need, only with a token.
HTTP_ACCESS = {"minikafka.http.token": "token-of-the-test-harness"}


def processes_with(file, text):
    """The processes whose `file` in /proc, such as `cmdline`, contains the text."""
    pids = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/{file}", "rb") as content:
            if str(text).encode() in content.read():
                pids.append(int(pid))
    return pids


def children(pid):
    return processes_with("status", f"\nPPid:\t{pid}\n")


class Node:
    """One process of the cluster."""

    def __init__(self, cluster, facts):
        self.cluster, self.facts = cluster, facts
        self.role, self.id, self.pid = facts["role"], facts["id"], facts["pid"]
        self.http = facts.get("http")
        self.kafka = facts.get("kafka")
        self.data = pathlib.Path(facts["data"])
        self.config = facts["config"]
        self.child = None  # set once the test restarted it by itself
        self.has_outside_fault = False  # set by a test that disturbs it in a way that the harness cannot see
        self.frozen_pid = None  # set while freezes.py stalls it, which is no fault of the test's
        crashes.forget(self.pid)

    def signal(self, number):
        self.cluster.allow_fault()
        if not self.alive():
            raise ProcessLookupError(f"{self} has exited")
        self.await_log()
        os.kill(self.pid, number)
        if number in (signal.SIGSTOP, signal.SIGCONT):
            self.frozen_pid = None

    def kill(self):
        """kill -9, and wait until it is gone."""
        self.signal(signal.SIGKILL)
        self._await_exit(15)

    def stop(self, within=30):
        """SIGTERM: a controlled shutdown; returns the seconds it took."""
        begun = time.monotonic()
        self.signal(signal.SIGTERM)
        self._await_exit(within)
        return time.monotonic() - begun

    def pause(self):
        self.signal(signal.SIGSTOP)
        # Threads stop one by one, after the signal call has returned.
        eventually(f"{self} is paused", lambda: all(") T " in stat for stat in self.threads("stat").values()), 30, every=0.005)

    def threads(self, file="comm"):
        """One file in /proc of each thread, by thread id. Threads come and go, also while they are read."""
        texts = {}
        for task in pathlib.Path(f"/proc/{self.pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                texts[task.name] = (task / file).read_text().strip()
        return texts

    def is_running(self):
        """Whether it is alive and not paused."""
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            return self.alive() and (self.frozen_pid == self.pid or ") T " not in pathlib.Path(f"/proc/{self.pid}/stat").read_text())
        return False

    def faults(self):
        try:
            return self.get("/v1/faults")["faults"]
        except urllib.error.HTTPError as error:
            if error.code != 404:  # fault injection is off
                raise
            return []

    def is_undisturbed(self):
        return self.is_running() and not self.has_outside_fault and not self.faults()

    def go_on(self):
        self.signal(signal.SIGCONT)

    def alive(self):
        if self.child:
            return self.child.poll() is None
        if "--lab" in self.cluster.flags and not self._has_process():
            # The lab may have started it again.
            self.pid = next(iter(processes_with("cmdline", f"--config\0{self.config}\0")), self.pid)
        return self._has_process()

    def _has_process(self):
        try:
            with open(f"/proc/{self.pid}/stat") as stat:
                fields = stat.read().rsplit(")", 1)[1].split()
            # The main thread is a zombie while other threads still hold the ports and the directory lock.
            return fields[0] not in "ZX" or int(fields[17]) > 1
        except (FileNotFoundError, ProcessLookupError):  # gone before, or while it was read
            return False

    def gone(self, within=15, by=None):
        """Waits for an exit that the test expects, `by` another program's signal or of its own. Returns the exit code, if the test started the process."""
        self._await_exit(within)
        crashes.awaited.add(self.pid)
        if by:
            crashes.sent_signals[self.pid].add(by)
        return self.child and self.child.returncode

    def _await_exit(self, within):
        eventually(f"{self} has ended", lambda: not self.alive(), within)

    def start(self, binary=BINARY):
        """Start it again from its own configuration, as a user would by hand."""
        assert not self.alive(), f"{self} still runs"
        log = open(self.data / "restarts.log", "ab")
        self.adopt(subprocess.Popen([binary, self.role, "--config", self.config, *self.cluster.overrides],
                                    stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True))

    def adopt(self, child):
        """Makes a new process this node's, and has the cluster watch for its exit."""
        self.child, self.pid = child, child.pid
        crashes.forget(child.pid)
        self.cluster.started.append((self, child))

    def get(self, path, timeout=10):
        with urllib.request.urlopen(urllib.request.Request(f"http://{self.http}{path}", headers=self.cluster.http_headers), timeout=timeout) as answer:
            return json.loads(answer.read())

    def post(self, path, body, method="POST"):
        if path.startswith("/v1/faults"):
            self.cluster.allow_fault()
        request = urllib.request.Request(f"http://{self.http}{path}", json.dumps(body).encode(), {"content-type": "application/json"}, method=method)
        with urllib.request.urlopen(request, timeout=10) as answer:
            return json.loads(answer.read() or b"null")

    def ready(self, within=30):
        def condition():
            with urllib.request.urlopen(f"http://{self.http}/health/ready", timeout=10) as answer:
                return answer.status == 200
        eventually(f"{self} is ready", condition, within)

    def address(self):
        host, port = self.kafka.rsplit(":", 1)
        return host, int(port)

    def await_log(self):
        """Waits until the thread that writes the log has no more to do."""
        def is_idle():
            return not self.alive() or not any("(log-output) R " in stat for stat in self.threads("stat").values())
        eventually(f"{self} has written its log", is_idle, 30, every=0.005)

    def log(self):
        self.await_log()
        paths = [self.data / name for name in ("server.log.2", "server.log.1", "server.log", "restarts.log")]
        texts = [p.read_text(errors="replace") for p in paths if p.exists()]
        return "\n".join(texts)

    def diagnostics(self, logs_only=False):
        """File name -> text. The events of a node that does not respond are only in its log."""
        name = f"{self.role}-{self.id}"
        files = {f"{name}.log": self.log()}
        if logs_only:
            return files
        try:
            if not self.is_running():
                raise OSError("the node is paused" if self.alive() else "the node has exited")
            events = page = self.get(f"/v1/events?limit={EVENT_PAGE}", timeout=2)["events"]
            while len(page) == EVENT_PAGE:
                page = self.get(f"/v1/events?limit={EVENT_PAGE}&after={page[-1]['seq']}", timeout=2)["events"]
                events = events + page
            files[f"{name}.events"] = "".join(json.dumps(event) + "\n" for event in events)
            files[f"{name}.state"] = json.dumps(self.get("/v1/state", timeout=2))
        except (OSError, http.client.HTTPException) as error:
            files.setdefault(f"{name}.events", f"unavailable: {error}\n")
        return files

    def __repr__(self):
        return f"{self.role} {self.id}"


class Cluster:
    """`with Cluster(...) as c`: c.brokers[1], c.controllers[101], c.bootstrap."""

    running = set()
    # The data directories of all clusters so far, which node_logs.py tells from those of commands.
    directories = set()
    # The fixture through which several tests share this cluster, if any.
    shared_by = None

    def __init__(self, *flags, config=None, timers=None, data=None, base=None, within=40, binary=BINARY):
        self.binary = binary
        self.config = {**(timers or {}), **(config or {})}
        self.directory = tempfile.TemporaryDirectory(prefix="minikafka-e2e-") if data is None else None
        self.data = pathlib.Path(data or self.directory.name) / ("data" if data is None else "")
        self.base, self.owns_ports = base or free_base(), base is None
        self.flags, self.within = list(flags), within
        self.overrides = [word for key, value in self.config.items() for word in ("-X", f"{key}={value}")]
        self.events, self.lines = [], queue.Queue()
        self.supervisor = None
        self.nodes, self.talk = [], []
        # The processes that the test has started, `up`'s reports of exits, and the crashes reported so far.
        self.started, self.exits, self.reported = [], [], set()
        self.http_headers = {"Authorization": f"Bearer {(HTTP_ACCESS | self.config)['minikafka.http.token']}"}

    def __enter__(self):
        Cluster.running.add(self)
        Cluster.directories.add(str(self.data))
        try:
            self.up()
        except BaseException:
            self.close()
            raise
        return self

    def up(self):
        begun = time.monotonic()
        self.supervisor = subprocess.Popen([self.binary, "up", "--json", "--until-eof", "--base-port", str(self.base), "--data-dir", str(self.data), *self.flags, *self.overrides, *self._kafka_defaults()],
                                           stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True)
        crashes.forget(self.supervisor.pid)
        self.talk = []
        threading.Thread(target=self._listen, args=(self.supervisor,), daemon=True).start()
        threading.Thread(target=lambda p: self.talk.extend(p.stderr), args=(self.supervisor,), daemon=True).start()
        ready = self.event("ready", self.within)
        self.ready_after = time.monotonic() - begun
        nodes = [Node(self, facts) for facts in ready["processes"]]
        self.nodes = nodes
        self.brokers = {n.id: n for n in nodes if n.kafka}
        self.controllers = {n.id: n for n in nodes if n.role == "controller"}
        self.bootstrap = ",".join(n.kafka for n in self.brokers.values())

    def _kafka_defaults(self):
        """Most tests expect Kafka's replication defaults. Those of the lab get what its users get."""
        brokers = re.search(r"--brokers[= ](\d+)", " ".join(map(str, self.flags)))
        is_small = brokers and int(brokers[1]) < 3
        if self.binary != BINARY or is_small or "--lab" in self.flags or (self.data / "minikafka-up.json").exists():
            return []
        return ["--unset=default.replication.factor", "--unset=min.insync.replicas"]

    def _listen(self, process):
        for line in process.stdout:
            with contextlib.suppress(ValueError):
                event = json.loads(line)
                if event.get("event") == "ended":
                    self.exits.append(event)
                self.events.append(event)
                self.lines.put(event)

    def event(self, name, within):
        def condition():
            if self.supervisor.poll() is not None:
                raise SystemError(f"`up` ended with {self.supervisor.returncode}: {''.join(self.talk)} {self.events}")
            return next((e for e in reversed(self.events) if e.get("event") == name), None)
        return eventually(f"event {name} of `up`", condition, within)

    def __exit__(self, *failure):
        self.close()

    def allow_fault(self):
        if self.shared_by:
            raise RuntimeError(f"a test that injects a fault needs its own cluster, but the fixture `{self.shared_by}` shares this one")

    def heal(self):
        """Resumes or starts every node, clears its faults, and waits until all replicas are in sync."""
        for node in self.nodes:
            if node.alive():
                node.go_on()
                eventually(f"the faults of {node} are cleared", lambda: not node.faults() or node.post("/v1/faults", {}, "DELETE"), 30)
            else:
                node.start()
        for node in self.nodes:
            node.ready()
        barrier.await_replicas(self, in_sync=True)

    def diagnostics(self, logs_only=False):
        """File name -> text, for the supervisor and every node, even if the cluster never became ready."""
        files = {"up.log": "".join(self.talk)}
        if not self.nodes:
            files |= {f"{log.parent.name}.log": log.read_text(errors="replace") for log in self.data.glob("*/server.log")}
        for node in self.nodes:
            files |= node.diagnostics(logs_only)
        return files

    def report_crashes(self):
        """Reports each panic, and each exit that the test has neither caused nor awaited, once."""
        eventually("`up` reports the exits", self._has_every_exit, 30, every=0.005)
        found = crashes.in_log("up", "".join(self.talk))
        for node in self.nodes:
            found += crashes.in_log(node, node.log())
        for event in list(self.exits):
            found += crashes.in_event(event)
        for node, child in self.started:
            found += crashes.in_exit(node, child.pid, child.poll())
        if self.supervisor:
            found += crashes.in_exit("up", self.supervisor.pid, self.supervisor.poll() or None)
        new = [crash for crash in found if crash not in self.reported]
        self.reported.update(new)
        crashes.report(new)

    def _has_every_exit(self):
        if not self.supervisor or self.supervisor.poll() is not None or any(e.get("event") == "stopping" for e in self.events):
            return True
        return {node.pid for node in self.nodes if not node.child and not node.alive()} <= {event["pid"] for event in self.exits}

    def before_close(self):
        """node_logs.py replaces this, to keep the diagnostics."""

    def close(self):
        self.shared_by = None
        try:
            try:
                self.report_crashes()
            finally:
                try:
                    self.before_close()
                finally:
                    self._end_processes()
            self.report_crashes()  # a controlled shutdown can panic too
        finally:
            Cluster.running.discard(self)
            if self.owns_ports:
                release(self.base)
            if self.directory:
                with contextlib.suppress(FileNotFoundError):
                    self.directory.cleanup()

    def _end_processes(self):
        for node in self.nodes:
            if node.child:
                node.child.kill()
                node.child.wait()
        if self.supervisor and self.supervisor.poll() is None:
            # Only data that outlives the cluster is worth a controlled shutdown, which waits for missing nodes.
            for pid in children(self.supervisor.pid):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL if self.directory else signal.SIGCONT)
            self.supervisor.send_signal(signal.SIGINT)
            try:
                self.supervisor.wait(45)
            except subprocess.TimeoutExpired:
                self.supervisor.kill()
                self.supervisor.wait()
        if self.supervisor:
            self.supervisor.stdin.close()

    # What the wire says ------------------------------------------------------------------------------------------------

    def addresses(self):
        """The id and address of each broker, for a probe. Metadata would leave out one that is fenced at that moment."""
        return sorted((node.id, node.address()) for node in self.brokers.values())

    def metadata(self, topic=None, at=None):
        node = self.brokers[at] if at else next(b for b in self.brokers.values() if b.is_running())
        connection = probe.Conn(node.address(), 5)
        try:
            answer = connection.call("Metadata", 12, {"Topics": None if topic is None else [{"Name": topic}], "AllowAutoTopicCreation": False})
        finally:
            connection.s.close()
        assert not isinstance(answer, str), answer
        return answer

    def partition(self, topic, partition=0, at=None):
        """Leader, epoch, replicas and ISR of a partition, as Metadata of one broker tells."""
        facts = self.metadata(topic, at)["Topics"][0]
        assert not facts["ErrorCode"], facts
        p = {p["PartitionIndex"]: p for p in facts["Partitions"]}[partition]
        return {"leader": p["LeaderId"], "epoch": p["LeaderEpoch"], "replicas": p["ReplicaNodes"], "isr": sorted(p["IsrNodes"]), "error": p["ErrorCode"]}

    def create(self, topic, assignment, **config):
        """A topic with the given replicas per partition, whose leaders accept writes and whose followers have fetched."""
        node = next(b for b in self.brokers.values() if b.is_running())
        connection = probe.Conn(node.address(), 30)
        answer = connection.call("CreateTopics", 7, {"Topics": [{"Name": topic, "NumPartitions": -1, "ReplicationFactor": -1,
                                 "Assignments": [{"PartitionIndex": p, "BrokerIds": ids} for p, ids in enumerate(assignment)],
                                 "Configs": [{"Name": k.replace("_", "."), "Value": str(v)} for k, v in config.items()]}], "timeoutMs": 10000})
        connection.s.close()
        assert not isinstance(answer, str) and not answer["Topics"][0]["ErrorCode"], answer
        barrier.await_replicas(self, topic)
        return topic

    def state(self, topic, partition, at):
        """What /v1/state of a broker says of one of its replicas, or None."""
        replicas = self.brokers[at].get("/v1/state")["replicas"]
        return next((r for r in replicas if r["topic"] == topic and r["partition"] == partition), None)

    def kinds(self, node):
        """The typed events of a node."""
        return node.get("/v1/events")["events"]
