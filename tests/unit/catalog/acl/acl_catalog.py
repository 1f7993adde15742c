"""Starts a catalog with ACLs."""

from collections.abc import Sequence

from rostra.catalog.admission.admissions import AdmissionSettings
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.model.access import MANAGEMENT_POLICY, Token
from rostra.common.role_clients.access import AccessClient
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import BadRequest

from ..conftest import EVERYBODY_MANAGES, World

HOUR_NS = 3600 * 10**9


def check_rules(rules: str) -> Sequence[str]:
    """A small language: the word "bad" is refused, "odd" has no effect."""
    if rules == "bad":
        raise BadRequest("Failed to parse ACL rules: At 1:1: bad", field="Rules")
    return [rules] if rules == "odd" else []


async def start(settings: AccessSettings, admission: AdmissionSettings | None = None) -> World:
    """Calls without a token may do everything."""
    world = World(settings, admission=admission)
    world.start(InProcessChannel(world.handlers, verify=True))
    await world.until(lambda: world.role.ready)
    world.consensus.lead(1, here=True)
    await world.until(lambda: MANAGEMENT_POLICY in world.role.driver.state.store.access.policies)
    await world.role.writes.write(EVERYBODY_MANAGES)
    return world


async def token(access: AccessClient, wish: Token, **more) -> Token:
    made, _ = await access.set(wish, create=True, **more)
    assert isinstance(made, Token)
    return made
