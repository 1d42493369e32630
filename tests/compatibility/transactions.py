"""Runs the transactional producers of third-party clients. A run of all updates docs/reference/compatibility.md.

A program takes BOOTSTRAP NAME as its last arguments. NAME is its transactional id, its group, and a topic
with three partitions. It reads one command per line, and prints `ok` or `error MESSAGE` for each:

    begin, commit, abort
    send VALUE    writes VALUE to every partition and waits for the acknowledgements
    offset N      adds the group's offset N for partition 0 to the transaction
    read VALUE    reads every partition up to VALUE with read_committed, and prints the values after `ok`
"""

import contextlib
import re
import subprocess
import sys
import threading

from cluster import BINARY, eventually
from driver import main, run_checks, start_cluster
from group_support import Group
from programs import go, java, kafkajs, python
from scenarios import LOGS, PARTITIONS

CHECKS = ["commit", "abort", "fence", "offsets"]
TIMEOUT = 90


class Instance:
    """A running program."""

    def __init__(self, command, log):
        self.log = log
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
        )

    def ask(self, command):
        watchdog = threading.Timer(TIMEOUT, self.process.kill)
        watchdog.start()
        try:
            print(command, file=self.process.stdin, flush=True)
            for line in self.process.stdout:
                self.log.write(f"{command}: {line}".encode())
                if line.startswith(("ok", "error")):
                    return line
        finally:
            watchdog.cancel()
        raise RuntimeError(f"no response to {command!r}")

    def run(self, *commands):
        """Runs commands that must succeed, and returns the values of the last."""
        for command in commands:
            response = self.ask(command)
            assert response.startswith("ok"), f"{command}: {response}"
        return response.split()[1:]


class Transactions:
    """Has a method for each column of the table."""

    def __init__(self, name, program, cluster):
        self.name, self.program, self.cluster = name, program, cluster
        self.stack = contextlib.ExitStack()
        self.close = self.stack.close
        self.committed = []

    def start(self):
        log = self.stack.enter_context((LOGS / f"{self.name}.log").open("ab", buffering=0))
        self.instance = Instance([*self.program.command, self.cluster.bootstrap, self.name], log)
        self.stack.callback(self.instance.process.wait)
        self.stack.callback(self.instance.process.kill)

    def stored(self, isolation):
        command = [BINARY, "consume", self.name, "-b", self.cluster.bootstrap, "--from=beginning", "--to=end"]
        command.append(f"--isolation-level={isolation}")
        return subprocess.check_output(command, text=True, timeout=TIMEOUT).split()

    def write(self, value):
        self.instance.run("begin", f"send {value}")
        assert self.stored("read_uncommitted").count(value) == len(PARTITIONS), f"{value} is not stored"
        assert value not in self.stored("read_committed"), f"{value} is visible before its commit"

    def commit_and_read(self, value, *commands):
        self.write(value)
        self.committed += [value] * len(PARTITIONS)
        values = self.instance.run(*commands, "commit", f"read {value}")
        assert sorted(values) == sorted(self.committed), f"read {values}"

    def commit(self):
        self.cluster.create(self.name, [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
        self.start()
        self.commit_and_read("first")

    def abort(self):
        self.write("aborted")
        self.instance.run("abort")
        self.commit_and_read("after-abort")

    def fence(self):
        for number, commands in enumerate([["commit"], ["send late", "commit"]]):
            old = self.instance
            self.write(f"fenced-{number}")
            self.start()
            self.commit_and_read(f"successor-{number}")
            error = next((line for line in map(old.ask, commands) if line.startswith("error")), "none")
            # Sarama has no text for PRODUCER_FENCED.
            assert re.search("(?i)fenced|epoch|code = 90", error), f"the error of {commands} is {error}"
            old.process.kill()
        assert "late" not in self.stored("read_uncommitted"), "a fenced producer has written"
        self.commit_and_read("after-fence")

    def offsets(self):
        def stable():
            topics = [{"Name": self.name, "PartitionIndexes": [0]}]
            response = Group(self.cluster, self.name).ask("OffsetFetch", 7, Topics=topics, RequireStable=True)
            assert not response["ErrorCode"], response
            return [p["CommittedOffset"] for p in response["Topics"][0]["Partitions"] if not p["ErrorCode"]]

        self.commit_and_read("with-offset", "offset 1")
        self.instance.run("begin", "send aborted", "offset 2", "abort")
        offsets = eventually("the offset is stable", stable, TIMEOUT)
        assert offsets == [1], f"the group's offset is {offsets}"


CLIENTS = {
    "java": ("Java", Transactions, lambda: java("Transact")),
    "confluent-kafka": ("confluent-kafka", Transactions, lambda: python("confluent-kafka", "", "transact")),
    "franz-go": ("franz-go", Transactions, lambda: go("franz-go", "transact")),
    "sarama": ("Sarama", Transactions, lambda: go("sarama", "transact")),
    "kafkajs": ("KafkaJS", Transactions, lambda: kafkajs("transact")),
}


def run_cluster(programs):
    results = {name: {} for name in programs}
    with start_cluster({"min.insync.replicas": 2}) as cluster, contextlib.ExitStack() as stack:
        scenarios = [CLIENTS[name][1](name, program, cluster) for name, program in programs.items()]
        for scenario in scenarios:
            stack.callback(scenario.close)
        run_checks(scenarios, results, *CHECKS)
    return results


if __name__ == "__main__":
    sys.exit(main("run transactions", __doc__, CLIENTS, CHECKS, run_cluster))
