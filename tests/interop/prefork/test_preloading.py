"""The synchronous client under real uWSGI and gunicorn, which load the application and then fork its workers."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Container, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

import rostra.client
from rostra.client.sync import Client
from tests.support.pressure import stretched
from tests.support.process_groups import process_group
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.usefixtures("rostra_agent")]

UWSGI = Path(os.environ.get("ROSTRA_UWSGI") or Path.home() / ".cache/rostra-uwsgi", "venv/bin/pyuwsgi")
WORKERS = 2


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


@pytest.mark.parametrize(
    ("flags", "at_import"),
    [
        ("", ""),
        ("--master", ""),
        ("--master --lazy-apps", ""),
        ("--master --threads=4", ""),
        ("--master --py-call-uwsgi-fork-hooks", "lock"),
    ],
)
def test_uwsgi(listener: socket.socket, flags: str, at_import: str) -> None:
    if not UWSGI.exists():
        pytest.skip("needs tests/interop/prefork/install")
    options = [f"--http-socket=fd://{listener.fileno()}", f"--processes={WORKERS}", "--module=preloaded", "--die-on-term", *flags.split()]
    with serving([str(UWSGI), *options], listener, at_import) as master:
        workers = check_workers(listener)
        if "--master" in flags:
            for worker in workers:
                os.kill(worker, signal.SIGKILL)
            check_workers(listener, replaced=workers)
            master.terminate()
            assert master.wait(stretched(15)) == 0


@pytest.mark.parametrize("at_import", ["", "lock", "watch"])
def test_gunicorn_with_gevent(listener: socket.socket, at_import: str) -> None:
    options = [f"--bind=fd://{listener.fileno()}", f"--workers={WORKERS}", "--preload", "--worker-class=gevent", "--no-control-socket"]
    with serving([sys.executable, "-m", "gunicorn", *options, "preloaded"], listener, at_import) as master:
        workers = check_workers(listener)
        master.send_signal(signal.SIGHUP)
        check_workers(listener, replaced=workers)


@contextmanager
def serving(command: list[str], listener: socket.socket, at_import: str) -> Generator[subprocess.Popen[bytes]]:
    # uWSGI has its own environment. The client needs only the standard library.
    paths = f"{Path(__file__).parent}:{Path(rostra.client.__file__).parents[2]}"
    with Client() as client:
        client.keys.put("shop/colour", "red")
    with process_group(command, {"PYTHONPATH": paths, "AT_IMPORT": at_import}, [listener.fileno()]) as master:
        yield master


def check_workers(listener: socket.socket, replaced: Container[int] = ()) -> set[int]:
    """Asserts that every worker follows the changes of a key, and returns their process IDs."""
    with Client() as client:
        for colour in ("green", "blue"):
            client.keys.put("shop/colour", colour)
            workers = workers_that_serve(colour, listener, replaced)
    return workers


def workers_that_serve(colour: str, listener: socket.socket, replaced: Container[int]) -> set[int]:
    """Waits until every worker has served the colour, and returns their process IDs."""
    url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    workers: set[int] = set()

    def all_have_served() -> bool:
        for response in threads.map(http.get, [url] * 8):  # sequential requests may all reach the same worker
            worker, served = response.json()
            if served == colour and worker not in replaced:
                workers.add(worker)
        return len(workers) == WORKERS

    limits = httpx.Limits(max_keepalive_connections=0)
    with httpx.Client(timeout=stretched(15), limits=limits, trust_env=False) as http, ThreadPoolExecutor(8) as threads:
        eventually(all_have_served, 15, f"each worker serves {colour}")
    return workers
