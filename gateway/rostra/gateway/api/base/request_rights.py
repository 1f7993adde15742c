"""The rights that each endpoint needs (https://developer.hashicorp.com/consul/api-docs, "ACL Required").

The table explains refusals. The decisions themselves are made where the data is: in the catalog, and in the agent for its own state.
"""

from __future__ import annotations

import enum
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.access.levels import WHOLE, Level, Resource
from rostra.common.access.questions import Question
from rostra.gateway.http.answer import HttpError
from rostra.gateway.http.request import Parameters, decode_path


class On(enum.Enum):
    """What a right is needed on."""

    PATH = enum.auto()
    """The name in the path."""
    BELOW = enum.auto()
    """Every name that begins with the one in the path."""
    AGENT = enum.auto()
    """The node of the agent."""
    ELSEWHERE = enum.auto()
    """A name in the body, or in the record whose ID is in the path."""
    ALL = enum.auto()
    """Every name. Also for resources without names."""


class Right(Struct, frozen=True):
    """With ``hides``, a request without the right succeeds, but its answer lacks the entries. Of several rights with ``either``, one
    suffices."""

    resource: Resource
    level: Level
    on: On = On.ALL
    hides: bool = False
    either: bool = False


class Asked(Struct, frozen=True):
    """A right that a request needs, as a question about its token."""

    question: Question
    right: Right


_READ, _WRITE = Level.READ, Level.WRITE
_ACL_READ: Final = (Right(Resource.ACL, _READ),)
_ACL_WRITE: Final = (Right(Resource.ACL, _WRITE),)
_OPERATOR_READ: Final = (Right(Resource.OPERATOR, _READ),)
_OPERATOR_WRITE: Final = (Right(Resource.OPERATOR, _WRITE),)
_KEYRING_WRITE: Final = (Right(Resource.KEYRING, _WRITE),)
_AGENT_READ: Final = (Right(Resource.AGENT, _READ, On.AGENT),)
_AGENT_WRITE: Final = (Right(Resource.AGENT, _WRITE, On.AGENT),)
_NODES: Final = Right(Resource.NODE, _READ, hides=True)
_SERVICES: Final = Right(Resource.SERVICE, _READ, hides=True)
_ONE_NODE: Final = Right(Resource.NODE, _READ, On.PATH, hides=True)
_ONE_SERVICE: Final = Right(Resource.SERVICE, _READ, On.PATH, hides=True)
_KEYS: Final = Right(Resource.KEY, _READ, hides=True)
_SESSIONS: Final = Right(Resource.SESSION, _READ, hides=True)
_WRITE_NODE: Final = Right(Resource.NODE, _WRITE, On.ELSEWHERE)
_WRITE_SERVICE: Final = Right(Resource.SERVICE, _WRITE, On.ELSEWHERE)
_WRITE_CHECK: Final = (_WRITE_NODE, _WRITE_SERVICE)

