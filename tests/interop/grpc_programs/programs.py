"""Builds and starts the programs of ``examples/go`` and ``examples/node``, with the contracts that ``rostra proto`` writes."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from tests.process.harness.program import Program, this_rostra
from tests.process.harness.running import Running
from tests.support.pressure import stretched

EXAMPLES = Path(__file__).parents[3] / "examples"
INSTALL = "tests/interop/clients/install"
GO_LIBRARIES = Path("/usr/share/gocode")
NODE_LIBRARIES = Path(os.environ.get("ROSTRA_CLIENT_LIBRARIES") or Path.home() / ".cache" / "rostra-clients") / "node_modules"


def write_contracts(folder: Path) -> list[str]:
    """Writes them below ``folder/proto``, and returns their paths."""
    done = this_rostra().run(folder, "proto", str(folder / "proto"))
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def go_program(folder: Path) -> Program:
    """Builds it in ``folder``. Skips the test if Go or gRPC is missing."""
    has_tools = all(map(shutil.which, ("go", "protoc", "protoc-gen-go", "protoc-gen-go-grpc")))
    if not has_tools or not (GO_LIBRARIES / "src/google.golang.org/grpc").is_dir():
        pytest.skip(f"needs Go with gRPC, and protoc: {INSTALL} grpc_go")
    sources, built = folder / "src", folder / "discover"
    sources.mkdir(parents=True)
    environment = {**os.environ, "GO111MODULE": "off", "GOPATH": f"{folder}:{GO_LIBRARIES}"}
    for command in (
        ["protoc", f"-I{folder}/proto", f"--go_out={sources}", f"--go-grpc_out={sources}", *write_contracts(folder)],
        [
            "go",
            "build",
            "-gcflags=rostra/v1=-N -l -dwarf=false",
            "-ldflags=-s -w",
            "-o",
            built,
            EXAMPLES / "go/main.go",
        ],  # in half the time
    ):
        subprocess.run(command, env=environment, check=True, timeout=stretched(200))
    return Program([str(built)])


def node_program(folder: Path) -> Program:
    """Skips the test if Node.js or gRPC is missing."""
    if shutil.which("node") is None or not (NODE_LIBRARIES / "@grpc/proto-loader").is_dir():
        pytest.skip(f"needs Node.js with gRPC: {INSTALL} node")
    write_contracts(folder)
    return Program(["env", "-C", str(folder), "node", str(EXAMPLES / "node/discover.js")], {"NODE_PATH": str(NODE_LIBRARIES)})


def pointed(program: Program, address: str, token: str = "", authority: Path | None = None) -> Program:
    """The program for the gRPC port at ``address``. With the file of an ``authority``, it uses TLS."""
    settings = {"CONSUL_GRPC_ADDR": address, "CONSUL_HTTP_TOKEN": token, "CONSUL_CACERT": str(authority or "")}
    return replace(program, environment={**program.environment, **settings})


@contextmanager
def running(program: Program, folder: Path, *arguments: str) -> Iterator[Running]:
    """With the arguments ``"key", KEY``, it prints ``KEY = VALUE`` or ``KEY does not exist``: at once, and after each change."""
    process = Running(program, folder, arguments)
    try:
        yield process
    finally:
        process.kill()
