"""The client without async, in a program whose threads are greenlets."""

import subprocess
import sys

import pytest

from rostra.testing import Agent

pytestmark = pytest.mark.process

PROGRAM = """
from gevent import joinall, monkey, spawn
monkey.patch_all()
import asyncio, sys
sys.modules["{missing}"] = None
import {library} as httpx
from rostra.client.{library} import Transport

with httpx.Client(transport=Transport(), timeout=None) as http:
    calls = [spawn(http.get, "http://api/v1/status/leader") for _ in range(5)]
    print([call.value.status_code for call in joinall(calls, raise_error=True)])
    print(asyncio._get_running_loop())
"""


@pytest.mark.parametrize(("library", "missing"), [("httpx", "httpx2"), ("httpx2", "httpx")])
def test_the_program_calls_a_service_and_sees_no_running_loop(rostra_agent: Agent, library: str, missing: str) -> None:
    """Django refuses every query if it sees one. The other library cannot be imported."""
    rostra_agent.add_service("api", address=rostra_agent.host, port=rostra_agent.ports.http)
    program = PROGRAM.format(library=library, missing=missing)
    done = subprocess.run([sys.executable, "-Wignore", "-c", program], capture_output=True, text=True, timeout=200, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "[200, 200, 200, 200, 200]\nNone\n", "")
