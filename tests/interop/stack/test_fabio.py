"""Fabio follows a moved instance, and its own check passes.

Neither Debian nor conda-forge has Fabio. Put a build of 1.6.1 to 1.6.9 beside the other programs, or its path into ``ROSTRA_FABIO``.
Without it, ../clients/test_harmless.py sends the same requests.
"""

import os

import pytest

from tests.support.waiting import eventually

from .agent import running_agent
from .isolation import BINARIES, isolated
from .programs import AGENT, LIMIT_S, Daemon

FABIO = BINARIES / os.environ.get("ROSTRA_FABIO", "fabio")
pytestmark = [pytest.mark.process, pytest.mark.skipif(not FABIO.exists(), reason="needs Fabio in ROSTRA_FABIO")]


class Fabio(Daemon):
    def start(self):
        own = "127.0.0.1:9998"
        self._launch(
            "-proxy.addr=127.0.0.1:9999", f"-ui.addr={own}", f"-registry.consul.register.addr={own}", f"-registry.consul.addr={AGENT}"
        )


@isolated
def test_fabio_is_healthy_and_follows_a_moved_instance():
    with running_agent() as api, Fabio(str(FABIO), "fabio", "127.0.0.1:9999") as fabio:

        def move(port, status):
            check = {"TTL": "10m", "Status": "passing"}
            service = {"Name": "web", "Address": "127.0.0.1", "Port": port, "Tags": ["urlprefix-/"], "Check": check}
            api.put("/v1/agent/service/register", service).raise_for_status()
            eventually(lambda: fabio.http.get("/v1/status/leader").status_code == status, LIMIT_S, f"Fabio sends to port {port}")

        fabio.start()
        eventually(lambda: api.get("/v1/health/service/fabio?passing").json(), LIMIT_S, "Fabio's own check passes")
        move(8500, 200)
        move(1, 502)
        move(8500, 200)
