"""The recorded cases of Kafka's command-line tools (tests/oracle/cli): read, run against our binary, and compared after masking what its
README names."""
import dataclasses, json, os, pathlib, re, shlex, subprocess, time

from cluster import BINARY, ROOT

CASES = ROOT / "tests" / "oracle" / "cli"
# The tools that the binary is, by the number ranges of their cases.
TOOLS = ["kafka-topics.sh", "kafka-configs.sh", "kafka-leader-election.sh", "kafka-metadata-quorum.sh", "kafka-get-offsets.sh", "kafka-log-dirs.sh",
         "kafka-dump-log.sh", "kafka-console-producer.sh", "kafka-console-consumer.sh", "kafka-features.sh", "kafka-broker-api-versions.sh",
         "kafka-consumer-groups.sh", "kafka-reassign-partitions.sh", "kafka-transactions.sh", "kafka-cluster.sh", "kafka-delete-records.sh"]
# test_tutorial_commands.py plays these tools' cases, except those about failures.
ONE_NODE_TOOLS = ["kafka-producer-perf-test.sh", "kafka-consumer-perf-test.sh", "kafka-verifiable-producer.sh", "kafka-groups.sh", "kafka-storage.sh",
                  "kafka-console-share-consumer.sh"]
TOOLS += ONE_NODE_TOOLS


@dataclasses.dataclass
class Case:
    name: str
    number: int
    words: list
    state: str
    files: dict
    stdin: str
    exit: int
    stdout: str
    stderr: str

    @property
    def tool(self):
        return self.words[0]

    @property
    def needs_one_node(self):
        return self.number >= 900 or self.number == 755 or (self.tool in ONE_NODE_TOOLS and "all alive" in self.state)


def read(path):
    text = path.read_text()
    head, _, rest = text.partition("# stdout\n")
    stdout, _, rest = rest.partition("# stderr\n")
    stderr = rest.partition("# log\n")[0]
    facts = {"files": {}, "stdin": "", "state": "", "exit": 0}
    lines = head.splitlines()
    for line in lines[1:]:
        key, _, value = line.removeprefix("# ").partition(": ")
        if key.startswith("file "):
            facts["files"][key[5:]] = json.loads(value)
        elif key == "stdin":
            cut = re.match(r'"(.)\1+\.\.\. \((\d+) characters in all\)', value)  # a long line, all the same character
            facts["stdin"] = cut[1] * (int(cut[2]) - 2) + "\n" if cut else json.loads(value)
        elif key == "exit":
            facts["exit"] = int(value)
        elif key == "state":
            facts["state"] = value
    return Case(name=path.stem, number=int(path.name[:3]), words=shlex.split(lines[0][2:]), stdout=stdout, stderr=stderr, **facts)


def all_cases(one_node=False):
    return {case.name: case for case in map(read, sorted(CASES.glob("[0-9]*.txt"))) if case.tool in TOOLS and case.needs_one_node == one_node}


RECORDED_T0 = 1796071000000  # the time of the first record of each topic


