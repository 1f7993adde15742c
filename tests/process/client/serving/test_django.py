"""A Django project is registered, and works as it does without that. It has no lifespan, and refuses queries within an event loop."""

import signal
from pathlib import Path

import pytest

from tests.support.ports import free_port
from tests.support.waiting import eventually

from ...harness.deployment import HOST, Deployment
from .conftest import Serve, answers, processes

pytestmark = pytest.mark.process

WSGI = ("gunicorn", "blog:wsgi", "--config=python:hooks", "--no-control-socket")
ASGI = ("gunicorn", "blog:asgi", "--worker-class=uvicorn_worker.UvicornWorker", "--no-control-socket")


def test_under_gevent_a_query_works_and_sigterm_ends_the_worker(agent: Deployment, serve: Serve) -> None:
    """The agent has a name, which is looked up in a further greenlet."""
    port = free_port()
    master = serve(f"localhost:{agent.ports.http}", *WSGI, "--worker-class=gevent", f"--bind={HOST}:{port}")
    eventually(lambda: processes(agent.api), 30.0)
    assert answers(port)
    master.send(signal.SIGTERM)
    assert master.wait() == 0
    assert "Traceback" not in master.output
    assert not agent.api.get("/v1/agent/services").json()


def test_under_uvicorn_it_leaves_at_ctrl_c(agent: Deployment, serve: Serve) -> None:
    server = serve(agent.http_address, "uvicorn", "blog:asgi", f"--host={HOST}", "--port=0")
    eventually(lambda: processes(agent.api), 30.0)
    server.send(signal.SIGINT)
    assert server.wait() == 0
    eventually(lambda: not processes(agent.api), 10.0)


@pytest.mark.parametrize("server", [WSGI, ASGI], ids=["sync", "uvicorn"])
def test_a_worker_that_has_served_its_requests_is_found_until_its_successor_is(
    agent: Deployment, serve: Serve, tmp_path: Path, server: tuple[str, ...]
) -> None:
    port, slow = free_port(), tmp_path / "work" / "slow"
    master = serve(agent.http_address, *server, "--max-requests=1", "--timeout=600", f"--bind={HOST}:{port}")
    old = eventually(lambda: processes(agent.api), 30.0)
    slow.touch()
    try:
        assert answers(port)
        master.wait_for_line("loading", 30.0)
        assert len(agent.api.get("/v1/agent/services").json()) == 1
        assert processes(agent.api) == old
    finally:
        slow.unlink()
    eventually(lambda: (found := processes(agent.api)) and not found & old, 30.0, "only the successor is found")
