"""The instances of the service that really run. One HTTP server of the test answers the health checks of all of them."""

import contextlib
import threading
from collections.abc import Generator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Final

from ..harness.http import Json
from .access import SERVICE

FIRST_PORT: Final = 80
"""The port of the instance that each client has in its configuration."""


class Services:
    """An instance is named ``MACHINE:PORT``. ``deployed`` are registered at an agent; ``failing`` answer their checks with 503."""

    def __init__(self, address: str) -> None:
        self.deployed: set[str] = set()
        self.failing: set[str] = set()
        self.orphaned: set[str] = set()
        """Instances whose token was deleted."""
        self.failing_external: set[str] = set()
        self.cut_off_runners: set[str] = set()
        """Addresses from which every check of an external node fails."""
        fails = self._fails

        class Health(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                with contextlib.suppress(ConnectionError):  # the agent was killed
                    self.send_response_only(503 if fails(self.path[1:], self.client_address[0]) else 200)
                    self.end_headers()

        self._server = ThreadingHTTPServer((address, 0), Health, bind_and_activate=False)

    def _fails(self, instance: str, caller: str) -> bool:
        if instance.startswith("ext-"):
            return instance in self.failing_external or caller in self.cut_off_runners
        return instance in self.failing

    @contextlib.contextmanager
    def running(self) -> Generator[None]:
        """The address must exist by now."""
        with self._server:
            self._server.server_bind()
            self._server.server_activate()
            threading.Thread(target=self._server.serve_forever, daemon=True).start()
            try:
                yield
            finally:
                self._server.shutdown()

    @contextlib.contextmanager
    def failure_of(self, instance: str) -> Generator[None]:
        self.failing.add(instance)
        yield
        self.failing.remove(instance)

    def definition(self, node: str, port: int) -> Json:
        """For a configuration file and for the API."""
        url = f"http://{self._server.server_address[0]!s}:{self._server.server_port}/{node}:{port}"
        check = {"http": url, "interval": "2s", "timeout": "10s"}
        return {"name": SERVICE, "id": f"{SERVICE}-{port}", "port": port, "check": check}
