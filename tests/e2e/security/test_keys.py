"""Keys and certificates on a running node, and their renewal.

The tests of runtime/security have the tables of certificates that are accepted and refused.
"""

import os
import shutil
import socket
import ssl
import subprocess

import pytest
from clients import ask, configure
from cluster import BINARY
from config_support import covers, wait
from crashes import node_process
from logins import fails, logs, refused_start, succeeds
from record_certificates import KEY_PASSWORD, RECORDED
from runner import run_program
from secured import Setup
from standalone import Standalone


def key_store(s, file):
    return {"ssl.keystore.location": s / file}


@pytest.fixture(scope="module")
def s(tmp_path_factory):
    with Standalone(tmp_path_factory.mktemp("keys")) as cluster:
        s = Setup(cluster.data, cluster.base)
        # The recorded CA replaces the new one, and issues the other certificates again.
        shutil.copytree(RECORDED, s.directory, dirs_exist_ok=True)
        s.issue("localhost")
        s.issue("alice")
        shutil.copy(s / "localhost.pem", s / "current.pem")

        required = {"ssl.client.auth": "required"}
        jks = {"ssl.key.password": KEY_PASSWORD, "ssl.truststore.location": s / "trust.jks"}
        s.listeners |= {
            "MTLS": ("SSL", required | {"ssl.truststore.location": s / "trusted.pem"}),
            "V1": ("SSL", key_store(s, "v1-server.pem")),
            "RENEWED": ("SSL", key_store(s, "current.pem")),
            "JKS": ("SSL", required | key_store(s, "ec.jks") | jks),
        }
        s.node = cluster.add("node", s.server())
        yield s


@pytest.mark.parametrize("protocol", ["TLSv1.2", "TLSv1.3"])
def test_an_accepted_client_certificate(s, protocol):
    succeeds(s, s.java("MTLS") | key_store(s, "v1-in-chain.pem") | {"ssl.protocol": protocol})


def test_the_node_logs_why_it_refuses_a_client_certificate(s):
    # A listener logs one reason only a few times, and no other test of this node has this reason.
    with logs(s, "signed with SHA-1; issue it again"):
        fails(s, s.java("MTLS") | key_store(s, "sha1.pem"))


def test_a_version_1_certificate_works_with_librdkafka(s):
    settings = s.librdkafka("MTLS") | {
        "ssl.certificate.location": s / "v1.pem",
        "ssl.key.location": s / "v1.pem",
    }
    run_program("kcat", "-F", s.file(settings), "-L", timeout=60)


def test_a_command_checks_the_host_name_in_a_server_certificate(s):
    succeeds(s, s.java("V1"))
    by_address = {"bootstrap.servers": f"127.0.0.1:{s.port('V1')}"}
    assert "not valid for the host name" in fails(s, s.java("V1") | by_address)


def test_a_command_names_the_wrong_password_of_a_store(s):
    assert "ssl.key.password is wrong" in fails(s, s.java("MTLS") | key_store(s, "ec.jks"))


def test_a_weak_key_is_refused_with_a_remedy(s, tmp_path):
    assert "keytool -genkeypair" in refused_start(s, tmp_path, key_store(s, "rsa1024.pem"))


@pytest.mark.parametrize("name", ["rsa1024", "pinned-rsa1024"])
def test_a_peers_weak_key_is_named(s: Setup, name: str) -> None:
    context = ssl.create_default_context(cafile=s / "ca.crt")
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    # The recorded CA has no key usage, which Python's strict mode requires.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(s / f"{name}.pem")
    with (
        logs(s, "has an RSA key of fewer than 2048 bits"),
        socket.create_connection(("127.0.0.1", s.port("MTLS")), 30) as tcp,
        context.wrap_socket(tcp, server_hostname="localhost") as tls,
        pytest.raises(ssl.SSLError),
    ):
        tls.recv(1)


def presented(s, listener):
    with socket.create_connection(("127.0.0.1", s.port(listener)), 30) as tcp:
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with context.wrap_socket(tcp) as tls:
            return ssl.DER_cert_to_PEM_cert(tls.getpeercert(binary_form=True))


def test_a_replaced_file_is_loaded_unless_it_is_worse(s):
    s.issue("localhost-renewed")
    s.issue("localhost-elsewhere", "subjectAltName=DNS:elsewhere")
    s.issue("localhost-expired", until=2021)
    shutil.copy(s / "localhost-renewed.pem", s / "current.pem")
    for file, reason in [
        ("localhost-renewed.pem", "loaded its key store"),
        ("ca.key", "no certificate for the private key"),
        ("alice.pem", "ssl.allow.dn.changes"),
        ("localhost-elsewhere.pem", "ssl.allow.san.changes"),
        ("localhost-expired.pem", "has expired"),
    ]:
        with logs(s, reason):
            shutil.copy(s / file, s / "current.pem")
            assert presented(s, "RENEWED") == s.read("localhost-renewed.crt")


