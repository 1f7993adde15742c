"""The watch types: ``TYPES`` maps each to its parameters and to its blocking query of the HTTP API.

This module uses only the standard library, because ``rostra watch`` imports it.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple
from urllib.parse import quote

from rostra.errors import BadRequest

type Query = tuple[str, Mapping[str, str | Sequence[str]]]
"""The path and the parameters of a blocking query."""


class Watched(NamedTuple):
    """What a watch observes. The fields have the names of the flags of ``rostra watch``, and of the keys in a configuration file."""

    type: str
    service: str = ""
    tag: tuple[str, ...] = ()
    passingonly: bool = False
    state: str = ""
    key: str = ""
    prefix: str = ""
    name: str = ""
    filter: str = ""


class WatchType(NamedTuple):
    """One type of watch.

    ``parameters`` names the fields of ``Watched`` that apply to it. ``build_query`` builds the query from them, and raises ``BadRequest``
    for invalid ones. ``document`` converts the agent's response to the handler's input.
    """

    parameters: tuple[str, ...]
    build_query: Callable[[Watched], Query]
    document: Callable[[Any], Any] = lambda response: response


def _keys(records: Sequence[Mapping[str, Any]] | None) -> list[dict[str, Any]] | None:
    """Returns the keys with their fields in the order and form that handlers know from Consul."""
    names = ("Key", "CreateIndex", "ModifyIndex", "LockIndex", "Flags", "Value", "Session")
    return [{name: record.get(name, "") for name in names} for record in records] if records else None


def _one_key(records: Sequence[Mapping[str, Any]] | None) -> dict[str, Any] | None:
    return found[0] if (found := _keys(records)) else None


def _required(watched: Watched, parameter: str) -> str:
    text: str = getattr(watched, parameter)
    if not text:
        raise BadRequest(f"Must specify a single {parameter} to watch", field=parameter)
    return text


def _path_of_key(watched: Watched, parameter: str) -> str:
    key = _required(watched, parameter).encode("utf-8", "surrogateescape")
    return "/v1/kv/" + quote(key.removeprefix(b"/"))


def _health_path(what: str, name: str) -> str:
    """Returns the path of a health endpoint. Dots are escaped in a name such as ``..``, which is a valid service name."""
    return f"/v1/health/{what}/{quote(name, safe='') if name.strip('.') else name.replace('.', '%2E')}"


def _service(watched: Watched) -> Query:
    return _health_path("service", _required(watched, "service")), {"tag": watched.tag, **({"passing": "1"} if watched.passingonly else {})}


def _checks(watched: Watched) -> Query:
    if watched.service and watched.state:
        raise BadRequest("Cannot specify service and state", field="state")
    return _health_path("checks", watched.service) if watched.service else _health_path("state", watched.state or "any"), {}


EVENT: Final = "event"
TYPES: Final[Mapping[str, WatchType]] = {
    "nodes": WatchType(("filter",), lambda _: ("/v1/catalog/nodes", {})),
    "services": WatchType(("filter",), lambda _: ("/v1/catalog/services", {})),
    "service": WatchType(("service", "tag", "passingonly", "filter"), _service),
    "checks": WatchType(("service", "state", "filter"), _checks),
    "key": WatchType(("key",), lambda watched: (_path_of_key(watched, "key"), {}), _one_key),
    "keyprefix": WatchType(("prefix",), lambda watched: (_path_of_key(watched, "prefix"), {"recurse": ""}), _keys),
    EVENT: WatchType(("name",), lambda watched: ("/v1/event/list", {"name": watched.name} if watched.name else {})),
}


def query_of(watched: Watched) -> Query:
    """Returns the blocking query for a watch. Raises ``BadRequest`` for an unknown type, a missing parameter, or a parameter of another
    type."""
    if not watched.type:
        raise BadRequest("Watch type must be specified; see rostra watch -h", field="type")
    found = TYPES.get(watched.type)
    if found is None:
        raise BadRequest(f"Unsupported watch type: {watched.type}", field="type")
    if unexpected := sorted(name for name, value in watched._asdict().items() if value and name not in ("type", *found.parameters)):
        raise BadRequest(f"Invalid parameters: [{' '.join(unexpected)}]", field=unexpected[0])
    path, query = found.build_query(watched)
    return path, {**query, "filter": watched.filter} if watched.filter else query
