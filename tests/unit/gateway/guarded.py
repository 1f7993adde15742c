"""A gateway with access control, in front of a real catalog."""

from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.model.access import MANAGEMENT_POLICY
from rostra.common.role_clients.access import AccessClient
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import BadRequest
from tests.unit.catalog.conftest import EVERYBODY_MANAGES, stop
from tests.unit.catalog.conftest import World as Catalog

from .conftest import World


def check_rules(rules: str) -> Sequence[str]:
    """A small part of the language: each brace must be closed, and "foo" is no resource."""
    if rules.count("{") != rules.count("}"):
        raise BadRequest("Failed to parse ACL rules: At 1:1: a brace is not closed", field="Rules")
    return ["foo is no resource\nof ours"] if "foo" in rules else []


@asynccontextmanager
async def guarded_gateway(directory: Path, *, is_open: bool = False) -> AsyncGenerator[World]:
    """Started, and access control has begun. ``is_open``: requests without a token may do everything."""
    reset_file = directory / "acl-bootstrap-reset"
    catalog = Catalog(AccessSettings(check_rules=check_rules, reset_file=reset_file))
    catalog.start(InProcessChannel(catalog.handlers, verify=True))
    await catalog.until(lambda: catalog.role.ready)
    catalog.consensus.lead(1, here=True)
    await catalog.until(lambda: MANAGEMENT_POLICY in catalog.role.driver.state.store.access.policies)
    if is_open:
        await catalog.role.writes.write(EVERYBODY_MANAGES)
    world = World()
    world.acl = AccessClient(catalog.channel)
    await world.start()
    yield world
    await world.stop()
    await stop(catalog.task)
