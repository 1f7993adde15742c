"""An application that registers itself, from its start without an agent to its end, under each kind of server."""

import signal
import socket
from pathlib import Path

import grpc
import pytest

from tests.support.ports import free_port
from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ...harness.deployment import HOST, Deployment
from ...harness.http import Api
from ...harness.running import Running
from ..conftest import Server
from .conftest import Serve, answers, processes

pytestmark = pytest.mark.process


def start_kiosk(serve: Serve, agent: str, port: int) -> Running:
    return serve(agent, "uvicorn", "kiosk:app", f"--host={HOST}", f"--port={port}")


def test_an_application_serves_without_an_agent_and_is_registered_whenever_there_is_one(server: Server, serve: Serve) -> None:
    """The agent forgets everything when it ends. A killed application is no longer found after its TTL."""
    api, port = Api(server.http_address), free_port()
    server.kill()
    kiosk = start_kiosk(serve, server.http_address, port)
    eventually(lambda: answers(port), 20.0)
    eventually(lambda: "the agent does not answer" in kiosk.output, 10.0)
    for _ in range(2):
        server.start()
        eventually(lambda: processes(api) == {kiosk.pid}, 20.0, "it is found")
        server.kill()
    server.start()
    eventually(lambda: processes(api) == {kiosk.pid}, 20.0, "it is found again")
    kiosk.kill()
    eventually(lambda: processes(api) == set(), 10.0, "it is found no more")
    api.close()


def test_the_end_is_at_once_when_it_is_asked_for_again(agent: Deployment, serve: Serve) -> None:
    kiosk = start_kiosk(serve, agent.http_address, free_port())
    eventually(lambda: processes(agent.api) == {kiosk.pid}, 20.0)

    def is_ended() -> bool:
        kiosk.send(signal.SIGTERM)
        return not kiosk.is_running

    eventually(is_ended, 10.0)
    assert kiosk.wait() in (0, -signal.SIGTERM)


def test_an_application_whose_event_loop_is_stuck_is_not_found_until_it_runs_again(agent: Deployment, serve: Serve, tmp_path: Path) -> None:
    port = free_port()
    kiosk = start_kiosk(serve, agent.http_address, port)
    eventually(lambda: processes(agent.api) == {kiosk.pid}, 20.0)
    with socket.create_connection((HOST, port)) as connection:
        connection.sendall(b"GET /stuck HTTP/1.1\r\nHost: a\r\n\r\n")
        try:
            eventually(lambda: processes(agent.api) == set(), 10.0)
        finally:
            (tmp_path / "work" / "released").touch()
        eventually(lambda: processes(agent.api) == {kiosk.pid}, 10.0)
    kiosk.send(signal.SIGINT)


def test_without_a_lifespan_it_warns_and_is_registered_at_its_first_request(agent: Deployment, serve: Serve) -> None:
    port = free_port()
    kiosk = serve(agent.http_address, "uvicorn", "kiosk:app", f"--host={HOST}", f"--port={port}", "--lifespan=off")
    eventually(lambda: answers(port), 20.0)
    eventually(lambda: processes(agent.api) == {kiosk.pid}, 20.0)
    kiosk.send(signal.SIGINT)
    assert kiosk.wait() == 0
    assert kiosk.output.count("--lifespan off") == 1
    eventually(lambda: not processes(agent.api), 10.0)


def test_a_wsgi_application_under_gunicorn(agent: Deployment, serve: Serve) -> None:
    """Each worker is an instance. It still serves when it is no longer found."""
    port = free_port()
    master = serve(
        agent.http_address,
        "gunicorn",
        "kiosk:old_page",
        "--config=python:kiosk",
        f"--bind={HOST}:{port}",
        "--workers=2",
        "--no-control-socket",
    )
    eventually(lambda: len(processes(agent.api)) == 2, 20.0)
    master.send(signal.SIGTERM)
    eventually(lambda: not processes(agent.api), 10.0)
    assert answers(port)
    assert master.wait() == 0


@pytest.mark.parametrize(("kind", "address"), [("sync", "127.0.0.1"), ("aio", "127.0.0.1"), ("sync", "[::]")])
def test_a_grpc_server(agent: Deployment, serve: Serve, kind: str, address: str) -> None:
    """Likewise."""
    printer = serve(agent.http_address, "printer", kind, f"{address}:0")
    (entry,) = eventually(lambda: agent.api.get("/v1/health/service/shop?passing").json(), 20.0)
    assert entry["Service"]["Address"] == ("" if address == "[::]" else address)
    with grpc.insecure_channel(f"{entry['Service']['Address'] or entry['Node']['Address']}:{entry['Service']['Port']}") as channel:
        printer.send(signal.SIGTERM)
        eventually(lambda: not processes(agent.api), 10.0)
        grpc.channel_ready_future(channel).result(stretched(5.0))
    assert printer.wait() == 0
    assert printer.lines == ["stopped"]
