"""Keys and certificates in the forms that Java accepts, those that stay refused, and their renewal."""

import copy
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
from isolation import require
from logins import fails, logs, refused_start, succeeds
from prerequisites import has
from secured import NEW_KEY, PASSWORD, Setup
from standalone import Standalone

KEY_PASSWORD = "schlüssel-secret"
EXTENSIONS = {
    "ca": "basicConstraints=critical,CA:TRUE",
    "leaf": "basicConstraints=CA:FALSE",
    "host": "subjectAltName=DNS:localhost",
    "ip": "subjectAltName=IP:10.1.1.1",
    "server": "extendedKeyUsage=serverAuth",
    "any-purpose": "extendedKeyUsage=anyExtendedKeyUsage\nkeyUsage=digitalSignature",
    "encipher": "keyUsage=keyAgreement",
    "policies": "certificatePolicies=critical,1.2.3.4",
    "crl-signer": "basicConstraints=CA:TRUE\nkeyUsage=cRLSign",
    "team": "basicConstraints=CA:TRUE\nkeyUsage=keyCertSign\nnameConstraints=critical,permitted;DNS:team.test",
    "constrained": "basicConstraints=CA:TRUE\nnameConstraints=critical,permitted;dirName:name\n[name]\nO=other",
    "qualifier": "certificatePolicies=critical,@policy\n[policy]\npolicyIdentifier=1.2.3.4\nCPS.1=http://a.test",
    "unknown": "1.2.3.4=critical,ASN1:NULL",
    "other-name": "subjectAltName=dirName:name\n[name]\nO=other",
    "own-email": "subjectAltName=email:a@corp.test",
    "other-email": "subjectAltName=email:a@other.test",
    "other-host": "subjectAltName=DNS:other.test",
    "explicit": "basicConstraints=CA:TRUE\npolicyConstraints=critical,requireExplicitPolicy:0",
    "maps-any": "basicConstraints=CA:TRUE\npolicyMappings=critical,2.5.29.32.0:1.2.3.4",
    "company": """basicConstraints=critical,CA:TRUE
        certificatePolicies=critical,1.2.3.4
        inhibitAnyPolicy=critical,0
        policyMappings=critical,1.2.3.4:1.2.3.5
        policyConstraints=critical,inhibitPolicyMapping:0
        nameConstraints=critical,@constraints
        [constraints]
        permitted;dirName=corp
        permitted;DNS=localhost
        permitted;email=corp.test
        permitted;IP=10.0.0.0/255.0.0.0
        excluded;dirName=board
        [corp]
        O=corp
        [board]
        O=corp
        OU=board""",
}
# Certificates under a company's CAs: the issuers, the extensions, the subject, and why it is refused.
COMPANY = {
    "employee": (["company"], "policies", "/O=corp/CN=localhost", None),
    "v1-employee": (["company"], None, "/O=corp/CN=localhost", None),
    "upper-case": (["company"], "own-email", "/O=CORP/OU=sales/CN=svc_orders", None),
    "own-address": (["company"], "leaf", "/O=corp/CN=10.1.1.1", None),
    "in-division": (["division", "company"], "host", "/O=corp/CN=a", None),
    "in-company-root": (["company-root"], "host", "/O=corp/CN=a", None),
    "number": (["company"], "leaf", "/O=corp/CN=12345", None),
    "initials": (["company"], "leaf", "/O=corp/CN=J.R.", None),
    "user-of-company-root": (["company-root"], "leaf", "/O=corp/CN=alice", None),
    "full-width": (["company"], "host", "/O=corp/OU=\uff42oard/CN=a", "directory name outside"),
    "outside-company-root": (["company-root"], "host", "/O=other/CN=a", "directory name outside"),
    "longer-value": (["company"], "host", "/O=corporation/CN=a", "directory name outside"),
    "other-order": (["company"], "host", "/CN=a/O=corp", "directory name outside"),
    "two-values": (["company"], "host", "/O=corp+OU=x/CN=a", "directory name outside"),
    "excluded": (["company"], "host", "/O=corp/OU=Board/CN=a", "directory name outside"),
    "other-name": (["company"], "other-name", "/O=corp/CN=localhost", "directory name outside"),
    "in-outsider": (["outsider", "company"], "host", "/O=corp/CN=a", "directory name outside"),
    "other-email": (["company"], "other-email", "/O=corp/CN=localhost", "email address outside"),
    "subject-email": (["company"], "leaf", "/O=corp/emailAddress=a@other.test", "email address outside"),
    "other-host": (["company"], "other-host", "/O=corp/CN=a", "subjectAltName outside"),
    "other-address": (["company"], "leaf", "/O=corp/CN=11.1.1.1", "common name is outside"),
    "forged-company": (["false-company"], "host", "/O=corp/CN=a", "not signed by a trusted CA"),
    "qualifier": (["ca"], "qualifier", "a", "a policy with a qualifier"),
    "unknown": (["ca"], "unknown", "a", "critical extension that is not supported"),
    "under-explicit": (["explicit"], "leaf", "a", "requireExplicitPolicy"),
    "under-maps-any": (["maps-any"], "leaf", "a", "critical extension that is not supported"),
    "under-weak": (["weak"], "leaf", "a", "issuer with an RSA key of fewer than 2048 bits"),
}


