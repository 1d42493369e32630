"""The measurements run from end to end and tell figures that can be right. What the figures are is docs/reference/performance.md's business."""
import json, os, subprocess

import pytest
from cluster import BINARY, ROOT, Cluster, eventually, processes_with


def bench(*words, within=240):
    """The JSON that a measurement prints on standard output; its talk goes to standard error."""
    done = subprocess.run([BINARY, "bench", *map(str, words), "--json"], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=within)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.cpu_bound
def test_what_is_written_is_read_and_counted():
    with Cluster(timers={}, config={"log.retention.check.interval.ms": 200}) as c:
        wrote = bench("produce", "-b", c.bootstrap, "--num-records", 20000, "--record-size", 100, "--repeat", 2, "--keep")
        assert [run["records"] for run in wrote["runs"]] == [20000, 20000] and wrote["runs"][0]["bytes"] == 2000000
        cpu = wrote["runs"][0]["cpu_s_per_gb"]["broker"]
        assert set(cpu) == {"1", "2", "3"}, "the broker processes are found by their ports"
        latency = wrote["spread"]["latency_ms"]
        assert 0 < latency["p50"]["median"] <= latency["p99"]["median"] <= latency["max"]["max"]
        read = bench("consume", "-b", c.bootstrap, "--num-records", 40000)
        assert read["runs"][0]["records"] == 40000 and read["runs"][0]["bytes"] == 4000000

        # At a fixed rate the pace is the load's, not the cluster's.
        paced = bench("produce", "-b", c.bootstrap, "--topic", "paced", "--duration", "2s", "--throughput", 500, "-X", "linger.ms=0")
        assert paced["runs"][0]["records"] == 1000 and 1.9 < paced["runs"][0]["seconds"]


@pytest.mark.cpu_bound
@pytest.mark.slow
def test_a_warm_up_lasts_until_retention_deletes():
    with Cluster(timers={}, config={"log.retention.check.interval.ms": 200}) as c:
        # With --warmup the log has begun to shed its beginning before anything counts.
        bench("produce", "-b", c.bootstrap, "--topic", "warm", "--warmup", "--num-records", 1000, "--keep")
        shown = subprocess.run([BINARY, "consume", "warm", "-b", c.bootstrap, "--from", "0", "-c", "1"], capture_output=True, text=True, timeout=60)
        assert "the log begins at" in shown.stderr, shown.stderr


@pytest.mark.cpu_bound
def test_a_measurement_that_is_broken_off_leaves_nothing_behind(tmp_path):
    running = subprocess.Popen([BINARY, "bench", "failover"], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, env={**os.environ, "TMPDIR": str(tmp_path)})
    assert "1 of 20" in next(line for line in running.stderr if "unoptimised" not in line)
    [folder] = tmp_path.iterdir()
    running.terminate()
    assert running.wait(60) == 130
    eventually("no node runs any more", lambda: not processes_with("cmdline", folder), 20)
    assert not folder.exists()


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_a_follower_catches_up_and_the_page_says_what_limits_it(tmp_path):
    page = tmp_path / "page.html"
    found = bench("fetchers", "--threads", 2, "--rtt", 30, "--partitions", 4, "--sizes", "small", "--volume", 8, "--html", page)
    even, by_hash = found["cells"]
    assert even["figures"]["threads_with_partitions"]["median"] == 4 and by_hash["figures"]["threads_with_partitions"]["median"] == 2
    # Four threads x 256 KiB / 30 ms: a round trip that was not there would be beaten easily.
    assert 0 < even["figures"]["mb_per_s"]["median"] < 36
    assert even["figures"]["steady_latency_ms"]["p50"]["median"] >= 30
    assert [advice["threads"] for advice in found["recommendations"]] == [2, 2]
    assert "hold no partition" in page.read_text() and "<svg" in page.read_text()
    is_unoptimised = "unoptimised" in subprocess.check_output([BINARY, "--version"], text=True)
    assert found["machine"].get("unoptimised", False) == is_unoptimised == ("from an unoptimised build" in page.read_text())


