"""Records the certificates and key stores in runtime/security/tests/data, with openssl, keytool and faketime.

    target/e2e-venv/bin/python tests/harness/record_certificates.py

They are valid from 2020 to at least 2099, except those that are meant to have expired.
"""

import shutil
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "e2e"))

from runner import run_program
from secured import NEW_KEY, PASSWORD, Setup

RECORDED = Path(__file__).resolve().parents[2] / "runtime/security/tests/data"
DAYS = 36500
# Of key derivation in PKCS#12 files. With keytool's 10,000, an unoptimised build needs several seconds.
ROUNDS = 100
UTF_8 = {"LC_ALL": "C.UTF-8"}
# The files to keep besides the key stores.
SINGLE_FILES = ["ca.crt", "ca.der", "ca.key", "false-ca.crt", "stranger.crt", "alice.p12", "ec.p12"]
# These only issue others, so no test loads their keys.
ISSUERS = """v1root intermediate old-intermediate old-key former constrained stranger crl-signer crl-root
team company company-root false-company false-ca explicit maps-any p521-ca weak division outsider"""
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
# Certificates under a company's CAs: the issuers, the extensions and the subject.
COMPANY = {
    "employee": (["company"], "policies", "/O=corp/CN=localhost"),
    "v1-employee": (["company"], None, "/O=corp/CN=localhost"),
    "upper-case": (["company"], "own-email", "/O=CORP/OU=sales/CN=svc_orders"),
    "own-address": (["company"], "leaf", "/O=corp/CN=10.1.1.1"),
    "in-division": (["division", "company"], "host", "/O=corp/CN=a"),
    "in-company-root": (["company-root"], "host", "/O=corp/CN=a"),
    "number": (["company"], "leaf", "/O=corp/CN=12345"),
    "initials": (["company"], "leaf", "/O=corp/CN=J.R."),
    "user-of-company-root": (["company-root"], "leaf", "/O=corp/CN=alice"),
    "full-width": (["company"], "host", "/O=corp/OU=\uff42oard/CN=a"),
    "outside-company-root": (["company-root"], "host", "/O=other/CN=a"),
    "longer-value": (["company"], "host", "/O=corporation/CN=a"),
    "other-order": (["company"], "host", "/CN=a/O=corp"),
    "two-values": (["company"], "host", "/O=corp+OU=x/CN=a"),
    "excluded": (["company"], "host", "/O=corp/OU=Board/CN=a"),
    "other-name": (["company"], "other-name", "/O=corp/CN=localhost"),
    "in-outsider": (["outsider", "company"], "host", "/O=corp/CN=a"),
    "other-email": (["company"], "other-email", "/O=corp/CN=localhost"),
    "subject-email": (["company"], "leaf", "/O=corp/emailAddress=a@other.test"),
    "other-host": (["company"], "other-host", "/O=corp/CN=a"),
    "other-address": (["company"], "leaf", "/O=corp/CN=11.1.1.1"),
    "forged-company": (["false-company"], "host", "/O=corp/CN=a"),
    "qualifier": (["ca"], "qualifier", "a"),
    "unknown": (["ca"], "unknown", "a"),
    "under-explicit": (["explicit"], "leaf", "a"),
    "under-maps-any": (["maps-any"], "leaf", "a"),
    "under-weak": (["weak"], "leaf", "a"),
}


class Recording(Setup):
    def openssl(self, arguments: str) -> None:
        """Runs with a clock in the past, because openssl 3.0 has no flag for the start of the validity."""
        if arguments.startswith("req -x509"):
            arguments += f" -days {DAYS}"
        run_program("faketime", "2020-01-01", "openssl", *arguments.split(), cwd=self.directory, env=UTF_8)

    def keytool(self, arguments: str) -> None:
        words = ["-J-XX:TieredStopAtLevel=1", *arguments.split(), "-storepass", PASSWORD, "-noprompt"]
        run_program("keytool", *words, cwd=self.directory, env=UTF_8)

    def sign(
        self,
        name: str,
        ca: str | None = "ca",
        kind: str | None = None,
        subject: str | None = None,
        flags: str = "",
        key: str = NEW_KEY,
        chain: Sequence[str] = (),
    ) -> None:
        """Writes NAME.key, NAME.crt and NAME.pem. Without a `kind` of extensions, it has version 1."""
        subject = subject if subject and subject.startswith("/") else f"/CN={subject or name}"
        self.openssl(f"req {key} -utf8 -subj {subject} -keyout {name}.key -out request")

        if kind:
            (self.directory / "extensions").write_text(EXTENSIONS[kind])
            flags += " -extfile extensions"
        signer = f"-CA {ca}.crt -CAkey {ca}.key" if ca else f"-signkey {name}.key"
        self.openssl(f"x509 -req -in request {signer} -days {DAYS} {flags} -out {name}.crt")
        self.concatenate(f"{name}.pem", f"{name}.key", f"{name}.crt", *(f"{it}.crt" for it in chain))


