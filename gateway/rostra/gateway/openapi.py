"""Generates the API description (OpenAPI 3.1) and the endpoint list at ``/`` and ``/v1/openapi.html`` from the route table."""

import asyncio
import html
import re
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from rostra.common.listener.rates import Operation
from rostra.gateway.api.base.permissions import NO_PERMISSIONS
from rostra.gateway.api.base.route import LARGE_BODY, TEXT_TYPE, RateLimiting, Route, Table
from rostra.gateway.console.parameters import KINDS, ORDERS, STATES
from rostra.gateway.http.encoding import indent_json
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import VARY, HttpResponse, json_response
from rostra.version import VERSION

HTML_TYPE: Final = "text/html"
_COMMON_ERRORS: Final = {
    400: "The request is invalid; the response body gives the reason.",
    403: "The agent's configuration forbids the request.",
    429: "A rate or resource limit was exceeded.",
    500: "The request cannot be served at the moment: No cluster leader, No path to datacenter, …",
}
"""The error statuses that every route can return."""
_FLAGS: Final = frozenset(
    {"stale", "consistent", "leader", "pretty", "cached", "prune", "wan", "replace-existing-checks", "raw", "recurse", "keys", "progress"}
    | {"seal", "revoke-invitation", "deleted", "no-values", "edge"}
)
"""The query parameters that may be given without a value."""
_REPEATABLE: Final = frozenset({"tag", "node-meta", "revive-policy", "revive-role", "revive-auth-method", "revive-binding-rule"})
DESCRIPTIONS: Final = {
    "edge": "List only DNS and gateway replicas.",
    "revoke-invitation": "Also revoke the invitation that the node joined with.",
    "dc": "Datacenter. Default: the agent's datacenter.",
    "stale": "Respond immediately from this agent's cache, even without a leader.",
    "consistent": "The leader confirms its leadership with a quorum first.",
    "leader": "The default: linearizable under the leader's lease.",
    "max_stale": "Allow a stale read unless the data is older than this duration. Only for catalog and health reads.",
    "segment": "Network segments are not supported: with this parameter, the list is empty.",
    "index": "X-Consul-Index of the previous response: block until the index changes.",
    "wait": "Maximum time to block, with a unit: 10s, 5m.",
    "filter": 'Expression that selects items by their fields, such as Service.Meta.version == "2". See docs/reference/filters.md.',
    "pretty": "Indent the response.",
    "token": "Secret ID of the request's token. Prefer the X-Consul-Token header, because URLs appear in logs.",
    "near": "Node name, or _agent: sort the list by round-trip time from this node.",
    "node-meta": "KEY:VALUE. List only items on nodes with this metadata. May be repeated; all must match.",
    "tag": "List only instances with this tag. May be repeated; all must match.",
    "passing": "List only instances whose checks all pass.",
    "cached": "Respond from this agent's cache, as in Consul.",
    "pem": "true: return the certificates in PEM instead of JSON.",
    "enable": "true or false; required.",
    "dns": "DNS message in base64url, without padding; required.",
    "expanded": "Also show the policies and roles of the token.",
    "raw": "Return the raw value.",
    "recurse": "Treat the name in the path as a prefix, and include all matching keys.",
    "keys": "List the names of the keys with this prefix, without values.",
    "separator": "With keys: truncate each name after the first separator that follows the prefix.",
    "start-after": "With recurse or keys: only keys after this one, in byte order.",
    "limit": "With recurse or keys: the maximum number of items.",
    "flags": "A 64-bit number for the client's own use.",
    "cas": "Write only if the record still has this ModifyIndex. For a key, 0 means that it does not exist.",
    "acquire": "Session ID: lock the key for this session.",
    "seal": "Encrypt the file, if the cluster encrypts its backups.",
    "progress": "Stream progress as JSON lines. The last line has Restored or Error.",
    "revive-tokens": "In a secure cluster: restore the ordinary tokens that were deleted after the backup.",
    "revive-policy": "Restore the policy with this name or ID from the backup; may be repeated.",
    "revive-role": "Restore the role with this name or ID from the backup; may be repeated.",
    "revive-auth-method": "Restore the auth method with this name from the backup; may be repeated.",
    "revive-binding-rule": "Restore the binding rule with this ID from the backup; may be repeated.",
    "format": "Snapshot: consul (the default) or rostra. Metrics: prometheus. Health: text.",
    "release": "Session ID: release this session's lock.",
    "address": "HOST:PORT of the server in the Raft configuration.",
    "id": "ID of the server in the Raft configuration.",
    "authmethod": "List only records that belong to the auth method with this name.",
    "policy": "List only records that have the policy with this ID.",
    "role": "List only tokens that have the role with this ID.",
    "servicename": "List only tokens that have a service identity with this name.",
    "global": "Include all datacenters in the counts.",
    "hash": "X-Consul-ContentHash of the previous response: block until the service's hash changes.",
    "local-only": "true: list only the keys of this datacenter.",
    "relay-factor": "From 0 to 5: each member also relays its response through this many others.",
    "logjson": "Send each line as JSON.",
    "loglevel": "The lowest level to send: trace, debug, info (the default), warn or error.",
    "name": "List only events with this name.",
    "note": "Output text to set on the check.",
    "prune": "Also remove the member from the list immediately.",
    "reason": "Text to store in the notes of the maintenance check.",
    "replace-existing-checks": "Remove the service's checks that are not in the request body.",
    "service": "List only entries of the service with this name.",
    "wan": "Use the WAN pool, which contains the servers of all datacenters.",
}
_PATH_PARAMETER_DESCRIPTIONS: Final = {
    "/v1/agent/service/": "ID of the instance. By default, the ID is the service name.",
    "/v1/agent/health/service/id/": "ID of the instance.",
    "/v1/event/": "Name of the event.",
    "{query}/": "ID or name of the prepared query.",
    "{accessor}": "Accessor ID of the token, not its secret.",
    "{address}": "Gossip address of a member: HOST or HOST:PORT.",
    "{check}": "ID of the check.",
    "{invitation}": "ID of the invitation.",
    "{link}": "Name of the link.",
    "{key}": "The key, which may contain slashes, or a key prefix.",
    "{name}": "Name of the record.",
    "{node}": "Name of the node.",
    "{policy}": "ID of the policy.",
    "{prefix}": "The key prefix; empty for all keys.",
    "{query}": "ID of the prepared query.",
    "{role}": "ID of the role.",
    "{rule}": "ID of the binding rule.",
    "{service}": "Name of the service.",
    "{session}": "ID of the session.",
    "{state}": "passing, warning, critical or any.",
    "{type}": "default, agent, agent_recovery, dns, config_file_service_registration or replication.",
}
"""The meaning of the parameter in a path. The first entry whose key the path contains applies."""

