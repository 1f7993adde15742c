"""``/v1/kv-history`` lists and purges earlier versions of keys, and ``/v1/operator/kv-history`` manages the prefixes that keep them
(docs/reference/key-history.md). Consul has no such endpoints."""

from collections.abc import Awaitable, Sequence
from functools import partial
from typing import Any, Final
from urllib.parse import unquote_to_bytes

from rostra.common.access.hiding import may_hide_keys
from rostra.common.access.levels import Resource
from rostra.common.model.authors import AuthorKind
from rostra.common.model.key_history import DEFAULT_KEEP, MAX_KEEP, MAX_VERSIONS
from rostra.errors import BadRequest, Conflict
from rostra.gateway.api.acl.records import format_time, parse_time
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import OPERATOR_READ, OPERATOR_WRITE, READ, WRITE, On, Requirement
from rostra.gateway.api.base.route import JSON_ONLY, OLD_SERVERS, TENANCY_CHECKS, RateLimiting, Route
from rostra.gateway.http.request import MAX_INDEX, Request
from rostra.gateway.http.response import FILTERED, HttpError, HttpResponse
from rostra.v1 import keys_pb2

KEYS_PATH: Final = "/v1/kv-history/"
PREFIXES_PATH: Final = "/v1/operator/kv-history/"
_KINDS: Final = {kind.value: kind.name.lower() for kind in AuthorKind}
_DESCRIPTIONS: Final = {
    "at": "Raft index, or a time in RFC 3339 format. Returns the version of each key that existed at that point.",
    "version": "Return only the versions with this Index.",
    "deleted": "Return the deletion record of each key that no longer exists.",
    "no-values": "Omit the values.",
    "limit": "Maximum number of versions; at most 1000.",
    "page": "The Next value of the previous response.",
}


