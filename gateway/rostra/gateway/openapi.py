"""The description of the API (OpenAPI 3.1) and the web page at ``/`` and ``/v1/openapi.html``. Both are made from the table of routes."""

from __future__ import annotations

import asyncio
import html
import re
from collections.abc import Iterable, Mapping, Sequence, Set
from typing import Any, Final

import msgspec

from rostra.gateway.api.base.route import JSON_TYPE, Route, Table
from rostra.gateway.console.parameters import KINDS, ORDERS, STATES
from rostra.gateway.http.answer import VARY, Answer, json_answer
from rostra.gateway.http.encoding import indent_json
from rostra.gateway.http.request import Request
from rostra.gateway.responses import describe_responses

_FLAGS: Final = frozenset(
    {"stale", "consistent", "leader", "pretty", "cached", "prune", "wan", "replace-existing-checks", "raw", "recurse", "keys"}
)
_MANY: Final = frozenset({"tag", "node-meta"})
_REQUIRED: Final = frozenset({"enable", "dns"})
CONSOLE: Final = "/v1/console/"
_REQUIRED_OF: Final = {f"{CONSOLE}find": {"q"}, f"{CONSOLE}history": {"service"}, f"{CONSOLE}impact": {"node"}, f"{CONSOLE}watch": {"list"}}
_EITHER: Final = frozenset({f"{CONSOLE}instances"})
"""Paths that need one of two parameters."""
DESCRIPTIONS: Final = {
    "dc": "Datacenter. Default: that of the agent.",
    "stale": "Answer at once from this agent's view, even without a leader.",
    "consistent": "The leader confirms its leadership with a quorum first.",
    "leader": "The default: linearizable under the leader's lease.",
    "max_stale": "Accepted, without effect: no answer is older.",
    "segment": "There are no network segments: with this parameter the list is empty.",
    "index": "Block until the index of the answer differs from this one.",
    "wait": "Longest time to block, with a unit: 10s, 5m.",
    "filter": "Expression that selects the items of the list.",
    "pretty": "Indent the answer.",
    "token": "Secret of the token that the request acts for. The header X-Consul-Token is better, because logs show URLs.",
    "near": "Node name, or _agent: sort the list by round-trip time from this node.",
    "node-meta": "KEY:VALUE. List only items on nodes with this metadata. May be repeated; all must match.",
    "tag": "List only instances with this tag. May be repeated; all must match.",
    "passing": "List only instances whose checks all pass.",
    "cached": "Answer from this agent's view, as Consul does from its cache.",
    "enable": "true or false; required.",
    "dns": "DNS message in base64url, without padding; required.",
    "raw": "Answer with the value itself.",
    "recurse": "All keys that begin with the name in the path.",
    "keys": "The names of these keys, without values.",
    "separator": "With keys: cut each name after the first separator behind the prefix.",
    "start-after": "With recurse or keys: only keys after this one, in order of bytes.",
    "limit": "With recurse or keys: the largest number of items.",
    "flags": "A number of 64 bits for the client's own use.",
    "cas": "Write only if the key still has this ModifyIndex; 0: only if it does not exist.",
    "acquire": "Session ID: lock the key for this session.",
    "release": "Session ID: give the lock of this session back.",
}

CONSOLE_DESCRIPTIONS: Final = {
    "q": "Text that a row must contain in its name, address, tags or metadata, compared without case.",
    "state": "List only rows in this state: passing, warning, critical or maintenance.",
    "tag": "List only rows with this tag.",
    "sort": "Order of the rows: worst (the default), name or latest.",
    "after": "Continue a list: `next` of its last answer.",
    "before": "Continue the list of changes: `next` of its last answer.",
    "limit": "Largest number of rows: at most 1000, by default 200. Hits: at most 100, by default 10.",
    "service": "Name of the service.",
    "node": "Name of the node.",
    "id": "Service ID of an instance.",
    "since": "List only changes at or after this time, in milliseconds since 1970.",
    "until": "List only changes before this time, in milliseconds since 1970.",
    "last": "How far back, with a unit: 10m, 6h.",
    "list": "The list to watch: now, services, nodes, instances, changes, locks or cluster. It takes the parameters of that list.",
    "kind": "List only changes of this kind: node, service, check or key.",
}
"""Parameters of ``/v1/console`` that mean something else elsewhere, or are only there."""

_CHOICES: Final[Mapping[str, Iterable[str]]] = {"state": STATES, "sort": ORDERS, "kind": KINDS}


