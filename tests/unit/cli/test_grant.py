"""``rostra grant`` creates no token that nobody gets, and the commands say how to get one."""

from __future__ import annotations

from pathlib import Path

import pytest

from .conftest import FakeAgent, Rostra

LOCAL = "-addr=http://127.0.0.1:8500"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("arguments", "words"),
    [((), "NAME"), (("../a",), "NAME"), (("a\nb",), "NAME"), (("a", "-admin", "-read-only"), "-admin"), (("a", "-file=."), "exists"),
     (("a", "-addr=http://10.0.0.1:8500"), "plain text"), (("a", "-addr=host:port"), "-addr")],
)  # fmt: skip
def test_bad_input_sends_nothing(rostra: Rostra, agent: FakeAgent, arguments: tuple[str, ...], words: str) -> None:
    done = rostra("grant", *arguments)
    assert (done.code, words in done.err, agent.requests) == (1, True, [])


def test_without_https_it_says_what_to_start(rostra: Rostra, agent: FakeAgent, tmp_path: Path) -> None:
    configuration = {"HTTPSAddrs": ["tcp://127.0.0.1:8501", "unix:///a"], "AdvertiseAddrLAN": "127.0.0.2"}
    agent.answers = {"GET /v1/agent/self": {"Config": {"Datacenter": "dc1"}, "DebugConfig": configuration}, "GET /v1/agent/members": []}
    assert "-https-bind 0.0.0.0 -https-port 8501" in rostra("grant", "alice").err
    assert ({each.method for each in agent.requests}, list(tmp_path.iterdir())) == ({"GET"}, [])


def test_the_token_is_deleted_if_its_file_cannot_be_written(rostra: Rostra, agent: FakeAgent) -> None:
    agent.answers = {"PUT /v1/acl/token": {"AccessorID": "a", "SecretID": "s"}, "DELETE /v1/acl/token/a": True}
    assert "Error writing" in rostra("grant", "alice", "-admin", LOCAL, "-file=no/such").err
    assert [each.method for each in agent.requests] == ["PUT", "DELETE"]


def test_commands_without_a_token_say_what_to_do(rostra: Rostra, agent: FakeAgent) -> None:
    verdict = {"subject": "disk", "state": "unknown", "text": "Hidden.", "advice": ""}
    status = {"node": "n", "datacenter": "dc1", "state": "unknown", "verdicts": [verdict], "services": [], "hidden": ["agent"]}
    agent.answers = {"GET /v1/console/status": status, "GET /v1/agent/members": [], "PUT /v1/agent/leave": (403, "Permission denied")}
    for command, words in (("status", "rostra grant"), ("members", "rostra grant"), ("leave", "SIGTERM")):
        assert words in rostra(command).err
        assert words not in rostra(command, "-token=t").err
