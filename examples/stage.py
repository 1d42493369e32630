"""What the exercises share: a cluster from a compose file, a writer that remembers every answer, two languages, and a verdict."""
import argparse, os, pathlib, shutil, subprocess, sys, threading, time

try:
    from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
    from confluent_kafka.admin import AdminClient, NewTopic
except ImportError:
    sys.exit("The exercises use a stock Kafka client: pip install confluent-kafka\n练习使用普通的 Kafka 客户端：pip install confluent-kafka")

ROOT = pathlib.Path(__file__).resolve().parents[1]
FILES = {"separate": "docker-compose.yml", "combined": "compose.combined.yml"}
# The fast profile: every timer of Kafka's that a lesson would have to wait for, divided by FACTOR.
FACTOR = 6
# Longest wait for what has to come: a machine busy with other things gets there too.
PATIENCE = 180
TIMERS = {"MINIKAFKA_SESSION_MS": 9000, "MINIKAFKA_HEARTBEAT_MS": 2000, "MINIKAFKA_LAG_MS": 30000, "MINIKAFKA_REBALANCE_SECONDS": 300}


class Stage:
    """One exercise: `with Stage("english", "中文", "topic") as s`. Ends the program with the verdict: exit code 0 or 1."""

    def __init__(self, english, chinese, topic, **config):
        words = argparse.ArgumentParser(description=f"{english}  {chinese}")
        words.add_argument("--lang", choices=("en", "zh"), default="zh" if os.environ.get("LANG", "").startswith("zh") else "en")
        words.add_argument("--layout", choices=FILES, default="separate", help="controllers beside the brokers, or inside them")
        words.add_argument("--fast", action="store_true", help=f"timers {FACTOR} times as fast as Kafka's defaults")
        words.add_argument("--way", choices=("stop", "kill", "pause"), default="kill", help="how a broker goes: controlled shutdown, crash, or hung")
        self.asked, self.config = words.parse_args(), config
        self.factor = FACTOR if self.asked.fast else 1
        self.environment = {**os.environ, "COMPOSE_FILE": FILES[self.asked.layout]}
        if self.asked.fast:
            self.environment.update({name: str(value // FACTOR) for name, value in TIMERS.items()})
            self.environment.update(MINIKAFKA_QUORUM_FETCH_MS="500", MINIKAFKA_QUORUM_ELECTION_MS="500")
        self.session = 9 / self.factor
        ports = [os.environ.get(f"KAFKA{n}_PORT", str(9090 + 2 * n)) for n in (1, 2, 3)]
        self.brokers = {n: f"127.0.0.1:{port}" for n, port in enumerate(ports, 1)}
        self.topic = f"{topic}-{int(time.time())}"
        self.begun, self.passed, self.gone = time.monotonic(), [], {}
        self.say(f"\n{english}", f"\n{chinese}")
        if self.asked.fast:
            self.say(f"(fast profile: timers divided by {FACTOR}; multiply what you see by {FACTOR} for Kafka's defaults)",
                     f"（快速模式：计时器缩短为 1/{FACTOR}；看到的时间乘以 {FACTOR} 即 Kafka 默认值）")

    # Words ---------------------------------------------------------------------------------------------------------------

    def say(self, english, chinese):
        print(chinese if self.asked.lang == "zh" else english, flush=True)

    def step(self, english, chinese):
        self.say(f"\n[{time.monotonic() - self.begun:5.1f} s] {english}", f"\n[{time.monotonic() - self.begun:5.1f} 秒] {chinese}")

    def check(self, true, english, chinese):
        """One thing that has to hold for the verdict."""
        self.passed.append(bool(true))
        self.say(f"  {'✓' if true else '✗'} {english}", f"  {'✓' if true else '✗'} {chinese}")

    # The cluster ---------------------------------------------------------------------------------------------------------

    def __enter__(self):
        self.require_docker()
        self.step("Starting the cluster (the first time the image is built)", "启动集群（第一次会构建镜像）")
        # A broker that somebody left paused cannot be started. One at a time: one that runs is an error, which may stop the rest.
        for broker in self.brokers:
            self.compose("unpause", f"kafka{broker}", check=False)
        self.compose("up", "-d")
        # The others may know a broker from its earlier life that is not there yet.
        for broker in self.brokers:
            self.compose("exec", "-T", f"kafka{broker}", "minikafka", "health", "--wait", f"{PATIENCE}s")
        self.until(lambda: len(self.admin().list_topics(timeout=5).brokers) == 3, 600)
        self.create(self.topic, **self.config)
        self.show()
        return self

    def require_docker(self):
        def works(*words):
            return subprocess.run(["docker", *words], stdin=subprocess.DEVNULL, capture_output=True).returncode == 0

        if not shutil.which("docker"):
            missing = "the docker command is not installed", "没有安装 docker 命令"
        elif not works("compose", "version"):
            missing = "the Docker Compose plugin is not installed", "没有安装 Docker Compose 插件"
        elif not works("info"):
            missing = "the Docker daemon is not running, or this user may not use it", "Docker 守护进程没有运行，或当前用户无权使用"
        else:
            return
        command = f"minikafka lab scenario {pathlib.Path(sys.argv[0]).stem.replace('_', '-')}"
        self.say(f"This exercise needs Docker, but {missing[0]}. Without Docker, run: {command}",
                 f"本练习需要 Docker，但{missing[1]}。不用 Docker 的做法：{command} --lang zh")
        sys.exit(1)

    def __exit__(self, kind, failure, _):
        for broker, back in list(self.gone.items()):
            self.compose(back, f"kafka{broker}", check=False)
        if kind and kind is not SystemExit:
            self.say(f"\nThe exercise broke off: {failure}", f"\n练习中断：{failure}")
            sys.exit(1)
        good = self.passed and all(self.passed)
        self.say(f"\nVERDICT: {'it went as it should' if good else 'something is different here: look at the lines marked ✗'}",
                 f"\n结论：{'与预期一致' if good else '与预期不同：请看标 ✗ 的行'}")
        sys.exit(0 if good else 1)

    def compose(self, *words, check=True):
        """`docker compose WORDS`, shown, so that it can be typed by hand too."""
        print(f"  $ docker compose {' '.join(words)}", flush=True)
        ran = subprocess.run(["docker", "compose", *words], cwd=ROOT, env=self.environment, stdin=subprocess.DEVNULL,
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if check and ran.returncode:
            raise RuntimeError(f"docker compose {' '.join(words)}:\n{ran.stdout[-2000:]}")
        return ran.stdout

    def take(self, broker, way=None):
        """Stops, kills or pauses a broker; the stage brings it back at the end if the exercise does not."""
        way = way or self.asked.way
        # Noted first: Ctrl-C may come while it goes.
        self.gone[broker] = "unpause" if way == "pause" else "start"
        self.compose(way, f"kafka{broker}")

    def bring_back(self, broker):
        self.compose(self.gone.pop(broker), f"kafka{broker}")

    def create(self, topic, replicas=((1, 2, 3),), **config):
        settings = {key.replace("_", "."): str(value) for key, value in config.items()}
        admin = self.admin()
        for made in admin.create_topics([NewTopic(topic, len(replicas), replica_assignment=[list(r) for r in replicas], config=settings)]).values():
            made.result()
        # Any broker may have taken the request, and the others learn of the topic a moment later.
        self.until(lambda: topic in self.admin().list_topics(timeout=10).topics)

    def living(self):
        """A broker that answers."""
        return next(broker for broker in self.brokers if broker not in self.gone)

    def admin(self):
        return AdminClient({"bootstrap.servers": self.brokers[self.living()], "log_level": 0})

    def partition(self, number=0):
        """(leader, ISR) as a living broker knows them."""
        found = self.admin().list_topics(self.topic, timeout=10).topics[self.topic].partitions[number]
        return found.leader, sorted(found.isrs)

    def show(self):
        leader, isr = self.partition()
        none = "none" if self.asked.lang == "en" else "无"
        print(f"  {self.topic}-0   leader {leader if leader >= 0 else none}   ISR {isr}", flush=True)

    def explain(self):
        """What the cluster itself says of a write now."""
        said = self.compose("exec", "-T", f"kafka{self.living()}", "minikafka", "explain", "--topic", self.topic, check=False)
        print("  | " + "\n  | ".join(said.strip().splitlines()[:12]), flush=True)

    def until(self, condition, within=PATIENCE):
        """Waits for a condition; returns the seconds it took, or none."""
        begun = time.monotonic()
        while time.monotonic() - begun < within:
            try:
                if condition():
                    return time.monotonic() - begun
            except Exception:  # a broker that is being started or stopped answers in many ways
                pass
            time.sleep(0.1)
        return None

    # Clients -------------------------------------------------------------------------------------------------------------

    def write(self, count=1, prefix="x", **settings):
        """Writes records; returns {answer: how often}, where the answer is "ok" or the name of the client's error."""
        answers = {}
        def done(error, _message):
            word = error.name() if error else "ok"
            answers[word] = answers.get(word, 0) + 1
        # The broker's answer is wanted, after 3 s at the latest; the rest of the 10 s is for connecting, on a busy machine too.
        settings = {"acks": "all", "retries": 0, "request.timeout.ms": 3000, "message.timeout.ms": 10000, **settings}
        producer = Producer({"bootstrap.servers": self.brokers[self.living()], "log_level": 0, **settings})
        for number in range(count):
            producer.produce(self.topic, f"{prefix}-{number}".encode(), partition=0, on_delivery=done)
        producer.flush(60)
        return answers

    def read(self):
        """Every value that can be read."""
        consumer = Consumer({"bootstrap.servers": self.brokers[self.living()], "group.id": "exercise", "enable.auto.commit": False, "enable.partition.eof": True, "log_level": 0})
        consumer.assign([TopicPartition(self.topic, 0, 0)])
        values, end = [], time.monotonic() + 60
        while time.monotonic() < end:
            message = consumer.poll(1)
            if message and message.error() and message.error().code() == KafkaError._PARTITION_EOF:
                break
            if message and not message.error():
                values.append(message.value().decode())
        consumer.close()
        return values


class Writer(threading.Thread):
    """Writes fifty records a second with a producer's usual settings, and remembers when each was acknowledged."""

    def __init__(self, stage):
        super().__init__(daemon=True)
        self.stage, self.acked, self.failed, self.ending = stage, [], [], threading.Event()
        self.start()

    def run(self):
        producer = Producer({"bootstrap.servers": ",".join(self.stage.brokers.values()), "acks": "all", "enable.idempotence": True, "log_level": 0})
        number = 0
        def done(error, message):
            (self.failed if error else self.acked).append((time.monotonic(), message.value().decode()))
        while not self.ending.is_set():
            producer.produce(self.stage.topic, f"w-{number}".encode(), partition=0, on_delivery=done)
            number += 1
            producer.poll(0.02)
        producer.flush(60)

    def end(self):
        self.ending.set()
        self.join(70)
        return self

    def longest_silence(self):
        times = [at for at, _ in self.acked]
        return max((later - earlier for earlier, later in zip(times, times[1:])), default=0.0)
