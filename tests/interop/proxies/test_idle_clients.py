"""rostra's own clients stay connected through proxies with a 60 s timeout."""

import itertools
import sys

import httpx
import pytest

from tests.support.waiting import eventually

from ...process.harness.http import PLAIN
from ...process.harness.program import Program
from ...process.harness.running import Running
from ..stack.isolation import own_directory
from .balancers import PROXIES, URL, balancer, with_proxies

pytestmark = pytest.mark.timeout(400)

SERVER, REPLICA = "127.0.35.1", "127.0.35.2"
PYTHON_CLIENT = """
import logging
from rostra.client.sync import Client
logging.basicConfig()
with Client() as client, client.lock("python", ttl=600, lock_delay=1):
    for entry in client.keys.watch("a"):
        print("seen", flush=True)
"""
HEARTBEATS = 5
"""The console's stream has one every 15 s."""


def start(*arguments):
    """The process exits with the test's PID namespace."""
    return Running(Program([sys.executable]), own_directory(), arguments)


@pytest.mark.parametrize("proxy", PROXIES)
@with_proxies
def test_watches_locks_and_the_console_outlast_the_proxy_timeout(proxy):
    with balancer(proxy, timeout="60s") as names:
        start("-m", "rostra", "agent", "-server", "-bootstrap", "-data-dir=data", f"-bind={SERVER}", f"-client={SERVER}")
        start("-m", "rostra", "gateway", f"-servers={SERVER}", f"-client={REPLICA}", f"-metrics-addr={REPLICA}:9090", "-ui")
        names.publish(REPLICA)
        eventually(lambda: httpx.put(f"{URL}/v1/kv/a", content="1", **PLAIN).text == "true", 60)
        watches = [start("-c", PYTHON_CLIENT), start("-m", "rostra", "watch", "-type=key", "-key=a", "echo seen")]
        locks = [start("-m", "rostra", "lock", f"-n={count}", f"lock-{count}", "echo seen; sleep 600") for count in (1, 2)]
        for client in (*watches, *locks):
            client.wait_for_line("seen", 60)

        with httpx.stream("GET", f"{URL}/v1/console/watch?list=services", timeout=60, **PLAIN) as stream:
            comments = (line for line in stream.iter_lines() if line.startswith(":"))
            assert len(list(itertools.islice(comments, HEARTBEATS))) == HEARTBEATS

        httpx.put(f"{URL}/v1/kv/a", content="2", timeout=60, **PLAIN)
        eventually(lambda: all(watch.lines == ["seen"] * 2 for watch in watches), 30)
        assert [(client.is_running, client.errors) for client in (*watches, *locks)] == [(True, [])] * 4
