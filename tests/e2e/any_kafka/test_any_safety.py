"""`explain` changes nothing, shows no secrets, and names the ACLs that it lacks."""

import gc
import json

import pytest
from any_cluster import HAS_ZOOKEEPER, AnyCluster
from clients import ask
from findings import problems, producer, send
from group_members import Members
from protocol_explain import MARKS, assert_not_checked, await_first, codes, explain, run, verdict
from secured import PASSWORD, Setup
from waiting import eventually

pytestmark = MARKS
READS = ("ApiVersions", "Metadata", "Describe", "ConsumerGroupDescribe", "List", "OffsetFetch", "Fetch")
CONTENT = "card-4111"


def leave_work(c, tmp_path):
    """Leaves the group `t` behind in the topic `t`, and a transaction open there. No client stays connected."""
    c.create("t", [[1]] * 50)
    assert not send(producer(c.bootstrap), "t", CONTENT.encode(), key=CONTENT, count=10, partition=0)
    with Members("librdkafka", c.bootstrap, tmp_path) as members:
        members.start("t", stop_at=2).await_exit()
    client = producer(c.bootstrap, transactional_id="checkout", transaction_timeout_ms=900_000)
    client.init_transactions(60)
    client.begin_transaction()
    assert not send(client, "t", partition=0)
    del client
    gc.collect()


def test_the_broker_receives_only_reads(tmp_path):
    with AnyCluster(tmp_path, logs_requests=True) as c:
        broker = c.brokers[1]

        def requests_for(*subjects):
            before = broker.requests()
            for subject in subjects:
                assert CONTENT not in json.dumps(explain(c.bootstrap, subject))
            received = broker.requests() - before
            assert received and all(api.startswith(READS) for api in received), received
            return received

        requests_for("", "missing", "--group missing", "__consumer_offsets", "__transaction_state")
        assert c.metadata()["Topics"] == []

        leave_work(c, tmp_path)
        received = requests_for("--watch 1s", "t --watch 1s", "--group t --watch 1s", "missing")
        assert {"Fetch", "DescribeProducers", "DescribeTransactions", "OffsetFetch"} <= set(received)
        assert {it["Name"] for it in c.metadata()["Topics"]} == {
            "t",
            "__consumer_offsets",
            "__transaction_state",
        }
        assert [it["GroupId"] for it in ask(broker, "ListGroups", 0, {})["Groups"]] == ["t"]

        # One request has all 50 partitions.
        assert requests_for("t --watch 0")["ListOffsets"] < 50
        assert "watching whether a transaction ends" in run(c.bootstrap, "explain t --watch 8s").stderr


def test_a_user_who_may_only_describe_one_topic_and_one_group(tmp_path):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    acls = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer" if HAS_ZOOKEEPER else authorizer,
        "super.users": "User:ANONYMOUS",
    }
    s = Setup(tmp_path, 0)

    def listeners(c, _):
        s.base = c.base
        return s.server()

    with AnyCluster(tmp_path, config=acls, own=listeners) as c:
        alice = s.java("SASL_SSL", "PLAIN")
        address, login = alice["bootstrap.servers"], f"--command-config {s.file(alice)} --watch 0"

        def add_acl(words, kind="allow"):
            result = run(
                c.bootstrap, f"kafka-acls.sh --add --{kind}-principal User:alice --operation {words}"
            )
            assert result.returncode == 0, result

        def await_transaction(status, *words):
            def check():
                answer = explain(address, f"t {login}")
                if words:
                    assert_not_checked(answer, "become_readable", *words)
                return answer["read_committed"]["transaction"]["status"] == status

            eventually(f"the transaction is {status}", check, 60, every=0.5)

        leave_work(c, tmp_path)
        c.create("hidden", [[1]])
        add_acl("Describe --topic t --group t")

        answer = verdict(address, f"t {login}")
        assert (
            answer["cause"] == "nothing" and not problems(answer) and "note transaction_open" in codes(answer)
        )
        assert_not_checked(answer, "write", "DescribeConfigs on topic t", "Read on topic t")
        assert_not_checked(answer, "nodes", "Describe on the cluster")
        await_first(address, f"--group t {login}", "note transaction_open")
        assert "lag of 7" in str(explain(address, f"--group t {login}")["findings"])
        assert "that this user may describe" in verdict(address, login)["text"]

        denials = {"hidden": "TOPIC_AUTHORIZATION_FAILED", "--group hidden": "needs Read on group hidden"}
        for subject in (*denials, "t --size 99999999"):
            answer = explain(address, f"{subject} {login}")
            assert answer["cause"] == "not_checked" and PASSWORD not in str(answer)
            assert [denials[subject] in it for it in problems(answer)] == [True] * (subject in denials)
        assert "Not checked" not in run(address, f"explain --group hidden {login}").stdout

        # minikafka answers such a user in this way by itself.
        assert "standard Kafka protocol" in s.run(alice, "explain t --watch 0 --verbose").stdout

        # A transaction that the coordinator hides does not hang.
        add_acl("Read --topic t")
        await_transaction("not_checked", "Describe on all transactional ids")
        add_acl("Describe --transactional-id * --cluster --topic *")
        await_transaction("open")
        add_acl("Describe --transactional-id checkout", "deny")
        await_transaction("not_checked", "Deny ACL")


@pytest.mark.slow
def test_asking_again_and_again_without_controllers_does_not_stop_a_broker(tmp_path, monkeypatch):
    """With ZooKeeper, each request for a topic's settings would hold one of the broker's threads."""
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with AnyCluster(tmp_path, controllers=1, config={"num.io.threads": 2}) as c:
        c.create("t", [[1]])
        assert not send(producer(c.bootstrap), "t")
        c.controllers[101].kill()
        await_first(c.bootstrap, "t", "problem no_quorum", "ZooKeeper" if HAS_ZOOKEEPER else "no controller")
        for _ in range(3):
            assert explain(c.bootstrap, "--watch 0")["cause"] in ("not_checked", "no_quorum")
            assert run(c.bootstrap, "produce t -X enable.idempotence=false", "v\n").returncode == 0
        assert not send(producer(c.bootstrap, message_timeout_ms=30_000), "t")


@pytest.mark.slow
def test_a_quota_delays_the_answer_but_does_not_change_it(tmp_path):
    with AnyCluster(tmp_path) as c:
        leave_work(c, tmp_path)
        quota = "--add-config request_percentage=0.001 --entity-type clients --entity-name minikafka-explain"
        assert run(c.bootstrap, f"kafka-configs.sh --alter {quota}").returncode == 0
        assert codes(explain(c.bootstrap, "t"))[0] == "problem transaction_open"