def test_dynamic_settings_replace_a_listeners_stores(s):
    key = "listener.name.ssl.ssl.keystore.location"
    s.issue("localhost-dynamic")
    assert configure(s.node, 4, "1", **{key: s / "localhost-dynamic.p12"})[0] == 0
    wait("the new certificate", lambda: presented(s, "SSL") == s.read("localhost-dynamic.crt"))
    os.mkfifo(s / "pipe")
    for name, change, message in [
        ("1", {key: s / "alice.p12"}, "ssl.allow.dn.changes"),
        ("1", {key: s / "pipe"}, "not a regular file"),
        ("1", {key.replace("location", "password"): "x"}, "password is wrong"),
        ("1", {key.replace(".ssl.", ".plaintext.", 1): "x"}, "names no TLS listener"),
        ("1", {"ssl.keystore.location": "x"}, "only per-listener using the listener prefix"),
        ("", {key: "x"}, "broker id must be specified"),
    ]:
        code, text = configure(s.node, 4, name, **change)
        assert code != 0 and message in text, text
    resources = [{"ResourceType": 4, "ResourceName": "1", "ConfigurationKeys": [key]}]
    [entry] = ask(s.node, "DescribeConfigs", 4, {"Resources": resources})["Results"][0]["Configs"]
    assert entry["Value"] == s / "localhost-dynamic.p12"
    # A trust store that gains a CA.
    client = s.java("JKS") | key_store(s, "sibling.pem") | {"ssl.truststore.location": s / "ec.jks"}
    fails(s, client)
    with logs(s, "Listener JKS loaded"):
        assert (
            configure(s.node, 4, "1", **{"listener.name.jks.ssl.truststore.location": s / "stranger.crt"})[0]
            == 0
        )
    succeeds(s, client)


@pytest.fixture
def restartable(tmp_path):
    with Standalone(tmp_path) as cluster:
        s = Setup(cluster.data, cluster.base)
        s.node = cluster.add("node", s.server())
        yield s


def test_a_missing_dynamic_trust_store_does_not_fall_back_to_a_wider_one(restartable):
    s = restartable
    key, client = "listener.name.mtls.ssl.truststore.location", s.java("MTLS")
    shutil.copy(RECORDED / "stranger.crt", s / "strict.crt")
    succeeds(s, client)
    with logs(s, "Listener MTLS loaded"):
        assert configure(s.node, 4, "1", **{key: s / "strict.crt"})[0] == 0
    fails(s, client)
    os.remove(s / "strict.crt")
    with logs(s, "trusts no certificate"):
        s.node.stop()
        s.node.start()
        s.node.ready()
    fails(s, client)
    with logs(s, "Listener MTLS loaded"):
        assert configure(s.node, 4, "1", **{key: None})[0] == 0
    succeeds(s, client)


def test_a_kerberos_setting_is_stored_with_a_warning(s):
    with logs(s, "Kerberos is not implemented"):
        assert configure(s.node, 4, "1", **{"sasl.kerberos.min.time.before.relogin": "1"})[0] == 0


def node_settings(s, cluster, index, store):
    ports = [f"SSL://127.0.0.1:{cluster.base + 2 * index}", f"CONTROLLER://127.0.0.1:{cluster.base + 100}"]
    return (
        key_store(s, store)
        | s.trust_store()
        | {
            "listeners": ",".join(ports if index == 0 else ports[:1]),
            "listener.security.protocol.map": "SSL:SSL,CONTROLLER:SSL",
            "inter.broker.listener.name": "SSL",
            "ssl.endpoint.identification.algorithm": "",
            "minikafka.node.subjects": "CN=v1",
        }
    )


@covers("ssl.allow.dn.changes", "ssl.allow.san.changes")
def test_nodes_accept_a_renewed_certificate_but_not_version_1(s, tmp_path):
    shutil.copy(s / "localhost.pem", s / "shared.pem")
    with Standalone(tmp_path) as cluster:
        allow = {"ssl.allow.dn.changes": "true", "ssl.allow.san.changes": "true"}
        first = cluster.add("node", node_settings(s, cluster, 0, "shared.pem") | allow)
        s.issue("other", "subjectAltName=DNS:other")
        shutil.copy(s / "other.pem", s / "shared.pem")
        second = cluster.add("broker", node_settings(s, cluster, 1, "shared.pem"))
        second.child.kill()
        second.child.wait()
        shutil.copy(s / "sibling.pem", s / "shared.pem")
        words = [
            BINARY,
            "broker",
            "--config",
            tmp_path / "node-2.properties",
            "-X",
            f"ssl.keystore.location={s / 'v1.pem'}",
        ]
        with node_process(words, stdout=subprocess.DEVNULL):
            wait("the refusal", lambda: "is X.509 v1, which cannot identify a node" in first.log())
        assert "keeps its old stores" in first.log() and "other nodes would reject" in first.log()