def sign(s, name, ca="ca", kind=None, subject=None, flags="", key=NEW_KEY, chain=()):
    """Writes NAME.key, NAME.crt and NAME.pem. Without a `kind` of extensions, the certificate has version 1."""
    subject = subject if subject and subject.startswith("/") else f"/CN={subject or name}"
    s.openssl(f"req {key} -utf8 -subj {subject} -keyout {name}.key -out request")
    (s.directory / "extensions").write_text(EXTENSIONS.get(kind, ""))
    signer = f"-CA {ca}.crt -CAkey {ca}.key" if ca else f"-signkey {name}.key"
    s.openssl(
        f"x509 -req -in request {signer} {'-extfile extensions' if kind else ''} {flags} -out {name}.crt"
    )
    s.concatenate(f"{name}.pem", f"{name}.key", f"{name}.crt", *(f"{it}.crt" for it in chain))


def keytool(s, arguments):
    words = ["keytool", "-J-XX:TieredStopAtLevel=1", *arguments.split(), "-storepass", PASSWORD, "-noprompt"]
    environment = os.environ | {"LC_ALL": "C.UTF-8"}
    subprocess.run(words, cwd=s.directory, env=environment, capture_output=True, check=True)


def write_stores(s):
    curve = NEW_KEY.replace("P-256", "{}").format
    for name, ca, kind in [
        ("v1", "ca", None),
        ("v1root", None, None),
        ("under-v1root", "v1root", "leaf"),
        ("intermediate", "ca", "ca"),
        ("constrained", "ca", "constrained"),
        ("stranger", None, "ca"),
        ("pinned", "stranger", "leaf"),
        ("pinned-v1", "stranger", None),
        ("pinned-server", "stranger", "server"),
        ("sibling", "stranger", "leaf"),
        ("under-pinned", "pinned", "leaf"),
        ("under-pinned-v1", "pinned-v1", "leaf"),
        ("server-only", "ca", "server"),
        ("any-purpose", "ca", "any-purpose"),
        ("encipher", "ca", "encipher"),
        ("policies", "ca", "policies"),
        ("crl-signer", "ca", "crl-signer"),
        ("crl-root", None, "crl-signer"),
        ("under-crl-root", "crl-root", "leaf"),
        ("team", "ca", "team"),
        ("bob", "ca", "leaf"),
        ("company", "ca", "company"),
        ("company-root", None, "company"),
        ("explicit", "ca", "explicit"),
        ("maps-any", "ca", "maps-any"),
    ]:
        sign(s, name, ca, kind)
    sign(s, "under-crl-signer", "crl-signer", "leaf", chain=["crl-signer"])
    sign(s, "in-team", "team", "leaf", subject="a.team.test", chain=["team"])
    sign(s, "outside-team", "team", "leaf", subject="localhost", chain=["team"])
    sign(s, "old-intermediate", kind="ca", subject="intermediate", flags="-days -1")
    sign(s, "renewed-issuer", "intermediate", "leaf", chain=["old-intermediate", "intermediate"])
    sign(s, "v1-in-chain", "intermediate", chain=["intermediate"])
    sign(s, "v1-constrained", "constrained", chain=["constrained"])
    sign(s, "under-v1", "v1", "leaf", chain=["v1"])
    sign(s, "v1-under-v1", "v1", chain=["v1"])
    sign(s, "v1-expired", flags="-days -1")
    sign(s, "pinned-expired", "stranger", "leaf", flags="-days -1")
    sign(s, "same-subject", "stranger", "leaf", subject="pinned")
    sign(s, "false-ca", None, "ca", subject="ca")
    sign(s, "v1-forged", "false-ca")
    sign(s, "sha512", kind="leaf", flags="-sha512")
    sign(s, "sha1", kind="leaf", flags="-sha1")
    sign(s, "p521-ca", "ca", "ca", key=curve("P-521"))
    sign(s, "p521", "p521-ca", "leaf", flags="-sha512", key=curve("P-521"), chain=["p521-ca"])
    sign(s, "v1-server", subject="localhost")
    sign(s, "ip-only", kind="ip", subject="localhost")
    sign(s, "rsa1024", key="-newkey rsa:1024 -nodes")
    sign(s, "pinned-rsa1024", "stranger", "leaf", key="-newkey rsa:1024 -nodes")
    sign(s, "weak", kind="ca", key="-newkey rsa:1024 -nodes")
    sign(s, "division", "company", "ca", "/O=corp/OU=division")
    sign(s, "outsider", "company", "ca", "/O=other")
    sign(s, "false-company", "false-ca", "company")
    for name, (issuers, kind, subject, _) in COMPANY.items():
        sign(s, name, issuers[0], kind, subject, chain=issuers)
    sign(s, "old-key", kind="ca", subject="intermediate")
    sign(s, "rekeyed-issuer", "intermediate", "leaf", chain=["old-key", "intermediate"])
    s.openssl("x509 -in ca.crt -outform DER -out ca.der")
    trusted = ["ca", "v1root", "pinned", "pinned-v1", "pinned-expired", "pinned-server", "crl-root"]
    trusted += ["company-root", "pinned-rsa1024"]
    s.concatenate("trusted.pem", *(f"{name}.crt" for name in trusted))


