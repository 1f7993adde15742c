"""Clients that write and hold locks while servers are replaced.

A client sends each request to any server, and tries the next one if it is refused a connection or gets ``STOPPING``. Any other response but
a success is a failure, and so is a connection that breaks while a response is due.
"""

import itertools
import threading
import time
from collections.abc import Callable, Sequence

import httpx

from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.http import PLAIN
from ..harness.machines import Machine

WRITE_LIMIT_S = 15.0
"""Longer than a server holds a write while there is no leader (7 s)."""
PAUSE_S = 0.02
RENEWAL_PAUSE_S = 0.25
REUSED_S = 0.1
"""A connection that was idle for longer is not used again: a server that stops closes idle ones after 0.25 s, and a request that is sent at
that moment is lost."""
SESSION_TTL = "15s"
STOPPING = "The agent is stopping, so no catalog answers"
"""The response to a request that has had no effect, and may be retried."""


class Load:
    """From entering to leaving, ``writers`` threads register new nodes. Another one renews the sessions of the locks, and tries to take
    the locks with a rival session. Each server has a lock whose session depends on its ``serfHealth`` and on a TTL."""

    def __init__(self, servers: Sequence[Machine], writers: int = 2) -> None:
        self.acknowledged: list[str] = []
        self.failed: list[str] = []
        """The requests that did not succeed."""
        self.slowest_s = 0.0
        self._servers = servers
        self._locks: dict[str, dict[str, object]] = {}
        """The entry of each lock when it was acquired, by key."""
        self._rival = ""
        self._numbers = itertools.count()
        self._turns = itertools.count()
        self._stop = threading.Event()
        tasks = [(self._write, PAUSE_S)] * writers + [(self._contend, RENEWAL_PAUSE_S)]
        self._threads = [threading.Thread(target=self._repeat, args=task, daemon=True) for task in tasks]

    def __enter__(self) -> Load:
        api = self._servers[0].api
        self._rival = api.put("/v1/session/create", {"Checks": []}).raise_for_status().json()["ID"]
        for server in self._servers:
            key, session = f"locks/{server.name}", {"Node": server.name, "TTL": SESSION_TTL, "LockDelay": "0s"}
            holder = api.put("/v1/session/create", session).raise_for_status().json()["ID"]
            assert api.put(f"/v1/kv/{key}?acquire={holder}").json() is True
            (self._locks[key],) = api.get(f"/v1/kv/{key}").json()
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join(3 * WRITE_LIMIT_S)

    def wait_for_more(self) -> None:
        """Waits until several more writes are acknowledged."""
        wanted = len(self.acknowledged) + len(self._servers)
        eventually(lambda: len(self.acknowledged) >= wanted, SOON_S, "writes go on")

    def losses(self, servers: Sequence[Machine]) -> list[str]:
        """Returns the acknowledged writes that one of these servers lacks, and the locks that have changed since they were acquired."""
        found = []
        for server in servers:
            nodes = {node["Node"] for node in server.api.get("/v1/catalog/nodes?consistent").raise_for_status().json()}
            found += [f"{name} was acknowledged, and is missing on {server.name}" for name in self.acknowledged if name not in nodes]
            for key, acquired in self._locks.items():
                if (entries := server.api.get(f"/v1/kv/{key}?consistent").json()) != [acquired]:
                    found.append(f"the lock {acquired} is {entries} on {server.name}")
        return found

    def _repeat(self, task: Callable[[httpx.Client], None], pause_s: float) -> None:
        limits, headers = httpx.Limits(keepalive_expiry=REUSED_S), {"X-Consul-Token": self._servers[0].api.token}
        with httpx.Client(timeout=WRITE_LIMIT_S, limits=limits, headers=headers, **PLAIN) as client:
            while not self._stop.wait(pause_s):
                task(client)

    def _write(self, client: httpx.Client) -> None:
        name, started = f"written-{next(self._numbers)}", time.monotonic()
        if self._put(client, "/v1/catalog/register", {"Node": name, "Address": "127.0.0.9"}):
            self.acknowledged.append(name)
            self.slowest_s = max(self.slowest_s, time.monotonic() - started)

    def _contend(self, client: httpx.Client) -> None:
        for key, acquired in self._locks.items():
            self._put(client, f"/v1/session/renew/{acquired['Session']}")
            self._put(client, f"/v1/kv/{key}?acquire={self._rival}")  # a success would change the entry

    def _put(self, client: httpx.Client, path: str, body: object = None) -> bool:
        """Returns whether the request succeeded, and records it otherwise."""
        turn = next(self._turns)
        for attempt in range(len(self._servers)):
            server = self._servers[(turn + attempt) % len(self._servers)]
            began, steps = time.monotonic(), {}
            trace = {"trace": lambda step, _, steps=steps: steps.setdefault(step, time.monotonic())}
            try:
                response = client.put(f"http://{server.http}{path}", json=body, extensions=trace)
            except httpx.ConnectError:
                continue  # nothing was sent
            except httpx.HTTPError as error:
                if steps.get("http11.receive_response_headers.started", began) - began > REUSED_S:
                    continue  # a busy machine held this thread up before it had sent the request, so the connection was idle
                self.failed.append(f"{path} at {server.name}: {type(error).__name__}: {error}")
                return False
            if STOPPING in response.text:
                continue
            if not response.is_success:
                self.failed.append(f"{path} at {server.name}: {response.status_code} {response.text.strip()}")
            return response.is_success
        self.failed.append(f"{path}: no server took a connection")
        return False
