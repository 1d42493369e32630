"""The defaults of `up`, and the settings that it keeps between starts."""

import json
import tarfile

import pytest
from cluster import ROOT
from runner import FAILURE, minikafka
from waiting import wait

SMALL = "--combined --brokers 1"
RETENTION = "log.retention.ms"


class Directory:
    """Runs commands beside `./minikafka-data`."""

    def __init__(self, path):
        self.path = path
        self.data = path / "minikafka-data"

    def run(self, line, *words, **options):
        return minikafka(line, *words, cwd=self.path, **options)

    def up(self, flags="", *words, **options):
        if (self.data / "minikafka-up.json").exists():
            self.run("down")
        return self.run(f"up --detach --base-port 0 {flags}", *words, **options)

    def config(self, key, broker=1):
        listed = self.run(f"configs describe --broker {broker} --all -o json").json()
        return next(it["value"] for it in listed["configs"] if it["name"] == key)


@pytest.fixture
def here(tmp_path):
    directory = Directory(tmp_path)
    yield directory
    directory.run("down", code=None)


def test_a_new_cluster_acknowledges_no_single_copy(here):
    started = here.up("--lab --fast --controllers 1")
    assert "3 replicas" in here.run("produce auto", stdin="a\n").stderr
    assert "settings: default.replication.factor=3 min.insync.replicas=2\n" in started.stdout

    here.run("lab stop 2 3")
    once = "produce auto -X retries=0 -X request.timeout.ms=500"
    wait("it is refused", lambda: "NOT_ENOUGH_REPLICAS (19)" in here.run(once, stdin="b\n", code=None).stderr)


def test_the_first_minimum_wins_and_a_later_one_names_the_command(here):
    assert "no effect" not in here.up("--combined --fast -X min.insync.replicas=1").output
    assert (here.config("min.insync.replicas"), here.config("default.replication.factor")) == ("1", "3")
    later = here.up("--fast -X min.insync.replicas=2").stdout
    assert "`minikafka configs set --all-brokers min.insync.replicas=2`" in later


def test_settings_stay_until_they_are_replaced_or_dropped(here):
    here.up(f"{SMALL} --lab --fast -X {RETENTION}=-1 -X 1:broker.rack=a -X ssl.key.password=hunter2")
    started = here.up()
    assert here.config(RETENTION) == "-1" and here.config("broker.session.timeout.ms") == "9000"
    assert f"settings: 1:broker.rack=a {RETENTION}=-1 ssl.key.password=[hidden]\n" in started.stdout
    with_secret = [it for it in here.data.rglob("*") if it.is_file() and b"hunter2" in it.read_bytes()]
    assert with_secret and all(it.stat().st_mode & 0o077 == 0 for it in with_secret)

    # A start that fails its validation changes nothing.
    refused = here.up(f"-X {RETENTION}=soon --unset 1:broker.rack", code=2)
    assert "--unset KEY" in refused.stderr
    forced = "-X minikafka.force.registration.over=AAAAAAAAAAAAAAAAAAAAAQ"
    here.up(f"-X 1:broker.rack= --unset ssl.key.password {forced}")
    assert f"settings: 1:broker.rack= {RETENTION}=-1\n" in here.up().stdout
    later = here.up("-X log.retention.hours=1 --unset broker.rack --unset broker.rak")
    assert "settings: log.retention.hours=1\n" in later.stdout
    assert later.stderr.count("changes nothing") == 1 and "--unset broker.rak" in later.stderr
    assert "settings:" not in here.up(f"{SMALL} --fresh").stdout


def test_the_retention_of_a_start_by_0_7_0_replaces_the_remembered_one(here):
    here.up(f"{SMALL} -X {RETENTION}=1000")
    # That release writes the nodes' files, and leaves the settings alone.
    node = here.data / "config/node-1.properties"
    node.write_text(node.read_text().replace(f"{RETENTION}=1000", "log.retention.hours=-1"))
    assert "settings: log.retention.hours=-1\n" in here.up().stdout


def test_a_variable_overrides_a_remembered_setting_and_its_retention_stays(here):
    here.up(f"{SMALL} -X 1:{RETENTION}=1000 -X num.partitions=2")
    here.up(env={"KAFKA_LOG_RETENTION_MS": "-1", "KAFKA_NUM_PARTITIONS": "5"})
    assert (here.config(RETENTION), here.config("num.partitions")) == ("-1", "5")
    assert f"settings: {RETENTION}=-1 num.partitions=2\n" in here.up().stdout


def test_a_damaged_settings_file_stops_the_start(here):
    here.up(f"{SMALL} -X {RETENTION}=-1")
    (here.data / "config/up-settings.json").write_text("{")
    assert "up-settings.json" in here.up(code=FAILURE).stderr


def unpack(here, release):
    with tarfile.open(ROOT / f"tests/upgrade/release-{release}-stopped.tar.gz") as archive:
        archive.extractall(here.data)


def test_a_directory_of_0_7_0_keeps_its_defaults_and_its_retention(here):
    here.up(
        f"--combined --fast --unset min.insync.replicas -X {RETENTION}=-1 -X 2:log.cleanup.policy=compact"
    )
    here.run("down")
    # That release has the same files, except this one.
    (here.data / "config/up-settings.json").unlink()

    assert f"settings: 2:log.cleanup.policy=compact {RETENTION}=-1\n" in here.up("--fast").stdout
    assert (here.config("min.insync.replicas"), here.config("default.replication.factor")) == ("1", "1")


@pytest.mark.slow
def test_a_remembered_setting_keeps_the_feature_level(here):
    unpack(here, "0.6.0")
    here.up("-X minikafka.auto.finalize.enable=false")
    assert "takes the highest level" not in here.up().stderr
    assert not json.loads((here.data / "minikafka-up.json").read_text()).get("level")
    [feature] = [it for it in here.run("features").stdout.splitlines() if "minikafka.version" in it]
    assert feature.split()[1] == "2", feature
