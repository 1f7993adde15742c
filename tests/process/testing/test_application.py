"""The tests of an ordinary FastAPI project, which registers itself and makes its clients when it is imported."""

import pytest

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.process

APPLICATION = """\
from fastapi import Depends, FastAPI

from rostra.client import Client, sync
from rostra.client.serving.asgi import registered

client, blocking, elsewhere = Client(), sync.Client(), sync.Client("unix:///elsewhere", timeout=0.1)
app = FastAPI()
app = registered(app, "web")


def user():
    return "nobody"


@app.get("/")
async def shop(name: str = Depends(user)):
    return [name, (await client.health.choose("shop")).port]
"""
TESTS = """\
import asyncio
import functools
import os
import socket
import threading

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient

from rostra.client import Forbidden, NotReachable
from rostra.client.sync import Client
from web import app, blocking, client, elsewhere, user

made_at_first_use = functools.cache(Client)


@pytest.mark.parametrize("port", [81, 82])
def test_each_client_follows_the_agent_of_the_test(rostra_agent, port):
    rostra_agent.add_service("shop", port=port)
    app.dependency_overrides[user] = lambda: "ada"
    with TestClient(app) as web, Client() as new:
        assert web.get("/").json() == ["ada", port]
        assert [each.health.choose("shop").port for each in (blocking, new, made_at_first_use())] == [port] * 3
    assert os.environ["CONSUL_HTTP_ADDR"] == rostra_agent.http_address
    with pytest.raises(NotReachable, match="elsewhere"):
        elsewhere.keys.get("a")


@pytest.fixture(scope="module")
def runner():
    with asyncio.Runner() as runner:
        yield runner


@pytest.mark.parametrize("port", [83, 84])
def test_also_in_an_event_loop_that_several_tests_share(runner, rostra_agent, port):
    rostra_agent.add_service("shop", port=port)
    assert runner.run(client.health.choose("shop")).port == port


@pytest.mark.parametrize("turn", [1, 2])
def test_no_instance_is_avoided_because_of_an_earlier_test(rostra_agent, turn):
    for port in (81, 82):
        rostra_agent.add_service("shop", port=port, instance=f"shop-{port}")
    assert {blocking.health.choose("shop").port for _ in range(100)} == {81, 82}
    blocking.health.avoid(blocking.health.choose("shop"), 600)


def test_settings_are_read_in_an_event_loop_that_ends(rostra_agent):
    blocking.keys.put("shop/colour", "red")
    assert asyncio.run(client.keys.settings("shop")) == {"colour": "red"}


def test_they_are_no_fallback_in_the_next_test(rostra_agent):
    rostra_agent.kill()
    with pytest.raises(NotReachable):
        asyncio.run(client.keys.settings("shop", timeout=0.1))


def test_a_test_client_is_no_server(rostra_agent):
    assert isinstance(app, FastAPI)
    with socket.create_server(("127.0.0.1", 0)), TestClient(app):
        assert "rostra presence" not in [thread.name for thread in threading.enumerate()]


@pytest.mark.rostra(token="root")
def test_a_client_with_an_address_has_no_token(rostra_agent):
    with Client() as new, Client(rostra_agent.url) as anonymous:
        assert blocking.keys.put("a", b"1") and new.keys.put("a", b"2")
        with pytest.raises(Forbidden):
            anonymous.keys.put("a", b"3")


@pytest.mark.rostra(token="of-the-developer")
def test_the_token_of_the_marker_stays_in_the_environment(rostra_agent):
    with Client(rostra_agent.url) as client:
        assert client.keys.put("a", b"1")


def test_a_cluster(monkeypatch, rostra_cluster):
    cluster = rostra_cluster(1)
    assert blocking.keys.put("a", b"1") and cluster.leader.client.keys.get("a")
    monkeypatch.setenv("CONSUL_HTTP_ADDR", "unix:///of-the-test")


def test_afterwards_all_is_as_before():
    assert (os.environ["CONSUL_HTTP_ADDR"], os.environ["CONSUL_HTTP_SSL"]) == ("unix:///of-the-developer", "1")
    with pytest.raises(NotReachable, match="of-the-developer"):
        blocking.keys.get("a", timeout=0.1)
"""


def test_the_application_talks_to_the_agent_of_each_test(project: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"ADDR": "unix:///of-the-developer", "SSL": "1", "TOKEN": "of-the-developer"}.items():
        monkeypatch.setenv(f"CONSUL_HTTP_{name}", value)
    project.makepyfile(web=APPLICATION, test_web=TESTS)
    project.runpytest_subprocess("-Wdefault").assert_outcomes(passed=13)
