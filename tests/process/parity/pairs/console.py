"""The lists of the console. Their JSON has the names of the gRPC fields."""

from collections.abc import Callable
from typing import Any, Final

from ..json_form import word
from ..wire import Http, Reply
from .pair import Pair


def _window(r: Any) -> dict[str, Any]:
    window = r.window
    return {
        "q": window.query,
        "state": word(window, "state"),
        "tag": window.tag,
        "sort": window.sort,
        "after": window.after,
        "limit": window.limit,
    }


def _instance(r: Any) -> dict[str, Any]:
    return {"service": r.service, "node": r.node, "id": r.id}


def _changes(r: Any) -> dict[str, Any]:
    period = {"since": r.since_ms, "until": r.until_ms, "before": r.before_index}
    return {**period, "kind": word(r, "kind"), "q": r.query, "service": r.service, "node": r.node, "limit": r.limit}


def _maintenance(r):
    return {"maintenance": "separate" if r.separate_maintenance else ""}


def _shape(r: Any, reply: Reply) -> dict[str, Any]:
    body = {**reply.body, "meta": reply.body}
    return {**body, "summary": body}


def _pair(method: str, page: str, query: Callable[[Any], dict[str, Any]], *requests: dict[str, Any]) -> Pair:
    return Pair(
        f"ConsoleService/{method}",
        lambda r: Http("GET /v1/console/", page, query(r)),
        lambda t: t.pick(*requests),
        _shape,
        fixed=["ReadOptions.filter"],
    )


PAIRS: Final = [
    _pair("GetOverview", "now", _maintenance, {}),
    _pair("ListServiceHealth", "services", lambda r: _window(r) | _maintenance(r), {}),
    _pair("ListNodeHealth", "nodes", lambda r: {**_window(r), "node": r.node}, {}, {"node": "n1"}),
    _pair("ListInstances", "instances", lambda r: _window(r) | _instance(r), {"service": "web"}, {"node": "n1"}),
    _pair("ListChanges", "changes", _changes, {"limit": 5}, {"limit": 5, "service": "web"}),
    _pair(
        "GetServiceHistory",
        "history",
        lambda r: {**_instance(r), "last": r.last_ms and f"{r.last_ms}ms"},
        {"service": "web"},
        {"service": "web", "node": "n1", "id": "web"},
    ),
    _pair("GetNodeImpact", "impact", _instance, {"node": "n1"}, {"node": "n1", "service": "web", "id": "web"}),
    _pair("ListLocks", "locks", lambda r: {"q": r.query, "after": r.after, "limit": r.limit}, {}),
    _pair("Find", "find", lambda r: {"q": r.query, "limit": r.limit} | _maintenance(r), {"query": "web"}, {"query": "a/"}, {"query": "q"}),
]
