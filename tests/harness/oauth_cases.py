"""An OAuth provider for tests, and logins with good and bad tokens. The same cases run against Kafka and minikafka.

    PYTHONPATH=tests/e2e:tests/compatibility python tests/harness/oauth_cases.py     # starts Kafka and records its responses

OpenSSL signs the tokens, so they do not depend on the code under test.
"""

import base64
import hashlib
import hmac
import http.server
import json
import os
import ssl
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from cluster import ROOT, probe
from secured import Setup
from standalone import Standalone

RECORDED = ROOT / "tests" / "oracle" / "oauth-kafka-4.4.json"
PACKAGE = "org.apache.kafka.common.security.oauthbearer"
ISSUER, AUDIENCE, LIFETIME, MAX_SESSION = "https://issuer.example", "kafka", 600, 120
KEY_OPTIONS = {
    "RSA": "RSA -pkeyopt rsa_keygen_bits:2048",
    "weak": "RSA -pkeyopt rsa_keygen_bits:1024",
    "P-256": "EC -pkeyopt ec_paramgen_curve:P-256",
    "P-384": "EC -pkeyopt ec_paramgen_curve:P-384",
    "P-521": "EC -pkeyopt ec_paramgen_curve:P-521",
    "Ed25519": "ED25519",
}
COORDINATE_BYTES = {"P-256": 32, "P-384": 48, "P-521": 66, "Ed25519": 32}


def encode(data):
    data = data if isinstance(data, bytes) else json.dumps(data).encode()
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def respelled(jwk, kid, spell):
    """The key under another id, with its numbers encoded by `spell`."""
    numbers = {name: base64.urlsafe_b64decode(it + "==") for name, it in jwk.items() if name in {*"nexy"}}
    return jwk | {name: spell(it).decode() for name, it in numbers.items()} | {"kid": kid}


def openssl(arguments, data=b""):
    return subprocess.run(["openssl", *arguments.split()], input=data, capture_output=True, check=True).stdout


def module(**options):
    pairs = "".join(f' {name}="{value}"' for name, value in options.items())
    return f"{PACKAGE}.OAuthBearerLoginModule required{pairs};"


class Key:
    def __init__(self, directory, name, kind):
        self.file, self.kind, self.size = directory / f"{name}.signing", kind, COORDINATE_BYTES.get(kind)
        openssl(f"genpkey -algorithm {KEY_OPTIONS[kind]} -out {self.file}")
        public = openssl(f"pkey -in {self.file} -pubout -outform DER")
        if kind == "Ed25519":
            fields = {"kty": "OKP", "crv": kind, "x": encode(public[-32:])}
        elif self.size:
            x, y = public[-2 * self.size : -self.size], public[-self.size :]
            fields = {"kty": "EC", "crv": kind, "x": encode(x), "y": encode(y)}
        else:
            modulus = openssl(f"rsa -in {self.file} -modulus -noout").decode().split("=")[1]
            # With a leading zero, as providers in Java often write it.
            fields = {"kty": "RSA", "n": encode(bytes.fromhex("00" + modulus.strip())), "e": "AQAB"}
        self.jwk = fields | {"kid": name}

    def sign(self, algorithm, data):
        if self.kind == "Ed25519":
            self.file.with_suffix(".input").write_bytes(data)
            return openssl(f"pkeyutl -sign -rawin -inkey {self.file} -in {self.file.with_suffix('.input')}")
        padding = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest" * algorithm.startswith("PS")
        signature = openssl(f"dgst -sha{algorithm[2:]} -sign {self.file} {padding}", data)
        if not self.size:
            return signature
        numbers = openssl("asn1parse -inform DER", signature).decode().splitlines()[1:]
        return b"".join(int(line.rsplit(":", 1)[1], 16).to_bytes(self.size) for line in numbers)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        provider = self.server.provider
        provider.requests.append((self.path, self.headers, self.body()))
        status, body = provider.responses.get(self.path, (404, {}))
        body = body() if callable(body) else body
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET

    def body(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()

    def log_message(self, *_):
        """Keeps the tests' output quiet."""


class Provider:
    """Serves `responses`, a status and a body for each path, at `http` and at `https`."""

    def __init__(self, setup):
        kinds = {"rsa": "RSA", "other": "RSA", "weak": "weak"} | {kind: kind for kind in COORDINATE_BYTES}
        self.keys = {name: Key(setup.directory, name, kind) for name, kind in kinds.items()}
        published = [key.jwk for name, key in self.keys.items() if name != "other"]
        published.append(self.keys["rsa"].jwk | {"kid": "pinned", "alg": "RS256"})
        published.append(self.keys["rsa"].jwk | {"kid": "encryption", "use": "enc"})
        published.append({"kty": "future", "kid": "future"})
        for name in ("rsa", *COORDINATE_BYTES):
            published.append(respelled(self.keys[name].jwk, f"standard {name}", base64.b64encode))
        published.append(respelled(self.keys["rsa"].jwk, "wrapped", base64.encodebytes))
        self.jwks = {"keys": published}
        self.responses, self.requests = {"/jwks": (200, self.jwks)}, []
        self.servers = [http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) for _ in range(2)]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(setup / "localhost.pem")
        self.servers[1].socket = context.wrap_socket(self.servers[1].socket, server_side=True)
        self.http, self.https = (
            f"{scheme}://localhost:{it.server_port}"
            for scheme, it in zip(["http", "https"], self.servers, strict=True)
        )

    def __enter__(self):
        for server in self.servers:
            server.provider = self
            threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_):
        for server in self.servers:
            server.shutdown()
            server.server_close()

    def count(self, path):
        return sum(it == path for it, _, _ in self.requests)

    def token(self, key="rsa", alg="RS256", header=None, **claims):
        """Numbers in `exp`, `iat` and `nbf` are seconds from now. None removes a claim or a header."""
        claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": "alice", "iat": -5, "exp": LIFETIME} | claims
        for name in ("exp", "iat", "nbf"):
            if isinstance(claims.get(name), int | float):
                claims[name] += int(time.time())
        parts = [{"alg": alg, "kid": key} | (header or {}), claims]
        signed = ".".join(encode({name: it for name, it in part.items() if it is not None}) for part in parts)
        if alg == "none":
            return f"{signed}."
        if alg == "HS256":
            secret = self.keys[key].jwk["n"].encode()
            return f"{signed}.{encode(hmac.digest(secret, signed.encode(), hashlib.sha256))}"
        return f"{signed}.{encode(self.keys[key].sign(alg, signed.encode()))}"


