"""What a process does with the mode of access control in the Hello of a catalog."""

from dataclasses import dataclass
from typing import Any, cast

import pytest

from rostra.common.access.modes import AccessMode
from rostra.errors import NotServed
from rostra.views.access.agreement import AccessModeCheck
from rostra.views.access.callers import Callers, DownPolicy
from rostra.views.failover.upstreams import FixedUpstreams, Upstream

from .known_tokens import KnownTokens

OFF, REPORT, ON, UNKNOWN = AccessMode.OFF, AccessMode.REPORT, AccessMode.ON, AccessMode.UNKNOWN
LACKS = "the catalog of node a has no acl block, but the gateway of node b enforces access control"


@dataclass
class Hello:
    access: AccessMode
    refusal: str = ""
    peer: str = "catalog of node a"


class Process:
    """Its ``down_policy`` is the most generous one."""

    def __init__(self, own: AccessMode, *addresses: str) -> None:
        self.tokens = KnownTokens({})
        self.callers = Callers(self.tokens, "dc1", None if own is OFF else DownPolicy.ALLOW)
        self.drops = 0
        upstreams = FixedUpstreams([Upstream(address, cast(Any, None)) for address in addresses])
        self.agreement = AccessModeCheck(own, "gateway of node b", upstreams, self.callers, self._drop)

    def _drop(self) -> None:
        self.drops += 1
        self.tokens.upstream = ""


@pytest.mark.parametrize(
    ("own", "catalog", "is_on"),
    [
        *((own, catalog, True) for own in (OFF, REPORT, ON) for catalog in (REPORT, ON)),
        (OFF, OFF, False),
        (REPORT, OFF, False),
    ],
)
def test_a_process_follows_its_catalog(own: AccessMode, catalog: AccessMode, is_on: bool) -> None:
    process = Process(own, "a")
    process.agreement.adopt_mode(Hello(catalog))
    assert (process.callers.is_on, process.callers.refusal, process.drops) == (is_on, "", 0)


def test_a_catalog_that_states_no_mode_does_not_switch_access_control_off() -> None:
    process = Process(OFF, "a", "b")
    process.agreement.adopt_mode(Hello(ON))
    process.agreement.adopt_mode(Hello(UNKNOWN))
    assert process.callers.is_on


def test_a_mode_of_a_newer_version_grants_nothing() -> None:
    assert AccessMode(9) is ON


@pytest.mark.parametrize(("own", "hello", "reason"), [(ON, Hello(OFF), LACKS), (OFF, Hello(OFF, "it is closed"), "it is closed")])
async def test_without_a_catalog_that_agrees_every_token_is_refused_until_one_does(own: AccessMode, hello: Hello, reason: str) -> None:
    process = Process(own, "a", "b")
    with pytest.raises(NotServed, match=reason):
        process.agreement.check(hello)
    for address, drops in (("a", 0), ("a", 0), ("b", 1)):
        with pytest.raises(NotServed, match=reason):
            process.agreement.accept(address, hello)
        assert process.drops == drops
    with pytest.raises(NotServed, match=reason):
        await process.callers.permissions("")
    process.agreement.adopt_mode(Hello(own))
    process.tokens.upstream = "a"
    assert await process.callers.permissions("")
    assert process.callers.is_on is (own is ON)
