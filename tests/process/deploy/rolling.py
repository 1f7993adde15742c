"""Three servers replaced one after the other while clients write: no write may fail, none that was acknowledged may be missing.

Manually, ``python -m tests.process.deploy.rolling`` goes from the last version (``previous.py``) to this one, and ``-from PATH`` from any
that is installed. A client asks any server, and another one when it is refused a connection, as clients of a fleet do; a response that is
no success, and a connection that breaks while a response is due, is a failed write.
"""

import argparse
import os
import sys
import tempfile
import threading
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import httpx

from rostra.views.access.callers import UNREACHABLE
from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..harness.http import PLAIN
from ..harness.program import Program, prepared_rostra, this_rostra
from .moving import Server, agreed_leader
from .previous import LAST, commit_of, program_of

WRITE_LIMIT_S = 15.0
"""Longer than a server holds a write while there is no leader (7 s)."""
PAUSE_S = 0.02
REUSED_S = 0.1
"""A connection that was idle for longer is not used again: a server that stops closes idle ones after 0.25 s, and a request that is sent at
that moment is lost."""
SETTLED_S = 60.0
FIRST_HOST = 181


class Writers:
    """Threads that register nodes of growing numbers, from entering to leaving."""

    def __init__(self, servers: Sequence[Server], count: int) -> None:
        self.acknowledged: list[str] = []
        self.failed: list[str] = []
        self.slowest_s = 0.0
        self.handed_over = False
        """Whether the leader that was stopped handed over first."""
        self._servers = servers
        self._headers = {"X-Consul-Token": servers[0].api.token}
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(number,), daemon=True) for number in range(count)]

    def __enter__(self) -> Writers:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join(3 * WRITE_LIMIT_S)

    def wait_for_more(self, count: int) -> None:
        """Until that many more writes are acknowledged."""
        wanted = len(self.acknowledged) + count
        eventually(lambda: len(self.acknowledged) >= wanted, SETTLED_S, "writes go on")

    def _run(self, number: int) -> None:
        turn = 0
        limits = httpx.Limits(keepalive_expiry=REUSED_S)
        with httpx.Client(timeout=WRITE_LIMIT_S, limits=limits, headers=self._headers, **PLAIN) as client:
            while not self._stop.is_set():
                turn += 1
                self._write(client, f"w{number}-{turn}", turn)
                self._stop.wait(PAUSE_S)

    def _write(self, client: httpx.Client, name: str, turn: int) -> None:
        started = time.monotonic()
        for attempt in range(len(self._servers)):
            server = self._servers[(turn + attempt) % len(self._servers)]
            address = server.http
            began, steps = time.monotonic(), {}
            trace = {"trace": lambda step, _, steps=steps: steps.setdefault(step, time.monotonic())}
            try:
                response = client.put(
                    f"http://{address}/v1/catalog/register", json={"Node": name, "Address": "127.0.0.9"}, extensions=trace
                )
            except httpx.ConnectError:
                continue  # nothing was sent: the next server
            except httpx.HTTPError as error:
                if steps.get("http11.receive_response_headers.started", began) - began > REUSED_S:
                    continue  # a busy machine held this thread up before it had sent the request, so the connection was idle
                self.failed.append(f"{name} at {address}: {type(error).__name__}: {error}")
                return
            if UNREACHABLE in response.text and server.program not in (this_rostra(), prepared_rostra()):
                continue  # version 0.2.0 refuses every token if it has not found a server within a second of its start
            if response.status_code == 200:
                self.acknowledged.append(name)
                self.slowest_s = max(self.slowest_s, time.monotonic() - started)
            else:
                self.failed.append(f"{name} at {address}: {response.status_code} {response.text.strip()}")
            return
        self.failed.append(f"{name}: no server took a connection")


class Rolling:
    """Three servers, whose programs are replaced one at a time. They have ``flags``, and are asked with ``token``."""

    def __init__(self, directory: Path, flags: Sequence[str] = (), token: str = "") -> None:
        self.ports = Ports.free(f"127.0.0.{FIRST_HOST}")
        flags = ["-bootstrap-expect=3", *flags]
        self.servers = [
            Server(directory / f"s{number}", f"s{number}", f"127.0.0.{FIRST_HOST + number}", self.ports, flags, token=token)
            for number in range(3)
        ]

    def start(self, program: Program) -> None:
        for server in self.servers:
            server.start(self._others(server), program)
        for server in self.servers:
            server.wait_until_serving()

    def leader(self) -> Server:
        name = eventually(lambda: agreed_leader(self.servers), SETTLED_S, "all name the same leader")
        return next(server for server in self.servers if server.name == name)

    def leader_last(self) -> list[Server]:
        leader = self.leader()
        return [*self._others(leader), leader]

    def make_leader(self, server: Server) -> None:
        """Transfers leadership to this server, unless it has it."""

        def leads() -> bool:
            if self.leader() is server:
                return True
            node_id = server.api.get("/v1/agent/self").json()["Config"]["NodeID"]
            server.api.ask("POST", f"/v1/operator/raft/transfer-leader?id={node_id}")
            return False

        eventually(leads, SETTLED_S, f"{server.name} leads")

    def replace(self, server: Server, program: Program, load: Writers) -> None:
        """Stops a server while writes go on, and returns when it serves with this program."""
        load.wait_for_more(len(self.servers))
        output = server.stop()
        load.handed_over |= "leadership transferred" in output or "leadership handed over" in output  # the latter up to version 0.11
        server.start(self._others(server), program)
        server.wait_until_serving()
        self.leader()

    def find_missing(self, load: Writers) -> None:
        """Adds the acknowledged writes that a server does not have to the failed ones."""
        for server in self.servers:
            found = {node["Node"] for node in server.api.get("/v1/catalog/nodes").json()}
            load.failed += [f"{name} was acknowledged, and is missing on {server.name}" for name in load.acknowledged if name not in found]

    def close(self) -> None:
        for server in self.servers:
            server.kill()

    def _others(self, server: Server) -> list[Server]:
        return [each for each in self.servers if each is not server]


def restart_all(directory: Path, old: Program, new: Program, *, writers: int = 3) -> Writers:
    """Starts three servers of ``old`` and replaces each by ``new``, the leader last, while ``writers`` write. Returns their results,
    ``failed`` being also acknowledged writes that are missing at the end."""
    with closing(Rolling(directory)) as cluster:
        cluster.start(old)
        with Writers(cluster.servers, writers) as load:
            *followers, last = cluster.leader_last()
            for server in followers:
                cluster.replace(server, new, load)
            cluster.make_leader(last)  # a stall may have caused an election meanwhile
            cluster.replace(last, new, load)
        cluster.find_missing(load)
        return load


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-from", dest="old", default="", help="command of the version to begin with, as PATH/bin/rostra")
    parser.add_argument("-writers", type=int, default=3)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        old = Program([os.path.abspath(options.old)]) if options.old else program_of(commit_of(LAST), Path(directory) / "old")
        load = restart_all(Path(directory), old, this_rostra(), writers=options.writers)
    print(f"{len(load.acknowledged)} writes acknowledged, {len(load.failed)} failed, the slowest took {load.slowest_s:.2f} s")
    for line in load.failed:
        print(line, file=sys.stderr)
    return 1 if load.failed else 0


if __name__ == "__main__":
    sys.exit(main())
