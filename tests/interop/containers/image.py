"""Builds ``deploy/docker/Dockerfile`` where there is no registry: ``python -m tests.interop.containers.image`` prints the archive's path.

Debian's ``debootstrap`` and the Python of conda-forge stand in for the image in ``FROM``. Downloads and results are kept in
``~/.cache/rostra-image``, or in ``ROSTRA_IMAGES``; the directory can be deleted.
"""

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import pytest

from rostra.version import VERSION
from tests.support.lock import LOCK
from tests.support.proxies import with_proxies

from ..stack.isolation import NAMESPACES, ROOT, require_namespaces
from .podman import ENCLOSE, HERE

NAME: Final = f"docker.io/library/rostra:{VERSION}"
"""The full form of ``rostra:VERSION``, which Podman and containerd give to the loaded image."""
DOCKER: Final = ROOT / "deploy" / "docker"
CACHE: Final = Path(os.environ.get("ROSTRA_IMAGES") or Path.home() / ".cache" / "rostra-image")
KEPT_S: Final = 24 * 3600


def archive() -> Path:
    """Returns the image of the present sources, for ``podman load`` or ``ctr images import``. Call it first outside of the namespaces."""
    return cached(f"rostra-{_digest(*sources())}.tar", _build)


def base() -> Path:
    """Returns the stand-in for the image in ``FROM``, as an archive with that name."""
    return cached(f"{base_name().replace(':', '-')}-{'-'.join(_packages())}.tar", _make_base)


def wheels() -> Path:
    """Returns a directory with all that the Dockerfile installs."""
    return cached(f"wheels-{_digest(LOCK, ROOT / 'pyproject.toml')}", _download_wheels)


def cached(name: str, make: Callable[[Path], None]) -> Path:
    """``make`` writes a file or directory, which gets its name when it is complete."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (CACHE / name).exists():
            if missing := [program for program in ("buildah", "debootstrap", "micromamba") if not shutil.which(program)]:
                pytest.skip(f"needs {', '.join(missing)}: {HERE / 'install'} image")
            require_namespaces(ENCLOSE)
            new = CACHE / f"{name}.new"
            _run("rm", "-rf", "--one-file-system", new)
            make(new)
            new.rename(CACHE / name)
    return CACHE / name


def _make_debian(target: Path) -> None:
    suite = base_name().rpartition("-")[2]
    _run("unshare", "--mount", "debootstrap", "--variant=minbase", "--include=ca-certificates,netbase", suite, target)
    for package in target.glob("var/cache/apt/archives/*.deb"):
        package.unlink()
    python = ("--override-channels", "--channel", "conda-forge", f"python={_python_version()}", "pip")
    shutil.rmtree(target / "usr/local")
    _run("micromamba", "create", "--yes", "--always-copy", "--prefix", target / "usr/local", "--relocate-prefix", "/usr/local", *python)


def _make_base(target: Path) -> None:
    files = cached(base_name().replace(":", "-"), _make_debian)
    _download_packages(files)
    _with_buildah(
        'made=$(buildah from scratch) && buildah add "$made" "$1" / && buildah config --env PATH=/usr/local/bin:/usr/sbin:/usr/bin "$made" '
        '&& buildah commit --format docker "$made" "docker-archive:$2:$3"',
        *(files, target, base_name()),
    )


def _packages() -> list[str]:
    return str(re.findall(r"--no-install-recommends ([^\\\n]+)", (DOCKER / "Dockerfile").read_text())[0]).split()


def _download_packages(root: Path) -> None:
    """Fills the APT cache below ``root``, from which the Dockerfile installs without a network."""
    paths = {
        "State": "var/lib/apt",
        "State::status": "var/lib/dpkg/status",
        "Cache": "var/cache/apt",
        "Etc::SourceList": "etc/apt/sources.list",
        "Etc::SourceParts": "etc/apt/sources.list.d",
    }
    options = [f"--option=Dir::{name}={root / path}" for name, path in paths.items()]
    _run("apt-get", *options, "update")
    _run("apt-get", *options, "install", "--yes", "--download-only", "--no-install-recommends", *_packages())
    (root / "etc/apt/apt.conf.d/offline").write_text('Acquire::Retries "0";\n')


def _download_wheels(target: Path) -> None:
    options = ("--only-binary=:all:", "--python-version", _python_version(), "--dest", target)
    locked = ("--constraint", LOCK, "--build-constraint", LOCK)
    _run(sys.executable, "-m", "pip", "download", *options, *locked, "pip", "hatchling", ".[aws,k8s,otel]")
    (target / "pip.conf").write_text("[global]\nno-index = true\nfind-links = /mnt\n")


def _build(target: Path) -> None:
    for old in CACHE.glob("rostra-*.tar"):
        if old.stat().st_mtime < time.time() - KEPT_S:
            old.unlink()
    _with_buildah(
        'buildah pull "docker-archive:$1" && buildah bud --isolation chroot --format docker --pull-never --file "$3" '
        '--volume "$2:/mnt:ro" --volume "$2/pip.conf:/etc/pip.conf:ro" --tag "docker-archive:$4:$5" .',
        *(base(), wheels(), DOCKER / "Dockerfile", target, NAME),
    )


def _with_buildah(script: str, *arguments: str | Path) -> None:
    """Runs a script without a network. Buildah's store is in the private ``/var/lib``, and ends with the script."""
    _run(*NAMESPACES, *ENCLOSE, "sh", "-c", script, "sh", *arguments)


def _run(*words: str | Path) -> None:
    done = subprocess.run(
        words, cwd=ROOT, env=with_proxies(), stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", check=False
    )
    assert done.returncode == 0, f"{words}: {done.stdout[-3000:]}{done.stderr[-3000:]}"


def base_name() -> str:
    return str(re.findall(r"^FROM (\S+)", (DOCKER / "Dockerfile").read_text(), re.MULTILINE)[0])


def _python_version() -> str:
    """Returns the version without its patch number, because conda-forge can publish a patch release later than the official image."""
    return base_name().removeprefix("python:").rpartition(".")[0]


def sources() -> list[Path]:
    """Returns the files that the build can see."""
    allowed = [ROOT / name for name in re.findall(r"^!(.+)", (DOCKER / "Dockerfile.dockerignore").read_text(), re.MULTILINE)]
    paths = [DOCKER / "Dockerfile", *allowed, *(path for directory in allowed for path in directory.rglob("*"))]
    return sorted(path for path in paths if path.is_file() and "__pycache__" not in path.parts)


def _digest(*files: Path) -> str:
    digest = hashlib.sha256()
    for file in files:
        digest.update(bytes(file.relative_to(ROOT)) + hashlib.sha256(file.read_bytes()).digest())
    return digest.hexdigest()[:16]


if __name__ == "__main__":
    print(archive())
