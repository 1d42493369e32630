"""What the chart renders or refuses. These tests need only Helm."""

import json
import re
import subprocess
import tomllib

import pytest
from cluster import ROOT

CHART = ROOT / "packaging/helm/minikafka"
TLS = {"secretName": "tls", "subject": "CN=kafka"}


def render(release="kafka", **values):
    text = json.dumps({"image": {"repository": "minikafka"}} | values)
    command = ["helm", "template", release, CHART, "--values", "-"]
    return subprocess.run(command, input=text, capture_output=True, text=True, check=False)


def test_the_chart_passes_lint():
    subprocess.run(["helm", "lint", "--strict", CHART, "--set", "image.repository=minikafka"], check=True)


def test_the_default_tag_is_this_release():
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    assert f'image: "minikafka:{version}"' in render().stdout


@pytest.mark.parametrize(
    "values, reason",
    [
        ({"image": {}}, "set image.repository"),
        ({"release": "my.kafka"}, "becomes a host name"),
        ({"replicas": 5}, "'replicas' not allowed"),
        ({"layout": "mixed"}, "'combined', 'separate'"),
        ({"brokers": {"count": 2}}, "at least controllers.count"),
        ({"brokers": {"count": 2}, "layout": "separate"}, "lower default.replication.factor"),
        ({"sasl": {"secretName": "admin"}}, "needs tls.secretName"),
        ({"tls": {"secretName": "tls"}}, "set tls.subject"),
        ({"tls": TLS}, "set metrics.secretName"),
        ({"config": {"node.id": 1}}, "remove node.id"),
        ({"config": {"controller.quorum.voters": "1@a:1"}}, "remove controller.quorum.voters"),
        ({"config": {"a\nnode.id": 1}}, "does not match pattern"),
        ({"config": {"log.retention.ms": 2**63 - 1}}, "maximum"),
        ({"clusterId": "a\nb"}, "/clusterId"),
    ],
)
def test_bad_values_are_refused_with_the_reason(values, reason):
    done = render(**values)
    assert done.returncode != 0 and reason in done.stderr, done.stderr


@pytest.mark.parametrize(
    "value, written",
    [
        (604800000, "604800000"),
        (0.5, "0.5"),
        (False, "false"),
        ("a\nnode.id=7\r\\", r"a\nnode.id=7\r\\"),
        ('{{ fail "x" }} $(POD_NAME) <ü> #: ', '{{ fail "x" }} $(POD_NAME) <ü> #: '),
    ],
)
def test_a_config_value_stays_text(value, written):
    [file] = re.findall(r"kafka-0.properties: (.*)", render(config={"key": value}).stdout)
    assert f"\nkey={written}\n" in json.loads(file)


def test_a_new_config_restarts_the_pods_and_a_new_count_does_not():
    def pod_template(**values):
        return render(**values).stdout.split("  template:\n")[1]

    assert pod_template(brokers={"count": 5}) == pod_template() != pod_template(config={"num.partitions": 2})
