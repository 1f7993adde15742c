"""``/v1/operator/keyring``: the encryption keys of gossip. https://developer.hashicorp.com/consul/api-docs/operator/keyring

As in Consul, an operation on a server applies to both gossip pools (LAN and WAN), and all errors are reported in one message.
"""

import asyncio
import base64
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

from msgspec import Struct, field

from rostra.common.access.levels import Resource
from rostra.common.access.operations import GossipOperation
from rostra.common.model.members import MemberStatus
from rostra.common.role_clients.gossip import LAN, WAN, GossipStatus, KeyAction, KeyChange, KeyList
from rostra.errors import PermissionDenied, RostraError, UnknownToken
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import READ, WRITE, Requirement
from rostra.gateway.api.base.remote_datacenters import other_datacenter
from rostra.gateway.api.base.route import RateLimiting, Route
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import Parameters, Request
from rostra.gateway.http.response import DONE, HttpError, HttpResponse
from rostra.views.access.callers import current_caller

RELAY_FACTOR_MAX: Final = 5
KEY_SIZES: Final = (16, 24, 32)
_TRUE: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
_FALSE: Final = frozenset({"", "0", "f", "F", "FALSE", "false", "False"})
_OPERATIONS: Final = {
    KeyAction.INSTALL: GossipOperation.INSTALL_KEY,
    KeyAction.USE: GossipOperation.USE_KEY,
    KeyAction.REMOVE: GossipOperation.REMOVE_KEY,
}


class KeyBody(Body):
    """The key to install, use or remove, in base64."""

    key: str = ""


class KeyringRecord(Struct, rename="pascal"):
    """The keys of one pool, each with the number of members that have it."""

    wan: bool = field(name="WAN")
    datacenter: str
    segment: str
    keys: Mapping[str, int]
    primary_keys: Mapping[str, int]
    num_nodes: int


class KeyringEndpoints(EndpointGroup):
    """The keyring endpoints. Each request is authorized twice: by the catalog (``authorize``) and by this agent (``callers``)."""

    def routes(self) -> Sequence[Route]:
        route, path = partial(Route, rated=RateLimiting.OPERATOR), "/v1/operator/keyring"
        change = partial(route, permissions=(Requirement(Resource.KEYRING, WRITE),), parameters=("relay-factor",), body=KeyBody)
        return [
            route(
                "GET",
                path,
                "Lists the gossip keys.",
                self.list_keys,
                (Requirement(Resource.KEYRING, READ),),
                ("relay-factor", "local-only"),
            ),
            change("POST", path, "Installs a gossip key.", partial(self.change, KeyAction.INSTALL)),
            change("PUT", path, "Changes the primary gossip encryption key.", partial(self.change, KeyAction.USE)),
            change("DELETE", path, "Removes a gossip key.", partial(self.change, KeyAction.REMOVE)),
        ]

    async def list_keys(self, request: Request) -> HttpResponse:
        """Lists the keys of both pools. ``local-only`` omits the WAN pool; a client agent is not in it and shows only the LAN pool."""
        factor, local_only = _relay_factor(request.parameters), _local_only(request.parameters)
        await self._require(GossipOperation.LIST_KEYS, "Reading keyring denied by ACLs")
        pools = [pool for pool in _pools(await self._backends.gossip.get_status()) if pool == LAN or not local_only]
        found = await self._run_in_pools(pools, lambda pool: self._backends.gossip.list_keys(pool, relay_factor=factor))
        datacenter = self._settings.datacenter
        records = [
            KeyringRecord(pool == WAN, datacenter, "", keys.keys, keys.primary_keys, keys.members)
            for pool, keys in zip(pools, found, strict=True)
        ]
        return self._json(request, records)

    async def change(self, action: KeyAction, request: Request) -> HttpResponse:
        """Installs, selects or removes a key in all pools.

        A client agent changes the LAN pool itself, and has a server repeat the change in the WAN pool. Each other datacenter then repeats
        it in its LAN pool. If the keys are stored in the replicated log, one change covers both pools.
        """
        key, factor = _key(request.body), _relay_factor(request.parameters)
        if _local_only(request.parameters):
            raise HttpError(400, "Bad request: Invalid use of local-only: local-only can only be set for list requests")
        await self._require(_OPERATIONS[action], "Modifying keyring denied due to ACLs")
        gossip, catalog = self._backends.gossip, self._backends.catalog
        status = await gossip.get_status()
        # ``has_private_keys`` means that the replicated log stores the keys of both pools.
        is_in_log = status.pools[LAN].has_private_keys
        if status.identity.server or is_in_log:
            pools = [LAN] if is_in_log else _pools(status)
            members = (await gossip.list_members(WAN))[0] if WAN in pools else ()
            names = {each.tags.get("dc", "") for each in members if each.status in (MemberStatus.ALIVE, MemberStatus.FAILED)}
            change = partial(gossip.change_key, action, key, relay_factor=factor)
            local_results = await asyncio.gather(*(self._run_in_pool(pool, change) for pool in pools))
            return await self._apply_in_other_datacenters(local_results, names, action, key, factor)
        # This is a client agent. Without an action, ``mirror_key_change`` changes nothing.
        wan_size = (await catalog.mirror_key_change(None)).members
        datacenters = (await catalog.describe_wan_pool())[0] if wan_size > 1 else ()
        lan = await self._run_in_pool(LAN, lambda _: gossip.change_key(action, key, LAN, relay_factor=factor))
        wan = await self._run_in_pool(WAN, lambda _: catalog.mirror_key_change(action, key, relay_factor=factor))
        return await self._apply_in_other_datacenters([wan, lan], datacenters, action, key, factor)

    async def _apply_in_other_datacenters(
        self, local_results: Sequence[KeyChange | _Problems], names: Iterable[str], action: KeyAction, key: bytes, factor: int
    ) -> HttpResponse:
        async def mirror(datacenter: str, pool: str) -> KeyChange:
            return await self._backends.catalog.of(datacenter).mirror_wan_key_change(action, key, relay_factor=factor)

        others = sorted(name for name in names if other_datacenter(name, self._settings.datacenter))
        remote_results = await asyncio.gather(*(self._run_in_pool(LAN, partial(mirror, name), name) for name in others))
        _raise_if_failed([*local_results, *remote_results])
        return DONE

    async def _require(self, operation: GossipOperation, error_text: str) -> None:
        """Raises 500 if the token of the request lacks the permission, as in Consul."""
        try:
            if self._backends.authorize is not None:
                await self._backends.authorize(operation, "")
        except PermissionDenied as error:
            raise error if isinstance(error, UnknownToken) else HttpError(500, error_text) from None
        caller = await current_caller(self._backends.callers)
        if caller is not None and not caller.allows(*operation.required_permission):
            raise HttpError(500, error_text)

    async def _run_in_pools[Outcome: KeyList | KeyChange](
        self, pools: Sequence[str], operation: Callable[[str], Awaitable[Outcome]]
    ) -> list[Outcome]:
        return _raise_if_failed(await asyncio.gather(*(self._run_in_pool(pool, operation) for pool in pools)))

    async def _run_in_pool[Outcome: KeyList | KeyChange](
        self, pool: str, operation: Callable[[str], Awaitable[Outcome]], datacenter: str = ""
    ) -> Outcome | _Problems:
        label = "WAN" if pool == WAN else f"{datacenter or self._settings.datacenter} (LAN)"
        try:
            outcome = await operation(pool)
        except RostraError as error:
            return _Problems([f"{label} error: {error}"])
        if not outcome.errors:
            return outcome
        summary = f"{label} error: {len(outcome.errors)}/{outcome.members} nodes reported failure"
        return _Problems([summary, *(f"{name}: {problem}" for name, problem in sorted(outcome.errors.items()))])


