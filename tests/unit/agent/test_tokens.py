"""The agent's own tokens: which one applies, and what is kept of them."""

import json
import logging
import stat
from pathlib import Path
from typing import Any

import pytest

from rostra.agent.tokens import FILE, AgentTokens
from rostra.config.settings import Acl, AclTokens
from rostra.errors import BadRequest, NotFound, RostraError


def acl(*, persistence: bool = True, **tokens: str) -> Acl:
    return Acl(
        enabled=True,
        default_policy="deny",
        down_policy="extend-cache",
        key_list_policy=False,
        report_only=False,
        token_persistence=persistence,
        tokens=AclTokens(**tokens),
    )


def kept(directory: Path) -> Any:
    return json.loads((directory / FILE).read_text())


def test_the_default_token_stands_for_those_that_are_not_set() -> None:
    tokens = AgentTokens(acl(default="d"), None)
    assert (tokens.for_requests, tokens.for_agent, tokens.for_dns, tokens.for_definitions) == ("d", "d", "d", "d")
    assert (tokens.recovery, tokens.for_replication) == ("", "")
    tokens = AgentTokens(acl(default="d", agent="a", dns="n", config_file_service_registration="f"), None)
    assert (tokens.for_requests, tokens.for_agent, tokens.for_dns, tokens.for_definitions) == ("d", "a", "n", "f")


async def test_what_the_api_sets_survives_a_restart_and_goes_before_the_configuration(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    tokens = AgentTokens(acl(default="d"), tmp_path)
    assert not (tmp_path / FILE).exists()
    await tokens.set("acl_token", "s3cret")
    await tokens.set("agent_recovery", "r")
    assert kept(tmp_path) == {"default": "s3cret", "agent_master": "r"}
    assert stat.S_IMODE((tmp_path / FILE).stat().st_mode) == 0o600
    again = AgentTokens(acl(default="d", agent_recovery="r"), tmp_path)
    assert (again.for_requests, again.recovery) == ("s3cret", "r")
    (warning,) = [record for record in caplog.records if record.levelno == logging.WARNING]
    assert "remove the other one from the file and reload" in warning.message
    assert warning.__dict__["token"] == "default"
    assert "s3cret" not in caplog.text + repr(again)


async def test_a_token_that_is_removed_comes_back_from_the_configuration_at_a_reload(tmp_path: Path) -> None:
    tokens = AgentTokens(acl(default="d"), tmp_path)
    await tokens.set("default", "s3cret")
    await tokens.set("default", "")
    assert tokens.for_requests == ""
    assert kept(tmp_path) == {}
    tokens.prepare(acl(default="d2").tokens)()
    assert tokens.for_requests == "d2"


async def test_without_persistence_the_file_is_neither_read_nor_written(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text('{"default":"old"}')
    tokens = AgentTokens(acl(persistence=False, default="d"), tmp_path)
    assert tokens.for_requests == "d"
    await tokens.set("default", "s3cret")
    assert tokens.for_requests == "s3cret"
    assert kept(tmp_path) == {"default": "old"}
    tokens.prepare(acl(default="d").tokens)()
    assert tokens.for_requests == "d"


async def test_a_change_is_reported_once(tmp_path: Path) -> None:
    tokens = AgentTokens(acl(default="d"), tmp_path)
    notifications: list[str] = []
    forget = tokens.listen(lambda: notifications.append(tokens.for_agent))
    await tokens.set("agent", "a")
    await tokens.set("agent", "a")
    tokens.prepare(acl(default="d").tokens)()
    forget()
    await tokens.set("agent", "b")
    assert notifications == ["a"]


async def test_an_unknown_slot_or_a_secret_that_cannot_be_sent_changes_nothing(tmp_path: Path) -> None:
    tokens = AgentTokens(acl(default="d"), tmp_path)
    with pytest.raises(NotFound, match=r'^Token "master" is unknown$'):
        await tokens.set("master", "x")
    with pytest.raises(BadRequest, match=r"^Token: expected a secret") as refusal:
        await tokens.set("default", "s3cr\u00e9t")
    assert "s3cr" not in str(refusal.value)
    assert (tokens.for_requests, (tmp_path / FILE).exists()) == ("d", False)


@pytest.mark.parametrize("content", ['{"default":', "[]", '{"agent":5}', '{"agent":" s3cret"}', b"\xff"])
def test_a_corrupt_file_is_an_error_that_names_it(tmp_path: Path, content: str | bytes) -> None:
    file = tmp_path / FILE
    tokens = AgentTokens(acl(default="d"), tmp_path)
    file.write_bytes(content if isinstance(content, bytes) else content.encode())
    before = file.read_bytes()
    with pytest.raises(RostraError, match=FILE) as refusal:
        AgentTokens(acl(), tmp_path)
    with pytest.raises(RostraError, match=FILE):
        tokens.prepare(acl(default="other").tokens)
    assert "s3cret" not in str(refusal.value)
    assert (tokens.for_requests, file.read_bytes()) == ("d", before)


async def test_a_token_that_cannot_be_stored_is_not_taken(tmp_path: Path) -> None:
    directory = tmp_path / "data"
    tokens = AgentTokens(acl(default="d"), directory)
    with pytest.raises(RostraError, match="nothing was changed"):
        await tokens.set("default", "x")
    assert tokens.for_requests == "d"
    directory.mkdir()
    await tokens.set("default", "x")
    assert tokens.for_requests == "x"


def test_a_recovery_token_with_the_secret_of_another_one_is_warned_of(caplog: pytest.LogCaptureFixture) -> None:
    AgentTokens(acl(agent="same", agent_recovery="same"), None)
    assert "the recovery token has the same secret as another token" in caplog.text


async def test_a_process_that_has_missed_a_token_does_not_remove_it_from_the_shared_file(tmp_path: Path) -> None:
    first, other = AgentTokens(acl(), tmp_path), AgentTokens(acl(), tmp_path)
    await first.set("agent", "a")
    await first.set("dns", "n")
    await other.follow("dns", "n")
    assert (kept(tmp_path), other.for_dns) == ({"agent": "a", "dns": "n"}, "n")


@pytest.mark.parametrize(("persistence", "after"), [(True, "new"), (False, "configured")])
async def test_a_process_without_a_directory_keeps_a_token_over_a_reload_as_the_others_do(persistence: bool, after: str) -> None:
    tokens = AgentTokens(acl(persistence=persistence, default="configured"), None)
    await tokens.follow("default", "new")
    tokens.prepare(AclTokens(default="configured"))()
    assert tokens.for_requests == after
