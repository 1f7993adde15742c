"""A catalog with access control that refuses by default, and one record of each kind."""

import itertools
import os
from pathlib import Path

from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.access import read_rules
from rostra.common.model.access import MANAGEMENT_POLICY, AuthMethod, BindingRule, Link, Policy, Role, SetAccess, Token
from rostra.common.model.catalog import Check, CoordinateUpdate, Node, Registration, Service
from rostra.common.model.changes import Command
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.sessions import CreateSession, Session
from rostra.common.role_clients.catalog_stream import NumberedWrite, prepare_write
from rostra.common.rpc.caller import TOKEN as SECRET_OF_TASK
from rostra.common.rpc.inprocess import InProcessChannel

from .conftest import World
from .helpers import op, set_query

MANAGEMENT = "aaaaaaaa-0000-4000-8000-000000000001"
"""The secret of a management token."""
SESSION = "bbbbbbbb-0000-4000-8000-000000000001"
POLICY, ROLE, TOKEN, RULE, QUERY = (f"cccccccc-0000-4000-8000-00000000000{number}" for number in range(5))
METHOD = AuthMethod("method", "jwt", config='{"JWTValidationPubKeys": ["key"], "BoundIssuer": "issuer"}')
_numbers = itertools.count(1)


def settings(directory: Path, **more: bool) -> AccessSettings:
    return AccessSettings(check_rules=lambda text: read_rules(text).warnings, reset_file=directory / "reset", **more)


async def start(access: AccessSettings) -> World:
    """This server leads. Its records: node n1 with the service web and a check of each, a session, the key app/x, a query, and access
    control."""
    world = World(access)
    world.start(InProcessChannel(world.handlers, verify=True))
    await world.until(lambda: world.role.ready)
    world.consensus.lead(1, here=True)
    await world.until(lambda: MANAGEMENT_POLICY in world.role.driver.state.store.access.policies)
    node = Node("n1", "10.0.0.1")
    for command in (
        Registration(node, checks=(Check("n1", "alive", "alive"),)),
        Registration(node, service=Service("web", "web"), checks=(Check("n1", "web-alive", "alive", service_id="web"),)),
        CoordinateUpdate("n1", Coordinate()),
        CreateSession(Session(SESSION, "n1", ttl="1h")),
        op("set", b"app/x", b"value"),
        set_query(QUERY, "query"),
        SetAccess(Token(TOKEN, MANAGEMENT, policies=(Link(MANAGEMENT_POLICY),)), create=True),
        SetAccess(Policy(POLICY, "policy"), create=True),
        SetAccess(Role(ROLE, "role"), create=True),
        SetAccess(METHOD, create=True),
        SetAccess(BindingRule(RULE, "method", "service", "web"), create=True),
    ):
        await world.role.writes.write(command)
    return world


async def token(world: World, rules: str) -> str:
    """Makes a token with these rules. Returns its secret."""
    number = next(_numbers)
    policy_id, accessor_id, secret = (f"{kind}-0000-4000-8000-{number:012}" for kind in ("dddddddd", "eeeeeeee", "ffffffff"))
    await world.role.writes.write(SetAccess(Policy(policy_id, f"p{number}", rules=rules), create=True))
    await world.role.writes.write(SetAccess(Token(accessor_id, secret, policies=(Link(policy_id),)), create=True))
    return secret


async def on_stream(world: World, command: Command, *, request_id: bytes = b"") -> int:
    """Writes on a Write stream, for the token of the present task. Returns the index, or raises the error."""
    async with world.streams.write() as stream:
        await stream.send([NumberedWrite(1, prepare_write(command, request_id or os.urandom(16)), 5.0, SECRET_OF_TASK.get())])
        (result,) = await stream.receive()
    if result.error is not None:
        raise result.error
    return result.index


async def in_process(world: World, command: Command, *, request_id: bytes = b"") -> int:
    """Writes as the roles in the catalog's process do. The unary methods take the same way."""
    return await world.role.in_process_writer.write(command, request_id=request_id)
