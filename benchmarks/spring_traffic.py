"""Requests at a steady rate, for ``spring_failures.py``."""

import http.client
import itertools
import threading
import time
from collections.abc import Callable, Generator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import Final

from tests.support.pressure import stretched

RATE: Final = 20
"""Requests a second."""
MAX_OPEN: Final = 200
TIMEOUT_S: Final = 10.0


def get(address: str, target: str, token: str = "") -> bytes:
    """Sends one request on a new connection, and returns the body. Raises ``ValueError`` with the body of an error response."""
    with closing(http.client.HTTPConnection(address, timeout=stretched(TIMEOUT_S))) as connection:
        connection.request("GET", target, headers={"X-Consul-Token": token} if token else {})
        response = connection.getresponse()
        body = response.read()
    if response.status != http.HTTPStatus.OK:
        raise ValueError(body.decode())
    return body


@dataclass(frozen=True)
class Outcome:
    sent_at: float
    ended_at: float
    error: str
    """Empty if the request succeeded."""


class Traffic:
    """Sends each request on schedule, also while earlier ones wait. ``request`` raises an error if it fails."""

    def __init__(self, request: Callable[[], object]) -> None:
        self._request = request
        self._sent: list[Future[Outcome]] = []
        self._stopping = threading.Event()

    @contextmanager
    def running(self) -> Generator[None]:
        """At the end of the block, waits for the open requests."""
        sender = threading.Thread(target=self._send_all)
        sender.start()
        try:
            yield
        finally:
            self._stopping.set()
            sender.join()

    def outcomes(self) -> list[Outcome]:
        """Returns the outcomes in the order of the requests, up to the first one that is still open."""
        return [future.result() for future in itertools.takewhile(Future.done, list(self._sent))]

    def has_succeeded(self, duration_s: float, *, since: float) -> bool:
        """Returns whether the latest requests, which were sent after ``since``, have all succeeded for that long."""
        good = list(itertools.takewhile(lambda outcome: outcome.sent_at > since and not outcome.error, reversed(self.outcomes())))
        return bool(good) and good[0].sent_at - max(good[-1].ended_at, since) >= duration_s

    def _send_all(self) -> None:
        with ThreadPoolExecutor(MAX_OPEN) as pool:
            for due in itertools.count(time.monotonic(), 1 / RATE):
                if self._stopping.wait(due - time.monotonic()):
                    return
                self._sent.append(pool.submit(self._send))

    def _send(self) -> Outcome:
        sent_at = time.monotonic()
        try:
            self._request()
        except (OSError, ValueError, http.client.HTTPException) as error:
            return Outcome(sent_at, time.monotonic(), str(error) or repr(error))
        return Outcome(sent_at, time.monotonic(), "")
