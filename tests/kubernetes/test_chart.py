"""What the chart renders or refuses. These tests need only Helm and kubectl."""

import json
import re
import shutil
import subprocess
import tomllib

import pytest
from charts import CHART, CHART_0_3_0, parent_chart, previous_chart
from cluster import ROOT
from previous_release import PREVIOUS

TLS = {"secretName": "tls", "subject": "CN=kafka"}
WITH_TLS = {"tls": TLS, "metrics": {"secretName": "token"}}
WITH_SASL = WITH_TLS | {"sasl": {"secretName": "admin"}}
IMAGE = {"image": {"repository": "minikafka", "tag": "same"}}
NODE_PORT = {"type": "NodePort"}
BALANCED = {"type": "LoadBalancer", "host": "kafka-{id}.example.com", "sourceRanges": ["0.0.0.0/0"]}
TIMEOUT = "initial.broker.registration.timeout.ms"


def render(release="kafka", chart=CHART, flags=(), **values):
    text = json.dumps({"image": {"repository": "minikafka"}} | values)
    command = ["helm", "template", release, chart, "--values", "-", *flags]
    return subprocess.run(command, input=text, capture_output=True, text=True, check=False)


def objects(**arguments):
    """The rendered objects by KIND/NAME."""
    done = render(**arguments)
    assert done.returncode == 0, done.stderr
    to_json = ["kubectl", "patch", "--local", "-f-", "--type=merge", "-p{}", '-ojsonpath={@}{"\\n"}']
    lines = subprocess.check_output(to_json, input=done.stdout, text=True).splitlines()
    found = {f"{it['kind']}/{it['metadata']['name']}": it for it in map(json.loads, lines)}
    assert len(found) == len(lines), "two objects have the same name"
    return found


def settings(**arguments):
    """Those of broker 1."""
    file = objects(**arguments)["ConfigMap/kafka"]["data"]["kafka-1.properties"]
    return dict(line.split("=", 1) for line in file.splitlines())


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
        ({"fullnameOverride": "Kafka"}, "becomes a host name"),
        ({"config": {"node": {"id": 1}}}, "remove node.id"),
        ({"config": {"a": {"b\nnode.id": 1}}}, "does not match pattern"),
        ({"config": {"a": {"b": [1]}}}, "/config/a/b"),
        ({"config": {"default": {"replication": {"factor": 4}}}}, "lower default.replication.factor"),
        ({"rackFrom": "podLabel", "config": {"broker.rack": "a"}}, "remove broker.rack"),
        ({"rackFrom": "nodeList"}, "no node with the label"),
        ({"external": {"type": "LoadBalancer"}}, "set external.host"),
        ({"external": BALANCED | {"sourceRanges": []}}, "in external.sourceRanges"),
        (WITH_TLS | {"external": BALANCED | {"sourceRanges": []}}, "in external.sourceRanges"),
        ({"external": BALANCED | {"host": "same"}}, "put {id} in external.host"),
        ({"external": BALANCED | {"addresses": ["a:1"]}}, "set only one"),
        ({"external": NODE_PORT | {"host": "a:1,OPEN://b"}}, "is not HOST:PORT"),
        ({"external": NODE_PORT | {"host": "${env:HOME}"}}, "is not HOST:PORT"),
        ({"external": NODE_PORT | {"addresses": ["a:1", "a:2"]}}, "no entry for broker 2"),
        ({"external": NODE_PORT | {"firstPort": 65535}}, "port 65536"),
        ({"external": NODE_PORT | {"sourceRanges": ["192.0.2.0/24"]}}, "cannot restrict a NodePort"),
        (WITH_TLS | {"external": NODE_PORT}, "a name in tls.crt"),
        ({"extraVolumes": [{"name": "data"}]}, 'rename "data"'),
        ({"extraVolumeMounts": [{"name": "a", "mountPath": "/a"}]}, "add it to extraVolumes"),
        (
            {
                "extraVolumes": [{"name": "a"}],
                "extraVolumeMounts": [{"name": "a", "mountPath": "/var/lib/kafka/data/logs"}],
            },
            "would hide",
        ),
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
    exposed = pod_template(external=NODE_PORT)
    assert exposed == pod_template(external=NODE_PORT, brokers={"count": 5})
    assert exposed != pod_template(external=NODE_PORT | {"firstPort": 31000})


def test_set_needs_no_escaped_dots_and_overrides_a_file():
    flags = [
        "--set",
        f"config.log.retention.hours=24,config.log.retention.bytes=10737418240,config.{TIMEOUT}=5",
    ]
    found = settings(flags=flags, config={"log.retention.hours": 48})
    assert (found["log.retention.hours"], found["log.retention.bytes"], found[TIMEOUT]) == (
        "24",
        "10737418240",
        "5",
    )
    assert "num.partitions" not in settings(
        flags=["--set", "config.num.partitions=null"], config={"num.partitions": 2}
    )


def with_reused_values(previous, directory):
    """`--reuse-values` replaces the new chart's defaults by those of the installed one."""
    chart = shutil.copytree(CHART, directory / "reused")
    shutil.copy(previous / "values.yaml", chart)
    return chart


