"""Writes image archives without an engine or a registry."""

import hashlib
import json
import platform
import re
import shutil
import subprocess
import tarfile
from pathlib import Path

from cluster import BINARY, ROOT

REPOSITORY = "localhost/minikafka"
TAGS = ("first", "second")
SANDBOX = "localhost/sandbox:1"


def copy_libraries(program: Path, root: Path) -> None:
    listing = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
    for library in re.findall(r"\s/(\S+) \(", listing):
        # Without a cache, the loader finds nothing in a directory such as that of a separately installed GCC.
        is_standard = library.startswith(("lib", "usr/lib"))
        copy = root / library if is_standard else root / "lib" / Path(library).name
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(f"/{library}", copy)


def archive(root: Path, names: list[str], entry_point: list[str]) -> Path:
    """Returns an image with one layer, in the format of `docker save`."""
    layer = Path(shutil.make_archive(str(root), "tar", root))
    with layer.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    config = {
        "os": "linux",
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
        "config": {"Entrypoint": entry_point, "Env": ["PATH=/usr/bin:/bin"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": names, "Layers": ["layer.tar"]}]
    path = root.with_suffix(".image")
    with tarfile.open(path, "w") as image:
        image.add(layer, "layer.tar")
        for name, content in (("config.json", config), ("manifest.json", manifest)):
            root.with_name(name).write_text(json.dumps(content))
            image.add(root.with_name(name), name)
    return path


def slim(directory: Path, binary: Path = BINARY, tags: tuple[str, ...] = TAGS) -> Path:
    """The files of the slim image, with a binary that need not be static."""
    root = directory / "slim"
    subprocess.run([ROOT / "packaging/docker/pack", binary, root, directory / "full"], check=True)
    copy_libraries(binary, root)
    return archive(root, [f"{REPOSITORY}:{tag}" for tag in tags], ["/usr/bin/minikafka"])


def with_role_binaries(directory: Path, tag: str) -> Path:
    """The files that the full image adds to Debian, which include the binary of each role."""
    root = directory / "full"
    subprocess.run([ROOT / "packaging/docker/pack", BINARY, directory / "slim", root], check=True)
    copy_libraries(BINARY, root)
    return archive(root, [f"{REPOSITORY}:{tag}"], [])


def with_shell(directory: Path) -> Path:
    """Takes the place of the full image, with programs that every Debian has."""
    root = directory / "shell"
    (root / "bin").mkdir(parents=True)
    for name in ("sh", "gzip", "mkdir", "mktemp", "mv", "rm", "sleep", "tar", "touch"):
        shutil.copy(f"/bin/{name}", root / "bin")
        copy_libraries(root / "bin" / name, root)
    return archive(root, [f"{REPOSITORY}:{tag}-full" for tag in TAGS], [])


def sandbox(directory: Path) -> Path:
    """Takes the place of Kubernetes's `pause`, which holds the namespaces of a pod."""
    root = directory / "sandbox"
    root.mkdir()
    shutil.copy("/bin/sleep", root)
    copy_libraries(Path("/bin/sleep"), root)
    return archive(root, [SANDBOX], ["/sleep", "infinity"])