def listeners(setup, provider):
    """The listeners of the cases, with settings that are also valid for Kafka."""
    (setup.directory / "jwks.json").write_text(json.dumps(provider.jwks))
    signed = {
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "oauthbearer.sasl.jaas.config": module(),
        "oauthbearer.sasl.server.callback.handler.class": f"{PACKAGE}.OAuthBearerValidatorCallbackHandler",
    }
    origin = {
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": f"x,{AUDIENCE}",
    }
    lenient = {
        "oauthbearer.sasl.oauthbearer.jwks.endpoint.url": f"file:{setup / 'jwks.json'}",
        "oauthbearer.sasl.oauthbearer.allow.unverified.audience": "true",
        "oauthbearer.sasl.oauthbearer.allow.unverified.issuer": "true",
        "oauthbearer.sasl.oauthbearer.sub.claim.name": "azp",
        "oauthbearer.sasl.oauthbearer.clock.skew.seconds": 0,
        "oauthbearer.sasl.oauthbearer.jwt.validator.class": f"{PACKAGE}.BrokerJwtValidator",
        "oauthbearer.connections.max.reauth.ms": MAX_SESSION * 1000,
    }
    unsecured = module(unsecuredLoginStringClaim_sub="admin", unsecuredValidatorRequiredScope="write")
    own = {
        "SIGNED": signed | origin | {"sasl.oauthbearer.jwks.endpoint.url": f"{provider.http}/jwks"},
        "LENIENT": signed | lenient,
        "UNSECURED": {"sasl.enabled.mechanisms": "OAUTHBEARER", "oauthbearer.sasl.jaas.config": unsecured},
    }
    return {name: ("SASL_PLAINTEXT", settings) for name, settings in own.items()}


def message(token, authzid="", extensions=""):
    return f"n,{authzid},\x01auth=Bearer {token}\x01{extensions}\x01".encode()


