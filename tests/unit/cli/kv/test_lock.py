"""``rostra lock`` where an agent does not answer as it should. The rest is in the tests against Consul."""

import http.server
import json
import os
import pty
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import nullcontext
from unittest.mock import Mock
from urllib.parse import parse_qs, urlsplit

import pytest

from rostra.cli import exits
from rostra.cli.commands import lock
from rostra.cli.http_api import Refused
from rostra.cli.kv import lock_recipe
from rostra.cli.kv.lock_recipe import Mutex, key_under

from ..conftest import Rostra, Server


class Agent:
    """Has one lock and gives it to everybody. ``renewals`` are the statuses of the responses to them once the lock is watched; after the
    last, none is answered."""

    def __init__(self) -> None:
        self.renewals: list[int] = []
        self.delays: list[str] = []
        self.asked: list[str] = []
        self.is_watched = False
        self.is_over = threading.Event()

    def handler(self) -> type[http.server.BaseHTTPRequestHandler]:
        agent = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_PUT(self) -> None:
                path = urlsplit(self.path).path
                agent.asked.append(f"PUT {path}")
                if path == "/v1/session/create":
                    self.answer({"ID": "mine"})
                elif "/renew/" in path and not agent.is_watched:
                    self.answer([])
                elif "/renew/" in path:
                    if not agent.renewals:
                        agent.is_over.wait(30)
                    self.answer([], agent.renewals.pop(0) if agent.renewals else 500)
                else:
                    delay = agent.delays.pop(0) if agent.delays else ""
                    self.answer(not delay, delay=delay)

            def do_GET(self) -> None:
                parts = urlsplit(self.path)
                if "index" in parse_qs(parts.query):
                    agent.is_over.wait(30)
                is_held = "consistent" in parts.query
                agent.is_watched |= is_held
                record = {"Key": "l/.lock", "Flags": Mutex.FLAGS, "Value": None, "LockIndex": 1, "CreateIndex": 1, "ModifyIndex": 5}
                self.answer({} if "self" in self.path else [{**record, **({"Session": "mine"} if is_held else {})}])

            do_DELETE = do_PUT  # noqa: N815

            def answer(self, document: object, status: int = 200, delay: str = "") -> None:
                body = json.dumps(document).encode()
                self.send_response(status)
                self.send_header("X-Consul-Index", "5")
                if delay:
                    self.send_header("X-Rostra-Lock-Delay", delay)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *args: object) -> None:  # noqa: A002
                pass

        return Handler


@pytest.fixture
def fragile(monkeypatch: pytest.MonkeyPatch) -> Iterator[Agent]:
    """An agent, and a command that renews every 20 ms and gives up after 300."""
    monkeypatch.setattr(lock, "RENEW_INTERVAL_S", 0.02)
    monkeypatch.setattr(lock, "RETRY_S", 0.02)
    monkeypatch.setattr(lock, "TTL_S", 0.3)
    agent = Agent()
    with Server(("127.0.0.1", 0), agent.handler()) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        monkeypatch.setenv("CONSUL_HTTP_ADDR", f"127.0.0.1:{server.server_port}")
        yield agent
        agent.is_over.set()
        server.shutdown()
        thread.join()
    monkeypatch.setattr(lock_recipe, "RETRY_S", 0.0)
    for left in threading.enumerate():  # they would use what later tests replace
        if left.name in (lock._acquire_and_watch.__name__, lock.Renewal._renew_periodically.__name__):
            left.join()


RUN = ("lock", "-verbose", "-shell=false", "l", "sleep", "60")


@pytest.fixture
def run(rostra: Rostra, fragile: Agent, monkeypatch: pytest.MonkeyPatch) -> Rostra:
    """The command, which asks the fragile agent: the fixture ``rostra`` has set another address before."""
    return rostra


def test_the_program_ends_when_no_renewal_is_answered_for_one_ttl(run: Rostra, fragile: Agent) -> None:
    """By then a lock may still be held for one more, and nobody says that it is lost."""
    fragile.renewals = [200, 500, 200]
    outcome = run(*RUN)
    assert outcome.code == exits.OK
    assert "Lock lost, killing child\n" in outcome.out
    assert outcome.err == "Error running handler: signal: terminated\n"
    assert fragile.asked[-3:] == ["PUT /v1/kv/l/.lock", "PUT /v1/kv/l/.lock", "PUT /v1/session/destroy/mine"]


def test_the_program_ends_when_the_session_has(run: Rostra, fragile: Agent) -> None:
    fragile.renewals = [200, 404]
    assert "Lock lost, killing child\n" in run(*RUN).out


def test_a_lock_that_is_delayed_is_tried_again_when_the_agent_says(run: Rostra, fragile: Agent, monkeypatch: pytest.MonkeyPatch) -> None:
    slept: list[float] = []
    earlier, sleep = set(threading.enumerate()), time.sleep  # threads of other tests may still run
    monkeypatch.setattr(lock_recipe.time, "sleep", lambda pause: (sleep if threading.current_thread() in earlier else slept.append)(pause))
    fragile.renewals = [200] * 1000
    fragile.delays = ["4.2", "0.5"]
    assert run("lock", "l", "true").code == exits.OK
    assert [pause for pause in slept if pause > 0.1] == [4.2, 0.5]


OWN_TERMINAL = "import fcntl, os, sys, termios; fcntl.ioctl(0, termios.TIOCSCTTY, 0); os.execvp(sys.argv[1], sys.argv[1:])"


@pytest.mark.ci
def test_a_program_on_a_terminal_can_ask_for_a_password(fragile: Agent) -> None:
    """Programs outside the foreground of a terminal are stopped when they read from it."""
    fragile.renewals = [200] * 1000
    terminal, theirs = pty.openpty()
    os.write(terminal, b"secret\n")
    command = [sys.executable, "-c", OWN_TERMINAL, sys.executable, "-m", "rostra.cli", "lock", "l", "read word < /dev/tty; echo got $word"]
    with subprocess.Popen(command, stdin=theirs, stdout=subprocess.PIPE, stderr=theirs, start_new_session=True) as process:
        os.close(theirs)
        assert process.communicate(timeout=60)[0] == b"got secret\n"
    os.close(terminal)


@pytest.mark.parametrize(
    ("prefix", "key"), [("a", "a/.lock"), ("/a/", "a/.lock"), ("a//b/", "a/b/.lock"), ("", ".lock"), ("/", ".lock"), ("./a", "a/.lock")]
)
def test_the_key_of_a_lock_has_one_slash_between_its_parts(prefix: str, key: str) -> None:
    assert key_under(prefix, ".lock") == key


@pytest.mark.parametrize(("code", "outlasts"), [(500, True), (403, False)])
def test_a_waiter_outlasts_an_outage_but_not_a_refusal(code: int, outlasts: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.cli.kv.lock_recipe.RETRY_S", 0.0)
    store = Mock(read=Mock(side_effect=[*[Refused("reading", code, "")] * 30, (1, [])]), put=Mock(return_value=Mock(is_done=True)))
    lock, waits = Mutex(store, "l", "mine"), Mock()
    with nullcontext() if outlasts else pytest.raises(Refused):
        lock.acquire(waits)
    assert (lock.was_held, waits.called) == (outlasts, outlasts)