def write_java_stores(s):
    generate = "-genkeypair -alias a -dname CN=localhost -keyalg EC"
    keytool(s, f"{generate} -keystore ec.p12")
    keytool(s, f"{generate} -groupname secp384r1 -keystore ec.jks -storetype JKS -keypass {KEY_PASSWORD}")
    keytool(s, "-importcert -alias ca -file ca.crt -keystore trust.jks -storetype JKS")
    keytool(
        s,
        f"-importkeystore -srckeystore alice.p12 -srcstorepass {PASSWORD} -destkeystore alice.jks -deststoretype JKS",
    )


def key_store(s, file):
    return {"ssl.keystore.location": s / file}


@pytest.fixture(scope="module")
def s(tmp_path_factory):
    with Standalone(tmp_path_factory.mktemp("keys")) as cluster:
        s = Setup(cluster.data, cluster.base)
        write_stores(s)
        shutil.copy(s / "localhost.pem", s / "current.pem")
        required = {"ssl.client.auth": "required"}
        s.listeners |= {
            "MTLS": ("SSL", required | {"ssl.truststore.location": s / "trusted.pem"}),
            "V1": ("SSL", key_store(s, "v1-server.pem")),
            "IP": ("SSL", key_store(s, "ip-only.pem")),
            "COMPANY": ("SSL", key_store(s, "employee.pem")),
            "TEAM": ("SSL", key_store(s, "outside-team.pem")),
            "ALICE": (
                "SSL",
                required
                | {
                    "ssl.truststore.type": "PKCS12",
                    "ssl.truststore.location": s / "alice.p12",
                    "ssl.truststore.password": PASSWORD,
                },
            ),
            "RENEWED": ("SSL", key_store(s, "current.pem")),
        }
        if has("keytool"):
            write_java_stores(s)
            s.listeners |= {
                "EC": ("SSL", key_store(s, "ec.p12")),
                "JKS": (
                    "SSL",
                    key_store(s, "ec.jks")
                    | required
                    | {"ssl.key.password": KEY_PASSWORD, "ssl.truststore.location": s / "trust.jks"},
                ),
            }
        s.node = cluster.add("node", s.server())
        yield s