def cases(p):
    """Each case has a listener, and the first message of each login on one connection."""
    good, unsigned = p.token(), {"alg": "none", "header": {"kid": None}}
    head, claims, signature = good.split(".")
    signed = {
        "good": good,
        "RS512": p.token(alg="RS512"),
        "PS256": p.token(alg="PS256"),
        "ES256": p.token("P-256", "ES256"),
        "ES384": p.token("P-384", "ES384"),
        "ES512": p.token("P-521", "ES512"),
        "EdDSA": p.token("Ed25519", "EdDSA"),
        "standard base64: RSA": p.token(header={"kid": "standard rsa"}),
        "standard base64: P-256": p.token("P-256", "ES256", header={"kid": "standard P-256"}),
        "standard base64: P-384": p.token("P-384", "ES384", header={"kid": "standard P-384"}),
        "standard base64: P-521": p.token("P-521", "ES512", header={"kid": "standard P-521"}),
        "standard base64: Ed25519": p.token("Ed25519", "EdDSA", header={"kid": "standard Ed25519"}),
        "base64 with line breaks": p.token(header={"kid": "wrapped"}),
        "expired": p.token(iat=-200, exp=-100),
        "expired within the clock skew": p.token(iat=-200, exp=-1),
        "fractional expiry": p.token(exp=LIFETIME - 0.5),
        "expiry as text": p.token(exp="9999999999"),
        "no expiry": p.token(exp=None),
        "no time of issue": p.token(iat=None),
        "issued in the future": p.token(iat=100),
        "issued after its expiry": p.token(iat=2 * LIFETIME),
        "not valid yet": p.token(nbf=300),
        "not valid yet within the clock skew": p.token(nbf=25),
        "start as text": p.token(nbf="9999999999"),
        "wrong issuer": p.token(iss=ISSUER + "/"),
        "no issuer": p.token(iss=None),
        "list of issuers": p.token(iss=[ISSUER]),
        "wrong audience": p.token(aud="billing"),
        "no audience": p.token(aud=None),
        "list of audiences": p.token(aud=["billing", AUDIENCE]),
        "no subject": p.token(sub=None),
        "blank subject": p.token(sub=" "),
        "number as subject": p.token(sub=7),
        "scopes": p.token(scope="read write"),
        "empty scope": p.token(scope=""),
        "unknown key": p.token("other"),
        "no key id": p.token(header={"kid": None}),
        "signed with another key": p.token("other", header={"kid": "rsa"}),
        "key of another type": p.token("P-256", "ES256", header={"kid": "rsa"}),
        "key for another algorithm": p.token(alg="PS256", header={"kid": "pinned"}),
        "key for encryption": p.token(header={"kid": "encryption"}),
        "weak key": p.token("weak"),
        "public key as HMAC secret": p.token(alg="HS256"),
        "critical extension": p.token(header={"crit": ["x"], "x": 1}),
        "altered claims": f"{head}.{p.token(sub='admin').split('.')[1]}.{signature}",
        "signature removed": f"{head}.{claims}.",
        "unsigned": p.token(**unsigned),
        "malformed: one part": "opaque",
        "malformed: four parts": f"{good}.x",
        "malformed: no JSON": "a.b.c",
    }
    unsecured = {
        "unsecured: good": p.token(**unsigned, scope=["read", "write"]),
        "unsecured: one scope": p.token(**unsigned, scope="write"),
        "unsecured: scopes in one string": p.token(**unsigned, scope="read write"),
        "unsecured: scope missing": p.token(**unsigned, scope="read"),
        "unsecured: expired": p.token(**unsigned, scope="write", exp=-1),
        "unsecured: issued in the future": p.token(**unsigned, scope="write", iat=100),
        "unsecured: signed": p.token(scope="write"),
    }
    lenient = {
        "lenient: any issuer and audience": p.token(iss="x", aud=None, azp="alice"),
        "lenient: subject in the usual claim": good,
        "lenient: just expired": p.token(azp="alice", exp=-1),
    }
    messages = {
        "empty message": [b""],
        "message without auth": [b"n,,\x01host=h\x01\x01"],
        "another scheme": [message(good).replace(b"Bearer", b"Basic")],
        "extensions": [message(good, extensions="pool=1\x01")],
        "own authorization id": [message(good, "a=alice")],
        "another authorization id": [message(good, "a=bob")],
        "again with a longer token": [message(good), message(p.token(exp=2 * LIFETIME))],
        "again with an expired token": [message(good), message(signed["expired"])],
        "again as another user": [message(good), message(p.token(sub="bob"))],
    }
    tokens = {"SIGNED": signed, "UNSECURED": unsecured, "LENIENT": lenient}
    found = {name: (at, [message(it)]) for at, each in tokens.items() for name, it in each.items()}
    return found | {name: ("SIGNED", logins) for name, logins in messages.items()}


def connect(setup, listener):
    return probe.Conn(("127.0.0.1", setup.port(listener)), 30)


def log_in(connection, first):
    """Returns the responses of one exchange, in which a challenge is acknowledged."""
    assert connection.call("SaslHandshake", 1, {"Mechanism": "OAUTHBEARER"})["ErrorCode"] == 0
    responses = []
    for token in (first, b"\x01"):
        response = connection.call("SaslAuthenticate", 2, {"AuthBytes": token})
        if response == "closed":
            return [*responses, response]
        challenge = response["AuthBytes"]
        responses.append(
            {
                "error": response["ErrorCode"],
                "message": response["ErrorMessage"] or None,
                "challenge": challenge.decode() if isinstance(challenge, bytes) else challenge,
                # Two minutes are more than any delay of the test.
                "session minutes": -(-response["SessionLifetimeMs"] // 120_000) * 2,
            }
        )
        if not challenge:
            break
    return responses


def is_served(connection):
    return connection.call("Metadata", 12, {"Topics": []}) != "closed"


def run_case(setup, listener, logins, pause=0):
    connection, responses = connect(setup, listener), []
    with connection.s:
        for first in logins:
            time.sleep(pause * bool(responses))
            responses += log_in(connection, first)
        return [*responses, "served" if is_served(connection) else "closed"]


def record():
    from security import apache_kafka

    with tempfile.TemporaryDirectory() as directory, Standalone(Path(directory)) as cluster:
        setup = Setup(cluster.data, cluster.base)
        with Provider(setup) as provider:
            setup.listeners = {"PLAINTEXT": ("PLAINTEXT", {})} | listeners(setup, provider)
            allowed = f"{provider.http}/jwks,file:{setup / 'jwks.json'}"
            os.environ["JAVA_TOOL_OPTIONS"] = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={allowed}"
            with apache_kafka(setup):
                # Kafka lets a connection authenticate again only once in a second.
                found = {name: run_case(setup, *case, pause=1.1) for name, case in cases(provider).items()}
    lines = (f"{json.dumps(name)}: {json.dumps(responses)}" for name, responses in found.items())
    RECORDED.write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    record()