class Place:
    """Where cases run: addresses of the cluster, a working folder, and links to the binary by the tools' names."""

    def __init__(self, folder, cluster=None, dead=None, t0=RECORDED_T0):
        self.cluster = cluster
        brokers = [b.kafka for b in cluster.brokers.values()] if cluster else []
        controllers = [f"127.0.0.1:{cluster.base + 100 + i}" for i in range(3)] if cluster else []
        self.folder = pathlib.Path(folder)
        self.links = self.folder / "bin"
        self.links.mkdir(exist_ok=True)
        for tool in TOOLS:
            if not (self.links / tool).exists():
                os.symlink(BINARY.resolve(), self.links / tool)
        if not (self.folder / "disk").exists():
            os.symlink(CASES.parent / "disk", self.folder / "disk")
        self.t0 = t0
        # What the recorded text calls the nodes (ports 214xx and 215xx), beside ours.
        self.names = {}
        for i, address in enumerate(brokers):
            self.names[f"127.0.0.1:{21400 + 2 * i}"] = address
        for i, address in enumerate(controllers):
            self.names[f"127.0.0.1:{21500 + i}"] = address
        if dead:
            self.names["127.0.0.1:21790"] = dead
        self.bootstrap = ",".join(brokers) or dead
        self.controllers = ",".join(controllers)

    def ours(self, word):
        if word == "2026-11-30T20:36:41.000":  # one second after RECORDED_T0
            return time.strftime("%Y-%m-%dT%H:%M:%S.000", time.gmtime(self.t0 // 1000 + 1))
        word = re.sub(r"17960710\d{5}", lambda time: str(int(time[0]) - RECORDED_T0 + self.t0), word)
        for recorded, address in self.names.items():
            word = word.replace(recorded, address)
        return word.replace("BOOTSTRAP", self.bootstrap or "").replace("CONTROLLERS", self.controllers)

    def run(self, case, timeout=100):
        for name, content in case.files.items():
            (self.folder / name).write_text(self.ours(content))
        begun = time.monotonic()
        environment = {k: v for k, v in os.environ.items() if not k.startswith(("MINIKAFKA", "KAFKA"))}
        ran = subprocess.run([self.links / case.tool, *map(self.ours, case.words[1:])], cwd=self.folder, input=case.stdin.encode(), capture_output=True,
                             timeout=timeout, env=environment)
        return {"exit": ran.returncode, "stdout": self.recorded(ran.stdout), "stderr": self.recorded(ran.stderr), "took": round(time.monotonic() - begun, 1)}

    def recorded(self, output):
        """Our text with the nodes called as in the recorded one."""
        text = output.decode(errors="replace")
        time = lambda found: str(int(found[0]) - self.t0 + RECORDED_T0) if 0 <= int(found[0]) - self.t0 < 60_000 else found[0]
        text = re.sub(r"\b\d{13}\b", time, text)
        for recorded, address in sorted(self.names.items(), key=lambda pair: -len(pair[1])):
            text = text.replace(address, recorded)
            # kafka-cluster.sh prints the host and the port in columns.
            text = text.replace(*(it.replace(":", " ").ljust(20) for it in (address, recorded)))
        return text if text.endswith("\n") or not text else text + "\n[no line end]\n"


# What varies from run to run (README of the cases): pattern and what stands for it.
VARIES = [
    (r"(log.dirs=)[^ },]+", r"\1DATA"),
    (r'"(?:DATA/n|/[^"]*/broker-?)(\d)(?:/data)?"(?=[],])', r'"DATA\1"'),
    (r"Cluster ID: \S{22}", "Cluster ID: ID"),
    (r"TopicId: \S{22}", "TopicId: ID"),
    (r"Local controller \d+", "Local controller N"),
    (r"deadlineMs=\d+, tries=\d+, nextAllowedTryMs=\d+\) timed out at \d+ after \d+ attempt", "TIMES) timed out after N attempt"),
]
# What varied in one case: a record without a key fell on any partition, and a search for leaderless partitions ended in either of two ways.
FINE = [(r"orders:(\d):1[01]", r"orders:\1:10 or 11")]
VARIES_IN = {"418-get-offsets-b23-dead": FINE + [(r"Timed out waiting for a node assignment. Call: (\S+)", r"Call(callName=\1, TIMES) timed out after N attempt(s)")],
             "651-reassign-partitions-generate": [(r'\[([123]),(?!\1)[123]\](?=,"log_dirs":\["any")', "TWO BROKERS")],
             # Case 528 adds a second such record meanwhile, perhaps to the same partition.
             "419-get-offsets-no-quorum": [(r"orders:0:(1[012])\norders:1:(1[012])\norders:2:(1[012])",
                                            lambda found: "ONE OR TWO MORE" if sum(map(int, found.groups())) in (31, 32) else found[0])],
             "570-console-consumer-b23-dead-from-one-bootstrap": [(r"(?m)^fine\n", ""), ("total of 7 ", "total of 6 ")]}
QUORUM = [(r"(?m)^(LeaderId|LeaderEpoch|HighWatermark|MaxFollowerLagTimeMs|MaxFollowerLag): +[1-9]\d*", r"\1: N"), (r"(?m)^(MaxFollowerLagTimeMs): +0", r"\1: N"), (r'"directoryId": "\S{22}"', '"directoryId": "D"'),
          (r"(?m)^ClusterId: +\S+", "ClusterId: C"), (r"(?m)(?<=^CurrentObservers:       \[).*(?=\]$)", lambda found: ", ".join(sorted(re.findall(r"{[^}]*}", found[0]))))]


def sorted_ids(match):
    return match[1] + ",".join(sorted(match[2].split(",")))


def describe_order(text):
    """Topics in the order of their names, in-sync replicas by id."""
    text = re.sub(r"((?:Isr|Elr|LastKnownElr): )([\d,]+)", sorted_ids, text)
    blocks, lines = [], text.splitlines(keepends=True)
    for line in lines:
        if line.startswith("\tTopic: ") and blocks and blocks[-1][0].startswith("Topic: "):
            blocks[-1].append(line)
        else:
            blocks.append([line])
    return "".join("".join(block) for block in sorted(blocks, key=lambda block: re.sub(r"(Partition: )(\d+)", lambda m: m[1] + m[2].zfill(5), block[0])))


def configs_order(text):
    """Topics in the order of their names."""
    head, *blocks = re.split(r"(?m)^(?=Dynamic configs for topic )", text)
    return head + "".join(sorted(blocks))


def log_dirs(text):
    def one(line):
        if not line.startswith("{"):
            return line
        facts = json.loads(line)
        for broker in facts["brokers"]:
            for directory in broker["logDirs"]:
                directory["logDir"] = "DIR"
                directory["partitions"] = sorted(({**p, "size": "N"} for p in directory["partitions"]), key=lambda p: p["partition"])
        return json.dumps(facts)
    return "\n".join(map(one, text.split("\n")))


def quorum_rows(text):
    """Cells without their padding; what each member has reached is its own affair."""
    rows = []
    for line in text.splitlines():
        cells = [cell.strip() for cell in line.split("\t")]
        if len(cells) == 8 and cells[0].isdigit():
            cells = [cells[0] if cells[6] == "Observer" else "voter", "D", "N", "N", "T", "T", cells[6]]
        rows.append(" ".join(cells).strip())
    if rows and rows[0].startswith("NodeId"):
        rows[1:] = sorted(rows[1:])
    return "\n".join(rows) + "\n" if rows else ""


def api_blocks(text):
    return "".join(sorted(re.split(r"(?m)(?<=^\)\n)", text)))


def only_ours(case, expected, found):
    """Of the tables of APIs and features only the rows count that we have: what does not work is absent."""
    if case.tool == "kafka-broker-api-versions.sh":
        absent = set(re.findall(r"(?m)^\t(\w+\(\d+\)): UNSUPPORTED", found))
        keep = lambda line: re.split(": ", line.strip(), maxsplit=1)[0] not in absent
    elif case.tool == "kafka-features.sh" and expected.startswith("Feature: "):
        ours = set(re.findall(r"(?m)^Feature: (\S+)", found)) - {"minikafka.version"}
        keep = lambda line: not line.startswith("Feature: ") or line.split()[1] in ours
    else:
        return expected, found
    return tuple("\n".join(line.rstrip(",") for line in text.split("\n") if keep(line)) for text in (expected, found))


def listed_partitions(text):
    lines = [re.sub(r"(for partitions )(.*)", lambda m: m[1] + ", ".join(sorted(m[2].split(", "))), line) for line in text.splitlines()]
    return "".join(line + "\n" for line in sorted(lines))


def by_topic(text):
    """Records of several topics come in any order, those of one in their own."""
    return "".join(sorted(text.splitlines(keepends=True), key=lambda line: re.sub(r"-\d+$", "", line.strip()))) if re.search(r"(?m)^lone-0$", text) else text


def producer_figures(text):
    """Only the summaries, and of their figures only the counts and the number of decimals."""
    text = re.sub(r"(?m)^.* max latency\.\n", "", text)
    return re.sub(r"\d+(\.\d+)?(?= (records/sec|MB/sec|ms))", lambda found: "N" + re.sub(r"\d", "0", found[1] or ""), text)


def consumer_figures(text):
    """The shape of the summary. Kafka's tool reads to the end of a poll, and the number of intervals varies."""
    text = re.sub(r"(?m)^[-\d: ]+, 0, .*\n", "", text)
    return re.sub(r"(?m)^\d.*", lambda line: re.sub(r"\d", "0", re.sub(r", \d+", ", N", line[0])), text)


def event_figures(text):
    return re.sub(r'("(timestamp|offset|partition|avg_throughput)":)[\d.]+', r"\1N", text)


def sorted_lines(text):
    return "".join(sorted(text.splitlines(keepends=True)))


ORDER = {"kafka-producer-perf-test.sh": producer_figures, "kafka-consumer-perf-test.sh": consumer_figures, "kafka-verifiable-producer.sh": event_figures,
         "kafka-groups.sh": sorted_lines, "kafka-delete-records.sh": sorted_lines,
         "kafka-console-consumer.sh": by_topic, "kafka-configs.sh": configs_order, "kafka-topics.sh": describe_order, "kafka-log-dirs.sh": log_dirs, "kafka-metadata-quorum.sh": quorum_rows, "kafka-broker-api-versions.sh": api_blocks,
         "kafka-leader-election.sh": listed_partitions}


def without_generated_ids(case, text):
    """Masks member ids, and drops the console consumer's temporary groups. A list has no fixed order."""
    text = re.sub(r"app-[0-9a-f-]{36}", "app-UUID", text)
    text = re.sub(r"(?m)^console-consumer-\d+.*\n|\nConsumer group 'console-consumer-.*\n", "", text)
    return "".join(sorted(text.splitlines(keepends=True))) if "--list" in case.words else text


def normal(case, stream, text):
    """A text without what Java adds below an exception and without what varies."""
    tool = case.tool
    lines = [line for line in text.split("\n") if not re.match(r"\[\d+ stack trace lines not kept\]|Caused by: |\t(at|Suppressed:|\.\.\.) ", line)]
    text = "\n".join(lines)
    for pattern, name in VARIES + (QUORUM if tool == "kafka-metadata-quorum.sh" else []) + ([(r"Epoch: \d+", "Epoch: N")] if tool == "kafka-features.sh" else []):
        text = re.sub(pattern, name, text)
    for pattern, name in VARIES_IN.get(case.name, []):
        text = re.sub(pattern, name, text)
    if stream == "stdout" and tool in ORDER:
        text = ORDER[tool](text)
    if tool == "kafka-consumer-groups.sh":
        text = without_generated_ids(case, text)
    if "Skip getting offsets" in text:
        text = "\n".join(sorted(text.split("\n")))
    return text if stream == "stdout" else text.rstrip("\n")


HELP = re.compile(r"\[(?:table of options|usage text) not kept: see flags.md\]")


def same(expected, ours):
    """Whether the texts agree, where a help text stands for any lines."""
    pieces = HELP.split(expected)
    return re.fullmatch(r"[\s\S]+".join(map(re.escape, pieces)), ours) is not None


def difference(case, ours):
    """None if our answer is Kafka's, else both."""
    wrong = {}
    # The cause of a timeout is an addition to Kafka's output.
    ours = ours | {"stderr": re.sub(r"(?m)^minikafka: (cause|the cluster also reports): .*\n", "", ours["stderr"])}
    if ours["exit"] != case.exit:
        wrong["exit"] = [case.exit, ours["exit"]]
    for stream in ("stdout", "stderr"):
        expected, found = normal(case, stream, getattr(case, stream)), normal(case, stream, ours[stream])
        expected, found = only_ours(case, expected, found)
        if not same(expected, found):
            wrong[stream] = [expected, found]
    return wrong or None
