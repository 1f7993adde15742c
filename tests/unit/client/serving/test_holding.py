"""What ``SigtermDelay`` does where no server is needed to see it."""

import signal
import subprocess
import sys
from concurrent.futures import Future
from unittest.mock import Mock, call

import pytest

from rostra.client.serving import holding

FORK = """
import os, signal, time
from rostra.client import Client
from rostra.client.serving.holding import SigtermDelay
from rostra.client.serving.presence import Presence
from rostra.client.serving.registration import Registration

SigtermDelay(Presence(Registration.of("web", 5, 10, Client("unix:///nowhere")), list), lambda: None)
ready, say_ready = os.pipe()
if (child := os.fork()) == 0:
    os.write(say_ready, b"1")
    time.sleep(10)
    os._exit(0)
os.read(ready, 1)
os.kill(child, signal.SIGTERM)
print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
"""


@pytest.mark.ci
def test_a_child_that_the_application_forks_ends_at_sigterm() -> None:
    """It has inherited the handler, but not the thread."""
    done = subprocess.run([sys.executable, "-W", "ignore", "-c", FORK], capture_output=True, text=True, check=True, timeout=30)
    assert done.stdout == "-15\n"


def test_a_sigterm_within_a_second_of_the_first_is_the_same_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """A parent has passed it on. A later one ends the server at once."""
    presence, server = Mock(finished=Future()), Mock()
    monkeypatch.setattr(holding, "time", Mock(monotonic=iter([100.0, 100.9, 101.1]).__next__))
    monkeypatch.setattr(holding, "is_gunicorn", lambda: False)
    before = {number: signal.signal(number, lambda number, _: server(number)) for number in (signal.SIGTERM, signal.SIGINT)}
    hold = holding.SigtermDelay(presence)
    try:
        signal.raise_signal(signal.SIGTERM)
        signal.raise_signal(signal.SIGTERM)
        assert (presence.leave.mock_calls, server.mock_calls) == ([call()], [])
        signal.raise_signal(signal.SIGTERM)
        assert presence.leave.mock_calls == [call(), call(immediately=True)]
        assert server.mock_calls == [call(signal.SIGTERM), call(signal.SIGINT)]
    finally:
        hold.release()
        for number, handler in before.items():
            signal.signal(number, handler)
