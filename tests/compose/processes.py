"""`docker compose` without Docker: runs the services of a compose file as plain processes on this machine.

Installed as a CLI plugin it gets `docker compose stop kafka1` and the like as anybody sends them, so that a script made for containers
runs unchanged where no engine can. It reads the compose file itself: a service is `minikafka container` with the service's environment.

What differs from containers: there are no networks. A service's name stands for a loopback address of its own, and is replaced by it in
the environment and in the commands that `exec` is given; published ports are bound on 127.0.0.1.

Reads MINIKAFKA_BIN (the binary) and MINIKAFKA_PROCESSES (the folder for data, logs and process ids; a short path of the caller's)."""
import json, os, pathlib, re, shutil, signal, subprocess, sys, time

import yaml

HERE = pathlib.Path(__file__).resolve().parent
BINARY = pathlib.Path(os.environ.get("MINIKAFKA_BIN", HERE.parents[1] / "target" / "release" / "minikafka")).resolve()
HOME = pathlib.Path(os.environ.get("MINIKAFKA_PROCESSES", "/tmp/minikafka-processes"))
TOOLS = HOME / "bin"
# Clusters beside each other are told apart by the port of their first broker.
FIRST_PORT = int(os.environ.get("KAFKA1_PORT", 9092))
# Environment of the caller that a container would not have either.
PASSED_ON = ("PATH", "LANG", "TZ")


def filled(value):
    """${NAME:-default}, ${NAME-default} and $NAME as compose fills them in."""
    def fill(match):
        name, colon, default = match["name"] or match["bare"], match["colon"], match["default"]
        said = os.environ.get(name)
        return default or "" if said is None or (colon and not said) else said
    pattern = r"\$(?:\{(?P<name>\w+)(?:(?P<colon>:)?-(?P<default>[^}]*))?\}|(?P<bare>\w+))"
    if isinstance(value, str):
        return re.sub(pattern, fill, value)
    if isinstance(value, dict):
        return {key: filled(item) for key, item in value.items()}
    return [filled(item) for item in value] if isinstance(value, list) else value


