"""A refused registration is sent again as soon as its token has the right."""

import pytest

from rostra.common.model.catalog import Deregistration
from rostra.common.model.changes import Command
from rostra.common.rpc.caller import acting_for
from rostra.errors import PermissionDenied
from rostra.local.watched_writer import WatchedWriter
from rostra.views.access.callers import MAX_TOKENS
from tests.unit.views.access.known_tokens import callers_of

RULES = {"web": 'service "web" { policy = "read" }'}


class Refusing:
    async def write(self, command: Command, **_: object) -> int:
        raise PermissionDenied("Permission denied")

    async def caught_up(self, index: int, *, timeout_s: float) -> bool:
        return True


async def test_a_change_of_the_permissions_is_reported_once_for_all_refusals_before_it() -> None:
    callers, tokens = callers_of(RULES)
    notifications: list[str] = []
    writer = WatchedWriter(Refusing(), callers, lambda: notifications.append("changed"))
    for number in (1, 2):
        for secret in ("web", "web", "unknown"):
            with acting_for(secret), pytest.raises(PermissionDenied, match=r"^Permission denied$"):
                await writer.write(Deregistration("n1"))
        assert len(notifications) == number - 1
        tokens.set("web", f'service "web" {{ policy = "write" }} # {number}')
        assert len(notifications) == number


async def test_many_refused_tokens_do_not_displace_each_other() -> None:
    secrets = [f"token {number}" for number in range(MAX_TOKENS + 10)]
    callers, _ = callers_of(dict.fromkeys(secrets, ""))
    notifications: list[str] = []
    writer = WatchedWriter(Refusing(), callers, lambda: notifications.append("changed"))
    for secret in secrets:
        with acting_for(secret), pytest.raises(PermissionDenied):
            await writer.write(Deregistration("n1"))
    assert notifications == []
