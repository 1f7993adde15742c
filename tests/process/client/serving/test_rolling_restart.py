"""A FastAPI application is replaced under load, and no request fails that finds it by DNS or with the client."""

import signal

import pytest

from tests.support.ports import free_port
from tests.support.waiting import eventually

from ...harness.deployment import HOST, Deployment
from ...harness.running import Running
from .conftest import Serve, processes
from .load import Load

pytestmark = pytest.mark.process


def test_processes_of_uvicorn(agent: Deployment, serve: Serve) -> None:
    """One after the other, each at its own port."""

    def start() -> Running:
        return serve(agent.http_address, "uvicorn", "shop:app", f"--host={HOST}", f"--port={free_port()}")

    old = [start(), start()]
    eventually(lambda: len(processes(agent.api)) == 2, 30.0, "both are found")
    with Load(agent, "shop") as load:
        for process in old:
            new = start()
            eventually(lambda new=new: load.has_answers_of(new.pid), 30.0, "the new one has its share")
            process.send(signal.SIGTERM)
            assert process.wait() == -signal.SIGTERM
    assert load.failures == []
    assert len(processes(agent.api)) == 2


def test_workers_of_gunicorn(agent: Deployment, serve: Serve) -> None:
    """All four at once, at SIGHUP, and at the same port."""
    workers = ("--workers=4", "--worker-class=uvicorn_worker.UvicornWorker", "--no-control-socket")
    master = serve(agent.http_address, "gunicorn", "shop:app", f"--bind={HOST}:{free_port()}", *workers)
    old = eventually(lambda: len(found := processes(agent.api)) == 4 and found, 30.0, "four are found")
    with Load(agent, "shop") as load:
        eventually(lambda: load.responses, 10.0)
        master.send(signal.SIGHUP)
        new = eventually(lambda: len(found := processes(agent.api)) == 4 and not found & old and found, 30.0, "four others are found")
        eventually(lambda: any(map(load.has_answers_of, new)), 10.0)
    assert load.failures == []
