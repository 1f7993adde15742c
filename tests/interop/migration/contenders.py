"""Programs that compete for locks all through a move, and record their holds."""

import os
import signal
import subprocess
import threading
from collections.abc import Generator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import httpx

from ...process.harness.http import PLAIN, Json

RULES: Final = 'key_prefix "locks/" { policy = "write" }\nsession_prefix "" { policy = "write" }\nagent_prefix "" { policy = "read" }'
PAUSE_S: Final = 0.4
HOLDER: Final = "exec 9> held; if flock -n 9; then echo alone; else echo TWO; fi >> holds; exec sleep 3"
"""The kernel's lock on a file shows whether another program holds the cluster's lock at the same time."""


class Counters:
    """Threads that take a lock, add one to a key without ``cas``, and release the lock. A thread holds the lock until its release was
    answered, however long the agent is away. ``written`` has the acknowledged values: a lost write makes one appear twice."""

    def __init__(self, token: str) -> None:
        self.written: list[int] = []
        self.double_holds = 0
        self.end = threading.Event()
        self._held = threading.Lock()
        self._headers = {"X-Consul-Token": token}

    def compete(self, agent: str) -> None:
        with httpx.Client(base_url=f"http://{agent}/v1", headers=self._headers, timeout=10, **PLAIN) as http, suppress(InterruptedError):
            session = self._ask(http, "PUT", "/session/create")["ID"]
            while not self.end.wait(PAUSE_S):
                if not self._ask(http, "GET", f"/session/info/{session}"):
                    session = self._ask(http, "PUT", "/session/create")["ID"]
                with suppress(httpx.TransportError):
                    if http.put(f"/kv/locks/counter?acquire={session}").text.strip() == "true":
                        self._hold(http, session)

    def _hold(self, http: httpx.Client, session: str) -> None:
        is_alone = self._held.acquire(blocking=False)
        self.double_holds += not is_alone
        try:
            value = self._ask(http, "GET", "/kv/locks/count?raw") + 1
            self._ask(http, "PUT", "/kv/locks/count", str(value))
            self.written.append(value)
        finally:
            if is_alone:
                self._held.release()
        self._ask(http, "PUT", f"/kv/locks/counter?release={session}")

    def _ask(self, http: httpx.Client, method: str, path: str, content: str = "") -> Json:
        """Asks until the agent answers with success."""
        while True:
            with suppress(httpx.HTTPError):
                return http.request(method, path, content=content).raise_for_status().json()
            if self.end.wait(PAUSE_S):
                raise InterruptedError


@contextmanager
def counting(token: str, agents: Sequence[str]) -> Generator[Counters]:
    """One thread at each agent. The key ``locks/count`` must have a number."""
    counters = Counters(token)
    threads = [threading.Thread(target=counters.compete, args=(agent,)) for agent in agents]
    for thread in threads:
        thread.start()
    try:
        yield counters
    finally:
        counters.end.set()
        for thread in threads:
            thread.join()


@contextmanager
def consul_locks(token: str, agents: Sequence[str], directory: Path) -> Generator[Path]:
    """``consul lock`` again and again at each agent. Yields a file with a line for each hold: ``alone`` or ``TWO``."""
    (directory / "holds").touch()
    environment = {"PATH": os.environ["PATH"], "CONSUL_HTTP_TOKEN": token, "HOLDER": HOLDER}
    loop = 'while true; do consul lock -http-addr "$0" locks/command "$HOLDER"; sleep 3; done > /dev/null 2>&1'
    loops = [subprocess.Popen(["sh", "-c", loop, agent], cwd=directory, env=environment, start_new_session=True) for agent in agents]
    try:
        yield directory / "holds"
    finally:
        for each in loops:
            os.killpg(each.pid, signal.SIGKILL)
            each.wait()