@pytest.mark.cpu_bound
def test_a_configured_response_size_is_measured_and_named():
    flags = "--threads 1 --rtt 30 --partitions 2 --spread even --volume 8 --node-config replica.fetch.response.max.bytes=131072"
    found = bench("fetchers", *flags.split())
    (cell,), (advice,) = found["cells"], found["recommendations"]
    # Two threads x 128 KiB / 30 ms.
    assert cell["response_bytes"] == 131072 and 0 < cell["figures"]["mb_per_s"]["median"] < 10
    assert "128 KiB responses" in advice["sentence"] and "num.replica.fetchers" not in advice["sentence"]
    refused = subprocess.run([BINARY, "bench", "fetchers", "--node-config", "replica.fetch.response.max.bytes=1G"], capture_output=True, text=True)
    assert refused.returncode == 2 and "expected a number" in refused.stderr and "starting" not in refused.stderr


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_fetches_in_flight_are_measured_and_reported(tmp_path):
    small = "--partitions 2 --in-flight 1,4 --threads 1 --rtt 30 --sizes small --spread even --volume 8"
    found = bench("fetchers", *small.split(), "--html", tmp_path / "page.html")
    assert [cell["in_flight"] for cell in found["cells"]] == [1, 4] and len(found["recommendations"]) == 1
    assert all(cell["figures"]["steady_latency_ms"]["p50"]["median"] >= 30 for cell in found["cells"])
    (tmp_path / "found.json").write_text(json.dumps(found))
    assert "| 1 x 4 |" in subprocess.check_output([BINARY, "bench", "report", tmp_path / "found.json"], text=True)
    unsaved = subprocess.run([BINARY, "bench", "fetchers", "--html", tmp_path / "no" / "x"], capture_output=True, text=True)
    assert unsaved.returncode == 2 and "starting" not in unsaved.stderr


@pytest.mark.cpu_bound
@pytest.mark.slow
def test_every_reader_of_a_workload_gets_every_record():
    small = "--systems minikafka --repeat 1 --duration 100ms --segment-mib 1 --volume 1 --workloads cold-read,tail-readers,quiet-6"
    runs = bench("compare", *small.split(), "--data-dir", ROOT / "target")["systems"]["minikafka"]["runs"]
    assert runs.pop("writes beside a cold read")[0]["latency_ms"]["p50"] > 0
    assert sorted(run["records"] for [run] in runs.values()) == [10 * 10, 50 * 10]
    in_memory = subprocess.run([BINARY, "bench", "compare", *small.split(), "--data-dir", "/dev/shm"], capture_output=True, text=True)
    assert in_memory.returncode == 2 and "cold-read needs a disk" in in_memory.stderr


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_writes_stand_still_and_go_on_when_a_leader_stops():
    found = bench("failover", "--events", "stop,kill-controller", "--trials", 1)
    stop, controller = found["results"]
    assert 0 < stop["without_writes_ms"]["median"] and 0 < controller["topic_created_ms"]["median"]


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_groups_are_measured_and_reported(tmp_path):
    small = "--systems minikafka --repeat 1 --duration 200ms --committers 2 --members 3 --offsets 100 --share-records 10000"
    found = bench("groups", *small.split())
    assert [metric["minikafka"][0] > 0 for metric in found["metrics"]] == [True] * 6
    (tmp_path / "groups.json").write_text(json.dumps(found))
    page = subprocess.check_output([BINARY, "bench", "report", tmp_path / "groups.json"], text=True)
    assert "| loading 100 offsets, ms |" in page


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_transactions_are_measured_and_reported(tmp_path):
    found = bench("transactions", *"--systems minikafka --repeat 1 --duration 100ms --producers 2".split())
    assert [metric["minikafka"][0] > 0 for metric in found["metrics"]] == [True] * 3
    (tmp_path / "found.json").write_text(json.dumps(found))
    page = subprocess.check_output([BINARY, "bench", "report", tmp_path / "found.json"], text=True)
    assert "| transactions per second: 2 producers, 1 record |" in page


@pytest.mark.cpu_bound
@pytest.mark.slow
def test_every_kind_of_workload_is_measured_and_saved(tmp_path):
    saved = tmp_path / "compare.json"
    small = "--systems minikafka --repeat 2 --duration 100ms --segment-mib 4 --volume 1"
    workloads = "end-to-end,single,backlog,lz4,64k,half-rate"
    found = bench("compare", *small.split(), "--workloads", workloads, "--save", saved)
    assert json.loads(saved.read_text()) == found
    ours = found["systems"]["minikafka"]
    assert [len(runs) for runs in ours["runs"].values()] == [2] * 6
    assert all(run["bytes"] == 1024 * run["records"] for runs in ours["runs"].values() for run in runs)
    top = ours["rows"]["1 KiB records, batches of 64 KiB"]["records_per_s"]["median"]
    assert abs(ours["rows"]["half of the top rate, linger 1 ms"]["records"]["median"] - top / 2 * 0.4) < 2
    assert "| consuming a backlog, MB/s |" in subprocess.check_output([BINARY, "bench", "report", saved], text=True)


