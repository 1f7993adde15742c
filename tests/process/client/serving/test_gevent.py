"""Event loops in greenlets, beside an application that knows nothing of them."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.process

PROGRAM = """
import asyncio, logging
from rostra.client import threads
from gevent import monkey, sleep

class Remote(logging.Handler):
    def emit(self, record):
        sleep(0.001)

monkey.patch_all()
log = logging.getLogger("both")
log.addHandler(Remote())

async def work():
    loop = asyncio.get_running_loop()
    for _ in range(20):
        log.warning("a switch in the middle of a task")
        await loop.getaddrinfo("127.0.0.1", 80)
        assert asyncio.get_running_loop() is loop
    print("done")

started = [threads.start(lambda: asyncio.run(work()), "loop") for _ in range(2)]
while any(thread.is_alive() for thread in started):
    log.warning("the application")
    sleep(0)
    assert asyncio._get_running_loop() is None
"""


def test_the_application_never_sees_a_running_loop_and_shares_its_log() -> None:
    done = subprocess.run([sys.executable, "-Wignore", "-c", PROGRAM], capture_output=True, text=True, timeout=200, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "done\ndone\n", "")


def test_the_client_without_async_leaves_no_running_loop_in_the_application() -> None:
    """Django refuses queries where it sees one."""
    program = """
from gevent import monkey
monkey.patch_all()
import asyncio
from rostra.client import portal
assert portal.run(asyncio.sleep(0, "done")) == "done"
print(asyncio._get_running_loop())
"""
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=True).stdout == "None\n"