@pytest.mark.parametrize("protocol", ["TLSv1.2", "TLSv1.3"])
@pytest.mark.parametrize(
    "name",
    [
        "v1",
        "v1-in-chain",
        "under-v1root",
        "pinned",
        "pinned-v1",
        "sha512",
        "p521",
        "any-purpose",
        "in-team",
        "renewed-issuer",
        "rekeyed-issuer",
        "policies",
        *(name for name, (*_, reason) in COMPANY.items() if not reason),
    ],
)
def test_an_accepted_client_certificate(s, name, protocol):
    succeeds(s, s.java("MTLS") | key_store(s, f"{name}.pem") | {"ssl.protocol": protocol})


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("v1-expired", "expired"),
        ("v1-forged", "not signed by a trusted CA"),
        ("v1-constrained", "directory name outside"),
        ("under-v1", "not an X.509 v3 CA"),
        ("v1-under-v1", "not an X.509 v3 CA"),
        ("sibling", "not signed by a trusted CA"),
        ("same-subject", "not signed by a trusted CA"),
        ("under-pinned", "not signed by a trusted CA"),
        ("under-pinned-v1", "not signed by a trusted CA"),
        ("pinned-expired", "expired"),
        ("pinned-server", "a client needs clientAuth"),
        ("server-only", "a client needs clientAuth"),
        ("encipher", "keyUsage without digitalSignature"),
        ("under-crl-signer", "keyUsage lacks keyCertSign"),
        ("under-crl-root", "keyUsage lacks keyCertSign"),
        ("outside-team", "common name is outside the name constraints"),
        *((name, reason) for name, (*_, reason) in COMPANY.items() if reason),
        ("sha1", "signed with SHA-1; issue it again"),
    ],
)
def test_a_refused_client_certificate(s, name, reason, tmp_path):
    # A listener logs one reason only a few times, so only a new node's log can speak of this certificate.
    with Standalone(tmp_path) as cluster:
        own = copy.copy(s)
        own.base = cluster.base
        own.listeners = {it: s.listeners[it] for it in ("PLAINTEXT", "MTLS")}
        own.node = cluster.add("node", own.server() | key_store(s, "localhost.pem"))

        with logs(own, reason):
            fails(own, own.java("MTLS") | key_store(s, f"{name}.pem"))


def test_a_restricted_ca_cannot_vouch_for_a_broker_by_its_common_name(s):
    assert "common name is outside the name constraints" in fails(s, s.java("TEAM"))


def test_a_key_in_a_trust_store_does_not_make_its_ca_trusted(s):
    succeeds(s, s.java("ALICE") | s.key_store("alice"))
    with logs(s, "not signed by a trusted CA"):
        fails(s, s.java("ALICE") | key_store(s, "bob.pem"))


def test_a_version_1_certificate_works_with_librdkafka(s):
    settings = s.librdkafka("MTLS") | {
        "ssl.certificate.location": s / "v1.crt",
        "ssl.key.location": s / "v1.key",
    }
    subprocess.run(["kcat", "-F", s.file(settings), "-L"], capture_output=True, check=True, timeout=60)