RIGHTS: Final[Mapping[str, Sequence[Right]]] = {
    "GET /": (),
    "GET /v1/openapi.json": (),
    "GET /v1/openapi.html": (),
    # The agent's token for DNS decides, as on the DNS port.
    "GET /dns-query": (),
    "POST /dns-query": (),
    # Catalog and health
    "GET /v1/catalog/datacenters": (),
    "GET /v1/catalog/nodes": (_NODES,),
    "GET /v1/catalog/services": (_SERVICES,),
    "GET /v1/catalog/service/{service}": (_ONE_SERVICE, _NODES),
    "GET /v1/catalog/node/{node}": (_ONE_NODE, _SERVICES),
    "GET /v1/catalog/node-services/{node}": (_ONE_NODE, _SERVICES),
    "GET /v1/health/node/{node}": (_ONE_NODE, _SERVICES),
    "GET /v1/health/checks/{service}": (_ONE_SERVICE, _NODES),
    "GET /v1/health/service/{service}": (_ONE_SERVICE, _NODES),
    "GET /v1/health/state/{state}": (_NODES, _SERVICES),
    # For the node if it is new or changed, and for each service in the body.
    "PUT /v1/catalog/register": (_WRITE_NODE, _WRITE_SERVICE),
    "PUT /v1/catalog/deregister": (replace(_WRITE_NODE, either=True), replace(_WRITE_SERVICE, either=True)),
    "GET /v1/coordinate/datacenters": (),
    "GET /v1/coordinate/nodes": (_NODES,),
    "GET /v1/coordinate/node/{node}": (Right(Resource.NODE, _READ, On.PATH),),
    "PUT /v1/coordinate/update": (_WRITE_NODE,),
    # Keys, sessions and events
    "GET /v1/kv/{key}": (Right(Resource.KEY, _READ, On.PATH),),
    "GET /v1/kv/{key}?recurse": (Right(Resource.KEY, _READ, On.BELOW, hides=True),),
    "GET /v1/kv/{key}?keys": (Right(Resource.KEY, _READ, On.BELOW, hides=True),),
    "PUT /v1/kv/{key}": (Right(Resource.KEY, _WRITE, On.PATH),),
    "DELETE /v1/kv/{key}": (Right(Resource.KEY, _WRITE, On.PATH),),
    "DELETE /v1/kv/{key}?recurse": (Right(Resource.KEY, _WRITE, On.BELOW),),
    # For each operation that writes. What may not be read is left out.
    "PUT /v1/txn": (Right(Resource.KEY, _WRITE, On.ELSEWHERE), _WRITE_NODE, _WRITE_SERVICE),
    "PUT /v1/session/create": (Right(Resource.SESSION, _WRITE, On.ELSEWHERE),),
    "PUT /v1/session/destroy/{session}": (Right(Resource.SESSION, _WRITE, On.ELSEWHERE),),
    "PUT /v1/session/renew/{session}": (Right(Resource.SESSION, _WRITE, On.ELSEWHERE),),
    "GET /v1/session/info/{session}": (_SESSIONS,),
    "GET /v1/session/node/{node}": (Right(Resource.SESSION, _READ, On.PATH, hides=True),),
    "GET /v1/session/list": (_SESSIONS,),
    "PUT /v1/event/fire/{name}": (Right(Resource.EVENT, _WRITE, On.PATH),),
    "GET /v1/event/list": (Right(Resource.EVENT, _READ, hides=True),),
    # Prepared queries. Executing one needs the rights of its own token, if it has one. A query with an empty name needs none.
    "POST /v1/query": (Right(Resource.QUERY, _WRITE, On.ELSEWHERE),),
    "GET /v1/query": (Right(Resource.QUERY, _READ, hides=True),),
    "GET /v1/query/{query}": (Right(Resource.QUERY, _READ, On.ELSEWHERE),),
    "PUT /v1/query/{query}": (Right(Resource.QUERY, _WRITE, On.ELSEWHERE),),
    "DELETE /v1/query/{query}": (Right(Resource.QUERY, _WRITE, On.ELSEWHERE),),
    "GET /v1/query/{query}/execute": (Right(Resource.SERVICE, _READ, On.ELSEWHERE, hides=True), _NODES),
    "GET /v1/query/{query}/explain": (Right(Resource.QUERY, _READ, On.ELSEWHERE),),
    # The cluster
    "GET /v1/status/leader": (),
    "GET /v1/status/peers": (),
    "GET /v1/operator/keyring": (Right(Resource.KEYRING, _READ),),
    "POST /v1/operator/keyring": _KEYRING_WRITE,
    "PUT /v1/operator/keyring": _KEYRING_WRITE,
    "DELETE /v1/operator/keyring": _KEYRING_WRITE,
    "GET /v1/operator/raft/configuration": _OPERATOR_READ,
    "DELETE /v1/operator/raft/peer": _OPERATOR_WRITE,
    "POST /v1/operator/raft/transfer-leader": _OPERATOR_WRITE,
    "GET /v1/operator/autopilot/configuration": _OPERATOR_READ,
    "PUT /v1/operator/autopilot/configuration": _OPERATOR_WRITE,
    "GET /v1/operator/autopilot/health": _OPERATOR_READ,
    "GET /v1/operator/autopilot/state": _OPERATOR_READ,
    # A snapshot has the secrets of all tokens.
    "GET /v1/snapshot": _ACL_WRITE,
    "PUT /v1/snapshot": _ACL_WRITE,
    # The console
    "GET /v1/console/now": (_SERVICES, _NODES, _KEYS),
    "GET /v1/console/services": (_SERVICES, _NODES),
    "GET /v1/console/nodes": (_NODES, _SERVICES),
    "GET /v1/console/instances": (_SERVICES, _NODES),
    "GET /v1/console/changes": (_NODES, _SERVICES, _KEYS),
    "GET /v1/console/history": (_SERVICES, _NODES),
    "GET /v1/console/impact": (_NODES, _SERVICES),
    "GET /v1/console/locks": (_KEYS, _SESSIONS),
    "GET /v1/console/find": (_SERVICES, _NODES, _KEYS),
    "GET /v1/console/cluster": (Right(Resource.OPERATOR, _READ, hides=True),),
    "GET /v1/console/coordinates": (_NODES,),
    "GET /v1/console/watch": (_SERVICES, _NODES, _KEYS, _SESSIONS, Right(Resource.OPERATOR, _READ, hides=True)),
    # The agent
    "GET /v1/agent/self": _AGENT_READ,
    "GET /v1/agent/host": _OPERATOR_READ,
    "GET /v1/agent/version": _AGENT_READ,
    "GET /v1/agent/monitor": _AGENT_READ,
    "GET /v1/agent/metrics": _AGENT_READ,
    "GET /v1/agent/members": (_NODES,),
    "PUT /v1/agent/join/{address}": _AGENT_WRITE,
    "PUT /v1/agent/leave": _AGENT_WRITE,
    "PUT /v1/agent/reload": _AGENT_WRITE,
    "PUT /v1/agent/token/{type}": _AGENT_WRITE,
    "PUT /v1/agent/force-leave/{node}": _OPERATOR_WRITE,
    "PUT /v1/agent/maintenance": (Right(Resource.NODE, _WRITE, On.AGENT),),
    "GET /v1/agent/services": (_SERVICES,),
    "GET /v1/agent/service/{service}": (Right(Resource.SERVICE, _READ, On.ELSEWHERE),),
    "GET /v1/agent/health/service/id/{service}": (Right(Resource.SERVICE, _READ, On.ELSEWHERE),),
    "GET /v1/agent/health/service/name/{service}": (Right(Resource.SERVICE, _READ, On.PATH),),
    "PUT /v1/agent/service/register": (_WRITE_SERVICE,),
    "PUT /v1/agent/service/deregister/{service}": (_WRITE_SERVICE,),
    "PUT /v1/agent/service/maintenance/{service}": (_WRITE_SERVICE,),
    "GET /v1/agent/checks": (Right(Resource.NODE, _READ, On.AGENT, hides=True), _SERVICES),
    # For a check of the node, or of a service.
    "PUT /v1/agent/check/register": _WRITE_CHECK,
    "PUT /v1/agent/check/deregister/{check}": _WRITE_CHECK,
    "PUT /v1/agent/check/pass/{check}": _WRITE_CHECK,
    "PUT /v1/agent/check/warn/{check}": _WRITE_CHECK,
    "PUT /v1/agent/check/fail/{check}": _WRITE_CHECK,
    "PUT /v1/agent/check/update/{check}": _WRITE_CHECK,
    # Access control
    "PUT /v1/acl/bootstrap": (),
    "GET /v1/acl/replication": (),
    "POST /v1/acl/login": (),
    "POST /v1/acl/logout": (),
    "PUT /v1/acl/explain": (),
    "POST /v1/internal/acl/authorize": (),
    "GET /v1/acl/token/self": (),
    "GET /v1/acl/token/{accessor}": _ACL_READ,
    "GET /v1/acl/tokens": _ACL_READ,
    "PUT /v1/acl/token": _ACL_WRITE,
    "PUT /v1/acl/token/{accessor}": _ACL_WRITE,
    "DELETE /v1/acl/token/{accessor}": _ACL_WRITE,
    "GET /v1/acl/policy/{policy}": _ACL_READ,
    "GET /v1/acl/policy/name/{name}": _ACL_READ,
    "GET /v1/acl/policies": _ACL_READ,
    "PUT /v1/acl/policy": _ACL_WRITE,
    "PUT /v1/acl/policy/{policy}": _ACL_WRITE,
    "DELETE /v1/acl/policy/{policy}": _ACL_WRITE,
    "GET /v1/acl/role/{role}": _ACL_READ,
    "GET /v1/acl/role/name/{name}": _ACL_READ,
    "GET /v1/acl/roles": _ACL_READ,
    "PUT /v1/acl/role": _ACL_WRITE,
    "PUT /v1/acl/role/{role}": _ACL_WRITE,
    "DELETE /v1/acl/role/{role}": _ACL_WRITE,
    "GET /v1/acl/auth-method/{name}": _ACL_READ,
    "GET /v1/acl/auth-methods": _ACL_READ,
    "PUT /v1/acl/auth-method": _ACL_WRITE,
    "PUT /v1/acl/auth-method/{name}": _ACL_WRITE,
    "DELETE /v1/acl/auth-method/{name}": _ACL_WRITE,
    "GET /v1/acl/binding-rule/{rule}": _ACL_READ,
    "GET /v1/acl/binding-rules": _ACL_READ,
    "PUT /v1/acl/binding-rule": _ACL_WRITE,
    "PUT /v1/acl/binding-rule/{rule}": _ACL_WRITE,
    "DELETE /v1/acl/binding-rule/{rule}": _ACL_WRITE,
    "GET /v1/acl/templated-policies": _ACL_READ,
    "GET /v1/acl/templated-policy/name/{name}": _ACL_READ,
    "POST /v1/acl/templated-policy/preview/{name}": _ACL_READ,
}
"""Method and path, as in the table of routes, with the rights that a request needs. Empty: none. A row with a query parameter is for
requests that have it."""

