"""Starts the gRPC examples, and prepares the one for Node.js. tests/interop/sdks/grpc builds those for Go and Java."""

import os
import shutil
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from tests.process.harness.program import Program, this_rostra
from tests.process.harness.running import Running

EXAMPLES = Path(__file__).parents[3] / "examples"
INSTALL = "tests/interop/clients/install"
NODE_LIBRARIES = Path(os.environ.get("ROSTRA_CLIENT_LIBRARIES") or Path.home() / ".cache" / "rostra-clients") / "node_modules"


def write_contracts(directory: Path) -> list[str]:
    """Writes them below ``directory/proto``, and returns their paths."""
    done = this_rostra().run(directory, "proto", str(directory / "proto"))
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def node_program(directory: Path) -> Program:
    """Skips the test if Node.js or gRPC is missing."""
    if shutil.which("node") is None or not (NODE_LIBRARIES / "@grpc/proto-loader").is_dir():
        pytest.skip(f"needs Node.js with gRPC: {INSTALL} node")
    write_contracts(directory)
    return Program(["env", "-C", str(directory), "node", str(EXAMPLES / "node/discover.js")], {"NODE_PATH": str(NODE_LIBRARIES)})


def pointed(program: Program, address: str, token: str = "", authority: Path | None = None) -> Program:
    """The program for the gRPC port at ``address``. With the file of an ``authority``, it uses TLS."""
    settings = {"CONSUL_GRPC_ADDR": address, "CONSUL_HTTP_TOKEN": token, "CONSUL_CACERT": str(authority or "")}
    return replace(program, environment={**program.environment, **settings})


@contextmanager
def running(program: Program, directory: Path, *arguments: str) -> Generator[Running]:
    """With the arguments ``"key", KEY``, it prints ``KEY = VALUE`` or ``KEY does not exist``: at once, and after each change."""
    process = Running(program, directory, arguments)
    try:
        yield process
    finally:
        process.kill()