class _Problems(Struct, frozen=True):
    lines: Sequence[str]


def _pools(status: GossipStatus) -> list[str]:
    """Returns the gossip pools of this node, in Consul's order."""
    return [pool for pool in (WAN, LAN) if pool in status.pools]


def _raise_if_failed[Outcome: KeyList | KeyChange](outcomes: Sequence[Outcome | _Problems]) -> list[Outcome]:
    """Returns the outcome in each pool. Raises 500 if the operation failed at any member; it stays in effect at the others."""
    done: list[Outcome] = []
    problems: list[str] = []
    for outcome in outcomes:
        if isinstance(outcome, _Problems):
            problems += outcome.lines
        else:
            done.append(outcome)
    if problems:
        listed = "".join(f"\t* {line}\n" for line in problems)
        raise HttpError(500, f"{len(problems)} error{'s' if len(problems) > 1 else ''} occurred:\n{listed}\n")
    return done


def _key(body: bytes) -> bytes:
    text = decode_body(body, KeyBody, "Bad request: Request decode failed: ").key
    try:
        key = base64.b64decode(text, validate=True)
    except ValueError:
        raise HttpError(400, "Bad request: Key is not valid base64") from None
    if len(key) not in KEY_SIZES:
        raise HttpError(400, f"Bad request: Key is {len(key)} bytes long: key size must be 16, 24 or 32 bytes")
    return key


def _relay_factor(parameters: Parameters) -> int:
    text = parameters.get("relay-factor")
    if not text:
        return 0
    if not (text.isascii() and text.isdecimal() and len(text) < 10):
        raise HttpError(400, f'Bad request: Error parsing relay factor: "{text}" is not a non-negative integer')
    if int(text) > RELAY_FACTOR_MAX:
        raise HttpError(400, f"Bad request: Invalid relay-factor: Relay factor must be in range: [0, {RELAY_FACTOR_MAX}]")
    return int(text)


def _local_only(parameters: Parameters) -> bool:
    text = parameters.get("local-only")
    if text not in _TRUE | _FALSE:
        raise HttpError(400, f'Bad request: Error parsing local-only: "{text}" must be true or false')
    return text in _TRUE
