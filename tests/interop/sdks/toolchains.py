"""Builds the Go and Java programs of these tests. A missing toolchain fails the test, and never skips it.

A project is built in a copy outside the repository. The copy is named after the hash of its files, so all tests share one build.
"""

import fcntl
import hashlib
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.interop.clients.libraries import LIBRARIES
from tests.process.pages.launch import ROOT, play
from tests.support.pressure import stretched
from tests.support.proxies import with_proxies

BUILDS = LIBRARIES / "builds"
BUILD_LIMIT_S = 900
SMALL_JVM = ("-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
"""With these options, a short-lived JVM needs less than half the CPU time."""


def tool(name):
    """Returns the path of ``go``, ``java``, ``mvn`` or another command."""
    return shutil.which(name) or pytest.fail(f"{name} is not on PATH: see docs/contributing/tests.md#client-libraries", pytrace=False)


def built(project, *commands, beside=()):
    """Runs the commands in a copy of the directory ``project``, and returns the copy. The directories ``beside`` are copied into it."""
    sources = {Path(): project, **{Path(directory.name): directory for directory in beside}}
    copy = BUILDS / f"{project.name}-{_fingerprint(sources, commands)}"
    BUILDS.mkdir(parents=True, exist_ok=True)
    with (BUILDS / f"{copy.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (copy / ".built").exists():
            shutil.rmtree(copy, ignore_errors=True)
            for target, directory in sources.items():
                shutil.copytree(directory, copy / target, ignore=shutil.ignore_patterns("target", "__pycache__"))
            for command in commands:
                _run(command, copy)
            (copy / ".built").touch()
    return copy


def go_program(module, package="."):
    """Builds a package with exactly the versions of the module's ``go.mod`` and ``go.sum``, and returns the executable."""
    return built(module, ["go", "build", "-mod=readonly", "-o", "program", package]) / "program"


def maven_project(project, *options):
    """Runs ``mvn package``, and returns the directory of the built project."""
    return built(project, ["mvn", "--batch-mode", "--quiet", "--strict-checksums", *options, "package"])


def java(*arguments):
    """Returns the command line of a JVM."""
    return [tool("java"), *SMALL_JVM, *map(str, arguments)]


def play_with_examples(page, tmp_path, names, variables=None):
    """Plays a page that builds examples/spring, in a copy of the examples with these names."""
    # The page has no network. An earlier build downloads the libraries, and the page then builds from clean sources.
    libraries = maven_project(ROOT / "examples" / "spring", "-Dmaven.repo.local=libraries") / "libraries"
    for name in names:
        shutil.copytree(ROOT / "examples" / name, tmp_path / "examples" / name, ignore=shutil.ignore_patterns("target"))
    for_java = {"MAVEN_OPTS": f"-Duser.home={Path.home()} -Dmaven.repo.local={libraries}", "JAVA_TOOL_OPTIONS": " ".join(SMALL_JVM)}
    try:
        play(page, tmp_path, examples=tmp_path / "examples", variables=for_java | (variables or {}))
    except pytest.skip.Exception as reason:
        pytest.fail(str(reason))


def _fingerprint(sources, commands):
    digest = hashlib.sha256(repr(commands).encode())
    for target, directory in sources.items():
        for file in sorted(directory.rglob("*")):
            name = target / file.relative_to(directory)
            if file.is_file() and not {"target", "__pycache__"} & set(name.parts):
                digest.update(f"{name}\0".encode() + file.read_bytes())
    return digest.hexdigest()[:12]


def _run(command, directory):
    done = subprocess.run(
        [tool(command[0]), *command[1:]],
        cwd=directory,
        env=with_proxies(),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=stretched(BUILD_LIMIT_S),
        check=False,
    )
    assert done.returncode == 0, f"{' '.join(command)}\n{done.stdout[-6000:]}"
