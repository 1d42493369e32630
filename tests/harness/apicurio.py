"""Apicurio Registry, which the manual recommends. It keeps its schemas in memory."""

import contextlib
import subprocess
import urllib.request

import programs
from cluster import ROOT, eventually
from ports import free_base, release

VERSION = "2.3.1.Final"
DIRECTORY = ROOT / "target/apicurio"
JAR = DIRECTORY / f"apicurio-registry-app-{VERSION}-runner.jar"
ARTIFACT = f"io.apicurio:apicurio-registry-app:{VERSION}:tar.gz:all"


def install():
    if not JAR.exists():
        DIRECTORY.mkdir(parents=True, exist_ok=True)
        programs.run(
            "mvn", "-q", "dependency:copy", f"-Dartifact={ARTIFACT}", "-DoutputDirectory=.", cwd=DIRECTORY
        )
        programs.run("tar", "xzf", f"apicurio-registry-app-{VERSION}-all.tar.gz", cwd=DIRECTORY)


@contextlib.contextmanager
def running():
    """Yields the URL of its API that imitates Confluent's."""
    port = free_base()
    url = f"http://127.0.0.1:{port}/apis/ccompat/v6"
    settings = ["-Dquarkus.http.host=127.0.0.1", f"-Dquarkus.http.port={port}"]
    with subprocess.Popen(["java", *programs.JVM, *settings, "-jar", JAR]) as process:
        try:
            eventually(
                "it serves", lambda: urllib.request.urlopen(f"{url}/subjects", timeout=30).read(), 180, 0.5
            )
            yield url
        finally:
            process.kill()
            release(port)