@pytest.mark.parametrize("commit", [CHART_0_3_0, PREVIOUS.commit], ids=["0.3.0", PREVIOUS.version])
@pytest.mark.parametrize("is_subchart", [False, True])
@pytest.mark.parametrize(
    "values",
    [
        {},
        WITH_SASL | {"layout": "separate", "brokers": {"count": 5}},
        {
            "clusterId": "mine",
            "config": {"broker.rack": "a", "config.providers": "env", "log.roll.ms": 2**52},
        },
    ],
)
def test_the_previous_values_change_only_the_registration_timeout(tmp_path, values, is_subchart, commit):
    def comparable(chart):
        if is_subchart:
            parent = parent_chart(tmp_path / f"parent-{chart.name}", chart, "events")
            found = objects(chart=parent, events=IMAGE | values)
        else:
            found = objects(chart=chart, **IMAGE, **values)
        for key in ("chart-path", "guards-scale-down"):
            found["ConfigMap/kafka"]["data"].pop(key, None)
        for it in found.values():
            if it["kind"] == "StatefulSet":
                pod = it["spec"]["template"]
                del pod["metadata"]["annotations"]["checksum/config"]
                # The hook's flags follow the binary.
                del pod["spec"]["containers"][0]["lifecycle"]
        return json.loads(json.dumps(found).replace(f"{TIMEOUT}=2147483647\\n", ""))

    previous = previous_chart(tmp_path, commit)
    assert comparable(CHART) == comparable(previous) == comparable(with_reused_values(previous, tmp_path))


def test_a_new_value_works_without_the_new_defaults(tmp_path):
    reused = with_reused_values(previous_chart(tmp_path, CHART_0_3_0), tmp_path)
    values = {"external": NODE_PORT, "rackFrom": "podLabel", "scaleDown": {"guard": True}}
    assert objects(chart=reused, **values) == objects(**values)


def test_two_aliases_share_nothing_and_can_be_disabled(tmp_path):
    parent = parent_chart(tmp_path, CHART, "a", "b")
    values = {name: IMAGE | {"enabled": True, "fullnameOverride": name} for name in "ab"}
    found = objects(chart=parent, flags=["--set", "global.team=shop"], **values)
    assert found == objects(release="a", **IMAGE) | objects(release="b", **IMAGE) | {
        name: found[name] for name in ("ConfigMap/a", "ConfigMap/b")
    }
    assert len(set(re.findall(r"cluster\.id=(\w+)", json.dumps(found)))) == 2
    assert "StatefulSet/b" not in objects(chart=parent, flags=["--set", "b.enabled=false"], **values)


@pytest.mark.parametrize("values, protocol", [({}, "PLAINTEXT"), (WITH_TLS, "SSL"), (WITH_SASL, "SASL_SSL")])
@pytest.mark.parametrize(
    "external, address",
    [
        (BALANCED, "kafka-1.example.com:9094"),
        (NODE_PORT | {"host": "example.com", "firstPort": 31000}, "example.com:31001"),
        (NODE_PORT | {"addresses": ["a:1", "[2001:db8::1]:2", "c:3"]}, "[2001:db8::1]:2"),
        ({"type": "PortForward"}, "localhost:30093"),
    ],
)
def test_the_outside_listener_is_secured_like_the_inside_one(values, protocol, external, address):
    found = settings(external=external, config={"listener.name.broker.ssl.client.auth": "required"}, **values)
    assert found["advertised.listeners"].endswith(f",EXTERNAL://{address}")
    assert found["listener.security.protocol.map"].endswith(f",EXTERNAL:{protocol}")
    assert found["listener.name.external.ssl.client.auth"] == "required"


@pytest.mark.parametrize("values", [WITH_SASL, WITH_TLS | {"config": {"ssl.client.auth": "required"}}])
def test_a_load_balancer_with_logins_needs_no_source_ranges(values):
    assert "Service/kafka-2-external" in objects(external=BALANCED | {"sourceRanges": []}, **values)


def test_a_load_balancer_takes_source_ranges_and_annotations_as_text():
    text = 'a: "b"\n---\n{{ .Release.Name }} '
    external = BALANCED | {"annotations": {"note": text + "{id}"}, "sourceRanges": ["192.0.2.0/24"]}
    service = objects(external=external)["Service/kafka-2-external"]
    assert service["metadata"]["annotations"] == {"note": text + "2"}
    assert service["spec"]["loadBalancerSourceRanges"] == ["192.0.2.0/24"]


def test_the_hook_takes_a_lease():
    pod = objects()["StatefulSet/kafka"]["spec"]["template"]
    assert "--lease" in pod["spec"]["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]


def test_a_key_whose_entries_are_commented_out():
    empty = {
        "podAnnotations": None,
        "podLabels": None,
        "brokers": {"tolerations": None, "nodeSelector": None, "storage": {"className": None}},
        **{it: {"secretName": None} for it in ("tls", "sasl", "metrics")},
    }
    assert objects(**empty) == objects()
    assert "write `config: {}`" in render(config=None).stderr