class HistoryEndpoints(EndpointGroup):
    def routes(self) -> Sequence[Route]:
        route = partial(Route, checks=TENANCY_CHECKS, errors=OLD_SERVERS, responses=JSON_ONLY)
        operator, reads = partial(route, rated=RateLimiting.OPERATOR), ("dc", "stale", "consistent")
        return [
            route("GET", f"{KEYS_PATH}{{key}}", "Lists the versions of a key, or of all keys with a prefix.", self.versions,
                  (Requirement(Resource.KEY, READ, On.PATH),), (*reads, "recurse", *_DESCRIPTIONS), descriptions=_DESCRIPTIONS,
                  permissions_if=(lambda request: "recurse" in request.parameters,
                                  (Requirement(Resource.KEY, READ, On.PATH_PREFIX, hides=True),)),
                  errors={**OLD_SERVERS, 409: "The history does not cover the requested index or time."}),
            route("DELETE", f"{KEYS_PATH}{{key}}", "Deletes all versions of a key except the latest.",
                  partial(self.change, keys_pb2.HISTORY_VERB_PURGE, KEYS_PATH), (Requirement(Resource.KEY, WRITE, On.PATH),), ("dc",)),
            operator("GET", PREFIXES_PATH[:-1], "Lists the prefixes with key history enabled.", self.prefixes, OPERATOR_READ, reads),
            operator("PUT", f"{PREFIXES_PATH}{{prefix}}", "Enables key history for a prefix.",
                     partial(self.change, keys_pb2.HISTORY_VERB_ENABLE, PREFIXES_PATH), OPERATOR_WRITE, ("dc", "keep"),
                     descriptions={"keep": f"Number of versions to keep per key, from 1 to {MAX_KEEP}. Default: {DEFAULT_KEEP}."},
                     errors={**OLD_SERVERS, 409: "The prefix overlaps another prefix that has key history enabled."}),
            operator("DELETE", f"{PREFIXES_PATH}{{prefix}}", "Disables key history for a prefix, and deletes its versions.",
                     partial(self.change, keys_pb2.HISTORY_VERB_DISABLE, PREFIXES_PATH), OPERATOR_WRITE, ("dc",),
                     errors={**OLD_SERVERS, 409: "Key history is not enabled for the prefix."}),
        ]  # fmt: skip

    async def versions(self, request: Request) -> HttpResponse:
        parameters = request.parameters
        query = keys_pb2.ListKeyVersionsRequest(
            key=_key_in_path(request, KEYS_PATH),
            with_prefix="recurse" in parameters,
            without_values="no-values" in parameters,
            page=parameters.get("page"),
        )
        if sum(name in parameters for name in ("at", "version", "deleted")) > 1:
            raise BadRequest("at, version and deleted are mutually exclusive", field="at")
        if "limit" in parameters:
            query.limit = min(_number(request, "limit", 1, MAX_INDEX), MAX_VERSIONS)
        if "deleted" in parameters:
            query.deleted = True
        elif "version" in parameters:
            query.index = _number(request, "version", 0, MAX_INDEX)
        elif parameters.get("at").isdigit():
            query.at_index = _number(request, "at", 0, MAX_INDEX)
        elif "at" in parameters:
            try:
                query.at_ns = min(max(parse_time(parameters.get("at")), 0), MAX_INDEX // 2)
            except ValueError:
                raise BadRequest("at must be an index, or a time such as 2026-03-01T12:00:00Z", field="at") from None
        page = await _with_http_errors(
            self._backends.keys.of(self._remote_datacenter(request)).versions(query, self._options(request).consistency)
        )
        versions = [_version(each, query.without_values) for each in page.versions]
        body = {**_prefix(page.prefix, page), "Enabled": page.HasField("prefix"), "Next": page.next, "Versions": versions}
        hides = query.with_prefix and may_hide_keys(request.permissions.caller, query.key)
        return self._json(request, body, [(b"X-Consul-Index", b"%d" % page.meta.index), *([FILTERED] if hides else [])])

    async def prefixes(self, request: Request) -> HttpResponse:
        found = await _with_http_errors(
            self._backends.keys.of(self._remote_datacenter(request)).history_prefixes(self._options(request).consistency)
        )
        body = {"Prefixes": [_prefix(each, each) for each in found.prefixes], "Bytes": found.bytes, "MaxBytes": found.max_bytes}
        return self._json(request, body, [(b"X-Consul-Index", b"%d" % found.meta.index)])

    async def change(self, verb: keys_pb2.HistoryVerb.ValueType, path: str, request: Request) -> HttpResponse:
        if "recurse" in request.parameters and verb == keys_pb2.HISTORY_VERB_PURGE:  # if it were ignored, secrets would seem to be purged
            raise BadRequest("recurse is not supported: purge each key separately", field="recurse")
        keep = _number(request, "keep", 1, MAX_KEEP) if "keep" in request.parameters else 0
        change = keys_pb2.HistoryChange(verb=verb, key=_key_in_path(request, path), keep=keep)
        index = await _with_http_errors(self._backends.keys.of(self._remote_datacenter(request)).change_history(change))
        return self._encoded(request, b"true", [(b"X-Consul-Index", b"%d" % index)])


async def _with_http_errors[T](call: Awaitable[T]) -> T:
    try:
        return await call
    except Conflict as error:
        raise HttpError(409, str(error)) from error


def _key_in_path(request: Request, path: str) -> bytes:
    return unquote_to_bytes(request.raw_path)[len(path) :]


def _number(request: Request, name: str, least: int, most: int) -> int:
    text = request.parameters.get(name)
    if not (text.isascii() and text.isdigit() and len(text) <= len(str(most)) and least <= int(text) <= most):
        raise BadRequest(f"{name} must be a number from {least} to {most}", field=name)
    return int(text)


def _time(time_ns: int) -> str | None:
    return format_time(time_ns) if time_ns else None


def _prefix(prefix: keys_pb2.HistoryPrefix, limits: keys_pb2.HistoryPrefix | keys_pb2.ListKeyVersionsResponse) -> dict[str, Any]:
    """Returns the JSON fields of a prefix. ``limits`` says from which index and time on the history is complete."""
    complete = {"CompleteFrom": limits.complete_from, "CompleteFromTime": _time(limits.complete_from_ns)}
    return {"Prefix": prefix.prefix.decode(errors="replace"), "Keep": prefix.keep, **complete}


def _version(version: keys_pb2.KeyVersion, without_values: bool) -> dict[str, Any]:
    return {
        "Key": version.key.decode(errors="replace"),
        "Index": version.index,
        "Time": _time(version.time_ns),
        "Deleted": version.deleted,
        "Value": None if without_values or version.deleted else version.value,
        "Size": version.size,
        "Flags": version.flags,
        "Author": {
            "Kind": _KINDS.get(version.author_kind, "unknown"),
            "AccessorID": version.accessor_id,
            "Name": version.author_name,
            **({"Account": version.author_account} if version.author_account else {}),
        },
        "Restored": version.restored,
    }