_BY_ENDS: Final = {(row.partition("{")[0], row.partition("}")[2]): row for row in RIGHTS if "?" not in row}
"""The rows by what is in front of the name and behind it."""
_ENDINGS: Final = sorted({ending for _, ending in _BY_ENDS}, reverse=True)
"""The empty one is the last."""
_VARIANTS: Final = ("recurse", "keys")


def row_variant(row: str, parameters: Parameters) -> str:
    """The row for a request with these parameters."""
    return next((f"{row}?{name}" for name in _VARIANTS if name in parameters and f"{row}?{name}" in RIGHTS), row)


def rights_of(method: str, target: str, node: str, names: Mapping[str, str]) -> Sequence[Asked]:
    """The rights that a request with this method and path needs at the agent of ``node``. The path may have a query.

    ``names`` has names that are not in the path, by resource: ``{"service": "web"}``. With it, only the rights on these count. Without it,
    rights on such names are needed on all of them. Raises 400 for an endpoint that does not exist."""
    raw_path, _, query = target.encode(errors="replace").partition(b"?")
    path, parameters = decode_path(raw_path), Parameters(query.decode("latin-1"))
    row, prefix = _find_row(method, path)
    return list(_asked(RIGHTS[row_variant(row, parameters)], path[len(prefix) :], node, names))


