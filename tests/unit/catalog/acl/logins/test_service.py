"""The limit that a server puts on the logins of one address."""

from __future__ import annotations

import time

import pytest

from rostra.catalog.acl.logins import service
from rostra.errors import Busy, PermissionDenied
from tests.unit.catalog.conftest import World

pytestmark = pytest.mark.ci


async def test_an_address_is_limited_but_not_a_gateway_in_the_same_process(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "FAILURES_PER_S", 1e-6)
    logins = service.Logins(world.role.driver, "dc1", time.time)
    for source in ["ipv4:127.0.0.1", ""] * service.MAX_FAILURES + ["", "ipv4:127.0.0.2"]:
        with pytest.raises(PermissionDenied, match="ACL not found"):
            await logins.verify("absent", "x", source)
    with pytest.raises(Busy, match="too many failed logins from this address"):
        await logins.verify("absent", "x\n", "ipv4:127.0.0.1")
