"""Certificates, and the settings of one node with a listener for each way to authenticate.

The settings are also valid for Apache Kafka.
"""

from pathlib import Path
from typing import Any

from runner import Result, minikafka, run_program

Config = dict[str, Any]

PASSWORD = "hunter2-secret"
MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]
SCRAM_USERS = [f"{mechanism}=[name=alice,password={PASSWORD}]" for mechanism in MECHANISMS[1:]]
# Each listener's protocol and its own settings.
LISTENERS: dict[str, tuple[str, Config]] = {
    "PLAINTEXT": ("PLAINTEXT", {}),
    "SSL": ("SSL", {}),
    "MTLS": ("SSL", {"ssl.client.auth": "required"}),
    "SASL_PLAINTEXT": ("SASL_PLAINTEXT", {}),
    "SASL_SSL": ("SASL_SSL", {}),
}
# The combinations of listener and mechanism that every client must support.
LOGINS = [("SSL", ""), ("MTLS", "")] + [(it, m) for it in ("SASL_PLAINTEXT", "SASL_SSL") for m in MECHANISMS]
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
CA_CONFIG = """[ca]
database = issued
serial = serial
default_md = sha256
copy_extensions = copy
x509_extensions = extensions
policy = policy
[extensions]
subjectKeyIdentifier = hash
[policy]
organizationName = supplied
commonName = supplied
"""


def jaas(mechanism: str, **options: str) -> str:
    module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
    pairs = "".join(f' {name}="{value}"' for name, value in options.items())
    return f"org.apache.kafka.common.security.{module} required{pairs};"


def write_properties(path: Path, config: Config) -> Path:
    lines = (f"{key}={value}".replace("\n", " \\\n") for key, value in config.items() if value is not None)
    path.write_text("\n".join(lines) + "\n")
    return path


class Setup:
    """A CA in `directory`, and listeners on the ports from `base`."""

    def __init__(self, directory: Path, base: int) -> None:
        self.directory, self.base, self.listeners = directory, base, dict(LISTENERS)
        self.openssl(f"req -x509 {NEW_KEY} -subj /CN=ca -keyout ca.key -out ca.crt")
        (directory / "ca.cnf").write_text(CA_CONFIG)
        self.issue("localhost")
        self.issue("alice")

    def __truediv__(self, name: str) -> str:
        return str(self.directory / name)

    def openssl(self, arguments: str) -> None:
        run_program("openssl", *arguments.split(), cwd=self.directory)

    def issue(self, name: str, extension: str = "subjectAltName=DNS:localhost", until: int = 2099) -> None:
        """Writes NAME.key and NAME.crt, and both together as NAME.pem and NAME.p12."""
        subject = f"-subj /O=test/CN={name.split('-')[0]} -addext {extension}"
        self.openssl(f"req {NEW_KEY} {subject} -keyout {name}.key -out request")
        (self.directory / "issued").write_text("")
        signer = "-config ca.cnf -name ca -cert ca.crt -keyfile ca.key -outdir . -rand_serial"
        dates = f"-startdate 20200101000000Z -enddate {until}0101000000Z"
        self.openssl(f"ca -batch -notext {signer} {dates} -in request -out {name}.crt")
        self.concatenate(f"{name}.pem", f"{name}.key", f"{name}.crt")
        self.openssl(
            f"pkcs12 -export -in {name}.pem -certfile ca.crt -passout pass:{PASSWORD} -out {name}.p12"
        )

    def read(self, name: str) -> str:
        return (self.directory / name).read_text()

    def concatenate(self, name: str, *parts: str) -> None:
        (self.directory / name).write_text("".join(map(self.read, parts)))

    def port(self, listener: str) -> int:
        return self.base + list(self.listeners).index(listener)

    def key_store(self, name: str) -> Config:
        location = self / f"{name}.p12"
        return {
            "ssl.keystore.type": "PKCS12",
            "ssl.keystore.location": location,
            "ssl.keystore.password": PASSWORD,
        }

    def trust_store(self) -> Config:
        return {"ssl.truststore.type": "PEM", "ssl.truststore.location": self / "ca.crt"}

    def server(self) -> Config:
        """The settings of a combined node, apart from its SCRAM users."""
        addresses = ",".join(f"{name}://127.0.0.1:{self.port(name)}" for name in self.listeners)
        protocols = ",".join(f"{name}:{protocol}" for name, (protocol, _) in self.listeners.items())
        config = {
            "listeners": f"{addresses},CONTROLLER://127.0.0.1:{self.base + 100}",
            "advertised.listeners": addresses.replace("127.0.0.1", "localhost"),
            "listener.security.protocol.map": f"{protocols},CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms": ",".join(MECHANISMS),
            **self.key_store("localhost"),
            **self.trust_store(),
        }
        for name, (protocol, own) in self.listeners.items():
            prefix = f"listener.name.{name.lower()}"
            for mechanism in MECHANISMS if "SASL" in protocol else []:
                users = {"user_alice": PASSWORD, "user_bob": PASSWORD} if mechanism == "PLAIN" else {}
                config[f"{prefix}.{mechanism.lower()}.sasl.jaas.config"] = jaas(mechanism, **users)
            config |= {f"{prefix}.{key}": value for key, value in own.items()}
        return config

    def _common(self, listener: str, mechanism: str) -> Config:
        address, protocol = f"localhost:{self.port(listener)}", self.listeners[listener][0]
        config = {"bootstrap.servers": address, "security.protocol": protocol}
        return config | ({"sasl.mechanism": mechanism} if mechanism else {})

    def java(self, listener: str, mechanism: str = "", password: str = PASSWORD) -> Config:
        """alice's settings with the keys of the Java client."""
        config = self._common(listener, mechanism) | self.trust_store()
        if mechanism:
            config["sasl.jaas.config"] = jaas(mechanism, username="alice", password=password)
        return config | (self.key_store("alice") if listener == "MTLS" else {})

    def librdkafka(self, listener: str, mechanism: str = "", password: str = PASSWORD) -> Config:
        """alice's settings with the keys of librdkafka."""
        config = self._common(listener, mechanism) | {"ssl.ca.location": self / "ca.crt"}
        if mechanism:
            config |= {"sasl.username": "alice", "sasl.password": password}
        if listener == "MTLS":
            config |= {"ssl.certificate.location": self / "alice.crt", "ssl.key.location": self / "alice.key"}
        return config

    def file(self, config: Config) -> str:
        return str(write_properties(self.directory / "client.properties", config))

    def run(self, config: Config, command: str, stdin: str = "") -> Result:
        """Runs `minikafka COMMAND` with the settings in a file."""
        flags = ["--bootstrap-server", config["bootstrap.servers"], "--command-config", self.file(config)]
        return minikafka(command, *flags, stdin=stdin, code=None)