def write_certificates(s: Recording) -> None:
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
        s.sign(name, ca, kind)
    s.sign("under-crl-signer", "crl-signer", "leaf", chain=["crl-signer"])
    s.sign("in-team", "team", "leaf", subject="a.team.test", chain=["team"])
    s.sign("outside-team", "team", "leaf", subject="localhost", chain=["team"])
    s.sign("old-intermediate", kind="ca", subject="intermediate", flags="-days -1")
    s.sign("renewed-issuer", "intermediate", "leaf", chain=["old-intermediate", "intermediate"])
    s.sign("v1-in-chain", "intermediate", chain=["intermediate"])
    s.sign("v1-constrained", "constrained", chain=["constrained"])
    s.sign("under-v1", "v1", "leaf", chain=["v1"])
    s.sign("v1-under-v1", "v1", chain=["v1"])
    s.sign("v1-expired", flags="-days -1")
    s.sign("pinned-expired", "stranger", "leaf", flags="-days -1")
    s.sign("same-subject", "stranger", "leaf", subject="pinned")
    s.sign("false-ca", None, "ca", subject="ca")
    s.sign("v1-forged", "false-ca")
    s.sign("sha512", kind="leaf", flags="-sha512")
    s.sign("sha1", kind="leaf", flags="-sha1")
    s.sign("p521-ca", "ca", "ca", key=curve("P-521"))
    s.sign("p521", "p521-ca", "leaf", flags="-sha512", key=curve("P-521"), chain=["p521-ca"])
    s.sign("v1-server", subject="localhost")
    s.sign("ip-only", kind="ip", subject="localhost")
    s.sign("rsa1024", key="-newkey rsa:1024 -nodes")
    s.sign("pinned-rsa1024", "stranger", "leaf", key="-newkey rsa:1024 -nodes")
    s.sign("weak", kind="ca", key="-newkey rsa:1024 -nodes")
    s.sign("division", "company", "ca", "/O=corp/OU=division")
    s.sign("outsider", "company", "ca", "/O=other")
    s.sign("false-company", "false-ca", "company")
    for name, (issuers, kind, subject) in COMPANY.items():
        s.sign(name, issuers[0], kind, subject, chain=issuers)
    s.sign("old-key", kind="ca", subject="intermediate")
    s.sign("rekeyed-issuer", "intermediate", "leaf", chain=["old-key", "intermediate"])
    protection = f"-iter {ROUNDS} -passout pass:{PASSWORD}"
    s.openssl(f"pkcs12 -export -in alice.pem -certfile ca.crt {protection} -out alice.p12")
    s.openssl("x509 -in ca.crt -outform DER -out ca.der")
    trusted = ["ca", "v1root", "pinned", "pinned-v1", "pinned-expired", "pinned-server", "crl-root"]
    trusted += ["company-root", "pinned-rsa1024"]
    s.concatenate("trusted.pem", *(f"{name}.crt" for name in trusted))


def write_java_stores(s: Recording) -> None:
    generate = f"-genkeypair -alias a -dname CN=localhost -keyalg EC -startdate 2020/01/01 -validity {DAYS}"
    uses = ["keyPbe", "certPbe", "mac"]
    rounds = " ".join(f"-J-Dkeystore.pkcs12.{it}IterationCount={ROUNDS}" for it in uses)
    s.keytool(f"{generate} {rounds} -keystore ec.p12")
    s.keytool(f"{generate} -groupname secp384r1 -keystore ec.jks -storetype JKS -keypass {KEY_PASSWORD}")
    s.keytool("-importcert -alias ca -file ca.crt -keystore trust.jks -storetype JKS")
    convert = f"-importkeystore -srcstorepass {PASSWORD}"
    s.keytool(f"{convert} -srckeystore alice.p12 -destkeystore alice.jks -deststoretype JKS")

    # A key with its chain, among other certificates that have the name of its issuer.
    s.sign("former", "stranger", "ca", subject="intermediate")
    s.openssl(f"pkcs12 -export -name localhost -in v1-in-chain.pem -passout pass:{PASSWORD} -out chain.p12")
    for alias, file in [("caroot", "old-intermediate.crt"), ("a", "former.crt"), ("z", "former.crt")]:
        s.keytool(f"-importcert -alias {alias} -file {file} -keystore chain.jks -storetype JKS")
    s.keytool(f"{convert} -srckeystore chain.p12 -destkeystore chain.jks")


def main() -> None:
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        s = Recording(directory, 0)
        write_certificates(s)
        write_java_stores(s)

        key_stores = [it.name for it in directory.glob("*.pem") if (directory / f"{it.stem}.key").exists()]
        kept = [it for it in key_stores if it.removesuffix(".pem") not in ISSUERS.split()]
        kept += [*SINGLE_FILES, "trusted.pem", *(it.name for it in directory.glob("*.jks"))]
        shutil.rmtree(RECORDED, ignore_errors=True)
        RECORDED.mkdir(parents=True)
        for name in kept:
            shutil.copyfile(directory / name, RECORDED / name)


if __name__ == "__main__":
    main()