def describe(table: Table, version: str) -> dict[str, Any]:
    """The OpenAPI document."""
    bodies = [route.body for route in table.routes if route.body is not None]
    schemas, components = msgspec.json.schema_components(bodies, ref_template="#/components/schemas/{name}")
    by_body = dict(zip(bodies, schemas, strict=True))
    paths: dict[str, dict[str, Any]] = {}
    for route in table.routes:
        paths.setdefault(route.path, {})[route.method.lower()] = _operation(route, by_body)
    return {
        "openapi": "3.1.0",
        "info": {"title": "rostra", "version": version, "description": "Consul's HTTP API, as far as this version serves it."},
        "paths": paths,
        "components": {"schemas": components},
    }


def _operation(route: Route, bodies: Mapping[type, Any]) -> dict[str, Any]:
    operation: dict[str, Any] = {
        "summary": route.summary,
        "operationId": re.sub(r"[^a-z0-9]+", "_", f"{route.method} {route.path}".lower()).strip("_"),
        "parameters": [
            *map(_path_parameter, re.findall(r"\{(\w+)\}", route.path)),
            *(_query_parameter(name, route) for name in route.parameters),
        ],
        "responses": describe_responses(route),
    }
    if route.body is not None:
        schema = {"type": "array", "items": bodies[route.body]} if route.is_list else bodies[route.body]
        is_required = not getattr(route.body, "is_optional", False)
        operation["requestBody"] = {"required": is_required, "content": {"application/json": {"schema": schema}}}
    elif route.media_type != JSON_TYPE and route.method != "GET":
        operation["requestBody"] = {"required": True, "content": {route.media_type: {"schema": {}}}}
    return operation


def _path_parameter(name: str) -> dict[str, Any]:
    return {"name": name, "in": "path", "required": True, "schema": {"type": "string"}}


def _query_parameter(name: str, route: Route) -> dict[str, Any]:
    is_of_console = route.path.startswith(CONSOLE)
    schema: dict[str, Any] = {"type": "string"}
    if name == "index":
        schema = {"type": "integer", "minimum": 0}
    elif is_of_console and name in _CHOICES:
        schema["enum"] = list(filter(None, _CHOICES[name]))
    elif name in _MANY and not is_of_console:
        schema = {"type": "array", "items": schema}
    parameter = {"name": name, "in": "query", "required": name in _required(route), "schema": schema}
    if name in _FLAGS:
        parameter["allowEmptyValue"] = True
    descriptions = DESCRIPTIONS | CONSOLE_DESCRIPTIONS if is_of_console else DESCRIPTIONS
    return parameter | ({"description": descriptions[name]} if name in descriptions else {})


def _required(route: Route) -> Set[str]:
    return _REQUIRED.intersection(route.parameters) | _REQUIRED_OF.get(route.path, set())


class Pages:
    """The endpoints that describe the API. Call ``describe_table`` once the table is complete, because the table contains them."""

    def __init__(self) -> None:
        self._describe = lambda: b"{}"
        self._document = b""
        self._pages: Mapping[str, bytes] = {}

    def describe_table(self, table: Table, version: str) -> None:
        self._describe = lambda: indent_json(msgspec.json.encode(describe(table, version)))
        self._pages = {path: _page(table.routes, version, root) for path, root in (("/", "."), ("/v1/openapi.html", ".."))}

    async def openapi(self, _request: Request) -> Answer:
        """The first request makes the document: that takes tens of milliseconds, so a start does without, and the loop goes on."""
        if not self._document:
            self._document = await asyncio.to_thread(self._describe)
        return json_answer(self._document)

    async def front(self, request: Request) -> Answer:
        return Answer(200, ((b"Content-Type", b"text/html; charset=utf-8"), VARY), self._pages[request.path])


def _page(routes: Sequence[Route], version: str, root: str) -> bytes:
    """The table as a web page. ``root`` leads from its folder to ``/``: links are relative, for proxies that add a prefix to the path."""
    rows = "\n".join(
        f"<tr><td>{route.method}<td>{_linked(route, root)}<td>{html.escape(route.summary)}"
        for route in sorted(routes, key=lambda route: route.path)
    )
    return f"""<!doctype html>
<html lang="en"><meta charset="utf-8"><title>rostra</title><link rel="icon" href="data:,">
<style>body{{font:16px/1.5 system-ui;margin:3em auto;max-width:60em;padding:0 1em}}td{{padding:.1em 1em .1em 0;vertical-align:top}}</style>
<h1>rostra {html.escape(version)}</h1>
<p>This agent serves Consul's HTTP API. <a href="{root}/v1/openapi.json">Its description (OpenAPI 3.1)</a> is made from the table below.
<table>
{rows}
</table>
""".encode()


def _linked(route: Route, root: str) -> str:
    """The path, as a link if a browser can open it without further parameters."""
    shown = f"<code>{html.escape(route.path)}</code>"
    is_whole = route.method == "GET" and "{" not in route.path and not _required(route) and route.path not in _EITHER
    return f'<a href="{root}{html.escape(route.path)}">{shown}</a>' if is_whole else shown