_CHOICES: Final[Mapping[str, Iterable[str]]] = {"state": STATES, "sort": ORDERS, "kind": KINDS}


def describe(routes: Sequence[Route], version: str) -> dict[str, Any]:
    """Returns the OpenAPI document."""
    bodies = [route.body for route in routes if route.body is not None]
    schemas, components = msgspec.json.schema_components(bodies, ref_template="#/components/schemas/{name}")
    by_body = dict(zip(bodies, schemas, strict=True))
    paths: dict[str, dict[str, Any]] = {}
    for route in routes:
        paths.setdefault(route.path, {})[route.method.lower()] = _operation(route, by_body)
    return {
        "openapi": "3.1.0",
        "info": {"title": "rostra", "version": version, "description": "The parts of Consul's HTTP API that this version supports."},
        "paths": paths,
        "components": {"schemas": components},
    }


def _operation(route: Route, bodies: Mapping[type, Any]) -> dict[str, Any]:
    operation: dict[str, Any] = {
        "summary": route.summary,
        "operationId": re.sub(r"[^a-z0-9]+", "_", f"{route.method} {route.path}".lower()).strip("_"),
        "parameters": [
            *(_path_parameter(name, route) for name in re.findall(r"\{(\w+)\}", route.path)),
            *(_query_parameter(name, route) for name in route.parameters),
        ],
        "responses": _responses(route),
    }
    if route.body is not None:
        schema = {"type": "array", "items": bodies[route.body]} if route.is_list else bodies[route.body]
        is_required = not getattr(route.body, "is_optional", False)
        operation["requestBody"] = {"required": is_required, "content": {"application/json": {"schema": schema}}}
    elif route.body_type:
        operation["requestBody"] = {"required": True, "content": {route.body_type: {"schema": {}}}}
    return operation


def _path_parameter(name: str, route: Route) -> dict[str, Any]:
    description = next((text for part, text in _PATH_PARAMETER_DESCRIPTIONS.items() if part in route.path), "")
    return {"name": name, "in": "path", "required": True, "schema": {"type": "string"}, "description": description}