class Service:
    """One service of the file, and its process if it has one."""

    def __init__(self, name, asked, number):
        self.name, self.address, self.home = name, f"127.7.{FIRST_PORT % 251}.{number}", HOME / name
        self.environment = {key: str(value) for key, value in asked["environment"].items()}
        self.published = {port.rsplit(":", 1)[1] for port in asked.get("ports", [])}
        self.patience = int(asked.get("stop_grace_period", "10s").removesuffix("s"))
        # The health check asks 127.0.0.1, so here the port has to differ.
        self.http = f"127.0.0.1:{FIRST_PORT + 40 + number}"
        self.http = self.environment.get("KAFKA_MINIKAFKA_HTTP_LISTEN", self.http)
        self.command = [re.sub(r"^:(\d+)$", lambda match: self.bound(match[1]), word) for word in asked.get("command", ["container"])]

    def bound(self, port):
        return f"{'127.0.0.1' if port in self.published else self.address}:{port}"

    def pid(self):
        """The process id while it runs (paused included)."""
        try:
            pid = int((self.home / "pid").read_text())
            state = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0]
            return None if state in "ZX" else pid
        except (FileNotFoundError, ProcessLookupError):
            return None

    def surroundings(self, addresses):
        """The environment of a process "inside" this service."""
        known = {name: os.environ[name] for name in PASSED_ON if name in os.environ}
        said = {key: named(value, addresses) for key, value in self.environment.items()}
        said["KAFKA_LISTENERS"] = re.sub(r"://:(\d+)", lambda match: f"://{self.bound(match[1])}", said.get("KAFKA_LISTENERS", ""))
        said["MINIKAFKA_UI_FILE"] = str(self.home / "ui-address")
        return {**known, **said, "PATH": f"{TOOLS}:{known.get('PATH', '')}", "KAFKA_LOG_DIRS": str(self.home / "data"),
                "KAFKA_MINIKAFKA_HTTP_LISTEN": self.http}

    def start(self, addresses):
        if self.pid():
            return
        (self.home / "data").mkdir(parents=True, exist_ok=True)
        with open(self.home / "log", "ab") as log:
            child = subprocess.Popen([BINARY, *self.command], env=self.surroundings(addresses), cwd=self.home,
                                     stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        (self.home / "pid").write_text(str(child.pid))

    def send(self, number):
        """A signal to every process of the service; false where there is none."""
        first = self.pid()
        for pid in session(first) if first else ():
            try:
                os.kill(pid, number)
            except ProcessLookupError:  # it ended meanwhile
                pass
        return bool(first)

    def ended(self, within):
        end = time.monotonic() + within
        while self.pid():
            if time.monotonic() > end:
                return False
            time.sleep(0.05)
        return True

    def stop(self):
        # As an engine does it: the first process alone is asked, and after the period of grace nobody is.
        if self.pid():
            os.kill(self.pid(), signal.SIGTERM)
        if not self.ended(self.patience):
            self.kill()

    def kill(self):
        self.send(signal.SIGKILL)
        assert self.ended(10), f"{self.name} outlived SIGKILL"

    def state(self):
        if not self.pid():
            return "Exited"
        health = subprocess.run([BINARY, "health"], env={"KAFKA_MINIKAFKA_HTTP_LISTEN": self.http}, capture_output=True, timeout=10)
        return f"Up ({'healthy' if health.returncode == 0 else 'unhealthy'})"


def session(first):
    """All processes of a session, whatever their group. The one that began it comes last: its end asks the node to stop in order."""
    found = []
    for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
        try:
            if int(stat.read_text().rsplit(")", 1)[1].split()[3]) == first:
                found.append(int(stat.parent.name))
        except (FileNotFoundError, ProcessLookupError):
            pass
    return sorted(found, key=lambda pid: pid == first)


def named(text, addresses):
    """The text with each service's address for its name, where a port follows."""
    return re.sub(r"\b(" + "|".join(addresses) + r")(?:\.minikafka\.invalid\.)?(?=:\d)", lambda match: addresses[match[1]], text)


def executed(words, services, addresses, beside):
    """`exec [-T] SERVICE COMMAND...`, and `run [--rm] [--no-deps] [-T] SERVICE COMMAND...`, which asks for no running service."""
    while words[0].startswith("-"):
        words = words[1:]
    service, command = services[words[0]], [named(word, addresses) for word in words[1:]]
    if beside and not service.pid():
        sys.exit(f"service {words[0]!r} is not running")
    TOOLS.mkdir(parents=True, exist_ok=True)
    for tool in [*(HERE.parents[1] / "docker" / "tools").read_text().split(), "minikafka"]:
        if not (TOOLS / tool).exists():
            (TOOLS / tool).symlink_to(BINARY)
    # Where the image keeps its programs.
    kept = ("/opt/kafka/bin", "/usr/bin")
    command = [str(TOOLS / pathlib.Path(word).name) if str(pathlib.Path(word).parent) in kept and (TOOLS / pathlib.Path(word).name).exists() else word for word in command]
    surroundings = service.surroundings(addresses)
    os.execvpe(command[0], command, surroundings)


def main(words):
    if words[:1] == ["docker-cli-plugin-metadata"]:
        print(json.dumps({"SchemaVersion": "0.1.0", "Vendor": "minikafka tests", "Version": "processes", "ShortDescription": "services as processes"}))
        return
    words, files = words[1:], os.environ.get("COMPOSE_FILE", "docker-compose.yml")
    while words and words[0] in ("-f", "--file", "-p", "--project-name"):
        files = words[1] if words[0] in ("-f", "--file") else files
        words = words[2:]
    asked = filled(yaml.safe_load(pathlib.Path(files).read_text()))["services"]
    services = {name: Service(name, asked[name], number) for number, name in enumerate(sorted(asked), 1)}
    addresses = {name: service.address for name, service in services.items()}
    command, words = words[0], words[1:]
    if command in ("exec", "run"):
        executed(words, services, addresses, beside=command == "exec")
    chosen = [services[word] for word in words if not word.startswith("-")] or list(services.values())
    if command in ("up", "start"):
        for service in chosen:
            service.start(addresses)
    elif command == "ps":
        for service in chosen:
            print(f"{os.environ.get('MINIKAFKA_PREFIX', '') + service.name:<24} {service.state()}")
    elif command == "logs":
        for service in chosen:
            print((service.home / "log").read_text(errors="replace"))
    elif command == "stop":
        for service in chosen:
            service.stop()
    elif command == "kill":
        for service in chosen:
            service.kill()
    elif command in ("pause", "unpause"):
        for service in chosen:
            service.send(signal.SIGSTOP if command == "pause" else signal.SIGCONT)
    elif command == "down":
        for service in chosen:
            service.send(signal.SIGCONT)
            service.stop()
        if "-v" in words:
            shutil.rmtree(HOME, ignore_errors=True)
    else:
        sys.exit(f"compose over processes: {command} is not a command of it")


if __name__ == "__main__":
    main(sys.argv[1:])