@pytest.mark.cpu_bound
@pytest.mark.slow
def test_a_comparison_names_its_storage_and_commit_and_the_cost_of_a_batch(tmp_path):
    small = "--systems minikafka --workloads 64-producers,16k --repeat 1 --duration 300ms --segment-mib 4"
    found = bench("compare", *small.split(), "--data-dir", "/dev/shm")
    assert found["storage"] == {"kind": "tmpfs"}
    assert f"commit {found['machine']['commit']}," in subprocess.check_output([BINARY, "--version"], text=True)
    runs = found["systems"]["minikafka"]["runs"]
    [unbatched], [batched] = runs["1 KiB records, one per batch, 64 producers"], runs["1 KiB records, batches of 16 KiB"]
    assert unbatched["per_batch"]["records"] == 1 and 1 < batched["per_batch"]["records"] <= 16
    assert unbatched["per_batch"]["brokers_cpu_us"] == pytest.approx(1.024 * unbatched["cpu_s_per_gb"]["brokers"])
    (tmp_path / "found.json").write_text(json.dumps(found))
    page = subprocess.check_output([BINARY, "bench", "report", tmp_path / "found.json"], text=True)
    assert "## minikafka alone" in page and "tmpfs" in page and "Apache Kafka" not in page and ".svg" not in page
    unsaved = subprocess.run([BINARY, "bench", "compare", "--save", tmp_path / "no" / "x"], capture_output=True, text=True)
    assert unsaved.returncode == 2 and "starting" not in unsaved.stderr
    missing = subprocess.run([BINARY, "bench", "compare", "--data-dir", tmp_path / "missing"], capture_output=True, text=True)
    assert missing.returncode == 2 and "not a writable directory" in missing.stderr


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_the_comparison_runs_over_tls(tmp_path):
    small = "--tls --systems minikafka --workloads 64k --repeat 1 --duration 100ms --segment-mib 1"
    found = bench("compare", *small.split(), "--save", tmp_path / "tls.json")
    assert found["systems"]["minikafka"]["rows"]["1 KiB records, batches of 64 KiB"]["records"]["median"] > 0
    assert ", with TLS" in subprocess.check_output([BINARY, "bench", "report", tmp_path / "tls.json"], text=True)


def test_an_unknown_workload_is_refused_with_the_choices():
    for flag in ["--workloads", "--only"]:
        done = subprocess.run([BINARY, "bench", "compare", flag, "nothing"], capture_output=True, text=True, timeout=60)
        assert done.returncode == 2 and "half-rate" in done.stderr


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_the_cost_of_a_setting_is_measured_in_pairs(tmp_path):
    found = bench("compare", "--costs", "flush", "--repeat", 1, "--volume", 1, "--duration", "1s")
    assert [(len(metric["with"]), len(metric["without"])) for metric in found["metrics"]] == [(1, 1)] * 2
    (tmp_path / "costs.json").write_text(json.dumps(found))
    assert "| flush.messages=1 |" in subprocess.check_output([BINARY, "bench", "report", tmp_path / "costs.json"], text=True)


def test_the_page_on_performance_is_made_of_its_json(tmp_path):
    found = sorted(map(str, (ROOT / "docs/reference/performance").glob("*.json"))) + [ROOT / "tests/performance/summary.md", *sorted((ROOT / "docs/reference/performance").glob("*.md"))]
    told = subprocess.run([BINARY, "bench", "report", "--plots", tmp_path, *found], capture_output=True, text=True, check=True).stdout
    assert told == (ROOT / "docs/reference/performance.md").read_text(), "written by hand? tests/performance/run writes it"
    drawn, published = ({plot.name: plot.read_text() for plot in d.glob("*.svg")} for d in [tmp_path, ROOT / "docs/reference/performance"])
    assert drawn and drawn == published


def test_the_published_results_share_one_commit_and_machine() -> None:
    fields = ["commit", "version", "processor", "cores", "memory_gib", "kernel"]
    setups = {}
    for path in (ROOT / "docs/reference/performance").glob("*.json"):
        machine = json.loads(path.read_text())["machine"]
        setups[path.name] = tuple(machine[field] for field in fields)
    assert len(set(setups.values())) == 1, setups
    commit = setups["compare.json"][0]
    assert commit not in (None, "unknown")
    assert (ROOT / "docs/reference/performance.md").read_text().count(commit) == 1


def test_results_of_earlier_releases_are_reported() -> None:
    """The files are excerpts, which lack the fields that later versions added."""
    files = list((ROOT / "tools/bench/tests/released").glob("*.json"))
    page = subprocess.check_output([BINARY, "bench", "report", *files], text=True)
    assert page.count("\n## ") == len(files) + 1
    assert "| kill | longest gap between writes | 20 | 8720 |" in page
    assert "| measured with |" in page and "All figures" not in page