def test_keytools_stores(s):
    require("keytool")

    def trusting(file):
        return {
            "ssl.truststore.type": None,
            "ssl.truststore.location": s / file,
            "ssl.truststore.password": PASSWORD,
        }

    succeeds(s, s.java("EC") | trusting("ec.p12"))
    alice = s.key_store("alice") | key_store(s, "alice.jks") | {"ssl.keystore.type": "JKS"}
    succeeds(s, s.java("JKS") | trusting("ec.jks") | alice)
    succeeds(s, s.java("SSL") | trusting("trust.jks") | {"ssl.truststore.password": None})
    wrong = {"ssl.truststore.password": "wrong"}
    assert "ssl.truststore.password is wrong" in fails(s, s.java("SSL") | trusting("trust.jks") | wrong)
    assert "ssl.key.password is wrong" in fails(s, s.java("MTLS") | key_store(s, "ec.jks"))
    whole = (s.directory / "alice.jks").read_bytes()
    for length in [4, 30, 200, len(whole) - 1]:
        (s.directory / "cut.jks").write_bytes(whole[:length])
        assert "truncated or damaged" in fails(s, s.java("MTLS") | key_store(s, "cut.jks"))


def test_server_certificates_that_java_accepts(s):
    succeeds(s, s.java("SSL") | {"ssl.truststore.location": s / "ca.der"})
    for listener in ["V1", "IP", "COMPANY"]:
        succeeds(s, s.java(listener))
        by_address = {"bootstrap.servers": f"127.0.0.1:{s.port(listener)}"}
        assert "not valid for the host name" in fails(s, s.java(listener) | by_address)
    assert "trusted CA" in fails(s, s.java("V1") | {"ssl.truststore.location": s / "false-ca.crt"})


def test_a_weak_key_is_refused_with_a_remedy(s, tmp_path):
    assert "keytool -genkeypair" in refused_start(s, tmp_path, key_store(s, "rsa1024.pem"))


@pytest.mark.parametrize("name", ["rsa1024", "pinned-rsa1024"])
def test_a_peers_weak_key_is_named(s: Setup, name: str) -> None:
    context = ssl.create_default_context(cafile=s / "ca.crt")
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(s / f"{name}.pem")
    with (
        logs(s, "has an RSA key of fewer than 2048 bits"),
        socket.create_connection(("127.0.0.1", s.port("MTLS")), 30) as tcp,
        context.wrap_socket(tcp, server_hostname="localhost") as tls,
        pytest.raises(ssl.SSLError),
    ):
        tls.recv(1)


@pytest.mark.slow
def test_a_jks_key_is_served_with_its_own_chain(s: Setup) -> None:
    require("keytool")
    sign(s, "former", "stranger", "ca", subject="intermediate")
    s.openssl(f"pkcs12 -export -name localhost -in v1-in-chain.pem -passout pass:{PASSWORD} -out chain.p12")
    for alias, file in [("caroot", "old-intermediate.crt"), ("a", "former.crt"), ("z", "former.crt")]:
        keytool(s, f"-importcert -alias {alias} -file {file} -keystore chain.jks -storetype JKS")
    keytool(s, f"-importkeystore -srckeystore chain.p12 -srcstorepass {PASSWORD} -destkeystore chain.jks")
    succeeds(s, s.java("MTLS") | key_store(s, "chain.jks"))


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
    require("keytool")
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
        sign(s, "stranger", None, "ca")
        s.node = cluster.add("node", s.server())
        yield s


def test_a_missing_dynamic_trust_store_does_not_fall_back_to_a_wider_one(restartable):
    s = restartable
    key, client = "listener.name.mtls.ssl.truststore.location", s.java("MTLS")
    shutil.copy(s / "stranger.crt", s / "strict.crt")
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
