"""An instance of a service whose health the test controls."""

import contextlib
import threading
import time
from collections.abc import Callable, Generator, Mapping
from http import HTTPStatus
from typing import Final

from rostra.testing.requests import Answer

VISIBLE_TIMEOUT_S: Final = 10.0
_TTL: Final = "24h"
"""Longer than any test: only the test changes the health."""


class Service:
    """A registered instance. ``fail``, ``warn`` and ``recover`` return when HTTP and DNS of the agent show the change."""

    def __init__(self, request: Callable[..., Answer], name: str, instance: str, more: Mapping[str, object]) -> None:
        """Registers the instance. Tests use ``Agent.add_service``."""
        self.name = name
        self.id = instance
        self._request = request
        self._check = f"service:{instance}"
        check = {"CheckID": self._check, "TTL": _TTL, "Status": "passing"}
        self._put_or_raise("/v1/agent/service/register", {"Name": name, "ID": instance, "Check": check, **more})
        self._node = request("GET", "/v1/agent/checks").value[self._check]["Node"]
        self._wait_for("passing")

    def fail(self, output: str = "failed by the test") -> None:
        """Makes the instance critical: DNS and ``?passing`` leave it out."""
        self._set("critical", output)

    def warn(self, output: str = "warned by the test") -> None:
        self._set("warning", output)

    def recover(self) -> None:
        """Makes the instance healthy again."""
        self._set("passing", "")

    def remove(self) -> None:
        """Deregisters the instance."""
        self._put_or_raise(f"/v1/agent/service/deregister/{self.id}")
        self._wait_for("")

    @contextlib.contextmanager
    def flapping(self, pause_s: float = 0.02) -> Generator[None]:
        """In this block, the instance fails and recovers repeatedly, ``pause_s`` after each change. It is healthy at the end."""
        stop = threading.Event()
        errors: list[Exception] = []

        def flap() -> None:
            try:
                while not stop.wait(pause_s):
                    self.fail("flapping")
                    stop.wait(pause_s)
                    self.recover()
            except Exception as error:  # re-raised after the block, instead of being lost with the thread
                errors.append(error)

        thread = threading.Thread(target=flap, name=f"flapping {self.id}")
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()
        for error in errors:
            raise error

    def _set(self, status: str, output: str) -> None:
        self._put_or_raise(f"/v1/agent/check/update/{self._check}", {"Status": status, "Output": output})
        self._wait_for(status)

    def _put_or_raise(self, path: str, body: object = None) -> None:
        response = self._request("PUT", path, body)
        if response.status != HTTPStatus.OK:
            raise ValueError(f"{path}: {response.status} {response.text}")

    def _wait_for(self, status: str) -> None:
        """Waits until the catalog shows this status for the instance. With an empty status, waits until the instance is gone."""
        deadline = time.monotonic() + VISIBLE_TIMEOUT_S
        index = 0
        while True:
            response = self._request("GET", f"/v1/health/checks/{self.name}?index={index}&wait=1s")
            found = [check["Status"] for check in response.value if check["Node"] == self._node and check["CheckID"] == self._check]
            if found == [status][: bool(status)]:
                return
            if time.monotonic() > deadline:
                raise TimeoutError(
                    f"{self.id} is {found or 'not registered'} after {VISIBLE_TIMEOUT_S:.0f} s, expected {status or 'removed'}"
                )
            index = response.index
