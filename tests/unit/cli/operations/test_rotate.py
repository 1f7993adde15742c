"""What ``rostra rotate`` prints while a change goes on."""

import re
from typing import Any

import pytest

from rostra.cli.commands import rotate
from rostra.cli.http_api import Refused

from ..scripted_agent import Agent

WEB = {"Node": "web", "Server": False, "Alive": True}


def status(step: int, *waiting: dict[str, Any]) -> dict[str, Any]:
    return {"Nodes": 2, "SkippedClients": [], "Authority": {"Step": step, "Steps": 2, "Waiting": waiting}}


@pytest.fixture(autouse=True)
def _no_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rotate, "POLL_INTERVAL_S", 0.0)


def test_the_progress_outlasts_an_election(capsys: pytest.CaptureFixture[str]) -> None:
    rotate.rotate_secret(Agent(status(2), status(1, WEB), Refused("reading", 500, "No cluster leader"), status(2)), "authority")
    printed = capsys.readouterr()
    assert "Waiting for web." in printed.out
    assert ("Changed the CA on 2 nodes" in printed.out, printed.err) == (True, "")


def test_a_change_names_the_clients_that_it_has_treated_as_off(capsys: pytest.CaptureFixture[str]) -> None:
    rotate.rotate_secret(Agent(status(2), {**status(2), "SkippedClients": ["web", "db"]}), "authority")
    assert re.search(
        r"in time, .*: web, db\. They are disconnected until .* must be able to reach the admission port", capsys.readouterr().err
    )


def test_a_command_that_is_refused_meanwhile_says_that_the_change_goes_on(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(Refused):
        rotate.rotate_secret(Agent(status(1), status(1, WEB), Refused("reading", 403, "ACL not found")), "authority")
    printed = capsys.readouterr()
    assert (
        "Waiting for the rotation that is already in progress" in printed.err,
        "continues in the background" in printed.err,
        "Changed" in printed.out,
    ) == (True, True, False)
