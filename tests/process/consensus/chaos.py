"""Servers killed, stopped and started again at random, by a seed; the members of etcd too, if the log is there. The journal says what was
done."""

import contextlib
import random
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from ..etcd.cluster import on_etcd
from ..harness.etcd import Etcd, Member, started
from ..harness.machines import Machine, Site, servers_in

ON_ETCD: Final = pytest.mark.interop("etcd", "etcdctl")


@contextmanager
def on(engine: str, directory: Path, seed: int, count: int = 3, flags: Sequence[str] = (), **where: Any) -> Generator[tuple[Site, Chaos]]:
    """Servers that have not started yet, and what will happen to them. ``engine``: where their log is."""
    if engine == "raft":
        servers = servers_in(directory, count, flags, **where)
        yield servers, Chaos(servers, seed)
    else:
        with started(Etcd(directory)) as etcd:
            servers = on_etcd(directory, etcd, flags, count)
            yield servers, Chaos(servers, seed, etcd)


class Chaos:
    """Leaves every server running at its end."""

    def __init__(self, servers: Site, seed: int, etcd: Etcd | None = None) -> None:
        self._servers = servers
        self._rng = random.Random(seed)
        self.journal: list[str] = []
        self._began = time.monotonic()
        self._etcd = etcd
        self._actions: Sequence[tuple[int, Callable[[], None]]] = (
            (4, self._kill_one),
            (4, self._kill_leader),
            (3, self._stop_one),
            (3, self._stop_leader),
            (1, self._kill_majority),
            (1, self._kill_all),
            *(() if etcd is None else ((4, self._kill_member), (4, self._stop_member), (4, self._compact))),
        )

    def run(self, seconds: float) -> None:
        until = time.monotonic() + seconds
        weights, actions = zip(*self._actions, strict=True)
        while time.monotonic() < until:
            self._wait(0.3, 1.5)
            self._rng.choices(actions, weights)[0]()

    def _kill_one(self) -> None:
        self._kill([self._rng.choice(self._servers.machines)])

    def _kill_leader(self) -> None:
        self._kill([self._leader()])

    def _kill_majority(self) -> None:
        count = len(self._servers.machines)
        self._kill(self._rng.sample(self._servers.machines, count // 2 + 1))

    def _kill_all(self) -> None:
        self._kill(self._servers.machines)

    def _stop_one(self) -> None:
        self._stop(self._rng.choice(self._servers.machines))

    def _stop_leader(self) -> None:
        self._stop(self._leader())

    def _kill(self, servers: Sequence[Machine]) -> None:
        self._note("kill", servers)
        for server in servers:
            server.kill()
        self._wait(0.0, 1.5)
        self._note("start", servers)
        for server in servers:
            server.start()

    def _stop(self, server: Machine | Member) -> None:
        self._note("stop", [server])
        server.pause()
        self._wait(0.2, 3.0)
        self._note("continue", [server])
        server.resume()

    def _kill_member(self) -> None:
        assert self._etcd is not None
        member = self._rng.choice(self._etcd.members)
        self._note("kill", [member])
        member.kill()
        self._wait(0.0, 1.5)
        self._note("start", [member])
        self._etcd.start_one(member)

    def _stop_member(self) -> None:
        assert self._etcd is not None
        self._stop(self._rng.choice(self._etcd.members))

    def _compact(self) -> None:
        assert self._etcd is not None
        self._note("compact", [])
        with contextlib.suppress(OSError, LookupError):  # no member leads at the moment
            self._etcd.compact()

    def _leader(self) -> Machine:
        """The server that leads, or any if nobody knows one."""
        for server in self._servers.machines:
            try:
                address = server.leader()
            except Exception:  # it is not there to be asked
                continue
            if address:
                return next(each for each in self._servers.machines if address.startswith(f"{each.host}:"))
        return self._rng.choice(self._servers.machines)

    def _wait(self, low: float, high: float) -> None:
        time.sleep(self._rng.uniform(low, high))

    def _note(self, what: str, servers: Sequence[Machine | Member]) -> None:
        self.journal.append(f"{time.monotonic() - self._began:7.2f} {what} {' '.join(server.name for server in servers)}")