def _query_parameter(name: str, route: Route) -> dict[str, Any]:
    schema: dict[str, Any] = {"type": "string"}
    if name == "index":
        schema = {"type": "integer", "minimum": 0}
    elif name in _CHOICES and name in route.descriptions:
        schema["enum"] = list(filter(None, _CHOICES[name]))
    elif name in _REPEATABLE and name not in route.descriptions:
        schema = {"type": "array", "items": schema}
    parameter = {"name": name, "in": "query", "required": tuple(route.needs_one_of) == (name,), "schema": schema}
    if name in _FLAGS:
        parameter["allowEmptyValue"] = True
    description = route.descriptions.get(name) or DESCRIPTIONS.get(name)
    return parameter | ({"description": description} if description else {})


def _responses(route: Route) -> dict[str, Any]:
    """Returns the OpenAPI responses of a route, by status. A test calls every route and compares its responses with these."""
    errors = {**_COMMON_ERRORS, **route.errors}
    if route.operation(b"") in (Operation.READ, Operation.WRITE):
        errors[503] = "The server's rate limit was exceeded."
    if (route.body is not None or route.body_type) and not route.streams_body:
        errors |= LARGE_BODY
    by_status = {status: {"description": text, "content": {TEXT_TYPE: {"schema": {"type": "string"}}}} for status, text in errors.items()}
    media_types = (*route.media_types, TEXT_TYPE) if route.result_statuses else route.media_types
    for status, text in {200: "Success.", **route.result_statuses}.items():
        by_status[status] = {"description": text, "content": {media_type: {"schema": {}} for media_type in media_types}}
    return {str(status): by_status[status] for status in sorted(by_status)}


class DescriptionEndpoints:
    """The endpoints that describe the route table."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._document = b""

    def routes(self) -> Sequence[Route]:
        route = partial(Route, "GET", permissions=NO_PERMISSIONS, rated=RateLimiting.NEVER)
        return [
            route("/", "Lists the endpoints, as a web page. Browsers get the console if it is enabled.", partial(self.front_page, "."),
                  responses=(HTML_TYPE,)),
            route("/v1/openapi.json", "Describes the API.", self.openapi, takes_pretty=False),
            route("/v1/openapi.html", "Lists the endpoints, as a web page.", partial(self.front_page, ".."), responses=(HTML_TYPE,)),
        ]  # fmt: skip

    async def openapi(self, _request: Request) -> HttpResponse:
        """Returns the OpenAPI document. Generating it takes tens of milliseconds, so that is done in a thread on the first request, not at
        startup."""
        if not self._document:
            routes = self._table.routes
            self._document = await asyncio.to_thread(lambda: indent_json(msgspec.json.encode(describe(routes, VERSION))))
        return json_response(self._document)

    async def front_page(self, root: str, _request: Request) -> HttpResponse:
        return HttpResponse(200, ((b"Content-Type", b"text/html; charset=utf-8"), VARY), _page(self._table.routes, VERSION, root))


def _page(routes: Sequence[Route], version: str, root: str) -> bytes:
    """Renders the route table as a web page. ``root`` is the relative path from the page's directory to ``/``. Links are relative so that
    they work behind proxies that add a path prefix."""
    rows = "\n".join(
        f"<tr><td>{route.method}<td>{_path_html(route, root)}<td>{html.escape(route.summary)}"
        for route in sorted(routes, key=lambda route: route.path)
    )
    return f"""<!doctype html>
<html lang="en"><meta charset="utf-8"><title>rostra</title><link rel="icon" href="data:,">
<style>body{{font:16px/1.5 system-ui;margin:3em auto;max-width:60em;padding:0 1em}}td{{padding:.1em 1em .1em 0;vertical-align:top}}</style>
<h1>rostra {html.escape(version)}</h1>
<p>This agent serves Consul's HTTP API. <a href="{root}/v1/openapi.json">Its description (OpenAPI 3.1)</a> is generated from this table.
<table>
{rows}
</table>
""".encode()


def _path_html(route: Route, root: str) -> str:
    """Returns the path as HTML. It is a link if a browser can open it without further parameters."""
    shown = f"<code>{html.escape(route.path)}</code>"
    is_linkable = route.method == "GET" and "{" not in route.path and not route.needs_one_of
    return f'<a href="{root}{html.escape(route.path)}">{shown}</a>' if is_linkable else shown
