"""The client without async: in threads, and after a fork."""

import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from rostra.client import Service
from rostra.client.sync import Client
from tests.support.pressure import stretched

from .conftest import Server

pytestmark = [pytest.mark.ci, pytest.mark.process]


@pytest.fixture
def blocking(server: Server) -> Iterator[Client]:
    with Client(server.http_address) as client:
        yield client


def test_threads_share_a_client(blocking: Client) -> None:
    blocking.agent.register(Service("web", port=80))
    with ThreadPoolExecutor(20) as threads:
        assert {instance.port for instance in threads.map(blocking.health.choose, ["web"] * 200)} == {80}
        assert all(threads.map(lambda number: blocking.keys.put(f"threads/{number}", b""), range(200)))
    assert len(blocking.keys.list("threads/")) == 200
    blocking.keys.delete_all("threads/")
    blocking.agent.deregister("web")


def test_a_loop_over_changes(blocking: Client) -> None:
    changes = blocking.keys.watch("loop")
    assert next(changes).entries == ()
    writer = threading.Timer(0.05, blocking.keys.put, ["loop", b"1"])
    writer.start()
    for change in changes:
        assert change.added[0].value == b"1"
        break
    writer.join()
    blocking.keys.delete("loop")


FORKING_PROGRAM = """
import os, sys
from rostra.client import LockTaken
from rostra.client.sync import Client

with Client(sys.argv[1]) as client:
    client.health.choose("web")
    with client.lock("forked") as lock:
        child = os.fork()
        if child == 0:
            lock.__exit__(None, None, None)
            assert not lock.is_held
            assert client.health.choose("web").port == 80
            try:
                with client.lock("forked", wait=0):
                    sys.exit("the child has acquired the lock")
            except LockTaken:
                os._exit(0)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        assert lock.is_held
        assert lock.fence > 0
"""


def test_a_forked_child_uses_the_client_and_leaves_the_lock_of_its_parent(server: Server, blocking: Client) -> None:
    """The test process must not fork: gRPC has run in it, and gRPC's fork handlers sometimes abort the child."""
    blocking.agent.register(Service("web", port=80))
    subprocess.run([sys.executable, "-c", FORKING_PROGRAM, server.http_address], timeout=stretched(20.0), check=True)
    assert blocking.keys.get("forked") is None
    blocking.agent.deregister("web")


def test_an_election_without_async(blocking: Client) -> None:
    with blocking.election("sync/leader", value=b"me") as election:
        assert election.leader() == b"me"
    assert election.leader() is None