def is_permitted(rights: Sequence[Asked], allowed: Sequence[bool]) -> bool:
    """Whether a request succeeds, if these of its rights are there."""
    either = [is_there for asked, is_there in zip(rights, allowed, strict=True) if asked.right.either]
    others = [is_there or asked.right.hides for asked, is_there in zip(rights, allowed, strict=True) if not asked.right.either]
    return all(others) and (any(either) or not either)


def _find_row(method: str, path: str) -> tuple[str, str]:
    """The row of a request, and the part of the path before the name. As in the table of routes, the longest prefix counts."""
    end = len(path)
    while end > 0:
        prefix = path[:end]
        for ending in filter(path[end:].endswith, _ENDINGS):
            if (row := _BY_ENDS.get((f"{method} {prefix}", ending))) is not None and (end == len(path) or "{" in row):
                return row, prefix
        end = path.rfind("/", 0, end - 1) + 1
    raise HttpError(400, f"Bad request: there is no endpoint {method} {path}")


def _asked(rights: Sequence[Right], tail: str, node: str, names: Mapping[str, str]) -> Iterator[Asked]:
    for right in rights:
        name, is_prefix = {On.PATH: (tail, False), On.BELOW: (tail, True), On.AGENT: (node, False)}.get(right.on, ("", True))
        if right.on is On.ELSEWHERE and names:
            if right.resource.value not in names:
                continue
            name, is_prefix = names[right.resource.value], False
        yield Asked(Question(right.resource, right.level, name, is_prefix and right.resource not in WHOLE), right)
