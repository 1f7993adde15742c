"""The agent's own tokens: which one applies, and what is kept of them."""

import json
import stat
from pathlib import Path
from typing import Any

import pytest

from rostra.agent.tokens import FILE, AgentTokens
from rostra.config.settings import Acl, AclTokens
from rostra.errors import BadRequest, Conflict, NotFound, RostraError
from tests.support.waiting import until

USED = {
    "default": "for_requests",
    "agent": "for_agent",
    "agent_recovery": "recovery",
    "dns": "for_dns",
    "config_file_service_registration": "for_definitions",
    "replication": "for_replication",
}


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
    """The tokens that Consul would read."""
    return {key: value for key, value in json.loads((directory / FILE).read_text()).items() if key != "rostra"}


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
    assert "s3cret" not in caplog.text + repr(again)


@pytest.mark.parametrize("secret", ["new", ""])
@pytest.mark.parametrize("slot", USED)
async def test_a_change_outlasts_a_reload_and_a_restart(tmp_path: Path, slot: str, secret: str) -> None:
    settings = acl(**{slot: "old"})
    tokens = AgentTokens(settings, tmp_path)
    await tokens.set(slot, secret)
    tokens.prepare(settings.tokens)()
    assert [getattr(each, USED[slot]) for each in (tokens, AgentTokens(settings, tmp_path))] == [secret, secret]


@pytest.mark.parametrize("is_reloaded", [True, False], ids=["reload", "restart"])
@pytest.mark.parametrize(
    ("configured", "used"),
    [
        (["rotated"], "rotated"),
        (["rotated", "old"], "old"),
        ([""], "new"),
        (["", "rotated"], "rotated"),
        (["rotated", ""], ""),
        (["new", ""], ""),
    ],
)
async def test_a_later_change_of_the_configuration_wins(tmp_path: Path, configured: list[str], used: str, is_reloaded: bool) -> None:
    tokens = AgentTokens(acl(default="old"), tmp_path)
    await tokens.set("default", "new")
    for secret in configured:
        if is_reloaded:
            before = (tmp_path / FILE).read_text()
            tokens.prepare(AclTokens(default=secret))()
            await until(lambda before=before: (tmp_path / FILE).read_text() != before)
        else:
            tokens = AgentTokens(acl(default=secret), tmp_path)
    assert tokens.for_requests == AgentTokens(acl(default=configured[-1]), tmp_path).for_requests == used
    assert kept(tmp_path) == ({"default": "new"} if used == "new" else {})
    await tokens.set("default", "newest")
    assert AgentTokens(acl(default=configured[-1]), tmp_path).for_requests == "newest"


async def test_processes_with_different_configurations_share_a_file(tmp_path: Path) -> None:
    await AgentTokens(acl(), tmp_path, "local").set("dns", "new")
    for _ in range(2):
        assert AgentTokens(acl(dns="old"), tmp_path, "dns").for_dns == AgentTokens(acl(), tmp_path, "local").for_dns == "new"


async def test_a_rotation_in_the_configuration_reaches_only_the_processes_that_have_it(tmp_path: Path) -> None:
    await AgentTokens(acl(default="old"), tmp_path).set("default", "new")
    gossip = AgentTokens(acl(default="rotated"), tmp_path)
    for configured, used in (("rotated", "rotated"), ("old", "new")):
        empty = AgentTokens(acl(default=configured), None)
        empty.merge(gossip.changes())
        assert empty.for_requests == used


async def test_a_running_process_need_not_write_a_replaced_token_again(tmp_path: Path) -> None:
    local, dns = AgentTokens(acl(), tmp_path, "local"), AgentTokens(acl(dns="old"), tmp_path, "dns")
    await dns.follow("dns", "first", await local.set("dns", "first", ["dns"]))
    version = await local.set("dns", "second", ["dns"])
    written = (tmp_path / FILE).stat().st_ino
    await dns.follow("dns", "second", version)
    assert (dns.for_dns, (tmp_path / FILE).stat().st_ino) == ("second", written)
    assert AgentTokens(acl(dns="rotated"), tmp_path, "dns").for_dns == "rotated"


async def test_a_token_set_while_a_process_is_stopped_overrides_its_new_configuration(tmp_path: Path) -> None:
    local, dns = AgentTokens(acl(), tmp_path, "local"), AgentTokens(acl(dns="old"), tmp_path, "dns")
    await dns.follow("dns", "first", await local.set("dns", "first", ["dns"]))
    await local.set("dns", "second", ["local"])
    assert AgentTokens(acl(dns="rotated"), tmp_path, "dns").for_dns == "second"


async def test_the_later_change_wins_in_either_direction() -> None:
    first, other = AgentTokens(acl(), None), AgentTokens(acl(), None)
    version = await first.set("default", "earlier")
    other.merge(earlier := first.changes())
    await other.set("default", "")
    assert not other.merge(earlier)
    assert first.merge(other.changes())
    with pytest.raises(Conflict, match="set the token again"):
        await first.follow("default", "earlier", version)
    assert first.for_requests == other.for_requests == ""


def test_a_plain_file_overrides_the_configuration_until_that_changes(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text('{"default":"stored","agent_master":"r"}')
    tokens = AgentTokens(acl(default="old"), tmp_path)
    assert (tokens.for_requests, tokens.recovery, kept(tmp_path)) == ("stored", "r", {"default": "stored", "agent_master": "r"})
    tokens = AgentTokens(acl(default="rotated"), tmp_path, accepts_plain_file=False)
    assert (tokens.for_requests, tokens.recovery) == ("rotated", "r")


async def test_a_plain_file_that_was_not_in_use_stays_so(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / FILE).write_text('{"default":"outdated"}')
    tokens = AgentTokens(acl(default="d"), tmp_path, accepts_plain_file=False)
    assert (tokens.for_requests, kept(tmp_path)) == ("d", {"default": "outdated"})
    assert "ignoring the tokens" in caplog.text
    await tokens.set("agent", "a")
    assert AgentTokens(acl(default="d"), tmp_path, accepts_plain_file=False).for_requests == "d"


async def test_a_token_from_another_process_is_used_even_if_it_cannot_be_stored(tmp_path: Path) -> None:
    tokens = AgentTokens(acl(default="old"), tmp_path / "missing")
    with pytest.raises(RostraError, match="cannot write"):
        await tokens.follow("default", "new")
    tokens.prepare(AclTokens(default="old"))()
    assert tokens.for_requests == "new"


async def test_without_persistence_the_file_is_neither_read_nor_written(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text('{"default":"old"}')
    tokens = AgentTokens(acl(persistence=False, default="d"), tmp_path)
    assert tokens.for_requests == "d"
    await tokens.set("default", "s3cret")
    assert tokens.for_requests == "s3cret"
    assert kept(tmp_path) == {"default": "old"}
    assert AgentTokens(acl(persistence=False, default="d"), tmp_path).for_requests == "d"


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


@pytest.mark.parametrize("persistence", [True, False])
async def test_a_process_without_a_directory_keeps_a_token_over_a_reload(persistence: bool) -> None:
    tokens = AgentTokens(acl(persistence=persistence, default="configured"), None)
    await tokens.follow("default", "new")
    tokens.prepare(AclTokens(default="configured"))()
    assert tokens.for_requests == "new"
